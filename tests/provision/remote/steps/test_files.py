"""Files, directories and links are put in place as a whole, once, and what stood there is remembered."""

from __future__ import annotations

import os
import stat
from pathlib import Path

import pytest

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import STATE
from picluster.provision.remote.steps.files import MakeDirectory, MakeLink, Remove, Restore, Write, locate_temporary_file
from picluster.provision.steps import Step
from tests.provision.remote.stage import OWN, Pretended


def mode(place: Path) -> int:
    return stat.S_IMODE(place.lstat().st_mode)


def test_a_file_is_written_once(node: Pretended) -> None:
    step = Write("/etc/app/app.conf", b"one = 1\n", mode=0o640, owner=OWN)
    assert node.do(step, step) == [True, False]
    assert node.do(step) == [False]
    place = node.at("/etc/app/app.conf")
    assert place.read_bytes() == b"one = 1\n"
    assert mode(place) == 0o640
    assert mode(place.parent) == 0o755
    assert [one.name for one in place.parent.iterdir()] == ["app.conf"]


def test_only_the_mode_is_changed_where_only_that_differs(node: Pretended) -> None:
    place = node.put("/etc/secret", "x", 0o644)
    before = place.stat().st_ino
    assert node.do(Write("/etc/secret", b"x", mode=0o600, owner=OWN)) == [True]
    assert (mode(place), place.stat().st_ino) == (0o600, before)


def test_what_a_cut_left_beside_is_replaced(node: Pretended) -> None:
    node.put("/etc/.app.conf.picluster-new", "half a li")
    assert node.do(Write("/etc/app.conf", b"whole", owner=OWN)) == [True]
    assert not locate_temporary_file(node.at("/etc/app.conf")).exists()


def test_a_link_is_replaced_by_the_file_and_not_followed(node: Pretended) -> None:
    node.put("/run/elsewhere", "mine")
    node.at("/etc/app.conf").symlink_to("../run/elsewhere")
    assert node.do(Write("/etc/app.conf", b"new", owner=OWN)) == [True]
    assert not node.at("/etc/app.conf").is_symlink()
    assert node.at("/run/elsewhere").read_text() == "mine"


def test_links_change_in_one_step(node: Pretended) -> None:
    step = MakeLink("/opt/app", "/opt/app-2")
    assert node.do(MakeLink("/opt/app", "/opt/app-1"), step, step) == [True, True, False]
    assert os.fspath(node.at("/opt/app").readlink()) == "/opt/app-2"


@pytest.mark.parametrize("wanted", [0o700, 0o2777])
def test_directories(node: Pretended, wanted: int) -> None:
    step = MakeDirectory("/var/lib/app/data", mode=wanted, owner=OWN)
    assert node.do(step, step) == [True, False]
    assert mode(node.at("/var/lib/app/data")) == wanted
    assert mode(node.at("/var/lib/app")) == 0o755


def test_files_are_removed_and_directories_where_they_are_empty(node: Pretended) -> None:
    node.put("/etc/app/app.conf", "mine")
    with pytest.raises(Failure, match="/etc/app cannot be removed: Directory not empty"):
        node.do(Remove("/etc/app"))
    assert node.do(Remove("/etc/app/app.conf"), Remove("/etc/app/app.conf"), Remove("/etc/app")) == [True, False, True]
    assert not node.at("/etc/app").exists()


@pytest.mark.parametrize("step", [Write("/opt", b"x", owner=OWN), MakeLink("/opt", "/srv")])
def test_a_directory_is_never_replaced(node: Pretended, step: Step) -> None:
    with pytest.raises(Failure, match="/opt is a directory"):
        node.do(step)
    assert node.at("/opt").is_dir()


def test_an_owner_that_is_not_there_is_named_and_nothing_has_changed(node: Pretended) -> None:
    with pytest.raises(Failure, match="no user 'nobody-here'"):
        node.do(Write("/etc/app.conf", b"x", owner="nobody-here:root"))
    assert not node.at("/etc/app.conf").exists()
    assert not node.at(STATE).exists()


@pytest.mark.parametrize("path", ["etc/app", "/etc/../app", ""])
def test_only_absolute_paths_are_taken(node: Pretended, path: str) -> None:
    with pytest.raises(Failure, match="not an absolute path"):
        node.do(Write(path, b"x", owner=OWN))


def test_what_is_kept_is_for_root_alone(node: Pretended) -> None:
    node.put("/etc/key", "secret", 0o600)
    node.do(Write("/etc/key", b"other", mode=0o600, owner=OWN))
    state = node.at(STATE)
    assert mode(state) == 0o700
    kept = [place for place in state.rglob("*") if place.is_file()]
    assert {mode(place) for place in kept} == {0o600}
    assert b"secret" in {place.read_bytes() for place in kept}


def test_what_stood_there_comes_back_and_directories_of_ours_go_when_they_are_empty(node: Pretended) -> None:
    before = node.put("/etc/app.conf", "theirs", 0o640)
    both = [Write(f"/etc/app.d/deep/{name}", b"ours", owner=OWN) for name in ("one", "two")]
    node.do(Write("/etc/app.conf", b"ours", owner=OWN), *both)
    assert node.do(Restore("/etc/app.conf"), Restore("/etc/app.d/deep/one")) == [True, True]
    assert (before.read_text(), mode(before)) == ("theirs", 0o640)
    assert [place.name for place in node.at("/etc/app.d/deep").iterdir()] == ["two"]
    assert node.do(Restore("/etc/app.d/deep/two"), Restore("/etc/app.d/deep/two")) == [True, False]
    assert not node.at("/etc/app.d").exists()
    assert node.at("/etc/opt").exists()


def test_what_we_never_changed_is_not_taken_away(node: Pretended) -> None:
    place = node.put("/etc/app.conf", "theirs")
    assert node.do(Restore("/etc/app.conf")) == [False]
    assert place.read_text() == "theirs"
