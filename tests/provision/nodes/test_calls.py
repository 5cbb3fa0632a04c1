"""Whatever a node's program writes, its result is found, and without one its last words are the reason."""

import json
import re
from pathlib import Path

import pytest

import picluster
from picluster.errors import ProvisionError
from picluster.provision.nodes.calls import NO_RESULT, Call, call
from picluster.provision.nodes.node_client import Applied
from picluster.provision.nodes.privileges import INSPECTED, NOT_ENOUGH

RESULT = {"done": 2, "changed": 1, "more": {"inner": {"text": "}"}, "last": {}}}


class Node:
    def __init__(self, *lines, code=0, inspection=NOT_ENOUGH):
        self.lines, self.code, self.inspection, self.as_root = lines, code, inspection, []

    def run(self, command, emit, *, root=False, **_options):
        self.as_root += [command] * root
        for line in self.lines if root or self.inspection >= INSPECTED else ():
            emit(line)
        return self.code if root else self.inspection


@pytest.mark.parametrize("indent", [None, 0, 2])
def test_progress_text_and_result_are_told_apart(indent):
    lines = ("a warning", '{"say": "half"}', "{no JSON}", *json.dumps(RESULT, indent=indent).split("\n"), "", "bye")
    text, progress = [], []
    reply = call(Node(*lines), Call(("volumes",)), text.append, progress.append)
    assert (reply.result, reply.read(Applied)) == (RESULT, Applied(2, 1))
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
        call(Node(*lines, code=code), Call(("volumes",))).read(Applied)


@pytest.mark.parametrize(("only_reads", "inspection", "as_root"), [(True, 101, 0), (True, NOT_ENOUGH, 1), (False, 101, 1)])
def test_sudo_is_the_last_resort_of_a_question(only_reads, inspection, as_root):
    node = Node("{}", code=1, inspection=inspection)
    reply = call(node, Call(("volumes", "$(reboot)"), only_reads=only_reads))
    assert (reply.code, reply.result) == (1, {})
    assert node.as_root == ["/opt/picluster/bin/picluster volumes '$(reboot)' 2>&1"] * as_root


def test_no_other_module_talks_to_a_node_by_itself():
    root = Path(picluster.__file__).parent
    own_way = re.compile(r'shell\.talk\(|\binspect\(shell|startswith\("\{"\)')
    talking = {file.name for file in root.rglob("*.py") if own_way.search(file.read_text()) and "ssh" not in file.parts}
    assert talking == {"calls.py", "node_client.py", "privileges.py"}
