"""All commands, as their modules declare them."""

from picluster.cli.command_line import list_subcommands
from picluster.cli.verbs import VERBS
from picluster.core.console.options import list_declarations

COMMANDS = {
    f"{verb} {name}".rstrip(): subcommand.load() for verb in VERBS for name, subcommand in list_subcommands(verb).items()
}
"""By the words that name them, such as `up` and `node add`."""


def declarations_of(command):
    return list(list_declarations(COMMANDS[command].options).values())


def spellings_of(command):
    return {name for declaration in declarations_of(command) for name in declaration.names}
