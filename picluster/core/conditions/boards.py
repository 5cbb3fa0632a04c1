"""The conditions of boards: their sensor readings, the app that keeps one busy, and the failed parts of their companions."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.judgements import make_condition
from picluster.core.conditions.reasons import Code, Reason, describe_reasons, make_reason
from picluster.core.frozen import replace
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.usage import describe_cpu, format_memory
from picluster.core.vitals import Rating, judge, thresholds, troubles

CPU_READINGS = frozenset({thresholds.LOAD.name, thresholds.PROCESSOR_PRESSURE.name, thresholds.TEMPERATURE.name})
MEMORY_READINGS = frozenset({thresholds.MEMORY.name, thresholds.MEMORY_PRESSURE.name, thresholds.SWAP.name})
LEAST_CPU_PERCENT = 25
LEAST_MEMORY_MB = 100
"""An app that uses less is not named, since the cause is more likely another program."""
NUMBER = re.compile(r"\d+(?:\.\d+)?")


class HeavyApp(NamedTuple):
    name: str
    amount: str


def find_heavy_apps(snapshot: ClusterSnapshot, node: str, readings: Collection[str]) -> Iterator[HeavyApp]:
    """Yield the app that uses most of the node's processor, and of its memory, if the named readings are about these."""
    cpu_percents: dict[str, float] = {}
    memory_mb = Counter[str]()
    for service in snapshot.services:
        if report := service.report_of(node):
            cpu_percents[service.app_name] = cpu_percents.get(service.app_name, 0) + (report.cpu_percent or 0)
            memory_mb[service.app_name] += report.memory_mb or 0
    busiest = max(cpu_percents, key=cpu_percents.__getitem__, default="")
    if busiest and cpu_percents[busiest] >= LEAST_CPU_PERCENT and not CPU_READINGS.isdisjoint(readings):
        yield HeavyApp(busiest, describe_cpu(cpu_percents[busiest]))
    for largest, used_mb in memory_mb.most_common(1):
        if used_mb >= LEAST_MEMORY_MB and not MEMORY_READINGS.isdisjoint(readings):
            yield HeavyApp(largest, format_memory(used_mb))


def _name_heavy_apps(snapshot: ClusterSnapshot, nodes: Sequence[str], reasons: Iterable[Reason]) -> str:
    """Return the end of a warning about these nodes, such as `; wiki uses 98 % CPU`."""
    readings = [reason.value() for reason in reasons]
    return "".join(
        f"; {app.name} uses {app.amount}{f' on {node}' if nodes[1:] else ''}"
        for node in nodes
        for app in find_heavy_apps(snapshot, node, readings)
    )


def list_board_conditions(node: NodeView, snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a condition for each bad sensor reading of the node, one for all warnings, since a busy board has several, and
    one for each failed part of its companion."""
    causes_by_reading = {
        reading: make_reason(Code.READING, reading.name, reading.value)
        for reading in troubles(judge(node.vitals, snapshot.slack_ms))
    }
    build = partial(make_condition, ConditionKind.BOARD, node.name, nodes=(node.name,))
    name_apps = partial(_name_heavy_apps, snapshot, [node.name])
    for reading, cause in causes_by_reading.items():
        if reading.verdict is Rating.BAD:
            yield build(f"{node.name} {cause} ({reading.reason}){name_apps([cause])}", reasons=(cause,), is_severe=True)
    if warnings := tuple(cause for reading, cause in causes_by_reading.items() if reading.verdict is not Rating.BAD):
        yield build(f"{node.name} {describe_reasons(warnings)}{name_apps(warnings)}", reasons=warnings)
    for failure in node.failed_parts:
        yield make_condition(ConditionKind.PART_FAILED, node.name, f"{node.name}: {failure}", nodes=(node.name,))


def merge_board_warnings(conditions: Iterable[Condition], snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield the conditions, with one for all boards whose warnings differ only in their numbers."""
    groups: dict[object, list[Condition]] = {}
    for index, condition in enumerate(conditions):
        is_warning = condition.kind is ConditionKind.BOARD and condition.severity is Severity.WARNING
        key = tuple((reason.value(), NUMBER.sub("", reason.value(1), 1)) for reason in condition.reasons)
        groups.setdefault(key if is_warning else index, []).append(condition)
    for first, *others in groups.values():
        if not others:
            yield first
            continue
        nodes = tuple(condition.subject for condition in (first, *others))
        reasons = tuple(map(_merge_readings, zip(*(condition.reasons for condition in (first, *others)), strict=True)))
        text = f"{join_with_and(nodes)} {describe_reasons(reasons)}{_name_heavy_apps(snapshot, nodes, reasons)}"
        yield replace(first, subject="", text=text, reasons=reasons, nodes=nodes)


def _merge_readings(readings: Sequence[Reason]) -> Reason:
    """Return one reading with the range of the values, such as `210 to 250 % of its cores`."""
    numbers = sorted({match[0] for reading in readings if (match := NUMBER.search(reading.value(1)))}, key=float)
    if not numbers[1:]:
        return readings[0]
    value = NUMBER.sub(f"{numbers[0]} to {numbers[-1]}", readings[0].value(1), 1)
    return make_reason(Code.READING, readings[0].value(), value)
