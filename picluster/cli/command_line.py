"""Finds the command that a line names, and parses the line into that command's options."""

from __future__ import annotations

import gc
import re
from collections.abc import Sequence
from importlib import import_module
from typing import Any

from picluster.cli.verbs import module_of
from picluster.core.console.command import Command, CommandGroup, Subcommand
from picluster.core.console.options import Options, list_declarations
from picluster.core.console.parser import parse_options
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError

PAGE = re.compile(r"docs/(?!project/)(?:[a-z]+/)?([a-z-]+)\.md|(hardware)\.md")
IGNORED_OPTIONS = {
    **{f"services {name}": ("--host=", "--key-file=", "--wait=", "--json") for name in ("start", "stop", "restart")},
    "vpn": ("--to=", "-y --yes"),
    "vpn remove": ("--to=",),
    "certificates": ("--to=",),
    "key": ("-i --inventory=", "-y --yes"),
}
"""Options that these commands accept with a warning, since their help in 0.9.0 lists them."""


def load_verb(verb: str) -> tuple[Command[Any] | CommandGroup, str]:
    module = import_module(module_of(verb))
    return module.COMMAND, module.__doc__ or ""


def list_subcommands(verb: str) -> dict[str, Subcommand]:
    """Return the verb's subcommands by name. The verb by itself has the empty name."""
    command = load_verb(verb)[0]
    return command.subcommands if isinstance(command, CommandGroup) else {"": Subcommand("", "", command)}


def parse_line(verb: str, line: Sequence[str]) -> tuple[Command[Any], Options]:
    """Return the command that the words after the verb name, and its options.

    Raises SystemExit after it has printed the help or a usage error, and PiclusterError.
    """
    gc.disable()  # modules bring many objects, and almost no garbage
    try:
        command, description = load_verb(verb)
        if isinstance(command, CommandGroup):
            return _parse_subcommand(verb, command, _describe_group(verb, command, description), list(line))
        return command, parse_options(command.options, line, f"picluster {verb}", replace_page_paths(description))
    finally:
        gc.enable()


def _parse_subcommand(verb: str, group: CommandGroup, description: str, line: list[str]) -> tuple[Command[Any], Options]:
    """Find the subcommand that the line names, and return its command with the parsed options.

    `verb` is the word after `picluster`, and `line` what follows it. `description` is the verb's help text, which a named
    subcommand replaces by its own.
    """
    subcommand = _find_subcommand(verb, group, description, line)
    if subcommand.name:
        line.remove(subcommand.name)
        description = f"{subcommand.summary[0].upper()}{subcommand.summary[1:]}.\n\n{subcommand.details}"
    command = subcommand.load()
    name = f"{verb} {subcommand.name}".rstrip()
    description = replace_page_paths(description.rstrip())
    ignored = IGNORED_OPTIONS.get(name, ())
    return command, parse_options(command.options, command.respell(line), f"picluster {name}", description, ignored)


def _find_subcommand(verb: str, group: CommandGroup, description: str, line: Sequence[str]) -> Subcommand:
    """Return the subcommand that the first positional argument names, or else the verb's default subcommand.

    If neither applies, print the help if it was asked for, or raise PiclusterError. `description` is the text of that help.
    A line that begins with an unknown word goes to the default only if that takes positional arguments.
    """
    name = next((word for word in line if not word.startswith("-")), "")
    if name in group.subcommands:
        return group.subcommands[name]
    default = group.subcommands.get("")
    is_word_first = bool(line) and line[0] == name
    if default and (not is_word_first or any(not one.names for one in list_declarations(default.load().options).values())):
        return default
    names = ", ".join(filter(None, group.subcommands))
    if name and not {"-h", "--help"} & set(line):
        raise PiclusterError(f"there is no command {name!r}; choose from {names}")
    options_only = [word for word in line if word.startswith("-")]
    parse_options(Options, options_only, f"picluster {verb} COMMAND", replace_page_paths(description))  # answers --help
    raise PiclusterError(f"a command is required; choose from {names}")


def _describe_group(verb: str, group: CommandGroup, description: str) -> str:
    """Insert a line for each subcommand after the first paragraph of the verb's description."""
    rows = format_table((f"    picluster {verb} {name}", command.summary) for name, command in group.subcommands.items())
    first_paragraph, _, rest = description.partition("\n\n")
    hint = f"Each command has its own help: picluster {verb} COMMAND --help"
    return "\n\n".join([first_paragraph, "\n".join(rows), hint, rest])


def replace_page_paths(text: str) -> str:
    """Replace each path of a manual page with the `picluster docs` command for it, since an installation has no folder
    docs/."""
    return PAGE.sub(lambda match: f"`picluster docs {match[1] or match[2]}`", text)
