"""The report of a run: the result of each node and the cluster's health, with its exit code, JSON and text."""

from __future__ import annotations

import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from picluster.agent.clients.health import ClusterHealth

LEFT = "left as it was"


class State(enum.Enum):
    NOTHING = "nothing to do"
    CHANGED = "changed"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class NodeReport:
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
        """The result in two or three words."""
        count = f"{self.changes} change{'' if self.changes == 1 else 's'}"
        return f"{count if self.state is State.CHANGED else self.state.value}{', rebooted' if self.rebooted else ''}"


@dataclass(frozen=True, slots=True)
class Report:
    nodes: tuple[NodeReport, ...]
    took_s: float
    standing: ClusterHealth | None = None
    """None if no agent was asked."""
    troubles: tuple[str, ...] = ()
    """Problems of the cluster as a whole."""
    updates: tuple[str, ...] = ()
    """Lines about the services that were updated."""
    is_unfinished: bool = False
    """Whether services stay stopped until a run has succeeded on all of their nodes."""
    takeovers: tuple[str, ...] = ()
    """Lines about the successors of apps."""
    warnings: tuple[str, ...] = ()
    """Of side containers, without which their apps work."""
    moved: tuple[str, ...] = ()
    """The apps that have moved in from Docker."""
    not_moved: tuple[str, ...] = ()
    failed_updates: tuple[str, ...] = ()
    """Those of the troubles that a later look at the cluster would not find again."""

    @property
    def failed(self) -> tuple[NodeReport, ...]:
        return tuple(node for node in self.nodes if node.state is State.FAILED)

    @property
    def changed(self) -> bool:
        """Whether anything was changed."""
        return bool(self.moved) or any(node.changes or node.rebooted for node in self.nodes)

    @property
    def exit_code(self) -> int:
        """0: all nodes are done, and the cluster is healthy; 1: there are failures or problems; 2: all nodes failed."""
        if self.nodes and len(self.failed) == len(self.nodes):
            return 2
        return 1 if self.failed or self.troubles or self.unmet else 0

    @property
    def unmet(self) -> tuple[str, ...]:
        """The items that were not available, each once, with the nodes that lack them."""
        found: dict[str, list[str]] = {}
        for node in self.nodes:
            for text in node.unmet:
                found.setdefault(text, []).append(node.node)
        return tuple(f"{text} ({_whose(names, len(self.nodes))})" for text, names in found.items())

    def as_json(self) -> dict[str, object]:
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
        told = {"troubles": list(self.troubles), **({"updates": list(self.updates)} if self.updates else {})}
        told |= {"takeovers": list(self.takeovers)} if self.takeovers else {}
        told |= {"warnings": list(self.warnings)} if self.warnings else {}
        told |= {"moved": list(self.moved), "not_moved": list(self.not_moved)} if self.moved or self.not_moved else {}
        return {"nodes": nodes, "took_s": round(self.took_s, 2), "holders": holders, **told}


def lines(report: Report) -> list[str]:
    """The results as a table, then the holders and the problems."""
    told = _table(report.nodes)
    if report.standing is not None:
        told += _holders({address: holder for address, holder in report.standing.holders.items() if holder})
    told += (*report.updates, *report.takeovers)
    told += [f"! {warning}".replace("\n", "\n    ") for warning in report.warnings]
    told += [f"✗ {trouble}".replace("\n", "\n    ") for trouble in (*report.troubles, *report.unmet)]
    return [*told, f"{_summary(report)} in {report.took_s:.1f} s"]


def _holders(holders: Mapping[str, str]) -> list[str]:
    if len(holders) <= 5:
        return [f"{address} is held by {holder}" for address, holder in holders.items()]
    nodes = sorted({*holders.values()})
    return [f"{node} holds {', '.join(address for address in holders if holders[address] == node)}" for node in nodes]


def _table(nodes: Sequence[NodeReport]) -> list[str]:
    names, results = (max((len(text) for text in column), default=0) for column in _columns(nodes))
    return [_line(node, names, results) for node in nodes]


def _columns(nodes: Sequence[NodeReport]) -> tuple[list[str], list[str]]:
    return [node.node for node in nodes], [node.result for node in nodes]


def _line(node: NodeReport, names: int, results: int) -> str:
    sign = "✗" if node.state is State.FAILED else "·" if node.state is State.NOTHING else "✓"
    first, *rest = node.text.splitlines() or [""]
    waits = "waits for a reboot" if node.awaits_reboot else ""
    words = "; ".join(filter(None, (first, waits)))
    line = f"{sign} {node.node:<{names}}  {node.result:<{results}}  {node.took_s:>6.1f} s  {words}".rstrip()
    return "\n".join([line, *(f"    {more}" for more in rest)])


def _summary(report: Report) -> str:
    if report.failed:
        return f"{len(report.failed)} of {len(report.nodes)} nodes failed"
    done = "done" if report.changed else "nothing to do"
    if count := len(report.moved) + len(report.not_moved):
        done = f"moved {len(report.moved)} of {count} app{'s' * (count > 1)}"
    if not report.changed and report.troubles and any(node.text == LEFT for node in report.nodes):
        return "nothing was changed"
    return f"{done}, but not all is well" if report.troubles or report.unmet else done


def _whose(names: Sequence[str], number: int) -> str:
    return f"all {number} nodes" if len(names) == number > 1 else ", ".join(names)
