"""The report of a run: the result of each node and the cluster's health, with its exit code, JSON and text."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from picluster.agent.clients.health import ClusterHealth

LEFT_UNCHANGED = "left as it was"


class State(enum.Enum):
    """What a run has done to a node."""

    NOTHING = "nothing to do"
    CHANGED = "changed"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class NodeReport:
    """The result of a run on one node."""

    node: str
    state: State
    took_s: float = 0.0
    changes: int = 0
    text: str = ""
    """Why it failed; otherwise notes."""
    rebooted: bool = False
    awaits_reboot: bool = False
    unmet: tuple[str, ...] = ()
    """Items of the inventory that were not available, though all else is done: `htpo: no such package`."""

    @property
    def result(self) -> str:
        """The node's result in a few words, such as "3 changes, rebooted" or "failed"."""
        count = f"{self.changes} change{'' if self.changes == 1 else 's'}"
        return f"{count if self.state is State.CHANGED else self.state.value}{', rebooted' if self.rebooted else ''}"


@dataclass(frozen=True, slots=True)
class Report:
    """The result of a run: that of each node, and the health of the cluster afterwards."""

    nodes: tuple[NodeReport, ...]
    took_s: float
    standing: ClusterHealth | None = None
    """The health of the cluster; None if no agent was asked."""
    troubles: tuple[str, ...] = ()
    """Problems of the cluster as a whole."""
    updates: tuple[str, ...] = ()
    """Lines about the services that were updated."""
    is_unfinished: bool = False
    """Whether services stay stopped until a run has succeeded on all of their nodes."""
    takeovers: tuple[str, ...] = ()
    """Lines about the successors of apps."""
    warnings: tuple[str, ...] = ()
    """The failures of side containers, without which their apps still work."""
    moved: tuple[str, ...] = ()
    """The apps that have moved in from Docker."""
    not_moved: tuple[str, ...] = ()
    failed_updates: tuple[str, ...] = ()
    """The troubles that come from failed updates, which a later look at the cluster would not find again."""
    tasks: tuple[str, ...] = ()
    """Lines about old addresses, and what the owner has to change for them."""

    @property
    def failed(self) -> tuple[NodeReport, ...]:
        """The reports of the nodes that have failed."""
        return tuple(node for node in self.nodes if node.state is State.FAILED)

    @property
    def changed(self) -> bool:
        """Whether a node was changed or rebooted, or an app has moved in."""
        return bool(self.moved) or any(node.changes or node.rebooted for node in self.nodes)

    @property
    def exit_code(self) -> int:
        """0: all nodes are done, and the cluster is healthy; 1: there are failures or problems; 2: all nodes failed."""
        if self.nodes and len(self.failed) == len(self.nodes):
            return 2
        return 1 if self.failed or self.troubles or self.unmet else 0

    @property
    def unmet(self) -> tuple[str, ...]:
        """A line for each unavailable item of the inventory, such as a package, with the nodes that lack it."""
        nodes_by_item: dict[str, list[str]] = {}
        for node in self.nodes:
            for text in node.unmet:
                nodes_by_item.setdefault(text, []).append(node.node)
        return tuple(f"{text} ({_describe_nodes(names, len(self.nodes))})" for text, names in nodes_by_item.items())

    def as_json(self) -> dict[str, object]:
        """Return the report as the dictionary that `--json` prints."""
        nodes = [
            {
                "node": node.node,
                "state": node.state.value,
                "changes": node.changes,
                "text": node.text,
                "took_s": round(node.took_s, 2),
                "rebooted": node.rebooted,
                "awaits_reboot": node.awaits_reboot,
                "unmet": list(node.unmet),
            }
            for node in self.nodes
        ]
        holders = dict(self.standing.holders) if self.standing else {}
        details = {"troubles": list(self.troubles), **({"updates": list(self.updates)} if self.updates else {})}
        details |= {"takeovers": list(self.takeovers)} if self.takeovers else {}
        details |= {"tasks": list(self.tasks)} if self.tasks else {}
        details |= {"warnings": list(self.warnings)} if self.warnings else {}
        details |= {"moved": list(self.moved), "not_moved": list(self.not_moved)} if self.moved or self.not_moved else {}
        return {"nodes": nodes, "took_s": round(self.took_s, 2), "holders": holders, **details}


def format_report(report: Report) -> list[str]:
    """Return the lines of the report: a table of the nodes, the holders of addresses, updates, problems and a summary."""
    lines = _format_table(report.nodes)
    if report.standing is not None:
        lines += _describe_holders({address: holder for address, holder in report.standing.holders.items() if holder})
    lines += (*report.updates, *report.takeovers)
    lines += [f"! {warning}".replace("\n", "\n    ") for warning in report.warnings]
    lines += [f"✗ {trouble}".replace("\n", "\n    ") for trouble in (*report.troubles, *report.unmet)]
    return [*lines, f"{_summarize_report(report)} in {report.took_s:.1f} s", *report.tasks]


def _describe_holders(holders: Mapping[str, str]) -> list[str]:
    """Return lines that say which node holds each address; grouped by node if there are more than five addresses.

    `holders` maps each address to its node.
    """
    if len(holders) <= 5:
        return [f"{address} is held by {holder}" for address, holder in holders.items()]
    nodes = sorted({*holders.values()})
    return [f"{node} holds {', '.join(address for address in holders if holders[address] == node)}" for node in nodes]


def _format_table(nodes: Sequence[NodeReport]) -> list[str]:
    """Return an aligned row for the result of each node."""
    name_width, result_width = (max((len(text) for text in column), default=0) for column in _extract_columns(nodes))
    return [_format_row(node, name_width, result_width) for node in nodes]


def _extract_columns(nodes: Sequence[NodeReport]) -> tuple[list[str], list[str]]:
    """Return the names of the nodes and their short results, as two lists."""
    return [node.node for node in nodes], [node.result for node in nodes]


def _format_row(node: NodeReport, name_width: int, result_width: int) -> str:
    """Return a node's row of the table: sign, name, result, duration and remarks, with further lines indented below.

    The name is padded to `name_width` characters, and the result to `result_width`.
    """
    sign = {State.FAILED: "✗", State.NOTHING: "·", State.CHANGED: "✓"}[node.state]
    first, *rest = node.text.splitlines() or [""]
    reboot_note = "waits for a reboot" if node.awaits_reboot else ""
    remarks = "; ".join(filter(None, (first, reboot_note)))
    line = f"{sign} {node.node:<{name_width}}  {node.result:<{result_width}}  {node.took_s:>6.1f} s  {remarks}".rstrip()
    return "\n".join([line, *(f"    {more}" for more in rest)])


def _summarize_report(report: Report) -> str:
    """Return the overall result in a few words, such as "done" or "1 of 3 nodes failed"."""
    if report.failed:
        return f"{len(report.failed)} of {len(report.nodes)} nodes failed"
    summary = "done" if report.changed else "nothing to do"
    if count := len(report.moved) + len(report.not_moved):
        summary = f"moved {len(report.moved)} of {count} app{'s' * (count > 1)}"
    if not report.changed and report.troubles and any(node.text == LEFT_UNCHANGED for node in report.nodes):
        return "nothing was changed"
    return f"{summary}, but not all is well" if report.troubles or report.unmet else summary


def _describe_nodes(names: Sequence[str], total: int) -> str:
    """Return "all N nodes" if the names are all of several nodes, and otherwise the names joined by commas.

    `total` is the number of all nodes.
    """
    return f"all {total} nodes" if len(names) == total > 1 else ", ".join(names)
