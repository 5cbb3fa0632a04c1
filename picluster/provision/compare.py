"""Compares resources with facts: an ordered list of changes, with a reason for each.

    question(resources)              the question to the node
    compare(node, resources, facts)  the changes

Before a change that requires a restart, a stamp is cleared on the node (`picluster.provision.restarts`): wherever the
connection is cut, either nothing was changed, or the next comparison finds the restart due.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from picluster.errors import ProvisionError
from picluster.provision import steps
from picluster.provision.facts import Facts, FileFact, Question, merged
from picluster.provision.plan import Change, NodePlan
from picluster.provision.resources import Resource
from picluster.provision.restarts import Effect, Handler, Service

PENDING = ""
"""The value of a stamp whose restart or other effect is still due."""


def question(resources: Iterable[Resource]) -> Question:
    """What must be known to compare these resources."""
    return merged(resource.question for resource in resources)


def compare(node: str, resources: Sequence[Resource], facts: Facts) -> NodePlan:
    """The changes of this node. The facts must answer a question that covers all of these resources."""
    try:
        return NodePlan(node, tuple(_changes(resources, facts)))
    except ProvisionError as error:
        return NodePlan(node, problem=str(error))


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
