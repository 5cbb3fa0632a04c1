"""A machine with Docker: this one, or one over OpenSSH. Commands run there as root if the login may become that.

The questions about its paths raise PiclusterError.
"""

from __future__ import annotations

import io
import json
import re
import shutil
import sys
import tarfile
import tempfile
import threading
from collections.abc import Callable, Collection, Generator, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import IO, Any

from picluster.apps.moves.listings import LIST, Listing, read_listing
from picluster.apps.moves.projects import OldProject, list_local_volume_names, parse_docker_projects
from picluster.core.login_shell import mark_command, skip_greeting
from picluster.core.mount_table import unescape_path
from picluster.core.portable.processes import ProgramResult, capture, start
from picluster.errors import PiclusterError
from picluster.services.outgoing.other_machine import build_search_script, find_cluster_files
from picluster.services.outgoing.private_files import Kind, PrivateFiles

THIS_MACHINE = "localhost"
PIECE_BYTES = 1 << 18
NO_SUCH_FILE = re.compile(r"could not find the file|no such container:path|no (?:such )?file", re.IGNORECASE)
CONTAINERS = 'ids=$(docker ps --all --quiet) || exit; [ -n "$ids" ] && docker container inspect $ids || [ -z "$ids" ]'
PROGRAM_FOLDERS = (
    "/usr/local/bin:/snap/bin:/var/packages/ContainerManager/target/usr/bin:/var/packages/Docker/target/usr/bin"
)
"""Docker may be in one of these, which the PATH of a command over SSH lacks, as on a Synology."""
FIND_DOCKER = """socket=${XDG_RUNTIME_DIR:-/run/user/$(id -u)}/docker.sock
if [ -S "$socket" ] && [ -n "$(PATH=$PATH:$HOME/bin docker --host "unix://$socket" ps --all --quiet)" ]; then echo rootless
elif ! command -v docker >/dev/null; then echo missing; fi"""
FIND_COMPOSE = """for words in 'docker compose' docker-compose; do
    if $words version >/dev/null 2>&1; then echo "$words"; break; fi
done"""


def build_script_command(script: str, arguments: Sequence[str]) -> list[str]:
    """Return the command that runs a script in sh with these arguments, and with Docker's usual folders in its PATH."""
    return ["sh", "-c", f"PATH=$PATH:{PROGRAM_FOLDERS}; {script}", "-", *arguments]


class DockerHost:
    """Runs sh scripts on a machine with Docker. Every method raises PiclusterError."""

    def __init__(self, name: str, ssh: Sequence[str]) -> None:
        """Store the host's name and the SSH command that logs in there, which is empty for this machine."""
        self.name = name
        self._ssh = tuple(ssh)
        self.node = ""
        """The name of its node, if it is one of the Pis."""
        self._sudo: tuple[str, ...] = ()
        self._password = b""

    def become_root(self, ask_password: Callable[[], str] | None) -> None:
        """Arrange that later scripts run as root by sudo, and ask for its password if one is needed.

        If there is no way to become root, scripts go on running as the login user. `ask_password` returns the password,
        which is kept for later scripts; with None, only sudo without a password is used. A wrong password raises
        PiclusterError.
        """
        answer = self.run_script('[ "$(id -u)" = 0 ] && echo root || { command -v sudo && sudo -n true && echo free; } || :')
        if answer.split()[-1:] == ["free"]:
            self._sudo = ("sudo", "-n")
        elif "sudo" in answer and ask_password:
            self._password = f"{ask_password()}\n".encode()
            self._sudo = ("sudo", "-k", "-S", "-p", "")
            self.run_script("true")

    def check_docker(self) -> None:
        """Raise PiclusterError if the host has no Docker, or has its apps in a rootless one."""
        answer = self.run_script(FIND_DOCKER, as_login=True).split()
        if "missing" in answer:
            raise PiclusterError(
                f"{self.name} has no docker command. If it is in an unusual folder, link it into /usr/local/bin"
            )
        if "rootless" in answer and not self.run_script(
            "docker --host unix:///var/run/docker.sock ps --quiet 2>/dev/null || :"
        ):
            raise PiclusterError(
                f"Docker on {self.name} is rootless, so file owners differ between the host and its containers. Add "
                "each app from its Compose file, and transfer its data with a dump: picluster docs moving-in"
            )

    def find_compose(self) -> tuple[str, ...]:
        """Return the command that starts Compose on the host, or raise PiclusterError if it has none.

        Debian 12 has it only as `docker-compose`.
        """
        if command := self.run_script(FIND_COMPOSE).split():
            return tuple(command)
        raise PiclusterError(
            f"{self.name} does not have Docker Compose, which services export needs. Run there: sudo apt install "
            "docker-compose"
        )

    def run_script(self, script: str, *arguments: str, fed: bytes = b"", as_login: bool = False) -> str:
        """Run a shell script on the host, and return its output as text. Raises PiclusterError if it fails.

        `fed` is its standard input. With `as_login` it runs as the login user instead of root.
        """
        return b"".join(self.stream(script, *arguments, fed=fed, as_login=as_login)).decode(errors="replace")

    def stream(self, script: str, *arguments: str, fed: bytes = b"", as_login: bool = False) -> Generator[bytes, None, None]:
        """Run a shell script on the host, and yield its output in chunks. A failure raises PiclusterError after the last
        one.

        `fed` is its standard input. With `as_login` it runs as the login user instead of root.
        """
        with (
            tempfile.TemporaryFile() as errors,
            start(self._build_command(script, arguments, as_login), fed=True, errors=errors) as process,
        ):
            assert process.stdin is not None
            assert process.stdout is not None
            threading.Thread(
                target=_write_and_close, args=(process.stdin, self._password * (not as_login) + fed), daemon=True
            ).start()
            process.stdin = None  # only that thread closes it: a script may end without reading its input
            chunks = iter(partial(process.stdout.read, PIECE_BYTES), b"")
            try:
                yield from skip_greeting(chunks) if self._ssh else chunks
            except BaseException:
                process.kill()
                raise
            self._check_exit_code(process.wait(), errors)

    @contextmanager
    def pipe_into_script(self, script: str, *arguments: str) -> Iterator[Callable[[bytes], object]]:
        """Start a script on the host, and yield a function that writes to its input. Raises PiclusterError if it fails.

        The script must print little, since its output is not read.
        """
        with tempfile.TemporaryFile() as errors:
            with (
                suppress(BrokenPipeError),
                start(self._build_command(script, arguments, False), fed=True, errors=errors) as process,
            ):
                assert process.stdin is not None
                process.stdin.write(self._password)
                yield process.stdin.write
            self._check_exit_code(process.wait(), errors)

    def read_projects(self) -> list[OldProject]:
        """Inspect all of Docker's containers, running or not, and return them grouped into projects."""
        try:
            containers = json.loads(self.run_script(CONTAINERS) or "[]")
            names = list_local_volume_names(containers)
            volumes = json.loads(self.run_script('docker volume inspect "$@"', *names)) if names else []
            return parse_docker_projects(containers, {volume["Name"]: volume for volume in volumes})
        except (ValueError, LookupError, TypeError) as error:
            raise PiclusterError(f"cannot parse Docker's output on {self.name}. Try docker inspect there") from error

    def read_project(self, name: str) -> OldProject | None:
        """Ask Docker for the project with this name, and return None if there is none."""
        return next((project for project in self.read_projects() if project.name == name), None)

    def inspect_image(self, image: str) -> dict[str, Any]:
        """Return what `docker image inspect` says about the image of a container on the host. Raises PiclusterError."""
        try:
            return dict(json.loads(self.run_script('docker image inspect "$1"', image))[0])
        except PiclusterError as error:
            if "No such image" not in str(error):
                raise
            # With containerd's store, another build drops the record of the image that a container still runs.
            problem = f"Docker on {self.name} no longer has the image that one of its containers runs"
            raise PiclusterError(f"{problem}. Run there: docker compose up -d --force-recreate") from error

    def read_files(self, container: str, path: str) -> dict[str, bytes]:
        """Read a file of a container, or all files in a folder of it, by name. There are none if the path is missing."""
        try:
            archive = b"".join(self.stream('docker cp -L "$1:$2" -', container, path))
        except PiclusterError as error:
            if NO_SUCH_FILE.search(str(error)):
                return {}
            raise
        try:
            with tarfile.open(fileobj=io.BytesIO(archive)) as members:
                return {member.name: file.read() for member in members.getmembers() if (file := members.extractfile(member))}
        except (tarfile.TarError, KeyError) as error:  # KeyError: a link leads out of the folder
            raise PiclusterError(f"{path} of a container on {self.name} cannot be read: {error}") from error

    def _check_exit_code(self, code: int, errors: IO[bytes]) -> None:
        """Raise PiclusterError unless the exit code is 0, with the reason from the file of error output."""
        errors.seek(0)
        self._raise_if_failed(code, errors.read())

    def _raise_if_failed(self, code: int, errors: bytes) -> None:
        """Raise PiclusterError unless the exit code is 0, with the host's name and the reason from the error output."""
        if code:
            raise PiclusterError(
                f"on {self.name}: {ProgramResult(code, '', errors.decode(errors='replace')).reason.rstrip('.')}"
            )

    def _build_command(self, script: str, arguments: Sequence[str], as_login: bool) -> list[str]:
        """Return the local command that runs a script on the host: through SSH if it is remote, and sudo unless
        `as_login`."""
        command = [*(() if as_login else self._sudo), *build_script_command(script, arguments)]
        return [*self._ssh, mark_command(command)] if self._ssh else command


def _write_and_close(pipe: IO[bytes], content: bytes) -> None:
    """Write to a process's input and close it, ignoring errors such as a broken pipe."""
    with suppress(OSError, ValueError), pipe:  # its exit code tells the cause
        pipe.write(content)


@contextmanager
def connect_to_docker_host(name: str, ssh: Sequence[str], ask_password: Callable[[], str] | None) -> Iterator[DockerHost]:
    """Yield a `DockerHost` that runs scripts as root if it can, and log out afterwards. Raises PiclusterError.

    `ssh` is the command that logs in there, and is empty for this machine. All scripts share one login, except from Windows.
    `ask_password` is called if sudo needs a password. If it is None, scripts then run as the login user.
    """
    if not shutil.which(program := ssh[0] if ssh else "sh"):
        raise PiclusterError(
            f"{program} is not installed on this machine. Install the OpenSSH client, and specify the host as USER@HOST"
        )
    with tempfile.TemporaryDirectory(dir=None if sys.platform == "win32" else "/tmp") as socket_folder:  # noqa: S108  a socket's path has to be short
        is_shared = bool(ssh) and sys.platform != "win32"
        options = (
            "ControlMaster=auto",
            f"ControlPath={socket_folder}/login",
            "ControlPersist=600",
            "ServerAliveInterval=15",
        )
        ssh_command = [program, *(f"-o{option}" for option in options), *ssh[1:]] if is_shared else ssh
        try:
            host = DockerHost(name, ssh_command)
            host.become_root(ask_password)
            yield host
        finally:
            if is_shared:
                with suppress(OSError):
                    capture([program, "-Oexit", *ssh_command[1:]], 10.0)


RESOLVE_LINKS = r"""for path; do readlink -mz -- "$path" || printf '%s\0' "$path"; done"""
PRINT_NONEMPTY = r"""for path; do
    [ ! -e "$path" ] || [ -n "$(find -H "$path" -maxdepth 0 -type d -empty)" ] || printf '%s\0' "$path"
done"""
LIST_FILES = r"""find "$1" ! -type d -print0 | head -z -n "$2" """
LIST_NAMES = r"""[ ! -d "$1" ] || find "$1" -mindepth 1 -maxdepth 1 -printf '%f\0'"""


def resolve_links(host: DockerHost, paths: Iterable[str]) -> dict[str, str]:
    """Map each path to its real path on the host, with symbolic links resolved, also if nothing is there."""
    distinct_paths = sorted(set(paths))
    return dict(zip(distinct_paths, _run_and_split(host, RESOLVE_LINKS, *distinct_paths), strict=True))


def find_nonempty_paths(host: DockerHost, paths: Iterable[str], ignored_files: Collection[str] = ()) -> set[str]:
    """Return those paths that are files, or folders with something in them.

    A folder around some of the `ignored_files` counts only if it has another file.
    """
    nonempty = set(_run_and_split(host, PRINT_NONEMPTY, *paths))
    doubtful = {path for path in nonempty for file in ignored_files if file.startswith(f"{path}/")}
    most = str(len(ignored_files) + 1)
    return nonempty - {path for path in doubtful if set(_run_and_split(host, LIST_FILES, path, most)) <= set(ignored_files)}


def list_names(host: DockerHost, folder: str) -> set[str]:
    """Return the names of the entries directly in a folder on the host. A missing folder has none."""
    return set(_run_and_split(host, LIST_NAMES, folder))


def list_tree(host: DockerHost, path: str, without: Collection[str] = (), *, is_strict: bool = True) -> Listing:
    """List all files below a path on the host with their attributes, except for the inner paths `without`.

    Unreadable files raise PiclusterError if `is_strict`, and are otherwise left out.
    """
    return read_listing(host.run_script(LIST, path).split(), path, without, is_strict=is_strict)


def search_cluster_files(host: DockerHost, path: str, private: PrivateFiles) -> dict[str, Kind]:
    """Return the files of clusters, by their paths within this folder. The host may be a controller, or have its backup."""
    return find_cluster_files(b"".join(host.stream(build_search_script(private), path)), private)


def read_mount_points(host: DockerHost) -> dict[str, str]:
    """Return the types of file systems by their mount points (man 5 proc_mounts)."""
    lines = (line.split(" ") for line in host.run_script("cat /proc/self/mounts").split("\n") if line)
    return {unescape_path(fields[1]): fields[2] for fields in lines}


def _run_and_split(host: DockerHost, script: str, *arguments: str) -> list[str]:
    """Run a script on the host, and return the NUL-terminated strings that it prints."""
    return b"".join(host.stream(script, *arguments)).decode(errors="surrogateescape").split("\0")[:-1]
