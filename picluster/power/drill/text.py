"""The texts and JSON of a drill: its plan, its timeline, its verdict, its entry in the history."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping

from picluster.core.model.services import Service
from picluster.power.drill.crash import CUT_DELAY_S
from picluster.power.drill.past_drills import Entry
from picluster.power.drill.records import POWER, DrillMeasurement, DrillPlan, NodeReturn
from picluster.power.drill.service_text import describe_past_service_outage

NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000
SIGNS = {True: "✓", False: "✗", None: "?"}


def describe_drill_plan(plan: DrillPlan, service: Service | None = None) -> list[str]:
    holder = plan.holder.name
    floating = plan.floating
    expected = f"an outage of at most {plan.longest_ms:.0f} ms is expected"
    consequence = "services are not stopped, and all connections to it are lost"
    if plan.outlet is None:
        method = f"{holder} reboots instantly, as if its plug were pulled: {consequence}"
    else:
        method = f"{holder} loses power for a few seconds, via {plan.outlet}: {consequence}"
    return [
        f"{floating.name} ({floating.address}) is held by {holder}; {' or '.join(plan.successors)} could take over",
        method,
        *([f"{' and '.join(plan.going_too)} on the same outlet will lose power too"] if plan.going_too else []),
        expected if service is None else f"the drill measures how long {service.app_name} is down",
        *(f"✗ {trouble}" for trouble in plan.troubles),
    ]


def drill_plan_as_json(plan: DrillPlan) -> dict[str, object]:
    """Return the plan of a drill as `--dry-run --json` prints it."""
    return {
        "address": plan.floating.name,
        "cut": plan.holder.name,
        "by": plan.by,
        "outlet": None if plan.outlet is None else str(plan.outlet),
        "going_too": list(plan.going_too),
        "heirs": list(plan.successors),
        "longest_ms": round(plan.longest_ms, 1),
        "troubles": list(plan.troubles),
    }


def describe_timeline(plan: DrillPlan, measurement: DrillMeasurement, *, with_length: bool = True) -> list[str]:
    """Return the timed lines of a drill from the command to the next answer, and the new holder.

    `with_length` is false if a service is timed, so that its outage is the only length shown.
    """
    moments = [(0, _describe_cut(plan))]
    outage = measurement.outage
    power_cut = measurement.dark
    if outage is not None:
        moments += [
            (outage.last_answer_ns - measurement.ordered_ns, "the last answer"),
            (outage.began_ns - measurement.ordered_ns, "the first request without an answer"),
        ]
        if outage.ended_ns is not None:
            request_counts = f"{outage.unanswered} requests lost at {measurement.requests_a_second:.0f} per second"
            text = f"the next answer: {outage.length_ms:.1f} ms without an answer, {request_counts}"
            text = text if with_length else "the next answer from the address"
            moments.append((outage.ended_ns - measurement.ordered_ns, text))
    if power_cut is not None:
        moments.append((power_cut.off_ns - measurement.ordered_ns, "the outlet reports that it is off"))
    # The outlet's report may come before or after the first unanswered request.
    lines = [_format_timeline_line(passed_ns, text) for passed_ns, text in sorted(moments, key=lambda moment: moment[0])]
    lines.append(f"             {_describe_new_holder(plan, measurement)}")
    if power_cut is not None and not power_cut.trouble:
        lines.append(_format_timeline_line(power_cut.on_ns - measurement.ordered_ns, f"{plan.holder.name} has power again"))
    return lines


def _describe_cut(plan: DrillPlan) -> str:
    holder = plan.holder.name
    if plan.outlet is None:
        return f"{holder} is told to reboot, in {CUT_DELAY_S * 1_000:.0f} ms"
    return f"{holder} is powered off via {plan.outlet}"


def describe_node_return(plan: DrillPlan, recovery: NodeReturn) -> list[str]:
    lines = []
    if recovery.back_s is not None:
        lines.append(_format_timeline_line(int(recovery.back_s * NS_PER_S), f"{plan.holder.name} is back"))
    if recovery.heard_s is not None:
        lines.append(_format_timeline_line(int(recovery.heard_s * NS_PER_S), "a majority receives its heartbeats"))
    return [*lines, *(f"✗ {trouble}" for trouble in recovery.troubles)]


def describe_verdict(measurement: DrillMeasurement, *, with_length: bool = True) -> str:
    """Return the line that says whether the outage of the address stayed within its limit. Without `with_length`, a met
    limit is stated without figures, and any other verdict is marked as being for the address alone."""
    if measurement.verdict.met and not with_length:
        return "✓ met: the address moved within its limit"
    subject = "" if with_length else " for the address alone"
    return f"{SIGNS[measurement.verdict.met]} {measurement.verdict.word}{subject}: {measurement.verdict.reason}"


def build_history_entry(plan: DrillPlan, measurement: DrillMeasurement, now_s: float) -> Entry:
    """Return the record of a drill for the history file. `now_s` is seconds since 1970."""
    outage_ms = None if measurement.outage is None else measurement.outage.length_ms
    return {
        "verb": "drill",
        "at": time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(now_s)),
        "address": plan.floating.name,
        "cut": plan.holder.name,
        "by": plan.by,
        "holder": measurement.holder,
        "outage_ms": None if outage_ms is None else round(outage_ms, 1),
        "longest_ms": round(measurement.verdict.longest_ms, 1),
        "verdict": measurement.verdict.word,
        "reason": measurement.verdict.reason,
    }


def drill_result_as_json(
    plan: DrillPlan, measurement: DrillMeasurement, recovery: NodeReturn, history_entry: Entry
) -> dict[str, object]:
    """Return the whole result of a drill for `--json`. Its times count from the command to cut."""
    outage = measurement.outage
    move = measurement.move
    return {
        **history_entry,
        "heirs": list(plan.successors),
        "timeline_ms": _timeline_as_json(measurement),
        "unanswered": 0 if outage is None else outage.unanswered,
        "requests_a_second": round(measurement.requests_a_second),
        "cause": None if move is None else move.cause,
        "took_ms": None if move is None else round(move.outage_ms, 1),
        "back_s": None if recovery.back_s is None else round(recovery.back_s, 1),
        "heard_s": None if recovery.heard_s is None else round(recovery.heard_s, 1),
        "troubles": list(recovery.troubles),
    }


def describe_past_drills(entries: Iterable[Mapping[str, object]]) -> list[str]:
    """Return a line for each past drill, and another for its service if it measured one."""
    return [
        line
        for drill in entries
        for line in (_describe_past_drill(drill), *describe_past_service_outage(drill.get("service")))
    ]


def _describe_past_drill(drill: Mapping[str, object]) -> str:
    outage = "  no answer" if drill.get("outage_ms") is None else f"{drill['outage_ms']:>8} ms"
    holders = f"{drill.get('cut', '?')} → {drill.get('holder') or 'nobody'}"
    takeover = f"{drill.get('address', '?')}: {holders}{' by its power' if drill.get('by') == POWER else ''}"
    limit_ms = drill.get("longest_ms", "?")
    return f"{drill.get('at', '')}  {takeover}  {outage} of at most {limit_ms} ms  {drill.get('verdict', '?')}"


def _timeline_as_json(measurement: DrillMeasurement) -> dict[str, float | None]:
    """Return the moments of the outage and of the power cut by name, in milliseconds since the command."""
    outage = measurement.outage
    power_cut = measurement.dark
    moments: dict[str, int | None] = {}
    if outage is not None:
        moments |= {
            "last_answer": outage.last_answer_ns,
            "first_unanswered": outage.began_ns,
            "next_answer": outage.ended_ns,
        }
    if power_cut is not None:
        moments |= {"off": power_cut.off_ns, "on": None if power_cut.trouble else power_cut.on_ns}
    began_ns = measurement.ordered_ns
    return {name: None if at_ns is None else round((at_ns - began_ns) / NS_PER_MS, 1) for name, at_ns in moments.items()}


def _describe_new_holder(plan: DrillPlan, measurement: DrillMeasurement) -> str:
    """Return the text that says which node holds the address after the cut, or that no majority agrees."""
    name = plan.floating.name
    move = measurement.move
    if measurement.holder is None:
        return f"no majority agrees on a holder of {name}"
    takeover = "" if move is None else f": taken from {move.previous} ({move.cause})"
    return f"{measurement.holder} holds {name}{takeover}"


def _format_timeline_line(elapsed_ns: int, text: str) -> str:
    """Put the elapsed time before the text: in milliseconds below 10 s, and in seconds above."""
    elapsed = (
        f"{elapsed_ns / NS_PER_MS:>8.1f} ms" if abs(elapsed_ns) < 10 * NS_PER_S else f"{elapsed_ns / NS_PER_S:>8.1f} s "
    )
    return f"{elapsed}  {text}"
