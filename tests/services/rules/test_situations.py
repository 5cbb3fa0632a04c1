"""What resource managers do in each situation, by the cases of Pacemaker's scheduler (cts/scheduler), and what happens here.

The rules are in three places, each of which is tried as it is: when something lives on a node (`picluster.services`),
where an address goes (`picluster.failover`), and what an agent makes of both (`picluster.agent`).
"""

from dataclasses import replace

import pytest

from picluster.agent.hosting.services import LocalServices
from picluster.core.model.events import EventKind
from picluster.core.model.executor_messages import Guard, Hold, Leave, Left, Task
from picluster.core.model.messages import Services
from picluster.core.model.services import MaintenanceOrder, ServiceReport, ServiceState
from picluster.failover import effects
from picluster.services.rules.effects import Kill, Permit, Reset, Start, Stop
from picluster.services.rules.lifecycle import BUSY_POLL_NS, KILL_NS, RESET_NS, SIGKILL_TIMEOUT_NS, ServiceLifecycle
from picluster.services.rules.unit_view import UnitView
from tests.agent.support.workbench import Bench, releases

pytestmark = pytest.mark.slow

S = 1_000_000_000
FIRST, MIDDLE, LAST = (
    Task("first", "first.service"),
    Task("middle", "middle.service", ("first",)),
    Task("last", "last.service", ("middle",)),
)
GROUP = (FIRST, MIDDLE, LAST)
UP, OFF, FAILED = UnitView("active", frozenset({1})), UnitView(), UnitView("failed")
GOING = UnitView("deactivating", frozenset({1}))


class Node:
    """An executor whose systemd obeys at once, unless a unit is told not to."""

    def __init__(self, tasks=GROUP, **views):
        self.tenancies, self.tasks, self.now_ns = ServiceLifecycle(), tasks, 0
        self.views = {task.name: OFF for task in tasks} | views
        self.broken = set()
        self.done = []

    def hold(self, until_s=1_000, tasks=None):
        effects = self.tenancies.hold("web", until_s * S, self.tasks if tasks is None else tasks)
        self.done += effects
        for effect in effects:
            self.carry_out(effect)
        return self

    def run(self, seconds=1):
        """What was asked of systemd and the kernel meanwhile, but for permits."""
        before = len(self.done)
        for _ in range(seconds * 10):
            self.now_ns += S // 10
            for effect in self.tenancies.tick(self.now_ns, self.tasks, self.views):
                self.done.append(effect)
                self.carry_out(effect)
        return [effect for effect in self.done[before:] if not isinstance(effect, Permit)]

    def carry_out(self, effect):
        if isinstance(effect, Start):
            self.views[effect.task.name] = FAILED if effect.task.name in self.broken else UP
        elif isinstance(effect, Stop | Kill) and effect.task.name not in self.broken:
            self.views[effect.task.name] = OFF

    def states(self):
        return {one.service: one.state for one in self.tenancies.build_reports(self.now_ns, self.tasks, self.views)}


def test_simple8_all_is_well_and_nothing_moves():
    node = Node(first=UP, middle=UP, last=UP).hold()
    assert node.run(60) == []


def test_bug_lf_1920_what_is_found_running_is_adopted():
    assert Node(first=UP, middle=OFF, last=OFF).hold().run() == [Start(MIDDLE), Start(LAST)]


def test_group10_those_after_a_member_that_failed_start_after_it():
    node = Node(first=OFF, middle=OFF, last=OFF).hold()
    assert node.run() == [Start(FIRST), Start(MIDDLE), Start(LAST)]


def test_group11_a_member_that_is_disabled_stops_and_earlier_ones_stay():
    node = Node(first=UP, middle=UP, last=UP).hold()
    node.hold(tasks=(FIRST,))
    node.run()
    assert node.views == {"first": UP, "middle": OFF, "last": OFF}


def test_order7_what_depends_on_a_failed_service_does_not_start():
    node = Node()
    node.broken = {"first"}
    assert set(node.hold().run(30)) == {Start(FIRST)}
    assert node.states()["first"] is ServiceState.FAILED


def test_a_failed_start_is_tried_again_ever_more_rarely_until_it_succeeds():
    node = Node()
    node.broken = {"first"}
    assert node.hold().run(10) == [Start(FIRST)]
    assert node.run(90) == [Start(FIRST)] * 3
    node.broken = set()
    node.run(120)
    assert set(node.states().values()) == {ServiceState.RUNNING}


def test_rec_rsc_4_a_stop_that_fails_blocks():
    """It is never taken for an end: the address stays, and nobody else may start it."""
    node = Node(first=UP, middle=UP, last=UP).hold()
    node.broken = {"last"}
    node.tenancies.leave("web", 1, 1_000 * S, GROUP)
    assert Left("web", 1) not in node.run(60)
    assert node.states()["last"] is ServiceState.STOPPING


def test_rec_rsc_5_and_where_the_lease_ends_the_board_is_reset_first():
    node = Node(first=UP, middle=UP, last=UP).hold(until_s=10)
    node.broken = {"last"}
    effects = node.run(10)
    reset = next(effect for effect in effects if isinstance(effect, Reset))
    assert effects.index(Kill(LAST)) < effects.index(reset)
    assert KILL_NS - RESET_NS > SIGKILL_TIMEOUT_NS, "there is time to see that it does not die"


def test_params_and_orphan_1_what_left_the_inventory_is_stopped():
    node = Node(first=UP, middle=UP, last=UP).hold()
    node.hold(tasks=(FIRST,))
    assert node.run() == [Stop(replace(LAST, stopped=True)), Stop(replace(MIDDLE, stopped=True))], "in reverse order"
    assert node.views == {"first": UP, "middle": OFF, "last": OFF}


def test_quorum_3_without_a_lease_everything_stops_and_nothing_starts():
    node = Node(first=UP, middle=UP, last=UP).hold(until_s=5)
    node.run(6)
    assert set(node.views.values()) == {OFF}
    assert node.run(60) == []


def test_multi1_what_runs_where_it_may_not_is_ended():
    node = Node(first=UP)
    assert node.run(3)[0] == Kill(FIRST)


# ── maintenance ───────────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("before", "meanwhile"),
    [
        pytest.param({}, {}, id="what does not run is not started"),
        pytest.param(
            {"first": UP, "middle": UP, "last": UP}, {"last": OFF}, id="managed-2: what people stop is not started"
        ),
        pytest.param({"first": UP, "middle": UP, "last": UP}, {"first": FAILED}, id="on-fail-ignore: what fails stays"),
        pytest.param({"first": UP}, {"last": UP}, id="what people start is not stopped"),
    ],
)
def test_in_maintenance_nothing_is_touched_and_all_is_watched(before, meanwhile):
    node = Node(**before)
    node.tenancies.set_maintenance(on=True)
    node.hold()
    node.views |= meanwhile
    assert node.run(60) == []
    assert node.tenancies.compute_tick_delay_ns(node.now_ns, node.views) > BUSY_POLL_NS, (
        "and it costs no more than when all is well"
    )
    assert {name: state is ServiceState.RUNNING for name, state in node.states().items()} == {
        name: view is UP for name, view in node.views.items()
    }
    node.tenancies.set_maintenance(on=False)
    assert not [effect for effect in node.run() if not isinstance(effect, Start)], "what runs is adopted"
    assert set(node.views.values()) == {UP}


def test_in_maintenance_people_may_start_what_was_stopped_by_hand():
    node, stopped = Node(), tuple(replace(task, stopped=True) for task in GROUP)
    node.tenancies.set_maintenance(on=True)
    assert all(permit.until_ns for permit in node.tenancies.hold("web", 1_000 * S, stopped))
    node.views["first"] = UP
    assert node.run(10) == []
    node.tenancies.set_maintenance(on=False)
    assert not any(permit.until_ns for permit in node.tenancies.hold("web", 1_000 * S, stopped))
    assert node.run() == [Stop(stopped[0])]


def test_what_changed_in_the_inventory_waits_for_the_end_of_maintenance():
    node, renamed = Node(first=UP, middle=UP, last=UP).hold(), replace(FIRST, unit="other.service")
    node.tenancies.set_maintenance(on=True)
    node.done.clear()
    node.hold(tasks=(renamed,)).hold(tasks=(renamed,))
    assert node.run(10) == []
    assert not [effect for effect in node.done if isinstance(effect, Stop)]
    node.tenancies.set_maintenance(on=False)
    node.hold(tasks=(renamed,))
    assert Stop(FIRST) in node.done
    node.run()
    assert (node.views["middle"], node.views["last"]) == (OFF, OFF)


def test_maintenance_is_no_way_around_the_lease():
    node = Node(first=UP, middle=UP, last=UP)
    node.tenancies.set_maintenance(on=True)
    node.hold(until_s=5).run(6)
    assert set(node.views.values()) == {OFF}
    node = Node(first=UP, middle=UP, last=UP)
    node.tenancies.set_maintenance(on=True)
    node.hold().tenancies.leave("web", 1, 1_000 * S, GROUP)
    assert node.run() == [Stop(LAST), Stop(MIDDLE), Stop(FIRST), Left("web", 1)]


def test_after_maintenance_earlier_failures_are_forgotten():
    node = Node()
    node.broken = {"first"}
    node.hold().run(30)
    assert node.states()["first"] is ServiceState.FAILED
    node.tenancies.set_maintenance(on=True)
    node.broken.clear()
    assert node.run(30) == []
    node.tenancies.set_maintenance(on=False)
    assert node.run() == [Start(FIRST), Start(MIDDLE), Start(LAST)]


HOME = '[services.home]\nunit = "home.service"\naddress = "web"\n'


def holding():
    """The holder of an address with a service, long enough for a move to be allowed."""
    bench = Bench(more=HOME).holding()
    bench.run(10_000)
    return bench


def requests(bench, kind):
    return [request for request in bench.executor.asked if isinstance(request, kind)]


def report(bench, state):
    """What the executor says from now on."""
    bench.executor.say(ServiceReport("home", state))
    bench.run(50)


def test_rec_rsc_2_what_systemd_starts_again_moves_nowhere():
    bench = holding()
    report(bench, ServiceState.STARTING)
    report(bench, ServiceState.RUNNING)
    assert not requests(bench, Leave)


def test_rec_rsc_1_a_start_that_fails_moves_at_once():
    bench = holding()
    report(bench, ServiceState.FAILED)
    assert requests(bench, Leave)


def test_stickiness_an_address_comes_back_for_a_reason_only():
    bench = holding()
    for puppet in bench.puppets.values():
        puppet.say(Services((ServiceReport("home", ServiceState.STOPPED),)))
    bench.run(30_000)
    assert not requests(bench, Leave)


@pytest.mark.parametrize("why", ["standby", "stop"])
def test_standby_and_shutdown_stop_first_and_move_then(why):
    bench = holding()
    bench.agent.set_standby(True) if why == "standby" else bench.agent.stop()
    leave = requests(bench, Leave)[-1]
    assert not releases(bench.puppets["pi2"])
    bench.executor.waiting.append(Left("web", leave.number))
    bench.run(100)
    assert releases(bench.puppets["pi2"])


def test_rec_node_4_a_lost_node_is_waited_for():
    """Its lease has to run out, and by then its executor has ended what ran there."""
    bench = holding()
    hold = requests(bench, Hold)[-1]
    assert hold.until_ns - bench.clock.ns > KILL_NS


def test_in_maintenance_an_unhealthy_service_does_not_move_its_address():
    bench = holding()
    bench.agent.services.orders.set_maintenance(bench.clock.ns, [], on=True)
    for state in (ServiceState.FAILED, ServiceState.UNHEALTHY, ServiceState.STOPPED):
        report(bench, state)
        bench.run(3_000)
    assert not requests(bench, Leave)
    report(bench, ServiceState.FAILED)
    bench.agent.services.orders.set_maintenance(bench.clock.ns, [], on=False)
    bench.run(3_000)
    assert requests(bench, Leave), "afterwards there is a reason"


@pytest.mark.parametrize("maintained", [False, True])
def test_in_maintenance_nothing_goes_back_to_a_preferred_node(maintained):
    preferred = 'candidates = ["pi2", "pi1"]\npriorities = { pi2 = 200 }\nfailback = true\n'
    bench = Bench(more=f'[addresses.dns]\naddress = "10.77.0.101"\n{preferred}').holding()
    bench.agent.services.orders.set_maintenance(bench.clock.ns, ["pi1"] if maintained else ["pi3"], on=True)
    bench.run(40_000)
    assert [one.reason for one in bench.told(EventKind.RELEASED)] == ([] if maintained else ["failback"])


def test_nothing_had_better_come_to_a_node_in_maintenance():
    bench = Bench(more=f'{HOME}[addresses.dns]\naddress = "10.77.0.101"\ncandidates = ["pi2", "pi1"]\n').holding()
    bench.agent.services.orders.set_maintenance(bench.clock.ns, [], on=True)
    held = bench.keeper.held
    bench.run(10)
    assert bench.puppets["pi2"].heard_of(Services)[-1].unable == tuple({"web", "dns"} - held)


def test_an_agent_that_begins_anew_goes_on_with_the_maintenance():
    bench = Bench(more=HOME)
    bench.boot.maintained = (MaintenanceOrder("", 1, True, 90_000),)
    services = LocalServices(bench.executor, bench.boot, "pi1", bench.inventory)
    services.leases.hold_addresses([effects.Hold("web", 1)])
    assert requests(bench, Hold)[-1].maintenance
    assert services.reporter.build_summary(bench.clock.ns).maintenance == bench.boot.maintained


def test_a_node_that_was_off_learns_of_the_maintenance_and_of_its_end():
    bench = holding()
    for number, on in ((1, True), (2, False)):
        bench.puppets["pi2"].say(Services(maintenance=(MaintenanceOrder("", number, on),)))
        bench.run(50)
        assert bench.agent.services.orders.maintained is on
        assert requests(bench, Guard)[-1].maintenance is on
        assert bench.boot.maintained == (MaintenanceOrder("", number, on),)
    assert [one.text for one in bench.told(EventKind.MAINTENANCE)] == [
        "pi1 is in maintenance: its services are left alone",
        "pi1 is no longer in maintenance",
    ]
    bench.run(2_000)
    assert not requests(bench, Hold)[-1].maintenance


def test_in_maintenance_a_service_is_not_steered_either():
    bench = holding()
    services = bench.agent.services
    services.orders.set_maintenance(bench.clock.ns, ["pi3"], on=True)
    for action in (lambda: services.orders.give_order("home", stopped=True), lambda: services.orders.restart("home")):
        with pytest.raises(
            ValueError, match=r"pi3 is in maintenance, .* home. .* home.service there, .*: picluster maintenance off"
        ):
            action()
    with pytest.raises(ValueError, match="no node 'pi9'; available: pi1, pi2, pi3"):
        services.orders.set_maintenance(bench.clock.ns, ["pi9"], on=True)
