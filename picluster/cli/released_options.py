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
"""By verb, in the notation of `extract_options`."""


def keep_declared(verb: str, name: str, options: type[Options], given: Sequence[tuple[str, str | None]]) -> list[str]:
    """Return the words for those of the `given` options that the subcommand declares. Raises PiclusterError."""
    program = f"picluster {verb} {name}".rstrip()
    declared = {spelling for declaration in list_declarations(options).values() for spelling in declaration.names}
    for option in dict.fromkeys(option for option, _ in given if option not in declared):
        if option == "--dry-run":
            raise refuse_option(program, option)
        show_message(f"warning: {option} has no effect on {program}")
    return [option if value is None else f"{option}={value}" for option, value in given if option in declared]
