"""Reads the folders in which Docker had an app's data, on this machine or over SSH, as root if the user may not."""

from __future__ import annotations

import posixpath
import re
import shutil
from collections.abc import Collection, Generator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field
from functools import partial
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.login_shell import mark_command, skip_greeting
from picluster.core.portable.console import has_keyboard
from picluster.core.portable.processes import ProgramResult, capture, start
from picluster.errors import PiclusterError, UseUnknownError
from picluster.services.outgoing.folder_filter import list_app_secrets
from picluster.services.outgoing.other_machine import build_search_script, find_cluster_files
from picluster.services.outgoing.private_files import Kind, PrivateFiles

PIECE_BYTES = 1 << 18
NOT_ALLOWED = 77
IN_USE = 75
USE_UNKNOWN = 69
CHECK_STOPPED = f"""
[ "$1" = installed ] || command -v docker >/dev/null || [ -e /var/run/docker.sock ] || exit 0
shift
for project; do
    running=$(docker ps --quiet --filter "label=com.docker.compose.project=$project") || exit {USE_UNKNOWN}
    [ -z "$running" ] || exit {IN_USE}
done
"""
"""Exits with 0 if none of the projects runs. sudo has another PATH, so it is told that Docker is installed."""
MEASURE_PATHS = f"""
cd "$1" || exit 1
shift
for path; do
    options=${{path%/_data}}/opts.json
    if grep -qs '"MountDevice":"[^"]' "$options" && ! grep -q '"MountType":"tmpfs"' "$options"; then
        echo mounted
    elif [ -d "$path" ] || [ -f "$path" ]; then
        size=$(du -skH "$path" 2>/dev/null) || exit {NOT_ALLOWED}
        [ -z "$(find -H "$path" -type f ! -readable 2>/dev/null)" ] || exit {NOT_ALLOWED}
        echo "${{size%%[!0-9]*}}"
    else
        while [ ! -e "$path" ]; do path=$(dirname "$path"); done
        [ -x "$path" ] || [ ! -d "$path" ] || exit {NOT_ALLOWED}
        echo none
    fi
done
"""
"""Prints a line for each path: its size in KiB, `none`, or `mounted` for a volume that Docker mounts from elsewhere."""
PACK = """cd "$1" || exit
exact=; ! tar --version 2>/dev/null | grep -q GNU || exact='--format=posix --sparse --xattrs --xattrs-include=*'
[ ! -f "$2" ] || { cd "$(dirname "$2")" && exec tar -c $exact -h --numeric-owner -f - -- "$(basename "$2")"; exit; }
cd "$2" && shift 2 || exit
start=./; ! tar --version 2>/dev/null | grep -q bsdtar || start=^
for pattern; do shift; set -- "$@" "--exclude=$start$pattern"; done
exec tar -c $exact --numeric-owner "$@" -f - ."""
"""The names of a folder's files begin with a dot and a slash, and that of a single file does not. Further arguments are
patterns of what is left out."""


@frozen_dataclass
class MeasuredPath:
    """A file or folder that exists on the old machine, with its size."""

    path: str
    size_bytes: int
    held_back: Mapping[str, Kind] = field(default_factory=dict, hash=False)
    """What is not copied, by its paths within the folder."""


class OldMachine:
    """The machine from which `picluster services copy` takes an app's data. Every method raises PiclusterError."""

    def __init__(self, name: str, ssh: Sequence[str], folder: str) -> None:
        """Store how to reach the machine, and check that the program for that is installed here.

        `ssh` is the command that logs in there, and is empty for this machine. Relative paths start at `folder`.
        """
        self._name = name
        self._ssh = tuple(ssh)
        self._folder = folder
        self._sudo: tuple[str, ...] = ()
        self._home = ""
        if not shutil.which(program := ssh[0] if ssh else "sh"):
            raise PiclusterError(
                f"{program} is not installed on this machine. Copy from a Linux machine: --from USER@HOST:FOLDER"
            )

    def measure_paths(self, paths: Sequence[str], projects: Sequence[str]) -> list[MeasuredPath | None]:
        """Return each path with its size on the old machine, or None where it is missing. Uses sudo if that is needed.

        `projects` are Docker's names for the app. Raises PiclusterError if one of them still runs. It does so too if the
        data cannot be read, or is mounted only while a container runs. A leading `~` in `paths` becomes the login user's
        home there, which is remembered.
        """
        self._refuse_if_running(projects)
        if any(path.startswith("~") for path in (self._folder, *paths)):
            self._home = self._run_script('printf %s "$HOME"').output
        expanded_paths = [self._expand_home(path) for path in paths]
        attempt = self._run_script(MEASURE_PATHS, self._expand_home(self._folder), *expanded_paths)
        if attempt.code == NOT_ALLOWED:
            self._use_sudo()
            attempt = self._run_script(MEASURE_PATHS, self._expand_home(self._folder), *expanded_paths)
        lines = attempt.output.split()[-len(paths) :]
        if attempt.code or len(lines) != len(paths):
            fix = "Log in as root, or allow sudo without a password" if self._sudo else "Check the machine and the folder"
            raise PiclusterError(f"the data on {self._name} cannot be read ({attempt.reason}). {fix}")
        if "mounted" in lines:
            problem = (
                f"{expanded_paths[lines.index('mounted')]} on {self._name} holds data only while a container is running"
            )
            fix = "Specify the data folder in the Compose file; docker volume inspect shows it as the device"
            raise PiclusterError(f"{problem}. {fix}")
        return [
            MeasuredPath(path, int(line) * 1_024) if line.isdecimal() else None
            for path, line in zip(expanded_paths, lines, strict=True)
        ]

    def hold_back(self, folder: MeasuredPath, local_folder: Path, private: PrivateFiles) -> MeasuredPath:
        """Return the folder with what has to be left out of it, and the size of the rest.

        `local_folder` is the same mount on this computer. The secrets of apps are taken to have the same names in both.
        """
        script = f'cd "$1" && shift || exit\n{build_search_script(private)}'
        kinds = find_cluster_files(b"".join(self._stream(script, folder.path)), private)
        kinds = list_app_secrets(local_folder, private) | kinds
        measures = self.measure_paths([posixpath.join(folder.path, path) for path in kinds], ()) if kinds else []
        sizes = {path: measure.size_bytes for path, measure in zip(kinds, measures, strict=True) if measure}
        return MeasuredPath(
            folder.path, max(0, folder.size_bytes - sum(sizes.values())), {path: kinds[path] for path in sizes}
        )

    def stream_archive(self, path: str, without: Collection[str] = ()) -> Generator[bytes, None, None]:
        """Yield a file or folder of the old machine as the chunks of a tar archive, except for the inner paths `without`.

        Raises PiclusterError after the last chunk if a file was unreadable, or changed meanwhile.
        """
        return self._stream(PACK, path, *(re.sub(r"[][*?\\$^]", r"\\\g<0>", inner) for inner in without))

    def _stream(self, script: str, path: str, *arguments: str) -> Generator[bytes, None, None]:
        command = self._build_command(script, self._expand_home(self._folder), path, *arguments)
        with start(command, errors=False) as process:
            assert process.stdout is not None
            chunks = iter(partial(process.stdout.read, PIECE_BYTES), b"")
            yield from skip_greeting(chunks) if self._ssh else chunks
        if process.returncode:
            raise PiclusterError(
                f"{path} on {self._name} could not be read completely: tar exited with {process.returncode}"
            )

    def _refuse_if_running(self, projects: Sequence[str]) -> None:
        """Raise PiclusterError if one of these Compose projects runs, and UseUnknownError if Docker does not tell."""
        first_attempt = self._run_script(CHECK_STOPPED, "", *projects) if projects else ProgramResult(0, "", "")
        last_attempt = first_attempt
        if last_attempt.code == USE_UNKNOWN:
            self._use_sudo()
            with suppress(OSError):  # there is no sudo
                last_attempt = self._run_script(CHECK_STOPPED, "installed", *projects)
            self._sudo = ()
        if last_attempt.code == IN_USE:
            raise PiclusterError(
                f"the app is still running on {self._name}, so its data may change. Run docker compose stop there"
            )
        if last_attempt.code and first_attempt.code != USE_UNKNOWN:
            raise PiclusterError(f"the data on {self._name} cannot be read ({last_attempt.reason}). Check the machine")
        if last_attempt.code:
            raise UseUnknownError(
                f"Docker on {self._name} did not report whether the app is still running ({first_attempt.reason})"
            )

    def _use_sudo(self) -> None:
        """Make later commands run through sudo, which may ask for a password only locally and at a terminal."""
        self._sudo = ("sudo",) if has_keyboard() and not self._ssh else ("sudo", "-n")

    def _expand_home(self, path: str) -> str:
        """Return the path with a leading `~` replaced by the home folder on the old machine."""
        return self._home + path[1:] if path == "~" or path.startswith("~/") else path

    def _run_script(self, script: str, *arguments: str) -> ProgramResult:
        result = capture(self._build_command(script, *arguments), None)
        return result._replace(output=b"".join(skip_greeting([result.output.encode()])).decode()) if self._ssh else result

    def _build_command(self, script: str, *arguments: str) -> list[str]:
        """Return the local command that runs a script on the old machine, through SSH and sudo where these are in use."""
        command = [*self._sudo, "sh", "-c", script, "-", *arguments]
        return [*self._ssh, mark_command(command)] if self._ssh else command
