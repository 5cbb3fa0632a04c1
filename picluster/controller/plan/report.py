"""The report of a run: the result of each node and the cluster's health, with its exit code and JSON."""

from __future__ import annotations

import enum
from collections.abc import Sequence

from picluster.agent.clients.health import ClusterHealth
from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.app_table import AppRow

LEFT_UNCHANGED = "left unchanged"


class State(enum.Enum):
    """What a run has done to a node."""

    NOTHING = "nothing to do"
    CHANGED = "changed"
    FAILED = "failed"


@frozen_dataclass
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


@frozen_dataclass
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
    undone_updates: tuple[str, ...] = ()
    """Those of them whose cause is the new version, and that quote its output."""
    tasks: tuple[str, ...] = ()
    """Lines about what the owner has to change for old addresses."""
    floated: tuple[str, ...] = ()
    """Lines about the old addresses that float now."""
    new_apps: tuple[str, ...] = ()
    """The apps whose first rehearsal was awaited. A later step of the same run reports on them again."""
    tried: tuple[AppRow, ...] = ()
    """The new apps whose successors have passed a rehearsal."""
    untried: tuple[str, ...] = ()
    """The lines of `takeovers` about the other apps."""
    fresh_nodes: tuple[str, ...] = ()
    """The nodes that the run left out, and that are not set up yet."""
    page: str = ""
    """The line that says which site opens at the bare floating address."""

    @property
    def failed(self) -> tuple[NodeReport, ...]:
        return tuple(node for node in self.nodes if node.state is State.FAILED)

    @property
    def changed(self) -> bool:
        """Whether a node was changed or rebooted, or an app has moved in."""
        return bool(self.moved) or any(node.changes or node.rebooted for node in self.nodes)

    @property
    def is_good_deployment(self) -> bool:
        """Whether apps were updated, none is new, and all is well."""
        return bool(self.updates) and self.exit_code == 0 and not (self.takeovers or self.moved or self.not_moved)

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
        details |= {"tasks": [*self.floated, *self.tasks]} if self.floated or self.tasks else {}
        details |= {"warnings": list(self.warnings)} if self.warnings else {}
        details |= {"moved": list(self.moved), "not_moved": list(self.not_moved)} if self.moved or self.not_moved else {}
        return {"nodes": nodes, "took_s": round(self.took_s, 2), "holders": holders, **details}


def _describe_nodes(names: Sequence[str], total: int) -> str:
    """Return "all N nodes" if the names are all of several nodes, and otherwise the names joined by commas.

    `total` is the number of all nodes.
    """
    return f"all {total} nodes" if len(names) == total > 1 else ", ".join(names)
