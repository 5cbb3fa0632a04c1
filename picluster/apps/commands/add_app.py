"""`picluster services add FOLDER`: an app, written into the inventory as a few lines that name its Compose file."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from picluster.apps.commands.app_notes import describe_notes_of_one_app, find_new_warnings
from picluster.apps.commands.app_plan import check_answers, plan_app
from picluster.apps.commands.app_sizes import measure_room_for_copies
from picluster.apps.commands.disk_choice import DiskChoice, survey_local_folders
from picluster.apps.commands.first_backup import add_first_backup
from picluster.apps.commands.image_check import ImageCheck
from picluster.apps.commands.import_services import build_conversion_report, describe_conversion_notes
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.commands.shown_notes import record_shown_notes
from picluster.apps.compose.project import ComposeProject, find_compose_file
from picluster.apps.docker_tools import has_only_tools
from picluster.apps.mounts.decisions import describe_mounts
from picluster.apps.recipes.commands.keep_choice import describe_keep, find_ssd_nodes
from picluster.apps.routes.decisions import describe_route_decisions
from picluster.core.console.dialogue import confirm, show_lines, show_next_steps
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.commands.app_facts import describe_app
from picluster.inventory.commands.inventory_option import format_up_command
from picluster.inventory.files import read_document
from picluster.inventory.loader import load, reusing_loads
from picluster.inventory.survival import can_survive_node_failure, describe_survival, find_app_needs
from picluster.services.links.calls import list_distant_partners
from picluster.services.links.machine_ports import describe_localhost


@reusing_loads()
def add_app(
    path: Path,
    compose: Path,
    preset_answers: Mapping[str, str],
    *,
    asks: bool,
    dry_run: bool,
    as_json: bool,
    verbose: bool = False,
) -> int:
    """Add a Compose file, or the one in a folder, to the inventory at `path`, print a report, and return 0.

    With `asks`, the owner is asked for answers that are not preset. The secrets of new sites are written too, and the old
    inventory is kept as a backup. A dry run writes none of these. `preset_answers` are the values of `--set` by name. Unless
    they have `keep`, the nodes are asked about their disks. A `verbose` report also quotes the new sections.
    """
    project = ComposeProject(find_compose_file(compose))
    document = read_document(path)
    check_answers(preset_answers)
    inventory = load(document.text, str(path))
    image_check = ImageCheck(inventory, path)
    facts = _collect_facts(project, inventory, path, preset_answers, asks=asks)
    facts = replace(facts, list_image_ports=image_check.list_exposed_ports)
    planned = plan_app(project, document.text, path, preset_answers, facts, asks=asks)
    if asks and has_keyboard() and "address" not in preset_answers and (address := _offer_shared_address(planned)):
        planned = plan_app(project, document.text, path, {**preset_answers, "address": address}, facts, asks=asks)
    name = planned.name
    after = planned.after
    services = services_named(after, name)
    images = image_check.judge_apps([planned], {})
    text, backup_lines = add_first_backup(path, document.text, planned.text)
    if not dry_run:
        planned.sites.write_secrets()
    backup_file = None if dry_run else replace_file(path, document.encode(text))
    if not dry_run:
        record_shown_notes(path, after, [name])
    if as_json:
        print(json.dumps(_build_json_report(path, planned, has_images=images.are_usable(name)), indent=2))
        return 0
    verdict = describe_survival(
        after, name, services, obstacle=images.obstacles.get(name, ""), doubt=images.doubts.get(name, "")
    )
    warnings = find_new_warnings(text, document.text, str(path))
    show_lines(
        f"{path}  now has the app {name} (previous version: {backup_file.name})" if backup_file else f"{path}  would get",
        *(f"    {line}" for line in planned.sections.splitlines() if verbose),
        *describe_app(after, name),
        *describe_conversion_notes(replace(planned.imported, left=warnings, own=planned.imported.own if verbose else ())),
        *describe_keep(services if planned.is_keep_chosen else ())[: None if verbose else 1],
        *backup_lines,
        *describe_mounts(decision for decision in planned.folders.decisions if decision.needs_attention),
        *describe_route_decisions(planned.sites.decisions),
        *describe_notes_of_one_app(planned),
        *describe_localhost(after, [name]),
        *images.describe_unchecked_images(),
        verdict,
    )
    if backup_file:
        removal = [f"To remove it: picluster services remove {name}"]
        is_useless = planned.obstacle and has_only_tools(project)
        show_next_steps(*(removal if is_useless else _describe_next_steps(path, planned)))
    return 0


def _build_json_report(path: Path, planned: PlannedApp, *, has_images: bool) -> dict[str, object]:
    name = planned.name
    after = planned.after
    return {
        "inventory": str(path),
        "app": name,
        "keys": planned.keys,
        **build_conversion_report(planned.imported),
        "data": [
            {"from": folder.origin, "volume": folder.volume, "folder": folder.path} for folder in apps_of(after)[name].data
        ],
        "mounts": [decision.as_json() for decision in planned.folders.decisions],
        "routes": [decision.as_json() for decision in planned.sites.decisions],
        "survives": has_images and can_survive_node_failure(after, name, services_named(after, name)),
    }


def _collect_facts(
    project: ComposeProject, inventory: Inventory, path: Path, preset_answers: Mapping[str, str], *, asks: bool
) -> AppFacts:
    facts = AppFacts() if "keep" in preset_answers else AppFacts(ssd_nodes=find_ssd_nodes(inventory, path))
    if "nodes" not in preset_answers:
        facts = replace(facts, room_bytes=measure_room_for_copies(inventory, path))
    if "shares" in preset_answers:
        return facts
    folders = survey_local_folders([project], path)
    choice = DiskChoice(inventory, path, preset_answers)
    if asks and has_keyboard():
        choice.ask(folders)
    return replace(facts, folders=choice.apply(folders))


def _offer_shared_address(planned: PlannedApp) -> str:
    """Return the address of the app whose calls would cross the network, if the owner wants the new app there."""
    for partner in list_distant_partners(planned.after, planned.name)[:1]:
        risk = f"Traffic between {planned.name} and {partner.app} would cross your network unencrypted"
        if confirm(f"{risk}. Give it the address of {partner.app}, so that they stay on one Pi?", yes=False):
            return partner.address or ""
    return ""


def _describe_next_steps(path: Path, planned: PlannedApp) -> Iterator[str]:
    name = planned.name
    has_volume = bool(apps_of(planned.after)[name].volume)
    data_bytes = planned.data_bytes
    needs = find_app_needs(planned.after, name)
    if planned.obstacle or needs.doubts or needs.missing_files or needs.external_volumes or needs.check_builds().refusals:
        yield f"Fix the errors, then run: picluster check. To remove the app instead: picluster services remove {name}"
    yield f"To deploy it, now and after each edit: {format_up_command(path)}"
    are_beside = [folder.origin.startswith(".") for folder in apps_of(planned.after)[name].data if folder.origin]
    if has_volume and (data_bytes == 0 or all(are_beside)):  # `up` brings the folders beside the Compose file
        yield f"If it has data on another machine: picluster services copy {name} --from USER@HOST:FOLDER"
    elif has_volume and any(are_beside):
        yield f"If Docker has data of it in volumes or other folders: picluster services copy {name}"
    elif has_volume:
        amount = f"its {format_size(data_bytes)} of data" if data_bytes else "its data (only root can see the size)"
        yield f"To copy {amount}: picluster services copy {name}"
