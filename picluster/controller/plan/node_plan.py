"""The plan for one node: its wanted state compared with its facts, unless there is an obstacle or too little disk space."""

from __future__ import annotations

from dataclasses import replace

from picluster.controller.plan.desired_state import questions, wanted
from picluster.controller.plan.preflight import notes, obstacle, too_full
from picluster.core.model.inventory import Inventory, Node
from picluster.provision.compare import compare, question
from picluster.provision.facts import Facts, Question, covers, merged
from picluster.provision.node_context import Material, NodeContext
from picluster.provision.plan import NodePlan
from picluster.services.install import desired_services


def unasked(inventory: Inventory, node: Node, material: Material, facts: Facts, asked: Question) -> Question | None:
    """A second question, if the facts show that more must be known; None where the first one was enough."""
    needed = question(wanted(inventory, node, material, facts, now_s=0.0))
    # Known blobs only save sending them, so they need no second question.
    return None if covers(asked, replace(needed, blobs=())) else merged([asked, needed])


def plan_for(
    inventory: Inventory, node: Node, material: Material, facts: Facts, *, now_s: float, asked: Question | None = None
) -> NodePlan:
    """The plan for this node. `now_s` is the controller's time when it received the facts; `asked` is the question that it
    asked, by default `questions`."""
    context = NodeContext(inventory, node, material, facts, now_s)
    known = tuple(notes(context))
    if problem := obstacle(context):
        return NodePlan(node.name, problem=problem, notes=known)
    if unasked(inventory, node, material, facts, asked or questions(inventory, node, material)) is not None:
        return NodePlan(node.name, problem="its facts are incomplete: ask the question of `unasked`", notes=known)
    plan = compare(node.name, wanted(inventory, node, material, facts, now_s=now_s), facts)
    if problem := too_full(context, plan.changes):
        return NodePlan(node.name, problem=problem, notes=known)
    return replace(plan, notes=known, unable=desired_services.unable(context))
