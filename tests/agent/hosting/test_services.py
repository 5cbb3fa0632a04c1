"""Services that live with an address: what the executor is told, and when the address goes."""

from dataclasses import replace

import pytest

from picluster.agent.hosting.services import LocalServices
from picluster.core.model.events import EventKind, Severity
from picluster.core.model.executor_messages import Drain, Drained, Extend, Guard, Hold, Leave, Left, Restart, Status, Task
from picluster.core.model.messages import Services
from picluster.core.model.services import ServiceOrder, ServiceReport, ServiceState
from picluster.failover import effects
from tests.agent.support.workbench import Bench, inventory, releases

pytestmark = pytest.mark.slow

HOME = '[services.home]\nunit = "home.service"\naddress = "web"\n'
TASKS = (Task("home", "home.service"),)


def requests(bench, kind):
    return [request for request in bench.executor.asked if isinstance(request, kind)]


def holding():
    """pi1 holds the address, and its executor lives."""
    return Bench(more=HOME).holding()


def test_the_executor_is_told_the_end_of_the_lease():
    bench = holding()
    hold = requests(bench, Hold)[-1]
    assert (hold.address, hold.tasks) == ("web", TASKS)
    assert hold.until_ns > bench.clock.ns + 2_000_000_000
    bench.run(1_000)
    assert requests(bench, Hold)[-1].until_ns > hold.until_ns


def test_a_service_that_leaves_the_inventory_is_taken_from_the_executor():
    bench = holding()
    bench.agent.services.use_inventory(Bench().agent.inventory)
    bench.run(1_000)
    assert requests(bench, Hold)[-1].tasks == ()


def test_a_service_that_leaves_the_inventory_has_its_time_to_stop():
    bench = holding()
    bench.executor.running = {"home"}
    bench.agent.reconfigure(bench.settings_with(inventory()))
    bench.run(5_000)
    hold = requests(bench, Hold)[-1]
    assert hold.tasks == (), "the executor stops it"
    assert hold.until_ns > bench.clock.ns + 2_000_000_000, "under the long lease"
    assert not bench.told(EventKind.RECONFIGURED)
    bench.executor.running = set()
    bench.run(1_000)
    assert bench.told(EventKind.RECONFIGURED)
    assert not bench.agent.inventory.services


def test_a_still_newer_inventory_may_lack_others_as_well():
    other = '[services.other]\nunit = "other.service"\naddress = "web"\n'
    bench = Bench(more=HOME + other).holding()
    bench.executor.running = {"home", "other"}
    for more in (other, ""):
        bench.agent.reconfigure(bench.settings_with(inventory(more=more)))
        bench.run(3_000)
    assert requests(bench, Hold)[-1].tasks == ()


def test_a_service_that_does_not_stop_holds_up_no_reload():
    bench = holding()
    bench.executor.running = {"home"}
    bench.agent.reconfigure(bench.settings_with(inventory()))
    bench.run(26_000)
    assert bench.told(EventKind.RECONFIGURED)


def test_an_executor_that_began_anew_hears_of_all_that_may_run_here():
    bench = holding()
    bench.executor.asked.clear()
    bench.run(3_000)
    assert requests(bench, Guard)[0] == Guard(TASKS)


def test_the_address_goes_only_when_its_services_have_ended():
    bench = holding()
    bench.agent.set_standby(True)
    leave = requests(bench, Leave)[-1]
    assert bench.told(EventKind.LEAVING)
    bench.run(5_000)
    assert bench.keeper.held == {"web"}, "it is renewed meanwhile"
    assert not releases(bench.puppets["pi2"])
    assert isinstance(requests(bench, Extend)[-1], Extend)
    assert requests(bench, Leave)[-1] == leave, "what may be lost is said again"
    bench.executor.waiting.append(Left("web", leave.number - 1))
    bench.run(10)
    assert bench.keeper.held == {"web"}, "an answer to an earlier question says nothing"
    bench.executor.waiting.append(Left("web", leave.number))
    bench.run(100)
    assert bench.keeper.held == set()
    assert releases(bench.puppets["pi2"])


def test_requests_to_the_sites_end_before_their_address_goes():
    bench = Bench(more='[sites."nas.home"]\nto = "192.0.2.99:5000"\n').holding()
    bench.agent.set_standby(True)
    bench.run(1_000)
    [drain] = requests(bench, Drain)
    assert (drain.address, drain.unit) == ("web", "picluster-drain-front-door.service")
    assert bench.keeper.held == {"web"}
    bench.executor.waiting.append(Drained("web", drain.number))
    bench.run(100)
    assert bench.keeper.held == set()


def test_a_service_that_came_to_a_held_address_stops_before_that_goes():
    bench = Bench().holding()
    bench.agent.reconfigure(bench.settings_with(inventory(more=HOME)))
    bench.run(1_000)
    bench.agent.set_standby(True)
    bench.run(1_000)
    assert requests(bench, Leave)
    assert bench.keeper.held == {"web"}
    assert not releases(bench.puppets["pi2"])


def test_without_any_executor_nothing_can_run_and_nothing_is_waited_for():
    bench = Bench(more=HOME)
    bench.executor.present = False
    bench.holding()
    bench.agent.set_standby(True)
    bench.run(100)
    assert bench.keeper.held == set()


def test_a_lost_lease_is_not_released():
    """What may still run here ends before the lease does: until then nobody is told that the address is free."""
    bench = holding()
    for puppet in bench.puppets.values():
        puppet.mute = True
    bench.run(6_000)
    assert bench.keeper.held == set()
    assert bench.told(EventKind.LOST)
    assert not releases(bench.puppets["pi2"])
    assert requests(bench, Leave)


def test_a_cable_that_slips_for_a_moment_ends_no_service():
    bench = holding()
    member = bench.agent.member
    bench.agent._carry_out(member.set_problem(bench.clock.ns, "link eth0", "eth0 has no link"))
    bench.run(1_000)
    bench.agent._carry_out(member.set_problem(bench.clock.ns, "link eth0", ""))
    bench.run(5_000)
    assert not requests(bench, Leave)
    bench.agent._carry_out(member.set_problem(bench.clock.ns, "link eth0", "eth0 has no link"))
    bench.run(3_000)
    assert requests(bench, Leave)


def test_an_address_without_such_a_service_is_let_go_of_at_once():
    bench = Bench().holding()
    bench.agent.set_standby(True)
    bench.run(100)
    assert bench.keeper.held == set()
    assert not bench.executor.asked


def test_an_executor_that_is_gone_for_good_blocks_nothing_once_nothing_runs():
    bench = holding()
    bench.executor.running = {"home"}
    bench.executor.present = False
    bench.agent.set_standby(True)
    bench.run(10_000)
    assert bench.keeper.held == {"web"}, "the service still runs, and nobody could end it in time"
    bench.executor.running = set()
    bench.run(4_000)
    assert bench.keeper.held == set()


def well(*puppets):
    """They say that the service could run at theirs."""
    for puppet in puppets:
        puppet.say(Services((ServiceReport("home", ServiceState.STOPPED),)))


def fail(bench):
    bench.executor.waiting.append(Status((ServiceReport("home", ServiceState.FAILED, note="did not start"),)))


def test_an_address_goes_where_its_services_are_well():
    bench = holding()
    bench.run(10_000)
    well(*bench.puppets.values())
    fail(bench)
    bench.run(50)
    assert requests(bench, Leave), "it leaves"
    [leaving] = bench.told(EventKind.LEAVING)
    assert leaving.reason == "unfit"


def test_an_address_without_its_data_goes_there_at_once():
    """It could not come back, so nothing has to settle first."""
    data = '[volumes.home]\nnodes = ["pi2", "pi3"]\nkeep = "10 s"\n'
    bench = Bench(more=f'{HOME}volumes = ["home"]\n{data}')
    bench.ready()
    for puppet in bench.puppets.values():
        puppet.say(Services((ServiceReport("home", ServiceState.MISSING),), unable=("web",)))
    bench.run(10_000)  # nodes with the data go first
    bench.holding()
    assert not requests(bench, Leave)
    well(*bench.puppets.values())
    bench.run(50)
    assert requests(bench, Leave)


def test_where_its_services_are_well_nowhere_it_stays():
    bench = holding()
    bench.run(10_000)
    for puppet in bench.puppets.values():
        puppet.say(Services((ServiceReport("home", ServiceState.FAILED),), unable=("web",)))
    bench.run(10)
    fail(bench)
    bench.run(1_500)
    assert not requests(bench, Leave)
    [service] = bench.agent.build_snapshot("12:00").services
    assert [(one.node, one.state) for one in service.nodes if one.node != "pi1"] == [
        ("pi2", ServiceState.FAILED),
        ("pi3", ServiceState.FAILED),
    ]


def test_what_a_check_finds_counts():
    bench = holding()
    bench.agent.services.record_check(bench.clock.ns, "home", "no answer to http://localhost/")
    [service] = bench.agent.build_snapshot("12:00").services
    assert service.nodes[0].state is ServiceState.UNHEALTHY
    assert "no answer" in service.nodes[0].note
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    assert bench.agent.build_snapshot("12:00").services[0].runs_on == ("pi1",)


def test_it_is_told_when_a_check_was_last_answered():
    bench = holding()

    def passed_s():
        return bench.agent.build_snapshot("12:00").services[0].nodes[0].passed_s

    assert passed_s() is None
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    bench.run(2_000)
    bench.agent.services.record_check(bench.clock.ns, "home", "", passed=False)
    assert passed_s() == pytest.approx(2.0, abs=0.01)
    report = ServiceReport("home", ServiceState.STARTING)
    bench.executor.say(report)
    bench.step()
    bench.executor.say(replace(report, state=ServiceState.RUNNING))
    bench.step()
    assert passed_s() is None, "that was before it started anew"


def test_a_board_that_hangs_is_noticed_by_the_silence_of_its_checks():
    bench = Bench(more=f"{HOME}check = {{ tcp = 80 }}\n").holding()
    bench.run(40_000)
    assert bench.agent.build_snapshot("12:00").services[0].runs_on == ("pi1",), "what was never asked is not missed"
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    bench.run(40_000)
    state = bench.agent.build_snapshot("12:00").services[0].nodes[0]
    assert (state.state, "hung" in state.note) == (ServiceState.UNHEALTHY, True)


def test_a_service_that_is_stopped_by_hand_stays_stopped_on_all_nodes():
    bench = holding()
    bench.agent.services.orders.give_order("home", stopped=True)
    bench.run(1_500)
    assert requests(bench, Hold)[-1].tasks == (replace(TASKS[0], stopped=True),)
    assert bench.puppets["pi2"].heard_of(Services)[-1].orders == (ServiceOrder("home", 1, True),)
    assert bench.keeper.held == {"web"}, "its address stays"
    bench.puppets["pi2"].say(Services(orders=(ServiceOrder("home", 2, False),)))
    bench.run(1_500)
    assert requests(bench, Hold)[-1].tasks == TASKS, "somebody has started it on another node"
    assert bench.boot.orders == (ServiceOrder("home", 2, False),)


def test_an_agent_that_begins_anew_remembers_what_was_stopped():
    bench = Bench(more=HOME)
    bench.boot.orders = (ServiceOrder("home", 4, True),)
    services = LocalServices(bench.executor, bench.boot, "pi1", bench.inventory)
    services.leases.hold_addresses([effects.Hold("web", 1)])
    assert requests(bench, Hold)[-1].tasks == (replace(TASKS[0], stopped=True),)


def test_only_services_of_the_inventory_take_orders():
    bench = holding()
    with pytest.raises(ValueError, match="no service 'hmoe'; available: home"):
        bench.agent.services.orders.give_order("hmoe", stopped=True)


def test_an_order_that_cannot_be_written_down_is_followed_and_said():
    bench = holding()
    bench.boot.full = True
    with pytest.raises(ValueError, match="No space left"):
        bench.agent.services.orders.give_order("home", stopped=True)
    assert bench.agent.services.reporter.build_summary(bench.clock.ns).orders == (ServiceOrder("home", 1, True),)


def test_a_stopped_copy_on_every_node_sends_no_address_away_and_starts_when_asked():
    bench = Bench(more=f'{HOME}run = "everywhere"\n').holding()
    services = bench.agent.services
    services.orders.give_order("home", stopped=True)
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED))
    bench.run(10)
    assert services.reporter.judge_addresses(bench.clock.ns).unable == {}
    assert services.reporter.build_reports(bench.clock.ns)[0].note == "stopped by hand"
    services.orders.give_order("home", stopped=False)
    assert requests(bench, Restart) == [Restart("home")]


def test_a_restart_by_hand_is_the_executors():
    bench = holding()
    bench.agent.services.orders.restart("home")
    assert requests(bench, Restart) == [Restart("home")]
    guard, _ = requests(bench, Guard | Restart)[-2:]
    assert [task.name for task in guard.tasks] == ["home"], "a new executor would not know it"
    bench.agent.services.orders.give_order("home", stopped=True)
    with pytest.raises(ValueError, match="picluster services start home"):
        bench.agent.services.orders.restart("home")
    bench.agent.services.orders.give_order("home", stopped=False)
    bench.executor.present = False
    with pytest.raises(ValueError, match="no executor"):
        bench.agent.services.orders.restart("home")


def test_each_change_of_a_service_is_told_once():
    bench = holding()
    events = bench.agent.events
    assert [one.event.text for one in events if one.event.service] == ["home runs on pi1"]
    events.clear()
    for state, note in (
        (ServiceState.UNHEALTHY, "no answer"),
        (ServiceState.UNHEALTHY, "no answer"),
        (ServiceState.RUNNING, ""),
        (ServiceState.STOPPING, ""),
        (ServiceState.STOPPED, ""),
        (ServiceState.FAILED, ""),
        (ServiceState.STARTING, ""),
    ):
        bench.executor.say(ServiceReport("home", state, 60, note))
        bench.step()
    told = [one.event for one in events if one.event.service]
    assert [(one.kind, one.severity, one.reason) for one in told] == [
        (EventKind.SERVICE_DOWN, Severity.BAD, "unwell"),
        (EventKind.SERVICE_UP, Severity.INFO, ""),
        (EventKind.SERVICE_DOWN, Severity.INFO, "stopping"),
        (EventKind.SERVICE_DOWN, Severity.BAD, "failed"),
    ]
    assert (told[0].text, told[0].address, told[0].service) == ("home is unhealthy on pi1: no answer", "web", "home")


def test_who_would_take_over_is_known_beforehand():
    bench = holding()
    well(*bench.puppets.values())
    bench.run(10)
    assert bench.agent.build_snapshot("12:00").addresses[0].successors == ("pi2", "pi3")
    bench.puppets["pi2"].say(Services((ServiceReport("home", ServiceState.MISSING),), unable=("web",)))
    bench.run(10)
    assert bench.agent.build_snapshot("12:00").addresses[0].successors == ("pi3", "pi2")
    bench.puppets["pi3"].state = replace(bench.puppets["pi3"].state, standby=True)
    bench.run(500)
    assert bench.agent.build_snapshot("12:00").addresses[0].successors == ("pi2",)


def test_a_node_that_comes_back_is_told_at_once_what_was_stopped():
    bench = holding()
    bench.agent.services.orders.give_order("home", stopped=True)
    puppet = bench.puppets["pi2"]
    puppet.mute = True
    bench.run(3_000, beating=False)
    assert bench.told(EventKind.PEER_DOWN)
    puppet.heard.clear()
    while not puppet.heard_of(Services):  # the next time that everybody is told is as far away as can be
        bench.run(5, beating=False)
    puppet.heard.clear()
    bench.run(1_000)
    assert [order.stopped for told in puppet.heard_of(Services)[:1] for order in told.orders] == [True]


def test_a_service_that_leaves_the_inventory_is_told_to_have_ended():
    """Else its history would say that it runs for ever."""
    bench = holding()
    bench.agent.reconfigure(bench.settings_with(inventory()))
    bench.run(2_000)
    assert [(one.service, one.severity) for one in bench.told(EventKind.SERVICE_DOWN)] == [("home", Severity.INFO)]


@pytest.mark.parametrize(
    ("running", "silence_ms", "stays"), [({"home"}, 12_000, True), ({"home"}, 16_000, False), (set(), 7_000, False)]
)
def test_a_service_that_still_runs_waits_for_an_executor_that_restarts_slowly(running, silence_ms, stays):
    bench = holding()
    bench.executor.running = running
    bench.executor.present = False
    bench.run(silence_ms)
    assert ("web" not in bench.agent.services.reporter.judge_addresses(bench.clock.ns).unable) is stays
    assert (not bench.told(EventKind.SERVICE_DOWN)) is stays
