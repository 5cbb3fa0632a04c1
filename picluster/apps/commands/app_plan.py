"""Chooses the name, address, nodes, folders and sites with which a Compose project becomes an app."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import partial
from ipaddress import IPv4Network
from pathlib import Path
from typing import cast

from picluster.apps.commands.app_sites import AppSites
from picluster.apps.commands.app_sizes import propose_mirror_size, warn_of_much_data
from picluster.apps.commands.disk_choice import measure_folder
from picluster.apps.commands.import_services import append_checked_sections, find_earlier_import
from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.conversion import ConvertedProject, propose_stack_name
from picluster.apps.compose.draft import ConversionTarget, ServiceDraft, join_name_parts
from picluster.apps.compose.file_servers import find_mount_point_clashes
from picluster.apps.compose.mounts import DOCKER_VOLUMES
from picluster.apps.compose.network import list_external_networks
from picluster.apps.compose.ports import ADD_A_SITE
from picluster.apps.compose.project import ComposeProject, ProjectFolder
from picluster.apps.compose.saving_warnings import warn_of_late_saving
from picluster.apps.compose.site_ports import find_home_network
from picluster.apps.docker_tools import leave_out_tools
from picluster.apps.mounts.disks import guess_disk
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.plan import FolderPlan, NewApp, locate_local_source, plan_folders
from picluster.apps.recipes.commands.answers import collect_answers
from picluster.apps.recipes.commands.keep_choice import choose_keep
from picluster.apps.recipes.question import FREE_ADDRESS, NODES, RecipeQuestion, list_member_names
from picluster.apps.recipes.recipe import SSD_KEEP_S, ServiceRecipe
from picluster.apps.routes.decisions import append_doubt
from picluster.apps.routes.reading import read_routes
from picluster.apps.routes.route import Route
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.node_files import format_relative_path
from picluster.core.texts.amounts import join_first_few
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import InventoryError, Mistake, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import AppSource, Weight, apps_of, part_name, services_named
from picluster.inventory.images.known_images import ImageRole, find_known_image, program_of
from picluster.inventory.loader import list_inventory_warnings
from picluster.inventory.survival import find_app_needs, is_attached_device, is_reached
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.writer import write_section
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.addresses import explain_unusable_address
from picluster.services.containers.image import Reference, read_exposed_ports
from picluster.services.containers.inventory import expand_image_reference
from picluster.services.install.seed_archives import is_marked_as_data
from picluster.services.links.calls import describe_links, warn_of_open_links
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.services.system.registry_logins import Logins
from picluster.volumes.inventory import EVERY_WRITE

SETTINGS = ("address", "nodes", "name", "size", "keep", "shares", "site", "port")
"""The names that `--set` accepts for an app."""
GENERIC_SERVICE_NAMES = ("app", "server", "web", "main")
"""Service names that are too general to name an app."""
DOCUMENT_SUFFIXES = (".json", ".xml", ".csv")
"""Mounted files of these types count as data. Unlike a database or a log, they may have to be there at the first start."""


@frozen_dataclass
class AppFacts:
    """Facts about a new app beyond its Compose file: from the Docker that runs it, and from other apps."""

    origin: str = ""
    """The machine and project that the app comes from, as in the key `from`; empty for a local folder."""
    url: str = ""
    """The URL that a reverse proxy with its own settings has for the app."""
    images: Mapping[str, str] = field(default_factory=dict)
    """The images that Docker has built, by service of the Compose file."""
    exposed: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The ports that the containers expose, by service of the Compose file."""
    project: str = ""
    """The name that the routes have for the app."""
    routes: Sequence[Route] | None = None
    """The routes of the app and of all other containers on its machine. If it is None, the app's labels are read."""
    machine_address: str = ""
    site_secrets: Mapping[Path, str] = field(default_factory=dict, repr=False)
    """The files of users that were planned for the apps before it."""
    nodes: Sequence[str] = ()
    ssd_nodes: frozenset[str] = frozenset()
    read_file: Callable[[str, str], str] | None = None
    """A function that takes a service of the Compose file and a path in its container, and returns the text there."""
    folders: OldFolders = field(default_factory=OldFolders)
    taken_addresses: frozenset[str] = frozenset()
    """The floating addresses of the apps before it, which the inventory may lack."""


@frozen_dataclass
class PlannedApp:
    """An app as it would be added to the inventory, with the notes for the owner."""

    name: str
    text: str
    """The text of the inventory with the app in it."""
    after: Inventory
    """The inventory with the app in it."""
    sections: str
    """The TOML text of the new sections."""
    keys: Mapping[str, object]
    imported: ConvertedProject
    data_bytes: int | None
    """The size of the app's present data; None if some of it may not be read."""
    notes: Sequence[str]
    sites: SitePlan
    folders: FolderPlan
    is_keep_chosen: bool = False
    """Whether `keep` follows from the storage of its nodes, and not from the owner's word."""
    external_networks: frozenset[str] = frozenset()
    missing_documents: Sequence[str] = ()

    @property
    def obstacle(self) -> str:
        """The reason why the app cannot work on the Pis; empty if there is none."""
        weight, note = apps_of(self.after)[self.name].heaviest or (None, "")
        return note if weight is Weight.DOES_NOT_WORK else ""

    def add_doubts(self, verdict: str) -> str:
        """Return the verdict with what holds only while the app is new, so that `check` cannot tell."""
        doubts = [decision.doubt for decision in self.folders.decisions if decision.doubt][:1]
        if "from" not in self.keys:
            doubts += [
                f"a new {draft.name} can be set up only at port {port}. Publish that, or bring its data"
                for draft in self.imported.services
                if (port := find_known_image(draft.image).setup_port) and not _find_open_port(draft, port, self.after)
            ]
            if paths := self.missing_documents:
                doubts.append(f"there is no {join_first_few(paths)}. Create what is missing, or bring the app's data")
            if parts := self._list_parts_without_proxy():
                doubts.append(f"no site or proxy uses the exposed ports of {join_first_few(parts)}")
        return append_doubt(verdict, ". Also, ".join(doubts)) if doubts and verdict.startswith("✓") else verdict

    def _list_parts_without_proxy(self) -> list[str]:
        """Return the programs that expose a port to a network outside their project, in which no other app is."""
        other_apps = (app for app in apps_of(self.after).values() if app.name != self.name)
        used_networks = {network for app in other_apps for network, _ in app.hosts}
        with_sites = {service.name for service in services_named(self.after, self.name) if service.sites}
        return [
            part
            for part, draft in zip(self.imported.names, self.imported.services, strict=True)
            if any((port, "tcp") not in draft.published for port in self.imported.exposed[part])
            and draft.name not in with_sites
            and find_known_image(draft.image).role is ImageRole.APP
            and draft.networks & self.external_networks
            and not draft.networks & used_networks
        ]


def check_answers(preset_answers: Mapping[str, str]) -> None:
    """Raise PiclusterError if `--set` names something that an app does not have.

    `preset_answers` are the values of `--set` by name. Only the names are checked.
    """
    if unknown := [key for key in preset_answers if key not in SETTINGS]:
        raise PiclusterError(f"--set {unknown[0]}: an app has no such setting. Use one of {', '.join(SETTINGS)}")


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
    target = ConversionTarget(name, "", is_app=True, part_images=facts.images, home=_guess_home(inventory, presets))
    without_shares = project.convert_to_services(target, path)
    replaced = {} if facts.origin else _find_replaced_services(inventory, project, name, path)
    main = next((part for part, service in replaced.items() if service.name == name != part_name(name, part)), "")
    settled = _locate_imported_data(without_shares, replaced)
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
    places = _locate_imported_data(imported, replaced) | folders.volumes
    keys: dict[str, object] = {"compose": _make_relative_compose_path(project, path)}
    keys |= {"from": facts.origin} if facts.origin else {}
    address = next((service.address for service in replaced.values() if service.address), "")
    answers = _propose_address_and_nodes(inventory, imported, presets, facts, folders)
    keys |= {"address": address} if address else _choose_address_and_nodes(inventory, path, answers, imported, asks=asks)
    data_bytes = folders.data_bytes if facts.origin else _measure_local_data(project, imported, places, facts.folders)
    has_volume = bool(facts.origin) or any(volume.folder not in places for volume in imported.volumes)
    if has_volume or not replaced:  # `up` may find a volume in an image
        nodes = cast("list[str]", keys.setdefault("nodes", _list_nodes_of_address(inventory, address)))
        keep = presets.get("keep", _find_earlier_keep(replaced) or choose_keep(nodes, facts.ssd_nodes))
        keys |= _build_volume_keys(keep, presets.get("size", ""), data_bytes or 0, imported)
    renamed = _rename_clashing_folders(imported) | folders.folders
    extras = {"shares": shares, "volumes": places, "folders": renamed, "main": main, "leave_out": list(project.left_out)}
    keys |= {key: value for key, value in (extras | {"url": facts.url}).items() if value}
    sections = _format_sections(name, keys, facts.images)
    new_text = append_checked_sections(_remove_services(text, replaced.values()), str(path), sections)
    routes = read_routes(whole_project.convert_to_services(target, path).labelled) if facts.routes is None else facts.routes
    plan = SitePlan(
        path, new_text, routes, facts.machine_address, dict(facts.site_secrets), taken_addresses=facts.taken_addresses
    )
    fetch_ports = partial(_fetch_exposed_ports, imported, facts, path)
    sites = AppSites(name, imported, presets, asks and has_keyboard(), fetch_ports, plan, facts.project)
    without_sites = _load_with_usable_address(new_text, path, name)
    sites.add_to_plan(is_reached=is_reached(without_sites, services_named(without_sites, name)))
    notes = [*tool_notes, *sites.list_warnings(is_proxy_known=bool(facts.origin))]
    notes += () if facts.origin else _describe_local_data(inventory, imported, replaced, places)
    notes += (*warn_of_much_data(data_bytes or 0), *_list_image_notes(name, imported, is_new=not facts.origin))
    notes += warn_of_late_saving(name, project, imported, ProjectFolder(path.parent), facts.read_file)
    after = load(plan.text, str(path))
    if conflict := find_app_needs(after, name).conflict:
        raise PiclusterError(conflict)
    notes += (*(() if facts.origin else describe_links(after, name)), *warn_of_open_links(after, name))
    seed_notes = _list_seed_notes(services_named(after, name), path, str(keys["compose"]))
    imported = replace(imported, changed=(*_drop_cured_notes(imported.changed, apps_of(after)[name]), *seed_notes))
    planned = PlannedApp(name, plan.text, after, sections + plan.sections, keys, imported, data_bytes, notes, plan, folders)
    planned = replace(planned, is_keep_chosen="keep" not in presets and not _find_earlier_keep(replaced))
    return _add_project_facts(planned, project, has_data=bool(replaced))


def _add_project_facts(planned: PlannedApp, project: ComposeProject, *, has_data: bool) -> PlannedApp:
    """Return the plan with what `add_doubts` needs. If the Pis already have the app's data, no file of it is missing."""
    documents = (path for path in planned.imported.data_sources if path.endswith(DOCUMENT_SUFFIXES) and not has_data)
    return replace(
        planned,
        external_networks=list_external_networks(project.merged_document, project.variables),
        missing_documents=sorted(path for path in documents if project.files.is_file(path) is None),
    )


def _find_replaced_services(inventory: Inventory, project: ComposeProject, name: str, path: Path) -> dict[str, Service]:
    """Return the services that `services import` has made of this project, by their names in the Compose file."""
    with suppress(InventoryError):  # it refuses some files that an app may have
        return find_earlier_import(inventory, project.convert_to_services(ConversionTarget(name, ""), path))
    return {}


def _find_open_port(draft: ServiceDraft, container_port: int, inventory: Inventory | None = None) -> int:
    """Return the number under which clients reach a TCP port of the container, also by a site in `inventory`; or 0."""
    services = (service for service in (inventory.services if inventory else ()) if service.name == draft.name)
    ports = (*draft.ports, *(port for service in services for port in service.ports))
    numbers = (port.number for port in ports if (port.inside, port.protocol) == (container_port, "tcp"))
    return container_port if draft.host_network else next(numbers, 0)


def _list_image_notes(app: str, imported: ConvertedProject, *, is_new: bool) -> Iterator[str]:
    for part, draft in zip(imported.names, imported.services, strict=True):
        known = find_known_image(draft.image)
        if not known.note:
            continue
        if not known.setup_port:
            yield f"! {app}/{part} {known.note}."
        elif is_new and (port := _find_open_port(draft, known.setup_port)):
            yield f"! {app}/{part} {known.note.replace(f'port {known.setup_port}', f'port {port}')}."


def _drop_cured_notes(notes: Iterable[Mistake], app: AppSource) -> Iterator[Mistake]:
    """Yield the notes, without the advice to add a site that `app` has got meanwhile."""
    remaining_advice = {note.mend for note in app.changed}
    return (note for note in notes if not note.mend.startswith(ADD_A_SITE) or note.mend in remaining_advice)


def _guess_home(inventory: Inventory, presets: Mapping[str, str]) -> IPv4Network | None:
    """Return the home's network as the inventory will judge it, before the app has its address."""
    floating = (one.address for one in inventory.configuration.addresses)
    known = (*floating, *(node.address for node in inventory.nodes), presets.get("address"))
    networks = (find_home_network({"subnet": str(inventory.subnet or "") or None}, str(one)) for one in known)
    return next(filter(None, networks), None)


def _load_with_usable_address(text: str, path: Path, app: str) -> Inventory:
    """Load the inventory with the new app. Raises PiclusterError if clients would not reach the app at its address."""
    inventory = load(text, str(path))
    for service in services_named(inventory, app):
        if problem := explain_unusable_address(inventory, service):
            raise PiclusterError(". ".join(problem))
    return inventory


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


def _remove_services(text: str, services: Iterable[Service]) -> str:
    """Return the text of an inventory without the sections of these services."""
    editor = TomlEditor(text)
    for service in services:
        editor.remove_path(("services", service.name))
    return editor.text


def _find_earlier_keep(replaced: Mapping[str, Service]) -> str:
    """Return the shortest `keep` among the copied volumes of the replaced services, or "" if they have none.

    An app that replaces imported services promises no less for a new folder than these do for theirs.
    """
    volumes = (volume for service in replaced.values() for volume in service.volumes if volume.is_copied)
    promises_s = [volume.copy_s or SSD_KEEP_S for volume in volumes]
    return f"{min(promises_s)} s" if promises_s else ""


def _list_seed_notes(services: Sequence[Service], inventory: Path, compose: str) -> list[Mistake]:
    """Return a note for each read-only folder or file of which the Pis get a copy, saying that edits need `picluster up`.

    What the containers write is data, and gets no note. Nor does a source that is missing beside the file `inventory`.
    `compose` is the file name that the notes cite.
    """
    sources = dict.fromkeys(seed.source for service in services for seed in service.seeds if seed.read_only)
    return [
        Mistake(compose, None, source, "the Pis get a copy of it", "After you edit it on this computer, run picluster up")
        for source in sources
        if (inventory.parent / source).exists() and not is_marked_as_data(inventory.parent / source)
    ]


def _fetch_exposed_ports(imported: ConvertedProject, facts: AppFacts, inventory_path: Path, part: str) -> Sequence[int]:
    """Return the ports that the image of the Compose service `part` exposes, as Docker or else the registry tells; none if
    the registry fails. The inventory's secrets have the registry's login."""
    if part in facts.exposed:
        return facts.exposed[part]
    reference = Reference.read(expand_image_reference(imported.services[imported.names.index(part)].image))
    with suppress(PiclusterError):  # then the owner is asked
        registry = ImageRegistry(layer_directory(), logins=Logins(locate_secrets(inventory_path)))
        return read_exposed_ports(registry.fetch_configuration(reference, reference.digest or reference.tag))
    return ()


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


def find_new_warnings(text: str, old_text: str, source: str) -> tuple[Mistake, ...]:
    """Return the warnings of the inventory `text` that `old_text` did not have, whichever section they are about.

    `source` is the path of the inventory's file, for both texts. A warning that has only moved to another line is not new.
    """
    old_warnings = {replace(warning, line=None) for warning in list_inventory_warnings(old_text, source)}
    return tuple(
        warning for warning in list_inventory_warnings(text, source) if replace(warning, line=None) not in old_warnings
    )


def _refuse_existing_app(inventory: Inventory, name: str, project: ComposeProject, path: Path) -> None:
    """Raise PiclusterError if the inventory already has an app with this name."""
    if (app := apps_of(inventory).get(name)) is not None:
        fix = (
            "After an edit of its Compose file, run picluster up"
            if app.folder == str(project.folder)
            else "Add --set name=…"
        )
        raise PiclusterError(f"{path} has the app {name} already. {fix}")


def _make_relative_compose_path(project: ComposeProject, inventory: Path) -> str:
    """Return the path of the Compose file, relative to the inventory's folder."""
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


def _propose_address_and_nodes(
    inventory: Inventory, imported: ConvertedProject, preset_answers: Mapping[str, str], facts: AppFacts, folders: FolderPlan
) -> dict[str, str]:
    """Return the answers for `address` and `nodes` that the owner has given, or that follow from other apps.

    Raises PiclusterError if the app needs a folder of a node on which the apps at its address do not run. `preset_answers`,
    the values of `--set`, win over proposals, and are all included in the result.
    """
    shared_address = folders.address or (
        "" if "address" in preset_answers or folders.node else _find_proxy_address(inventory, imported)
    )
    answers = {}
    if shared_address:
        answers["address"] = shared_address
    elif facts.nodes:
        answers["nodes"] = " ".join(facts.nodes)
    if folders.node:
        answers["nodes"] = folders.node
    answers |= preset_answers
    if facts.taken_addresses and "address" not in answers:
        answers["address"] = find_free_floating_address(inventory, facts.taken_addresses)
        if not answers["address"]:
            raise PiclusterError("no floating address is free. Add the app alone, with --set address=…")
    floating = inventory.configuration.find_address(answers.get("address", ""))
    if floating and folders.node and folders.node not in (floating.homes or floating.candidate_names):
        problem = f"it needs a folder of {folders.node}, where the apps at the address {floating.name} do not run"
        raise PiclusterError(f"{problem}. Add {folders.node} to their nodes first")
    return answers


def _choose_address_and_nodes(
    inventory: Inventory, inventory_path: Path, preset_answers: Mapping[str, str], imported: ConvertedProject, *, asks: bool
) -> dict[str, object]:
    """Return the app's keys `address` and `nodes`. Those that are not preset are asked for if `asks`, or get defaults.

    An app at an existing address that is limited to certain nodes gets these, unless `nodes` is preset. Of `preset_answers`,
    only `address` and `nodes` are used.
    """
    sticks = [device for service in imported.services for device in service.devices if is_attached_device(device)]
    which_nodes = (
        f"Pi that has {sticks[0]}, and one for a copy of its data" if sticks else "Pis that run it and keep its data"
    )
    questions = (
        RecipeQuestion("address", "Floating address for it, a new one or one of the inventory", FREE_ADDRESS),
        RecipeQuestion("nodes", which_nodes, NODES),
    )

    def collect_answer(question: RecipeQuestion) -> str:
        """Return the preset answer to the question, or else the typed or default one."""
        preset = {name: answer for name, answer in preset_answers.items() if name == question.name}
        recipe = ServiceRecipe("app", "", "", "", (question,), {}, {})
        return collect_answers(recipe, inventory, locate_secrets(inventory_path), preset, asks=asks)[question.name]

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


def _locate_imported_data(imported: ConvertedProject, replaced: Mapping[str, Service]) -> dict[str, str]:
    """Map each folder of the app to the volume and path in which the replaced services keep it, for the key `volumes`."""
    folders = {volume.name: volume.folder for volume in imported.volumes}
    places = {}
    for part, draft in zip(imported.names, imported.services, strict=True):
        if (service := replaced.get(part)) is None or service.container is None:
            continue
        sources = {mount.target: mount.source for mount in service.container.mounts}
        for source, target in ((mount.volume, mount.target) for mount in draft.mounts if not mount.path):
            for volume in service.volumes if source in folders and target in sources else ():
                if is_within(sources[target], volume.path):
                    places[folders[source]] = volume.name + sources[target].removeprefix(volume.path)
    return places


def _describe_local_data(
    inventory: Inventory,
    imported: ConvertedProject,
    replaced: Mapping[str, Service],
    placed_folders: Mapping[str, str],
) -> Iterator[str]:
    """Yield notes for an app from a local folder: which disks are copied, and whether it gets an earlier import's data.

    `replaced` are the earlier import's services that the app replaces; if there are none, a similar import is warned of.
    """
    yield from _describe_copied_disks(imported, placed_folders)
    if replaced:
        yield from _describe_replaced_services(replaced)
    else:
        yield from _warn_of_similar_import(inventory, imported)


def _describe_replaced_services(replaced: Mapping[str, Service]) -> Iterator[str]:
    """Yield the note that the app takes the place of these services of an earlier import."""
    names = ", ".join(service.name for service in replaced.values())
    yield f"It replaces {names}, and keeps their volumes and backups. Keys that you added to them are in the old file."


def _warn_of_similar_import(inventory: Inventory, imported: ConvertedProject) -> Iterator[str]:
    """Yield a warning if existing services run the same programs and have data, which the new app would not get."""
    programs = {program_of(keys.image) for keys in imported.services}
    containers = [
        (service, service.container.image) for service in inventory.services if service.container and not service.app
    ]
    twins = [service for service, image in containers if program_of(image) in programs and service.mounted_volumes]
    if twins and programs <= {program_of(image) for _, image in containers}:
        yield f"It starts without the data of {twins[0].name}. If that was imported from this file, remove the app again,"
        yield "  and add it with --set name=… and the name of that import."


def _measure_local_data(
    project: ComposeProject, imported: ConvertedProject, placed_folders: Mapping[str, str], folders: OldFolders
) -> int | None:
    """Return the bytes of the app's data on this machine, without `placed_folders`; None if some of it may not be read."""
    sizes = []
    for origin in (volume.origin for volume in imported.volumes if volume.origin and volume.folder not in placed_folders):
        measure = folders.measures.get(locate_local_source(str(project.folder), origin))
        sizes.append(measure.stored_bytes if measure else measure_folder(project.files.resolve_path(origin)))
    return None if None in sizes else sum(filter(None, sizes))


def _describe_copied_disks(imported: ConvertedProject, placed_folders: Mapping[str, str]) -> Iterator[str]:
    """Yield lines on the folders of disks that go into the app's volume. Those in `placed_folders` have another place."""
    if paths := [one.origin for one in imported.volumes if guess_disk(one.origin) and one.folder not in placed_folders]:
        yield f"These go into its volume, with copies and backups, and have to fit on its Pis: {', '.join(paths)}"
        yield f'  To leave one on a NAS, add it to the key shares, as in shares = ["{paths[0]}"]'
