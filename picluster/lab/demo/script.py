"""The scenes that the demo plays by itself, and their results.

    a power cut       the holder loses its power; another Pi has to take over
    the return        it gets its power back; the address has to stay where it is
    a partition       the holder is cut off from all others; it has to give up the address before another Pi takes over
    a frozen agent    the holder's agent stops running, and its kernel has to close the gate by itself
    a service         the Pi with a service that may not run twice loses its power; the service has to start on another Pi

Without the kernel's gate (`Fault.FREEZE` in the world's remarks), a frozen agent keeps the address until it thaws. There the
last scene thaws it before another Pi can take over, the same node may hold the address again, and the remark gives the
reason.

All figures come from the client. A scene fails if no other Pi took over, or if two nodes answered, even for a millisecond.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace

from picluster.agent.requests import Move
from picluster.agent.system.control import ask
from picluster.core.conditions.workloads import list_workloads
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.errors import ControlError, LabError
from picluster.failover.lease_term import LONGEST_NS
from picluster.lab import sample_service
from picluster.lab.client_log import PERIOD_NS, RATE, Outage
from picluster.lab.world import ANSWER_TIMEOUT_S, Fault, World

MOST_ROUNDS = 3
ROUND_S = 10.0
START_TIMEOUT_S = 60.0
"""Agents start within a second or two, but a busy machine has taken 14."""
TAKEOVER_TIMEOUT_S = 5.0
SERVICE_TIMEOUT_S = 15.0
"""The time that the service may take to start. The lease of its address takes seconds, so that the service can end before
another node starts it."""
AFTERMATH_S = 0.3
"""How long double answers are counted after the end of a fault."""
CALM_S = 0.2
POLL_INTERVAL_S = 0.05
HEALTHY_STATES = {state.value for state in (NodeState.HOLDER, NodeState.READY, NodeState.WITNESS)}


@frozen_dataclass
class Scene:
    """One fault that the demo plays, and what must follow from it."""

    name: str
    title: str
    """The template of the scene's title in the table. `{holder}` stands for the holder of the address."""
    moves: bool
    """Whether another node has to take over."""
    needs: Fault | None = None


SCENES = (
    Scene("cut", "power cut: {holder} goes dark", moves=True),
    Scene("return", "recovery: {other} boots again", moves=False),
    Scene("partition", "partition: {holder} is cut off", moves=True, needs=Fault.PARTITION),
    Scene("service", "power cut: {runner} (service)", moves=True),
    Scene("freeze", "freeze: {holder}'s agent hangs", moves=True, needs=Fault.FREEZE),
)


@frozen_dataclass
class SceneResult:
    """The result of a scene. `failure`, `skipped` and `remark` are ends of sentences, or empty."""

    scene: str
    title: str
    held: str = ""
    took_over: str = ""
    outage_ms: float = 0.0
    lost: int = 0
    requests: int = 0
    double_ms: float = 0.0
    failure: str = ""
    skipped: str = ""
    remark: str = ""
    """How the result would differ on real Pis."""


class Director:
    """The player of the demo's scenes in a running lab."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._last_unplugged = ""
        """The Pi that lost its power last."""

    def start(self) -> float:
        """Power on every Pi, and wait until one answers for the address and all agents know each other; returns how long
        that took in seconds. Raises LabError after `START_TIMEOUT_S`."""
        started_s = time.monotonic()
        for name in self._world.stack.names:
            self._world.plug(name)
        if not self.wait(lambda: bool(self.holder) and self.is_cluster_healthy(), START_TIMEOUT_S):
            raise LabError(f"the virtual Pis did not find each other within {START_TIMEOUT_S:.0f} s. See their logs")
        return time.monotonic() - started_s

    @property
    def holder(self) -> str:
        """The Pi that answers the client now, or an empty string if none does."""
        return self._world.client.answering_node()

    def wait_for_holder(self, timeout_s: float = TAKEOVER_TIMEOUT_S) -> str:
        """Wait until a Pi answers the client, and return its name, or an empty string after the timeout."""
        return self._wait_for_name(lambda: self.holder, timeout_s)

    def wait_for_service_node(self) -> str:
        """Wait until the sample service runs, and return the name of its Pi, or an empty string after the timeout."""
        return self._wait_for_name(lambda: self._service_node, SERVICE_TIMEOUT_S)

    def _wait_for_name(self, find_name: Callable[[], str], timeout_s: float) -> str:
        """Poll `find_name`, and return the first name that it gives, or an empty string after the timeout.

        The name is not looked up again, since on a busy machine the next call may find no fresh sign of that Pi.
        """
        name = ""

        def poll_name() -> bool:
            """Look the name up, remember it, and return whether there is one."""
            nonlocal name
            name = find_name()
            return bool(name)

        self.wait(poll_name, timeout_s)
        return name

    def format_title(self, scene: Scene, holder: str = "", runner: str = "") -> str:
        """Return the scene's title with the names of the Pis filled in. Names that are not given are looked up. `holder` is
        the Pi that holds the address, and `runner` the one that runs the service."""
        return scene.title.format(
            holder=holder or self.holder or "nobody",
            other=self._last_unplugged or "the other",
            runner=runner or self._service_node or "the Pi",
        )

    @property
    def _service_node(self) -> str:
        """The Pi on which the sample service runs, or an empty string if it runs nowhere."""
        return sample_service.read_runs(self._world.diary).running_node(time.monotonic_ns())

    def play(self, scene: Scene, announce: Callable[[str], None] = lambda _title: None) -> SceneResult:
        """Cause the scene's fault, measure the outage, end the fault, wait until all Pis with power are healthy, and return
        the result. A scene that this lab cannot play is returned as skipped. If nobody answers beforehand, the scene fails
        without a fault being caused. `announce` gets the title just before a fault that the client measures."""
        reason = self._world.cannot.get(scene.needs, "") if scene.needs else ""
        if reason:
            return SceneResult(scene.name, self.format_title(scene), skipped=reason)
        if scene.name == "service":
            return self._play_service(scene)
        self.wait(lambda: False, CALM_S)
        if not (holder := self.wait_for_holder()):
            return SceneResult(scene.name, self.format_title(scene), failure="no Pi answered, even before the fault")
        title = self.format_title(scene, holder=holder)
        announce(title)
        began_ns = time.monotonic_ns()
        doubles_ms = self._world.client.ledger.double_ms
        end_fault = self._start_fault(scene, holder)
        remark = self._world.remarks.get(scene.needs, "") if scene.needs else ""
        thaws_early = bool(remark) and scene.needs is Fault.FREEZE
        # A busy machine gets longer leases. An agent that thaws within its lease answers the requests that have waited.
        self._wait_for_requests(LONGEST_NS // PERIOD_NS if thaws_early else RATE)
        if thaws_early:
            end_fault()
            scene = replace(scene, moves=False)
        leaving = holder if scene.moves else ""
        self.wait(lambda: self._is_outage_over(began_ns, leaving), TAKEOVER_TIMEOUT_S)
        outage = self._measure_outage(began_ns, leaving)
        end_fault()
        is_healthy = self.wait(self.is_cluster_healthy, START_TIMEOUT_S)
        self.wait(lambda: False, AFTERMATH_S)
        doubles_ms = self._world.client.ledger.double_ms - doubles_ms
        return replace(judge_scene(scene, title, holder, outage, doubles_ms, well=is_healthy), remark=remark)

    def _wait_for_requests(self, request_count: int) -> None:
        """Wait until the client has sent `request_count` more requests, or give up silently after `START_TIMEOUT_S`.

        Waiting by the clock would also count the time in which a busy machine sends none.
        """
        client_log = self._world.client.ledger
        since_ns = time.monotonic_ns()
        self.wait(
            lambda: client_log.measure_outage(since_ns, time.monotonic_ns()).requests >= request_count, START_TIMEOUT_S
        )

    def _play_service(self, scene: Scene) -> SceneResult:
        """Cut the power of the Pi that runs the sample service, wait for the takeover, and plug the Pi in again.

        The returned result comes from what the service has written on all Pis.
        """
        if not (previous_node := self.wait_for_service_node()):
            return SceneResult(
                scene.name, self.format_title(scene), failure="the service was not running, even before the fault"
            )
        title = self.format_title(scene, runner=previous_node)
        began_ns = time.monotonic_ns()
        self._world.cut(previous_node)
        successor = self._wait_for_name(
            lambda: "" if (runner := self._service_node) == previous_node else runner, SERVICE_TIMEOUT_S
        )
        self._world.plug(previous_node)
        is_healthy = self.wait(self.is_cluster_healthy, START_TIMEOUT_S)
        runs = sample_service.read_runs(self._world.diary)
        failure = "" if successor else "the service did not start on another Pi"
        if runs.overlap_ms():
            failure = f"the service ran twice for {runs.overlap_ms():.0f} ms"
        elif not failure and not is_healthy:
            failure = f"not all Pis were healthy again within {START_TIMEOUT_S:.0f} s"
        downtime_ms = runs.longest_downtime_ms(began_ns - 1_000_000_000)
        remark = "processes stand in for systemd units here" if not failure else ""
        return SceneResult(
            scene.name, title, previous_node, successor, downtime_ms, 0, 0, runs.overlap_ms(), failure, remark=remark
        )

    def _start_fault(self, scene: Scene, holder: str) -> Callable[[], None]:
        """Cause the scene's fault on the holder, and return the function that ends a partition or a freeze. That function
        does nothing for the scene `cut`, nor for `return`, which plugs the last unplugged Pi in again."""
        world = self._world
        if scene.name == "cut":
            self._last_unplugged = holder
            world.cut(holder)
            return lambda: None
        if scene.name == "return":
            world.plug(self._last_unplugged)
            return lambda: None
        if scene.name == "partition":
            world.partition([holder])
            return world.heal
        world.freeze(holder)
        return lambda: world.thaw(holder)

    def _is_outage_over(self, since_ns: int, leaving: str) -> bool:
        """Return whether a node other than `leaving` answers the client after the fault at `since_ns`."""
        outage = self._measure_outage(since_ns, leaving)
        return outage.over and outage.after != leaving

    def _measure_outage(self, since_ns: int, leaving: str) -> Outage:
        """Return the outage since the fault at `since_ns`. It is not over while the node `leaving` answers."""
        return self._world.client.ledger.measure_fault_outage(since_ns, time.monotonic_ns(), leaving)

    def is_cluster_healthy(self) -> bool:
        """Return whether all running Pis report each other as healthy.

        Two Pis that have not met yet would refuse each other's claims when the third one fails. Agents are asked only for
        this, and no measurement depends on it.
        """
        return all(self._reports_all_healthy(name) for name in self._world.running)

    def _reports_all_healthy(self, name: str) -> bool:
        """Return whether the Pi's agent answers and reports every running Pi as healthy."""
        try:
            states = self._world.status(name)
        except ControlError:
            return False
        return all(states.get(other) in HEALTHY_STATES for other in self._world.running)

    def wait(self, condition: Callable[[], bool], timeout_s: float) -> bool:
        """Read the client's records until `condition`, which is called before each read, is true, and return True. Return
        False after the timeout.

        Raises LabError if an agent crashes meanwhile.
        """
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            if condition():
                return True
            self._world.client.read_records(POLL_INTERVAL_S)
            for name in self._world.list_crashed_pis():
                raise LabError(f"the agent of {name} exited unexpectedly. See its log")
        return False


def judge_scene(
    scene: Scene, title: str, previous_holder: str, outage: Outage, double_ms: float, *, well: bool = True
) -> SceneResult:
    """Return the scene's result. It is a failure if two nodes answered at once, an expected takeover did not happen, nobody
    answers, or `well` is false. `previous_holder` held the address before the scene, and `double_ms` is how long two nodes
    answered at once.

    `well` says whether all Pis with power were healthy at the scene's end.
    """
    failure = ""
    if double_ms:
        failure = f"two nodes answered for {double_ms:.0f} ms"
    elif scene.moves and outage.after in ("", previous_holder):
        failure = "nobody took over"
    elif not outage.after:
        failure = "nobody answers"
    elif not well:
        failure = f"not all Pis were healthy again within {START_TIMEOUT_S:.0f} s"
    return SceneResult(
        scene.name, title, previous_holder, outage.after, outage.outage_ms, outage.lost, outage.requests, double_ms, failure
    )


def plan_spreading(snapshot: ClusterSnapshot) -> list[tuple[str, Move]]:
    """Return the requests that give idle Pis an address from those that have several, each with the Pi to ask.

    A Pi keeps the first of its addresses, so `web` stays, and the client notices nothing.
    """
    holders = [floating.holder for floating in snapshot.addresses]
    surplus = [floating for index, floating in enumerate(snapshot.addresses) if floating.holder in holders[:index]]
    idle = [node.name for node in snapshot.nodes if node.name not in holders]
    return [
        (floating.holder, Move(floating.name, to)) for floating, to in zip(surplus, idle, strict=False) if floating.holder
    ]


def spread_work(world: World, wait: Callable[[Callable[[], bool], float], bool]) -> None:
    """Move addresses until no Pi is idle while another has several. A very busy computer may leave some where they are.

    `wait` waits for a condition, for at most so many seconds.
    """
    with closing(world.observe()) as feed:

        def is_running() -> bool:
            return all(workload.is_running for workload in list_workloads(feed.latest()))

        for _ in range(MOST_ROUNDS):
            wait(is_running, ROUND_S)
            for holder, request in plan_spreading(feed.latest()):
                with suppress(ControlError):  # the next round asks again
                    ask(world.run_dir(holder), request, timeout_s=ANSWER_TIMEOUT_S)
            if wait(lambda: is_running() and not plan_spreading(feed.latest()), ROUND_S):
                return
