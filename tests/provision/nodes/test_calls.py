"""Whatever a node's program writes, its result is found, and without one its last words are the reason."""

import json

import pytest

from picluster.controller.edits.remote.notes import give_up_folders
from picluster.errors import ProvisionError
from picluster.power.last_copies import AwaitLastCopies
from picluster.power.system_update import MarkStandby
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import StepCounts
from picluster.provision.nodes.privileges import EXIT_NO_PERMISSION, INSPECT_EXIT_OFFSET, Rights
from picluster.provision.nodes.requests import NO_RESULT, CommandRequest, Reply, SoftwareRequest, call
from picluster.volumes.node_requests import GiveUpNewerData
from tests.controller.shells import Answering

RESULT = {"done": 2, "changed": 1, "more": {"inner": {"text": "}"}, "last": {}}}


class Look(SoftwareRequest[Reply]):
    names: tuple[str, ...] = ()
    is_question: bool = False

    def arguments(self):
        return ("volumes", *self.names)

    def only_reads(self):
        return self.is_question

    def read(self, reply):
        return reply


class Node:
    def __init__(self, *lines, code=0, inspection=EXIT_NO_PERMISSION):
        self.lines, self.code, self.inspection, self.as_root = lines, code, inspection, []

    def run(self, command, emit, *, root=False, **_options):
        self.as_root += [command] * root
        for line in self.lines if root or self.inspection >= INSPECT_EXIT_OFFSET else ():
            emit(line)
        return self.code if root else self.inspection


@pytest.mark.parametrize("indent", [None, 0, 2])
def test_progress_text_and_result_are_told_apart(indent):
    lines = ("a warning", '{"say": "half"}', "{no JSON}", *json.dumps(RESULT, indent=indent).split("\n"), "", "bye")
    text, progress = [], []
    reply = send(Node(*lines), Look(), text.append, progress.append)
    assert (reply.result, reply.read(StepCounts)) == (RESULT, StepCounts(2, 1))
    assert (text, progress) == (["a warning", "{no JSON}", "", "bye"], ["half"])


@pytest.mark.parametrize(
    ("lines", "code", "problem"),
    [
        ((), 0, NO_RESULT),
        ((), 137, "exit code 137"),
        (("{", "Killed"), 137, "Killed"),
        (("{}", "no"), 1, "no"),
    ],
)
def test_half_a_result_is_none(lines, code, problem):
    with pytest.raises(ProvisionError, match=f"^{problem}$"):
        send(Node(*lines, code=code), Look()).read(StepCounts)


@pytest.mark.parametrize(
    ("only_reads", "inspection", "as_root"), [(True, 101, 0), (True, EXIT_NO_PERMISSION, 1), (False, 101, 1)]
)
def test_sudo_is_the_last_resort_of_a_question(only_reads, inspection, as_root):
    node = Node("{}", code=1, inspection=inspection)
    reply = send(node, Look(("$(reboot)",), only_reads))
    assert (reply.code, reply.result) == (1, {})
    assert node.as_root == ["/opt/picluster/bin/picluster volumes '$(reboot)' 2>&1"] * as_root


@pytest.mark.parametrize("wanted", [GiveUpNewerData("accept", "wiki"), AwaitLastCopies(("wiki",)), MarkStandby(is_set=True)])
def test_a_request_without_an_answer_raises_if_its_program_fails(wanted):
    assert send(Node("a warning"), wanted) is None
    with pytest.raises(ProvisionError, match=r"no space.* giving up"):
        send(Node("no space", "giving up", code=1), wanted)


def test_answers_that_a_request_does_not_read_are_still_waited_for():
    shell = Answering([{"kind": "wait", "text": "syncing"}, {"kind": "done"}, {"kind": "failed", "error": "read-only"}])
    progress = []
    with pytest.raises(ProvisionError, match="read-only"):
        send(shell, call(give_up_folders, "me", ("/srv/wiki",)), on_progress=progress.append)
    assert progress == ["syncing"]


def test_a_stream_is_handed_on_and_not_stored():
    class Follow(CommandRequest[Reply]):
        rights = Rights.ROOT
        is_stream = True

        def command(self):
            return "journalctl --follow"

        def read(self, reply):
            return reply

    lines = []
    assert send(Node("first", "second"), Follow(), lines.append) == Reply(0)
    assert lines == ["first", "second"]
