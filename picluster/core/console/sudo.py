"""Restarts the command as root by sudo, for actions that need it, such as writing a card."""

from __future__ import annotations

import os
import shlex
import sys
from typing import NoReturn

from picluster.core.console.dialogue import show_message
from picluster.core.system.sudo_user import by_sudo
from picluster.errors import PiclusterError


def go_on_as_root(why: str) -> NoReturn:
    """Replace this process; sudo asks for the password. Raises PiclusterError with the command, if there is no terminal or
    no sudo."""
    words = by_sudo()
    command = shlex.join(words)
    if sys.stdin is None or not sys.stdin.isatty():
        raise PiclusterError(f"{why}. Run: {command}")
    show_message(f"{why}, so this continues by sudo: {command}")
    try:
        os.execvp(words[0], words)  # noqa: S606  restarts this command
    except FileNotFoundError as error:
        raise PiclusterError(f"{why}, and sudo is not installed here. As root, run: {shlex.join(words[1:])}") from error
