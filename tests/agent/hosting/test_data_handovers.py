"""A planned step with copied data loses nothing, or does not happen."""

import pytest

from picluster.agent.clients.agents import Agents
from picluster.agent.control import build_agent_status
from picluster.core.model.events import EventKind
from picluster.core.model.executor_messages import DataSent, Hold, Leave, Left, SendData
from picluster.core.model.messages import Services
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.status import read_status
from picluster.errors import ControlError
from tests.agent.hosting.test_services import HOME, requests, well
from tests.agent.support.workbench import Bench, releases
from tests.support.notes import reasons_in

pytestmark = pytest.mark.slow

COPIED = f'{HOME}volumes = ["home"]\n[volumes.home]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
STEPS = {"move": lambda agent: agent.move("web", "pi2"), "standby": lambda agent: agent.set_standby(True)}
steps = pytest.mark.parametrize("step", STEPS.values(), ids=STEPS)


@pytest.fixture
def bench():
    made = Bench(more=COPIED).holding()
    well(*made.puppets.values())
    made.run(10)
    return made


def sent(bench, text="", *, done=True):
    request = requests(bench, SendData)[-1]
    bench.executor.waiting.append(DataSent(request.address, request.number, done, text))
    bench.run(100)


def stopped(bench):
    request = requests(bench, Leave)[-1]
    bench.executor.waiting.append(Left(request.address, request.number))
    bench.run(100)


def status(bench):
    return read_status(build_agent_status(bench.agent))


@steps
def test_data_is_copied_before_the_services_stop_and_confirmed_before_the_address_goes(bench, step):
    step(bench.agent)
    sent(bench, "home 43 %", done=False)
    assert status(bench).leaving == {"web": "copying to pi2: home 43 %"}
    assert not requests(bench, Leave)
    first = requests(bench, SendData)[-1]
    sent(bench)
    stopped(bench)
    bench.executor.waiting.append(DataSent("web", first.number, done=True))
    bench.run(100)
    assert bench.keeper.held == {"web"}, "the answer to the first request confirms nothing"
    sent(bench)
    assert releases(bench.puppets["pi2"])[0].successor == "pi2"


@steps
def test_if_the_last_copy_fails_the_services_run_here_again(bench, step):
    step(bench.agent)
    sent(bench)
    stopped(bench)
    holds = len(requests(bench, Hold))
    sent(bench, "pi2 is full")
    assert len(requests(bench, Hold)) > holds
    assert bench.keeper.held == {"web"}
    assert not releases(bench.puppets["pi2"])
    assert not bench.agent.member.standby
    with pytest.raises(ControlError, match="web stays on pi1 with all its data, because pi2 is full"):
        Agents(lambda *_: {"status": build_agent_status(bench.agent)}).wait_until_released(None, ["web"], pytest.fail)


@steps
def test_a_node_that_could_not_run_the_service_is_refused_beforehand(bench, step):
    bench.puppets["pi2"].say(Services((ServiceReport("home", ServiceState.MISSING, reasons=reasons_in("no image")),)))
    bench.run(10)
    with pytest.raises(ValueError, match="pi2 cannot run home: no image"):
        step(bench.agent)
    assert not bench.agent.member.standby
    assert not requests(bench, SendData)
    bench.agent.move("web", "pi2", force=True)
    assert requests(bench, SendData)


def test_a_node_without_the_volume_is_refused_and_one_with_an_old_copy_gets_it_first(bench):
    with pytest.raises(ValueError, match="its data is only on pi1 and pi2"):
        bench.agent.move("web", "pi3")
    bench.puppets["pi2"].say(
        Services((ServiceReport("home", ServiceState.MISSING, reasons=reasons_in("its newest data is on pi1")),))
    )
    bench.run(10)
    bench.agent.move("web", "pi2")
    assert requests(bench, SendData)


def test_without_a_replicator_nothing_moves(bench):
    bench.agent.move("web", "pi2")
    bench.run(18_000)
    assert "replicator is not responding" in bench.told(EventKind.STAYED)[0].text
    assert not requests(bench, Leave)


def test_an_agent_that_stops_copies_first_and_lets_go_in_any_case(bench):
    bench.agent.stop()
    assert not requests(bench, Leave)
    sent(bench, "pi2 is full")
    stopped(bench)
    assert not bench.keeper.held


def evade(bench, *successors):
    bench.agent._carry_out(bench.agent.member.hand_over_to_best(bench.clock.ns, "web", successors))


def test_a_holder_with_a_lossy_link_copies_first_and_stays_if_the_data_does_not_arrive(bench):
    evade(bench, "pi3")
    assert not requests(bench, SendData), "pi3 has no volume"
    evade(bench, "pi2", "pi3")
    assert not requests(bench, Leave)
    sent(bench)
    stopped(bench)
    sent(bench, "pi2 has received nothing for 60 s")
    assert bench.keeper.held == {"web"}
    assert bench.told(EventKind.STAYED)
    evade(bench, "pi2")
    sent(bench)
    stopped(bench)
    sent(bench)
    assert releases(bench.puppets["pi2"])[0].successor == "pi2"


@pytest.fixture
def returning():
    """pi1 holds an address with copied data that prefers pi2, and has begun to give it back."""
    preferred = '[addresses.own]\naddress = "10.77.0.101"\ncandidates = ["pi1", "pi2"]\n'
    preferred += "priorities = { pi2 = 200 }\nfailback = true\n"
    made = Bench(more=preferred + COPIED.replace('"web"', '"own"')).holding()
    well(*made.puppets.values())
    for _ in range(60):
        made.run(1_000)
        if requests(made, SendData):
            return made
    pytest.fail("no failback begins")


def test_a_failback_copies_first_and_confirms_before_the_address_goes(returning):
    assert not requests(returning, Leave)
    sent(returning)
    stopped(returning)
    assert "own" in returning.keeper.held
    sent(returning)
    assert [event.reason for event in returning.told(EventKind.RELEASED)] == ["failback"]


def test_a_failback_whose_last_copy_fails_does_not_happen_and_is_not_repeated_at_once(returning):
    sent(returning)
    stopped(returning)
    sent(returning, "pi2 is full")
    asked = len(requests(returning, SendData))
    returning.run(10_000)
    assert "own" in returning.keeper.held
    assert len(requests(returning, SendData)) == asked
    returning.run(10_000)
    assert len(requests(returning, SendData)) > asked
