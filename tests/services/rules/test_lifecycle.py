"""When a service that may not run twice lives and ends: the executor's rules, without an executor."""

from dataclasses import replace

import pytest

from picluster.core.model.executor_messages import Left, Task
from picluster.core.model.services import ServiceState
from picluster.services.rules.effects import Kill, Permit, Reset, Start, Stop
from picluster.services.rules.held_address import GRACE_NS, REPEAT_REQUEST_NS, sort_by_start_order
from picluster.services.rules.lifecycle import BUSY_POLL_NS, IDLE_NS, KILL_NS, RESET_NS, ServiceLifecycle
from picluster.services.rules.unit_view import UnitView

S = 1_000_000_000
DATABASE, HOME = Task("database", "postgresql.service"), Task("home", "home.service", after=("database",))
BOTH = (HOME, DATABASE)
PIDS = frozenset({7})
OFF, UP, COMING, GOING = (
    UnitView(),
    UnitView("active", PIDS),
    UnitView("activating", PIDS),
    UnitView("deactivating", PIDS),
)
FAILED = UnitView("failed")


def views(database=OFF, home=OFF):
    return {"database": database, "home": home}


def held(until_ns=4 * S, now_ns=0, **states):
    """An address with both services, held until then, in that state of the world."""
    tenancies = ServiceLifecycle()
    tenancies.hold("home", until_ns, BOTH)
    tenancies.tick(now_ns, BOTH, views(**states))
    return tenancies


def test_a_service_may_start_until_it_would_be_killed():
    permits = ServiceLifecycle().hold("home", 4 * S, BOTH)
    assert permits == [Permit(name, 4 * S - KILL_NS, 4 * S - KILL_NS) for name in ("database", "home")]


def test_services_start_in_order_and_are_asked_for_once():
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, BOTH)
    assert tenancies.tick(0, BOTH, views()) == [Start(DATABASE)]
    assert tenancies.tick(1, BOTH, views()) == []
    assert tenancies.tick(2, BOTH, views(database=COMING)) == []
    assert tenancies.tick(3, BOTH, views(database=UP)) == [Start(HOME)]
    assert tenancies.tick(4, BOTH, views(database=UP, home=UP)) == []


def test_what_was_found_running_is_left_alone():
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, BOTH)
    assert tenancies.tick(0, BOTH, views(database=UP, home=UP)) == []


def test_a_start_in_vain_is_tried_again_and_a_failed_service_is_not():
    tenancies = held()
    tenancies.hold("home", 100 * S, BOTH)
    assert tenancies.tick(REPEAT_REQUEST_NS, BOTH, views()) == [Start(DATABASE)]
    assert tenancies.tick(3 * REPEAT_REQUEST_NS, BOTH, views(database=FAILED)) == []


@pytest.mark.parametrize("view", [FAILED, OFF, UnitView("failed", blocked=True), UnitView(blocked=True)])
def test_a_start_after_a_stop_does_not_wait_for_the_retry_of_an_earlier_one(view):
    tenancies = held(until_ns=100 * S)
    assert tenancies.tick(1, BOTH, views(database=view)) == []
    tenancies.hold("home", 100 * S, (HOME, replace(DATABASE, stopped=True)))
    tenancies.tick(2, BOTH, views(database=view))
    tenancies.hold("home", 100 * S, BOTH)
    assert Start(DATABASE) in tenancies.tick(3, BOTH, views(database=view))


def test_what_was_killed_at_the_end_of_a_lease_starts_with_the_next():
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, BOTH)
    assert tenancies.tick(0, BOTH, views(database=FAILED)) == [Start(DATABASE)]
    assert tenancies.tick(9, BOTH, views(database=FAILED)) == []


def test_services_stop_in_reverse_order_and_then_the_agent_is_told():
    tenancies = held(database=UP, home=UP)
    assert tenancies.leave("home", 7, 4 * S, BOTH) == [Permit(name, 0, 4 * S - KILL_NS) for name in ("database", "home")]
    assert tenancies.tick(1, BOTH, views(database=UP, home=UP)) == [Stop(HOME)]
    tenancies.extend("home", 9 * S)
    assert tenancies.tick(2, BOTH, views(database=UP, home=GOING)) == []
    assert tenancies.tick(3, BOTH, views(database=UP)) == [Stop(DATABASE)]
    assert tenancies.tick(4, BOTH, views(database=GOING)) == []
    assert tenancies.tick(5, BOTH, views())[-1] == Left("home", 7)
    assert tenancies.tick(6, BOTH, views()) == []


def test_a_process_that_systemd_has_forgotten_still_counts():
    tenancies = held(database=UP, home=UP)
    tenancies.leave("home", 7, 4 * S, BOTH)
    assert Left("home", 7) not in tenancies.tick(1, BOTH, views(home=UnitView("inactive", PIDS)))


def test_who_has_nothing_to_leave_says_so_at_once():
    tenancies = ServiceLifecycle()
    tenancies.leave("home", 3, 4 * S, BOTH)
    assert tenancies.tick(0, BOTH, views())[-1] == Left("home", 3)


def test_an_executor_that_was_restarted_ends_what_it_has_not_begun():
    tenancies = ServiceLifecycle()
    tenancies.leave("home", 3, 4 * S, BOTH)
    assert tenancies.tick(0, BOTH, views(database=UP, home=UP)) == [Stop(HOME)]


def test_an_unrenewed_lease_ends_its_services_before_it_ends():
    tenancies = held(database=UP, home=UP)
    alive = views(database=UP, home=UP)
    assert tenancies.tick(4 * S - KILL_NS - 1, BOTH, alive) == []
    effects = tenancies.tick(4 * S - KILL_NS, BOTH, alive)
    assert effects == [Kill(DATABASE), Kill(HOME), Stop(DATABASE), Stop(HOME)], "and systemd is not to start them again"
    assert tenancies.tick(4 * S - RESET_NS - 1, BOTH, views(home=UP)) == [Kill(HOME)]
    reset, kill = tenancies.tick(4 * S - RESET_NS, BOTH, views(home=UP))
    assert isinstance(reset, Reset)
    assert kill == Kill(HOME)


def test_a_process_that_has_only_just_begun_is_no_reason_for_a_reset():
    """systemd asks before each start whether it may, and that is a process too."""
    tenancies = held(database=UP, home=UP)
    tenancies.tick(4 * S - KILL_NS, BOTH, views(home=UP))
    condition = UnitView("activating", frozenset({8}))
    assert tenancies.tick(4 * S - RESET_NS, BOTH, views(home=condition)) == [Kill(HOME)]


def test_a_stop_that_takes_longer_than_the_lease_ends_by_force():
    tenancies = held(database=UP, home=UP)
    tenancies.leave("home", 1, 4 * S, BOTH)
    assert tenancies.tick(4 * S - KILL_NS, BOTH, views(database=UP, home=GOING))[:2] == [Kill(DATABASE), Kill(HOME)]
    assert tenancies.tick(4 * S - KILL_NS + 1, BOTH, views())[-1] == Left("home", 1)


def test_a_renewal_puts_the_end_off():
    tenancies = held(database=UP, home=UP)
    tenancies.hold("home", 8 * S, BOTH)
    assert tenancies.tick(4 * S, BOTH, views(database=UP, home=UP)) == []
    tenancies.hold("home", 5 * S, BOTH)  # said earlier, and came later
    assert tenancies.tick(6 * S, BOTH, views(database=UP, home=UP)) == []


def test_an_address_that_comes_back_while_it_is_left_starts_again():
    tenancies = held(database=UP, home=UP)
    tenancies.leave("home", 1, 4 * S, BOTH)
    tenancies.tick(1, BOTH, views(database=UP, home=UP))
    tenancies.hold("home", 5 * S, BOTH)
    assert tenancies.tick(2, BOTH, views(database=UP)) == [Start(HOME)]


def test_what_runs_without_a_lease_is_killed():
    tenancies = ServiceLifecycle()
    assert tenancies.tick(0, BOTH, views(database=UP)) == []
    assert tenancies.tick(S, BOTH, views(database=UnitView("activating", frozenset({8})))) == [], "another process"
    assert tenancies.tick(2 * S, BOTH, views(database=UP)) == []
    assert tenancies.tick(3 * S, BOTH, views(database=UP)) == [Kill(DATABASE)]


def test_an_executor_that_was_restarted_goes_by_what_was_allowed_before():
    tenancies = ServiceLifecycle({"database": 2 * S})
    assert tenancies.tick(2 * S - 1, BOTH, views(database=UP)) == []
    assert tenancies.tick(2 * S, BOTH, views(database=UP)) == [Kill(DATABASE)]
    tenancies.tick(3 * S, BOTH, views(database=UP))
    reset, _ = tenancies.tick(2 * S + KILL_NS - RESET_NS, BOTH, views(database=UP))
    assert isinstance(reset, Reset)


def test_a_service_that_left_the_inventory_is_stopped_in_its_own_time():
    tenancies = held(database=UP, home=UP)
    for until_ns in (5 * S, 50 * S):
        end_ns = until_ns - KILL_NS
        assert tenancies.hold("home", until_ns, [DATABASE]) == [
            Permit("database", end_ns, end_ns),
            Permit("home", 0, end_ns),
        ]
    assert tenancies.tick(6 * S, BOTH, views(database=UP, home=UP)) == [Stop(replace(HOME, stopped=True))]
    assert tenancies.tick(7 * S, BOTH, views(database=UP, home=GOING)) == [], "and it is not killed with the lease before"


def test_a_service_that_lives_with_another_address_now_goes_on_there():
    tenancies = held(database=UP, home=UP)
    tenancies.hold("other", 50 * S, [HOME])
    tenancies.hold("home", 50 * S, [DATABASE])
    assert tenancies.tick(1, BOTH, views(database=UP, home=UP)) == []


def test_a_service_with_another_unit_ends_the_one_before():
    tenancies = held(database=UP, home=UP)
    assert Stop(HOME) in tenancies.hold("home", 5 * S, [DATABASE, replace(HOME, unit="other.service")])


def test_the_unit_of_a_renamed_service_is_not_stopped_for_its_old_name():
    tenancies, journal = held(database=UP, home=UP), replace(HOME, name="journal")
    tenancies.hold("home", 50 * S, [DATABASE, journal])
    seen = {**views(database=UP, home=replace(UP, pids=frozenset())), "journal": UP}
    assert tenancies.tick(20 * S, [*BOTH, journal], seen) == []
    assert Kill(HOME) in tenancies.tick(21 * S, [*BOTH, journal], {**seen, "home": UP}), "a process in its old slice"


STOPPED = replace(HOME, stopped=True)


def test_a_service_that_is_stopped_by_hand_has_its_time_and_stays_stopped():
    tenancies = held(database=UP, home=UP)
    end_ns = 50 * S - KILL_NS
    effects = tenancies.hold("home", 50 * S, [DATABASE, STOPPED])
    assert effects == [Permit("database", end_ns, end_ns), Permit("home", 0, end_ns)], "nobody may start it"
    assert tenancies.tick(5 * S, BOTH, views(database=UP, home=UP)) == [Stop(STOPPED)]
    assert tenancies.tick(20 * S, BOTH, views(database=UP, home=GOING)) == [Stop(STOPPED)], "and no kill: the lease lasts"
    assert tenancies.tick(21 * S, BOTH, views(database=UP)) == []
    assert tenancies.compute_tick_delay_ns(21 * S, views(database=UP)) == IDLE_NS
    [report] = tenancies.build_reports(21 * S, [STOPPED], views(database=UP))
    assert report.state is ServiceState.STOPPED


@pytest.mark.parametrize("ended", [OFF, FAILED])
def test_what_was_stopped_by_hand_starts_when_it_is_wanted_again(ended):
    tenancies = held(database=UP, home=UP)
    tenancies.hold("home", 50 * S, [DATABASE, STOPPED])
    tenancies.tick(5 * S, BOTH, views(database=UP, home=UP))
    end_ns = 60 * S - KILL_NS
    assert tenancies.hold("home", 60 * S, BOTH) == [Permit(name, end_ns, end_ns) for name in ("database", "home")]
    assert tenancies.tick(6 * S, BOTH, views(database=UP, home=ended)) == [Start(HOME)]


def test_a_stopped_service_is_not_waited_for():
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, [replace(DATABASE, stopped=True), HOME])
    assert tenancies.tick(0, BOTH, views()) == [Start(HOME)]


def test_a_restart_by_hand_is_no_failure_and_forgets_earlier_ones():
    tenancies = held(database=UP)
    tenancies.hold("home", 100 * S, BOTH)
    for second in range(1, 9):
        assert tenancies.restart("home", second * S) == [Stop(HOME)]
        assert tenancies.tick(second * S, BOTH, views(database=UP, home=GOING)) == []
        assert tenancies.tick(second * S, BOTH, views(database=UP)) == [Start(HOME)]
    assert tenancies.build_reports(9 * S, [HOME], views(database=UP))[0].state is ServiceState.STARTING
    assert tenancies.build_reports(9 * S, [HOME], views(database=UP, home=FAILED))[0].state is ServiceState.FAILED
    tenancies.restart("home", 10 * S)
    assert tenancies.tick(10 * S, BOTH, views(database=UP, home=FAILED)) == [Start(HOME)]
    assert tenancies.build_reports(10 * S, [HOME], views(database=UP, home=COMING))[0].state is ServiceState.STARTING


def test_services_that_are_restarted_together_start_in_order():
    tenancies = held(1000 * S, database=UP, home=UP)
    assert tenancies.restart("database", S) + tenancies.restart("home", S) == [Stop(DATABASE), Stop(HOME)]
    assert tenancies.tick(2 * S, BOTH, views(database=UP)) == [], "systemd has not begun to stop the database yet"
    assert tenancies.tick(3 * S, BOTH, views()) == [Start(DATABASE)]
    assert tenancies.tick(4 * S, BOTH, views(database=UP)) == [Start(HOME)]


def test_a_stop_that_systemd_has_never_heard_holds_up_no_other_service_for_good():
    tenancies = held(1000 * S, database=UP, home=UP)
    tenancies.restart("database", 0)
    assert tenancies.tick(HOME.stop_s * S + GRACE_NS, BOTH, views(database=UP)) == [Start(HOME)]


def test_what_does_not_live_here_is_not_restarted():
    assert ServiceLifecycle().restart("home", 0) == []


def test_the_world_is_looked_at_more_often_while_something_changes():
    tenancies = held(database=UP, home=UP)
    tenancies.hold("home", 100 * S, BOTH)
    assert tenancies.compute_tick_delay_ns(0, views(database=UP, home=UP)) == IDLE_NS
    assert tenancies.compute_tick_delay_ns(0, views(database=UP, home=COMING)) == BUSY_POLL_NS
    assert tenancies.compute_tick_delay_ns(100 * S - KILL_NS - 5, views(database=UP, home=UP)) == 5


def test_reports_tell_since_when():
    tenancies = held(database=UP, home=COMING)
    first = tenancies.build_reports(0, BOTH, views(database=UP, home=COMING))
    assert [(one.service, one.state, one.for_s) for one in first] == [
        ("home", ServiceState.STARTING, 0),
        ("database", ServiceState.RUNNING, 0),
    ]
    second = tenancies.build_reports(5 * S, BOTH, views(database=UP, home=UP))
    assert [(one.state, one.for_s) for one in second] == [(ServiceState.RUNNING, 0), (ServiceState.RUNNING, 5)]


@pytest.mark.parametrize("tasks", [(HOME, DATABASE), (DATABASE, HOME)])
def test_the_order_is_that_of_the_inventory_and_of_after(tasks):
    assert sort_by_start_order(tasks) == (DATABASE, HOME)


def test_a_service_may_wait_for_one_of_another_address():
    assert sort_by_start_order([HOME]) == (HOME,)
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, [HOME])
    assert tenancies.tick(0, [HOME], {"home": OFF}) == [Start(HOME)]


def test_what_outlives_its_time_to_stop_does_not_keep_the_address_for_ever():
    tenancies = held(until_ns=1_000 * S, database=UP, home=UP)
    tenancies.leave("home", 1, 1_000 * S, BOTH)
    dying = views(home=GOING)
    assert tenancies.tick(S, BOTH, dying) == [Stop(HOME)]
    last_ns = S + HOME.stop_s * S + GRACE_NS
    seen = [effect for now_ns in range(2 * S, last_ns, S) for effect in tenancies.tick(now_ns, BOTH, dying)]
    assert set(seen) == {Stop(HOME)}, "it has its time"
    effects = [effect for step in range(1, 30) for effect in tenancies.tick(last_ns + step * BUSY_POLL_NS, BOTH, dying)]
    assert Kill(HOME) in effects
    reset = Reset("home survived SIGKILL")
    effects += [effect for step in range(2, 23) for effect in tenancies.tick(last_ns + step * S, BOTH, dying)]
    assert reset not in effects, "its card may only pause"
    assert reset in [effect for step in range(23, 30) for effect in tenancies.tick(last_ns + step * S, BOTH, dying)]


def test_an_address_is_left_only_when_the_last_changes_have_been_sent():
    tenancies = held(database=UP, home=UP)
    tenancies.leave("home", 1, 4 * S, BOTH)
    assert not tenancies.tick(S, BOTH, views(home=UnitView(sending=True)))
    assert Left("home", 1) in tenancies.tick(2 * S, BOTH, views())


@pytest.mark.parametrize(("run_s", "fails"), [(4, True), (60, True), (121, False), (86_400, False)])
def test_only_short_runs_in_a_row_count_as_a_failure(run_s, fails):
    """Each run ends without an error, as by `systemctl stop`."""
    tenancies = held(until_ns=10 * run_s * S)
    states = set()
    for number in range(1, 6):
        now_ns = number * run_s * S
        tenancies.tick(now_ns - 1, BOTH, views(database=UP))
        assert Start(DATABASE) in tenancies.tick(now_ns, BOTH, views())
        states.add(tenancies.build_reports(now_ns, [DATABASE], views())[0].state)
    assert (ServiceState.FAILED in states) is fails


def test_a_one_off_command_of_a_stopped_service_runs_until_the_lease_ends():
    tasks = (STOPPED, DATABASE)
    one_off = views(database=UP, home=UnitView("inactive", PIDS))
    tenancies = ServiceLifecycle()
    tenancies.hold("home", 4 * S, tasks)
    assert tenancies.tick(0, tasks, one_off) == []
    assert STOPPED in [effect.task for effect in tenancies.tick(4 * S - KILL_NS, tasks, one_off) if isinstance(effect, Kill)]
