"""Restarts the command as root by sudo, for actions that need it, such as writing a card."""

from __future__ import annotations

import os
import shlex
import sys
from typing import NoReturn

from picluster.core.console.dialogue import show_message
from picluster.core.system.sudo_user import build_sudo_command
from picluster.errors import PiclusterError


def restart_as_root(reason: str) -> NoReturn:
    """Replace this process by the same command under sudo, which asks for the password.

    Raises PiclusterError with the command to type, if there is no terminal or no sudo. `reason` says why root is needed, and
    opens that error or the notice printed before the restart.
    """
    arguments = build_sudo_command()
    command = shlex.join(arguments)
    if sys.stdin is None or not sys.stdin.isatty():
        raise PiclusterError(f"{reason}. Run: {command}")
    show_message(f"{reason}, so continuing with sudo: {command}")
    try:
        os.execvp(arguments[0], arguments)  # noqa: S606  restarts this command
    except FileNotFoundError as error:
        raise PiclusterError(
            f"{reason}, and sudo is not installed here. As root, run: {shlex.join(arguments[1:])}"
        ) from error
