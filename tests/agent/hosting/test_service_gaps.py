"""Why a service did not answer, and for how long."""

from dataclasses import replace

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.events import EventKind
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.texts.services import describe_move_time
from picluster.failover import effects
from tests.agent.hosting.test_services import holding


def test_each_gap_of_a_service_has_its_reason():
    bench = holding()

    def after(state, *reasons):
        for report in (ServiceReport("home", ServiceState.RUNNING, 60), ServiceReport("home", state, reasons=reasons)):
            bench.executor.say(report)
            bench.step()
        return bench.told(EventKind.SERVICE_DOWN)[-1].text.partition(": ")[2]

    log = "See its log: picluster services logs home"
    assert after(ServiceState.STARTING) == f"its program exited or was restarted. {log}"
    assert after(ServiceState.FAILED, Reason(Code.KEEPS_CRASHING)) == f"keeps crashing. {log}"
    bench.executor.say(ServiceReport("home", ServiceState.RUNNING, 60))
    bench.step()
    bench.agent.services.orders.restart("home")
    assert after(ServiceState.STOPPING) == "a restart was requested"
    bench.agent.services.leases.stop_services("web")
    assert after(ServiceState.STOPPING) == "its address web is leaving this node"


def test_a_move_is_timed_until_its_service_answers():
    bench = holding()
    bench.agent.services.leases.release_address("web")
    bench.executor.say(ServiceReport("home", ServiceState.STARTING))
    bench.step()
    bench.agent.services.leases.hold_addresses([effects.Hold("web", bench.clock.ns + 10**9)])
    bench.run(100)

    def move():
        last = bench.agent.build_snapshot("").addresses[0].last_move
        return replace(last, cause="silence", outage_ms=3_000.0)

    assert describe_move_time(move()) == ""
    for _ in range(21):
        bench.executor.say(ServiceReport("home", ServiceState.STARTING))
        bench.run(1_000)
    for state in (ServiceState.RUNNING, ServiceState.STARTING, ServiceState.RUNNING):  # a later restart does not count
        bench.executor.say(ServiceReport("home", state, 60))
        bench.run(1_000)
        assert describe_move_time(move()) == " in 25 s", "a little over 24 s, rounded up"
    assert describe_move_time(replace(move(), cause="moved")) == ", started in 22 s"
