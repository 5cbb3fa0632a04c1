"""The result of a run as text: the Pis, the apps, what is wrong, a summary, and the commands that do what is left."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping, Sequence
from pathlib import PurePath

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
    nodes = report.nodes
    if report.is_good_deployment and not verbose:
        nodes = tuple(filter(_has_remark, nodes))
        holders = {}
    lines = [
        *_format_nodes(nodes, merges=is_crowded),
        *_describe_holders({name: node for name, node in holders.items() if node and (verbose or name not in apps)}),
        *app_lines,
        *filter(None, [report.page]),
        *(f"! {warning}".replace("\n", "\n    ") for warning in report.warnings),
        *(f"✗ {trouble}".replace("\n", "\n    ") for trouble in (*troubles, *report.unmet)),
    ]
    return [*put_problems_last(lines), _summarize(report)]


def _has_remark(node: NodeReport) -> bool:
    return bool(node.text or node.rebooted or node.awaits_reboot)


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
        if plain := [node for node in nodes if node.state is state and not _has_remark(node)]:
            names = ", ".join(node.node for node in plain)
            merged = NodeReport(names, state, max(node.took_s for node in plain), sum(node.changes for node in plain))
            nodes = [merged, *(node for node in nodes if node not in plain)]
    return format_table(map(_list_cells, nodes), right=[2])


def _list_cells(node: NodeReport) -> tuple[str, ...]:
    name = f"{SIGNS[node.state]} {node.node}"
    remarks = "; ".join(filter(None, (node.text, "needs a reboot" if node.awaits_reboot else ""))).replace("\n", "\n    ")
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
        summary = f"migrated {len(report.moved)} of {count} app{'s' if count > 1 else ''}"
    return f"{summary} {duration}{', but problems remain' if report.troubles or report.unmet else ''}"


def suggest_next_commands(
    report: Report, inventory_path: PurePath | None, limit: Sequence[str] = (), verb: str = "up"
) -> list[str]:
    """Return the steps after this report. A command that has just failed is no advice by itself.

    `inventory_path` is the inventory, or None if commands find it by themselves. `limit` and `verb` are those of this run.
    """
    inventory = _format_inventory_word(inventory_path)
    inventory_option = f" -i{inventory}" if inventory else ""
    failed = [node.node for node in report.failed]
    commands = []
    if report.fresh_nodes and not failed:
        return [f"To set up {join_with_and(report.fresh_nodes)} too: picluster up{inventory}"]
    if {*report.troubles} - {*report.undone_updates} and not failed:
        commands += [
            f"To find the cause: picluster doctor{inventory_option}",
            f"To read the logs: picluster logs{inventory_option}",
        ]
    if failed or report.is_unfinished or report.unmet or (report.not_moved and report.troubles):
        # Moves, edits of data and trials of updates need all nodes. Only `up` has --limit.
        needs_all = report.not_moved or report.is_unfinished or report.troubles or report.unmet or verb != "up"
        is_limited = not needs_all and (limit or len(failed) < len(report.nodes))
        option = f" --limit {','.join(failed)}" if is_limited else ""
        condition = f"you have fixed {join_with_and(failed) if failed else 'the problem'}"
        commands.append(f"When {condition}, run again: picluster {verb}{inventory}{option}")
    elif report.not_moved:
        commands.append(f"To migrate the rest: picluster up{inventory}")
    if report.troubles and failed:
        commands.append(f"To see what else is affected: picluster doctor{inventory_option}")
    if any(node.awaits_reboot for node in report.nodes):
        commands.append(f"To reboot one Pi at a time: picluster up{inventory} --reboot")
    if report.exit_code == 0 and report.changed and not (report.not_moved or report.is_good_deployment):
        commands.append(f"To see the cluster live: picluster watch{inventory}")
    return commands


def suggest_recovery_sheet(inventory_path: PurePath | None) -> str:
    option = f" -i{_format_inventory_word(inventory_path)}" if inventory_path else ""
    return (
        "The backups have a new password. If you lose this computer and the Pis, nothing can be restored without it.\n"
        f"Save or print the recovery sheet: picluster backup --sheet{option}"
    )


def _format_inventory_word(path: PurePath | None) -> str:
    """Return the path after a space, quoted for a shell if it has to be."""
    if path is None:
        return ""
    return f' "{path}"' if re.search(r"[\s'&;()]", str(path)) else f" {path}"
