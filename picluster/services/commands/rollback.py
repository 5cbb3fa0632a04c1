"""`picluster services rollback`: brings back the version of a service from before its last update, with its data."""

from __future__ import annotations

import argparse
import json
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from picluster.core.console.dialogue import confirmed, show_lines, tell
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Run
from picluster.core.texts.amounts import duration
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.value_reader import suggestion
from picluster.provision.commands.chosen_nodes import opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import alone, session, who
from picluster.provision.facts import Question
from picluster.provision.node_context import services_of
from picluster.provision.nodes.node_client import ask_facts
from picluster.services.commands.container_images import container_images
from picluster.services.updates.changes import Group, groups_of
from picluster.services.updates.rollout import Ending, Rollout

__all__ = ["left_out", "new_update_id", "rollback"]

BY_HAND = "Write the earlier version into the inventory and run picluster up; picluster restore brings earlier data"
Previous = Mapping[str, Any]
"""A node's answer to `previous` (`picluster.services.updates.system.program`)."""


def new_update_id() -> str:
    """It names the folders with kept data."""
    return time.strftime("%Y-%m-%d-%H%M%S")


def rollback(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    names = [service.name for service in inventory.services]
    parts = [service.name for service in services_named(inventory, arguments.service)]
    if not parts:
        raise PiclusterError(f"there is no service {arguments.service} in {path}. {suggestion(arguments.service, names)}")
    whole, smaller = (
        group
        for by_volumes_only in (False, True)
        for group in groups_of(inventory.services, by_volumes_only=by_volumes_only)
        if parts[0] in (service.name for service in group.services)
    )
    with alone(path, "rollback"), session(path, inventory, watcher_for(inventory.nodes, quiet=arguments.json)) as there:
        rollout = Rollout(there.pool, inventory, who(), time.sleep)
        group, known = _last_update(rollout, inventory, (whole, smaller), arguments.service, parts)
        node = _with_data(rollout, group, known, keeps_data=arguments.keep_data)
        units = known[node].get("units", [service.unit for service in smaller.services])
        left = [] if arguments.keep_data else left_out(whole, units, known[node].get("unsaved", ()))
        there.watcher.leave()
        if not arguments.json:
            show_lines(*_plan(known[node], group, keeps_data=arguments.keep_data), *left)
        if arguments.dry_run:
            print(json.dumps(known[node], indent=2)) if arguments.json else None
            return 0
        if not confirmed("Roll it back?", arguments):
            tell("nothing was done")
            return 0
        ending = Ending(tuple(known[node]["changed"]), new_update_id())
        words = ("stage-rollback", group.name, ending.id, *["data"] * (not arguments.keep_data))
        rollout.on(list(known), lambda one, shell: rollout.call(one, shell, *words))
        rollout.decide(group, list(known), ending, rehearses=False, follows=known[node]["uses_data"])
        if not ending.failure:
            ending.notes += [*left, _keep_images(rollout, path, group, node, known[node])]
        there.watcher.leave()
    told = ending.failure or f"{' and '.join(ending.names)} has its earlier version again"
    if arguments.json:
        print(json.dumps({"well": not ending.failure, "told": told, "notes": ending.notes}, indent=2))
    else:
        first, *rest = told.splitlines()
        show_lines(f"{'✗' if ending.failure else '✓'} {first}", *(f"    {line}" for line in (*rest, *ending.notes)))
    return 1 if ending.failure else 0


def left_out(group: Group, units: Collection[str], unsaved: Sequence[str]) -> list[str]:
    """A line about data that does not go back, if the update has saved that of these units, without the paths `unsaved`."""
    others = (one for one in (*group.services, *group.outside) if one.unit not in units and (one.volumes or one.container))
    names = " and ".join((*unsaved, *(service.name for service in others)))
    line = f"the data of {names} is not put back, and the earlier version may not be able to read it. See picluster restore"
    return [line] * bool(names)


def _last_update(
    rollout: Rollout, inventory: Inventory, groups: Sequence[Group], name: str, parts: Sequence[str]
) -> tuple[Group, dict[str, Previous]]:
    """The first of these groups for which the nodes have recorded an update of the service, and their answers."""
    for group in dict.fromkeys(groups):
        if known := _previous(rollout, inventory, group, name, parts):
            return group, known
    raise PiclusterError(f"the nodes have no earlier version of {name}. {BY_HAND}")


def _previous(rollout: Rollout, inventory: Inventory, group: Group, name: str, parts: Sequence[str]) -> dict[str, Previous]:
    """By node; empty if none has one. Raises PiclusterError unless all that could run the service agree on the version."""
    nodes = [
        node.name
        for node in inventory.nodes
        if all(one in services_of(inventory, node) and not one.data_elsewhere(node.name) for one in group.services)
    ]
    seen = rollout.snapshot(nodes)
    reports = [one for view in seen.services if view.name in parts for one in view.nodes] if seen else []
    lacking = {one.node for one in reports if one.note.startswith(("no /dev/", "needs "))}
    answers = rollout.on(nodes, lambda node, shell: rollout.call(node, shell, "previous", group.name))
    known = {node: answer or {} for node, answer in answers.items() if answer or node not in lacking}
    if not any(part in answer.get("changed", ()) for answer in known.values() for part in parts):
        return {}
    if len({answer.get("id") for answer in known.values()}) > 1:
        raise PiclusterError(f"the nodes of {name} did not all get its last update at the same time. {BY_HAND}")
    return known


def _with_data(rollout: Rollout, group: Group, known: Mapping[str, Previous], *, keeps_data: bool) -> str:
    """The node that made the update. Raises PiclusterError if the earlier data is needed, and cannot be used."""
    node = max(known, key=lambda name: known[name]["tried_s"])
    if keeps_data or not known[node]["uses_data"]:
        return node
    other_way = f"add --keep-data to go back with the present data, or see picluster restore {group.name}"
    if not known[node]["tried_s"] or not known[node]["has_data"]:
        raise PiclusterError(f"the data of {group.name} from before its update is not kept any more; {other_way}")
    seen = rollout.snapshot([node])
    places = [name for view in seen.services if view.name == group.name for name in view.active_on] if seen else []
    if node not in places:
        move = f"move {group.services[0].address} --to {node}" if places and group.run is Run.ONCE else ""
        first = f"picluster {move or f'services start {group.name}'}"
        raise PiclusterError(f"the earlier data is on {node}, where {group.name} does not run. Run {first}; or {other_way}")
    return node


def _plan(previous: Previous, group: Group, *, keeps_data: bool) -> Iterator[str]:
    ago = f" {duration(max(0.0, time.time() - previous['tried_s']))} ago" if previous["tried_s"] else ""
    yield f"{' and '.join(previous['changed'])} goes back to the version from before its update{ago}, and restarts"
    if previous["uses_data"] and keeps_data:
        yield "it keeps its present data, which the earlier version may not be able to read"
    elif previous["uses_data"]:
        count = previous["written"]
        others = [
            one.name
            for one in group.services
            if one.unit in previous.get("units", ()) and one.name not in previous["changed"]
        ]
        yield f"its data goes back too. All changes since then are set aside for a week, in {count} file{'s' * (count != 1)}"
        yield from (f"    {name}" for name in previous["newest"])
        yield from [f"    and {count - len(previous['newest'])} more"] * (count > len(previous["newest"]))
        yield from [f"this includes the data of {' and '.join(others)}"] * bool(others)


def _keep_images(rollout: Rollout, path: Path, group: Group, node: str, previous: Previous) -> str:
    """Note the earlier images beside the inventory; returns what the next `up` would do."""
    images, facts = container_images(path, tell), rollout.on([node], lambda _, shell: ask_facts(shell, Question()))[node]
    references = {service.name: service.container.image for service in group.services if service.container}
    kept = [
        facts and images.return_to(references.get(name, ""), number, facts) for name, number in previous["images"].items()
    ]
    if kept and all(kept) and not previous["has_files"]:
        return "picluster up stays with the earlier image, until the next picluster services update"
    return "take the change back in the inventory too, or the next picluster up makes it again"
