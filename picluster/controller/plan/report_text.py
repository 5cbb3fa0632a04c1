"""The result of a run as text: the Pis, the apps, what is wrong, and a summary."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from picluster.controller.plan.report import LEFT_UNCHANGED, NodeReport, Report, State
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.app_table import format_app_table
from picluster.core.texts.layout import format_table, put_problems_last

SIGNS = {State.FAILED: "✗", State.NOTHING: "·", State.CHANGED: "✓"}
MOST_ROWS = 10
"""If nodes and apps together are more, the nodes without a remark share a row."""
MOST_HOLDER_LINES = 5


def format_report(report: Report, apps: Collection[str] = (), *, verbose: bool = False) -> list[str]:
    """Addresses with the name of one of the `apps` are left to `picluster ps`, unless `verbose` is set."""
    app_lines = [*report.updates, *(report.takeovers if verbose else _describe_successors(report)), *report.floated]
    is_crowded = not verbose and len(report.nodes) + len(app_lines) > MOST_ROWS
    holders = report.standing.holders if report.standing and not (is_crowded and app_lines) else {}
    unreached = {report.standing.describe_unheard(node.node) for node in report.failed if report.standing}
    troubles = [trouble for trouble in report.troubles if verbose or trouble not in unreached]
    lines = [
        *_format_nodes(report.nodes, merges=is_crowded),
        *_describe_holders({name: node for name, node in holders.items() if node and (verbose or name not in apps)}),
        *app_lines,
        *filter(None, [report.page]),
        *(f"! {warning}".replace("\n", "\n    ") for warning in report.warnings),
        *(f"✗ {trouble}".replace("\n", "\n    ") for trouble in (*troubles, *report.unmet)),
    ]
    return [*put_problems_last(lines), _summarize(report)]


def _describe_successors(report: Report) -> list[str]:
    """An app that has moved in has its line already."""
    rows = [row for row in report.tried if row.app not in report.moved]
    lines = format_app_table(rows)
    if moved := [row.app for row in report.tried if row not in rows]:
        subject = "each of them" if len(moved) == len(report.moved) > 1 else join_with_and(moved)
        lines.append(f"✓ another Pi can take over {subject}, and has rehearsed it")
    return [*lines, *report.untried]


def _describe_holders(holders: Mapping[str, str]) -> list[str]:
    if len(holders) <= MOST_HOLDER_LINES:
        return [f"the address {address} is held by {holder}" for address, holder in holders.items()]
    nodes = sorted({*holders.values()})
    return [f"{node} holds {', '.join(address for address in holders if holders[address] == node)}" for node in nodes]


def _format_nodes(nodes: Sequence[NodeReport], *, merges: bool) -> list[str]:
    for state in (State.NOTHING, State.CHANGED) if merges else ():
        if plain := [
            node for node in nodes if node.state is state and not (node.text or node.rebooted or node.awaits_reboot)
        ]:
            names = ", ".join(node.node for node in plain)
            merged = NodeReport(names, state, max(node.took_s for node in plain), sum(node.changes for node in plain))
            nodes = [merged, *(node for node in nodes if node not in plain)]
    return format_table(map(_list_cells, nodes), right=[2])


def _list_cells(node: NodeReport) -> tuple[str, ...]:
    name = f"{SIGNS[node.state]} {node.node}"
    remarks = "; ".join(filter(None, (node.text, "needs a reboot" * node.awaits_reboot))).replace("\n", "\n    ")
    if node.state is State.FAILED:
        return name, f"{node.result}: {remarks}"
    return name, node.result, f"{node.took_s:.1f} s", remarks


def _summarize(report: Report) -> str:
    duration = f"in {report.took_s:.1f} s"
    if report.failed:
        return f"{len(report.failed)} of {len(report.nodes)} nodes failed; the run took {report.took_s:.1f} s"
    if not report.changed and report.troubles and any(node.text == LEFT_UNCHANGED for node in report.nodes):
        return f"nothing was changed {duration}"
    summary = "done" if report.changed else "nothing to do"
    if count := len(report.moved) + len(report.not_moved):
        summary = f"migrated {len(report.moved)} of {count} app{'s' * (count > 1)}"
    return f"{summary} {duration}{', but problems remain' if report.troubles or report.unmet else ''}"
