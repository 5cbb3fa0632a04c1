"""Screens the few sentences of a bug report for the cluster's secrets."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from itertools import pairwise
from urllib.parse import quote, unquote

from picluster.core.model.inventory import Inventory
from picluster.core.secret_files import unquote_secret_value
from picluster.inventory.apps import apps_of

HIDDEN = "[omitted: contains a secret]"
SETTING = re.compile(r"""([\w.-]+)["']?\s*[=:]\s*(.+?),?$""")
SECRET_NAME = re.compile(r"pass|pwd|secret|token|key|auth|cred|salt", re.IGNORECASE)
LOGIN_IN_URL = re.compile(r"(?<=://)[^\s/@]+(?=@)")
WORD = re.compile(r"[\w+-]{12,}")
"""A part of a longer secret that is one by itself, such as the topic in a URL."""
SHORTEST_VALUE = 8
SHORTEST_PASSWORD = 3


def redact_if_secret(text: str, inventory: Inventory, secret_files: Iterable[str]) -> str:
    """Return the text unchanged, or a placeholder instead of the whole text if it contains a secret.

    Cutting out only the secret would reveal a password that equals a common word. `secret_files` are the contents of the
    files in the folder of secrets. The inventory's names do not count as secrets, since the report has them anyway.
    """
    files = [*secret_files, *(content for app in apps_of(inventory).values() for content in app.secrets.values())]
    secrets = {secret for content in files for secret in _find_secrets_in_file(content)} | set(
        _find_secrets_in_inventory(inventory)
    )
    secrets -= {
        inventory.cluster,
        *inventory.node_names,
        *(name for service in inventory.services for name in (service.name, service.app)),
    }
    spellings = {
        form
        for secret in secrets
        for form in (secret, quote(secret, "", errors="replace"), unquote(secret), json.dumps(secret)[1:-1])
    }
    has_secret = any(secret.strip() in text for secret in spellings if len(secret.strip()) >= SHORTEST_PASSWORD)
    return HIDDEN if has_secret or LOGIN_IN_URL.search(text) else text


def _find_secrets_in_file(content: str) -> Iterator[str]:
    """Yield each part of a secret file's content that may be a secret by itself.

    A file may be one password, have lines with names and values, or be JSON or a key.
    """
    lines = [line.strip() for line in content.splitlines() if line.strip()]
    for line in lines:
        if len(lines) == 1 or len(line) >= SHORTEST_VALUE:
            yield line
        if line.startswith("#"):
            continue
        yield from WORD.findall(line)
        yield from (
            word for word in re.split(r"[\s:]+", line)[1:][-1:] if "=" not in line and len(word) > SHORTEST_PASSWORD + 1
        )
        yield from (login.rpartition(":")[2] for login in LOGIN_IN_URL.findall(line))
        if setting := SETTING.search(line):
            value = unquote_secret_value(setting[2])
            if len(value) >= SHORTEST_VALUE or SECRET_NAME.search(setting[1]):
                yield value


def _find_secrets_in_inventory(inventory: Inventory) -> Iterator[str]:
    """Yield the values of containers' variables, and the passwords in their labels and commands.

    A short value, such as `1000`, counts only by its name.
    """
    for container in (service.container for service in inventory.services if service.container):
        options = (*container.podman_health, *container.unknown_options)
        arguments = (*(container.entrypoint or ()), *container.command, *map(str, options), *container.spelling.options)
        pairs = (
            *container.environment,
            *container.labels,
            *container.annotations,
            *(argument.rpartition("=")[::2] for argument in arguments),
            *pairwise(arguments),
        )
        yield from (value for _, value in container.environment if len(value) >= SHORTEST_VALUE)
        if container.private_settings:
            yield from (word for _, value in pairs for word in WORD.findall(value))
        for name, value in pairs:
            if SECRET_NAME.search(name):
                yield value
            yield from (login.rpartition(":")[2] for login in LOGIN_IN_URL.findall(value))
