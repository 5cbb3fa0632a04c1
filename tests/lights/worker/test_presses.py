"""The button, from the kernel's line events to the agent. A pipe stands in for the line; the emulated Pi has a real one."""

import os
import threading
from contextlib import closing
from dataclasses import replace

import pytest

from picluster.core.model.snapshot import NodeState
from picluster.errors import PinError
from picluster.lights.button import ButtonState, Edge
from picluster.lights.system.button_line import ButtonLine
from picluster.lights.worker.presses import handle_edges
from tests.lights.worker.test_leds import NODE, SECOND_NS, AgentOfOneNode
from tests.patience import PATIENCE_S


def press(held_s):
    return [Edge(SECOND_NS, is_pressed=True), Edge(round((1 + held_s) * SECOND_NS), is_pressed=False)]


@pytest.mark.parametrize(
    ("edges", "node", "told"),
    [
        (press(0.3), NODE, [{"do": "identify", "seconds": "60"}]),
        (press(0.3), replace(NODE, identifying=True), [{"do": "identify", "seconds": "0"}]),
        (press(3), NODE, [{"do": "standby"}]),
        (press(3), replace(NODE, state=NodeState.STANDBY), [{"do": "active"}]),
        (press(10), NODE, ["shutdown"]),
        (press(40), NODE, []),
        (press(10)[:1], NODE, []),
        (press(10)[1:], NODE, []),
    ],
)
def test_what_a_press_does(edges, node, told):
    agent, done = AgentOfOneNode(node), []
    handle_edges(edges, ButtonState(), agent.watch(), lambda: done.append("shutdown"))
    assert [*agent.told, *done] == told


def test_a_press_in_vain_is_logged(capsys):
    handle_edges(press(0.3), ButtonState(), AgentOfOneNode(None).watch(), pytest.fail)
    assert "had no effect: no agent answers" in capsys.readouterr().out


def test_the_leds_learn_the_result_of_a_press_at_once():
    class Obedient(AgentOfOneNode):
        def ask(self, request):
            if request["do"] == "standby":
                self.node = replace(NODE, state=NodeState.STANDBY)
            return super().ask(request)

    watch = Obedient().watch()
    handle_edges(press(3), ButtonState(), watch, pytest.fail)
    assert watch.wait(0)
    assert watch.get_node_view().state is NodeState.STANDBY


def test_edges_are_read_as_the_kernel_writes_them_until_the_line_is_gone():
    line, kernel = os.pipe()
    for time_ns, kind in ((5, 2), (7, 1)):  # falling, then rising
        os.write(kernel, time_ns.to_bytes(8, "little") + kind.to_bytes(4, "little") + bytes(36))
    os.close(kernel)
    with closing(ButtonLine(line)) as button:
        edges = button.read_edges()
        assert [next(edges), next(edges)] == [Edge(5, is_pressed=True), Edge(7, is_pressed=False)]
        with pytest.raises(PinError, match="can no longer be read"):
            next(edges)


def test_the_end_of_the_companion_ends_the_wait_for_a_press():
    line, kernel = os.pipe()
    watch = AgentOfOneNode().watch()
    with closing(ButtonLine(line)) as button, watch.call_at_end(button.interrupt):
        thread = threading.Thread(target=lambda: list(button.read_edges()), daemon=True)
        thread.start()
        watch.end()
        thread.join(PATIENCE_S)
        assert not thread.is_alive()
    watch.end()  # the line is closed, and is not interrupted again
    os.close(kernel)
