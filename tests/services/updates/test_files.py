"""The exchange of a version's files on a node, interrupted at every step."""

import itertools
from dataclasses import replace

import pytest

from picluster.errors import ProvisionError
from picluster.provision.remote import apply
from picluster.provision.steps import Restore, Stamp, Write, encoded
from picluster.services.updates.record import Side, Update, step_texts
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.system.program import finish
from tests.provision.remote.stage import Pretended

HOOK = "/etc/systemd/system/home.service.d/picluster.update.conf"
PATHS = ("/etc/home/changed", "/etc/home/added", "/etc/home/removed", "/var/lib/picluster/stamps/home")
OLD, NEW = ["1", None, "1", None], ["2", "2", None, "2"]
STEPS = (Write(PATHS[0], b"2"), Write(PATHS[1], b"2", 0o600), Restore(PATHS[2]), Stamp("home", "2"))
OFFER = Update("home", "first", ("home.service",), ("home",), new=step_texts(map(encoded, STEPS)))


class PowerCutError(Exception):
    pass


@pytest.fixture
def node(tmp_path):
    node = Pretended(tmp_path)
    node.do(Write(PATHS[0], b"1"), Write(PATHS[2], b"1"))
    systemctl = node.programs / "systemctl"
    systemctl.write_text("#!/bin/sh\n")
    return node


def version(node):
    return [node.at(path).read_text() if node.at(path).exists() else None for path in PATHS]


def cut_after(steps, files, update, monkeypatch):
    left = itertools.count(steps, -1)

    def until_cut(do):
        def step(work, words):
            if next(left) == 0:
                raise PowerCutError
            return do(work, words)

        return step

    with monkeypatch.context() as patch, pytest.raises(PowerCutError):  # noqa: PT012
        for name, do in list(apply.DOES.items()):
            patch.setitem(apply.DOES, name, until_cut(do))
        files.switch(update, Side.NEW)


@pytest.mark.parametrize(("side", "wanted"), [(Side.OLD, OLD), (Side.NEW, NEW)])
@pytest.mark.parametrize("steps", range(len(STEPS)))
def test_an_interrupted_exchange_ends_as_one_whole_version(node, monkeypatch, steps, side, wanted):
    files = UpdateFiles(node.node(), "home")
    update = files.stage(OFFER)
    assert version(node) == OLD
    cut_after(steps, files, update, monkeypatch)
    assert files.open().side is Side.MIXED
    assert "prepare home" in node.at(HOOK).read_text(), "no start comes before it"
    files.conclude(files.open(), side)
    assert version(node) == wanted
    assert (files.open(), node.at(HOOK).exists(), files.previous() is not None) == (None, False, side is Side.NEW)


@pytest.mark.parametrize(("side", "wanted"), [(Side.OLD, OLD), (Side.NEW, NEW)])
def test_a_plan_made_from_the_files_of_an_interrupted_trial_still_knows_both_versions(node, side, wanted):
    files = UpdateFiles(node.node(), "home")
    files.switch(files.stage(OFFER), Side.NEW)
    update = files.stage(replace(OFFER, id="second", new=()))
    assert version(node) == OLD
    files.conclude(update, side)
    assert version(node) == wanted


def test_the_previous_version_outlasts_a_failed_update_but_not_a_direct_change(node):
    files = UpdateFiles(node.node(), "home")
    files.conclude(files.stage(OFFER), Side.NEW)
    third = replace(OFFER, id="second", new=step_texts([encoded(Write(PATHS[0], b"3"))]))
    files.conclude(files.switch(files.stage(third), Side.NEW), Side.OLD)
    assert files.previous().id == "first"
    assert files.is_in_place(files.previous())
    node.do(Write(PATHS[0], b"4"))
    assert not files.is_in_place(files.previous())


def test_the_verdict_of_one_update_does_not_conclude_another(node):
    files = UpdateFiles(node.node(), "home")
    files.stage(replace(OFFER, id="second"))
    with pytest.raises(ProvisionError, match="another controller"):
        finish(files, "new", "first")
    assert version(node) == OLD
    assert finish(files, "new", "second")
    assert version(node) == NEW


def test_an_interrupted_update_is_continued_when_its_group_has_another_name(node):
    before, files = UpdateFiles(node.node(), "home"), UpdateFiles(node.node(), "database")
    before.switch(before.stage(OFFER), Side.NEW)
    files.adopt(OFFER.units)
    files.stage(replace(OFFER, name="database", id="second", new=()))
    assert (version(node), before.open()) == (OLD, None)


def test_the_previous_version_outlasts_what_a_new_release_adds_to_a_unit(node):
    files, unit = UpdateFiles(node.node(), "home"), "/etc/systemd/system/container-home.service"
    offer = replace(OFFER, new=step_texts([encoded(Write(unit, b"ExecStart=podman run 2\n"))]))
    files.conclude(files.stage(offer), Side.NEW)
    for content, stays in ((b"ExecStart=podman run --no-healthcheck 2\n", True), (b"ExecStart=podman run 3\n", False)):
        node.do(Write(unit, content))
        assert files.is_in_place(files.previous()) is stays
