"""The texts and JSON of a drill: its plan, its timeline, its verdict, its entry in the history; and a service's outage as
a chart, with advice on how to shorten it."""

from __future__ import annotations

import textwrap
import time
from collections.abc import Iterable, Mapping

from picluster.core.console.glyphs import UNICODE, Glyphs
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.services import Service
from picluster.core.model.timing import Timing
from picluster.power.drill.drill import CUT_DELAY_S
from picluster.power.drill.past_drills import Entry
from picluster.power.drill.records import POWER, DrillMeasurement, DrillPlan, NodeReturn
from picluster.power.drill.service_outage import OutagePhase, ServiceOutage, find_client_port, is_behind_proxy
from picluster.services.inventory import SHORTEST_ONCE_LEASE_MS

WIDTH = 80
"""The maximum width of the chart, and its width without a terminal."""
LEAST_CELLS = 10
LATE_MS = 100.0
"""A takeover that exceeds its limit by more than this was not only a matter of the lease."""
CHART_LABELS = {
    OutagePhase.ADDRESS: "the lease ends, the address moves",
    OutagePhase.OTHERS: "its dependencies start",
    OutagePhase.VOLUME: "the volume is opened",
    OutagePhase.UNIT: "systemd prepares the unit",
    OutagePhase.CONTAINER: "the container starts",
    OutagePhase.PROGRAM: "the program starts and answers",
    OutagePhase.NETWORK: "the network finds the new holder",
    OutagePhase.UNKNOWN: "unknown",
}
PHASE_NAMES = {
    OutagePhase.ADDRESS: "moving the address",
    OutagePhase.OTHERS: "starting other services",
    OutagePhase.VOLUME: "opening the volume",
    OutagePhase.UNIT: "preparing the unit",
    OutagePhase.CONTAINER: "starting the container",
    OutagePhase.PROGRAM: "starting the program",
    OutagePhase.NETWORK: "the network",
    OutagePhase.UNKNOWN: "unknown",
}
NS_PER_MS = 1_000_000
NS_PER_S = 1_000_000_000
SIGNS = {True: "✓", False: "✗", None: "?"}


@frozen_dataclass
class Advice:
    text: str
    command: str = ""

    def __str__(self) -> str:
        return f"{self.text}: {self.command}" if self.command else self.text


@frozen_dataclass
class ServiceResult:
    """What a drill found out about a service. `timing` is that of its address."""

    service: Service
    floating: FloatingAddress
    timing: Timing
    away: ServiceOutage

    def describe_outage(self, width: int = WIDTH, glyphs: Glyphs = UNICODE) -> list[str]:
        """Return the lines with the service's outage, a chart of its phases and advice, for a terminal of that width."""
        name = self.service.name
        outage = self.away
        width = min(width, WIDTH)
        if not outage.reached:
            target = f"{self.floating.address}, port {find_client_port(self.service)}"
            target = "the reverse proxy, which may need picluster up" if is_behind_proxy(self.service) else target
            text = f"? {name} was not timed: even before the crash, it accepted no connections from this machine at {target}"
            return _wrap_with_command(text, width)
        if outage.away_ms is None:
            return [f"✗ {name} is not responding yet: picluster services logs {name}"]
        heading = f"{name} was down for {_format_seconds(outage.away_ms)}"
        if outage.longest_phase is None:
            return [heading]
        share = outage.parts_ms[outage.longest_phase] / outage.away_ms
        largest = (
            f"The largest part is {PHASE_NAMES[outage.longest_phase]} ({share:.0%}). " if len(outage.parts_ms) > 1 else ""
        )
        advice = self._advise_on_phase(outage.longest_phase)
        return [
            heading,
            *self._draw_chart(outage.away_ms, width, glyphs),
            *_wrap_with_command(largest + advice.text, width, advice.command),
        ]

    def as_json(self) -> dict[str, object]:
        """Return the service's outage with its phases and advice, for `--json` and the history."""
        outage = self.away
        return {
            "name": self.service.name,
            "away_ms": _round_ms(outage.away_ms),
            "waiting_ms": _round_ms(outage.waiting_ms),
            "starting_ms": _round_ms(outage.starting_ms),
            "answering_ms": _round_ms(outage.answering_ms),
            "reached": outage.reached,
            "parts_ms": {part.value: _round_ms(part_ms) for part, part_ms in outage.parts_ms.items()},
            "timeline": [
                {"part": span.part.value, "from_ms": _round_ms(span.from_ms), "until_ms": _round_ms(span.until_ms)}
                for span in outage.spans
            ],
            "largest": None if outage.longest_phase is None else outage.longest_phase.value,
            "advice": None if outage.longest_phase is None else str(self._advise_on_phase(outage.longest_phase)),
        }

    def _draw_chart(self, away_ms: float, width: int, glyphs: Glyphs) -> list[str]:
        """Return a row for each phase, with a bar in which time runs to the right. A narrow terminal gets only the figures.
        `away_ms` is the whole outage, which a full bar stands for, and `width` the terminal's columns."""
        parts_ms = self.away.parts_ms
        label_width = max(len(self._label_of(phase)) for phase in parts_ms)
        figure_width = len(_format_seconds(away_ms))
        cells = width - len(f"  {'':{label_width}}  {'':{figure_width}}  ") - 1
        rows = []
        for phase, part_ms in parts_ms.items():
            filled = self._find_filled_cells(phase, cells / away_ms, cells)
            bar = "".join(glyphs.course[-1] if cell in filled else glyphs.dot for cell in range(cells))
            row = f"  {self._label_of(phase):{label_width}}  {_format_seconds(part_ms):>{figure_width}}"
            rows.append(f"{row}  {bar}" if cells >= LEAST_CELLS else row)
        return rows

    def _find_filled_cells(self, phase: OutagePhase, cells_per_ms: float, cells: int) -> set[int]:
        """Return the columns of the chart's bar that a phase fills: at least one, where its longest span is. `cells` is the
        bar's width, and `cells_per_ms` its scale."""
        spans = [span for span in self.away.spans if span.part is phase]
        edges = ((round(span.from_ms * cells_per_ms), round(span.until_ms * cells_per_ms)) for span in spans)
        longest = max(spans, key=lambda span: span.until_ms - span.from_ms)
        filled = {cell for first, end in edges for cell in range(first, end)}
        return filled or {min(cells - 1, round(longest.from_ms * cells_per_ms))}

    def _label_of(self, phase: OutagePhase) -> str:
        if phase is OutagePhase.ADDRESS and self.floating.fence:
            return "the address moves"  # by the plug, or by the lease if the plug has failed
        if phase is OutagePhase.VOLUME and sum(volume.is_copied for volume in self.service.volumes) > 1:
            return "the volumes are opened"
        return CHART_LABELS[phase]

    def _advise_on_phase(self, phase: OutagePhase) -> Advice:
        service = self.service
        logs = f"picluster services logs {service.name}"
        return {
            OutagePhase.ADDRESS: self._advise_on_address_move(),
            OutagePhase.OTHERS: Advice(
                f"It waits for {' and '.join(service.after)}. In its `after` key, list only the services that it "
                "needs to start."
            ),
            OutagePhase.VOLUME: Advice("A faster card or an SSD may shorten it", "picluster docs volumes"),
            OutagePhase.UNIT: Advice("Look for a slow ExecStartPre in its unit", f"systemctl cat {service.unit}"),
            OutagePhase.CONTAINER: Advice(
                "That time is spent in Podman. A faster Pi or card shortens it; a service installed from a package "
                "skips this step."
            ),
            OutagePhase.PROGRAM: Advice(
                "A faster Pi or disk may shorten it, as may loading less at startup. Check its logs", logs
            ),
            OutagePhase.NETWORK: Advice(
                "Your switch or this machine was slow to learn the address's new location. Try it over Ethernet."
            ),
            OutagePhase.UNKNOWN: Advice(f"To see what happened, check picluster events and {logs}"),
        }[phase]

    def _advise_on_address_move(self) -> Advice:
        """Return advice on how to shorten the move of the address, given its lease and its fencing."""
        floating = self.floating
        lease_ms = self.timing.lease_ms
        if self.away.parts_ms.get(OutagePhase.ADDRESS, 0.0) > self.timing.longest_outage_ms() + LATE_MS:
            return Advice(f"The lease of {lease_ms / 1_000:g} s does not explain this delay: see picluster events")
        if not floating.once:
            return Advice(f"A lease below {lease_ms} ms shortens it. Find the shortest safe one", "picluster docs tune")
        if floating.fence and self.away.parts_ms.get(OutagePhase.ADDRESS, 0.0) < self.timing.slack_ms:
            return Advice("Fencing was already faster than waiting for the lease, so no setting shortens it.")
        if floating.fence:
            return Advice(
                "It seems to have waited for the lease despite fence = true. See what the plug did", "picluster events"
            )
        fencing_hint = "Fencing with smart plugs does not wait for the lease"
        if lease_ms > SHORTEST_ONCE_LEASE_MS:
            setting = f"lease_ms in [addresses.{floating.name}]"
            return Advice(
                f"To shorten it, lower {setting} from {lease_ms} to {SHORTEST_ONCE_LEASE_MS}. {fencing_hint}",
                "picluster docs power",
            )
        return Advice(
            f"Its lease of {lease_ms / 1_000:g} s is the shortest possible. {fencing_hint}", "picluster docs power"
        )


def describe_past_service_outage(service_entry: object) -> list[str]:
    """Return a line about the service's outage in a past drill, or no line if the history's entry has no service.
    `service_entry` is the unchecked `service` member of that entry."""
    if not isinstance(service_entry, Mapping):
        return []
    away_ms = service_entry.get("away_ms")
    parts_ms = service_entry.get("parts_ms")
    if not isinstance(away_ms, int | float):
        outcome = "did not answer" if service_entry.get("reached", True) else "was not timed"
        return [f"  {service_entry.get('name', '?')} {outcome}"]
    durations = parts_ms.items() if isinstance(parts_ms, Mapping) else ()
    parts = [f"{name.replace('_', ' ')} {ms / 1_000:.2f}" for name, ms in durations if isinstance(ms, int | float)]
    return [f"  {service_entry.get('name', '?')} {_format_seconds(away_ms)}" + (f": {', '.join(parts)}" if parts else "")]


def _wrap_with_command(text: str, width: int, command: str = "") -> list[str]:
    """Wrap the text. The command follows after a colon, and is not divided."""
    if not command:
        return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False)
    *lines, last_line = textwrap.wrap(f"{text}:", width, break_long_words=False, break_on_hyphens=False)
    return [*lines, f"{last_line} {command}"] if len(last_line) + len(command) < width else [*lines, last_line, command]


def _format_seconds(length_ms: float) -> str:
    return f"{length_ms / 1_000:.2f} s"


def _round_ms(length_ms: float | None) -> float | None:
    return None if length_ms is None else round(length_ms, 1)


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
