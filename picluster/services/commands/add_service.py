"""`picluster services add`: a service from a recipe, written into the inventory.

Recipes come with the program; people have their own in a folder `services` beside the inventory, or anywhere: then their
path is named.
"""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.portable.bundled import bundled
from picluster.core.system.files import create_file, replace_file
from picluster.core.units import MEGABYTE
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_document, read_file, read_inventory
from picluster.inventory.survival import told_survival
from picluster.inventory.value_reader import suggestion
from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.settings import Http
from picluster.provision.secrets import place_of
from picluster.services.commands.service_answers import answered
from picluster.services.install.service_files import OWN_SECRETS
from picluster.services.recipes.question import PASSWORD, members
from picluster.services.recipes.recipe import (
    RANDOM_KEY,
    Filled,
    ServiceRecipe,
    parse_service_recipe,
    refuse_existing,
    with_service,
)
from picluster.volumes.install.volume_space import on_card, spelled

OPEN, PRIVATE, PRIVATE_DIRECTORY = 0o666, 0o600, 0o700
"""Less what the umask takes."""
OWN_RECIPES = "services"
SALT_BYTES = 12
"""As many as `mosquitto_passwd` takes."""
KEY_BYTES = 64


def add_service(arguments: argparse.Namespace) -> int:
    """Without a name: the list of recipes."""
    if vars(arguments).get("source"):
        return _add_apps(arguments)
    if arguments.service is None:
        for recipe in listed(arguments).values():
            print(f"{recipe.key:<14} {recipe.title}{' (untested)' if recipe.untested else ''}")
        return 0
    path = find_inventory(arguments.inventory)
    if _is_compose(arguments.service, path):
        from picluster.services.commands.add_app import add_app  # noqa: PLC0415  recipes need no YAML
        from picluster.services.compose.project import stacks_in  # noqa: PLC0415  as above

        return _add_apps(arguments) if stacks_in(Path(arguments.service)) else add_app(arguments)
    recipe, document = recipe_named(arguments.service, path), read_document(path)
    inventory = load(document.text, str(path))
    refuse_existing(inventory, recipe, str(path))
    secrets = place_of(path)
    answers = answered(recipe, inventory, secrets, arguments)
    filled = recipe.filled({**facts(inventory), **answers}, os.urandom(SALT_BYTES))
    text = with_service(document.text, str(path), filled)
    after = load(text, str(path))
    if arguments.dry_run:
        print(filled.inventory, *(f"── {name}\n{content}" for name, content in filled.files.items()), sep="\n", end="")
        for line in space_lines(inventory, after):
            show_message(line)
        return 0
    private = new_secrets(recipe, filled, answers, secrets)
    files = new_files(path.resolve().parent, filled)
    write(secrets, private, files)
    old = replace_file(path, document.encode(text))
    if arguments.json:
        hidden = {question.name for question in recipe.questions if question.kind == PASSWORD}
        shown = {name: answer for name, answer in answers.items() if name not in hidden}
        written = {"files": list(map(str, files)), "secrets": list(map(str, private))}
        reserved = {node: sum(reserved_bytes(after, node).values()) for node in members(after)}
        print(json.dumps({"inventory": str(path), **written, "answers": shown, "reserved_bytes": reserved}, indent=2))
        return 0
    print(f"{path}  has the service {recipe.key} now (as it was before: {old.name})")
    for file in files:
        print(f"{file}  its settings")
    for question in recipe.questions:
        if question.kind == PASSWORD:
            print(f"{secrets / question.secret}  {question.words[0].lower()}{question.words[1:]}")
    print(*space_lines(inventory, after), "Next:", "  picluster up     brings it to the Pis", filled.then, sep="\n")
    if added := services_named(after, recipe.key):
        show_lines(told_survival(after, recipe.key, added))
    return 0


def _add_apps(arguments: argparse.Namespace) -> int:
    from picluster.services.moves.commands.add_apps import add_apps  # noqa: PLC0415  recipes need no YAML

    return add_apps(arguments)


def _is_compose(name: str, inventory: Path) -> bool:
    """A recipe keeps its name beside a folder with the same one; `./dns` is the folder."""
    if name.endswith((".yml", ".yaml")) or ("/" in name and not name.endswith(".toml") and not Path(name).exists()):
        return True
    return Path(name).is_dir() and name not in {**recipes(), **own_recipes(inventory)}


def reserved_bytes(inventory: Inventory, node: str) -> dict[str, int]:
    """On the node's card, by volume."""
    return {volume.name: volume.size_mb * MEGABYTE for volume in on_card(inventory, node)}


def space_lines(before: Inventory, after: Inventory) -> list[str]:
    """What all volumes reserve on the cards that get a new one."""
    groups: dict[str, list[str]] = {}
    for node in members(after):
        if (reserved := reserved_bytes(after, node)) != reserved_bytes(before, node):
            groups.setdefault(spelled(reserved), []).append(node)
    lines = [f"Volumes reserve {amount} on the card of {' and of '.join(nodes)}." for amount, nodes in groups.items()]
    return [*lines, "`picluster up` checks that they fit; size_mb in the inventory changes a size."] if lines else []


# ── recipes ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


@cache
def recipes() -> Mapping[str, ServiceRecipe]:
    """Those that come with the program, by name."""
    return {file.stem: read_recipe(file, file.name) for file in sorted(bundled("service_recipes").glob("*.toml"))}


def read_recipe(file: Path, source: str) -> ServiceRecipe:
    def text_of(path: Path) -> str:
        return read_file(path, "Name a recipe, and put its programs beside it").text.replace("\r\n", "\n")

    return parse_service_recipe(text_of(file), source, lambda name: text_of(file.parent / name))


def listed(arguments: argparse.Namespace) -> Mapping[str, ServiceRecipe]:
    """All that can be named; one's own only where an inventory is found."""
    try:
        return {**recipes(), **own_recipes(find_inventory(arguments.inventory))}
    except PiclusterError:
        if arguments.inventory is not None:
            raise
        return recipes()


def own_recipes(inventory: Path) -> Mapping[str, ServiceRecipe]:
    files = sorted((inventory.resolve().parent / OWN_RECIPES).glob("*.toml"))
    return {file.stem: read_recipe(file, str(file)) for file in files}


def recipe_named(name: str, inventory: Path) -> ServiceRecipe:
    """Raises PiclusterError where there is none."""
    if name.endswith(".toml") or "/" in name:
        return read_recipe(Path(name), name)
    known = {**recipes(), **own_recipes(inventory)}
    if name not in known:
        raise PiclusterError(f"there is no recipe {name!r}. {suggestion(name, list(known))}")
    return known[name]


def added_recipes(inventory: Path, name: str | None) -> list[ServiceRecipe]:
    """Those whose services the inventory has: all, or the named one. Raises PiclusterError if that is none of them."""
    services = {service.name for service in read_inventory(inventory).services if not service.app}
    added = {key: recipe for key, recipe in {**recipes(), **own_recipes(inventory)}.items() if key in services}
    if name is not None and name not in added:
        mend = suggestion(name, list(added)) if added else "`picluster services add` lists the recipes"
        raise PiclusterError(f"{inventory} has no service {name} from a recipe. {mend}")
    return [added[name]] if name else list(added.values())


def facts(inventory: Inventory) -> Mapping[str, str]:
    """What recipes may name without a question."""
    http = inventory.setting(Http)
    port = (http.port if http else None) or inventory.nodes[0].port
    return {
        "members": " ".join(members(inventory)),
        "http_port": str(port),
        "alerts": shipped("rules.yml"),
        RANDOM_KEY: os.urandom(KEY_BYTES).hex(),
    }


# ── files ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def new_files(directory: Path, filled: Filled) -> Mapping[Path, str]:
    """Beside the inventory. Raises PiclusterError where another file has that name."""
    paths = {directory / name: text for name, text in filled.files.items()}
    for path, text in paths.items():
        if path.exists() and path.read_bytes() != text.encode():
            raise PiclusterError(f"{path} already exists with different content: move it away, or remove it")
    return paths


def new_secrets(recipe: ServiceRecipe, filled: Filled, answers: Mapping[str, str], directory: Path) -> Mapping[Path, str]:
    """Passwords, and what is made of them, without those that exist. Raises PiclusterError where a file was made of a
    password that is gone."""
    kept = {question.secret: answers[question.name] for question in recipe.questions if question.kind == PASSWORD}
    fresh = {directory / name: f"{password}\n" for name, password in kept.items() if not (directory / name).exists()}
    for name, text in filled.secrets.items():
        path = directory / name
        if name in OWN_SECRETS:
            raise PiclusterError(f"{name} is a secret of picluster itself, which no recipe may write")
        if path.exists() and fresh:
            raise PiclusterError(f"{path} already exists, made from a different password: move it away, or remove it")
        if not path.exists():
            fresh[path] = text
    return fresh


def write(secrets: Path, private: Mapping[Path, str], files: Mapping[Path, str]) -> None:
    if private and not secrets.exists():
        secrets.mkdir(mode=PRIVATE_DIRECTORY)
        create_file(secrets / ".gitignore", "*\n", PRIVATE)
    for path, text in private.items():
        create_file(path, text, PRIVATE)
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.exists():
            create_file(path, text, OPEN)
