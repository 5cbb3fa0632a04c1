"""`picluster services add`: a service from a recipe, written into the inventory."""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path

from picluster.apps.commands.app_sizes import compute_reserved_bytes, list_roomy_nodes, measure_room_for_copies
from picluster.apps.commands.first_backup import add_first_backup
from picluster.apps.recipes.commands.answers import AnswerOptions, collect_answers, settle_sites_address
from picluster.apps.recipes.commands.catalogue import (
    find_service_recipe,
    load_available_recipes,
    load_bundled_recipes,
    load_own_recipes,
)
from picluster.apps.recipes.commands.files import (
    SALT_BYTES,
    collect_recipe_facts,
    create_secrets_and_files,
    plan_recipe_files,
    plan_recipe_secrets,
)
from picluster.apps.recipes.commands.keep_choice import choose_keep, describe_keep, find_ssd_nodes
from picluster.apps.recipes.question import NODES, PASSWORD, list_member_names
from picluster.apps.recipes.recipe import (
    USUAL_KEEP,
    ServiceRecipe,
    append_recipe_sections,
    refuse_existing,
)
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message, show_next_steps
from picluster.core.console.options import JsonOption, VerboseOption, option, word
from picluster.core.local_names import LocalNames
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file
from picluster.core.texts.layout import format_table
from picluster.core.texts.links import localize_url
from picluster.inventory import load
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import InventoryOption, find_inventory, format_up_command
from picluster.inventory.files import InventoryFolder, read_document
from picluster.inventory.survival import describe_survival
from picluster.provision.secrets import locate_secrets


class AddOptions(InventoryOption, AnswerOptions, JsonOption, VerboseOption):
    name: str | None = word(
        "RECIPE|FOLDER",
        default=None,
        help=(
            "a recipe, a Compose file, its folder, or a folder of Compose projects (default: list the recipes); with "
            "--from, one Compose project on that machine (default: all)"
        ),
    )
    docker_host: str | None = option(
        "--from",
        metavar="USER@HOST",
        help="add the apps that Docker runs on the given machine; `picluster up` then migrates them",
    )


def run(options: AddOptions) -> int:
    """Add a recipe, a Compose file or several apps to the inventory; or list the recipes if nothing is named."""
    if options.name is None and not options.docker_host:
        recipes = load_available_recipes(options.inventory).values()
        if options.json:
            entries = [{"name": recipe.key, "title": recipe.title, "untested": bool(recipe.untested)} for recipe in recipes]
            print(json.dumps(entries, indent=2))
            return 0
        show_lines(
            *format_table((recipe.key, recipe.title + (" (untested)" if recipe.untested else "")) for recipe in recipes)
        )
        return 0
    path = find_inventory(options.inventory)
    name = options.name or ""
    preset_answers = dict(options.answers)
    asks = not (options.yes or options.json or options.dry_run)
    if not options.docker_host and not _is_compose_path(name, path):
        return add_recipe(path, name, preset_answers, asks=asks, dry_run=options.dry_run, as_json=options.json)
    from picluster.apps.commands.add_app import add_app  # noqa: PLC0415  recipes need no YAML
    from picluster.apps.compose.project import list_stack_folders  # noqa: PLC0415  as above

    verbose = options.verbose or options.dry_run
    if not options.docker_host and not list_stack_folders(Path(name)):
        return add_app(
            path, Path(name), preset_answers, asks=asks, dry_run=options.dry_run, as_json=options.json, verbose=verbose
        )
    from picluster.apps.moves.commands.add_apps import add_apps  # noqa: PLC0415  as above

    return add_apps(
        path,
        options.docker_host,
        name,
        preset_answers,
        asks=asks,
        dry_run=options.dry_run,
        as_json=options.json,
        verbose=verbose,
    )


def add_recipe(
    path: Path, recipe_name: str, preset_answers: Mapping[str, str], *, asks: bool, dry_run: bool, as_json: bool
) -> int:
    """Add a recipe's service to the inventory at `path`, write its files and secrets, print a report, and return 0.

    With `asks`, the owner is asked for answers that are not preset. The old inventory is kept as a backup. A dry run only
    prints the sections and files, or with `as_json` the report of a real run. A service that exists already is refused.
    `preset_answers` are the values of `--set` by question name.
    """
    recipe = find_service_recipe(recipe_name, path)
    document = read_document(path)
    inventory = load(document.text, str(path))
    refuse_existing(inventory, recipe, str(path))
    secrets = locate_secrets(path)
    needs_nodes = any(question.kind == NODES and question.name not in preset_answers for question in recipe.questions)
    is_copied = f"{{{USUAL_KEEP}}}" in recipe.inventory  # the owner's own recipe may have a mirror
    roomy_nodes = list_roomy_nodes(measure_room_for_copies(inventory, path)) if needs_nodes and is_copied else []
    answers = collect_answers(recipe, inventory, secrets, preset_answers, asks=asks, roomy_nodes=roomy_nodes)
    usual_keep = _choose_recipe_keep(recipe, answers, inventory, path)
    filled = recipe.fill_in_answers(
        {**collect_recipe_facts(inventory), USUAL_KEEP: usual_keep, **answers}, os.urandom(SALT_BYTES)
    )
    filled = settle_sites_address(document.text, str(path), filled)
    text, backup_lines = add_first_backup(path, document.text, append_recipe_sections(document.text, str(path), filled))
    new_inventory = load(text, str(path))
    new_services = [service for service in new_inventory.services if service.name in (recipe.key, *recipe.companions)]
    keep_lines = describe_keep(new_services if usual_keep else ())
    if dry_run and not as_json:
        print(filled.inventory, *(f"── {name}\n{content}" for name, content in filled.files.items()), sep="\n", end="")
        for line in (*keep_lines, *backup_lines):
            show_message(line)
        return 0
    secret_files = plan_recipe_secrets(recipe, filled, answers, secrets)
    files = plan_recipe_files(path.resolve().parent, filled)
    if not dry_run:
        create_secrets_and_files(secrets, secret_files, files)
        backup_file = replace_file(path, document.encode(text))
    if as_json:
        password_names = {question.name for question in recipe.questions if question.kind == PASSWORD}
        public_answers = {name: answer for name, answer in answers.items() if name not in password_names}
        written_paths = {"files": list(map(str, files)), "secrets": list(map(str, secret_files))}
        reserved = {
            node: sum(compute_reserved_bytes(new_inventory, node).values()) for node in list_member_names(new_inventory)
        }
        print(
            json.dumps(
                {"inventory": str(path), **written_paths, "answers": public_answers, "reserved_bytes": reserved}, indent=2
            )
        )
        return 0
    print(f"{path}  now has the service {recipe.key} (previous version: {backup_file.name})")
    for file in files:
        print(f"{file}  its settings")
    for question in recipe.questions:
        if question.kind == PASSWORD:
            print(f"{secrets / question.secret}  {question.words[0].lower()}{question.words[1:]}")
    if services := services_named(new_inventory, recipe.key):
        verdict = describe_survival(new_inventory, recipe.key, services, folder=InventoryFolder(path))
        show_lines(*keep_lines, *backup_lines, verdict)
    names = (new_inventory.setting(LocalNames) or LocalNames()).names
    urls = (f"Then open {localize_url(names, url)}" for service in new_services for url in service.sites)
    show_next_steps(f"To deploy it: {format_up_command(path)}", *urls, filled.then)
    return 0


def _choose_recipe_keep(
    recipe: ServiceRecipe, answers: Mapping[str, str], inventory: Inventory, inventory_path: Path
) -> str:
    """Return the `keep` that suits the disks of the chosen nodes, which are asked over SSH.

    If the recipe has no placeholder for it, the result is empty and no node is asked. The nodes are those named in the
    `answers` to the recipe's questions, or else all members.
    """
    if f"{{{USUAL_KEEP}}}" not in recipe.inventory:
        return ""
    node_names = " ".join(answers.get(question.name, "") for question in recipe.questions if question.kind == NODES)
    return choose_keep(
        node_names.replace(",", " ").split() or list_member_names(inventory), find_ssd_nodes(inventory, inventory_path)
    )


def _is_compose_path(name: str, inventory: Path) -> bool:
    """Return whether the argument of `services add` means a Compose file or folder, and not a recipe.

    A recipe wins over a folder of the same name; `./dns` means the folder. `inventory` is the inventory's file, by which the
    owner's own recipes are found.
    """
    if name.endswith((".yml", ".yaml")) or ("/" in name and not name.endswith(".toml") and not Path(name).exists()):
        return True
    return Path(name).is_dir() and name not in {**load_bundled_recipes(), **load_own_recipes(inventory)}


COMMAND = Command(AddOptions, run)
