"""Conversations with the real node program, in a process of its own, on a node that is a directory."""

from __future__ import annotations

import fcntl
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from picluster.errors import AccessError, ProvisionError
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.node_client import (
    LabelledStep,
    StepCounts,
    apply_steps,
    ask_facts,
    build_steps_call,
    label_steps,
    undo_provisioning,
)
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.plan import Change
from picluster.provision.remote.steps.environment import MakeEnvironment
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.remote.steps.system import Run, WriteStamp
from picluster.provision.software.standalone import collect_sources
from picluster.provision.steps import Blob
from picluster.services.install.service_resources import Listing
from tests.controller.shells import Answering, ChildShell
from tests.provision.remote.stage import OWN, Pretended, everything, make_wheel
from tests.support.calls import answer_with


@pytest.fixture
def node(tmp_path: Path) -> Pretended:
    return Pretended(tmp_path)


@pytest.fixture
def shell(node: Pretended) -> Iterator[ChildShell]:
    child = ChildShell(node, lambda _line, _root: (0, ()))
    yield child
    child.close()


def file(path: str, text: str = "hello\n") -> LabelledStep:
    return LabelledStep(Write(path, text.encode(), owner=OWN), path)


def test_facts_take_one_question(shell: ChildShell, node: Pretended) -> None:
    node.put("/etc/motd", "hello\n")
    facts = ask_facts(shell, FactsQuery(files=("/etc/motd", "/etc/nothing")))
    assert facts.files["/etc/motd"].content == b"hello\n"
    assert "/etc/nothing" not in facts.files
    assert len(shell.requests) == 1


def test_steps_are_obeyed_in_order_and_told_as_they_go(shell: ChildShell, node: Pretended) -> None:
    told: list[Progress] = []
    wanted = [file("/etc/one"), file("/etc/two"), LabelledStep(Run("sh", "-c", "echo three"), "three")]
    assert apply_steps(shell, "pi1", wanted, (), "me@here", told.append) == StepCounts(done=3, changed=3)
    assert node.at("/etc/two").read_text() == "hello\n"
    steps_told = [(one.text, one.done, one.of) for one in told if one.kind is ProgressKind.STEP]
    assert steps_told == [("/etc/one", 0, 3), ("/etc/two", 1, 3), ("three", 2, 3)]
    assert [one.text for one in told if one.kind is ProgressKind.OUTPUT] == ["three"]
    again = apply_steps(shell, "pi1", wanted[:2], (), "me@here", told.append)
    assert again == StepCounts(done=2, changed=0)


def test_the_step_that_fails_is_named_and_nothing_comes_after_it(shell: ChildShell, node: Pretended) -> None:
    wanted = [file("/etc/one"), LabelledStep(Run("sh", "-c", "exit 3"), "the second"), file("/etc/three")]
    with pytest.raises(ProvisionError, match=r"^the second \(step 2 of 3\): "):
        apply_steps(shell, "pi1", wanted, (), "me@here", lambda _progress: None)
    assert node.at("/etc/one").exists()
    assert not node.at("/etc/three").exists()


def test_a_node_at_which_somebody_else_is_at_work_says_who(shell: ChildShell, node: Pretended) -> None:
    lock = node.put("/run/picluster-provision.lock", json.dumps({"who": "bob@desk", "since": 1_700_000_000}))
    with lock.open("r+") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        with pytest.raises(ProvisionError, match=r"bob@desk has been running here since 2023-11-\d\d"):
            apply_steps(shell, "pi1", [file("/etc/one")], (), "me@here", lambda _progress: None)
    assert not node.at("/etc/one").exists()


def test_what_was_done_is_undone(shell: ChildShell, node: Pretended) -> None:
    before = everything(node.root)
    apply_steps(shell, "pi1", [file("/etc/hosts", "changed"), file("/etc/new")], (), "me@here", lambda _progress: None)
    told: list[Progress] = []
    undo_provisioning(shell, "pi1", "me@here", told.append)
    after = everything(node.root)
    assert {name: what for name, what in after.items() if "picluster" not in name} == before
    assert any("/etc/new" in one.text for one in told if one.kind is ProgressKind.STEP)


def test_a_blob_is_sent_once_and_only_where_it_is_missing() -> None:
    wheel, other = make_wheel("wheel", {"wheel.py": ""}), make_wheel("other", {"other.py": ""})
    wanted = [LabelledStep(MakeEnvironment(f"/opt/{number}", (wheel, other), "program"), "software") for number in (1, 2)]
    shell = Answering(answer_with(None), answer_with(None))
    apply_steps(shell, "pi1", wanted, (), "me@here", lambda _progress: None)
    assert shell.blobs == [wheel.name, other.name]
    apply_steps(shell, "pi1", wanted, {wheel.digest}, "me@here", lambda _progress: None)
    assert shell.blobs[2:] == [other.name]
    assert shell.requests[1]["arguments"]["blobs"] == [{"name": other.name, "digest": other.digest, "size": len(other.data)}]


def test_a_wait_is_told_with_its_reason() -> None:
    told: list[Progress] = []
    answers = [
        {"kind": "begin", "step": 0},
        {"kind": "wait", "step": 0, "text": "unattended-upgrades has the lock"},
        {"kind": "done", "step": 0, "changed": True},
        *answer_with(None),
    ]
    apply_steps(Answering(answers), "pi1", [file("/etc/one")], (), "me@here", told.append)
    assert [one.text for one in told if one.kind is ProgressKind.WAIT] == ["unattended-upgrades has the lock"]


def test_a_program_that_ends_too_early_is_noticed() -> None:
    with pytest.raises(ProvisionError, match="without a result"):
        ask_facts(Answering([]), FactsQuery())
    with pytest.raises(ProvisionError, match="without a result"):
        apply_steps(Answering([]), "pi1", [file("/etc/one")], (), "me@here", lambda _progress: None)
    with pytest.raises(ProvisionError, match=r"^out of memory$"):
        ask_facts(Answering([{"kind": "failed", "error": "out of memory"}]), FactsQuery())


def test_a_cut_connection_is_an_access_error(shell: ChildShell) -> None:
    def cut(progress: Progress) -> None:
        if progress.kind is ProgressKind.OUTPUT:
            shell.close()

    with pytest.raises((AccessError, ValueError)):
        apply_steps(
            shell, "pi1", [LabelledStep(Run("sh", "-c", "echo hello"), "hello"), file("/etc/two")], (), "me@here", cut
        )


def test_each_step_has_the_name_of_its_change() -> None:
    changes = [Change("agent", "software", "missing", (Run("true"), Run("true"))), Change("ssh", "sshd", "", ())]
    assert [one.label for one in label_steps(changes)] == ["software", "software"]


def test_only_the_modules_of_the_steps_in_use_travel():
    modules = build_steps_call("me", [Write("/etc/one", b""), Listing(frozenset())], ()).message()["modules"]
    sources = collect_sources(*modules)
    assert {Write.__module__, WriteStamp.__module__} <= sources.keys()
    assert not {Listing.__module__, MakeEnvironment.__module__, LoadImage.__module__} & sources.keys()


def test_a_subclass_of_a_step_arrives_as_that_step(shell, node):
    listing = Listing(frozenset({"a", "b"}))
    apply_steps(shell, "pi1", [LabelledStep(listing, "list")], (), "me@here", print)
    assert node.node().state_path(f"stamps/{listing.name}").read_text() == "a\nb"


def test_the_content_of_a_step_is_never_shown():
    shown = repr(build_steps_call("me", [Write("/etc/key", b"hush", secret=True)], [Blob(b"hush")]))
    assert "/etc/key" in shown
    assert "hush" not in shown
