"""Which services are paused, and what the agent makes of a pause."""

from dataclasses import replace

import pytest

from picluster.agent.hosting.paused_services import find_pausable
from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.interfaces import LinkChanged
from picluster.core.model.containers import Container, Volume
from picluster.core.model.events import EventKind
from picluster.core.model.executor_messages import Hold, Leave
from picluster.core.model.messages import Cause, Claim, Grant, Held
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState
from picluster.notifications.rules.notifier import is_incident
from tests.agent.hosting.test_services import requests
from tests.agent.support.workbench import SECOND, TWO_ADDRESSES, Bench, inventory

pytestmark = pytest.mark.slow

HOME = '[services.home]\nimage = "example.org/home:1"\naddress = "web"\ncheck = { tcp = 80 }\nports = ["80:80"]\n'
DATA = Volume("data", "/srv/data", ("pi1", "pi2"), copy_s=10)
WEB = Service("web", "web.service", RunMode.ONCE, "web", container=Container("web:1"), app="blog", volumes=(DATA,))
OTHER = replace(WEB, name="other", app="", volumes=())
MIRROR = Volume("mirror", "/srv/mirror", ("pi1", "pi2"), mirrored=True)


@pytest.mark.parametrize(
    ("other", "pausable"),
    [
        ({}, {"web", "other"}),
        ({"run": RunMode.EVERYWHERE}, {"web"}),
        ({"container": None}, {"web"}),
        ({"container": Container("other:1", shares=("/mnt/nas",))}, {"web"}),
        ({"volumes": (MIRROR,)}, {"web"}),
        ({"volumes": (MIRROR,), "app": "blog"}, set()),
        ({"container": None, "volumes": (DATA,)}, set()),
    ],
)
def test_where_a_pause_is_safe(other, pausable):
    assert find_pausable([WEB, replace(OTHER, **other)]) == pausable


def pause(cause=lambda bench: bench.run(4_000)):
    bench = Bench(more=HOME).holding()
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    bench.step()
    for puppet in bench.puppets.values():
        puppet.mute = True
    cause(bench)
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED, reasons=(Reason(Code.PAUSED),)))
    bench.step()
    return bench


def lose_link(bench):
    bench.observe(LinkChanged("eth0", up=False))
    bench.run(4_500)


def stand_still(bench):
    bench.clock.ns += 5 * SECOND


@pytest.mark.parametrize(
    ("cause", "words"),
    [
        (lambda bench: bench.run(4_500), "a majority of the voters is not responding"),
        (lose_link, "eth0 has no link"),
        (stand_still, "the agent stalled for 4."),
    ],
)
def test_a_pause_is_told_once_with_its_cause_and_nothing_is_stopped(cause, words):
    bench = pause(cause)
    [event] = bench.told(EventKind.SERVICE_DOWN)
    assert event.text.startswith(f"home is paused on pi1 because its lease renewal is late: {words}")
    assert (bench.keeper.held, requests(bench, Leave)) == (set(), [])


def test_a_pause_fails_no_check():
    bench = pause()
    services = bench.agent.services

    def state_after_a_failed_check(later_s):
        bench.clock.ns += later_s * SECOND
        bench.executor.say(ServiceReport("home", ServiceState.RUNNING, 600))
        bench.step()
        services.record_check(bench.clock.ns, "home", "no answer", passed=False)
        return services.reporter.build_reports(bench.clock.ns)[0].state

    services.record_check(bench.clock.ns, "home", "no answer", passed=False)
    assert state_after_a_failed_check(180) is ServiceState.RUNNING
    assert bench.told(EventKind.SERVICE_UP)[-1].text.startswith("home resumed after a pause of 3 min")
    assert len(bench.told(EventKind.SERVICE_DOWN)) == 1
    assert state_after_a_failed_check(20) is ServiceState.UNHEALTHY


def test_a_successor_ends_it_and_the_kill_does_not_blame_the_app():
    bench = pause()
    pi2 = bench.puppets["pi2"]
    pi2.state = replace(pi2.state, holds=(Held("web", 10**6, 1, "pi1", Cause.SILENCE, 0),))
    bench.run(200)
    assert requests(bench, Leave)[-1].is_taken
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED, reasons=(make_reason(Code.LEASE_KILL, "pi2 has it"),)))
    bench.run(3_000)
    [event] = bench.told(EventKind.SERVICE_KILLED)
    assert event.text == "home on pi1 was killed by picluster because pi2 has it"


def test_a_grant_has_its_history():
    bench = Bench(more=HOME)
    pi2 = bench.puppets["pi2"]
    bench.ready()
    pi2.say(Claim("web", 1, 4_000_000, 1))
    bench.run(20)
    [grant] = pi2.heard_of(Grant)
    assert grant.alone_ms


def test_a_version_on_trial_is_not_paused():
    bench = Bench(more=HOME).holding()
    bench.agent.services.catalog.mark_updating("home", bench.clock.ns + 2 * SECOND)
    bench.run(1_000)
    assert not requests(bench, Hold)[-1].tasks[0].may_pause
    bench.run(4_500)
    assert requests(bench, Hold)[-1].tasks[0].may_pause


@pytest.mark.parametrize("has_moved", [False, True])
def test_the_phone_hears_of_a_kill_that_no_move_explains(has_moved):
    bench = pause()
    bench.executor.say(ServiceReport("home", ServiceState.STOPPED, reasons=(make_reason(Code.LEASE_KILL, "it was late"),)))
    bench.step()
    bench.agent.services.leases.kill_paused_services({"web"} if has_moved else ())
    bench.executor.say(ServiceReport("home", ServiceState.RUNNING))
    bench.step()
    bench.agent.services.record_check(bench.clock.ns, "home", "")
    bench.step()
    told = [event.text for event in bench.told(EventKind.SERVICE_UP) if is_incident(event.kind, event.reason)]
    assert told == ([] if has_moved else ["home is running again. It was killed by picluster because it was late"])


def test_a_paused_service_that_gets_another_address_is_ended():
    bench = pause(lose_link)
    bench.agent.services.use_inventory(inventory(more=TWO_ADDRESSES + HOME.replace('"web"', '"dns"')))
    assert [task.name for leave in requests(bench, Leave) for task in leave.tasks] == ["home"]
