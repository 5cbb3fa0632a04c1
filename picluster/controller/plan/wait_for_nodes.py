"""Waits for nodes that are still missing or booting: tries each again and again until it is ready.

    absent      nothing answers at its address
    booting     it answers, but the login fails, or cloud-init is still at work: its first boot has not ended
    there       the controller's key is accepted, and the first boot has ended

No questions are asked meanwhile: cards that picluster wrote accept the controller's key, and have the host key that was
made for them. If a node would need a password, or shows another host key, its first boot may not have set the keys yet; so
it gets some time. Then it counts as there, and the next task asks the question, or fails with the reason.

A try is a login and one shell line. All missing nodes are tried in one round of a separate pool, so a silent node delays
the others by one connection timeout at most.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator, Sequence

from picluster.controller.plan.report import NodeReport, Report, State
from picluster.core.model.inventory import Node
from picluster.errors import AccessError, TrustError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.prompts import Watcher
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan

RETRY_INTERVAL_S = 2.0
TICK_S = 0.1
ANSWER_S = 60.0
"""How long a node may be silent when it is asked whether it has booted."""
GRACE_S = 90.0
"""How long a node may ask for a password, or show another host key, until that counts: a first boot sets the keys in
less."""
FIRST_BOOT = "test -e /run/cloud-init/enabled && ! test -e /run/cloud-init/result.json"
"""cloud-init was started in this boot, and has not written its result (cloud-init's documentation, "Reported status"); any
user may read that. `cloud-init status --wait` would keep the connection open, and takes seconds to start on a small Pi."""
STILL_BOOTING = "cloud-init is still running there"


class IsInFirstBoot(CommandRequest[bool]):
    """Ask a node whether cloud-init is still running."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        """Return the shell test that succeeds while cloud-init is running."""
        return FIRST_BOOT

    def read(self, reply: Reply) -> bool:
        """Return whether the node is still in its first boot."""
        return reply.code == 0


class NobodyAskedError(AccessError):
    """The login needs a person's answer."""


class NodeWaiter:
    """The watcher of the waiting pool: it shows no progress and asks no questions, but keeps the display moving."""

    def __init__(self, visible: Watcher) -> None:
        self._visible = visible

    def handle_progress(self, progress: Progress) -> None:
        """Ignore the progress of the login attempts. `NodeArrivals` shows their results."""

    def answer(self, question: str, *, secret: bool) -> str:  # noqa: ARG002  (a watcher's)
        """Raise NobodyAskedError instead of asking the user the login's question.

        `secret` is ignored.
        """
        raise NobodyAskedError(f"its login needs your input: {question.splitlines()[0].strip()}")

    def tick(self) -> None:
        """Let the visible progress display redraw itself."""
        self._visible.tick()


def mark_all_as_missing(nodes: Iterable[Node]) -> dict[str, str]:
    """Return the initial table of missing nodes, in which each has the reason that it was not tried yet."""
    return {node.name: "has not been tried yet" for node in nodes}


class NodeArrivals:
    """Finds out which of the expected nodes are ready. `pool` has a `NodeWaiter` as its watcher; `visible` shows the
    missing nodes.

    `missing` has the nodes that are not ready, with the reasons; other tasks can skip them meanwhile."""

    def __init__(
        self,
        pool: NodePool,
        nodes: Iterable[Node],
        missing: dict[str, str],
        visible: Watcher,
        pause: Callable[[float], None] = time.sleep,
        now_s: Callable[[], float] = time.monotonic,
    ) -> None:
        self._pool = pool
        self._visible = visible
        self._pause = pause
        self._now_s = now_s
        self._nodes = {node.name: node for node in nodes}
        self.missing = missing
        self._refused_since: dict[str, float] = {}

    def wait_for_nodes(self, timeout_s: float) -> Iterator[tuple[str, ...]]:
        """Yield the names of nodes that have become ready, in groups; ends when all are, or after so many seconds. The time
        that the caller spends on a group counts."""
        deadline_s = self._now_s() + timeout_s
        while True:
            ready_nodes = self._probe_missing_nodes()
            if ready_nodes:
                yield ready_nodes
            if not self.missing or self._now_s() >= deadline_s:
                return
            if not ready_nodes:
                self._sleep_and_redraw(min(RETRY_INTERVAL_S, deadline_s - self._now_s()))

    def _probe_missing_nodes(self) -> tuple[str, ...]:
        """Try each missing node once. Return those that are ready and remove them from `missing`; show why the others are
        not."""
        nodes = [self._nodes[name] for name in self.missing]
        outcomes = self._pool.run_on_each(nodes, _check_first_boot, ANSWER_S, quietly=True)
        ready_nodes = tuple(name for name, outcome in outcomes.items() if self._record_probe(name, outcome))
        for name in ready_nodes:
            del self.missing[name]
            self._pool.disconnect(name)
        for name, reason in self.missing.items():
            self._visible.handle_progress(Progress(name, ProgressKind.WAIT, f"waiting for it: {reason}"))
        return ready_nodes

    def _record_probe(self, name: str, outcome: Outcome[str]) -> bool:
        """Note in `missing` why the node is not ready, and return whether the wait for it is over.

        It is over once the node has booted, or has asked for a password or shown another host key for `GRACE_S`. Any other
        failure restarts that period. `outcome` has the probe's failure, or else what the node is still busy with, which is
        empty once it has booted.
        """
        failure = outcome.failure
        self.missing[name] = str(failure) if failure is not None else outcome.value or ""
        if failure is None:
            return not outcome.value
        if not isinstance(failure, NobodyAskedError | TrustError):
            self._refused_since.pop(name, None)
            return False
        return self._now_s() - self._refused_since.setdefault(name, self._now_s()) >= GRACE_S

    def _sleep_and_redraw(self, seconds: float) -> None:
        """Pause, and keep the display moving."""
        until_s = self._now_s() + seconds
        while (left_s := until_s - self._now_s()) > 0:
            self._visible.tick()
            self._pause(min(TICK_S, left_s))


def _check_first_boot(_node: Node, shell: Shell) -> str:
    """Return a message if cloud-init is still running on the node, or "" if the node is ready. Runs in the node's
    thread."""
    return STILL_BOOTING if send(shell, IsInFirstBoot()) else ""


# ── the combined result ─────────────────────────────────────────────────────────────────────────────────────────────────


def build_timeout_plan(node: str, reason: str, timeout_s: float) -> NodePlan:
    """Return a plan whose problem is that the node was not ready in time.

    `reason` says why it was not ready, and ends the message.
    """
    return NodePlan(node, problem=_describe_timeout(reason, timeout_s))


def build_timeout_report(node: str, reason: str, timeout_s: float) -> NodeReport:
    """Return the report of a node that has failed because it was not ready in time.

    `reason` says why it was not ready, and ends the message.
    """
    return NodeReport(node, State.FAILED, timeout_s, text=_describe_timeout(reason, timeout_s))


def _describe_timeout(reason: str, timeout_s: float) -> str:
    """Return the message for a node that was not ready in time."""
    return f"was not ready within {timeout_s:g} s: {reason}"


def merge_plans_and_reports(
    order: Sequence[str], plans: Iterable[NodePlan], reports: Iterable[Report], took_s: float
) -> tuple[Plan, Report]:
    """Merge the plans and reports of all groups, in that order of nodes. The cluster's health is that of the last report
    with one.

    Troubles, warnings, takeovers and unfinished edits come from that report and later ones, since those of earlier groups
    are outdated. The results of updates come from all reports, since a later look at the cluster does not find them again.
    `took_s` becomes the duration of the merged report.
    """
    all_reports = list(reports)
    by_name = {node.node: node for report in all_reports for node in report.nodes}
    planned = {plan.node: plan for plan in plans}
    last_checked = max((index for index, report in enumerate(all_reports) if report.standing is not None), default=0)
    current_reports = all_reports[last_checked:]
    failed_updates = tuple(dict.fromkeys(failure for report in all_reports for failure in report.failed_updates))
    troubles = [trouble for report in current_reports for trouble in report.troubles]
    nodes = tuple(by_name[name] for name in order if name in by_name)
    plan = Plan(tuple(planned[name] for name in order if name in planned))
    return plan, Report(
        nodes,
        took_s,
        standing=current_reports[0].standing if current_reports else None,
        troubles=tuple(dict.fromkeys((*failed_updates, *troubles))),
        updates=tuple(line for report in all_reports for line in report.updates),
        is_unfinished=any(report.is_unfinished for report in current_reports),
        takeovers=tuple(line for report in current_reports for line in report.takeovers),
        tried=tuple(row for report in current_reports for row in report.tried),
        untried=tuple(line for report in current_reports for line in report.untried),
        warnings=tuple(warning for report in current_reports for warning in report.warnings),
        failed_updates=failed_updates,
        fresh_nodes=current_reports[0].fresh_nodes if current_reports else (),
        page=current_reports[0].page if current_reports else "",
    )
