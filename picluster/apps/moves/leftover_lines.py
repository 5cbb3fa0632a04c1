"""Finds the lines of an old machine that would start a moved app, or that do harm once it has moved.

A line may have a password or a token anywhere, so its quote has only programs, containers, folders and redirections.
"""

from __future__ import annotations

import enum
import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.apps.migrations import STAND_INS
from picluster.apps.moves.crontabs import LOG_REDIRECTION, OWN_SCRIPT, HostFile
from picluster.apps.moves.projects import MOVED_NETWORK, OldContainer, OldProject
from picluster.apps.moves.shell_lines import (
    CRONTAB_KINDS,
    UNKNOWN,
    ShellCommand,
    ShellLine,
    count_wrapping_words,
    list_shell_lines,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.texts.amounts import join_with_and

COMMENTED = re.compile(rf"(?m)^(?P<indent>[ \t]*)(?P<stand_in>{STAND_INS}|)# {MOVED_NETWORK} (?P<apps>[\w.,-]+): ")
MACHINE_OPTIONS = ("-H", "--host", "-c", "--context", "--config")
"""Before its verb, these may lead Docker to another machine. `_separate_options` files them all under `--host`."""
OPTIONS_WITH_VALUES = (
    *("-f", "--file", "-p", "--project-name", "--project-directory", "--env-file", "--profile", "--progress", "--ansi"),
    *("-e", "--env", "-u", "--user", "-w", "--workdir", "--name", "--entrypoint"),
)
TALKING_PROGRAMS = ("ssh", "echo", "printf", "logger", "grep", "pgrep", "command", "which", "systemctl", "apt", "apt-get")
COPYING_PROGRAMS = ("tar", "rsync", "restic", "borg", "rclone", "cp", "zip", "kopia", "duplicity")


class Harm(enum.Enum):
    """What a line does after a move, the worst first."""

    OVERWRITES = "would replace a dump or other output of {} with an empty file"
    STARTS = "would start {} under Docker"
    DELETES = "would delete the old containers of {}"
    USES_OLD_FILES = "would use the old files of {}, which no longer change"


HARMS = dict.fromkeys(("up", "start", "restart", "run"), Harm.STARTS) | dict.fromkeys(("down", "rm", "prune"), Harm.DELETES)


@frozen_dataclass
class LeftoverLine:
    line: ShellLine
    harm: Harm
    apps: tuple[str, ...]
    quote: str
    is_certain: bool
    """Otherwise a shell fills in which containers are meant, or they may be those of another machine."""
    can_be_commented: bool
    """Whether it is a line of a crontab that does nothing else. The rest of a script may depend on any of its lines."""

    @property
    def place(self) -> str:
        return f"{self.line.file.name}, line {self.line.number},"

    def describe(self) -> str:
        effect = self.harm.value.format(join_with_and(self.apps))
        return f"{self.place} {effect if self.is_certain else effect.replace('would', 'may')}: {self.quote}"

    def advise(self) -> str:
        if self.line.file.kind == "unit":
            return f"Disable {posixpath.basename(self.line.file.name)}, or its timer"
        if self.harm is Harm.USES_OLD_FILES:
            return "For a backup, see picluster docs backup"
        if self.line.file.kind == "script" and self.harm is Harm.OVERWRITES:
            return "Remove the dump from that script before it runs again. For a replacement, see picluster docs backup"
        if self.line.file.kind == "script":
            return "Remove the app from that script"
        return "Comment it out" if self.can_be_commented else "Remove the app from that line"


@frozen_dataclass
class _Call:
    """What one command does to containers."""

    quote: str
    harm: Harm | None = None
    containers: Collection[str] | None = ()
    """Their IDs, or None if they are not known."""
    may_be_remote: bool = False


def list_called_scripts(files: Iterable[HostFile]) -> dict[str, str]:
    """Return the paths in these files that may be scripts of the owner, each with the home folder of its caller."""
    commands = ((file, command) for file in files for line in list_shell_lines(file) for command in line.commands)
    paths = (
        (command.locate(word), file.home)
        for file, command in commands
        for word in command.words
        if "/" in word or word.endswith(".sh")
    )
    return {path: home for path, home in paths if OWN_SCRIPT.search(path)}


def find_leftover_lines(
    files: Iterable[HostFile], apps: Mapping[str, OldProject], projects: Sequence[OldProject]
) -> list[LeftoverLine]:
    """`apps` has the containers that move, by the name of their app, and `projects` all that Docker has."""
    owners = {container.id: app for app, project in apps.items() for container in project.containers}
    found = []
    for line in (line for file in files for line in list_shell_lines(file)) if owners else ():
        calls = [_read_call(line.commands[index:], apps, projects) for index in range(len(line.commands))]
        harmful = [call for call in calls if call.harm and (call.containers is None or owners.keys() & call.containers)]
        if not harmful:
            continue
        certain = [call for call in harmful if call.containers is not None and not call.may_be_remote]
        harm = next(harm for harm in Harm if any(call.harm is harm for call in certain or harmful))
        named = {owners[one] for call in certain or harmful for one in call.containers or () if one in owners}
        quotes = (f"{command.operator} {call.quote}" for command, call in zip(line.commands, calls, strict=True))
        quote = " ".join(" ".join([line.schedule, *quotes]).split())
        can_be_commented = line.file.kind in CRONTAB_KINDS and _does_nothing_else(line.commands, calls, owners.keys())
        found.append(LeftoverLine(line, harm, tuple(sorted(named or apps)), quote, bool(certain), can_be_commented))
    return found


def comment_out(file: HostFile, leftovers: Iterable[LeftoverLine]) -> str:
    lines = file.text.split("\n")
    for leftover in (leftover for leftover in leftovers if leftover.line.file == file):
        text = lines[leftover.line.number - 1]
        indent = text[: len(text) - len(text.lstrip(" \t"))]
        lines[leftover.line.number - 1] = _format_comment(indent, "", leftover.apps) + text.removeprefix(indent)
    return "\n".join(lines)


def uncomment(text: str, apps: Collection[str]) -> str:
    """Undo `comment_out` for these apps. A line that also concerns others stays a comment until they are back too."""

    def replace_comment(comment: re.Match[str]) -> str:
        others = [app for app in comment["apps"].split(",") if app not in apps]
        return _format_comment(comment["indent"], comment["stand_in"], others) if others else comment["indent"]

    return COMMENTED.sub(replace_comment, text)


def _format_comment(indent: str, stand_in: str, apps: Sequence[str]) -> str:
    return f"{indent}{stand_in}# {MOVED_NETWORK} {','.join(apps)}: "


def _does_nothing_else(commands: Sequence[ShellCommand], calls: Sequence[_Call], moved: Collection[str]) -> bool:
    """Return whether each command concerns only moved containers, or depends on one that fails after the move."""
    has_failed = False
    is_piped = False
    for command, call in zip(commands, calls, strict=True):
        if call.may_be_remote or (call.harm is not Harm.USES_OLD_FILES and set(call.containers or ()) - set(moved)):
            return False
        is_of_moved = call.harm is not Harm.USES_OLD_FILES and call.containers and set(call.containers) <= set(moved)
        # The last command of a pipe does not fail.
        has_failed = has_failed and (command.operator == "|" or (command.operator == "&&" and not is_piped))
        is_piped = command.operator == "|"
        if not (is_of_moved or has_failed or command.program in ("cd", "sleep")):
            return False
        has_failed = has_failed or call.harm in (Harm.STARTS, Harm.OVERWRITES)
    return has_failed or any(call.harm for call in calls)


def _read_call(commands: Sequence[ShellCommand], apps: Mapping[str, OldProject], projects: Sequence[OldProject]) -> _Call:
    """Read the first of these commands. The others are the rest of its line."""
    command = commands[0]
    names = [posixpath.basename(word) for word in command.words]
    redirections = "".join(
        f" {operator}{'' if '&' in operator[1:] else ' '}{path}"
        for operator, path in command.redirections
        if ">" in operator
    )
    position = next((index for index, name in enumerate(names) if name in ("docker", "docker-compose")), None)
    if command.program in ("cd", "sleep"):
        return _Call(" ".join(command.texts))
    if position is None or command.wrapped_program in (*TALKING_PROGRAMS, *COPYING_PROGRAMS):
        is_remote = command.wrapped_program == "ssh"
        paths = {} if is_remote else dict(_list_old_paths(command, apps))
        quote = " ".join([command.texts[0], *("…" if command.texts[1:] else ""), *paths.values()][: 3 if paths else 2])
        return _Call(
            quote + redirections, Harm.USES_OLD_FILES if paths else None, paths.keys(), is_remote and position is not None
        )
    call = _read_docker_call(command, position, projects, _writes_file(commands))
    return replace(call, quote=call.quote + redirections)


def _read_docker_call(command: ShellCommand, position: int, projects: Sequence[OldProject], writes_file: bool) -> _Call:
    options, operands = _separate_options(command.words[position + 1 :])
    is_compose = command.words[position].endswith("-compose") or operands[:1] == ["compose"]
    if operands[:1] in (["compose"], ["container"]) or operands[:2] in (["system", "prune"], ["volume", "prune"]):
        del operands[0]
    verb, *operands = operands or [""]
    quote = " ".join(command.texts[position:])
    if verb not in ("up", "start", "restart", "down", "rm", "prune", "stop", "pull") or "-e" in options:
        operands = operands[:1] if verb == "exec" or is_compose else options.get("--name", [])
        names = {name for project in projects for one in project.containers for name in (one.name, one.part)}
        verb = verb if verb.isalpha() else ""
        quote = " ".join(
            ["docker", *(["compose"] if is_compose else []), verb, *(name for name in operands if name in names), "…"]
        )
    if is_compose:
        containers = _find_compose_containers(command, options, operands, projects)
    elif verb == "prune" or UNKNOWN in operands or (command.program == "xargs" and not operands):
        containers = None
    else:
        containers = [found for project in projects for name in operands if (found := project.find_container(name))]
    harm = Harm.OVERWRITES if verb == "exec" and writes_file else HARMS.get(verb)
    names_machine = "--host" in options
    may_be_remote = command.may_be_remote or names_machine or count_wrapping_words(command.words) != position
    if names_machine:  # its address may have a password
        quote = " ".join(["docker …", *(["compose"] if is_compose else []), verb if verb.isalpha() else ""])
    return _Call(quote, harm, None if containers is None else [container.id for container in containers], may_be_remote)


def _separate_options(words: Sequence[str]) -> tuple[dict[str, list[str]], list[str]]:
    """Return the options of Docker with their values, and the other words. Those after the container of an `exec` are left
    out."""
    options: dict[str, list[str]] = {}
    operands: list[str] = []
    rest = iter(words)
    for word in rest:
        name, has_value, value = word.partition("=")
        is_flag = name == "-f" and bool({"rm", "prune"} & set(operands))
        if not word.startswith("-"):
            operands.append(word)
        elif not operands and (name in MACHINE_OPTIONS or word[:2] in MACHINE_OPTIONS):
            options["--host"] = [next(rest, "") if word in MACHINE_OPTIONS else word]
        elif (name in OPTIONS_WITH_VALUES or re.fullmatch("-[itdT]+[euw]", name)) and not is_flag:
            options.setdefault(name, []).append(value if has_value else next(rest, ""))
        if operands[-2:-1] == ["exec"]:
            break
    return options, operands


def _find_compose_containers(
    command: ShellCommand, options: Mapping[str, list[str]], services: Sequence[str], projects: Sequence[OldProject]
) -> list[OldContainer] | None:
    names = [*options.get("-p", ()), *options.get("--project-name", ())]
    files = [*options.get("-f", ()), *options.get("--file", ())]
    folders = [*options.get("--project-directory", ()), *(posixpath.join(file, "..") for file in files), "."]
    key = names[0] if names else command.locate(folders[0])
    if key == UNKNOWN:
        return None
    containers = [one for project in projects if key in (project.name, project.folder) for one in project.containers]
    return [container for container in containers if container.part in services] or containers


def _writes_file(commands: Sequence[ShellCommand]) -> bool:
    """Return whether the output of the first command goes to another program, or replaces a file that is no log."""
    redirections = (f"{operator} {path}" for operator, path in commands[0].redirections if operator in (">", "1>", "&>"))
    reader = commands[1].program if commands[1:] and commands[1].operator == "|" else None
    is_piped = reader == "ssh" or (reader is not None and reader not in TALKING_PROGRAMS)
    return is_piped or any(not LOG_REDIRECTION.fullmatch(redirection) for redirection in redirections)


def _list_old_paths(command: ShellCommand, apps: Mapping[str, OldProject]) -> Iterator[tuple[str, str]]:
    """Yield the ID of each container whose own data the command copies, with the path by which it does."""
    is_copy = any(posixpath.basename(word) in COPYING_PROGRAMS for word in command.words)
    for path in (command.locate(word) for word in command.words[1:] if is_copy and ("/" in word or word == ".")):
        for project in apps.values():
            for container in project.containers:
                mounts = (mount for mount in container.mounts if mount.is_written)
                own = (
                    one.source
                    for one in mounts
                    if one.is_volume or (project.folder and is_within(one.source, project.folder))
                )
                if any(is_within(path, source) or is_within(source, path) for source in own):
                    yield container.id, path
