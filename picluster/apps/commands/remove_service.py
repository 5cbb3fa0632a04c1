"""`picluster services remove`: takes an app or a service out of the inventory, with all that only it needs."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import Any

from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import Completion, DryRunOption, JsonOption, YesOption, flag, word
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file
from picluster.core.texts.layout import format_next_steps
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory, format_up_command
from picluster.inventory.files import read_document
from picluster.inventory.site_paths import RESERVED, find_outer_key, split_site_key
from picluster.inventory.site_users import name_users_file
from picluster.inventory.toml.editor import TomlEditor
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import write_section
from picluster.inventory.value_reader import format_key_path, suggest_option
from picluster.provision.secrets import locate_secrets
from picluster.volumes.install.volume_space import COPIES


class RemoveOptions(InventoryOption, YesOption, DryRunOption, JsonOption):
    service: str | None = word(
        "NAME",
        default=None,
        completes=Completion.SERVICES,
        help="the app, service or site to remove; with --delete-data, the name under which its data is listed",
    )
    delete_data: bool = flag(
        "--delete-data",
        help="permanently delete what a removed app or service left on the Pis: its volume with all replicas and the data "
        "set aside there, its containers' layers, and its logs. Backups stay. Without a name, list such data",
    )


def run(options: RemoveOptions) -> int:
    """Remove an app or service from the inventory; or, with `--delete-data`, delete or list the data that is left on
    nodes."""
    if options.delete_data:
        from picluster.services.commands.leftover_data import delete_leftover_data  # noqa: PLC0415  only this needs SSH

        return delete_leftover_data(options.inventory, options.service, dry_run=options.dry_run, yes=options.yes)
    if options.service is None:
        raise PiclusterError("which service? Specify one: picluster services remove NAME")
    path = find_inventory(options.inventory)
    return remove_service(path, options.service, yes=options.yes, dry_run=options.dry_run, as_json=options.json)


def remove_service(path: Path, name: str, *, yes: bool, dry_run: bool, as_json: bool) -> int:
    """Take an app, service or site out of the inventory at `path` after a confirmation, print what goes, and return 0.

    A recipe's companions, and the sites, volumes and address that only it uses, go too. The data stays on the nodes. The old
    inventory is kept as a backup; a dry run neither asks nor writes. `yes` skips the confirmation.
    """
    document = read_document(path)
    content = parse_toml(normalize_toml_text(document.text), str(path))
    old_inventory = _load_unless_app_is_broken(document.text, str(path), is_app=name in _get_sections(content, "apps"))
    paths = _list_sections_to_remove(content, name, old_inventory, str(path))
    recipe = load_bundled_recipes().get(name) if name in _get_sections(content, "services") else None
    companions = [other for other in (recipe.companions if recipe else ()) if other in _get_sections(content, "services")]
    paths += [("services", other) for other in companions]
    editor = TomlEditor(document.text)
    for section in paths:
        editor.remove_path(section)
    stopping_services = [service.name for service in services_named(old_inventory, name)] if old_inventory else [name]
    stopping_services += companions
    for service in stopping_services:
        editor.remove_item(("backup", "without"), service)
    if name in _get_sections(content, "apps") and old_inventory:
        editor.text += "".join(f"\n{section}" for section in _format_shared_sections(old_inventory, name))
    closed_paths = _close_removed_paths(_get_sections(content, "sites"), paths)
    editor.text += "".join(f"\n{write_section(('sites', key), keys)}" for key, keys in closed_paths.items())
    new_inventory = _load_after_removal(editor.text, str(path), name)
    used_volumes = {volume.name for service in new_inventory.services for volume in service.volumes}
    volumes = (volume for service in (old_inventory.services if old_inventory else ()) for volume in service.volumes)
    unused_volumes = [volume for volume in dict.fromkeys(volumes) if volume.name not in used_volumes]
    unused_user_files = _find_unused_user_files(path, _get_sections(content, "sites"), paths)
    backup_note = " and ends their backups" if new_inventory.backup and unused_volumes else ""
    if not as_json:
        show_lines(
            f"{path} loses {', '.join(f'[{format_key_path(section)}]' for section in paths)}",
            f"The next picluster up stops {', '.join(stopping_services)}{backup_note}."
            if stopping_services
            else f"The next picluster up closes {name}.",
            *(f"{key} stays closed, so that its parent site does not receive its requests." for key in closed_paths),
            *(f"No site needs {file} any more. You can delete it after picluster up." for file in unused_user_files),
            *(
                map(_describe_remaining_data, unused_volumes)
                if old_inventory
                else [f"Its data stays on its nodes, in {COPIES}."]
            ),
        )
    if not dry_run:
        if not confirm("Remove it?", yes=yes):
            show_message("nothing was done")
            return 0
        backup_file = replace_file(path, document.encode(editor.text))
        if not as_json:
            steps = [f"To remove it from the Pis: {format_up_command(path)}"]
            steps += [
                f"To delete its data too: picluster services remove {volume.name} --delete-data" for volume in unused_volumes
            ]
            show_lines(
                f"✓ {name} was removed from the inventory (previous version: {backup_file.name})", *format_next_steps(steps)
            )
    if as_json:
        remaining_data = [{"volume": volume.name, "nodes": list(volume.nodes)} for volume in unused_volumes]
        print(
            json.dumps(
                {"sections": list(map(format_key_path, paths)), "services": stopping_services, "data": remaining_data},
                indent=2,
            )
        )
    return 0


def _close_removed_paths(sites: Mapping[str, Any], removed: Collection[KeyPath]) -> dict[str, dict[str, Any]]:
    """Return a closed site for each removed path whose requests would otherwise go to a site that stays.

    `sites` has the inventory's site sections by key, before the removal. `removed` are the key paths of the sections that
    go.
    """
    remaining_keys = [key for key in sites if ("sites", key) not in removed]
    closed_sites = {}
    for key, site in sites.items():
        if key not in remaining_keys and (outer_key := find_outer_key(key, remaining_keys)):
            target = {name: value for name, value in sites[outer_key].items() if name in ("service", "port", "to")}
            closed_sites[key] = {**target, "allow": [] if site.get("allow") == [] else [RESERVED]}
    return closed_sites


def _find_unused_user_files(path: Path, sites: Mapping[str, Any], removed: Collection[KeyPath]) -> list[Path]:
    """Return the files of users that only the removed sites have. The Pis need them until the next `up`."""
    names = {str(site["users"]) for site in sites.values() if "users" in site}
    if ("sites",) not in removed:
        names -= {str(site.get("users")) for key, site in sites.items() if ("sites", key) not in removed}
    return [file for name in sorted(names) if (file := locate_secrets(path) / name_users_file(name)).exists()]


def _load_unless_app_is_broken(text: str, source: str, *, is_app: bool) -> Inventory | None:
    """Load the inventory. If it has mistakes, return None when an app is being removed, and raise InventoryError otherwise.

    So an app can still be removed after its Compose file was deleted. `is_app` says that an app is being removed. `source`
    is the path of the file that `text` is from.
    """
    try:
        return load(text, source)
    except InventoryError:
        if is_app:
            return None
        raise


def _format_shared_sections(inventory: Inventory, app: str) -> list[str]:
    """Return TOML sections for the app's own address and volume if other services use them, so that they outlast the
    app."""
    other_services = [service for service in inventory.services if service.app != app]
    used_sections = {("addresses", service.address) for service in other_services}
    used_sections |= {("volumes", volume.name) for service in other_services for volume in service.volumes}
    return [
        write_section(path, keys) for path, keys in apps_of(inventory)[app].other_sections.items() if path in used_sections
    ]


def _load_after_removal(text: str, source: str, name: str) -> Inventory:
    """Load the inventory from which `name` was removed. Raises PiclusterError if the removal has left mistakes.

    `text` is the edited inventory, and `source` the path of its file.
    """
    try:
        return load(text, source)
    except InventoryError as error:
        reasons = "".join(f"\n  {mistake.key}: {mistake.wrong}. {mistake.fix}." for mistake in error.mistakes)
        raise PiclusterError(
            f"nothing was removed because the inventory would have errors without {name}:{reasons}"
        ) from None


def _get_sections(content: Mapping[str, Any], kind: str) -> dict[str, Any]:
    """Return the sections `[KIND.NAME]` of a parsed inventory, by name."""
    sections = content.get(kind)
    return {name: keys for name, keys in sections.items() if isinstance(keys, dict)} if isinstance(sections, dict) else {}


def _list_sections_to_remove(
    content: Mapping[str, Any], name: str, inventory: Inventory | None, source: str
) -> list[KeyPath]:
    """Return the key paths of the named app, service or site, and of the sites, volumes and address that only it uses.

    Raises PiclusterError if no section has that name. `source` names the inventory in that error. If `inventory` is None, no
    volumes and no address are listed.
    """
    apps = _get_sections(content, "apps")
    services = _get_sections(content, "services")
    sites = _get_sections(content, "sites")
    if name not in apps and name not in services:
        if keys_of_name := [key for key in sites if split_site_key(key)[0] == name]:
            return [("sites",)] if len(keys_of_name) == len(sites) else [("sites", key) for key in keys_of_name]
        if inventory and (parts := services_named(inventory, name)) and parts[0].app in apps:
            raise PiclusterError(f"{name} is part of {parts[0].app}. Delete it from the Compose file, then run picluster up")
        known_names = [*apps, *services]
        raise PiclusterError(
            f"{source} has no app or service {name}{f'. {suggest_option(name, known_names)}' if known_names else ''}"
        )
    main_section: KeyPath = ("apps" if name in apps else "services", name)
    if inventory:
        names = {service.name for service in services_named(inventory, name)}
    else:
        targets = {str(keys.get("service")) for keys in _get_sections(content, "sites").values()}
        names = {target for target in targets - services.keys() if f"{target}-".startswith(f"{name}-")}
    paths = [
        main_section,
        *(("sites", site) for site, keys in sites.items() if str(keys.get("service")).partition("/")[0] in {name, *names}),
    ]
    if sites and len(paths) > len(sites):
        paths = [main_section, ("sites",)]
    return [*paths, *(_list_orphaned_sections(content, inventory, names, name) if inventory else ())]


def _list_orphaned_sections(
    content: Mapping[str, Any], inventory: Inventory, service_names: set[str], name: str
) -> Iterator[KeyPath]:
    """Yield the key paths of the volumes that only these services use, and of the address `name` if no others follow it.

    `service_names` are the services being removed. Only sections that the parsed inventory `content` has are yielded.
    """
    other_services = [service for service in inventory.services if service.name not in service_names]
    removed_services = [service for service in inventory.services if service.name in service_names]
    for volume in dict.fromkeys(volume for service in removed_services for volume in service.volumes):
        if volume.name in _get_sections(content, "volumes") and not any(volume in other.volumes for other in other_services):
            yield "volumes", volume.name
    has_own_address = name in _get_sections(content, "addresses") and any(
        service.address == name for service in removed_services
    )
    if has_own_address and not any(other.address == name for other in other_services):
        yield "addresses", name


def _describe_remaining_data(volume: Volume) -> str:
    """Return a sentence that says on which nodes and in which folder the volume's data stays."""
    place = COPIES if volume.is_copied else volume.path
    if volume.disks:
        place = f"its disk, or {place}"
    return f"The data of {volume.name} stays on {' and '.join(volume.nodes)}, in {place}."


COMMAND = Command(RemoveOptions, run)
