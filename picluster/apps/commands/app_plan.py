"""Chooses the name, address, nodes, folders and sites with which a Compose project becomes an app."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path
from typing import cast

from picluster.apps.commands.app_notes import describe_local_data, drop_fixed_notes, list_image_notes, list_seed_notes
from picluster.apps.commands.app_sites import AppSites
from picluster.apps.commands.app_sizes import list_roomy_nodes, propose_mirror_size, warn_of_much_data
from picluster.apps.commands.disk_choice import measure_folder
from picluster.apps.commands.earlier_import import (
    find_earlier_keep,
    find_replaced_services,
    locate_imported_data,
    remove_services,
)
from picluster.apps.commands.import_services import append_checked_sections
from picluster.apps.commands.planned_app import AppFacts, PlannedApp
from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.conversion import ConvertedProject, propose_stack_name
from picluster.apps.compose.draft import ConversionTarget, join_name_parts
from picluster.apps.compose.mounts import DOCKER_VOLUMES, find_mount_point_clashes
from picluster.apps.compose.project import ComposeProject
from picluster.apps.compose.saving_warnings import warn_of_late_saving
from picluster.apps.compose.site_ports import find_home_network
from picluster.apps.docker_tools import leave_out_tools
from picluster.apps.mounts.local_projects import locate_local_source
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.plan import FolderPlan, NewApp, plan_folders
from picluster.apps.moves.folder_routes import read_folder_routes
from picluster.apps.recipes.commands.answers import collect_answers
from picluster.apps.recipes.commands.keep_choice import choose_keep
from picluster.apps.recipes.question import FREE_ADDRESS, NODES, RecipeQuestion, list_member_names
from picluster.apps.recipes.recipe import ServiceRecipe
from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import Route
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.placement import choose_data_nodes
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.node_files import format_relative_path
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of, part_name, services_named
from picluster.inventory.images.known_images import find_known_image
from picluster.inventory.loader import load
from picluster.inventory.survival import find_app_needs, is_attached_device
from picluster.inventory.toml.writer import write_section
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.addresses import explain_unusable_address
from picluster.services.links.calls import describe_links, warn_of_open_links
from picluster.services.links.peers import get_network
from picluster.volumes.inventory import EVERY_WRITE, HERE

SETTINGS = ("address", "nodes", "name", "size", "keep", "shares", "site", "port")
"""The names that `--set` accepts for an app."""
GENERIC_SERVICE_NAMES = ("app", "server", "web", "main")
"""Service names that are too general to name an app."""


def check_answers(preset_answers: Mapping[str, str]) -> None:
    """Raise PiclusterError if `--set` names something that an app does not have.

    `preset_answers` are the values of `--set` by name. Only the names are checked.
    """
    if unknown := [key for key in preset_answers if key not in SETTINGS]:
        raise PiclusterError(f"--set {unknown[0]}: unknown app setting. Use one of {', '.join(SETTINGS)}")


def plan_app(
    whole_project: ComposeProject, text: str, path: Path, presets: Mapping[str, str], facts: AppFacts, *, asks: bool
) -> PlannedApp:
    """Work out the sections, sites, folders and notes with which a Compose project would join the inventory as an app.

    `text` is the inventory at `path`. The owner may be asked questions, but nothing is written. Raises PiclusterError.
    Questions are asked only with `asks`. `presets` are the values of `--set` by name, which replace questions and defaults.
    """
    inventory = load(text, str(path))
    name = presets.get("name") or _propose_app_name(whole_project, inventory)
    project, tool_notes = leave_out_tools(whole_project)
    _refuse_existing_app(inventory, name, project, path)
    target = _build_conversion_target(name, inventory, presets, facts)
    without_shares = project.convert_to_services(target, path)
    replaced = {} if facts.origin else find_replaced_services(inventory, project, name, path)
    main = next((part for part, service in replaced.items() if service.name == name != part_name(name, part)), "")
    settled = locate_imported_data(without_shares, replaced)
    new_app = NewApp(
        name,
        facts.project,
        str(project.folder),
        without_shares,
        presets.get("address", ""),
        _parse_shares_answer(presets),
        settled,
    )
    folders = plan_folders(new_app, inventory, facts.folders)
    clashes = find_mount_point_clashes(name, without_shares.exports, apps_of(inventory).values())
    shares = [*folders.shares, *(clash.free_place for clash in clashes)]
    imported = project.convert_to_services(replace(target, main=main, shares=shares), path)
    places = locate_imported_data(imported, replaced) | folders.volumes
    keys: dict[str, object] = {"compose": _make_relative_compose_path(project, path)}
    keys |= {"from": facts.origin} if facts.origin else {}
    address = next((service.address for service in replaced.values() if service.address), "")
    data_bytes = folders.data_bytes if facts.origin else _measure_local_data(project, imported, places, facts.folders)
    roomy = _list_nodes_for_further_copies(imported, presets, facts, data_bytes)
    answers = _propose_address_and_nodes(inventory, imported, presets, facts, folders, roomy)
    keys |= (
        {"address": address} if address else _choose_address_and_nodes(inventory, path, answers, imported, roomy, asks=asks)
    )
    has_volume = bool(facts.origin) or any(volume.folder not in places for volume in imported.volumes)
    if has_volume or not replaced:  # `up` may find a volume in an image
        nodes = cast("list[str]", keys.setdefault("nodes", _list_nodes_of_address(inventory, address)))
        keep = presets.get("keep", find_earlier_keep(replaced) or choose_keep(nodes, facts.ssd_nodes))
        keys |= _build_volume_keys(keep, presets.get("size", ""), data_bytes or 0, imported)
    renamed = _rename_clashing_folders(imported) | folders.folders
    extras = {"shares": shares, "volumes": places, "folders": renamed, "main": main, "leave_out": list(project.left_out)}
    keys |= {key: value for key, value in (extras | _build_link_keys(imported, facts)).items() if value}
    sections = _format_sections(name, keys, facts.images)
    edited_text = folders.edit_other_apps(remove_services(text, replaced.values()), str(path))
    new_text = append_checked_sections(edited_text, str(path), sections)
    routes = _read_own_routes(whole_project, target, path) if facts.routes is None else facts.routes
    plan = SitePlan(
        path, new_text, routes, facts.machine_address, dict(facts.site_secrets), taken_addresses=facts.taken_addresses
    )
    fetch_ports = partial(_find_exposed_ports, imported, facts)
    sites = AppSites(name, imported, presets, asks and has_keyboard(), fetch_ports, plan, facts.project)
    without_sites = _load_with_usable_address(new_text, path, name)
    sites.add_to_plan(is_reached=any(map(_is_reached, services_named(without_sites, name))))
    notes = [*tool_notes, *sites.list_warnings()]
    notes += () if facts.origin else describe_local_data(inventory, project, imported, replaced, places)
    notes += (*warn_of_much_data(data_bytes or 0), *list_image_notes(name, imported, is_new=not facts.origin))
    notes += warn_of_late_saving(name, project, imported, facts.read_file)
    after = _load_without_conflict(plan.text, path, name)
    notes += (*(() if facts.origin else describe_links(after, name)), *warn_of_open_links(after, name))
    seed_notes = list_seed_notes(services_named(after, name), path, str(keys["compose"]))
    imported = replace(imported, changed=(*drop_fixed_notes(imported.changed, apps_of(after)[name]), *seed_notes))
    planned = PlannedApp(name, plan.text, after, sections + plan.sections, keys, imported, data_bytes, notes, plan, folders)
    return replace(planned, is_keep_chosen="keep" not in presets and not find_earlier_keep(replaced))


def _read_own_routes(project: ComposeProject, target: ConversionTarget, path: Path) -> list[Route]:
    return read_folder_routes({"": (project, project.convert_to_services(target, path))})


def _is_reached(service: Service) -> bool:
    network = get_network(service)
    return service.is_used_by_clients or bool(network.links.names) or any(not ports.at for ports in network.unmanaged_ports)


def _build_conversion_target(
    name: str, inventory: Inventory, presets: Mapping[str, str], facts: AppFacts
) -> ConversionTarget:
    return ConversionTarget(
        name,
        "",
        is_app=True,
        part_images=facts.images,
        home=_guess_home(inventory, presets),
        subnet=inventory.subnet,
        address=presets.get("address", ""),
    )


def _build_link_keys(imported: ConvertedProject, facts: AppFacts) -> dict[str, object]:
    """An app on the host network keeps its `localhost`. For a machine with an address, `old_address` says that."""
    calls_localhost = not facts.machine_address and any(service.host_network for service in imported.services)
    return {"url": facts.url, "calls": ["localhost"] if calls_localhost else []}


def _build_volume_keys(keep: str, preset_size: str, data_bytes: int, imported: ConvertedProject) -> dict[str, str]:
    """Return the app's key `keep`, and also `size` if the owner has set one or the volume is a mirror.

    `preset_size` is the owner's size. If it is empty, a mirror's size is proposed from `data_bytes`, the amount of existing
    data.
    """
    if not preset_size and keep != EVERY_WRITE:
        return {"keep": keep}
    images = (service.image for service in imported.services)
    return {"keep": keep, "size": preset_size or propose_mirror_size(data_bytes, images)}


def _format_sections(name: str, keys: Mapping[str, object], images: Mapping[str, str]) -> str:
    """Return the TOML text of `[apps.NAME]`, and of a section for each Compose service whose image is overridden.

    `keys` is the content of the app's section, and `images` has the overriding images by Compose service.
    """
    overrides = (write_section(("apps", name, "services", part), {"image": image}) for part, image in images.items())
    return write_section(("apps", name), keys) + "".join(overrides)


def _find_exposed_ports(imported: ConvertedProject, facts: AppFacts, part: str) -> Sequence[int]:
    """Return the ports that the image of the Compose service `part` exposes, as Docker or else the registry tells."""
    if part in facts.exposed:
        return facts.exposed[part]
    return facts.list_image_ports(imported.services[imported.names.index(part)].image) if facts.list_image_ports else ()


def _rename_clashing_folders(imported: ConvertedProject) -> dict[str, str]:
    """Return entries for the key `folders` that keep bind mounts apart from named volumes, such as `./data` from `data`."""
    named_folders = [
        volume.folder for volume in imported.volumes if volume.origin.startswith(DOCKER_VOLUMES) or not volume.origin
    ]
    bind_mounts = (volume for volume in imported.volumes if volume.origin and not volume.origin.startswith(DOCKER_VOLUMES))
    clashing = (
        volume
        for volume in bind_mounts
        if any(is_within(volume.folder, name) or is_within(name, volume.folder) for name in named_folders)
    )
    return {volume.origin: f"_folders/{volume.folder}" for volume in clashing}


def _propose_app_name(project: ComposeProject, inventory: Inventory) -> str:
    """Return the default name of the app, which is the one that `services import` would choose.

    A generic name such as `web` gives way to the folder's name, unless a service was imported under it.
    """
    name = propose_stack_name(project.merged_document, project.folder.name)
    is_imported = any(service.name == name and not service.app for service in inventory.services)
    if "$" in str(project.merged_document.content.get("name")) and len(project.parts) > 1 and not is_imported:
        name = join_name_parts(project.merged_document.project_name, "")
    return join_name_parts(project.folder.name, "") if name in GENERIC_SERVICE_NAMES and not is_imported else name


def _refuse_existing_app(inventory: Inventory, name: str, project: ComposeProject, path: Path) -> None:
    """Raise PiclusterError if the inventory already has an app with this name."""
    if (app := apps_of(inventory).get(name)) is not None:
        fix = "After editing its Compose file, run picluster up" if app.folder == str(project.folder) else "Add --set name=…"
        raise PiclusterError(f"{path} already has the app {name}. {fix}")


def _make_relative_compose_path(project: ComposeProject, inventory: Path) -> str:
    return Path(format_relative_path(project.folder, inventory.resolve().parent), project.path.name).as_posix()


def _parse_shares_answer(preset_answers: Mapping[str, str]) -> list[str] | None:
    """Return the paths of `--set shares=A,B`, or None if that option was not given.

    `preset_answers` are the values of `--set` by name. An empty value gives an empty list.
    """
    return (
        [path.strip() for path in preset_answers["shares"].split(",") if path.strip()]
        if "shares" in preset_answers
        else None
    )


def _measure_local_data(
    project: ComposeProject, imported: ConvertedProject, placed_folders: Mapping[str, str], folders: OldFolders
) -> int | None:
    """Return the bytes of the app's data on this machine, without `placed_folders`; None if some of it may not be read."""
    sizes = []
    for origin in (volume.origin for volume in imported.volumes if volume.origin and volume.folder not in placed_folders):
        measure = folders.measures.get(locate_local_source(str(project.folder), origin))
        sizes.append(measure.stored_bytes if measure else measure_folder(project.files.resolve_path(origin)))
    return None if None in sizes else sum(filter(None, sizes))


def _list_nodes_for_further_copies(
    imported: ConvertedProject, presets: Mapping[str, str], facts: AppFacts, data_bytes: int | None
) -> list[str]:
    """A mirror has exactly two nodes, an app with a stick runs on one, and data of unknown size may not fit."""
    has_stick = any(is_attached_device(device) for service in imported.services for device in service.devices)
    if has_stick or data_bytes is None or presets.get("keep") in (EVERY_WRITE, HERE):
        return []
    return list_roomy_nodes(facts.room_bytes, data_bytes, presets.get("size", ""))


def _propose_address_and_nodes(
    inventory: Inventory,
    imported: ConvertedProject,
    preset_answers: Mapping[str, str],
    facts: AppFacts,
    folders: FolderPlan,
    roomy_nodes: Collection[str],
) -> dict[str, str]:
    """Return the answers for `address` and `nodes` that the owner has given, or that follow from other apps.

    Raises PiclusterError if the app needs a folder of a node on which the apps at its address do not run. `preset_answers`,
    the values of `--set`, win over proposals, and are all included in the result.
    """
    shared_address = folders.address
    if not (shared_address or "address" in preset_answers or folders.node):
        shared_address = "" if "nodes" in preset_answers else folders.neighbour_address
        shared_address = shared_address or _find_proxy_address(inventory, imported)
    answers = {}
    if shared_address:
        answers["address"] = shared_address
    elif facts.nodes:
        answers["nodes"] = " ".join(choose_data_nodes(inventory, facts.nodes, roomy_nodes))
    if folders.node:
        answers["nodes"] = folders.node
    answers |= preset_answers
    if facts.taken_addresses and "address" not in answers:
        answers["address"] = find_free_floating_address(inventory, facts.taken_addresses)
        if not answers["address"]:
            raise PiclusterError("no floating address is free. Add the app alone, with --set address=…")
    floating = inventory.configuration.find_address(answers.get("address", ""))
    if floating and folders.node and folders.node not in (floating.homes or floating.candidate_names):
        problem = f"it needs a folder on {folders.node}, where the apps at the address {floating.name} do not run"
        raise PiclusterError(f"{problem}. Add {folders.node} to their nodes first")
    return answers


def _find_proxy_address(inventory: Inventory, imported: ConvertedProject) -> str:
    """Return the floating address of a proxy app that shares a network with the new app, or "" if there is none.

    The result is also empty if the new app has ports or routes, and so can be reached without that proxy.
    """
    is_closed = not read_routes(imported.labelled) and not any(
        service.ports or service.host_network for service in imported.services
    )
    for app in apps_of(inventory).values():
        hosts = {alias for network, alias in app.hosts if network in imported.networks}
        parts = services_named(inventory, app.name)
        is_proxy = any(port.inside in (80, 443) and port.number == port.inside for part in parts for port in part.ports)
        is_proxy &= any(find_known_image(part.container.image).may_be_proxy for part in parts if part.container)
        if hosts and is_proxy and is_closed:
            return parts[0].address or ""
    return ""


def _choose_address_and_nodes(
    inventory: Inventory,
    inventory_path: Path,
    preset_answers: Mapping[str, str],
    imported: ConvertedProject,
    roomy_nodes: Collection[str],
    *,
    asks: bool,
) -> dict[str, object]:
    """Return the app's keys `address` and `nodes`. Those that are not preset are asked for if `asks`, or get defaults.

    An app at an existing address that is limited to certain nodes gets these, unless `nodes` is preset. Of `preset_answers`,
    only `address` and `nodes` are used.
    """
    sticks = [device for service in imported.services for device in service.devices if is_attached_device(device)]
    which_nodes = (
        f"Pi that has {sticks[0]}, and one for a replica of its data" if sticks else "Pis that run it and store its data"
    )
    questions = (
        RecipeQuestion("address", "Floating address for it (new, or already in the inventory)", FREE_ADDRESS),
        RecipeQuestion("nodes", which_nodes, NODES),
    )

    def collect_answer(question: RecipeQuestion) -> str:
        """Return the preset answer to the question, or else the typed or default one."""
        preset = {name: answer for name, answer in preset_answers.items() if name == question.name}
        recipe = ServiceRecipe("app", "", "", "", (question,), {}, {})
        secrets = locate_secrets(inventory_path)
        return collect_answers(recipe, inventory, secrets, preset, asks=asks, roomy_nodes=roomy_nodes)[question.name]

    address = (
        preset_answers["address"]
        if inventory.configuration.find_address(preset_answers.get("address", ""))
        else collect_answer(questions[0])
    )
    floating = next(
        (other for other in inventory.configuration.addresses if address in (other.name, str(other.address))), None
    )
    if (
        floating
        and "nodes" not in preset_answers
        and (floating.homes or {*floating.candidate_names} != {*list_member_names(inventory)})
    ):
        return {"address": floating.name, "nodes": _list_nodes_of_address(inventory, floating.name)}
    return {
        "address": floating.name if floating else address,
        "nodes": collect_answer(questions[1]).replace(",", " ").split(),
    }


def _list_nodes_of_address(inventory: Inventory, address: str) -> list[str]:
    """Return the nodes for an app at this floating address, or an empty list if there is no such address.

    These are the nodes that have the address's data. If there are none, they are its first two candidates, or all candidates
    if the address has copied volumes.
    """
    floating = inventory.configuration.find_address(address)
    return list(floating.homes or floating.candidate_names[: None if floating.copied else 2]) if floating else []


def _guess_home(inventory: Inventory, presets: Mapping[str, str]) -> IPv4Network | None:
    """Return the home's network as the inventory will judge it, before the app has its address."""
    floating = (one.address for one in inventory.configuration.addresses)
    known = (*floating, *(node.address for node in inventory.nodes), presets.get("address"))
    networks = (find_home_network({"subnet": str(inventory.subnet or "") or None}, str(one)) for one in known)
    return next(filter(None, networks), None)


def _load_without_conflict(text: str, path: Path, app: str) -> Inventory:
    """Load the inventory with the new app. Raises PiclusterError if it may not run beside another app."""
    inventory = load(text, str(path))
    if conflict := find_app_needs(inventory, app).conflict:
        raise PiclusterError(conflict)
    return inventory


def _load_with_usable_address(text: str, path: Path, app: str) -> Inventory:
    """Load the inventory with the new app. Raises PiclusterError if clients would not reach the app at its address."""
    inventory = load(text, str(path))
    for service in services_named(inventory, app):
        if problem := explain_unusable_address(inventory, service):
            raise PiclusterError(". ".join(problem))
    return inventory
