"""Which ways a node tries, when it calls one blocked, and what the node at the other end makes of that."""

import socket
from dataclasses import replace

import pytest

from picluster.agent.hosting.reachability import PEER_KEPT_NS, REPAIR_NS, Reachability
from picluster.agent.observation.snapshot_builder import _build_service_node_view
from picluster.agent.requests import ProbeResults
from picluster.core.conditions.reasons import Code
from picluster.core.model.messages import DataReports, Envelope, Services
from picluster.core.model.services import ServiceReport
from picluster.failover.wire.fragments import Reassembly, split_into_fragments
from picluster.inventory import load
from picluster.services.probes.system.knocks import knock, silence_port
from picluster.services.probes.ways import DECOY_PORT, FAILURES, Prober, Way, list_ways
from picluster.sites.settings import REVERSE_PROXY
from tests.core.conditions.snapshots import NAMES, RUNNING, SILENT, STARTING, STOPPED, UNHEALTHY, cluster, everywhere, once
from tests.services.old_addresses.test_packet_rules import NODES, House

HOME = """[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.0.2.50"
[services.wiki]
image = "wiki:1"
run = "once"
address = "web"
"""
PUBLISHED = 'ports = ["8080:80"]'
ENDPOINTS = {name: {"endpoint": f"192.0.2.1{name[-1]}:7654"} for name in NAMES}
DECOYS = {("192.0.2.11", DECOY_PORT), ("192.0.2.12", DECOY_PORT)}
WAY = Way("pi1", "wiki", "192.0.2.50", (80, 443), 7654)


@pytest.mark.parametrize(
    ("keys", "view", "nodes", "places"),
    [
        (PUBLISHED, once(), {}, DECOYS | {("192.0.2.50", 8080)}),
        (PUBLISHED, once(STARTING), {}, DECOYS),
        (PUBLISHED, once((UNHEALTHY, Code.UNREACHABLE)), {}, DECOYS | {("192.0.2.50", 8080)}),
        (PUBLISHED, once(UNHEALTHY), {}, DECOYS),
        (PUBLISHED, once(STOPPED), {"pi1": SILENT}, {("192.0.2.12", DECOY_PORT)}),
        ('ports = ["53:53/udp"]', once(), {}, DECOYS),
        ('network = "host"\ncheck = { tcp = 8123 }', once(), {}, set()),
        ('door_ports = ["80"]', once(), {}, DECOYS),
        ('network = "host"\nports = ["8123"]', once(), {}, {("192.0.2.50", 8123), ("192.0.2.12", 8123)}),
    ],
)
def test_the_places_at_which_a_node_knocks(keys, view, nodes, places):
    ways = list_ways(load(HOME + keys, "home.toml"), cluster(view, **ENDPOINTS | nodes), "pi3")
    assert {place for way in ways for place in way.places} == places


def test_the_reverse_proxy_is_tried_at_the_web_ports():
    inventory = load(HOME.partition("[services")[0] + '[sites."nas.home"]\nto = "192.0.2.4:80"\n', "home.toml")
    ways = list_ways(inventory, cluster(everywhere(name=REVERSE_PROXY), **ENDPOINTS), "pi3")
    assert {(way.address, way.ports) for way in ways} == {("192.0.2.50", (80, 443)), ("192.0.2.12", (80, 443))}


@pytest.mark.parametrize("keys", ["", 'ports = ["9090:80"]', 'network = "host"\nports = ["9090"]'])
@pytest.mark.parametrize("running", [(8080,), ()])
def test_after_an_undone_change_the_ports_that_run_are_probed(keys, running):
    sent = Services((ServiceReport("wiki", RUNNING, ports=running),))
    [fragment] = split_into_fragments(sent)
    [report] = Reassembly().add(Envelope("pi1", 1, "pi3", 1, 0, fragment), fragment).reports
    view = replace(once(), nodes=(_build_service_node_view("pi1", report, None, None),))
    inventory = load(HOME + keys, "home.toml")
    ways = list_ways(inventory, cluster(view, **ENDPOINTS), "pi3")
    assert {place for way in ways for place in way.places} - DECOYS == {("192.0.2.50", port) for port in running}
    holder = Reachability("pi1")
    holder.receive_peer(0, "pi3", DataReports(witnessed=("pi1",), unreached=("pi1/wiki",)))
    if "host" not in keys:
        assert bool(holder.judge_report(0, inventory.services[0], report).reasons) == bool(running)


@pytest.mark.parametrize(
    ("open_ports", "verdict"),
    [
        ({443}, ProbeResults(("pi1",))),
        ({7654}, ProbeResults(("pi1",), ("pi1/wiki",))),
        (set(), ProbeResults()),
    ],
)
def test_a_way_is_blocked_only_if_it_stays_silent_while_its_node_answers(open_ports, verdict):
    prober = Prober(lambda places: {place: place[1] in open_ports for place in places})
    *earlier, last = (prober.try_ways([WAY]) for _ in range(FAILURES))
    assert not any(report.unreached for report in earlier)
    assert last == verdict


def test_a_prober_that_cannot_tell_leaves_the_verdict_to_the_others():
    decoy = Way("pi1", "", "192.0.2.11", (DECOY_PORT,), 7654)
    prober = Prober(lambda places: {place: True for place in places if place[1] in (DECOY_PORT, 7654)})
    *_, verdict = (prober.try_ways([WAY, decoy]) for _ in range(FAILURES))
    assert verdict == ProbeResults(("pi1",), (), ("pi1/wiki",))
    hardened = Reachability("pi2")
    hardened.receive_own(0, verdict)
    holder = Reachability("pi1")
    assert not holder.receive_peer(0, "pi2", hardened.add_to_reports(0, DataReports()))
    assert holder.receive_peer(0, "pi3", DataReports(witnessed=("pi1",), unreached=("pi1/wiki",)))


@pytest.mark.needs("root", "nft", "ip")
def test_a_knock_tells_its_own_firewall_from_that_of_the_other_pi(tmp_path):
    rules = "tcp dport 1 drop; tcp dport 2 reject; tcp dport 3 reject with icmpx admin-prohibited"
    with House(tmp_path) as house:
        house.run("pi2", f"nft 'table inet own {{ chain out {{ type filter hook output priority 0; {rules}; }}; }}'")
        house.run("pi1", "nft 'table inet own { chain in { type filter hook input priority 0; tcp dport 4 drop; }; }'")
        with house.places["pi2"].enter():
            answers = knock([(NODES["pi1"], port) for port in (1, 2, 3, 4, 22)])
    assert {port: answer for (_, port), answer in answers.items()} == {4: False, 22: True}


def judge(verdicts, state, after_ns=0):
    """`verdicts` has the ways that each prober finds blocked, and goes on saying so."""
    reachability = Reachability("pi1")
    for now_ns in (0, min(after_ns, REPAIR_NS - 1)):
        for sender, ways in verdicts.items():
            reachability.receive_peer(now_ns, sender, replace(DataReports(()), witnessed=("pi1",), unreached=ways))
    [service] = load(HOME + PUBLISHED, "home.toml").services
    report = reachability.judge_report(after_ns, service, ServiceReport("wiki", state))
    return report.state, bool(report.find_reason(Code.UNREACHABLE))


def test_a_node_believes_only_what_all_its_probers_say():
    both = {"pi2": ("pi1/wiki",), "pi3": ("pi1/wiki", "pi2/")}
    assert judge(both, RUNNING) == (RUNNING, True), "it first gets time to mend its rules"
    assert judge(both, RUNNING, REPAIR_NS) == (UNHEALTHY, True)
    assert judge(both, RUNNING, REPAIR_NS + PEER_KEPT_NS) == (RUNNING, False), "they have fallen silent"
    assert judge(both | {"pi3": ("pi2/wiki",)}, RUNNING, REPAIR_NS) == (RUNNING, False)
    assert judge({"pi2": ("pi1/",)}, STOPPED) == (STOPPED, True)
    assert judge({"pi2": ("pi1/",)}, RUNNING, REPAIR_NS) == (RUNNING, False), "its own port answers"


def test_a_knock_gets_an_answer_and_makes_no_connection():
    with socket.create_server(("127.0.0.1", 0)) as program, socket.socket() as closed, silence_port(0) as silent:
        closed.bind(("127.0.0.1", 0))
        places = [("127.0.0.1", end.getsockname()[1]) for end in (program, closed, silent)]
        assert knock(places) == dict(zip(places, (True, True, False), strict=True))
        program.setblocking(False)
        with pytest.raises(BlockingIOError):
            program.accept()
