"""Compares resources with facts: an ordered list of changes, with a reason for each.

    question(resources)              the question to the node
    unasked(…)                       a second question, which few nodes need
    compare(node, resources, facts)  the changes
    plan_for(…)                      all of it for one node, with obstacles and disk space

Before a change that requires a restart, a stamp is cleared on the node (`picluster.provision.restarts`): wherever the
connection is cut, either nothing was changed, or the next comparison finds the restart due.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from picluster.controller.plan.desired_state import questions, wanted
from picluster.controller.plan.preflight import notes, obstacle, too_full
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import ProvisionError
from picluster.provision import steps
from picluster.provision.facts import Facts, FileFact, Question, covers, merged
from picluster.provision.node_context import Material, NodeContext
from picluster.provision.plan import Change, NodePlan
from picluster.provision.resources import Resource
from picluster.provision.restarts import Effect, Handler, Service

__all__ = ["compare", "plan_for", "question", "unasked"]

PENDING = ""
"""The value of a stamp whose restart or other effect is still due."""


def question(resources: Iterable[Resource]) -> Question:
    """What must be known to compare these resources."""
    return merged(resource.question for resource in resources)


def unasked(inventory: Inventory, node: Node, material: Material, facts: Facts, asked: Question) -> Question | None:
    """A second question, if the facts show that more must be known; None where the first one was enough."""
    needed = question(wanted(inventory, node, material, facts, now_s=0.0))
    # Known blobs only save sending them, so they need no second question.
    return None if covers(asked, replace(needed, blobs=())) else merged([asked, needed])


def compare(node: str, resources: Sequence[Resource], facts: Facts) -> NodePlan:
    """The changes of this node. The facts must answer a question that covers all of these resources."""
    try:
        return NodePlan(node, tuple(_changes(resources, facts)))
    except ProvisionError as error:
        return NodePlan(node, problem=str(error))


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
    return replace(plan, notes=known)


def _changes(resources: Sequence[Resource], facts: Facts) -> Iterator[Change]:
    handlers: list[Handler] = [resource for resource in resources if isinstance(resource, Effect | Service)]
    for resource in resources:
        for change in resource.changes(facts):
            pending = [name for name in _dependents(resource, handlers) if facts.stamps.get(name) != PENDING]
            facts = _as_they_will_be(facts, change, pending)
            yield replace(change, steps=(*(steps.Stamp(name, PENDING) for name in pending), *change.steps))


def _as_they_will_be(facts: Facts, change: Change, pending: Sequence[str]) -> Facts:
    """The facts after this change, for the resources that follow: two of them may change one file."""
    files = {step.path: _written(step) for step in change.steps if isinstance(step, steps.Write)}
    links = {step.path: step.target for step in change.steps if isinstance(step, steps.MakeLink)}
    stamps = {step.name: step.value for step in change.steps if isinstance(step, steps.Stamp)}
    return replace(
        facts,
        files={**facts.files, **files},
        links={**facts.links, **links},
        stamps={**facts.stamps, **dict.fromkeys(pending, PENDING), **stamps},
    )


def _written(step: steps.Write) -> FileFact:
    return FileFact(hashlib.sha256(step.content).hexdigest(), step.mode, step.owner, step.content)


def _dependents(resource: Resource, handlers: Iterable[Handler]) -> Iterator[str]:
    for handler in handlers:
        yield from (name for name, needed in handler.dependencies.items() if resource in needed)
