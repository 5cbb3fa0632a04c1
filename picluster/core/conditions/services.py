"""The conditions of services. The parts of an app share them, under the app's name."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from picluster.core.app_marks import advise_on_absence, describe_absence
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.fitness import list_doubts
from picluster.core.conditions.judgements import REASONS, judge_reasons, make_condition, pick_worst
from picluster.core.conditions.older_copies import ACCEPT_COMMAND, find_older_copy
from picluster.core.conditions.reasons import Code, Reason, describe_reasons
from picluster.core.conditions.rehearsals import Proof, judge_takeover_rehearsal
from picluster.core.conditions.service_health import is_well
from picluster.core.conditions.sites import EVERY_SITE
from picluster.core.conditions.successors import (
    LAST_MAJORITY,
    Succession,
    predict_address_succession,
    predict_service_succession,
)
from picluster.core.conditions.volume_status import advise_on_space
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.measures import MEGABYTE
from picluster.core.model.events import Severity
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Rehearsal, RunMode
from picluster.core.model.snapshot import (
    CHANGING_STATES,
    Availability,
    BackupState,
    ClusterSnapshot,
    NodeState,
    ServiceNodeView,
    ServiceView,
)
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.core.texts.exits import describe_last_exit
from picluster.core.texts.services import describe_down_sites, describe_place, describe_stop, describe_takeover

INFO, WARNING, BAD = Severity
RECOVER_COMMAND = "picluster recover"
UP_COMMAND = "picluster up"
MEMORY_ADVICE = "Lower-priority apps would have to wait. Move an app to another Pi, or use a Pi with more memory"
FIXES = {
    Code.DATA_LOST: ("To see what is left", RECOVER_COMMAND),
    Code.NEWEST_DATA_LOST: ("To see what is left", RECOVER_COMMAND),
    Code.DATA_MISSING: ("To see what is left", RECOVER_COMMAND),
    Code.DATA_FOREIGN: ("To choose its data", RECOVER_COMMAND),
    Code.RESTORE_AWAITED: ("To finish it", RECOVER_COMMAND),
    Code.UNTRIED: ("Run picluster up with the newest inventory. To start it anyway", "picluster services accept {whole}"),
    Code.RESTORE_UNFINISHED: ("To finish it", "picluster restore {whole}"),
    Code.REFILL_UNFINISHED: ("Move it to the node that was interrupted, or run", "picluster restore {whole}"),
    Code.OUTDATED: ("To bring it up to date", UP_COMMAND),
    Code.NO_IMAGE: ("", ""),
    Code.NO_EXECUTOR: ("To find out why", "picluster doctor"),
    Code.PORTS_LEFT: ("For details", "picluster doctor"),
    Code.NO_SHARE: ("Check that its server is on, and that /etc/fstab on that Pi has a line for it", ""),
    Code.SHARE_SILENT: ("Check that the server is on and connected", ""),
    Code.CARD_FULL: ("Delete files on that card", ""),
    Code.RUN_FULL: ("Delete files in /run on that Pi, or reboot it", ""),
    Code.PORT_TAKEN: (
        "Choose another port, or stop that program (see sudo ss -tulpn on that Pi) and run",
        "picluster restart {part}",
    ),
    Code.CARD_DAMAGED: ("", ""),
    Code.UNREACHABLE: ("For details", "picluster doctor"),
    Code.ACCESS_RULES_UNCONFIRMED: ("To bring it up to date", UP_COMMAND),
    Code.LAYER_SUSPECTED: (
        "See its log with picluster logs {container}. To set those files aside and start without them",
        "picluster up --force-recreate {container}",
    ),
    Code.FRESH_LAYER: (
        "To restore them, or with --delete to discard them",
        "picluster services kept --restore {id}",
    ),
    Code.LAYER_NOT_KEPT: ('To reset them at each start, set disposable = ["/"] in [apps.{whole}]', ""),
    Code.TRIAL_NOT_COPIED: ("They are copied when the new version has passed", ""),
    Code.LAYER_SKIPPED: (
        "To try them again, run picluster restart {part}. To set them aside",
        "picluster up --force-recreate {part}",
    ),
    Code.DAMAGE_FOUND: ("Replace that card or disk soon", ""),
}
"""The advice and command for each reason why a service is unhealthy. All other reasons point to the service's log."""
SEE_LOG_FIX = ("See its log", "picluster services logs {part}")
LAYER_FIX = ("If a leftover file is the cause, run picluster up --force-recreate {container}. See its log", SEE_LOG_FIX[1])
LAYER_SYMPTOMS = (Code.ENDED, Code.KEEPS_CRASHING, Code.CHECK_FAILED, Code.PORT_SILENT)
"""A broken layer may be their cause. A container with a supervisor, such as s6, keeps running without an answer."""
NODE_FAULTS = (Code.PORT_TAKEN, Code.RUN_FULL, Code.CARD_FULL)
"""These explain a failed start, so that no layer is suspected."""
COPY_CODES = (Code.ONE_COPY, Code.COPY_UNDER_WAY)
SPACE_CODES = (Code.VOLUME_LOW, Code.VOLUME_FULL, Code.LAYER_LARGE)
SEPARATELY_REPORTED_CODES = (*COPY_CODES, *SPACE_CODES, Code.OUTDATED)
"""Reasons of a running service that have a condition of their own."""
ABSENT_STATES = (NodeState.SILENT, NodeState.LEFT)


def list_service_conditions(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield everything that is wrong with the cluster's services, including missing successors and their lack of memory.

    Equal conditions of an app's parts are merged. That a part is starting or stopping is left out while its app is down.
    """
    conditions_by_key: dict[object, list[Condition]] = {}
    for service in snapshot.services:
        for condition in (
            *_check_state(service, snapshot),
            *_check_crash(service),
            *_check_sites(service, snapshot),
            *_check_running_service(service, snapshot),
            *_check_backup(service),
            *_check_rehearsals(service),
        ):
            conditions_by_key.setdefault(condition.key, []).append(replace(condition, services=(service.name,)))
    down_apps = {parts[0].subject for parts in conditions_by_key.values() if parts[0].kind is ConditionKind.SERVICE_DOWN}
    for parts in conditions_by_key.values():
        if parts[0].kind is not ConditionKind.SERVICE_CHANGING or parts[0].subject not in down_apps:
            yield _merge_conditions(parts)
    yield from _check_successors(snapshot)
    for shortage in _find_memory_shortages(snapshot):
        advice = MEMORY_ADVICE
        names = shortage.names
        services = tuple(view.name for view in shortage.services)
        nodes = (shortage.successor,)
        yield make_condition(ConditionKind.SUCCESSOR_MEMORY, names[0], str(shortage), advice, services=services, nodes=nodes)


def find_service_failure(service: ServiceView, snapshot: ClusterSnapshot) -> Condition | None:
    """Return the condition that says why the service does not run on all nodes on which it should, or None if it does."""
    subject = service.app_name
    text = f"{service.name} {describe_place(service)}"
    match snapshot.availability_of(service):
        case Availability.FULL:
            return None
        case Availability.STOPPED if service.absence:
            text = f"{subject} {describe_absence(service.absence)}"
            return make_condition(ConditionKind.SERVICE_STOPPED, subject, text, *advise_on_absence(service.absence))
        case Availability.STOPPED if service.stopped_for:
            return make_condition(ConditionKind.SERVICE_STOPPED, subject, f"{service.name} {describe_stop(service)}")
        case Availability.STOPPED:
            command = f"picluster services start {service.name}"
            return make_condition(
                ConditionKind.SERVICE_STOPPED,
                subject,
                f"{service.name} was stopped by hand",
                "To start it",
                command,
            )
        case Availability.SIDE_PART_DOWN:
            idle_reports = [report for report in service.nodes if report.state.is_trouble or report.state in CHANGING_STATES]
            return _build_condition(
                ConditionKind.SERVICE_DEGRADED, service, f"{text}. {subject} runs without it", idle_reports
            )
        case Availability.DOWN:
            return _explain_outage(service, snapshot, text)
        case Availability.UNHEALTHY_ON_HOLDER:
            return _build_condition(ConditionKind.SERVICE_DEGRADED, service, text, service.unhealthy_reports, is_severe=True)
        case Availability.UNHEALTHY_ELSEWHERE:
            return _build_condition(ConditionKind.SERVICE_DEGRADED, service, text, service.unhealthy_reports)


def judge_service_severity(service: ServiceView, snapshot: ClusterSnapshot) -> Severity:
    if is_well(service):
        return WARNING if service.recent_crash else INFO
    if service.down_sites:
        return BAD
    condition = find_service_failure(service, snapshot)
    return pick_worst(condition.severity if condition else WARNING, judge_reasons(service.running_reasons).severity)


def _check_state(service: ServiceView, snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield the service's failure, if any, and conditions for nodes that are not ready for it or have missed an update. For
    a stopped service, yield only that it is stopped."""
    yield from filter(None, [find_service_failure(service, snapshot)])
    if service.stopped:
        return
    subject = service.app_name
    floating = snapshot.find_address(service.address)
    absent_reports = service.absent_reports
    reports = {report.node: report for report in service.nodes}
    for name in floating.candidates if floating else [node.name for node in snapshot.nodes]:
        report = reports.get(name)
        if report is None:
            yield make_condition(
                ConditionKind.NODE_NOT_READY, subject, f"{name} does not report {service.name}", nodes=(name,)
            )
        elif (not report.state.can_run or report in absent_reports or list_doubts(service, name)) and not report.find_reason(
            Code.DATA_ONLY_ON
        ):
            yield _build_condition(ConditionKind.NODE_NOT_READY, service, f"{service.name}: {report}", [report])
    if outdated := service.outdated_reports:
        yield _build_condition(ConditionKind.OUTDATED, service, f"{subject}: {'; '.join(map(str, outdated))}", outdated)


def _check_crash(service: ServiceView) -> Iterator[Condition]:
    if ending := service.recent_crash:
        text = f"{service.name} {describe_last_exit(ending, service.restarts)}"
        fix = advise_on_exit(service)
        yield make_condition(
            ConditionKind.SERVICE_CRASHED, service.app_name, text, *fix, since_s=ending.ago_s, nodes=(ending.node,)
        )


def advise_on_exit(service: ServiceView) -> tuple[str, str]:
    return "See its last lines", f"picluster logs {service.name} --previous"


def _check_sites(service: ServiceView, snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a condition if a site of the service is down. If the service is down too, that explains it."""
    if not service.down_sites:
        return
    reverse_proxy = next(
        (view for view in snapshot.services if any(node.find_reason(Code.SITE_DOWN) for node in view.nodes)), service
    )
    floating = snapshot.find_address(reverse_proxy.address)
    holder = (floating.holder if floating else None) or "its Pi"
    own_report = reverse_proxy.report_of(holder)
    failure = find_service_failure(service, snapshot)
    if EVERY_SITE in service.down_sites:
        text = f"Every site is down: the reverse proxy on {holder} does not answer"
    else:
        text = f"{describe_down_sites(service)}: the reverse proxy on {holder} reaches no instance of {service.name}"
    if own_report and own_report.find_reason(Code.OUTDATED):
        fix = ("That proxy has missed an update. Run", UP_COMMAND)
    else:
        fix = choose_fix(failure.reasons if failure else (), service)
    is_explained = snapshot.availability_of(service) is Availability.DOWN
    yield make_condition(ConditionKind.SITE_DOWN, service.app_name, text, *fix, nodes=(holder,), explained=is_explained)


def _explain_outage(service: ServiceView, snapshot: ClusterSnapshot, text: str) -> Condition:
    """Return the condition of a service that runs nowhere: either it is starting or stopping, or it is down and needs a
    fix."""
    floating = snapshot.find_address(service.address)
    reports = service.nodes
    changing_reports = [report for report in reports if report.state in CHANGING_STATES]
    troubled_reports = [report for report in reports if report.state.is_trouble]
    if changing_reports and not any(floating and report.node == floating.holder for report in troubled_reports):
        return _build_condition(ConditionKind.SERVICE_CHANGING, service, text, changing_reports, fix=("", ""))
    condition = _build_condition(ConditionKind.SERVICE_DOWN, service, text, troubled_reports or reports)
    absent_nodes = [
        node.name
        for node in snapshot.nodes
        if node.state in ABSENT_STATES and (not floating or node.name in floating.candidates)
    ]
    reports_without_data = [
        report for report in reports if report.find_reason(Code.DATA_ELSEWHERE, Code.DATA_ONLY_ON, Code.DATA_WAITS)
    ]
    if older_copy := find_older_copy(snapshot, service):
        condition = replace(condition, advice=older_copy.advice, command=f"{ACCEPT_COMMAND} {service.app_name}")
    elif absent_nodes and reports and len(reports_without_data) == len(reports):
        condition = replace(
            condition,
            advice=f"If {join_with_and(absent_nodes)} {'is' if len(absent_nodes) == 1 else 'are'} permanently lost",
            command=RECOVER_COMMAND,
        )
    if floating is not None and floating.holder is None and not condition.reasons:
        text = f"{service.app_name} is down: no node holds {floating.address}"
        condition = replace(condition, text=text, advice="", command="")
    return replace(condition, explained=floating is not None and not snapshot.quorum.is_held)


def _build_condition(
    kind: ConditionKind,
    service: ServiceView,
    text: str,
    reports: Sequence[ServiceNodeView],
    fix: tuple[str, str] | None = None,
    *,
    is_severe: bool = False,
) -> Condition:
    """Build a condition of the service from these nodes' reports. Without `fix`, their reasons choose advice and
    command."""
    reasons = tuple(dict.fromkeys(reason for report in reports for reason in report.reasons))
    since_s = min((report.for_s for report in reports), default=None)
    nodes = tuple(report.node for report in reports)
    advice, command = fix or choose_fix(reasons, service)
    return make_condition(
        kind, service.app_name, text, advice, command, reasons=reasons, is_severe=is_severe, since_s=since_s, nodes=nodes
    )


def choose_fix(reasons: Sequence[Reason], service: ServiceView) -> tuple[str, str]:
    """Return advice and command for the first reason that has a fix, or else those for reading the service's log."""
    if any(reason.code in NODE_FAULTS for reason in reasons):
        reasons = [reason for reason in reasons if reason.code not in (Code.LAYER_SUSPECTED, Code.LAYER_SKIPPED)]
    reason = next((reason for reason in reasons if reason.code in FIXES), None)
    may_be_layer = service.app and any(cause.code in LAYER_SYMPTOMS for cause in reasons)
    advice, command = FIXES[reason.code] if reason else LAYER_FIX if may_be_layer else SEE_LOG_FIX
    app = service.app_name
    container = f"{app}/{service.name.removeprefix(f'{app}-')}" if service.app else service.name
    names = {"whole": app, "part": service.name, "container": container, "id": reason.value(1) if reason else ""}
    return advice.format_map(names), command.format_map(names)


def _check_running_service(service: ServiceView, snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield the conditions of a service that runs: only one copy of its data, low space in a volume, and other warnings."""
    subject = service.app_name
    reasons = [reason for reason in service.running_reasons if REASONS[reason.code].severity is not INFO]
    build = partial(make_condition, nodes=service.runs_on)
    if copy_reasons := tuple(cause for cause in reasons if cause.code in COPY_CODES):
        explained = copy_reasons[0] in predict_service_succession(snapshot, service).reasons
        yield build(
            ConditionKind.ONE_COPY,
            subject,
            f"{subject}: {describe_reasons(copy_reasons)}",
            reasons=copy_reasons,
            explained=explained,
        )
    for volume in dict.fromkeys(cause.value() for cause in reasons if cause.code in SPACE_CODES):
        causes = tuple(cause for cause in reasons if cause.code in SPACE_CODES and cause.value() == volume)
        section = "apps" if volume == service.app else "volumes"
        fix = advise_on_space(causes[-1], f"{section}.{volume}")  # a large layer is named last, and is the cause
        yield build(ConditionKind.VOLUME_SPACE, volume, f"{subject}: {describe_reasons(causes)}", *fix, reasons=causes)
    if other_reasons := tuple(cause for cause in reasons if cause.code not in SEPARATELY_REPORTED_CODES):
        fix = ("", "") if all(cause.code is Code.HANDOVER for cause in other_reasons) else choose_fix(other_reasons, service)
        yield build(
            ConditionKind.SERVICE_WARNING,
            subject,
            f"{subject}: {describe_reasons(other_reasons)}",
            *fix,
            reasons=other_reasons,
        )


def advise_on_failed_rehearsal(service: ServiceView, rehearsal: Rehearsal) -> tuple[str, str]:
    """Return advice on a failed rehearsal, and the command that repeats the rehearsal."""
    return (
        f"{rehearsal.cure}. Then" if rehearsal.cure else f"Fix that on {rehearsal.node}. To try again and see the app's log",
        f"picluster services rehearse {service.app_name}",
    )


def _check_rehearsals(service: ServiceView) -> Iterator[Condition]:
    """Yield a warning for each node that does not run the service and has a confirmed failure in rehearsing it. Yield
    nothing for a stopped service."""
    subject = service.app_name
    idle_nodes = {report.node for report in service.nodes if report.node not in service.active_on}
    for rehearsal in () if service.stopped else service.rehearsals:
        if (
            rehearsal.node in idle_nodes
            and (verdict := judge_takeover_rehearsal(service, rehearsal.node))
            and verdict.proof is Proof.FAILED
        ):
            text = f"{subject}: {verdict.text}"
            fix = advise_on_failed_rehearsal(service, rehearsal)
            yield make_condition(
                ConditionKind.REHEARSAL_FAILED, subject, text, *fix, since_s=rehearsal.since_s, nodes=(rehearsal.node,)
            )


def _check_backup(service: ServiceView) -> Iterator[Condition]:
    """Yield conditions if the service's backup is out of reach, has failed, is old or was never made."""
    name = service.app_name
    data = service.data
    if data is None:
        return
    build = partial(make_condition, subject=name, command=f"picluster backup {name}")
    if data.absent_repository:
        text = f"The backups are unreachable because they are on {data.absent_repository}"
        yield make_condition(
            ConditionKind.BACKUP_UNREACHABLE,
            data.absent_repository,
            text,
            "Add a second destination with `also` in [backup]",
        )
    if data.backup is BackupState.FAILED:
        yield build(ConditionKind.BACKUP_FAILED, text=f"{name}: its last backup failed", advice="To see why")
    elif data.backup is BackupState.OLD:
        text = f"{name}: its last backup is {format_duration(data.backup_age_s or 0)} old"
        yield build(ConditionKind.BACKUP_OLD, text=text, advice="To make one", since_s=data.backup_age_s)
    elif data.backup is BackupState.NEVER:
        yield build(ConditionKind.BACKUP_MISSING, text=f"{name} has no backup yet", advice="To make one")


def _check_successors(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a warning for each app, and each address without a service, that no node would take over, or whose successor
    is doubted.

    If the majority would be lost, that concerns everything, and the missing voter's condition explains it.
    """
    used_addresses = {service.address for service in snapshot.services}
    takeovers: list[tuple[str, tuple[str, ...], Succession]]
    takeovers = [
        (service.app_name, (service.name,), predict_service_succession(snapshot, service)) for service in snapshot.services
    ]
    takeovers += [
        (view.name, (), predict_address_succession(snapshot, view))
        for view in snapshot.addresses
        if view.name not in used_addresses
    ]
    conditions_by_key: dict[object, list[Condition]] = {}
    for name, services, takeover in takeovers:
        if takeover.hindrance:
            text = f"{name} cannot fail over: {takeover.hindrance}"
            explained = LAST_MAJORITY in takeover.reasons or bool(takeover.verdict)
            advice = FIXES[Code.NO_SHARE][0] if any(cause.code is Code.NO_SHARE for cause in takeover.reasons) else ""
            condition = make_condition(
                ConditionKind.NO_SUCCESSOR, name, text, advice, reasons=takeover.reasons, explained=explained
            )
        elif takeover.doubts:
            text = f"{name}: {describe_takeover(takeover)}"
            fix = FIXES.get(takeover.doubts[0].code, ("", ""))
            condition = make_condition(
                ConditionKind.SUCCESSOR_DOUBTED, name, text, *fix, reasons=takeover.doubts, nodes=(takeover.successor,)
            )
        else:
            continue
        conditions_by_key.setdefault(condition.key, []).append(replace(condition, services=services))
    yield from map(_merge_conditions, conditions_by_key.values())


@frozen_dataclass
class MemoryShortage:
    """A successor's lack of memory for all the services that would move to it at once from one node."""

    holder: str
    successor: str
    services: tuple[ServiceView, ...]
    free_mb: int

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the apps and lone services that would move, those with the most memory first."""
        by_size = sorted(self.services, key=lambda service: -(service.memory_mb or 0))
        return tuple(dict.fromkeys(service.app_name for service in by_size))

    @property
    def needed_mb(self) -> int:
        """The memory that all the moving services use together."""
        return sum(service.memory_mb or 0 for service in self.services)

    def __str__(self) -> str:
        needed = format_size(self.needed_mb * MEGABYTE)
        free = format_size(self.free_mb * MEGABYTE)
        need = f"{self.successor} needs {needed} of memory for {join_with_and(self.names)}"
        return f"If {self.holder} fails, {need}, but has {free} free"


def _find_memory_shortages(snapshot: ClusterSnapshot) -> Iterator[MemoryShortage]:
    """Yield each case in which a node has too little free memory for the services that it would take over from another."""
    services_by_move: dict[tuple[str, str], list[ServiceView]] = {}
    for service in snapshot.services:
        if service.memory_mb and service.run is RunMode.ONCE and len(service.runs_on) == 1:
            services_by_move.setdefault(
                (service.runs_on[0], predict_service_succession(snapshot, service).successor), []
            ).append(service)
    free_mb = {node.name: node.free_memory_mb for node in snapshot.nodes if node.free_memory_mb is not None}
    for (holder, successor), services in services_by_move.items():
        shortage = MemoryShortage(holder, successor, tuple(services), free_mb.get(successor, 0))
        if successor in free_mb and shortage.needed_mb > shortage.free_mb:
            yield shortage


def _merge_conditions(parts: Sequence[Condition]) -> Condition:
    """Merge the conditions of an app's parts into one.

    The fix is that of the worst part; among equals, of one that has a reason, since the others may only wait for it. They
    may also crash without a part that a fault of its node keeps from starting.
    """

    def rank(part: Condition) -> tuple[bool, ...]:
        has_older_copy = part.command.startswith(ACCEPT_COMMAND)
        return part.severity is not BAD, not has_older_copy, not part.reasons, not part.find_reason(*NODE_FAULTS)

    worst = min(parts, key=rank)
    texts = dict.fromkeys(part.text for part in (worst, *parts) if part is worst or part.reasons or not worst.reasons)
    return replace(
        worst,
        text="; ".join(texts),
        reasons=tuple(dict.fromkeys(reason for part in parts for reason in part.reasons)),
        services=tuple(name for part in parts for name in part.services),
        nodes=tuple(dict.fromkeys(node for part in parts for node in part.nodes)),
    )
