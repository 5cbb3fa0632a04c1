"""`picluster services add`: a service from a recipe, written into the inventory."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path

from picluster.apps.commands.app_sizes import reserved_bytes
from picluster.apps.recipes.commands.answers import AnswerOptions, collect_answers
from picluster.apps.recipes.commands.catalogue import (
    listed,
    own_recipes,
    recipe_named,
    recipes,
)
from picluster.apps.recipes.commands.files import (
    SALT_BYTES,
    facts,
    new_files,
    new_secrets,
    write,
)
from picluster.apps.recipes.commands.usual_keep import choose_keep, describe_keep, find_ssd_nodes
from picluster.apps.recipes.question import NODES, PASSWORD, members
from picluster.apps.recipes.recipe import (
    USUAL_KEEP,
    ServiceRecipe,
    refuse_existing,
    with_service,
)
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import JsonOption, option, word
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file
from picluster.inventory import load
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory, format_up_command
from picluster.inventory.files import read_document
from picluster.inventory.survival import describe_survival
from picluster.provision.secrets import place_of


class AddOptions(InventoryOption, AnswerOptions, JsonOption):
    name: str | None = word("RECIPE|FOLDER", default=None, help="what to add; with --from, one Compose project there")
    docker_host: str | None = option("--from", metavar="USER@HOST", help="add the apps of the Docker on this machine")


def run(options: AddOptions) -> int:
    if options.name is None and not options.docker_host:
        for recipe in listed(options.inventory).values():
            print(f"{recipe.key:<14} {recipe.title}{' (untested)' if recipe.untested else ''}")
        return 0
    path = find_inventory(options.inventory)
    name = options.name or ""
    given = dict(options.answers)
    asks = not (options.yes or options.json or options.dry_run)
    if not options.docker_host and not _is_compose(name, path):
        return add_recipe(path, name, given, asks=asks, dry_run=options.dry_run, as_json=options.json)
    from picluster.apps.commands.add_app import add_app  # noqa: PLC0415  recipes need no YAML
    from picluster.apps.compose.project import stacks_in  # noqa: PLC0415  as above

    if not options.docker_host and not stacks_in(Path(name)):
        return add_app(path, Path(name), given, asks=asks, dry_run=options.dry_run, as_json=options.json)
    from picluster.apps.moves.commands.add_apps import add_apps  # noqa: PLC0415  as above

    return add_apps(path, options.docker_host, name, given, asks=asks, dry_run=options.dry_run, as_json=options.json)


def add_recipe(path: Path, recipe_name: str, given: Mapping[str, str], *, asks: bool, dry_run: bool, as_json: bool) -> int:
    recipe = recipe_named(recipe_name, path)
    document = read_document(path)
    inventory = load(document.text, str(path))
    refuse_existing(inventory, recipe, str(path))
    secrets = place_of(path)
    answers = collect_answers(recipe, inventory, secrets, given, asks=asks)
    usual_keep = _find_usual_keep(recipe, answers, inventory, path)
    filled = recipe.filled({**facts(inventory), USUAL_KEEP: usual_keep, **answers}, os.urandom(SALT_BYTES))
    text = with_service(document.text, str(path), filled)
    after = load(text, str(path))
    new_services = [service for service in after.services if service.name in (recipe.key, *recipe.companions)]
    keep_lines = describe_keep(new_services if usual_keep else ())
    if dry_run:
        print(filled.inventory, *(f"── {name}\n{content}" for name, content in filled.files.items()), sep="\n", end="")
        for line in keep_lines:
            show_message(line)
        return 0
    private = new_secrets(recipe, filled, answers, secrets)
    files = new_files(path.resolve().parent, filled)
    write(secrets, private, files)
    old = replace_file(path, document.encode(text))
    if as_json:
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
    print(*keep_lines, "Next:", f"  {format_up_command(path)}     brings it to the Pis", filled.then, sep="\n")
    if added := services_named(after, recipe.key):
        show_lines(describe_survival(after, recipe.key, added))
    return 0


def _find_usual_keep(recipe: ServiceRecipe, answers: Mapping[str, str], inventory: Inventory, path: Path) -> str:
    """Return nothing, and ask no node, if the recipe has no place for it."""
    if f"{{{USUAL_KEEP}}}" not in recipe.inventory:
        return ""
    named = " ".join(answers.get(question.name, "") for question in recipe.questions if question.kind == NODES)
    return choose_keep(named.replace(",", " ").split() or members(inventory), find_ssd_nodes(inventory, path))


def _is_compose(name: str, inventory: Path) -> bool:
    """A recipe keeps its name beside a folder with the same one; `./dns` is the folder."""
    if name.endswith((".yml", ".yaml")) or ("/" in name and not name.endswith(".toml") and not Path(name).exists()):
        return True
    return Path(name).is_dir() and name not in {**recipes(), **own_recipes(inventory)}


COMMAND = Command(AddOptions, run)
