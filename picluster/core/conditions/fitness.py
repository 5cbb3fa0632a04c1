"""Whether a node could run a service if it got the service's address, by that node's own report."""

from __future__ import annotations

import enum

from picluster.core.conditions.judgements import REASONS, Effect
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ServiceView


class ServiceFitness(enum.Enum):
    """How ready a node is to run a service.

    Work that nobody waits for, such as a rehearsal or a move for balance, goes only to a node that is `READY`.
    """

    READY = enum.auto()
    DOUBTED = enum.auto()
    """The service would be started there, but may fail."""
    BUSY = enum.auto()
    """The service is single-instance, and still has processes there."""
    CHANGING = enum.auto()
    """The service runs everywhere, and starts or stops there."""
    OUTDATED = enum.auto()
    NEEDS_DATA = enum.auto()
    """The node's copy of the data is old. A planned move sends the data first."""
    UNREPORTED = enum.auto()
    UNABLE = enum.auto()

    @property
    def allows_takeover(self) -> bool:
        """Tell whether the service would, or at least may, answer there if its present node died now."""
        return self in (ServiceFitness.READY, ServiceFitness.DOUBTED, ServiceFitness.BUSY)

    @property
    def allows_move(self) -> bool:
        """Tell whether the owner may move the address there without `--force`."""
        return self is not ServiceFitness.UNABLE


def judge_fitness(service: ServiceView, node: str) -> ServiceFitness:
    """Return how ready the node is to run the service, judged by the node's own report."""
    report = service.report_of(node)
    if report is None:
        return ServiceFitness.UNREPORTED
    if not report.state.can_run:
        return ServiceFitness.NEEDS_DATA if report.find_reason(Code.DATA_ELSEWHERE) else ServiceFitness.UNABLE
    is_stopped = report.state is ServiceState.STOPPED
    if service.run is RunMode.EVERYWHERE and is_stopped:  # a takeover does not start such a service
        return ServiceFitness.UNABLE
    if report.find_reason(Code.OUTDATED):
        return ServiceFitness.OUTDATED
    if service.run is RunMode.EVERYWHERE:
        return ServiceFitness.READY if report.state is ServiceState.RUNNING else ServiceFitness.CHANGING
    if list_doubts(service, node):
        return ServiceFitness.DOUBTED
    return ServiceFitness.READY if is_stopped and not report.find_reason(Code.PAUSED) else ServiceFitness.BUSY


def list_doubts(service: ServiceView, node: str) -> tuple[Reason, ...]:
    """Return why the service may fail on a node where it is stopped, and could start."""
    report = service.report_of(node)
    reasons = report.reasons if report and report.state is ServiceState.STOPPED else ()
    return tuple(reason for reason in reasons if Effect.DOUBT in REASONS[reason.code].effects)
