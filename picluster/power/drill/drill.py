"""The drill: cut the node that holds a floating address, as if its plug was pulled, and measure the outage.

    survey     ask all agents for the cluster's state; refuse a drill that would take the majority or all candidates away
    measure    send requests to the address hundreds of times a second, cut the holder, and wait for the next answer
    return     wait until the old holder has booted, and a majority receives its heartbeats again

If the inventory names an outlet for the node, the drill switches it off: a real power cut. The node gets its power back
when the measurement ends, also after an error or Ctrl-C (`picluster.power.outlets`).

Otherwise the kernel reboots at once by its `b` key (Documentation/admin-guide/sysrq.rst): no service is stopped, nothing is
unmounted, and no peer is notified. Root may write to /proc/sysrq-trigger whatever kernel.sysrq is set to, which limits
keyboards only. A kernel without these keys reboots by the system call, which at least shuts drivers down (man 2 reboot).
Before either, written files are synced to the card, since the drill does not test file systems.
"""

from __future__ import annotations

import shlex
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

from picluster.agent.clients.agent_client import GetAgentStatus
from picluster.agent.clients.cluster import ANSWER_S, Cluster
from picluster.agent.clients.health import ClusterHealth, build_agent_report, explain_majority_loss, judge_cluster_health
from picluster.agent.clients.waiting import Wait
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.model.probe import Probe
from picluster.core.model.snapshot import ClusterSnapshot, MoveView, NodeState
from picluster.core.model.timing import Timing
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import AccessError, PowerError, ProvisionError, TrustError
from picluster.power.drill.outage import Outage, OutageVerdict, find_longest_outage, judge_outage, median_round_trip_ms
from picluster.power.drill.records import POWER, SYSRQ, DrillMeasurement, DrillPlan, NodeReturn, PowerCut
from picluster.power.outlets import Outlet, SwitchTiming, TemporaryPowerCut, list_nodes_on_same_outlets
from picluster.power.reboots import BOOT_S, GetBootId
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.pool import NodePool, Task
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

SYNC = "timeout 10 sync"
CUT_DELAY_S = 0.3
CUT_S = 30.0
FIT_STATES = frozenset({NodeState.READY, NodeState.HOLDER})
SAMPLE_S = 0.25
BEFORE_NS = 1 * NS_PER_S
"""How long requests are measured before the cut."""
CALM_NS = 1 * NS_PER_S
"""How long the address has to answer until the outage counts as over."""
NO_OUTAGE_NS = 10 * NS_PER_S
GIVE_UP_NS = 30 * NS_PER_S
"""The drill stops waiting when the address has not answered for this long."""
HOLDER_REPORT_S = 5.0
"""How long agents may take to report the new holder: it is in the next heartbeats."""
RECONNECT_PAUSE_S = 1.0


def build_crash_command(trigger: str, reboot: Sequence[str]) -> str:
    """Return a shell command that crashes a node by writing `b` to the trigger, or runs `reboot` if that fails.

    It outlives the connection, which is closed before the node reboots: so the controller does not wait on a dead one."""
    script = f'sleep {CUT_DELAY_S}; test -e "$0" && echo b >"$0" || "$@"'
    return f"{SYNC}; setsid --fork sh -c {shlex.quote(script)} {shlex.join([trigger, *reboot])} </dev/null >/dev/null 2>&1"


CUT = build_crash_command("/proc/sysrq-trigger", ("systemctl", "reboot", "--force", "--force"))


class SyncFiles(CommandRequest[int]):
    """Write all files to the card. The answer is the exit code, since a slow card is no reason to end a drill."""

    rights = Rights.ROOT
    timeout_s = CUT_S

    def command(self) -> str:
        return SYNC

    def read(self, reply: Reply) -> int:
        return reply.code


class CrashNode(CommandRequest[None]):
    """Have the kernel reboot in a moment, without stopping anything."""

    rights = Rights.ROOT
    timeout_s = CUT_S
    node: str

    def command(self) -> str:
        return CUT

    def read(self, reply: Reply) -> None:
        if reply.code:
            raise ProvisionError(f"could not crash {self.node}: {' '.join(reply.lines) or reply.problem}")


class Prober(Protocol):
    """Sends requests to the address continuously: `picluster.failover.system.address_probe`."""

    interval_ns: int

    def now_ns(self) -> int:
        """Return the present time by the clock that dates the probes."""

    def probes(self, since_ns: int) -> list[Probe]:
        """Return the requests sent since `since_ns`, in order."""
        ...


class Drill:
    """One drill. Call `survey`, `measure` and `wait_for_return` in this order."""

    def __init__(
        self,
        inventory: Inventory,
        pool: NodePool,
        own_boot_id: str = "",
        pause: Callable[[float], None] = time.sleep,
        outlet_of: Callable[[Node], Outlet | None] = lambda _node: None,
        emit: Callable[[str], None] = lambda _text: None,
    ) -> None:
        """`own_boot_id` identifies this machine, which must not be cut while it measures. `outlet_of` returns the outlet of
        a node. `emit` gets messages about the node's power if the drill is interrupted."""
        self._inventory = inventory
        self._pool = pool
        self._own_boot_id = own_boot_id
        self._pause = pause
        self._outlet_of = outlet_of
        self._emit = emit

    # ── survey ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def survey(self, floating: FloatingAddress, by: str | None = None) -> DrillPlan:
        """Ask all agents whether the holder of an address can safely be cut, and return the plan for the drill.

        `by` is the way to cut the holder; None means by its power if an outlet is known. Raises ProvisionError if there is
        no holder, it is this machine, the majority would be lost, or no other node could take over; and PowerError if that
        way is not available.
        """
        snapshots, failures = self._fetch_snapshots(self._inventory.nodes)
        accounts = {name: build_agent_report(name, cluster) for name, cluster in snapshots.items()}
        health = judge_cluster_health(self._inventory, accounts)
        name = health.holders[floating.name]
        if name is None:
            raise ProvisionError(f"no node holds {floating.name}, so there is none to crash; see picluster status")
        holder = self._inventory.node(name)
        assert holder is not None, f"{name} came from the inventory"
        outlet = self._choose_outlet(holder, by)
        cut_nodes = (
            [name] if outlet is None else [node.name for node in list_nodes_on_same_outlets(self._inventory, [holder])]
        )
        if objection := explain_majority_loss(self._inventory, accounts, cut_nodes):
            raise ProvisionError(f"{objection}; no floating address would answer until {name} is back")
        homes = filter(floating.is_home, floating.candidate_names)
        successors = tuple(home for home in homes if home not in cut_nodes and _is_fit(home, health, snapshots))
        if not successors:
            cut_names = " and ".join(cut_nodes)
            raise ProvisionError(
                f"no node other than {cut_names} could hold {floating.name} now; it would not answer until {name} is back"
            )
        if floating.once and all(accounts[successor].maintained for successor in successors):
            text = f"{' and '.join(successors)} would not start the services of {floating.name}: maintenance is on"
            raise ProvisionError(f"{text}. End it first: picluster maintenance off")
        troubles = (*describe_failures_by_reason(failures), *health.describe_problems())
        boot_id = self._fetch_boot_id(holder)
        if boot_id == self._own_boot_id:
            raise ProvisionError(f"this machine is {name}, and cannot measure its own crash; use another machine")
        longest_ms = self._timing_of(floating).longest_outage_ms()
        if outlet is not None:
            _require_outlet_on(outlet, holder)
        on_same_outlet = tuple(other for other in cut_nodes if other != name)
        return DrillPlan(floating, holder, successors, boot_id, longest_ms, troubles, outlet, on_same_outlet)

    def _timing_of(self, floating: FloatingAddress) -> Timing:
        return floating.timing or self._inventory.configuration.timing

    def _choose_outlet(self, holder: Node, by: str | None) -> Outlet | None:
        """Return the outlet that cuts the holder, or None if its kernel is to crash it. `by` is the user's choice: `SYSRQ`
        always gives None, `POWER` raises PowerError if there is no outlet, and None takes the outlet if there is one."""
        if by == SYSRQ:
            return None
        outlet = self._outlet_of(holder)
        if outlet is None and by == POWER:
            raise PowerError(f"the inventory has no outlet for {holder.name}; add one, or use --by {SYSRQ}")
        return outlet

    def _fetch_snapshots(self, nodes: Iterable[Node]) -> tuple[dict[str, ClusterSnapshot], dict[str, str]]:
        """Return two mappings by node: the cluster as each agent sees it, and the error of each that does not answer."""
        outcomes = self._pool.run_on_each(
            nodes, lambda _, shell: send(shell, GetAgentStatus()).cluster, ANSWER_S, quietly=True
        )
        snapshots = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        return snapshots, {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}

    def _fetch_boot_id(self, node: Node) -> str:
        """Ask a node for its boot id, and raise the error if that fails."""
        [outcome] = send_quietly(self._pool, [node], GetBootId(), ANSWER_S).values()
        if outcome.failure is not None:
            raise outcome.failure
        return outcome.value or ""

    # ── measure ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def measure(self, plan: DrillPlan, prober: Prober) -> DrillMeasurement:
        """Cut the holder by switching its outlet off and later on again, or without an outlet by crashing its kernel, and
        measure the outage.

        The prober has to run already. Raises ProvisionError, AccessError or PowerError if the node was not cut.
        """
        trip_ms = self._measure_round_trip_ms(plan, prober)
        if plan.outlet is None:
            ordered_ns = self._crash_holder(plan.holder, prober)
            return self._observe_takeover(plan, prober, trip_ms, ordered_ns, ordered_ns)
        self._sync_files(plan.holder)
        with TemporaryPowerCut(plan.outlet, plan.holder.name, self._emit, SwitchTiming(self._pause)) as power_guard:
            ordered_ns = prober.now_ns()
            power_guard.cut_power()
            off_ns = prober.now_ns()
            measurement = self._observe_takeover(plan, prober, trip_ms, ordered_ns, off_ns)
        return replace(measurement, dark=PowerCut(off_ns, prober.now_ns(), power_guard.trouble))

    def _observe_takeover(
        self, plan: DrillPlan, prober: Prober, trip_ms: float, ordered_ns: int, cut_ns: int
    ) -> DrillMeasurement:
        """Wait for the end of the outage after the cut, find the new holder, and return the measurement with its verdict.
        `ordered_ns` is when the cut was ordered. `trip_ms`, the round trip measured before, enters the outage's limit.

        `cut_ns` is when the command to cut took effect, as far as is known.
        """
        outage = self._wait_for_outage_end(prober, ordered_ns, cut_ns)
        holder, move = self._find_new_holder(plan)
        timing = self._timing_of(plan.floating)
        if outage is None:
            verdict = OutageVerdict(None, timing.longest_outage_ms(), _explain_missing_outage(plan))
        else:
            verdict = judge_outage(outage, timing, trip_ms, prober.interval_ns / 1e6, move)
        probes = prober.probes(ordered_ns)
        seconds = (probes[-1].sent_ns - probes[0].sent_ns) / NS_PER_S if len(probes) > 1 else 0.0
        return DrillMeasurement(ordered_ns, outage, holder, move, verdict, (len(probes) - 1) / seconds if seconds else 0.0)

    def _measure_round_trip_ms(self, plan: DrillPlan, prober: Prober) -> float:
        """Return the median round trip to the address before the cut. Raises ProvisionError if it does not answer."""
        began_ns = prober.now_ns()
        while prober.now_ns() - began_ns < BEFORE_NS:
            self._pause(SAMPLE_S)
        trip_ms = median_round_trip_ms(prober.probes(began_ns))
        if trip_ms is None:
            raise ProvisionError(
                f"{plan.floating.name} ({plan.floating.address}) is unreachable from this machine, although "
                f"{plan.holder.name} holds it; if a firewall is in between, use --port with a port that it allows"
            )
        return trip_ms

    def _sync_files(self, holder: Node) -> None:
        def send_sync(_node: Node, shell: Shell) -> int:
            return send(shell, SyncFiles())

        self._run_and_disconnect(holder, send_sync)

    def _crash_holder(self, holder: Node, prober: Prober) -> int:
        """Make the holder's kernel reboot at once, and return the prober's time at which it had received the command."""

        def send_crash(_node: Node, shell: Shell) -> int:
            send(shell, CrashNode(holder.name))
            return prober.now_ns()

        return self._run_and_disconnect(holder, send_crash)

    def _run_and_disconnect(self, holder: Node, task: Task[int]) -> int:
        """Run a task on the holder and return its value. Close the connection, so that nothing waits on a dead one."""
        [outcome] = self._pool.run_on_each([holder], task, CUT_S * 2, "cutting", quietly=True).values()
        self._pool.disconnect(holder.name)
        if outcome.failure is not None:
            raise outcome.failure
        assert outcome.value is not None, "it has not failed"
        return outcome.value

    def _wait_for_outage_end(self, prober: Prober, ordered_ns: int, cut_ns: int) -> Outage | None:
        """Wait until the address has answered again for `CALM_NS`, or the time is up. Return the outage, or None if none
        came. The outage is the longest since `ordered_ns`, when the cut was ordered. It has to show within `NO_OUTAGE_NS` of
        `cut_ns`, when the cut took effect."""
        while True:
            self._pause(SAMPLE_S)
            now_ns = prober.now_ns()
            outage = find_longest_outage(prober.probes(ordered_ns - BEFORE_NS), ordered_ns)
            if outage is None:
                if now_ns - cut_ns > NO_OUTAGE_NS:
                    return None
            else:
                deadline_ns = outage.began_ns + GIVE_UP_NS if outage.ended_ns is None else outage.ended_ns + CALM_NS
                if now_ns > deadline_ns:
                    return outage

    def _find_new_holder(self, plan: DrillPlan) -> tuple[str | None, MoveView | None]:
        """Ask the other agents for (the new holder, its takeover from the cut node). Either is None if it is not
        reported."""
        other_nodes = [node for node in self._inventory.nodes if node != plan.holder]
        name = plan.floating.name
        for _ in Wait(HOLDER_REPORT_S, self._pause):
            snapshots = self._fetch_snapshots(other_nodes)[0]
            health = judge_cluster_health(
                self._inventory, {node: build_agent_report(node, cluster) for node, cluster in snapshots.items()}
            )
            holder = health.holders[name]
            if holder is not None:
                move = next((view.last_move for view in snapshots[holder].addresses if view.name == name), None)
                return holder, move if move is not None and move.previous == plan.holder.name else None
        return None, None

    # ── return ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def wait_for_return(self, plan: DrillPlan, measurement: DrillMeasurement, now_ns: Callable[[], int]) -> NodeReturn:
        """Wait until the cut node has booted and a majority receives its heartbeats, and return both times and any problems.

        A time is None if its wait failed. Nothing is awaited if there was trouble restoring the power. `now_ns` is the
        prober's clock.
        """
        if measurement.dark is not None and measurement.dark.trouble:
            return NodeReturn(None, None, (measurement.dark.trouble,))

        def seconds_since_cut() -> float:
            return (now_ns() - measurement.ordered_ns) / NS_PER_S

        problem = self._wait_for_boot(plan, seconds_since_cut)
        if problem:
            return NodeReturn(None, None, (f"{plan.holder.name} is not back after {seconds_since_cut():.0f} s: {problem}",))
        back_s = seconds_since_cut()
        health = Cluster(self._pool, self._inventory, self._pause).wait_until_well([plan.holder])
        is_heard = plan.holder.name not in health.unheard
        return NodeReturn(back_s, seconds_since_cut() if is_heard else None, health.describe_problems())

    def _wait_for_boot(self, plan: DrillPlan, seconds_since_cut: Callable[[], float]) -> str:
        """Try to connect until the cut node has booted. Return an empty string then, or the reason why it is not back. This
        gives up once `seconds_since_cut` returns more than `BOOT_S`, and at once if the host key is not trusted."""
        while True:
            try:
                if self._fetch_boot_id(plan.holder) != plan.boot_id:
                    return ""
                problem = "it has not rebooted"
            except TrustError as error:
                return str(error)
            except AccessError as error:
                problem = str(error)
            if seconds_since_cut() > BOOT_S:
                return problem
            self._pool.disconnect(plan.holder.name)
            self._pause(RECONNECT_PAUSE_S)


def _is_fit(name: str, health: ClusterHealth, snapshots: Mapping[str, ClusterSnapshot]) -> bool:
    """Return whether a majority hears the named node, and the node reports that it can hold an address. `snapshots` has each
    node's own view by its name; a node without one is not fit."""
    self_report = next((node for node in snapshots[name].nodes if node.name == name), None) if name in snapshots else None
    return name not in health.unheard and self_report is not None and self_report.state in FIT_STATES


def _require_outlet_on(outlet: Outlet, holder: Node) -> None:
    """Raise PowerError if the outlet is off: then it cannot be that of the running holder."""
    try:
        is_on = outlet.is_on()
    except PowerError as error:
        raise PowerError(f"{error}; to run the drill without switching the outlet, use --by {SYSRQ}") from error
    if not is_on:
        raise PowerError(
            f"{outlet} is off, but {holder.name} is running: correct the outlet of {holder.name} in the inventory"
        )


def _explain_missing_outage(plan: DrillPlan) -> str:
    """Return a sentence with the possible reasons why every request was answered despite the cut."""
    name = plan.holder.name
    if plan.outlet is None:
        return f"every request was answered: {name} has not rebooted, or another node took over without an outage"
    return f"every request was answered although {plan.outlet} was off: is {name} on another outlet, or a battery?"
