"""Finds the lines of an old machine's crontabs that run a command in a container, and turns them into timers of its app.

A line is converted only if it does nothing else. A redirection into a log is dropped, since `picluster logs` has the output.
"""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count
from typing import NamedTuple

from picluster.apps.compose.environment import has_password, has_secret, is_secret
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.inventory.system import TIME_ZONE
from picluster.inventory.toml.writer import write_section
from picluster.services.containers.inventory import is_argument
from picluster.services.timers.schedule import parse_schedule

READ_CRONTABS = r"""
root=${1-}
begin() { printf '\0%s\0%s\0%s\0' "$1" "$2" "${3-}"; }
print_file() {
    if [ -r "$2" ]; then begin "$1" "${2#"$root"}" "${3-}"; tr -d '\0' <"$2"; else begin unread "${2#"$root"}"; fi
}
begin zone "$(readlink "$root/etc/localtime" || cat "$root/etc/timezone" 2>/dev/null)"
for file in "$root"/etc/crontab "$root"/etc/cron.d/* "$root"/etc/cron.*ly/*; do
    case ${file##*/} in *[!A-Za-z0-9_-]*) continue ;; esac
    [ -f "$file" ] || continue
    case ${file%/*} in *ly) print_file script "$file" ;; *) print_file system "$file" ;; esac
done
spool=$root/var/spool/cron/crontabs
if [ -r "$spool" ]; then
    for file in "$spool"/*; do
        [ ! -f "$file" ] || print_file user "$file" "$(getent passwd "${file##*/}" | cut -d : -f 6)"
    done
elif [ -d "$root/var/spool/cron" ]; then
    begin unread "the crontabs of other users"
    begin user "crontab -l" "$HOME"
    crontab -l 2>/dev/null || :
fi
"""
"""Prints the kind, name, home folder and text of each file. Cron ignores names with other characters (man 8 cron)."""
OWN_CRONTAB = "crontab -l"
CRONTAB_ENTRY = re.compile(r"\s*(?P<schedule>@\w+|[\d*]\S*(?:\s+\S+){4})\s+(?P<rest>\S.*)")
TOKEN = re.compile(r"""(?P<operator>\d?[;&|<>()]+)|(?:'[^']*'|"(?:[^"\\]|\\.)*"|\\.|[^\s;&|<>()])+""")
QUOTED = re.compile(r"""'[^']*'|\\.|"(?:[^"\\$`]|\\.)*\"""")
"""The pieces of a word in which a shell replaces nothing."""
LOG_REDIRECTION = re.compile(r"[12]?>& [12]|[12&]?>>? (?:/dev/null|/var/log/\S+|\S+\.log)")
USES_DOCKER = re.compile(r"(?<![\w.-])docker(?:-compose)?(?![\w./-])")
OWN_SCRIPT = re.compile(r"\.sh\b|^(?:~|\.|\$HOME|/home|/root|/opt|/srv|/usr/local)/")
IGNORED_FLAG = re.compile(r"-[itTd]+|--(?:interactive|tty|no-TTY|no-tty|detach)(?:=\w+)?")
EXEC_OPTIONS = {"--user": "-u", "--workdir": "-w", "--env": "-e"}
COMPOSE_OPTIONS = {"--file": "-f", "--project-name": "-p", "--project-directory": "", "--env-file": "", "--profile": ""}
PASSWORD_OPTIONS = {
    "mysql|mariadb": "-p",
    "mongo": "-p ?",
    "redis-cli|valkey-cli": "-a ",
    "influx": "-t ?",
    "mosquitto_": "-P ",
    "curl": "-[a-zA-Z]*u ?|--user[ =]",
    "curl|wget": r"\S*(?i:authorization: ?\w+ |(?:key|token): ?)",
}
"""The options that take a password although their names do not say so, as patterns by program."""
ADVICE = "see picluster docs timers"


class HostFile(NamedTuple):
    """A part of the output of `READ_CRONTABS`."""

    kind: str
    """`system` or `user` for a crontab, `script`, `unit`, `unread` or `zone`."""
    name: str
    home: str
    text: str


@dataclass(slots=True)
class CronOffer:
    """The timers that the crontabs of a Docker host would become."""

    sections: dict[str, str] = field(default_factory=dict)
    """The text to add to the inventory, for each app with timers."""
    notes: list[str] = field(default_factory=list)
    """What becomes of each line. A line that is not converted may have a password, so only its place is named."""


@frozen_dataclass
class CronLine:
    place: str
    """The file and line number, as messages name them."""
    number: int
    schedule: str
    command: str
    home: str


def parse_host_files(listing: str) -> list[HostFile]:
    fields = listing.split("\0")[1:]
    return [HostFile(*fields[index : index + 4]) for index in range(0, len(fields) - 3, 4)]


def offer_timers(
    files: Sequence[HostFile],
    apps: Mapping[str, OldProject],
    projects: Sequence[OldProject],
    time_zone: str | None,
    quoted_places: Collection[str] = (),
) -> CronOffer:
    """Convert the crontab lines that run `docker exec` in a moving container into timers, with notes for the owner.

    `apps` has the containers that move, by the name of their app, and `projects` all that Docker has. `time_zone` is the
    cluster's. The lines at `quoted_places` are passed over.
    """
    offer = CronOffer()
    old_zone = next((name.rpartition("zoneinfo/")[2] for kind, name, _, _ in files if kind == "zone"), "")
    old_zone = old_zone.replace("Etc/UTC", "UTC")
    zone_keys = {"time_zone": old_zone} if TIME_ZONE.fullmatch(old_zone) and old_zone != (time_zone or "UTC") else {}
    app_names = {container.id: app for app, project in apps.items() for container in project.containers}
    timer_names: dict[str, list[str]] = {app: [] for app in apps}
    for line in (line for line in _list_docker_lines(files, offer.notes) if line.place not in quoted_places):
        try:
            container, command, keys = _convert_line(line, projects)
        except ValueError as error:
            offer.notes.append(f"! {line.place} is not carried over because {error}; {ADVICE}")
            continue
        if app := app_names.get(container.id):
            name = _choose_timer_name(command, timer_names[app])
            timer_names[app].append(name)
            section = write_section(("apps", app, "timers", name), keys | zone_keys)
            offer.sections[app] = f"{offer.sections.get(app, '')}\n{section}"
            offer.notes.append(f"{line.place} becomes the timer {name} of {app}: {line.schedule}  {shlex.join(command)}")
    if offer.sections:
        offer.notes.append("The original line stays in its crontab, and fails while the Docker container is stopped")
    return offer


def _list_docker_lines(files: Sequence[HostFile], notes: list[str]) -> Iterator[CronLine]:
    """Yield the crontab lines that name Docker. Scripts that may use it, and unreadable files, get a line in `notes`."""
    for file in files:
        kind, name, _, text = file
        if kind == "unread":
            notes.append(f"! Without root, {name} could not be searched for docker exec; {ADVICE}")
        elif kind == "script":
            if USES_DOCKER.search(text):
                notes.append(f"! {name} uses Docker, but is not carried over because it is a script; {ADVICE}")
        elif kind != "unit":
            for line in parse_crontab(file):
                if USES_DOCKER.search(line.command):
                    yield line
                elif OWN_SCRIPT.search(line.command):
                    notes.append(f"{line.place} runs a script, which is not migrated. If it uses docker exec, {ADVICE}")


def parse_crontab(file: HostFile) -> Iterator[CronLine]:
    """Yield the scheduled commands. The user that each line of a system's crontab names is dropped."""
    for number, line in enumerate(file.text.split("\n"), 1):
        if entry := CRONTAB_ENTRY.fullmatch(line):
            command = entry["rest"].split(maxsplit=1)[-1] if file.kind == "system" else entry["rest"]
            yield CronLine(f"{file.name}, line {number},", number, " ".join(entry["schedule"].split()), command, file.home)


def _convert_line(line: CronLine, projects: Sequence[OldProject]) -> tuple[OldContainer, list[str], dict[str, object]]:
    """Convert a crontab line with `docker exec` into its container, its command, and the inventory keys of a timer.

    Raises ValueError with the reason if the line cannot become a timer.
    """
    parse_schedule(line.schedule)
    folder, arguments = _split_command(line)
    _pop_argument_if(arguments, "sudo")
    is_docker = _pop_argument_if(arguments, "docker")
    is_compose = _pop_argument_if(arguments, "compose" if is_docker else "docker-compose")
    compose_options = _pop_options(arguments, COMPOSE_OPTIONS) if is_compose else {}
    _pop_argument_if(arguments, "container")
    if not ((is_docker or is_compose) and _pop_argument_if(arguments, "exec")):
        raise ValueError("it is not a plain docker exec")
    options = _pop_options(arguments, EXEC_OPTIONS)
    if len(arguments) < 2 or not all(map(is_argument, arguments)):
        raise ValueError("its command cannot be read")
    name, *command = arguments
    if is_compose:
        container = _find_project(projects, folder, compose_options).container_of(name)
    else:
        container = next(filter(None, (project.find_container(name) for project in projects)), None)
    if container is None:
        raise ValueError(f"Docker has no container {name}")
    if not all("=" in pair for pair in options["--env"]):
        raise ValueError("it uses a crontab variable")
    variables = dict(pair.split("=", 1) for pair in options["--env"])
    if _contains_secret(command, container) or any(is_secret(*pair) for pair in variables.items()):
        raise ValueError("it contains a password, which does not belong in the inventory")
    keys: dict[str, object] = {"schedule": line.schedule, "service": container.part, "command": command}
    keys |= {key: options[f"--{key}"][-1] for key in ("user", "workdir") if options[f"--{key}"]}
    return container, command, keys | ({"environment": variables} if variables else {})


def _contains_secret(command: Sequence[str], container: OldContainer) -> bool:
    """Return whether the command seems to contain a password, a token, or a secret from the container's variables."""
    text = " ".join(command)
    patterns = (rf"(?:{program}).* (?:{option})[\"']?[^\s$\"']" for program, option in PASSWORD_OPTIONS.items())
    return (
        has_password(command)
        or has_secret(text, {name: value for name, value in container.variables.items() if value})
        or any(re.search(pattern, text) for pattern in patterns)
        or any(is_secret(*pair) for pair in re.findall(r"(\w+)=[\"']?([^\s$\"']+)", text))
    )


def _split_command(line: CronLine) -> tuple[str, list[str]]:
    """Return the folder in which a crontab line runs its single command, and that command's unquoted arguments.

    Raises ValueError if the line needs a shell for more than a leading `cd` and a redirection into a log.
    """
    if re.search(r"(?<!\\)%", line.command):
        raise ValueError("cron passes everything after a % as input")
    tokens: list[re.Match[str]] = []
    for token in TOKEN.finditer(line.command.replace("\\%", "%")):
        if token[0].startswith("#"):
            break
        tokens.append(token)
    while len(tokens) > 2 and LOG_REDIRECTION.fullmatch(f"{tokens[-2][0]} {tokens[-1][0]}"):
        del tokens[-2:]
    folder = line.home
    if len(tokens) > 3 and tokens[0][0] == "cd" and tokens[2][0] in ("&&", ";"):
        folder = posixpath.join(folder, _unquote(tokens[1][0], line.home))
        del tokens[:3]
    if any(token["operator"] for token in tokens):
        raise ValueError("it also uses files or programs on that machine")
    return folder, [_unquote(token[0], line.home) for token in tokens]


def _unquote(word: str, home: str) -> str:
    """Return a shell word without its quotes, and with a leading `~` or `$HOME` replaced by `home`.

    Raises ValueError if a shell would expand anything else in it.
    """
    if home:
        word = re.sub(r"^(?:~|\$HOME|\$\{HOME\})(?=/|$)", lambda _: shlex.quote(home), word)
    if re.search(r"""[$`*?"'\\]|^~""", QUOTED.sub("_", word)):
        raise ValueError("that machine's shell expands part of it")

    def unquote_piece(piece: re.Match[str]) -> str:
        """Return the literal text of one quoted string or backslash escape."""
        if piece[0].startswith('"'):
            return re.sub(r'\\([$`"\\])', r"\1", piece[0][1:-1])
        return piece[0][1:-1] if piece[0].startswith("'") else piece[0][1]

    return QUOTED.sub(unquote_piece, word)


def _pop_argument_if(arguments: list[str], name: str) -> bool:
    """Remove the first argument if it is `name`, or a path that ends with it. Return whether it was removed."""
    is_match = bool(arguments) and posixpath.basename(arguments[0]) == name
    if is_match:
        del arguments[0]
    return is_match


def _pop_options(arguments: list[str], short_names: Mapping[str, str]) -> dict[str, list[str]]:
    """Remove the leading options from `arguments`, and return their values by long name. An absent option has an empty
    list.

    `short_names` maps each allowed long option to its short form. Flags such as `-it` are dropped; any other option raises
    ValueError.
    """
    values: dict[str, list[str]] = {name: [] for name in short_names}
    while arguments and arguments[0].startswith("-"):
        argument = arguments.pop(0)
        if IGNORED_FLAG.fullmatch(argument):
            continue
        argument = re.sub(r"^-[itTd]+", "-", argument)
        option = argument.partition("=")[0] if argument.startswith("--") else argument[:2]
        name = next((name for name, short in short_names.items() if option in (name, short)), None)
        if name is None or not arguments:
            raise ValueError(f"its option {option} has no equivalent")
        values[name].append(argument.removeprefix(option).removeprefix("=") or arguments.pop(0))
    return values


def _find_project(projects: Sequence[OldProject], folder: str, options: Mapping[str, list[str]]) -> OldProject:
    """Return the project that `docker compose` with these options means when it runs in `folder`.

    Raises ValueError unless exactly one matches.
    """
    if names := options["--project-name"]:
        matching = [project for project in projects if project.name == names[-1]]
    else:
        folders = (*options["--project-directory"], *map(posixpath.dirname, options["--file"]), "")
        folder = posixpath.normpath(posixpath.join(folder, folders[0]))
        matching = [project for project in projects if project.folder == folder]
    if len(matching) != 1:
        raise ValueError("its Compose project is ambiguous")
    return matching[0]


def _choose_timer_name(command: Sequence[str], taken_names: Collection[str]) -> str:
    """Return an unused name for a timer, after the script that it runs, or else after its program.

    If the name is in `taken_names`, it gets `-2`, `-3` and so on. The result is not added there.
    """
    script = next((word for word in command if re.fullmatch(r"\S+\.(?:php|py|sh|js|rb|pl)", word)), command[0])
    stem = posixpath.splitext(posixpath.basename(script))[0].lower()
    base = re.sub(r"[^a-z0-9]+", "-", stem).lstrip("0123456789-")[:24].rstrip("-") or "cron"
    names = (base if number == 1 else f"{base}-{number}" for number in count(1))
    return next(name for name in names if name not in taken_names)
