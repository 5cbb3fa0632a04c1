"""Makes each node's plan with `picluster.provision`, from the controller's secrets, inventory, software and time."""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Protocol

from picluster.controller.plan.desired_state import build_fact_question, list_desired_resources
from picluster.controller.plan.preflight import describe_lack_of_space, find_obstacle, list_node_notes
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.provision.compare import build_facts_query, compare_resources
from picluster.provision.facts import Facts, FactsQuery, is_query_covering, merge_queries
from picluster.provision.node_context import Material, NodeContext, NodeImage
from picluster.provision.plan import NodePlan
from picluster.provision.resources import Resource
from picluster.provision.steps import Blob
from picluster.services.install import desired_services
from picluster.services.install.slurm_limits import list_slurm_warnings

Images = Callable[[Mapping[str, Facts]], Mapping[str, Mapping[str, NodeImage | str]]]
"""Returns the images of containers for each of these nodes, by name, and by reference; a text is the reason why one is not
available."""
Software = Callable[[Mapping[str, Facts]], Mapping[str, tuple[Blob, ...]]]
"""Returns the wheels that run on each of these nodes, by name. Raises ProvisionError if some are not available."""
RECENT_FACTS_S = 30.0


def build_follow_up_question(
    inventory: Inventory, node: Node, material: Material, facts: Facts, asked: FactsQuery
) -> FactsQuery | None:
    """Return a wider request for facts if the node's answer shows that more must be known, or None if `asked` was
    enough."""
    return _extend_question(asked, list_desired_resources(inventory, node, material, facts, now_s=0.0))


def _extend_question(asked: FactsQuery, resources: Sequence[Resource]) -> FactsQuery | None:
    """Return `asked` extended by the facts that the resources need, or None if it covers them already."""
    needed = build_facts_query(resources)
    # Known blobs only save sending them, so they need no second question.
    return None if is_query_covering(asked, replace(needed, blobs=())) else merge_queries([asked, needed])


def build_node_plan(
    inventory: Inventory, node: Node, material: Material, facts: Facts, *, now_s: float, asked: FactsQuery | None = None
) -> NodePlan:
    """Compare the node's facts with its desired state, and return its changes, or a plan with the problem that prevents
    them.

    `now_s` is the controller's time when it received the facts. `asked` is the request that it sent, by default that of
    `build_fact_question`.
    """
    context = NodeContext(inventory, node, material, facts, now_s)
    node_notes = tuple(list_node_notes(context))
    if problem := find_obstacle(context):
        return NodePlan(node.name, problem=problem, notes=node_notes)
    resources = list_desired_resources(inventory, node, material, facts, now_s=now_s)
    if _extend_question(asked or build_fact_question(inventory, node, material), resources) is not None:
        return NodePlan(node.name, problem="its state could not be fully read, so no plan can be made", notes=node_notes)
    plan = compare_resources(node.name, resources, facts)
    if problem := describe_lack_of_space(context, plan.changes):
        return NodePlan(node.name, problem=problem, notes=node_notes)
    changes = (*plan.changes, *desired_services.list_services_left_behind(context))
    return replace(plan, changes=changes, notes=node_notes, unable=desired_services.list_unrunnable_services(context))


class NodePlanning(Protocol):
    """Makes plans for nodes, in three steps."""

    def gather(self, node: Node, ask: Callable[[FactsQuery], Facts]) -> Facts:
        """Ask the node for all facts that its plan needs. Called in the node's thread; each `ask` is a round trip."""
        ...

    def prepare(self, facts: Mapping[str, Facts]) -> None:
        """Get the software that these nodes need and the controller lacks. Raises ProvisionError.

        `facts` maps the nodes' names to what the survey found on them.
        """
        ...

    def plan(self, node: Node, facts: Facts) -> NodePlan:
        """Return the changes that the node needs. `facts` are those that `gather` returned last."""
        ...


@frozen_dataclass
class _AnsweredQuestion:
    """The last request for facts that a node has answered."""

    question: FactsQuery
    now_s: float
    """When the answer came."""
    facts: Facts


class NodePlanner:
    """Makes the plans for an inventory. `material` has all that is the same for every node."""

    def __init__(
        self, inventory: Inventory, material: Material, software: Software, images: Images = lambda _facts: {}
    ) -> None:
        self._inventory = inventory
        self._material = material
        self._software = software
        self._find_images = images
        self._images: dict[str, Mapping[str, NodeImage | str]] = {}
        self._wheels: dict[str, tuple[Blob, ...]] = {}
        self._asked: dict[str, _AnsweredQuestion] = {}
        self._inherited: dict[str, _AnsweredQuestion] = {}
        self._facts: dict[str, Facts] = {}

    def inherit_facts(self, earlier: NodePlanner) -> None:
        """Make the first plan from the other planner's facts, as far as they are recent. No node may have been changed."""
        self._inherited = dict(earlier._asked)

    def gather(self, node: Node, ask: Callable[[FactsQuery], Facts]) -> Facts:
        """Ask the node for the facts that its plan needs, twice if the first answer calls for more, and remember the
        request."""
        earlier = self._asked.get(node.name)
        question = earlier.question if earlier else build_fact_question(self._inventory, node, self._material)
        known = self._inherited.pop(node.name, None)
        if (
            known
            and 0 <= time.time() - known.now_s < RECENT_FACTS_S
            and not build_follow_up_question(self._inventory, node, self._material, known.facts, known.question)
        ):
            self._asked[node.name] = known
            return known.facts
        facts = ask(question)
        follow_up = build_follow_up_question(self._inventory, node, self._material, facts, question)
        if follow_up is not None:
            question = follow_up
            facts = ask(follow_up)
        self._asked[node.name] = _AnsweredQuestion(question, time.time(), facts)
        return facts

    def prepare(self, facts: Mapping[str, Facts]) -> None:
        """Remember the facts, and find the wheels and container images for the nodes that have none yet.

        Both are stored by node, so later calls only update that node's facts.
        """
        self._facts |= facts
        missing = {name: node_facts for name, node_facts in facts.items() if name not in self._wheels}
        if missing:
            self._wheels |= self._software(missing)
            self._images |= self._find_images(missing)

    def plan(self, node: Node, facts: Facts) -> NodePlan:
        """Return the changes that the node needs, with the wheels and images that `prepare` has found for it."""
        wheels = self._wheels.get(node.name, ())
        digest = hashlib.sha256(" ".join(wheel.digest for wheel in wheels).encode()).hexdigest()
        material = replace(self._material, wheels=wheels, software=digest, images=self._images.get(node.name))
        asked = self._asked[node.name]
        plan = build_node_plan(self._inventory, node, material, facts, now_s=asked.now_s, asked=asked.question)
        return replace(
            plan, notes=(*plan.notes, *list_slurm_warnings(self._inventory, node.name, self._facts | {node.name: facts}))
        )
