"""An agent that has reloaded an inventory is like one that has started with it.

Every attribute that can be reached from the agent is compared, so a new one that a reload forgets fails here.
"""

import enum
import ipaddress
from collections import deque
from collections.abc import Mapping
from dataclasses import fields, replace
from random import Random

import pytest

from picluster.agent.daemon import Agent, Ports
from picluster.agent.messenger import Identity
from picluster.core.interfaces import LinkChanged
from picluster.core.model.inventory import Configuration, FloatingAddress, Inventory, Node, Role
from picluster.core.model.local_network import DiscoveredAgent, NetworkInterface
from picluster.core.model.messages import Cause, Connected, DataReport, DataReports, Held, TcpClient
from picluster.inventory import load
from tests.agent.support.workbench import HOMES, Beacon, Bench, Boot, Clients, Clock, Datagrams, Executor, Keeper, inventory

pytestmark = pytest.mark.slow

BASE = """
[cluster]
name = "bench"
epoch = 1
[network]
subnet = "10.77.0.0/24"
[quorum]
voters = ["pi1", "pi2", "pi3"]
[addresses.web]
address = "10.77.0.100"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""
WEB = 'address = "10.77.0.100"\n'
SERVICE = '[services.diary]\nunit = "diary.service"\naddress = "web"\n'
VOLUME = 'volumes = ["diary"]\n[volumes.diary]\npath = "/srv/diary"\nkeep = "10 s"\nnodes = ["pi2", "pi1"]\n'
PLUG = 'power = {{ kind = "shelly", host = "10.77.0.20{}" }}\n'


def insert(after, lines, text=BASE):
    assert after in text
    return text.replace(after, after + lines)


def with_plugs(text):
    for number in (1, 2, 3):
        text = insert(f"[nodes.pi{number}]\n", PLUG.format(number), text)
    return text


GATEWAY = insert("[network]\n", 'gateway = "10.77.0.1"\n')
EDITS = {
    "an address": BASE + '[addresses.house]\naddress = "10.77.0.50"\n',
    "an address of others": BASE + '[addresses.house]\naddress = "10.77.0.50"\ncandidates = ["pi2", "pi3"]\n',
    "an old address": BASE + '[addresses.house]\naddress = "10.77.0.50"\nwas = "pi2"\n',
    "another IP address": BASE.replace("0.100", "0.101"),
    "another name": BASE.replace("addresses.web", "addresses.www"),
    "candidates": insert(WEB, 'candidates = ["pi2", "pi3"]\n'),
    "priorities": insert(WEB, "priorities = { pi2 = 200 }\nfailback = true\n"),
    "a lease": insert(WEB, "lease_ms = 900\n"),
    "an interface": insert(WEB, 'interface = "wlan0"\n'),
    "an interface of others": insert(WEB, 'interface = "wlan0"\ncandidates = ["pi2", "pi3"]\n'),
    "this node's interface": insert("[nodes.pi1]\n", 'interface = "wlan0"\n'),
    "timing": BASE + '[failover]\npreset = "wifi"\n',
    "subnet and gateway": GATEWAY.replace("/24", "/16"),
    "a node": BASE + '[nodes.pi4]\naddress = "10.77.0.14"\n',
    "a peer's settings": insert("[nodes.pi2]\n", 'address = "10.77.0.12"\nport = 7000\nserial = "10000000abcdef02"\n'),
    "a witness": insert("[nodes.pi3]\n", 'role = "witness"\n'),
    "a service": BASE + SERVICE,
    "a service on all nodes": BASE + SERVICE + 'run = "everywhere"\n',
    "a container": BASE + '[services.diary]\nimage = "docker.io/library/nginx:1"\naddress = "web"\n',
    "a volume": BASE + SERVICE + VOLUME,
    "fencing": with_plugs(insert(WEB, "fence = true\n")) + SERVICE,
    "a tie-breaker": GATEWAY.replace(', "pi3"]', ']\ntwo_node = "gateway"'),
}
UNREAD = {
    Inventory: {"system", "backup"},
    Configuration: set(),
    FloatingAddress: {"drained", "leads_to_sites"},
    Node: {"mac", "switch", "power_strip", "access", "settings", "new_address"},
}
"""The fields that no edit changes. The agent looks them up in the inventory at each use, if at all."""
HISTORY = {
    "events": "the log",
    "member.deadline_ns": "a wait that has begun keeps its end",
    "member.candidacies[web].vacant_ns": "the same",
    "member.candidacies[web].wake_ns": "the same",
    "member._voter._remembered": "a voter must remember the longest lease that it may have granted in this boot",
    "member._voter.remembered_term_us": "the same; a longer one is recorded with its first claim",
    "member._voter._epoch_began_ns": "what a voter vouches for does not reach into another epoch",
    "member._voter._granted_until_ns": "grants outlast the inventory that they were made under",
    "member._voter._grants": "the same",
    "member._voter._latest_numbers": "the same",
    "services.catalog.service_addresses": "the executor has to hear that the last service of an address is gone",
    "services._kept_orders._is_informed": "only after a boot may orders have been missed",
    "services.reporter._setup_end_ns": "only an edit brings a new service to an address that is held",
}
"""What may differ, and why."""


class NoChance(Random):
    def getrandbits(self, _bits):
        return 0


def flatten(agent):
    """Return each plain value by its path. An object that several parts share is listed under its shortest path."""
    values = {}
    seen = {id(agent.ports.keeper.record), id(agent.ports.boot)}
    queue = deque((name, part) for name, part in vars(agent).items())
    while queue:
        path, value = queue.popleft()
        if any(path == name or path.startswith((f"{name}.", f"{name}[")) for name in HISTORY):
            continue
        if isinstance(value, set | frozenset | enum.Enum) or type(value).__module__.startswith("picluster.core.model"):
            values[path] = value
        elif isinstance(value, Mapping):
            queue += ((f"{path}[{key}]", item) for key, item in value.items())
        elif isinstance(value, list | tuple | deque):
            queue += () if id(value) in seen else ((f"{path}[{index}]", item) for index, item in enumerate(value))
        elif type(value).__module__.startswith(("picluster", "tests")):
            if id(value) not in seen:
                seen.add(id(value))
                slots = (name for kind in type(value).__mro__ for name in getattr(kind, "__slots__", ()))
                names = [*getattr(value, "__dict__", ()), *slots]
                queue += ((f"{path}.{name}", getattr(value, name, None)) for name in names)
        elif type(value).__module__ in ("builtins", "ipaddress") and not callable(value):
            values[path] = value
    return values


def start(started_inventory):
    clock, record = Clock(), []
    keeper = Keeper(record)
    keeper.links += (NetworkInterface("wlan0", up=True, addresses=(ipaddress.ip_interface("10.77.0.21/24"),)),)
    ports = Ports(clock, Datagrams(record), Beacon(), keeper, Boot(record, clock), Executor(), Clients(clock))
    agent = Agent(Bench.settings_with(started_inventory), ports, Identity("pi1", Role.MEMBER, 1), NoChance(), lambda _: None)
    agent.start()
    agent.messenger.record_sightings(clock.ns, [DiscoveredAgent("pi4", "bench", Role.MEMBER, "1", (HOMES["pi5"],), 4)])
    return agent


def read(text, epoch=1):
    return load(text.replace("epoch = 1", f"epoch = {epoch}"), "bench.toml")


@pytest.mark.parametrize("is_undone", [False, True], ids=["done", "undone"])
@pytest.mark.parametrize("edit", EDITS)
def test_a_reload_builds_the_state_of_a_start(edit, is_undone):
    before, after = (EDITS[edit], BASE) if is_undone else (BASE, EDITS[edit])
    reloaded = start(read(before))
    reloaded.member.check_step = lambda *_: None  # which steps are safe has tests of its own
    reloaded.reconfigure(Bench.settings_with(read(after, 2)))
    found, expected = flatten(reloaded), flatten(start(read(after, 2)))
    assert len(expected) > 150
    differences = [
        f"{path}: {found.get(path, 'missing')}, but after a start {expected.get(path, 'missing')}"
        for path in sorted(found.keys() | expected.keys())
        if found.get(path, "missing") != expected.get(path, "missing")
    ]
    assert not differences, "\n".join(differences)


def test_the_edits_change_every_field_of_an_inventory():
    def list_values(kind, name, text):
        whole = read(text)
        parts = {Inventory: [whole], Configuration: [whole.configuration], Node: whole.nodes}
        return [getattr(part, name) for part in parts.get(kind, whole.configuration.addresses)]

    unchanged = {
        kind: {
            field.name
            for field in fields(kind)
            if field.name not in ("cluster", "epoch")
            and all(
                value in list_values(kind, field.name, BASE)
                for text in EDITS.values()
                for value in list_values(kind, field.name, text)
            )
        }
        for kind in UNREAD
    }
    assert unchanged == UNREAD


def test_nothing_is_left_of_what_a_running_agent_had_and_the_inventory_has_no_more():
    more = '[nodes.gone]\naddress = "10.77.0.14"\n[services.gone-app]\nunit = "a.service"\naddress = "gone-here"\n'
    more += '[addresses.gone-here]\naddress = "10.77.0.50"\n[addresses.gone-there]\naddress = "10.77.0.51"\n'
    bench = Bench(more)
    bench.keeper.looks = True
    client = TcpClient(bytes(4), 1, 2)
    bench.clients.open = [client]
    bench.holding()
    pi2 = bench.puppets["pi2"]
    bench.agent.move("gone-there", "pi2", force=True)
    pi2.state = replace(pi2.state, holds=(Held("gone-there", 10**6, 0, "pi1", Cause.MOVED, 0),))
    for puppet in bench.puppets.values():
        puppet.mute = True
    pi2.say(Connected("gone-there", (client,)))
    pi2.say(DataReports((DataReport("gone-app", memory_mb=5),)))
    bench.run(16_000)
    assert "gone-there at pi2 does not answer broadcasts" in bench.agent.build_snapshot("").notices

    pi2.state = replace(pi2.state, holds=())
    pi2.say(DataReports())
    bench.agent.reconfigure(bench.settings_with(inventory()))
    bench.run(4_000)
    assert not bench.agent.build_snapshot("").notices
    state = flatten(bench.agent)
    assert [path for path, value in state.items() if "gone" in f"{path} {value}" and not path.startswith("ports.")] == []


def test_an_address_that_is_still_this_machines_own_is_not_blocked_until_it_has_given_it_up():
    bench = Bench().holding()
    bench.keeper.links += (NetworkInterface("eth1", up=True, addresses=(ipaddress.ip_interface("10.77.0.50/24"),)),)
    bench.agent.reconfigure(bench.settings_with(inventory(more='[addresses.house]\naddress = "10.77.0.50"\n')))
    assert bench.keeper.guarded.keys() == {"web"}
    bench.keeper.links = bench.keeper.links[:1]
    bench.observe(LinkChanged("eth1", up=False))
    assert bench.keeper.guarded.keys() == {"web", "house"}
