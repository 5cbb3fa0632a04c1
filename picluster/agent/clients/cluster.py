"""The cluster as the controller sees it over SSH: all waiting for it, and all work on one node after the other.

    cluster.fetch_snapshot()                 returns what one agent sees
    cluster.wait(condition)                  waits until a snapshot meets the condition
    with cluster.guard_restart(node, …)      addresses leave before services restart; afterwards the services answer
    with cluster.drain_node(node)            addresses leave before the node or its agent goes down
    cluster.run_one_by_one(nodes, task, …)   each node is drained, and has to be back before the next one begins

Nodes that do not vote go first, then voters, then holders, so that an address moves once and not at every step.
"""

from __future__ import annotations

import shlex
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from picluster.agent.clients.agent_client import AskAgent, GetAgentStatus, NotSetUpError
from picluster.agent.clients.agents import SERVICE_CHANGE_TIMEOUT_S, STALE_REPORT_S, Agents
from picluster.agent.clients.health import (
    AgentReport,
    ClusterHealth,
    build_agent_report,
    explain_majority_loss,
    explain_stranded_services,
    judge_cluster_health,
)
from picluster.agent.clients.restart_order import sort_for_restart
from picluster.agent.requests import Activate, GetStatus
from picluster.core.majority import is_majority
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import ClusterSnapshot, ServiceNodeView
from picluster.core.model.status import AgentStatus
from picluster.core.model.timing import grant_length_ns
from picluster.core.texts.services import describe_refusal
from picluster.errors import AccessError, ControlError, PiclusterError, ProvisionError
from picluster.failover.lease_term import longest_lease_ms
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.pool import NodePool, Outcome, Task
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

Value = TypeVar("Value")

ANSWER_S = 60.0
"""How long a node may be silent when asked for its state."""
SETTLE_TIMEOUT_S = 60.0
"""How long agents may take to find each other and hold the addresses: seconds, more on the smallest Pis."""
AGENT_START_S = 5.0
"""How long an agent may take from its start until it answers requests."""


class Cluster(Agents):
    """A client that reaches all agents over SSH. Tasks in the threads of nodes may use it if they name their own node."""

    def __init__(
        self,
        pool: NodePool,
        inventory: Inventory,
        pause: Callable[[float], None] = time.sleep,
        patience_s: float = SETTLE_TIMEOUT_S,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        super().__init__(self._send_request, pause, now_s)
        self.pool = pool
        self.inventory = inventory
        self._patience_s = patience_s
        self._nodes = {node.name: node for node in inventory.nodes}
        self._thread = threading.get_ident()
        self._default_node = ""
        """The node that is asked if any will do."""
        self._unreachable_nodes: set[str] = set()
        """Nodes that were not reached: each is tried once, so that it does not delay every later check."""
        self.silent_nodes: dict[str, str] = {}
        """Nodes that did not report their state when last asked, and why."""
        self.fresh_nodes: tuple[str, ...] = ()
        """The silent nodes on which picluster is not installed."""

    # ── asking ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def skip_nodes(self, names: Iterable[str]) -> None:
        """Leave these nodes out of later status requests, since another task could not reach them and has reported that."""
        self._unreachable_nodes.update(names)

    def can_ask(self, node: str) -> bool:
        return node in self._nodes and node not in self._unreachable_nodes

    def fetch_statuses(self) -> dict[str, AgentStatus]:
        """Ask the agents for their status, and return the answers by node.

        Nodes that fail to answer are left out, and recorded in `silent_nodes` with the reason. A node that SSH did not reach
        is not asked in later calls.
        """
        nodes_to_ask = [node for node in self.inventory.nodes if node.name not in self._unreachable_nodes]
        outcomes = send_quietly(self.pool, nodes_to_ask, GetAgentStatus(), ANSWER_S)
        self._unreachable_nodes |= {name for name, outcome in outcomes.items() if isinstance(outcome.failure, AccessError)}
        self.fresh_nodes = tuple(
            node.name for node in nodes_to_ask if isinstance(outcomes[node.name].failure, NotSetUpError)
        )
        for name, outcome in outcomes.items():
            if outcome.ok:
                self.silent_nodes.pop(name, None)
            else:
                self.silent_nodes[name] = str(outcome.failure)
        return {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}

    def fetch_status(self, node: str | None = None) -> AgentStatus:
        return super().fetch_status(node) if node or self._default_node else self._choose_default_node()

    def fetch_agent_reports(self) -> dict[str, AgentReport]:
        """Ask all agents which nodes they hear and who holds each address, and return the answers by node."""
        return {name: build_agent_report(name, status.cluster) for name, status in self.fetch_statuses().items()}

    def fetch_health(self) -> ClusterHealth:
        """Ask all agents for their reports, and judge the cluster's health from them."""
        return judge_cluster_health(self.inventory, self.fetch_agent_reports())

    def _send_request(self, name: str | None, request: Mapping[str, str]) -> Mapping[str, Any]:
        """Send a request over SSH to the agent of the named node, and return its answer.

        If `name` is None, the best-informed agent is chosen and kept for later requests.
        """
        if name is None:
            if self._default_node and isinstance(request, GetStatus):
                with suppress(ControlError):  # then another agent is chosen
                    return self._send_request(self._default_node, request)
                self._default_node = ""
            if not self._default_node:
                self._choose_default_node()
            name = self._default_node
        return self._run_on_node(name, lambda _node, shell: send(shell, AskAgent(request)))

    def _run_on_node(self, name: str, task: Task[Value]) -> Value:
        """Run a task with a shell on the named node, and return its result.

        In the thread that made this client, a failure raises ControlError. In a node's own thread the task is called
        directly.
        """
        node = self._nodes[name]
        if threading.get_ident() != self._thread:
            return task(node, self.pool.get_shell(node))
        outcome = self.pool.run_on_each([node], task, ANSWER_S, quietly=True)[name]
        if outcome.value is None:
            raise ControlError(f"{name}: {outcome.failure}")
        return outcome.value

    def _choose_default_node(self) -> AgentStatus:
        """Choose the agent that is asked when any will do, and return its status. Raises ControlError if none answers.

        Prefers the agent that knows most services; then the one with most living voters.
        """
        statuses = self.fetch_statuses()
        if not statuses:
            raise ControlError(
                f"no agent responds: {'; '.join(f'{name}: {why}' for name, why in self.silent_nodes.items())}"
            )
        views = {name: status.cluster for name, status in statuses.items()}
        self._default_node = max(views, key=lambda name: (len(views[name].services), len(views[name].quorum.alive)))
        return statuses[self._default_node]

    def try_snapshot(self, node: str) -> ClusterSnapshot | None:
        """Return the cluster as the node's agent sees it; None if the agent does not answer."""
        with suppress(ControlError):
            return self.fetch_snapshot(node)
        return None

    # ── progress ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def make_stage_reporter(self, node: str) -> Callable[[str], None]:
        """Return a function that shows a text as the node's stage in the progress display, whenever the text changes."""
        last_text = ""

        def report(text: str) -> None:
            """Show the text as the node's stage, unless it is shown already."""
            nonlocal last_text
            if text != last_text:
                last_text = text
                self._show_progress(Progress(node, ProgressKind.STAGE, text))

        return report

    def report_node_failure(self, node: Node, error: PiclusterError) -> Outcome[Value]:
        """Show the error as the progress of a node that is left as it is, and return a failed outcome for that node."""
        self._show_progress(Progress(node.name, ProgressKind.FAILED, str(error)))
        return Outcome(node.name, 0.0, failure=error)

    def _show_progress(self, progress: Progress) -> None:
        """Pass a progress update to the display, directly or, from a node's thread, through the pool."""
        prompts = self.pool.prompts
        if threading.get_ident() == self._thread:
            prompts.watcher.handle_progress(progress)
        else:
            prompts.emit(progress)

    # ── one node ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def prepare_reload(self, node: str, services: Sequence[Service]) -> None:
        """Move addresses off the node, as `prepare_restart` does, for those services whose units cannot reload and are
        restarted instead."""

        def list_unreloadable_services(_node: Node, shell: Shell) -> list[str]:
            """Return the names of the services with an address whose units systemd cannot reload."""
            return [service.name for service in services if service.address and not send(shell, CanReload(service.unit))]

        with suppress(ControlError):  # the reload will tell that the node is not reached
            self.prepare_restart(node, self._run_on_node(node, list_unreloadable_services))

    @contextmanager
    def guard_restart(self, node: str, services: Sequence[Service], reloaded: Sequence[Service] = ()) -> Iterator[None]:
        """Wrap a block that restarts or reloads services on the node: move their addresses away first where that is
        possible, and afterwards wait until the services are healthy. Raises ProvisionError if they do not pass a check."""
        self.prepare_restart(node, [service.name for service in services])
        self.prepare_reload(node, reloaded)
        yield
        changed = {service.name: service for service in (*services, *reloaded)}
        if not changed:
            return
        self.make_stage_reporter(node)(f"waiting until {' and '.join(changed)} is healthy")
        self.pause(STALE_REPORT_S)
        noticed_s = self.now_s()

        def is_new(name: str, report: ServiceNodeView) -> bool:
            """Return whether the service has passed its check since the restart, or has no check."""
            has_passed = report.passed_s is not None and report.passed_s < self.now_s() - noticed_s
            return has_passed or changed[name].check is None

        patience_s = max(service.start_s + service.answer_timeout_s for service in changed.values())
        for name, why in self.wait_until_healthy(node, changed, is_new=is_new, patience_s=patience_s).items():
            raise ProvisionError(f"{name} is not healthy after its restart: {why}. See picluster services logs {name}")

    @contextmanager
    def drain_node(self, node: str, going: Collection[str] | None = None) -> Iterator[None]:
        """Move the node's addresses and services to other nodes before a block that stops the node or its agent. An agent
        that is stopped hands over too, but by then the services may be down, and it cannot refuse if the next holder lacks
        the data.

        Raises ProvisionError if no other node gets the copied data of a service. With `going`, the nodes that go down
        together, services that no other node could run wait for this one instead, and lose nothing."""
        on_standby = False
        try:
            try:
                on_standby = self._can_hand_over_data(node, going)
                if on_standby:
                    self.put_on_standby(node, self.make_stage_reporter(node), until_restart=True)
            except ControlError as error:
                raise ProvisionError(f"left unchanged: {error}") from error
            copied_addresses = {floating.name for floating in self.inventory.configuration.addresses if floating.copied}
            served_everywhere = {service.address for service in self.inventory.services if service.run is RunMode.EVERYWHERE}
            self.move_addresses_away(node, served_everywhere - copied_addresses, avoided=going or ())
            yield
        except PiclusterError:
            if on_standby:
                with suppress(PiclusterError):  # the first error matters; a restart ends the standby too
                    self.ask(node, Activate())
            raise

    def _can_hand_over_data(self, node: str, going: Collection[str] | None) -> bool:
        """Return whether the node runs services with copied data, and successors outside `going` can take all of them.

        If `going` is None, waits for a successor to become ready, and raises ControlError if none does.
        """
        if not any(floating.copied for floating in self.inventory.configuration.addresses):
            return False
        for _ in self.make_wait(self._patience_s if going is None else 0.0):
            try:
                status = self.fetch_status(node)
            except ControlError:
                return False  # without an agent it holds nothing
            refusals = dict(_find_takeover_obstacles(status, self.inventory, going or ()))
            service = next((name for name, refusal in refusals.items() if refusal), None)
            if service is None:
                return bool(refusals)
        if going is None:
            raise ControlError(f"{refusals[str(service)]}. To continue without it: picluster services stop {service}")
        return False

    # ── all nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def wait_until_well(
        self, nodes: Iterable[Node], vacant_before: Collection[str] = (), *, returning: bool = False
    ) -> ClusterHealth:
        """Wait until a majority hears these nodes and all addresses are held, then until their new agents may vote. Returns
        the last health seen, also after a timeout, or when too few agents answer for a majority.

        Addresses that were `vacant_before` do not count. The agents of `returning` nodes have run before, so a majority may
        count on them even if they do not answer yet.
        """
        names = frozenset(node.name for node in nodes)
        voters = self.inventory.configuration.voters
        wait = self.make_wait(self._patience_s)
        for _ in wait:
            statuses = self.fetch_statuses()
            accounts = {name: build_agent_report(name, status.cluster) for name, status in statuses.items()}
            health = judge_cluster_health(self.inventory, accounts)
            if not names & health.unheard.keys() and _find_vacant_addresses(health) <= frozenset(vacant_before):
                uptimes_s = (max(_get_agent_uptime_s(statuses.get(name)), wait.waited_s) for name in names)
                if names and (remaining_s := compute_voter_quarantine_s(self.inventory) - min(uptimes_s)) > 0:
                    self.pause(remaining_s)
                break
            # With too few agents for a majority, others have to be set up first: waiting does not help.
            is_hopeless = not is_majority({*accounts, *names} if returning else accounts, voters)
            if is_hopeless and wait.waited_s > AGENT_START_S:
                break
        return health

    def run_one_by_one(
        self,
        nodes: Iterable[Node],
        task: Task[Value],
        silence_s: float,
        stage: str,
        awake: Collection[str] = (),
        *,
        drains: bool = True,
    ) -> dict[str, Outcome[Value]]:
        """Drain one node after the other, run the task there, and wait until the node and its services are back. Returns the
        outcomes by node. A node that the cluster cannot do without is refused, and so are all nodes after the first that
        fails or does not come back.

        What was unhealthy before need not be healthy afterwards: so a cluster that is down can be fixed node by node too.
        Nodes that stay `awake` keep their agent running: the cluster does not miss them, and they are not waited for.
        `drains` is false for a task that moves the services away and waits for them itself. The task times out if a node
        sends nothing for `silence_s` seconds. `stage` is the text shown while it runs.
        """

        def drain_and_run(node: Node, shell: Shell) -> Value:
            """Move the services off the node, then run the task there."""
            with self.drain_node(node.name):
                return task(node, shell)

        outcomes: dict[str, Outcome[Value]] = {}
        failed_node = ""
        reports = self.fetch_agent_reports()
        for node in sort_for_restart(self.inventory, nodes, judge_cluster_health(self.inventory, reports).holders.values()):
            goes_down = node.name not in awake
            obstacle = ""
            if failed_node:
                obstacle = f"{failed_node} did not recover"
            elif goes_down:
                obstacle = self._explain_why_needed(reports, node)
            if obstacle:
                outcomes[node.name] = self.report_node_failure(node, ProvisionError(f"left unchanged: {obstacle}"))
                continue
            running_services = self._list_running_services(node.name) if goes_down and drains else []
            outcomes |= self.pool.run_on_each([node], drain_and_run if goes_down and drains else task, silence_s, stage)
            if outcomes[node.name].ok and goes_down:
                health_before = judge_cluster_health(self.inventory, reports)
                if problem := self._wait_for_return(node, health_before) or self._wait_for_services(
                    node.name, running_services
                ):
                    outcomes[node.name] = self.report_node_failure(node, ProvisionError(problem))
            if not outcomes[node.name].ok:
                failed_node = node.name
            reports = self.fetch_agent_reports()
        return outcomes

    def _list_running_services(self, node: str) -> list[str]:
        """Return the names of the services that run everywhere and are healthy on this node.

        The list is empty in maintenance, where they are the owner's business.
        """
        everywhere = {service.name for service in self.inventory.services if service.run is RunMode.EVERYWHERE}
        snapshot = self.try_snapshot(node) if everywhere and node not in self._unreachable_nodes else None
        if snapshot is None or build_agent_report(node, snapshot).maintained:
            return []
        return [view.name for view in snapshot.services if view.name in everywhere and node in view.runs_on]

    def _wait_for_services(self, node: str, services: Collection[str]) -> str:
        """Wait until the services are healthy on the node. Returns why one is not, or an empty string if all are."""
        if not services:
            return ""
        try:
            unhealthy = self.wait_until_healthy(node, services, patience_s=min(SERVICE_CHANGE_TIMEOUT_S, self._patience_s))
        except ControlError as error:
            return str(error)
        return next(
            (f"{name} has not recovered: {why}. See picluster services logs {name}" for name, why in unhealthy.items()), ""
        )

    def _explain_why_needed(self, reports: Mapping[str, AgentReport], node: Node) -> str:
        """Return why the node must not go down now, or an empty string if it may.

        If all voters are alive, the majority is no obstacle: a cluster of two voters could never lose one. A voter without
        an entry in `reports`, the agents' answers by node, counts as down.
        """
        if obstacle := explain_stranded_services(self.inventory, reports, node.name):
            return f"{obstacle}. End it first: picluster maintenance off"
        missing = [voter for voter in self.inventory.configuration.voters if voter not in reports]
        obstacle = explain_majority_loss(self.inventory, reports, [node.name]) if missing else ""
        return f"{obstacle}; bring back {' and '.join(missing)} first" if obstacle else ""

    def _wait_for_return(self, node: Node, before: ClusterHealth) -> str:
        """Wait until a majority hears the node again after its turn.

        Returns why that did not happen, or an empty string if it did or if no majority heard the node `before` either.
        """
        self._unreachable_nodes.discard(node.name)
        if node.name in before.unheard:
            return ""
        began_s = self.now_s()
        health = self.wait_until_well([node], _find_vacant_addresses(before), returning=True)
        if node.name not in health.unheard:
            return ""
        waited = f"after {self.now_s() - began_s:.0f} s"
        voters = self.inventory.configuration.voters
        missing = [
            voter
            for voter in voters
            if voter != node.name and (voter in self.silent_nodes or voter in self._unreachable_nodes)
        ]
        if not is_majority({*voters} - {*missing}, voters):
            names = " and ".join(missing)
            does = "does" if len(missing) == 1 else "do"
            node_state = f"its agent does not answer {waited}, and" if node.name in self.silent_nodes else "it is back, but"
            return f"{node_state} no majority is possible while {names} {does} not answer; bring back {names} first"
        return f"its agent cannot reach a majority {waited}; see picluster logs {node.name}"


def compute_voter_quarantine_s(inventory: Inventory) -> float:
    """Return how many seconds a restarted voter grants no lease for addresses with services that may not run twice.

    It may have granted them before. If the next voter restarted meanwhile, their holder could lose its majority.
    """
    has_service = any(floating.once for floating in inventory.configuration.addresses)
    return grant_length_ns(longest_lease_ms(inventory.configuration) * NS_PER_MS) / 1e9 if has_service else 0.0


class CanReload(CommandRequest[bool]):
    """Ask systemd whether a unit reloads without a restart."""

    timeout_s = ANSWER_S
    unit: str

    def command(self) -> str:
        return f"systemctl show --property=CanReload -- {shlex.quote(self.unit)}"

    def read(self, reply: Reply) -> bool:
        """Return True unless systemd has answered that the unit cannot reload."""
        return "CanReload=no" not in reply.lines


def _get_agent_uptime_s(status: AgentStatus | None) -> float:
    """Return how many seconds the agent with this status has been running; 0 if that is unknown."""
    uptimes_s = [node.uptime_s for node in status.cluster.nodes if node.name == status.node] if status else []
    return next(filter(None, uptimes_s), 0.0)


def _find_vacant_addresses(health: ClusterHealth) -> frozenset[str]:
    return frozenset(address for address, holder in health.holders.items() if holder is None)


def _find_takeover_obstacles(status: AgentStatus, inventory: Inventory, going: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the name of each service with copied data that runs on the agent's node, and why its successor could not run it.

    The reason is empty if the successor could. Nodes in `going` are about to go down, and cannot take over.
    """
    cluster = status.cluster
    running = {service.name for service in cluster.services if status.node in service.active_on and not service.stopped}
    successors = {floating.name: floating.successors for floating in cluster.addresses}
    for service in inventory.services:
        if service.moving_volumes and service.name in running and service.address in successors:
            successor = next(iter(successors[service.address]), None)
            has_successor = successor is not None and successor not in going and not service.describe_missing_data(successor)
            no_successor = f"no other node with a copy can take over {service.name}"
            yield service.name, describe_refusal(cluster, service.address, str(successor)) if has_successor else no_successor
