"""Logs in on the machine with Docker that a word names."""

from __future__ import annotations

from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from picluster.apps.moves.system.docker_host import THIS_MACHINE, DockerHost, docker_host
from picluster.core.console.dialogue import typed
from picluster.core.model.inventory import Inventory
from picluster.core.portable.console import has_keyboard
from picluster.errors import PiclusterError
from picluster.inventory.apps import ORIGIN
from picluster.provision.secrets import open_secrets
from picluster.services.commands.in_container import ssh_words


def host_and_rest(word: str) -> tuple[str, str]:
    """Of `me@oldpi:immich`. Raises PiclusterError."""
    if (match := ORIGIN.fullmatch(word)) is None:
        raise PiclusterError(f"{word!r} names no machine. Write USER@HOST as for ssh, one of your Pis, or {THIS_MACHINE}")
    return match[1], match[2] or ""


def logged_in(name: str, inventory: Inventory, path: Path) -> AbstractContextManager[DockerHost]:
    node = inventory.node(name)
    words = ssh_words(inventory, open_secrets(path), node) if node else [] if name == THIS_MACHINE else ["ssh", "--", name]
    ask = partial(typed, f"Password for sudo on {name}: ", secret=True)
    return docker_host(name, words, ask if has_keyboard() else None)
