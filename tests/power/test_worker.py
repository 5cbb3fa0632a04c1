"""The part that switches silent nodes off: played plugs, asked over HTTP as real ones are."""

import json

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.model.inventory import Node
from picluster.core.model.power import Commands, Plug, PlugKind
from picluster.power.worker import Fencing, load_fencing_plug
from tests.power.system.power_devices import FirstShelly, LaterShelly, PlayedTasmota, served

EVENT = {"clock": "12:00:00", "uptime_us": 7, "event": {"kind": "fencing", "node": "pi1"}}


class Heard(AgentClient):
    """An agent that is told that the power is off, or why not. Then all ends."""

    def __init__(self):
        super().__init__(self.hear, lambda _request: iter(()))
        self.told = []

    def hear(self, request):
        self.told.append(request)
        self.end()
        return {"ok": True}


def fenced(node, secrets, *said):
    watch, fencing = Heard(), Fencing(lambda _name: load_fencing_plug(node, secrets), empty_s=0.0)
    for one in said:
        fencing.handle_agent_message(one)
    fencing.fence_queued_nodes(watch)
    return watch.told


def pi1(kind, port, secret=None):
    first = 1 if kind is PlugKind.TASMOTA else 0
    return Node("pi1", power=Plug(kind, "127.0.0.1", first, port, secret=secret))


@pytest.mark.parametrize(
    ("kind", "device", "order"),
    [
        (PlugKind.SHELLY, FirstShelly, "/relay/0?turn=off&timer=5"),
        (PlugKind.SHELLY, LaterShelly, "/rpc/Switch.Set?id=0&on=false&toggle_after=5"),
        (PlugKind.TASMOTA, PlayedTasmota, "cmnd=Backlog%20Power1%20off%3B%20Delay%2050%3B%20Power1%20on"),
    ],
)
def test_a_node_is_switched_off_and_its_plug_gives_the_power_back_by_itself(tmp_path, kind, device, order):
    (tmp_path / "plugs.json").write_text(json.dumps({"plugs": "sesame"}))
    played = device(password="sesame")
    with served(played.answer) as port:
        told = fenced(pi1(kind, port, "plugs"), tmp_path / "plugs.json", EVENT)
    assert told == [{"do": "power-is-off", "node": "pi1", "problem": ""}]
    assert not played.on[played.first]
    assert played.on[played.first + 1]
    assert [request for request in played.requests if order in request]


def test_an_outlet_that_is_off_stays_off(tmp_path):
    played = LaterShelly()
    played.on[0] = False
    with served(played.answer) as port:
        told = fenced(pi1(PlugKind.SHELLY, port), tmp_path, EVENT)
    assert told == [{"do": "power-is-off", "node": "pi1", "problem": ""}]
    assert not [request for request in played.requests if "Switch.Set" in request]


def test_a_relay_that_sticks_is_told_and_nobody_counts_as_dead(tmp_path, monkeypatch):
    monkeypatch.setattr("picluster.power.worker.CONFIRM_S", 0.1)
    played = LaterShelly()
    played.obeys = False
    with served(played.answer) as port:
        [told] = fenced(pi1(PlugKind.SHELLY, port), tmp_path, EVENT)
    assert "was told to turn off, but is still on after" in told["problem"]


@pytest.mark.parametrize(
    ("node", "said"),
    [
        (pi1(PlugKind.SHELLY, 9, "plugs"), "run: picluster up"),
        (Node("pi1", power=Commands(("off",), ("on",), ("status",))), "no outlet that can be switched from here"),
    ],
)
def test_an_outlet_that_is_not_known_here_is_told(tmp_path, node, said):
    [told] = fenced(node, tmp_path / "plugs.json", EVENT)
    assert said in told["problem"]


def test_events_of_the_past_and_others_are_no_orders(tmp_path):
    """Only the last of these is one."""
    other = {**EVENT, "event": {"kind": "peer-down", "node": "pi2"}}
    played = LaterShelly()
    with served(played.answer) as port:
        told = fenced(pi1(PlugKind.SHELLY, port), tmp_path, {"ok": True, "past": [EVENT]}, other, EVENT)
    assert len(told) == 1
