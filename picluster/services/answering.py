"""Waits until all services answer, and tells why one does not, with the last lines that its program wrote."""

from __future__ import annotations

import math
import shlex
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from picluster.agent.clients.agents import FAILED_S
from picluster.agent.clients.waiting import Wait
from picluster.core.conditions.cluster import failure_of
from picluster.core.conditions.condition import Condition
from picluster.core.conditions.reasons import FOR_THE_OWNER, LASTING, Code
from picluster.core.conditions.services import LOG
from picluster.core.console.log_lines import plain_line
from picluster.core.model.services import Run, Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.services import told_place
from picluster.provision.nodes.privileges import READS_JOURNAL, run_with_rights
from picluster.provision.nodes.shell import Shell
from picluster.services.program_log import SEARCHED_LINES, program_lines

ABSENT_S = 30.0
"""How long a service may start nowhere: its address has to find a node, and the copies of its data are checked."""
JOINING_S = 10.0
"""How long a new executor may take to report a service. Until then its node could not take the service over."""
MARGIN_S = 30.0
JOURNAL_S = 30.0


@dataclass(frozen=True, slots=True)
class Silent:
    """A service that does not answer."""

    service: Service
    text: str
    node: str
    """Where it was tried last; empty: nowhere."""


def until_all_answer(
    services: Sequence[Service],
    snapshot: Callable[[], ClusterSnapshot | None],
    report: Callable[[str], None],
    pause: Callable[[float], None],
    now_s: Callable[[], float],
) -> list[Silent]:
    """The services that do not answer in the end. Those that a user has stopped or maintains do not count."""
    busy_s = {service.name: 0.0 for service in services}
    """When each was last seen to start or stop."""
    longest_s = sum(service.patience_s + service.stop_s for service in services) * 2 + MARGIN_S
    wait = Wait(math.inf, pause, now_s)
    silent: list[Silent] = []
    for _ in wait:
        cluster, waiting = snapshot(), []
        given_up, silent = {found.service.name for found in silent}, []
        views = {view.name: view for view in cluster.services} if cluster else {}
        maintained = {node.name for node in cluster.nodes if node.maintenance_s is not None} if cluster else set()
        for service in services:
            view = views.get(service.name, ServiceView(service.name, service.unit, service.run, service.address))
            if view.stopped or any(there.node in maintained for there in view.nodes):
                continue
            if _answers(view):
                if wait.waited_s < JOINING_S and any(there.because(Code.NO_EXECUTOR) for there in view.nodes):
                    waiting.append(service.name)
                continue
            states = {there.state for there in view.nodes}
            is_blocked = not given_up.isdisjoint(service.after)
            is_blocked |= bool(view.nodes) and all(there.because(*LASTING, *FOR_THE_OWNER) for there in view.nodes)
            if states & {ServiceState.STARTING, ServiceState.STOPPING} and not is_blocked:
                busy_s[service.name] = wait.waited_s
            is_hopeless = bool(view.nodes) and all(there.because(*LASTING) for there in view.nodes)
            patience_s = FAILED_S if is_blocked or is_hopeless or any(state.is_trouble for state in states) else ABSENT_S
            if wait.waited_s < min(busy_s[service.name] + patience_s, longest_s):
                waiting.append(service.name)
            else:
                silent.append(_silent(service, view, failure_of(cluster, service.name) if cluster else None))
        if not waiting:
            break
        report(f"waiting until {' and '.join(waiting)} {'answers' if len(waiting) == 1 else 'answer'}")
    return silent


def _answers(view: ServiceView) -> bool:
    """On all nodes on which it should and can."""
    fine = (ServiceState.RUNNING, ServiceState.MISSING)
    return bool(view.runs_on) and (view.run is Run.ONCE or all(there.state in fine for there in view.nodes))


def _silent(service: Service, view: ServiceView, failure: Condition | None) -> Silent:
    """The end of its log is shown anyway; any other cure is named."""
    tried = [there for there in view.nodes if there.state.is_trouble or there.state is ServiceState.STARTING]
    last = min(tried, key=lambda there: there.for_s, default=None)
    cure = f". {failure.cure}" if failure and failure.cure and failure.advice != LOG[0] else ""
    return Silent(service, f"{service.name} {told_place(view)}{cure}", last.node if last else "")


def last_lines(shell: Shell, unit: str) -> list[str]:
    """The end of the unit's journal on that node. Raises AccessError."""
    lines: list[str] = []
    options = f"--boot --all --lines={SEARCHED_LINES} --output=short-unix --no-hostname --no-pager --quiet"
    run_with_rights(
        shell, f"journalctl --unit={shlex.quote(unit)} {options}", lines.append, READS_JOURNAL, timeout_s=JOURNAL_S
    )
    return program_lines([plain_line(line) for line in lines])
