"""The commands that `picluster up` advises at its end. Each one does a part of what is left."""

from __future__ import annotations

import re
from collections.abc import Sequence
from pathlib import PurePath

from picluster.controller.plan.report import Report
from picluster.core.texts.amounts import join_with_and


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
    if report.troubles and not failed:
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
    if report.exit_code == 0 and report.changed and not report.not_moved:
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
