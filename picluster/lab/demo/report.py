"""The results of the demo script: as a table, row by row, and as one JSON object for programs."""

from __future__ import annotations

import json
import textwrap
from collections.abc import Sequence
from pathlib import Path

from picluster.core.texts.amounts import format_milliseconds
from picluster.lab.client_log import ClientLog, Outage
from picluster.lab.cluster_files import DIARY, Stack
from picluster.lab.demo.script import SceneResult
from picluster.lab.sample_service import Runs

COLUMNS = ((28, "what happens"), (7, "from"), (10, "to"), (9, "outage"), (15, "requests lost"))
"""The columns are wide enough for pi10 and for seconds; with the last one they fit into 80 characters."""
ROW_WIDTH = 80
HEADING = "".join(title.ljust(width) for width, title in COLUMNS) + "two at once"
LOG_TAIL_LINES = 12
MOST_OUTAGES = 8
NEXT_STEPS = """\
Next: do the same with real Pis.
  picluster new home          describe your cluster
  picluster image flash pi1   write an SD card for each Pi
  picluster up                set the Pis up
  picluster watch             open the dashboard, and pull a plug"""


def format_progress(title: str) -> str:
    """Return the placeholder row that is shown while the scene with this title plays."""
    return f"{title} …".ljust(len(HEADING))


def format_row(result: SceneResult) -> str:
    """Return the table row for a scene's result, with any failure, remark or reason for skipping below it."""
    if result.skipped:
        return append_explanation(f"{result.title.ljust(COLUMNS[0][0])}not shown here:", result.skipped)
    lost = f"{result.lost:,}" if result.requests else ""
    cells = (
        result.title,
        result.held or "nobody",
        describe_takeover(result),
        f"{result.outage_ms:,.0f} ms",
        lost,
    )
    # A space follows each cell, however long it is.
    body = "".join(cell.ljust(width - 1) + " " for cell, (width, _) in zip(cells, COLUMNS, strict=True))
    line = f"{body}{result.double_ms:,.0f} ms"
    if result.failure:
        return append_explanation(line, f"FAILED: {result.failure}")
    return append_explanation(line, result.remark) if result.remark else line


def describe_takeover(result: SceneResult) -> str:
    """Return the cell of the column "to": the new holder, `nobody`, `stays` or `itself`.

    `itself` means that the same holder lost the address in between, or could not use it.
    """
    if result.took_over != result.held:
        return result.took_over or "nobody"
    return "itself" if result.remark else "stays"


def append_explanation(line: str, explanation: str) -> str:
    """Return the line with a wrapped and indented explanation under it."""
    return line + "\n" + textwrap.fill(explanation, ROW_WIDTH, initial_indent="  ", subsequent_indent="  ")


def summarize_results(results: Sequence[SceneResult]) -> str:
    """Return the demo's closing text: the scenes that failed, or how often and how quickly another Pi took over."""
    failed = [result for result in results if result.failure]
    if failed:
        return "FAILED  " + "; ".join(f"{result.title}: {result.failure}" for result in failed)
    services = [result for result in results if result.scene == "service"]
    moves = [
        result for result in results if result not in services and not result.skipped and result.took_over != result.held
    ]
    longest_outage_ms = max((result.outage_ms for result in moves), default=0.0)
    text = f"Failovers: {len(moves)}, the slowest in {longest_outage_ms:.0f} ms. No two Pis ever answered at once."
    service_text = "".join(
        f"\nThe service restarted on another Pi after {service.outage_ms / 1_000:.1f} s, with no overlap."
        for service in services
    )
    return text + service_text


def describe_outage(action: str, outage: Outage) -> str:
    """Describe the outage that an action caused, such as `pi1 → pi3: no answer for 143 ms, 141 requests lost`."""
    lost = f"{outage.lost:,} {'request' if outage.lost == 1 else 'requests'} lost"
    gap = f"no answer for {format_milliseconds(outage.outage_ms)}, {lost}" if outage.lost else "no requests lost"
    if not outage.over:
        return f"{action}: nobody answered within {outage.outage_ms / 1e3:.1f} s, {lost}"
    if outage.before == outage.after or not outage.before:
        return f"{action}: {gap}"
    return f"{outage.before} → {outage.after}: {gap}"


def summarize_session(client: ClientLog, runs: Runs, began_ns: int, now_ns: int) -> str:
    """Return the closing text of the demo with keys, which opened at `began_ns`. `runs` are those of the sample service."""
    outages = [interruption.outage for interruption in client.interruptions if interruption.end_ns > began_ns]
    lines = [f"What the client saw at web, in {client.sent:,} requests:"]
    if outages[MOST_OUTAGES:]:
        lines.append(f"  … {len(outages) - MOST_OUTAGES} earlier interruptions")
    lines += [f"  {describe_outage(outage.before, outage)}" for outage in outages[-MOST_OUTAGES:]]
    if not client.answering_node(now_ns):
        lines.append("  no Pi answered at the end")
    elif not outages:
        lines.append("  the same Pi answered throughout")
    double_ms = client.double_ms
    lines.append(
        f"✗ Two Pis answered at once for {double_ms:.0f} ms." if double_ms else "✓ No two Pis ever answered at once."
    )
    if overlap_ms := runs.overlap_ms():
        lines.append(f"✗ {DIARY} ran twice for {overlap_ms:.0f} ms.")
    elif len({node for (node, _), (_, last_ns) in runs.spans.items() if last_ns > began_ns}) > 1:
        lines.append(f"✓ {DIARY} restarted on another Pi, and never ran twice.")
    return "\n".join(lines)


def format_json(
    mode: str, reason: str, stack: Stack, started_s: float, results: Sequence[SceneResult], failure: str = ""
) -> str:
    """Return the results of all scenes as one JSON object. `failure` is why no scene could begin, or empty. `mode` is the
    kind of lab, `reason` why it was chosen, and `started_s` how long its start took."""
    scenes = [
        {
            "scene": result.scene,
            "title": result.title,
            "held": result.held or None,
            "took_over": result.took_over or None,
            "outage_ms": round(result.outage_ms, 1),
            "lost": result.lost,
            "requests": result.requests,
            "double_ms": result.double_ms,
            "failure": result.failure or None,
            "skipped": result.skipped or None,
            "remark": result.remark or None,
        }
        for result in results
    ]
    failures = [f"{result.scene}: {result.failure}" for result in results if result.failure]
    failures += [failure] if failure else []
    document = {
        "ok": not failures,
        "mode": mode,
        "reason": reason,
        "nodes": stack.size,
        "started_s": round(started_s, 2),
        "scenes": scenes,
        "failures": failures,
    }
    return json.dumps(document, indent=2, ensure_ascii=False)


def read_log_tails(logs: Sequence[Path], max_lines: int = LOG_TAIL_LINES) -> str:
    """Return the last `max_lines` lines of each log file, under the file's name. Missing and empty files are left out."""
    parts = []
    for log in logs:
        lines = log.read_text(encoding="utf-8", errors="replace").splitlines() if log.exists() else []
        if lines:
            parts.append("\n".join([f"── {log.name}", *lines[-max_lines:]]))
    return "\n".join(parts)
