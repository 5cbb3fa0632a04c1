"""Declares commands. The module of each verb has a `COMMAND`, which is a `Command` or a `CommandGroup`.

    COMMAND = Command(GreetOptions, run)

    COMMAND = CommandGroup(
        Subcommand("", "list the devices", Command(ListOptions, run_list, only_looks=True)),
        Subcommand("add", "add a device", "picluster.devices.commands.add"),
    )

The docstring of the verb's module is its help. Only `picluster.cli` runs commands.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from importlib import import_module
from typing import Any, Generic, TypeVar

from picluster.core.console.options import Options

Declared = TypeVar("Declared", bound=Options)


@dataclass(frozen=True, eq=False)
class Command(Generic[Declared]):
    """The options of a command, and the function that runs it."""

    options: type[Declared]
    run: Callable[[Declared], int]
    """Does the work, and returns the exit code."""
    only_looks: bool | Callable[[Declared], bool] = False
    """Whether the command installs no inventory, so that a mistake in the inventory must not stop it."""
    respell: Callable[[Sequence[str]], list[str]] = list
    """Rewrites the words after a subcommand's name before they are parsed, to accept the syntax of another program."""

    def tolerates_mistakes(self, options: Declared) -> bool:
        """Tell whether the command may run with these options although the inventory has errors."""
        return self.only_looks(options) if callable(self.only_looks) else self.only_looks


@dataclass(frozen=True, eq=False)
class Subcommand:
    name: str
    """The subcommand with the empty name runs if the line names none."""
    summary: str
    command: Command[Any] | str
    """The command, or where to import it from when it is needed: `MODULE` for its `COMMAND`, or `MODULE:NAME`."""
    details: str = ""
    """Follows the summary in the subcommand's own help."""

    def load(self) -> Command[Any]:
        """Return the subcommand's `Command`, and import its module first if necessary."""
        if isinstance(self.command, Command):
            return self.command
        module, _, name = self.command.partition(":")
        command: Command[Any] = getattr(import_module(module), name or "COMMAND")
        return command


class CommandGroup:
    """A verb with subcommands."""

    def __init__(self, *subcommands: Subcommand) -> None:
        self.subcommands = {subcommand.name: subcommand for subcommand in subcommands}
