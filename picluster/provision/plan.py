"""The changes of each node, with reasons. A plan can be shown, filtered, confirmed and then applied."""

from __future__ import annotations

import enum
from collections.abc import Collection, Sequence
from dataclasses import asdict, replace

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.steps.files import MakeDirectory, MakeLink, Remove, Restore, Write
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.provision.steps import Step
from picluster.provision.versions import VersionChange

RESTART_NOTICE = "{} is unavailable while it restarts"
EMPTY_VOLUME_NOTICE = "the new volume {} starts empty"
PLURALS = {RESTART_NOTICE: "{} are unavailable while they restart", EMPTY_VOLUME_NOTICE: "the new volumes {} start empty"}
"""The notices of which the text of a plan joins several into one line."""


class Detail(str):
    """A note that needs no attention. The text of a plan has it only with `--verbose`."""

    __slots__ = ()


class TargetKind(enum.Enum):
    FILE = enum.auto()
    UNIT = enum.auto()
    IMAGE = enum.auto()
    UNUSED_IMAGES = enum.auto()
    VERSION = enum.auto()
    OTHER = enum.auto()


@frozen_dataclass
class ChangeTarget:
    """The thing on a node that a change acts on."""

    kind: TargetKind
    name: str = ""
    """The path of a file, the name of a unit, or the service that has the image or version."""


@frozen_dataclass
class Change:
    """One difference between a node's present and its wanted state."""

    part: str
    """The value for `--only`: system, packages, ssh, network, agent …"""
    what: str
    """The label for users: a path, `package nftables`, `host name`. Decisions go by `target`."""
    reason: str
    """The reason, for users: `missing`, `differs`, `runs with the old files`."""
    steps: tuple[Step, ...]
    diff: str = ""
    """A unified diff where the content is text; never of a secret."""
    reboot: bool = False
    """Whether it takes effect only after a reboot."""
    downgrade: bool = False
    """Whether it installs an older version of the software."""
    meaning: str = ""
    """The consequence for users: `password login stops working; log in with picluster ssh NODE`. NODE stands for the node's
    name. Empty where there is none."""
    rolls: str = ""
    """A unit that runs on several nodes and is unavailable during the change: nodes are changed one after the other."""
    unmet: str = ""
    """Why the last attempt failed, if nothing else depends on it: `htpo: no such package`."""
    needed_by: tuple[str, ...] = ()
    """Other parts that do not work without this change."""
    version: VersionChange | None = None
    """The old and the new version, if this change records another version of services."""

    @property
    def target(self) -> ChangeTarget:
        """The file, unit, image or version that this change acts on, derived from its version or its steps."""
        if self.version:
            return ChangeTarget(TargetKind.VERSION, min(self.version.new.stamp.services))
        for step in self.steps:
            match step:
                case Write() | Remove() | Restore() | MakeDirectory() | MakeLink():
                    return ChangeTarget(TargetKind.FILE, step.path)
                case ChangeUnit() | RefreshUnit():
                    return ChangeTarget(TargetKind.UNIT, step.name)
                case LoadImage():
                    return ChangeTarget(TargetKind.IMAGE, step.service)
                case RemoveImages():
                    return ChangeTarget(TargetKind.UNUSED_IMAGES)
        return ChangeTarget(TargetKind.OTHER)


@frozen_dataclass
class NodePlan:
    """The changes of one node."""

    node: str
    changes: tuple[Change, ...] = ()
    problem: str = ""
    """Why the node cannot be changed; empty where it can."""
    notes: tuple[str, ...] = ()
    """Hints for the user that are not changes."""
    unable: tuple[tuple[str, str], ...] = ()
    """The services that cannot run here, each with the reason."""

    @property
    def steps(self) -> tuple[Step, ...]:
        return tuple(step for change in self.changes for step in change.steps)

    @property
    def needs_reboot(self) -> bool:
        return any(change.reboot for change in self.changes)


@frozen_dataclass
class Refusal:
    """An edit of the inventory that would lose data, or stop a service for good."""

    code: str
    subject: str
    """The name of a volume or service."""
    reason: str
    way: str
    """What the user can do instead."""


@frozen_dataclass
class Plan:
    """The changes of all nodes of a cluster."""

    nodes: tuple[NodePlan, ...]
    notices: tuple[str, ...] = ()
    """Consequences of an edit for the whole cluster."""
    refusals: tuple[Refusal, ...] = ()

    @property
    def is_empty(self) -> bool:
        return not any(node.changes or node.problem for node in self.nodes)

    @property
    def reverted_services(self) -> list[str]:
        """The services that would get an image, a file or settings which they had before."""
        versions = (change.version for node in self.nodes for change in node.changes if change.version)
        return sorted({name for version in versions for name in version.goes_back})

    def limit_to_parts(self, parts: Collection[str]) -> Plan:
        """Return a plan with only the changes of these parts, such as `network`, and the changes that they need."""
        node_plans = (
            replace(node, changes=tuple(change for change in node.changes if {change.part, *change.needed_by} & {*parts}))
            for node in self.nodes
        )
        return Plan(tuple(node_plans))

    def refuse_downgrades(self) -> Plan:
        """Return a plan in which each node whose software would become older has a problem instead of changes."""
        return Plan(tuple(_refuse_downgrade(node) for node in self.nodes))

    def as_json(self) -> dict[str, object]:
        """Return the plan as a JSON object. Steps are counted but not included, since they may contain secrets."""
        edits = {"notices": list(self.notices), "refusals": [asdict(refusal) for refusal in self.refusals]}
        return {
            "nodes": [_node_as_json(node) for node in self.nodes],
            **{key: entries for key, entries in edits.items() if entries},
        }


def _refuse_downgrade(node: NodePlan) -> NodePlan:
    """Return the node's plan unchanged, or a plan with a problem and no changes if it would install older software."""
    reason = next((change.reason for change in node.changes if change.downgrade), "")
    if not reason:
        return node
    fix = "Upgrade picluster on this machine, or use --allow-downgrade"
    return NodePlan(node.node, problem=f"this would install older software: {reason}. {fix}", notes=node.notes)


def _node_as_json(node: NodePlan) -> dict[str, object]:
    """Return one node's problem, notes and changes as a JSON object, in which steps are only counted."""
    changes: Sequence[dict[str, object]] = [
        {
            "part": change.part,
            "what": change.what,
            "reason": change.reason,
            "diff": change.diff,
            "steps": len(change.steps),
            "reboot": change.reboot,
            "meaning": change.meaning.replace("NODE", node.node),
        }
        for change in node.changes
    ]
    return {"node": node.node, "problem": node.problem, "notes": list(node.notes), "changes": changes}
