"""The agent is asked rarely where other nodes are, and soon again when one does not answer."""

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from ipaddress import ip_address, ip_network
from types import SimpleNamespace

import pytest

from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import Configuration, Inventory, Node, Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.errors import VolumeError
from picluster.volumes.daemon import entry
from picluster.volumes.daemon.endpoints import Endpoints
from tests.patience import until


def make_inventory(address):
    node = Node("pi2", address=address and ip_address(address), port=7000)
    return Inventory("home", (node,), Configuration(1, ("pi2",), ()), ip_network("192.0.2.0/24"))


@pytest.mark.parametrize(
    ("heard", "called"),
    [
        ("192.0.2.9", "192.0.2.9"),
        ("198.51.100.9", "192.0.2.2"),
        ("fe80::1%eth0", "192.0.2.2"),
        ("", "192.0.2.2"),
        (None, "192.0.2.2"),
    ],
)
def test_a_written_address_gives_way_to_the_one_at_which_the_node_is_heard(heard, called):
    def ask_agent():
        asked.append(now_ns)
        if heard is None:
            raise VolumeError("no agent runs")
        return {"pi2": heard}

    asked = []
    now_ns = 100 * NS_PER_S
    endpoints = Endpoints(make_inventory("192.0.2.2"), ask_agent, lambda: now_ns)
    endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=True)
    assert (endpoints.find("pi2"), asked) == (("192.0.2.2", 7001), [])
    endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=False)
    assert endpoints.find("pi2") == (called, 7001)


def test_copies_return_from_the_wifi_although_the_node_answers_there():
    heard = {"pi2": "192.0.2.22"}
    now_ns = 100 * NS_PER_S
    endpoints = Endpoints(make_inventory("192.0.2.2"), heard.copy, lambda: now_ns)
    endpoints.note_call("pi2", endpoints.find("pi2"), has_answered=True)
    assert endpoints.find("pi2") == ("192.0.2.22", 7001)
    heard["pi2"] = "192.0.2.2"
    now_ns += 6 * NS_PER_S
    assert endpoints.find("pi2") == ("192.0.2.2", 7001)


def test_one_answer_of_the_agent_serves_many_requests_until_one_fails():
    answers = [{"pi2": "192.0.2.2"}, {"pi2": "192.0.2.9"}, {}]
    now_ns = 100 * NS_PER_S
    inventory = make_inventory(None)
    endpoints = Endpoints(inventory, lambda: answers.pop(0), lambda: now_ns)
    for _ in range(30):
        assert endpoints.find("pi2") == ("192.0.2.2", 7001)
        endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=True)
        now_ns += NS_PER_S // 10
    endpoints.note_call("pi2", ("192.0.2.2", 7001), has_answered=False)
    endpoints.note_call("pi2", endpoints.find("pi2"), has_answered=True)
    now_ns += 6 * NS_PER_S
    with pytest.raises(VolumeError, match="pi2 is not responding"):
        endpoints.find("pi2")
    assert endpoints.find_last_known("pi2") == ("192.0.2.9", 7001)


@pytest.mark.parametrize("is_running", [True, False])
def test_volumes_that_look_for_a_node_at_once_share_the_agents_answer_or_its_silence(is_running):
    asked, looking = [], set()

    def ask_agent():
        asked.append(True)
        until(lambda: len(looking) == 30, "all volumes look")
        time.sleep(0.2)
        if not is_running:
            raise VolumeError("no agent runs")
        return {"pi2": "192.0.2.2"}

    endpoints = Endpoints(make_inventory(None), ask_agent, lambda: looking.add(threading.get_ident()) or 100 * NS_PER_S)
    with ThreadPoolExecutor(30) as pool:
        searches = [pool.submit(endpoints.find, "pi2") for _ in range(30)]
    outcomes = {str(search.exception() or search.result()[0]) for search in searches}
    assert outcomes == {"192.0.2.2" if is_running else "no agent runs"}
    assert len(asked) < 10


def test_the_addresses_are_read_from_a_status_whatever_its_services_hold(monkeypatch):
    endpoints = {"pi1": "", "pi2": "192.0.2.2:7654", "pi3": "[fe80::3%eth0]:7654"}
    nodes = [to_plain(NodeView(name, next(iter(Role)), True, NodeState.READY, at)) for name, at in endpoints.items()]
    answers = [{"status": {"cluster": {"nodes": nodes, "services": "not parsed"}}}, {"status": None}]
    monkeypatch.setattr(entry, "ask", lambda *_: answers.pop(0))
    place = SimpleNamespace(run_dir=None)
    assert entry.ask_addresses(place) == {"pi2": "192.0.2.2", "pi3": "fe80::3%eth0"}
    with pytest.raises(VolumeError):
        entry.ask_addresses(place)
