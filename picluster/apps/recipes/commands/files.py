"""The settings and secrets that a recipe writes beside the inventory."""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from picluster.apps.recipes.question import PASSWORD, members
from picluster.apps.recipes.recipe import (
    CARD_KEEP_S,
    RANDOM_KEY,
    USUAL_KEEP,
    Filled,
    ServiceRecipe,
)
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file
from picluster.errors import PiclusterError
from picluster.monitoring.web.files import shipped
from picluster.monitoring.web.settings import Http
from picluster.services.install.service_files import OWN_SECRETS

OPEN, PRIVATE, PRIVATE_DIRECTORY = 0o666, 0o600, 0o700
"""Less what the umask takes."""
SALT_BYTES = 12
"""As many as `mosquitto_passwd` takes."""
KEY_BYTES = 64


def facts(inventory: Inventory) -> Mapping[str, str]:
    """What recipes may name without a question."""
    http = inventory.setting(Http)
    port = (http.port if http else None) or inventory.nodes[0].port
    return {
        "members": " ".join(members(inventory)),
        "http_port": str(port),
        "alerts": shipped("rules.yml"),
        USUAL_KEEP: f"{CARD_KEEP_S} s",
        RANDOM_KEY: os.urandom(KEY_BYTES).hex(),
    }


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
