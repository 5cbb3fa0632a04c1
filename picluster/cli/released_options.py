"""Keeps the command lines of 0.5.0 and earlier working, in which all subcommands of a verb shared one set of options.

These options may stand anywhere on the line, and be abbreviated. If a subcommand does not declare one, it is ignored with
a warning, or refused if ignoring it could harm or mislead. The tables describe the past: new options do not belong here.
"""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.console.dialogue import show_message
from picluster.core.console.options import Options, list_declarations
from picluster.core.console.parser import refuse_option

SHARED_OPTIONS = {
    "services": (
        *("-i --inventory=", "--key-file=", "--host=", "--run-dir=", "--wait=", "-w --watch", "-f --follow"),
        *("-n --tail --lines=", "--since=", "--all", "-u --user=", "--workdir=", "-e --env=", "-T --no-tty", "--set="),
        *("--dry-run", "--from=", "--stopped", "--delete-data", "--to=", "--keep-data", "--restore=", "--delete="),
        *("--into=", "--any-version", "-y --yes", "--json"),
    ),
    "notify": ("-i --inventory=", "--server=", "--secret-file=", "--name=", "--no-up", "--json", "-y --yes"),
    "vpn": ("-i --inventory=", "--to=", "-y --yes", "--json"),
    "volumes": ("-i --inventory=", "--node=", "--json"),
    "certificates": ("-i --inventory=", "--to=", "--json"),
    "key": ("-i --inventory=", "--rotate=", "-y --yes"),
}
"""The options that all subcommands of each verb shared, in the notation of `extract_options`."""

REQUESTS = {
    ("services", "--delete-data"): "services remove",
    ("services", "--restore"): "services kept",
    ("services", "--delete"): "services kept",
    ("key", "--rotate"): "key FILE",
    ("key", "--inventory"): "key rotate",
}
"""Options that ask for the work of another command, with that command. The user would believe that it was done."""
CONDITIONS = {
    "services": ("--dry-run", "--to", "--from", "--into", "--set", "--user", "--workdir", "--env"),
    "notify": ("--name", "--server", "--secret-file"),
}
"""Options that limit or direct what is done. Only a command that just reads may ignore them."""
READING = {"services": ("", "ps", "logs"), "notify": ("",)}
REPLACING_DATA = ("copy", "export", "accept", "--delete-data", "--restore", "--delete")
"""The subcommands and options of `services` that contradict `--keep-data`."""
ONCE_IN_HELP = {
    **{("services", name): "--host, --key-file, --wait, --json" for name in ("start", "stop", "restart")},
    ("vpn", ""): "--to, -y, --yes",
    ("vpn", "remove"): "--to",
    ("certificates", ""): "--to",
    ("key", ""): "-i, --inventory, -y, --yes",
}
"""The options that a released help listed for a command which does not use them."""


def describe_former_options(verb: str, name: str) -> str:
    """Return a help paragraph with the options that an earlier release listed for this subcommand but only others use.

    It is empty if there are none. `verb` is the word after `picluster`, and `name` its subcommand.
    """
    options = ONCE_IN_HELP.get((verb, name))
    return f"\n\nOnly other commands of {verb} use these options:\n  {options}" if options else ""


def adapt_line(
    verb: str, name: str, options: type[Options], shared: Sequence[tuple[str, str | None]], rest: Sequence[str]
) -> list[str]:
    """Return the arguments for the subcommand `name`: the `shared` options that it declares, and then `rest`.

    Other shared options are dropped with a warning. Raises PiclusterError for one that must not be ignored. `verb` is the
    word before the subcommand, and decides which those are.
    """
    program = f"picluster {verb} {name}".rstrip()
    declared = {spelling for declaration in list_declarations(options).values() for spelling in declaration.names}
    given_options = list(dict.fromkeys(option for option, _ in shared))
    ignored = [option for option in given_options if option not in declared]
    for option in ignored:
        if owner := REQUESTS.get((verb, option)):
            raise refuse_option(program, option, f"It belongs to picluster {owner}")
        is_condition = option in CONDITIONS.get(verb, ()) and name not in READING[verb]
        if is_condition or (option == "--keep-data" and {name, *given_options}.intersection(REPLACING_DATA)):
            raise refuse_option(program, option)
    if ignored and name == "exec" and len(rest) > 1 and "--" not in rest:
        raise refuse_option(
            program, ignored[0], "If it is meant for the command in the container, put -- before the command"
        )
    if (verb, name) == ("notify", "test") and len(rest) == 1 and not rest[0].startswith("-"):
        ignored += rest  # the name of a receiver, although all of them get the message
        rest = []
    for argument in ignored:
        show_message(f"warning: {argument} has no effect on {program}")
    kept_options = [option if value is None else f"{option}={value}" for option, value in shared if option in declared]
    return [*kept_options, *rest] if list(rest) != ["--"] else kept_options
