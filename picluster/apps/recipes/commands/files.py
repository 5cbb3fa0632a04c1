"""The settings and secrets that a recipe writes beside the inventory."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from picluster.apps.recipes.question import PASSWORD, list_member_names
from picluster.apps.recipes.recipe import (
    CARD_KEEP_S,
    RANDOM_KEY,
    USUAL_KEEP,
    FilledRecipe,
    ServiceRecipe,
)
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.settings import Http
from picluster.services.outgoing.private_files import OWN_SECRETS

ORDINARY_FILE_MODE = 0o666
"""The mode of an ordinary file, before the umask is applied."""
SECRET_FILE_MODE = 0o600
SECRET_DIRECTORY_MODE = 0o700
SALT_BYTES = 12
"""The length of a salt, which is that of `mosquitto_passwd`."""
KEY_BYTES = 64


def collect_recipe_facts(inventory: Inventory) -> Mapping[str, str]:
    """Return the values of the placeholders that recipes may use without a question, such as `members` and a random key."""
    http = inventory.setting(Http)
    port = (http.port if http else None) or inventory.nodes[0].port
    return {
        "members": " ".join(list_member_names(inventory)),
        "http_port": str(port),
        "alerts": shipped("rules.yml"),
        USUAL_KEEP: f"{CARD_KEEP_S} s",
        RANDOM_KEY: os.urandom(KEY_BYTES).hex(),
    }


def plan_recipe_files(directory: Path, filled: FilledRecipe) -> Mapping[Path, str]:
    """Return the texts of a recipe's files by their paths in `directory`. Raises PiclusterError if one exists and
    differs."""
    paths = {directory / name: text for name, text in filled.files.items()}
    for path, text in paths.items():
        if path.exists() and path.read_bytes() != text.encode():
            raise PiclusterError(f"{path} already exists with different content: move or delete it")
    return paths


def plan_recipe_secrets(
    recipe: ServiceRecipe, filled: FilledRecipe, answers: Mapping[str, str], directory: Path
) -> Mapping[Path, str]:
    """Return by path the texts of the recipe's passwords and derived secrets whose files do not exist in `directory` yet.

    Raises PiclusterError if a derived secret exists although a password or an earlier secret is missing, or if it has the
    name of a secret of picluster itself. The passwords come from `answers`, whose keys are the names of questions. Nothing
    is written.
    """
    passwords = {question.secret: answers[question.name] for question in recipe.questions if question.kind == PASSWORD}
    missing_files = {
        directory / name: f"{password}\n" for name, password in passwords.items() if not (directory / name).exists()
    }
    for name, text in filled.secrets.items():
        path = directory / name
        if name in OWN_SECRETS:
            raise PiclusterError(f"{name} is one of picluster's own secrets, which recipes cannot write")
        if path.exists() and missing_files:
            raise PiclusterError(f"{path} already exists and was created with a different password: move or delete it")
        if not path.exists():
            missing_files[path] = text
    return missing_files


def create_secrets_and_files(secrets_directory: Path, secret_files: Mapping[Path, str], files: Mapping[Path, str]) -> None:
    """Create the secret files for their owner only, with their directory if needed, and those of `files` that are missing.

    Both mappings have texts by path. `secrets_directory` is created only if there are secret files, and then gets a
    `.gitignore` that hides everything in it.
    """
    if secret_files and not secrets_directory.exists():
        secrets_directory.mkdir(mode=SECRET_DIRECTORY_MODE)
        create_file(secrets_directory / ".gitignore", "*\n", SECRET_FILE_MODE)
    for path, text in secret_files.items():
        create_file(path, text, SECRET_FILE_MODE)
    for path, text in files.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.exists():
            create_file(path, text, ORDINARY_FILE_MODE)
