"""`picluster services add FOLDER`: an app, written into the inventory as a few lines that name its Compose file."""

from __future__ import annotations

import argparse
import json
import math
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.console.dialogue import show_lines
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import size
from picluster.core.portable.node_files import relative_place
from picluster.core.system.files import replace_file
from picluster.core.units import MEGABYTE
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import apps_of, services_named
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_document
from picluster.inventory.survival import told_survival
from picluster.inventory.toml.editor import TomlEditor
from picluster.provision.secrets import place_of
from picluster.services.commands.add_service import space_lines
from picluster.services.commands.import_services import notes_of, with_imported, words_of
from picluster.services.commands.service_answers import answered
from picluster.services.compose.apps import KEEP
from picluster.services.compose.draft import Target
from picluster.services.compose.inventory_text import section_text
from picluster.services.compose.mounts import REMOVABLE
from picluster.services.compose.project import ComposeProject, compose_file
from picluster.services.compose.stack import Imported, proposed_name
from picluster.services.recipes.question import FREE_ADDRESS, NODES, RecipeQuestion
from picluster.services.recipes.recipe import ServiceRecipe

GIGABYTE = 1_000 * MEGABYTE
UNKNOWN_GB, LEAST_GB, ROOM = 4, 2, 3
"""The volume gets so many times its data: for snapshots, for the data from before an update, and for growth."""
MEDIA = re.compile(
    r"(?<![a-z])(?:nas|nfs|smb|cifs|shares?|media|movies|films|tv|series|shows|videos?|music|(?:audio|e)?books|downloads)(?![a-z])",
    re.IGNORECASE,
)
OWN_DATA = re.compile(r"docker|appdata|config|database|postgres|mysql|mariadb|mongo|redis|/db\b", re.IGNORECASE)
WITHOUT_QUESTION = ("name", "size", "keep", "shares")


def add_app(arguments: argparse.Namespace) -> int:
    project = ComposeProject(compose_file(Path(arguments.service)))
    path = find_inventory(arguments.inventory)
    document = read_document(path)
    inventory = load(document.text, str(path))
    given = dict(word.partition("=")[::2] for word in arguments.set)
    name = given.get("name") or proposed_name(project.whole, project.folder.name)
    _refuse_again(inventory, name, project, path)
    shares = _shares(project.converted(Target(name, "", is_app=True), path), given)
    imported = project.converted(Target(name, "", is_app=True, shares=shares), path)
    keys: dict[str, object] = {"compose": _from_inventory(project, path)}
    text, earlier = _without_import(document.text, inventory, name, imported)
    data_bytes = _size_of(project, imported, earlier or {})
    if earlier is None:
        keys |= _place(inventory, path, arguments)
    else:
        keys["address"] = name
    if any(volume.folder not in (earlier or {}) for volume in imported.volumes):
        keys.setdefault("nodes", _nodes_of(inventory, name))
        keys |= {"keep": given.get("keep", KEEP), "size": given.get("size") or _proposed_size(data_bytes)}
    keys |= {key: value for key, value in (("shares", shares), ("volumes", earlier)) if value}
    section = section_text(("apps", name), keys)
    whole, sites = _with_sites(with_imported(text, str(path), section), str(path), imported)
    after = load(whole, str(path))
    survival = told_survival(after, name, services_named(after, name))
    if arguments.dry_run:
        show_lines(section + sites, *notes_of(imported), *_share_lines(shares, _mounted_somewhere(imported)), survival)
        return 0
    old = replace_file(path, document.encode(whole))
    if arguments.json:
        data = [{"from": one.origin, "volume": one.volume, "folder": one.path} for one in apps_of(after)[name].data]
        told = {"inventory": str(path), "app": name, "keys": keys, **words_of(imported), "data": data}
        print(json.dumps({**told, "survives": survival.startswith("✓")}, indent=2))
        return 0
    show_lines(
        f"{path}  has the app {name} now (as it was before: {old.name})",
        *(f"    {line}" for line in (section + sites).splitlines()),
        *notes_of(imported),
        *space_lines(inventory, after)[:-1],
        *_share_lines(shares, _mounted_somewhere(imported)),
        *_next_steps(name, keys, data_bytes),
        survival,
    )
    return 0


def _refuse_again(inventory: Inventory, name: str, project: ComposeProject, path: Path) -> None:
    if (app := apps_of(inventory).get(name)) is not None:
        mend = (
            "After an edit of its Compose file, run picluster up"
            if app.folder == str(project.folder)
            else "Say --set name=…"
        )
        raise PiclusterError(f"{path} has the app {name} already. {mend}")


def _from_inventory(project: ComposeProject, inventory: Path) -> str:
    return Path(relative_place(project.folder, inventory.resolve().parent), project.path.name).as_posix()


def _shares(imported: Imported, given: Mapping[str, str]) -> list[str]:
    """Those that the user names. Else folders of media where people mount shares; many keep an app's own data there too."""
    if "shares" in given:
        return [path for path in given["shares"].split(",") if path]
    return [path for path in _mounted_somewhere(imported) if MEDIA.search(path) and not OWN_DATA.search(path)]


def _mounted_somewhere(imported: Imported) -> list[str]:
    return [volume.origin for volume in imported.volumes if REMOVABLE.match(volume.origin)]


def _place(inventory: Inventory, path: Path, arguments: argparse.Namespace) -> dict[str, object]:
    """The keys `address` and `nodes`. At the address of other services it gets their nodes."""
    questions = (
        RecipeQuestion("address", "Floating address for it, a new one or one of the inventory", FREE_ADDRESS),
        RecipeQuestion("nodes", "Pis that run it and keep its data", NODES),
    )
    asked = [word for word in arguments.set if word.partition("=")[0] not in WITHOUT_QUESTION]
    known = (*(question.name for question in questions), *WITHOUT_QUESTION)
    if unknown := [key for word in asked if (key := word.partition("=")[0]) not in known]:
        raise PiclusterError(f"--set {unknown[0]}: an app has {', '.join(known)}")

    def answer(question: RecipeQuestion) -> str:
        own = argparse.Namespace(
            **vars(arguments) | {"set": [word for word in asked if word.startswith(f"{question.name}=")]}
        )
        return answered(ServiceRecipe("app", "", "", "", (question,), {}, {}), inventory, place_of(path), own)[question.name]

    address = answer(questions[0])
    floating = next((one for one in inventory.configuration.addresses if str(one.address) == address), None)
    if floating is not None and floating.homes and not any(word.startswith("nodes=") for word in asked):
        return {"address": floating.name, "nodes": list(floating.homes)}
    return {"address": floating.name if floating else address, "nodes": answer(questions[1]).replace(",", " ").split()}


def _nodes_of(inventory: Inventory, address: str) -> list[str]:
    floating = inventory.configuration.floating(address)
    return list(floating.homes or floating.candidate_names[:2]) if floating else []


def _without_import(text: str, inventory: Inventory, name: str, imported: Imported) -> tuple[str, dict[str, str] | None]:
    """Services that were imported from this file make room for the app. Returns the text without their sections, and by
    folder the places that have their data, as the key `volumes` takes them; None if there are no such services."""
    there = {service.name: service for service in inventory.services_of(name) if service.container and not service.app}
    folders = {volume.name: volume.folder for volume in imported.volumes}
    draft, places, found = TomlEditor(text), {}, False
    for keys in imported.services:
        service = there.get(keys.name) or (there.get(name) if len(imported.services) == 1 else None)
        if service is None or service.container is None:
            continue
        found = True
        draft.remove_named(("services", service.name))
        sources = {mount.target: mount.source for mount in service.container.mounts}
        for source, target in (mount.split(":")[:2] for mount in keys.volumes):
            for volume in service.volumes if source in folders else ():
                if f"{sources.get(target)}/".startswith(f"{volume.path}/"):
                    places[folders[source]] = volume.name + sources[target].removeprefix(volume.path)
    return draft.text, places if found else None


def _with_sites(text: str, source: str, imported: Imported) -> tuple[str, str]:
    """The text with a site for each name that Traefik had, and these sections; none if the inventory refuses them."""
    sites = "".join(section_text(("sites", one.name), {"service": one.service, "port": one.port}) for one in imported.sites)
    with suppress(InventoryError):
        return (with_imported(text, source, sites), sites) if sites else (text, "")
    return text, ""


def _size_of(project: ComposeProject, imported: Imported, elsewhere: Mapping[str, str]) -> int | None:
    """The bytes of its data on this machine; None if some of it may not be read."""
    total, errors = 0, list[OSError]()
    for volume in imported.volumes:
        if volume.origin and volume.folder not in elsewhere:
            for folder, _, names in os.walk(project.files.place(volume.origin), onerror=errors.append):
                for name in names:
                    try:
                        total += Path(folder, name).lstat().st_size
                    except OSError as error:
                        errors.append(error)
    return None if any(isinstance(error, PermissionError) for error in errors) else total


def _proposed_size(data_bytes: int | None) -> str:
    return f"{max(LEAST_GB, math.ceil(ROOM * data_bytes / GIGABYTE)) if data_bytes else UNKNOWN_GB} GB"


def _share_lines(shares: Sequence[str], others: Sequence[str]) -> Iterator[str]:
    if shares:
        yield f"Taken for shares, which each Pi has to mount, and nothing copies or backs up: {', '.join(shares)}"
        yield "  Delete a path from shares if its data belongs on the Pis."
    if others:
        yield f"Taken for its own data, which goes into its volume: {', '.join(others)}"
        yield f'  If one is on a NAS, add it to the key shares, as in shares = ["{others[0]}"]'


def _next_steps(name: str, keys: Mapping[str, object], data_bytes: int | None) -> Iterator[str]:
    if "volumes" in keys:
        yield "It replaces the imported services, and keeps their volumes. Keys that you added to them are in the old file."
    yield "Next:"
    yield "  picluster up     brings it to the Pis, and again after each edit of its Compose file"
    if "size" in keys:
        if data_bytes == 0:
            yield f"  picluster services copy {name} --from USER@HOST:FOLDER     brings its data from another machine"
        else:
            amount = f"its {size(data_bytes)} of data" if data_bytes else "its data, whose size only root can see"
            yield f"  picluster services copy {name}     then brings {amount}"
