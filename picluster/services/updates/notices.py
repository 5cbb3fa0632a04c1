"""The lines of a plan that tell what the updates do to running apps. With the plan's changes, they name every restart."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.provision.facts import Facts
from picluster.provision.plan import RESTART_NOTICE, NodePlan
from picluster.provision.restarts import RUNNING
from picluster.provision.steps import LoadImage
from picluster.services.updates.update import Update, add_network_users


def describe_effects(
    services: Sequence[Service], plans: Sequence[NodePlan], updates: Sequence[Update], facts: Mapping[str, Facts]
) -> list[str]:
    """Return the lines that the changes in these `plans` lack. `services` are all of the new inventory."""
    lines = [line for update in updates for line in _describe_new_version(update, facts)]
    for plan in (plan for plan in plans if plan.changes):
        meanings = {change.meaning for change in plan.changes}
        named = {service.name for service in services if RESTART_NOTICE.format(service.name) in meanings}
        running = {service.name for service in services if _is_running(service, facts[plan.node])}
        tried = [
            update
            for update in updates
            if plan.node in update.changes and any(service.name in running for service in update.restarted_group.services)
        ]
        updated = {service.name for update in tried if not update.reloads for service in update.restarted_services}
        restarted = add_network_users(named | updated, services)
        lines += (RESTART_NOTICE.format(name) for name in sorted((restarted & running) - named))
        lines += (f"{name} starts again, unless you have stopped it" for name in sorted(updated - running))
        for update in tried:
            lines += (
                f"{database.name} restarts too, since {reason}"
                if reason
                else f"{database.name} keeps running, and restarts only if the update is undone"
                for database, reason in update.judge_databases().items()
                if database.name in running and (reason or database.name not in restarted)
            )
    return list(dict.fromkeys(lines))


def _describe_new_version(update: Update, facts: Mapping[str, Facts]) -> Iterator[str]:
    if names := list(dict.fromkeys(step.service for step in update.list_steps() if isinstance(step, LoadImage))):
        yield f"{join_with_and(names)} {'gets a new image' if len(names) == 1 else 'get new images'}"
    elif not any(_is_running(service, facts[node]) for service in update.changed for node in update.changes):
        yield f"{update.subject} gets a new version"


def _is_running(service: Service, facts: Facts) -> bool:
    return service.unit in facts.units and facts.units[service.unit].active in RUNNING
