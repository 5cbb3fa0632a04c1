"""`picluster services renew`: brings the fixes of a recipe to a service that was added earlier."""

from __future__ import annotations

import difflib
import os
from collections.abc import Iterator, Mapping
from pathlib import Path

from picluster.apps.recipes.commands.answers import AnswerOptions, collect_answers, propose_answer
from picluster.apps.recipes.commands.catalogue import find_added_recipes
from picluster.apps.recipes.commands.files import (
    ORDINARY_FILE_MODE,
    SALT_BYTES,
    collect_recipe_facts,
    create_secrets_and_files,
    plan_recipe_secrets,
)
from picluster.apps.recipes.question import NODES
from picluster.apps.recipes.recipe import ServiceRecipe
from picluster.apps.recipes.renewal import Renewal, find_unreplicated_volumes, plan_renewal, recover_answers
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file, replace_file, replace_file_without_backup
from picluster.core.texts.layout import format_next_steps
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.commands.inventory_option import find_inventory, format_up_command
from picluster.inventory.files import read_document, read_file
from picluster.inventory.toml.syntax import normalize_toml_text
from picluster.provision.secrets import locate_secrets
from picluster.services.commands.service_options import OptionalServiceArgument


class RenewOptions(OptionalServiceArgument, AnswerOptions):
    pass


def run(options: RenewOptions) -> int:
    """Update the named service to the current version of its recipe, or all services from recipes if none is named."""
    path = find_inventory(options.inventory)
    if options.answers and options.service is None:
        raise PiclusterError("--set applies to a single recipe. Specify which: picluster services renew NAME --set …")
    changed = [
        _renew_service(recipe, path, dict(options.answers), yes=options.yes, dry_run=options.dry_run)
        for recipe in find_added_recipes(path, options.service)
    ]
    if not changed:
        show_lines(f"{path} has no service from a recipe")
    if any(changed):
        show_lines(*format_next_steps([f"To deploy it: {format_up_command(path)}"]))
    return 0


def _renew_service(
    recipe: ServiceRecipe, path: Path, preset_answers: Mapping[str, str], *, yes: bool, dry_run: bool
) -> bool:
    """Show the recipe's changes to its service in the inventory at `path`, and write them after a confirmation.

    Returns whether changes were applied. New questions may be asked, and missing secrets are created. Files are replaced
    without a backup; one that the owner has edited stays, and gets the recipe's version beside it as `NAME.new`, even if
    nothing else is due. A dry run writes nothing. `yes` skips the confirmation and the questions. `preset_answers`, the
    values of `--set`, override the earlier answers.
    """
    document = read_document(path)
    folder = path.resolve().parent
    secrets = locate_secrets(path)
    inventory = load(document.text, str(path))
    names = [name for name in (*recipe.files, *recipe.programs) if (folder / name).exists()]
    files = {name: normalize_toml_text(read_file(folder / name, "Make it readable").text) for name in names}
    earlier_answers = recover_answers(recipe, document.text, files)
    if homes := list(find_unreplicated_volumes(recipe, document.text).values()):
        earlier_answers |= {one.name: propose_answer(one, inventory, homes) for one in recipe.questions if one.kind == NODES}
    answers = _collect_renewal_answers(
        recipe, inventory, earlier_answers, secrets, preset_answers, asks=not (yes or dry_run)
    )
    filled = recipe.fill_in_answers({**collect_recipe_facts(inventory), **answers}, os.urandom(SALT_BYTES))
    renewal = plan_renewal(recipe, filled, document.text, files, answers.get("address", ""))
    load(renewal.inventory, f"{path} after renewal")
    secret_files = plan_recipe_secrets(recipe, filled, answers, secrets)
    is_due = bool(renewal.files or secret_files or renewal.inventory != document.text)
    show_lines(
        f"{recipe.key}: {'the recipe has changes' if is_due else 'nothing to renew'}",
        *_describe_changed_lines(path.name, document.text, renewal.inventory),
        *(f"  {name} {'is replaced' if name in files else 'is new'}" for name in renewal.files),
        *(f"  {secret} is new" for secret in secret_files),
        *_describe_kept_edits(renewal),
        verbatim=True,
    )
    if dry_run:
        return False
    if is_due and not confirm(f"Renew {recipe.key}?", yes=yes):
        show_message("nothing was done")
        return False
    create_secrets_and_files(secrets, secret_files, {})
    for name, text in {**renewal.files, **{f"{name}.new": text for name, text in renewal.kept_files.items()}}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        if (folder / name).exists():
            replace_file_without_backup(folder / name, text.encode())
        else:
            create_file(folder / name, text, ORDINARY_FILE_MODE)
    if renewal.inventory != document.text:
        backup_file = replace_file(path, document.encode(renewal.inventory))
        show_lines(f"  the previous inventory: {backup_file.name}")
    return is_due


def _collect_renewal_answers(
    recipe: ServiceRecipe,
    inventory: Inventory,
    earlier_answers: Mapping[str, str],
    secrets: Path,
    preset_answers: Mapping[str, str],
    *,
    asks: bool,
) -> Mapping[str, str]:
    """Return the answers to the recipe's questions, asking only for those that are neither preset nor known from earlier.

    A password is never generated anew: if its file is missing, PiclusterError is raised. Such files are in the folder
    `secrets`. `preset_answers` from `--set` override the `earlier_answers` of the existing service. Nothing is asked without
    `asks`.
    """
    for question in recipe.questions:
        if question.secret and not (secrets / question.secret).exists():
            raise PiclusterError(f"{secrets / question.secret} is missing. Run: picluster services password {recipe.key}")
    recovered = {
        question.name: earlier_answers[question.name] for question in recipe.questions if question.name in earlier_answers
    }
    return collect_answers(recipe, inventory, secrets, {**recovered, **preset_answers}, asks=asks)


def _describe_changed_lines(file_name: str, old_text: str, new_text: str) -> Iterator[str]:
    """Return the added and removed lines of a file, each after the file's name and a plus or minus.

    `old_text` is compared with `new_text`; `file_name` is only a label. Empty lines are left out.
    """
    lines = difflib.unified_diff(old_text.splitlines(), new_text.splitlines(), n=0, lineterm="")
    return (f"  {file_name}: {line[0]} {line[1:]}" for line in list(lines)[2:] if not line.startswith("@@") and line[1:])


def _describe_kept_edits(renewal: Renewal) -> Iterator[str]:
    """Yield a line for each file and key that is not renewed, because the owner has changed it."""
    for name in renewal.kept_files:
        yield f"! {name} is kept because you edited it. Compare it with the recipe's version, {name}.new"
    for key, value in renewal.kept_keys.items():
        yield f"  {key} is unchanged; the recipe has {value}"


COMMAND = Command(RenewOptions, run)
