"""A command owns the stop that it needs: three whole agents in virtual time, with real lock files."""

import fcntl
import shutil
from contextlib import ExitStack
from dataclasses import replace

import pytest

from picluster.agent.clients.agents import Agents
from picluster.agent.control import ControlServer, Reloads
from picluster.agent.requests import KINDS, GiveOwnedOrder, Move, RestartService, Standby
from picluster.agent.system.order_file import StopLockFiles
from picluster.core.model.executor_messages import Guard, Hold, Status
from picluster.core.model.services import ServiceOrder, ServiceReport, ServiceState
from picluster.core.requests import read_request
from picluster.core.stop_owners import StopOwner
from picluster.errors import ControlError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import hold_work_locks
from picluster.services.commands.list_services import describe_service_states, service_to_json
from picluster.services.orders.control import change_service_state, get_service_view
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from tests.agent.hosting.test_kept_orders import START, STOP, House
from tests.agent.support.three_agents import NAMES
from tests.agent.support.workbench import SECOND, Executor

pytestmark = pytest.mark.slow


class ObedientExecutor(Executor):
    """Runs the service while its node holds the address and no stop counts."""

    is_running = False

    def ask(self, request):
        self.asked.append(request)
        if isinstance(request, Hold | Guard):
            is_allowed = not any(task.stopped for task in request.tasks)
            self.is_running = is_allowed and (self.is_running or isinstance(request, Hold))
            state = ServiceState.RUNNING if self.is_running else ServiceState.STOPPED
            self.waiting.append(Status((ServiceReport("home", state, for_s=60),)))
        return True


class Home(House):
    def __init__(self, folder):
        self.folder = folder
        self.logins = ExitStack()
        super().__init__()
        self.until_held()
        self.run(1_000)
        assert self.running == ["pi1"]

    def _ports(self, name):
        shutil.rmtree(self.folder / name, ignore_errors=True)
        (self.folder / name).mkdir()
        return replace(super()._ports(name), executor=ObedientExecutor(), stop_locks=StopLockFiles(self.folder / name))

    def restart_agent(self, name):
        ports = self.agents[name].ports
        self._ports = lambda _name: ports
        self.restart(name, self.inventory)
        del self._ports

    @property
    def running(self):
        return [name for name in NAMES if name not in self.off and self.agents[name].ports.executor.is_running]

    def connect(self, identity, *, only_to=None):
        """Return the client of a command. It keeps locks as a login does, unless it runs on the node `only_to`."""

        def send(node, request):
            node = only_to or node or min({*NAMES} - self.off)
            if node in self.off:
                raise ControlError(f"{node} is off")
            server = ControlServer(self.agents[node], None, Reloads(dict, dict))
            try:
                answer = server._handle_request(0, read_request(dict(request), KINDS)) or {}
            except ValueError as error:
                raise ControlError(str(error)) from error
            if "lock" in answer and not only_to:
                fcntl.flock(self.logins.enter_context((self.folder / node / answer["lock"]).open()), fcntl.LOCK_SH)
            return answer

        client = Agents(send, lambda seconds: self.run(seconds * 1_000), lambda: self.clock.ns / SECOND)
        client.identity = identity
        return client

    def begin(self, purpose=Purpose.USE_DATA):
        stop = OwnedStop(self.connect("a1"), "restore", purpose)
        stop.stop(["home"])
        assert not self.running
        return stop

    def work(self, stop, node="pi1"):
        return hold_work_locks(self.folder / node / path.removeprefix("/run/picluster/") for path in stop.list_work_locks())

    def begin_on_holder(self):
        """As a restore does, which has no login."""
        stop = OwnedStop(self.connect("a1", only_to="pi1"), "restore", Purpose.USE_DATA)
        stop.stop(["home"], while_stopping=lambda: self.logins.enter_context(self.work(stop)))

    def view(self):
        return get_service_view(self.client.fetch_snapshot(), "home")


@pytest.fixture
def home(tmp_path):
    home = Home(tmp_path)
    with home.logins:
        yield home


def test_nothing_else_starts_or_moves_the_service_until_the_end(home):
    stop = home.begin()
    other = home.connect("b2")
    home.run(8_000)
    attempts = [(node, START) for node in NAMES]
    attempts += [("pi1", request) for request in (RestartService("home"), Move("web", "pi2", force=True), Standby())]
    for node, request in attempts:
        with pytest.raises(ControlError, match=r"home is in use by picluster restore \(.+@.+\)"):
            other.ask(node, request)
    with pytest.raises(ControlError, match="in use by picluster restore"):
        OwnedStop(other, "up --force-recreate", Purpose.USE_DATA).stop(["home"])
    assert (home.running, home.holders) == ([], ["pi1"])
    assert [view.runs_on for view in stop.end_and_wait()] == [("pi1",)]
    home.begin().end_and_wait()
    assert home.running == ["pi1"]


def test_of_two_commands_that_begin_together_one_is_refused(home):
    answers = [home.connect(name).ask("pi1", GiveOwnedOrder("home", StopOwner(name, "cp", "me"))) for name in ("a1", "b2")]
    assert [[*answer] for answer in answers] == [["lock"], ["refusal"]]


@pytest.mark.parametrize("owner", [StopOwner("../x", "cp", "me"), StopOwner("a1", "cp", "\x1b[2J")])
def test_a_malformed_owner_is_refused(home, owner):
    with pytest.raises(ControlError, match="an owner needs"):
        home.connect("a1").ask("pi1", GiveOwnedOrder("home", owner))


def test_the_command_itself_may_move_the_address(home):
    home.begin()
    home.connect("a1").ask("pi1", Move("web", "pi2", force=True, identity="a1"))
    assert home.agents["pi1"].services.orders.explain_pinned_address("web", "b2")
    assert not home.agents["pi1"].services.orders.explain_pinned_address("web", "a1")


def test_ps_names_the_command_and_advises_no_start(home):
    home.begin()
    snapshot = home.client.fetch_snapshot()
    text = "\n".join(describe_service_states(snapshot))
    assert "stopped for picluster restore" in text
    assert "it starts again when that command has ended" in text
    assert "by hand" not in text
    assert "services start" not in text
    told = service_to_json(snapshot, home.view())
    assert (told["stopped_by_hand"], told["stopped_for"]) == (False, "restore")


@pytest.mark.parametrize("leftover", ["work", "container"])
def test_the_stop_of_a_killed_command_ends_when_nothing_of_it_runs(home, leftover):
    stop = home.begin()
    with ExitStack() as processes:
        if leftover == "work":
            processes.enter_context(home.work(stop))
        else:
            home.agents["pi1"].ports.executor.running.add("home")
            processes.callback(home.agents["pi1"].ports.executor.running.clear)
        home.logins.close()
        home.run(10_000)
        assert (home.running, home.view().stopped_for.command) == ([], "restore")
    home.run(5_000)
    assert home.running == ["pi1"]
    with pytest.raises(Failure, match="no longer stopped for this command"), home.work(stop):
        pass


def test_the_stop_of_a_restore_ends_with_its_pi(home):
    home.begin_on_holder()
    home.run(8_000)
    assert not home.running
    home.off = {"pi1"}
    home.run(25_000)
    assert home.running in (["pi2"], ["pi3"])
    assert not home.view().stopped


@pytest.mark.parametrize("booted", [("pi1",), NAMES])
def test_the_stop_ends_after_a_power_cut(home, booted):
    home.begin_on_holder()
    home.logins.close()
    for name in booted:
        home.restart(name, home.inventory)
    home.run(15_000)
    assert home.running


def test_the_stop_outlasts_a_restart_of_the_agent(home):
    home.begin_on_holder()
    home.restart_agent("pi1")
    home.run(12_000)
    assert (home.running, home.view().stopped_for.command) == ([], "restore")


@pytest.mark.parametrize("end", ["end", "own start", "killed", "power cut"])
@pytest.mark.parametrize("is_stopped_first", [True, False], ids=["before", "meanwhile"])
def test_the_users_stop_is_never_ended(home, is_stopped_first, end):
    home.order(*[STOP] * is_stopped_first)
    stop = home.begin()
    home.order(*[STOP] * (not is_stopped_first))
    with pytest.raises(ControlError, match="in use"):
        home.connect("b2").ask(None, START)
    if end == "own start" and not is_stopped_first:
        assert change_service_state(home.connect("a1"), "start", "home").stopped
    if end in ("end", "own start"):
        assert stop.end() == []
    home.logins.close()
    if end == "power cut":
        home.cut_and_boot(*NAMES)
        home.until_held()
    home.run(8_000)
    view = home.view()
    assert (home.running, view.stopped, view.stopped_for, view.order_stored_on) == ([], True, None, NAMES)
    home.order(START)
    home.run(2_000)
    assert home.running


@pytest.mark.parametrize("end", ["end", "killed", "power cut"])
def test_a_dependency_that_the_command_has_started_stops_again(home, end):
    home.order(STOP)
    orders = OwnedStop(home.connect("a1"), "services run", Purpose.KEEP_DOWN)
    assert [view.runs_on for view in orders.start(["home"])] == [("pi1",)]
    if end == "end":
        orders.end()
    home.logins.close()
    if end == "power cut":
        home.cut_and_boot(*NAMES)
        home.until_held()
    home.run(8_000)
    assert (home.running, home.view().order_stored_on) == ([], NAMES)


# ── orders from a node that has missed the stop ─────────────────────────────────────────────────────────────────────────


def hear_order(home, *, later_by, stopped):
    """The order has no owner, as when a user has given it behind a partition."""
    number = home.agents["pi1"].services._kept_orders.get_latest_order("home").number + later_by
    for agent in home.agents.values():
        summary = agent.services.reporter.build_summary(home.clock.ns)
        summary = replace(summary, orders=(ServiceOrder("home", number, stopped),), orders_in_use=())
        agent.services.orders.adopt_peer_orders(home.clock.ns, summary, "pi3")
    home.run(2_000)


def test_another_order_neither_hides_the_owner_nor_starts_the_service_under_its_work(home):
    stop = home.begin()
    hear_order(home, later_by=0, stopped=True)
    assert home.view().stopped_for
    with home.work(stop):
        hear_order(home, later_by=1, stopped=False)
        assert (home.running, home.view().stopped_for.command) == ([], "restore")
        with pytest.raises(ControlError, match="in use"):
            home.connect("b2").ask("pi1", Move("web", "pi3", force=True))
    home.run(2_000)
    assert home.running == ["pi1"]
    with pytest.raises(Failure), home.work(stop):
        pass


@pytest.mark.parametrize("is_stopped_meanwhile", [False, True])
def test_a_command_that_cannot_ask_the_nodes_of_a_service_gives_ordinary_orders(home, is_stopped_meanwhile):
    agents = home.connect("a1")
    agents.can_ask = lambda _node: False
    stop = OwnedStop(agents, "restore", Purpose.USE_DATA)
    stop.stop(["home"])
    assert (home.running, stop.list_work_locks()) == ([], [])
    home.order(*[STOP] * is_stopped_meanwhile)
    stop.end_and_wait()
    home.run(1_000)
    assert home.running == ["pi1"] * (not is_stopped_meanwhile)
