"""Finds the user who runs this program by sudo (man 8 sudo, SUDO_UID), and the command to run it by sudo.

sudo does not search a virtual environment for programs, and clears the environment (man 5 sudoers: secure_path, env_reset).
So the command contains this program's full path, and the environment variables that picluster uses.

Downloads belong to that user, even if root writes the card. In root's home they would be downloaded again, and not be found
later.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.accounts import find_sudo_caller

FORWARDED_VARIABLES = ("PICLUSTER_INVENTORY", "XDG_CACHE_HOME")


def build_picluster_command() -> list[str]:
    """Return the command, without arguments, that starts this program from any directory."""
    script = Path(sys.argv[0]).absolute()
    is_program = script.is_file() and os.access(script, os.X_OK)
    return [str(script)] if is_program else [sys.executable, "-m", "picluster.cli.main"]


def build_sudo_command(environment: Mapping[str, str] = os.environ) -> list[str]:
    """Return the command that repeats the present command line as root."""
    return [*sudo_prefix(environment), *build_picluster_command(), *sys.argv[1:]]


def sudo_prefix(environment: Mapping[str, str] = os.environ) -> list[str]:
    """Return the words that run a program as root, with the variables that picluster uses."""
    settings = [f"{name}={environment[name]}" for name in FORWARDED_VARIABLES if name in environment]
    return ["sudo", *(["env", *settings] if settings else [])]


def find_user_home(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the home directory of the user who runs this program, with or without sudo."""
    user = find_sudo_caller(environment)
    return Path.home() if user is None else user.home


def chown_to_sudo_caller(directory: Path, environment: Mapping[str, str] = os.environ) -> None:
    """Give root's files in the directory, and root's directories between it and the home, to the user who called sudo. Do
    nothing without sudo, and ignore failures."""
    user = find_sudo_caller(environment)
    if user is None:
        return
    parents_below_home = [path for path in directory.parents if user.home in path.parents]
    for path in (*parents_below_home, directory, *directory.rglob("*")):
        with suppress(OSError):  # it may be gone, or its file system has no owners
            user.take_ownership(path)
