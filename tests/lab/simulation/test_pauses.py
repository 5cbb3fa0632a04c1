"""A late lease pauses a service, and only a successor ends it: the real rules of agents and executors, in virtual time."""

import ipaddress
from dataclasses import replace
from itertools import permutations

import pytest

from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.timing import Timing, derive_address_timing
from picluster.failover.ballot import Ballot
from picluster.failover.candidacy import Candidacy
from picluster.failover.member import Member
from picluster.failover.voter import LONGEST_HISTORY_MS, Voter
from picluster.lab.simulation.fault_plan import Plan
from picluster.lab.simulation.network import NetworkFaults
from picluster.lab.simulation.safety_checker import Breach
from picluster.lab.simulation.world import World
from picluster.services.rules.lifecycle import ServiceLifecycle

pytestmark = pytest.mark.slow

PIS = ("pi1", "pi2", "pi3")
RESUMED = [("pi1", "resumed")]


class Home:
    """pi1 runs an app, and pi2 could."""

    def __init__(self, nodes=PIS, **rules):
        candidates = tuple(Candidate(name, 200 - place) for place, name in enumerate(nodes[:2]))
        address = ipaddress.ip_address("192.0.2.100")
        web = FloatingAddress("web", address, "eth0", candidates, timing=derive_address_timing(Timing(), 3_000), once=True)
        configuration = Configuration(1, nodes, (web,), Timing())
        plan = Plan(nodes, configuration, NetworkFaults(100_000, 100_000), {}, 0, 0, 0, True, 0.0)
        self.world = World(1, plan=plan, **rules)
        self.pis = self.world.machines
        self.oracle = self.world.shared.oracle
        for pi in self.pis.values():
            pi.executor.end_faults()
        self.world.start()
        assert self.run(8) == [("pi1", "started")]

    def run(self, seconds):
        """Where the app has begun to run in that time, and how."""
        timeline = self.world.shared.timeline
        before = len(self.oracle.beginnings)
        timeline.run_until(timeline.now_ns + int(seconds * 1e9), stop=bool)
        return [beginning[1:] for beginning in self.oracle.beginnings[before:]]

    def ports(self, *names, up, carrier=False):
        """With `carrier` the Pis notice it."""
        network = self.world.shared.network
        obstacles = {} if up else {"web": "eth0 has no link"}
        for name in names:
            (network.repair if up else network.cut)(link for link in permutations(self.pis, 2) if name in link)
            if carrier:
                self.pis[name].submit_order("link", lambda member, now_ns: member.set_obstacles(now_ns, obstacles))

    def restart_agent(self, name):
        self.pis[name].crash()
        self.pis[name].start()


@pytest.mark.parametrize("carrier", [False, True])
@pytest.mark.parametrize("order", [PIS, PIS[::-1], ("pi2", "pi1", "pi3")])
@pytest.mark.parametrize(("away_s", "apart_s"), [(2, 0), (2.6, 0.2), (2, 4), (6, 0), (6, 25), (180, 1)])
def test_the_app_outlives_a_switch_that_is_away(away_s, apart_s, order, carrier):
    home = Home()
    home.ports(*PIS, up=False, carrier=carrier)
    beginnings = home.run(away_s)
    for name in order:
        home.ports(name, up=True, carrier=carrier)
        beginnings += home.run(apart_s)
    assert beginnings + home.run(1.5) == RESUMED
    assert home.run(5) == home.oracle.violations == []


@pytest.mark.parametrize("has_switch_rebooted", [False, True])
def test_a_takeover_after_a_power_cut_waits_for_nobody(has_switch_rebooted):
    home = Home()
    if has_switch_rebooted:
        home.ports(*PIS, up=False, carrier=True)
        home.run(6)
        home.ports(*PIS, up=True, carrier=True)
        home.run(2)
    home.pis["pi1"].cut_power()
    assert home.run(3.5) == [("pi2", "started")]


def test_a_holder_that_does_not_return_is_waited_for_briefly_and_its_app_never_runs_again():
    home = Home()
    home.ports(*PIS, up=False)
    home.run(6)
    home.ports("pi2", "pi3", up=True)
    assert home.run(29) == []
    assert home.run(4) == [("pi2", "started")]
    home.ports("pi1", up=True)
    assert home.run(30) == home.pis["pi1"].executor.list_paused_services() == home.oracle.violations == []


@pytest.mark.parametrize("carrier", [False, True])
@pytest.mark.parametrize("between_s", [2, 15, 28])
def test_the_waits_after_two_outages_do_not_add_up(between_s, carrier):
    home = Home()
    home.ports("pi1", up=False)
    for back_s in (between_s, 29):
        home.ports("pi2", "pi3", up=False, carrier=carrier)
        assert home.run(6) == []
        home.ports("pi2", "pi3", up=True, carrier=carrier)
        assert home.run(back_s) == []
    assert home.run(4) == [("pi2", "started")]


def test_a_holder_on_standby_is_not_waited_for():
    home = Home()
    home.ports(*PIS, up=False)
    home.run(6)
    home.ports("pi2", "pi3", up=True)
    home.run(3)
    home.pis["pi1"].submit_order("standby", lambda member, now_ns: member.set_standby(now_ns, True))
    home.ports("pi1", up=True)
    assert home.run(2) == [("pi2", "started")]


@pytest.mark.parametrize(("restarted", "how"), [(("pi1",), "resumed"), (("pi3",), "resumed"), (("pi2", "pi3"), "started")])
def test_it_goes_on_only_if_a_majority_remembers(restarted, how):
    home = Home()
    home.ports(*PIS, up=False)
    home.run(6)
    for name in restarted:
        home.restart_agent(name)
    home.run(6)
    home.ports("pi1", "pi3", up=True)
    beginnings = home.run(1.2)
    home.ports("pi2", up=True)
    assert beginnings + home.run(8) == [("pi1", how)]


def test_a_single_pi_keeps_its_app_without_a_link_and_across_a_crash_of_its_agent():
    home = Home(("pi1",))
    home.ports("pi1", up=False, carrier=True)
    assert home.run(20) == []
    assert "service web" in home.oracle.list_activities(0, "pi1")
    home.restart_agent("pi1")
    assert home.run(8) == RESUMED


@pytest.mark.parametrize("away_ms", [1_300, 2_000, 20_000])
def test_an_executor_that_is_away_costs_nothing(away_ms):
    home = Home()
    home.pis["pi1"].executor.restart(away_ms)
    assert home.run(25) == []
    assert "service web" in home.oracle.list_activities(0, "pi1")


def test_a_pause_outlasts_a_restart_of_the_executor():
    home = Home()
    home.ports(*PIS, up=False)
    home.run(4)
    home.pis["pi1"].executor.restart()
    home.run(4)
    home.ports(*PIS, up=True)
    assert home.run(3) == RESUMED


class TrustingExecutor(ServiceLifecycle):
    def _may_prolong_permits(self, address, lease, tasks):
        return super()._may_prolong_permits(address, replace(lease, alone_since_ns=0), tasks)


class BoastingVoter(Voter):
    def alone_ms(self, now_ns, node, claim):
        has_seen_others = self._granted_until_ns[claim.address].keys() != {node}
        return super().alone_ms(now_ns, node, claim) if has_seen_others else LONGEST_HISTORY_MS


class OneWitness(Ballot):
    def alone_since_ns(self, voters, _majority, now_ns):
        return super().alone_since_ns(voters, 1, now_ns)


class IgnoresItsRestart(Member):
    voter_kind = BoastingVoter


class BelievesOneVoter(Member):
    candidacy_kind = type("Credulous", (Candidacy,), {"ballot_kind": OneWitness})


def after_an_unseen_successor(*, restarts, **rules):
    """pi2 runs the app and dies, while pi1 is cut off."""
    home = Home(**rules)
    home.ports("pi1", up=False)
    assert home.run(6) == [("pi2", "started")]
    home.pis["pi2"].cut_power()
    if restarts:
        home.restart_agent("pi3")
    home.run(6)
    home.ports("pi1", up=True)
    return home.run(8), [violation.sin for violation in home.oracle.violations]


@pytest.mark.parametrize("restarts", [False, True])
def test_an_app_starts_anew_after_a_successor_that_its_pi_has_never_heard(restarts):
    assert after_an_unseen_successor(restarts=restarts) == ([("pi1", "started")], [])


@pytest.mark.parametrize(
    "rules", [{"executor_rules": TrustingExecutor}, {"member_kind": IgnoresItsRestart}, {"member_kind": BelievesOneVoter}]
)
def test_a_broken_rule_is_found_out(rules):
    assert after_an_unseen_successor(restarts=True, **rules) == (RESUMED, [Breach.OUTDATED])


@pytest.mark.parametrize(("away_s", "beginnings"), [(1, RESUMED), (15, RESUMED), (35, [("pi2", "started")])])
def test_a_pi_that_tells_of_its_pause_is_waited_for_briefly(away_s, beginnings):
    home = Home()
    home.pis["pi1"].crash()
    home.run(1.6)
    home.pis["pi2"].submit_order("note", lambda member, now_ns: member.await_holder(now_ns, "web", "pi1"))
    seen = home.run(away_s)
    home.pis["pi1"].start()
    assert seen + home.run(10) == beginnings


def test_a_note_of_a_pause_that_is_over_delays_no_takeover():
    home = Home()
    home.pis["pi2"].submit_order("note", lambda member, now_ns: member.await_holder(now_ns, "web", "pi1"))
    home.run(1.5)
    home.pis["pi1"].cut_power()
    assert home.run(3.5) == [("pi2", "started")]
