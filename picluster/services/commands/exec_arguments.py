"""Reads the arguments of `exec` and `services run` as Docker does: options, the name, and all the rest is the command."""

from __future__ import annotations

import re
from collections.abc import Sequence
from contextlib import suppress

from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import resolve_inventory_name

INVENTORY_OPTIONS = ("-i", "--inventory")
OPTIONS_WITH_VALUE = (*INVENTORY_OPTIONS, "-u", "--user", "--workdir", "-e", "--env", "--entrypoint")
TERMINAL_SWITCHES = re.compile(r"-[itT]+|--interactive|--tty")
"""Docker's switches, of which only -T matters: input is always passed on, and a terminal is used if there is one."""


def separate_exec_command(arguments: Sequence[str]) -> list[str]:
    """Rewrite Docker-style arguments of `exec` for the parser, as the options, the name, `--` and the command.

    `-i` means the inventory if the name of one follows it. It may also stand after the container's name, or with a `.toml`
    file at the very end.
    """
    options = list[str]()
    names = list[str]()
    remaining = list(arguments)
    if (
        "--" not in remaining
        and len(remaining) > 2
        and remaining[-2] in INVENTORY_OPTIONS
        and remaining[-1].endswith(".toml")
    ):
        options = remaining[-2:]
        remaining = remaining[:-2]
    while remaining and (not names or remaining[0].startswith("-")) and remaining[0] != "--":
        argument = re.sub(r"^-w=?(?=.)", "--workdir=", remaining.pop(0))
        if TERMINAL_SWITCHES.fullmatch(argument) and not (argument == "-i" and _has_inventory_name(remaining[:1])):
            options += ["-T"] * ("T" in argument)
        elif argument in (*OPTIONS_WITH_VALUE, "-w"):
            options += ["--workdir" if argument == "-w" else argument, *remaining[:1]]
            del remaining[:1]
        else:
            (options if argument.startswith("-") else names).append(argument)
    command = remaining[1:] if remaining[:1] == ["--"] else remaining
    return [*options, *names, *(["--", *command] if command else [])]


def _has_inventory_name(arguments: Sequence[str]) -> bool:
    """Return whether one of the arguments ends with `.toml` or is the name of an existing inventory."""
    with suppress(PiclusterError):
        return any(argument.endswith(".toml") or resolve_inventory_name(argument) for argument in arguments)
    return False
