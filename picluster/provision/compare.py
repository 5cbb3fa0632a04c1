"""Compares the resources that a node should have with its facts, and lists the changes in order, each with a reason.

Before a change that requires a restart, a stamp is cleared on the node (`picluster.provision.restarts`). So wherever the
connection is cut, either nothing was changed, or the next comparison finds that the restart is due.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence

from picluster.core.frozen import replace
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FactsQuery, FileFact, merge_queries
from picluster.provision.plan import Change, NodePlan
from picluster.provision.remote.steps.files import MakeLink, Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.resources import Resource
from picluster.provision.restarts import Effect, Handler, Service

PENDING = ""
"""The value of a stamp whose restart or other effect is still due."""


def build_facts_query(resources: Iterable[Resource]) -> FactsQuery:
    """Return one query for all the facts that these resources need from a node."""
    return merge_queries(resource.question for resource in resources)


def compare_resources(node: str, resources: Sequence[Resource], facts: Facts) -> NodePlan:
    """Return the plan of changes that give a node these resources.

    The facts must answer a query that covers all the resources. If a resource raises ProvisionError, the plan has that
    problem and no changes.
    """
    try:
        return NodePlan(node, tuple(_plan_changes(resources, facts)))
    except ProvisionError as error:
        return NodePlan(node, problem=str(error))


def _plan_changes(resources: Sequence[Resource], facts: Facts) -> Iterator[Change]:
    """Yield the changes of all resources in order. Each begins with steps that mark the restarts that depend on it as
    due."""
    handlers: list[Handler] = [resource for resource in resources if isinstance(resource, Effect | Service)]
    for resource in resources:
        for change in resource.plan_changes(facts):
            pending = [name for name in _find_dependent_stamps(resource, handlers) if facts.stamps.get(name) != PENDING]
            facts = _predict_facts(facts, change, pending)
            yield replace(change, steps=(*(WriteStamp(name, PENDING) for name in pending), *change.steps))


def _predict_facts(facts: Facts, change: Change, pending_stamps: Sequence[str]) -> Facts:
    """Return the facts as they will be after this change. Later resources are compared with those, since two resources may
    change the same file. The stamps named in `pending_stamps` become `PENDING`, unless the change itself sets them."""
    files = {step.path: _predict_file_fact(step) for step in change.steps if isinstance(step, Write)}
    links = {step.path: step.target for step in change.steps if isinstance(step, MakeLink)}
    stamps = {step.name: step.value for step in change.steps if isinstance(step, WriteStamp)}
    return replace(
        facts,
        files={**facts.files, **files},
        links={**facts.links, **links},
        stamps={**facts.stamps, **dict.fromkeys(pending_stamps, PENDING), **stamps},
    )


def _predict_file_fact(step: Write) -> FileFact:
    """Return what the node will report about the file after this step has written it."""
    return FileFact(hashlib.sha256(step.content).hexdigest(), step.mode, step.owner, step.content)


def _find_dependent_stamps(resource: Resource, handlers: Iterable[Handler]) -> Iterator[str]:
    """Yield the stamp names of the restarts and other effects that must follow a change of this resource."""
    for handler in handlers:
        yield from (name for name, dependencies in handler.dependencies.items() if resource in dependencies)
