"""Decides which commands of the rule file apply to a node now, and which others remove what the kernel has besides."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from picluster.runtime.rules.rule_file import ADDRESS, BRIDGE, GROUP, SOURCE

HERE = ("unproved-here", "here")
AWAY = ("awaited", "leaving", "unproved-there", "given-away")
"""The states of `picluster.core.app_marks`, which is slow to import."""
OWN_TABLE = "picluster_"
ADDRESS_FORMS = {"4": r"((25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])\.){4}", "6": r"([0-9a-f]{4}:){7}[0-9a-f]{4}\."}
"""What an address with a full stop behind it looks like, by version. The companion, which lists them, is not trusted."""


class Circumstances(NamedTuple):
    """What the conditions of the rule file depend on."""

    marks: Sequence[str]
    """The lines of the agent's file that says whether Docker or the Pis have an app."""
    sources: Mapping[str, str]
    """For each linked container that runs: its process, and the expression that matches its packets."""
    interfaces: Sequence[str]
    is_cut_off: bool
    """Whether Podman has failed to restore its rules for a container that runs."""
    slices: Mapping[str, str] | None = None
    """For each slice that exists: its number, and the expression that matches its sockets. None: there can be none."""
    heard: Sequence[str] = ()
    """The lines of the file with the other nodes' addresses."""


def select_commands(lines: Iterable[str], circumstances: Circumstances) -> list[str]:
    """Return the commands whose conditions are met, each only once. Lines with an unknown condition are left out."""
    return list(dict.fromkeys(_expand_lines(lines, circumstances)))


def _expand_lines(lines: Iterable[str], circumstances: Circumstances) -> Iterator[str]:
    marks = [words for line in circumstances.marks if len(words := line.split()) > 2]
    here, away = ({words[2] for words in marks if words[1] in states} for states in (HERE, AWAY))
    for line in lines:
        words = line.split(" ", 2)
        # nft refuses a line that was cut short, so the kernel keeps its rules.
        condition, subject, command = words if len(words) == 3 else (words[0], "".join(words[1:]), line)
        if (
            condition == "always"
            or (condition == "connected" and not circumstances.is_cut_off)
            or (condition == "slices" and circumstances.slices is not None)
            or (condition == "arrived" and subject in here)
            or (condition == "present" and (subject in here or subject not in away))
        ):
            yield command
        elif condition == "linked" and (source := circumstances.sources.get(subject)):
            yield f"# {subject} {source}"  # its process tells a new control group from an earlier one with the same path
            process, _, expression = source.partition(" ")
            yield command.replace(SOURCE, expression if process.isdigit() else source, 1)
        elif condition == "slice" and (group := (circumstances.slices or {}).get(subject)):
            number, _, expression = group.partition(" ")
            yield from (f"# {subject} {number}", command.replace(GROUP, expression, 1))
        elif condition == "heard" and (form := ADDRESS_FORMS.get(subject)):
            addresses = (address for address in circumstances.heard if re.fullmatch(form, f"{address}."))
            yield from (command.replace(ADDRESS, address, 1) for address in addresses)
        elif condition == "bridges":
            yield from (command.replace(BRIDGE, name, 1) for name in circumstances.interfaces if _is_owners_bridge(name))


def _is_owners_bridge(name: str) -> bool:
    return name.startswith("br-") and bool(re.fullmatch(r"br-(?![0-9a-f]{12}$)[A-Za-z0-9._-]+", name))


def list_removals(commands: Iterable[str], chains: str) -> Iterator[str]:
    """Yield the commands that remove all of picluster's that `commands` do not add. `chains` is from `nft list chains`.

    Chains that stay are only emptied: to remove one would drop the packets of clients that the agent has queued.
    """
    additions = [command.split(None, 5) for command in commands if command.startswith(("add table ", "add chain "))]
    wanted = {" ".join(words[2:4] if words[1] == "table" else words[2:5]) for words in additions}
    table = ""
    for line in chains.splitlines():
        # Each is added first, since it may be gone by now.
        match line.split():
            case ["table", family, name, *_]:
                table = f"{family} {name}"
                if name.startswith(OWN_TABLE):
                    yield from (f"add table {table}", f"{'flush' if table in wanted else 'delete'} table {table}")
            case ["chain", name, *_] if table in wanted and f"{table} {name}" not in wanted:
                yield from (f"add chain {table} {name}", f"delete chain {table} {name}")


def list_settings(commands: Iterable[str], kind: str) -> list[str]:
    """Return the rest of each comment of that kind, such as `forward`."""
    beginning = f"# {kind}: "
    return [command.removeprefix(beginning) for command in commands if command.startswith(beginning)]


def have_settings_changed(earlier: Sequence[str], wanted: Sequence[str]) -> bool:
    return any(list_settings(earlier, kind) != list_settings(wanted, kind) for kind in ("forward", "reserve", "file"))
