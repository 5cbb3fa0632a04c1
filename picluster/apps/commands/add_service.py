"""`picluster services add`: a service from a recipe, written into the inventory."""

from __future__ import annotations

import argparse
import json
import os
from collections.abc import Mapping
from pathlib import Path

from picluster.apps.commands.app_sizes import reserved_bytes
from picluster.apps.recipes.commands.answers import collect_answers, given_answers, may_ask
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
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file
from picluster.inventory import load
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_document
from picluster.inventory.survival import describe_survival
from picluster.provision.secrets import place_of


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
        from picluster.apps.commands.add_app import add_app  # noqa: PLC0415  recipes need no YAML
        from picluster.apps.compose.project import stacks_in  # noqa: PLC0415  as above

        return _add_apps(arguments) if stacks_in(Path(arguments.service)) else add_app(arguments)
    recipe, document = recipe_named(arguments.service, path), read_document(path)
    inventory = load(document.text, str(path))
    refuse_existing(inventory, recipe, str(path))
    secrets = place_of(path)
    answers = collect_answers(recipe, inventory, secrets, given_answers(arguments), asks=may_ask(arguments))
    usual_keep = _find_usual_keep(recipe, answers, inventory, path)
    filled = recipe.filled({**facts(inventory), USUAL_KEEP: usual_keep, **answers}, os.urandom(SALT_BYTES))
    text = with_service(document.text, str(path), filled)
    after = load(text, str(path))
    new_services = [service for service in after.services if service.name in (recipe.key, *recipe.companions)]
    keep_lines = describe_keep(new_services if usual_keep else ())
    if arguments.dry_run:
        print(filled.inventory, *(f"── {name}\n{content}" for name, content in filled.files.items()), sep="\n", end="")
        for line in keep_lines:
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
    print(*keep_lines, "Next:", "  picluster up     brings it to the Pis", filled.then, sep="\n")
    if added := services_named(after, recipe.key):
        show_lines(describe_survival(after, recipe.key, added))
    return 0


def _find_usual_keep(recipe: ServiceRecipe, answers: Mapping[str, str], inventory: Inventory, path: Path) -> str:
    """Return nothing, and ask no node, if the recipe has no place for it."""
    if f"{{{USUAL_KEEP}}}" not in recipe.inventory:
        return ""
    named = " ".join(answers.get(question.name, "") for question in recipe.questions if question.kind == NODES)
    return choose_keep(named.replace(",", " ").split() or members(inventory), find_ssd_nodes(inventory, path))


def _add_apps(arguments: argparse.Namespace) -> int:
    from picluster.apps.moves.commands.add_apps import add_apps  # noqa: PLC0415  recipes need no YAML

    return add_apps(arguments)


def _is_compose(name: str, inventory: Path) -> bool:
    """A recipe keeps its name beside a folder with the same one; `./dns` is the folder."""
    if name.endswith((".yml", ".yaml")) or ("/" in name and not name.endswith(".toml") and not Path(name).exists()):
        return True
    return Path(name).is_dir() and name not in {**recipes(), **own_recipes(inventory)}
