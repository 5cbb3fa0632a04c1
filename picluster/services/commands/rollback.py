"""`picluster services rollback`: brings back the version from before a service's last update, with or without its data."""

from __future__ import annotations

import json
import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import Move
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_at_terminal, confirm, show_activity, show_lines, show_message
from picluster.core.console.options import DryRunOption, JsonOption, YesOption, flag
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.errors import AccessError, PiclusterError, ProvisionError
from picluster.inventory.apps import services_named
from picluster.inventory.groups import ServiceGroup, group_of
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.stored import StoredInventory
from picluster.inventory.value_reader import suggest_option
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import LiveWatcher, choose_watcher
from picluster.provision.commands.ssh_session import identify_controller, lock_cluster, open_session
from picluster.provision.facts import FactsQuery
from picluster.provision.node_context import list_planned_services
from picluster.provision.nodes.node_client import ask_facts
from picluster.provision.versions import NIGHTLY_IMAGES
from picluster.services.commands.container_images import open_container_images
from picluster.services.commands.service_options import ServiceArgument
from picluster.services.commands.update_consent import WithoutBackupOption, confirm_irreversible
from picluster.services.updates.record import LastUpdate
from picluster.services.updates.requests import GetLastUpdate, SetContainers, StageRollback
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from picluster.services.updates.shared_data import list_data_users, list_outside_data
from picluster.volumes.rules.admission import Need, Source, StartVerdict, Unknown, admit
from picluster.volumes.rules.data_marks import DataStamp

MANUAL_ROLLBACK_HINT = (
    "Set the earlier version in the inventory and run picluster up. For earlier data, use picluster restore"
)
KEPT_DATA = "the current data, which the earlier version may not be able to read"


def new_update_id() -> str:
    """Return the current time as the ID of a new update. The folders with kept data are named after it."""
    return time.strftime("%Y-%m-%d-%H%M%S")


class RollbackOptions(ServiceArgument, YesOption, DryRunOption, JsonOption, WithoutBackupOption):
    keep_data: bool = flag(
        "--keep-data", help="restore the previous version, but keep the current data (default: roll the data back too)"
    )


@frozen_dataclass
class Rollback:
    """One of the two ways to take an update back."""

    last_update: LastUpdate
    group: ServiceGroup
    node: str
    with_data: bool
    must_move: bool
    warnings: tuple[str, ...]
    lines: tuple[str, ...]
    """All that the owner reads before the question."""


def run(options: RollbackOptions) -> int:
    """Run `picluster services rollback`: show the plan, ask, and take the last update back. Return the exit code."""
    path, inventory = open_inventory(options.inventory)
    names = [service.name for service in inventory.services]
    service_names = [service.name for service in services_named(inventory, options.service)]
    if not service_names:
        raise PiclusterError(f"there is no service {options.service} in {path}. {suggest_option(options.service, names)}")
    whole_group = group_of(inventory.services, service_names[0])
    with (
        lock_cluster(path, "rollback"),
        open_session(path, inventory, choose_watcher(inventory.nodes, quiet=options.json)) as session,
    ):
        confirm_unsaved = partial(confirm_irreversible, has_flag=options.without_backup, yes=options.yes)
        rollout = Rollout(
            session.pool,
            inventory,
            identify_controller(),
            time.sleep,
            confirm_unsaved,
            is_watched=isinstance(session.watcher, LiveWatcher),
        )
        active_nodes, updates, other_nodes = _fetch_last_update(
            rollout, inventory, whole_group, options.service, service_names
        )
        silent_nodes = [name for name in other_nodes if name in rollout.cluster.silent_nodes]
        plan = partial(_plan_rollback, inventory, whole_group, active_nodes, updates, other_nodes, silent_nodes)
        rollback = plan(keeps_data=options.keep_data)
        session.watcher.clear_display()
        if not options.json:
            show_lines(*rollback.lines)
        if options.dry_run:
            if options.json:
                print(
                    json.dumps(to_plain(replace(rollback.last_update, has_data=updates[rollback.node].has_data)), indent=2)
                )
            return 0
        if (keeps_data := _ask_for_choice(rollback, options)) is None:
            show_message("nothing was done")
            return 0
        rollback = plan(keeps_data=keeps_data)
        node, group, last_update = rollback.node, rollback.group, rollback.last_update
        session.ask_for_password(member for member in inventory.nodes if member.name in updates)
        if rollback.must_move:
            _move_address(rollout.cluster, str(group.services[0].address), active_nodes[0], node)
        ending = UpdateOutcome(last_update.changed, new_update_id(), title=whole_group.services[0].app)
        number = max(int(time.time()), *(update.number + 1 for update in updates.values()))
        rollout.send_each(updates, StageRollback(group.name, ending.id, number, with_data=not keeps_data))
        rollout.try_and_conclude(group, list(updates), ending, rehearses=False, follows=rollback.with_data)
        if not ending.failure:
            _restore_container_list(
                rollout, group.name, last_update, [name for name in rollout.cluster.fetch_statuses() if name not in updates]
            )
            ending.notes += [*rollback.warnings, _pin_earlier_images(rollout, path, group, node, updates[node])]
            ending.notes += ["backups record the newer version until you run picluster up"] if inventory.backup else []
        session.watcher.clear_display()
    _print_result(ending, as_json=options.json)
    return 1 if ending.failure else 0


def _plan_rollback(
    inventory: Inventory,
    whole_group: ServiceGroup,
    active_nodes: Sequence[str],
    updates: Mapping[str, LastUpdate],
    other_nodes: Sequence[str],
    silent_nodes: Sequence[str],
    *,
    keeps_data: bool,
) -> Rollback:
    """Raises PiclusterError if the earlier data is wanted and cannot be used."""
    node = _choose_rollback_node(whole_group, active_nodes, updates, silent_nodes, keeps_data=keeps_data)
    last_update = updates[next((name for name in active_nodes if name in updates), node)]
    members = tuple(service for service in whole_group.services if service.unit in last_update.units)
    group = ServiceGroup(last_update.name, members or whole_group.services)
    unsaved = (*updates[node].unsaved, *list_outside_data(inventory, whole_group))
    warnings = [] if keeps_data else describe_unrestored_data(whole_group, last_update.units, unsaved)
    warnings += filter(None, [last_update.address_note])
    if other_nodes:
        warnings.append(f"{' and '.join(other_nodes)} will be skipped and will need picluster up afterwards")
    with_data = last_update.uses_data and not keeps_data
    if with_data and (users := list_data_users(inventory, group)):
        warnings.append(f"anything that {' and '.join(users)} wrote to it since the update is rolled back too")
    must_move = with_data and node not in active_nodes
    lines = (
        *_describe_rollback(last_update, group, keeps_data=keeps_data),
        *([f"it moves to {node} first, which has the earlier data"] if must_move else []),
        *warnings,
        *([f"--keep-data rolls back only the version, and keeps {KEPT_DATA}"] if with_data else []),
    )
    return Rollback(last_update, group, node, with_data, must_move, tuple(warnings), lines)


def _ask_for_choice(rollback: Rollback, options: RollbackOptions) -> bool | None:
    """Return whether the current data is kept, or None if the owner wants no rollback.

    `--yes` takes the data back too. That can be undone: a node refuses unless it can set the current data aside.
    """
    if options.yes or not rollback.with_data:
        return options.keep_data if confirm("Roll it back?", yes=options.yes) else None
    try:
        answer = ask_at_terminal("Roll it back with its data (y), or keep the current data (k)? [y/k/N] ", secret=False)
    except AccessError as error:
        fix = "Confirm with --yes, or with --yes --keep-data"
        raise PiclusterError(f"there is no terminal for confirmation: Roll it back? {fix}") from error
    return {"y": False, "yes": False, "k": True, "keep": True}.get(answer.lower())


def _print_result(ending: UpdateOutcome, *, as_json: bool) -> None:
    message = ending.failure or f"{ending.subject} is back on its earlier version"
    message += "" if ending.failure or ending.is_tried else ", without a trial"
    if as_json:
        print(json.dumps({"well": not ending.failure, "told": message, "notes": ending.notes}, indent=2))
    else:
        headline, *details = message.splitlines()
        success_sign = "✓" if ending.is_tried else "!"
        sign = "✗" if ending.failure else success_sign
        show_lines(f"{sign} {headline}", *(f"    {line}" for line in (*details, *ending.notes)))


def _restore_container_list(rollout: Rollout, group_name: str, last_update: LastUpdate, nodes: Sequence[str]) -> None:
    """Put the app's earlier containers back into the inventory of these nodes, which had no part in the rollback.

    They show the app too, and the earlier version may have other containers. Failures are ignored. `group_name` names the
    service group that was rolled back. Nothing is done unless `last_update` was that of an app.
    """
    if last_update.app:
        with suppress(ProvisionError):  # the next picluster up fixes that
            rollout.send_each(nodes, SetContainers(group_name, last_update.app, StoredInventory.read(last_update.sections)))


def describe_unrestored_data(group: ServiceGroup, units: Collection[str], unsaved: Sequence[str]) -> list[str]:
    """Return a list with one warning that names the data which a rollback does not put back, or an empty list.

    The update has saved the data of the `units`, except for the paths in `unsaved`.
    """
    others = (
        other
        for other in (*group.services, *group.outside)
        if other.unit not in units and (other.volumes or other.container)
    )
    names = " and ".join(dict.fromkeys((*unsaved, *(service.name for service in others))))
    line = (
        f"the data of {names} is not rolled back, and the earlier version may not be able to read it. See picluster restore"
    )
    return [line] if names else []


def _fetch_last_update(
    rollout: Rollout, inventory: Inventory, group: ServiceGroup, name: str, service_names: Sequence[str]
) -> tuple[Sequence[str], dict[str, LastUpdate], list[str]]:
    """Ask the nodes for the last update of these services.

    Returns the nodes on which they run, the update by each node that has it, and the other nodes that could run them. Raises
    PiclusterError if there is no earlier version. Only an update that has changed one of `service_names` counts. `name` is
    what messages call them.
    """
    nodes = [
        node.name
        for node in inventory.nodes
        if all(
            member in list_planned_services(inventory, node) and not member.describe_missing_data(node.name)
            for member in group.services
        )
    ]
    reachable = [node for node in rollout.cluster.fetch_statuses() if node in nodes] or nodes
    snapshot = rollout.fetch_snapshot(reachable)
    members = [service.name for service in group.services]
    views = [view for view in (snapshot.services if snapshot else ()) if view.name in members]
    active_nodes = list(dict.fromkeys(node for view in views for node in view.active_on))
    if (
        snapshot and not active_nodes and not any(view.stopped for view in views) and group.run is RunMode.ONCE
    ):  # it has failed
        active_nodes = [holder] if (holder := holder_of(snapshot, group.services[0].address)) else []
    answers = rollout.send_each(reachable, GetLastUpdate(group.name, tuple(service_names)))
    relevant_updates = {node: answer for node, answer in answers.items() if answer and {*answer.changed} & {*service_names}}
    if not relevant_updates or (active_nodes and relevant_updates.keys().isdisjoint(active_nodes)):
        raise PiclusterError(f"the nodes have no earlier version of {name}. {MANUAL_ROLLBACK_HINT}")
    update_keys = {node: answer.versions or answer.id for node, answer in relevant_updates.items()}
    chosen_key = update_keys[max(relevant_updates, key=lambda node: (node in active_nodes, relevant_updates[node].id))]
    updates_by_node = {node: relevant_updates[node] for node in relevant_updates if update_keys[node] == chosen_key}
    other_nodes = [node for node in nodes if node not in updates_by_node]
    return active_nodes, updates_by_node, other_nodes


def _choose_rollback_node(
    group: ServiceGroup,
    active_nodes: Sequence[str],
    updates_by_node: Mapping[str, LastUpdate],
    silent_nodes: Sequence[str],
    *,
    keeps_data: bool,
) -> str:
    """Return the node for the rollback, preferably one that has the earlier data and runs the services.

    Raises PiclusterError if the earlier data is needed and cannot be used. The candidates are the keys of `updates_by_node`,
    and `active_nodes` run the services now. `silent_nodes` do not answer, so the error says that they may have the data.
    With `keeps_data`, the present data stays and the earlier data is not needed.
    """
    names = sorted(updates_by_node, key=lambda name: (not updates_by_node[name].has_data, name not in active_nodes))
    alternative = f"add --keep-data to keep the current data, or see picluster restore {group.name}"
    if keeps_data or not updates_by_node[names[0]].uses_data:
        return names[0]
    sources = [Source(name, DataStamp() if updates_by_node[name].has_data else None) for name in names]
    admission = admit(None, Need(current=tuple(names)), [*sources, *(Source(name, Unknown("")) for name in silent_nodes)])
    if admission.source is None:
        hint = f"; {' and '.join(silent_nodes)} may have it" if admission.verdict is StartVerdict.WAIT else ""
        raise PiclusterError(f"no reachable node has the data of {group.name} from before its update{hint}; {alternative}")
    node = admission.source.name
    if not active_nodes or (node not in active_nodes and group.run is not RunMode.ONCE):
        raise PiclusterError(f"{group.name} is not running. Run picluster services start {group.name}; or {alternative}")
    return node


def _move_address(cluster: Cluster, address: str, holder: str, node: str) -> None:
    """Move the address from `holder` to `node`, and wait for it. Raises PiclusterError if it does not arrive."""
    cluster.ask(holder, Move(address, node))
    cluster.wait_until_released(holder, [address], cluster.make_stage_reporter(holder))
    if not cluster.wait_until_held(address, node):
        raise PiclusterError(
            f"the address {address} did not move to {node}, which has the earlier data. See picluster status"
        )


def _describe_rollback(previous: LastUpdate, group: ServiceGroup, *, keeps_data: bool) -> Iterator[str]:
    """Yield the lines that tell the owner what the rollback will do to the version and to the data.

    With `keeps_data`, they warn that the present data stays, instead of listing the files that are set aside. Data is
    mentioned only if the update `previous` uses any.
    """
    ago = f" {format_duration(max(0.0, time.time() - previous.tried_s))} ago" if previous.tried_s else ""
    apps = {service.name: service.app_name for service in group.services}
    name = " and ".join(dict.fromkeys(apps.get(name, group.app_name) for name in previous.changed))
    restarted = [service.name for service in group.services if not (keeps_data and service.unit in previous.running)]
    restarts = f", and restarts {join_with_and(restarted)}".removesuffix(f" {name}" if restarted == [name] else "")
    yield f"{name} rolls back to the version from before its update{ago}{restarts}"
    if previous.uses_data and keeps_data:
        yield f"it keeps {KEPT_DATA}"
    elif previous.uses_data:
        count = previous.written
        others = [other.name for other in group.services if other.name not in previous.changed]
        amount = "1 file" if count == 1 else f"{count} files"
        yield f"its data is rolled back too. All changes since then are set aside ({amount})"
        yield from (f"    {name}" for name in previous.newest)
        if unlisted_count := count - len(previous.newest):
            yield f"    and {unlisted_count} more"
        if others:
            yield f"this includes the data of {join_with_and(others)}"


def _pin_earlier_images(rollout: Rollout, path: Path, group: ServiceGroup, node: str, previous: LastUpdate) -> str:
    """Pin the images from before the update beside the inventory at `path`, and return a sentence on what the next `up` will
    do. Unless the pins cover the whole update, it tells the owner to take the change back in the inventory too."""
    images = open_container_images(path, show_activity)
    facts = rollout.run_on_nodes([node], lambda _, shell: ask_facts(shell, FactsQuery(stamps=(NIGHTLY_IMAGES,))))[node]
    references = {service.name: service.container.image for service in group.services if service.container}
    are_pinned = [
        images.pin_earlier_image(references.get(name, ""), image_id, facts) for name, image_id in previous.images.items()
    ]
    if any(is_built_image(references.get(name, "")) for name in previous.images):
        return "undo the change in the source too, or the next picluster up reapplies it"
    if are_pinned and all(are_pinned) and not previous.has_files:
        return "picluster up keeps the earlier image until the next picluster services update"
    return "undo the change in the inventory too, or the next picluster up reapplies it"


COMMAND = Command(RollbackOptions, run, only_looks=True)
