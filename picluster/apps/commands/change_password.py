"""Stores a new password for a service from a recipe."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

from picluster.apps.recipes.commands.answers import choose_new_password
from picluster.apps.recipes.commands.catalogue import find_added_recipes
from picluster.apps.recipes.commands.files import SALT_BYTES, create_secrets_and_files
from picluster.apps.recipes.question import PASSWORD
from picluster.apps.recipes.recipe import FORMS, PLACEHOLDER, ServiceRecipe
from picluster.core.system.files import replace_file_without_backup
from picluster.errors import PiclusterError
from picluster.inventory.files import read_file
from picluster.provision.secrets import locate_secrets


def store_password(inventory_path: Path, name: str, *, typed: bool) -> Path:
    """Store a new password for a recipe's service, also in all secrets that were made from it, and return its file.

    If `typed` is true, the owner is asked for the password. Otherwise it is generated. The old secrets are replaced without
    a backup. Raises PiclusterError if the recipe has no password.
    """
    [recipe] = find_added_recipes(inventory_path, name)
    secrets = locate_secrets(inventory_path)
    question = next((question for question in recipe.questions if question.kind == PASSWORD), None)
    if question is None:
        raise PiclusterError(f"the recipe {name} has no password")
    file = secrets / question.secret
    password = choose_new_password(question, file, terminal=typed)
    texts = {file: f"{password}\n"}
    for added_recipe in find_added_recipes(inventory_path, None):
        texts |= _replace_password_in_secrets(added_recipe, question.secret, password, secrets)
    create_secrets_and_files(secrets, {} if file.exists() else {file: texts[file]}, {})
    for secret, text in texts.items():
        replace_file_without_backup(secret, text.encode())
    return file


def _replace_password_in_secrets(
    recipe: ServiceRecipe, secret: str, password: str, secrets: Path
) -> Iterator[tuple[Path, str]]:
    """Yield the path and the new text of each secret file that the recipe derives from the password. Nothing is written.

    `secret` names the password's own file in the folder `secrets`. Only the lines with the password change, so further users
    of Mosquitto stay. Raises PiclusterError if such a line is missing or ambiguous.
    """
    question_names = {question.name for question in recipe.questions if question.secret == secret}
    for name, template in recipe.secrets.items():
        placeholders = [
            (line, match)
            for line in template.splitlines()
            for match in PLACEHOLDER.finditer(line)
            if match[1] in question_names
        ]
        if not placeholders:
            continue
        file = secrets / name
        lines = read_file(file, "Restore it, or remove the service and add it again").text.splitlines()
        for line, match in placeholders:
            prefix = line[: match.start()]
            suffix = line[match.end() :]
            line_numbers = [
                number for number, old_line in enumerate(lines) if old_line.startswith(prefix) and old_line.endswith(suffix)
            ]
            if len(line_numbers) != 1:
                raise PiclusterError(f"nothing was changed because {file} does not have exactly one line of the form {line}")
            formatted_password = FORMS[match[2]](password, os.urandom(SALT_BYTES)) if match[2] else password
            lines[line_numbers[0]] = f"{prefix}{formatted_password}{suffix}"
        yield file, "".join(f"{line}\n" for line in lines)
