"""Runs restic, which makes the backups (man 1 restic). It speaks to many kinds of storage, and anybody can restore
with it, without picluster."""

from __future__ import annotations

import json
import os
import re
import shlex
import signal
import stat
import sys
import tarfile
import tempfile
import threading
import time
from collections.abc import Callable, Generator, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext, suppress
from functools import cached_property
from pathlib import Path
from typing import IO, Any

from picluster.backup.places import CACHE, PASSWORD
from picluster.backup.repository import ANSWER_S, SFTP, Repository, explain_restic_error
from picluster.backup.system import durable_sftp, sparse_files
from picluster.backup.system.repository_space import SpaceGuard, delete_partial_packs, measure_local_room, measure_room
from picluster.backup.versions import BEFORE_RESTORE
from picluster.core.portable.processes import Process, capture, start, wait_for_exit
from picluster.errors import BackupError, FilesVanishedError, IncompleteVersionError, NoRepositoryError, RepositoryBusyError

OnProgress = Callable[[Mapping[str, Any]], None]
BIND_MOUNT_SCRIPT = 'while [ "$1" != -- ]; do mount --bind "$1" "$2" || exit 1; shift 2; done; shift; exec "$@"'
"""Shows restic other directories at the usual paths, in a mount namespace of its own (man 1 unshare)."""
LOCK_RETRY_S = 10.0
LOCK_TIMEOUT_S = 1_860.0
"""The longest wait for a locked repository. restic gives a lock up after 30 minutes without a sign of life."""
READ_ONLY_COMMANDS = ("cat", "dump", "list", "ls", "restore", "snapshots", "stats")
"""The commands that need no lock. At worst they fail while old versions are deleted."""
INCOMPLETE_EXIT_CODE = 3
UNLOCK_S = 2.0
"""How long an interrupted restic may take to remove its lock."""


class Restic:
    """Runs restic on one repository. Every method raises BackupError."""

    def __init__(
        self,
        find: Callable[[], Repository],
        password: str = PASSWORD,
        cache: str = CACHE,
        *,
        emit: Callable[[str], None] = lambda _text: None,
        is_dead: Callable[[str], bool] = lambda _host: False,
        turn: Callable[[], AbstractContextManager[None]] = nullcontext,
        answer_s: float = ANSWER_S,
    ) -> None:
        """Prepare to run restic with the password file and the cache directory at these paths.

        `find` is called before each command, and raises BackupError if the repository is out of reach. `emit` receives
        messages about waiting, `is_dead` says whether a machine is known to be off, and `turn` waits until no other node
        creates the repository.
        """
        self._lock_creation = turn
        self._find_repository = find
        self._emit = emit
        self._is_dead = is_dead
        self._answer_s = answer_s
        restic_variables = {"RESTIC_PASSWORD_FILE": password, "RESTIC_CACHE_DIR": cache, "RESTIC_PROGRESS_FPS": "1"}
        self._environment = {**os.environ, **restic_variables}

    def create_repository(self) -> None:
        """Create the repository if there is none, while no other node does so.

        restic has no lock for that: two runs at once leave two master keys, and a repository that nobody can open.
        """
        try:
            with self._lock_creation():
                self.run("init")
        except BackupError as error:
            try:
                self.run("cat", "config")
            except NoRepositoryError:
                raise error from None

    def run(
        self,
        *arguments: str,
        bind_mounts: Mapping[str, str] | None = None,
        on_progress: OnProgress = lambda _message: None,
        most_s: float | None = None,
    ) -> list[Any]:
        """Run a command of restic and return its JSON messages, except those about progress, which `on_progress` gets.

        `bind_mounts` has directories that restic sees in place of others, by the path that it sees. Without the time limit
        `most_s`, this waits for others that work on the repository, and removes the locks of processes and machines that are
        gone. With `most_s`, restic is killed after that time, and a locked repository raises RepositoryBusyError at once
        instead of after `LOCK_TIMEOUT_S`. Raises BackupError if restic fails.
        """
        deadline_s = time.monotonic() + (0 if most_s else LOCK_TIMEOUT_S)
        pause_s = 0.0
        announced_hosts = ""
        while True:
            try:
                return self._run_once(arguments, bind_mounts or {}, on_progress, most_s)
            except RepositoryBusyError:
                if time.monotonic() >= deadline_s:
                    raise
            if (hosts := self._remove_stale_locks()) and hosts != announced_hosts:
                announced_hosts = hosts
                self._emit(f"waiting for {hosts} to unlock the repository; a dead machine's lock expires in 30 minutes")
            time.sleep(LOCK_RETRY_S if hosts else pause_s)
            pause_s = LOCK_RETRY_S

    def stream_json_lines(self, *arguments: str) -> Iterator[Any]:
        """Run a command of restic, and yield each line of its output as parsed JSON while it runs."""
        with self._start_process(arguments) as output:
            yield from filter(None, map(_parse_json_line, output))

    def read_beginning(self, version: str, path: str, size: int) -> bytes:
        """Return the first `size` bytes of a file in a version. The rest is not downloaded."""

        def read_pieces() -> Generator[bytes, None, None]:
            with self._start_process(("dump", version, path)) as output:
                yield from iter(lambda: output.read(size), b"")

        with closing(read_pieces()) as pieces:
            return next(pieces, b"")

    def restore(self, version: str, target: str, *arguments: str) -> None:
        """Write the files of the version with this ID below `target`, by `restic restore` with these further arguments."""
        try:
            self.run("restore", version, f"--target={target}", *self._sparse_option, *arguments)
        except BackupError as error:
            if "no space left" in str(error):
                raise BackupError(f"there is no space left in {target}. Free some space there") from error
            raise

    def measure(self, version: str, path: str) -> tuple[int, list[str]]:
        """Read a directory of a version. Return the bytes that it takes on a disk, and the files that need holes for
        that."""
        self._emit(f"reading {path} from the backup to see how much space it needs …")
        with self._start_process(("dump", version, path)) as output:
            return sparse_files.measure_archive(output)

    def write_sparse(self, version: str, path: str, files: Sequence[str], target: str) -> None:
        """Write these files from a version's directory `path` below `target`, with holes where they have zeros."""
        with self._start_process(("dump", version, path)) as output:
            try:
                sparse_files.extract_with_holes(output, set(files), target)
            except OSError as error:
                raise BackupError(f"{error.filename or target} cannot be written: {error.strerror}") from error

    def measure_room(self, *, is_urgent: bool) -> int | None:
        """Return the bytes that a backup may add, or None if only the server knows."""
        return measure_room(self._find_repository(), is_urgent=is_urgent)

    def list_ids(self, kind: str) -> set[str]:
        """Return the IDs of the repository's `packs`, `snapshots` or `locks`."""
        with self._start_process(("list", kind)) as output:
            return set(re.findall(r"[0-9a-f]{64}", output.read().decode(errors="replace")))

    def salvage_packs(self, packs: Sequence[str]) -> None:
        """Replace these damaged pack files by what can be read of them. Raises BackupError before restic 0.17.

        `packs` has their IDs in the repository.
        """
        cache = self._environment["RESTIC_CACHE_DIR"]  # it leaves a copy of each in its directory
        with (
            tempfile.TemporaryDirectory(dir=cache) as folder,
            self._start_process(("repair", "packs", *packs), folder=folder),
        ):
            pass

    def set_aside(self, files: Sequence[str]) -> None:
        """Move these damaged files to the top of the repository, where restic ignores them. restic has no command for that.

        `files` are relative to the repository. Raises BackupError if a move fails, or if the repository is neither a local
        path nor reached by SFTP.
        """
        repository = self._find_repository()
        root = repository.environment["RESTIC_REPOSITORY"]
        if sftp_url := SFTP.match(root):
            root = root[sftp_url.end() + 1 :]
        moves = {f"{root}/{file}": f"{root}/damaged-{Path(file).name}" for file in files}
        fix = f"Delete {', '.join(files)} in the repository at {repository.place}, then run picluster backup --repair"
        if sftp_url:
            batch = "".join(f"rename {shlex.quote(old)} {shlex.quote(new)}\n" for old, new in moves.items())
            command = ["sftp", "-b", "-", "-D", repository.options[-1].removeprefix("sftp.command=")]
            process = capture(command, None, text=batch)
            if process.code:
                raise BackupError(f"damaged files cannot be moved ({process.errors.strip()}). {fix}")
        elif root.startswith("/"):
            try:
                for old, new in moves.items():
                    Path(old).rename(new)
            except OSError as error:
                raise BackupError(f"damaged files cannot be moved ({error.strerror}). {fix}") from error
        else:
            raise BackupError(f"restic cannot delete damaged files in a remote repository. {fix}")

    @cached_property
    def _sparse_option(self) -> tuple[str, ...]:
        """The option `--sparse` if the installed restic knows it for restores, else nothing."""
        with self._start_process(("restore", "--help")) as output:
            return ("--sparse",) if b"--sparse" in output.read() else ()

    def _remove_stale_locks(self) -> str:
        """Remove the locks that nobody holds any more. Return the machines that hold the others as text, or an empty string.

        If all holders are known to be off and no new lock has appeared, all locks are removed, and the user is told.
        """
        self._run_once(("unlock",))
        lock_ids = self.list_ids("locks")
        hosts = set()
        for lock_id in lock_ids:
            try:
                with self._start_process(("cat", "lock", lock_id)) as output:
                    hosts.add(str(json.loads(output.read() or "{}").get("hostname")))
            except BackupError:  # it was given back or renewed meanwhile
                hosts.add("another node")
        # restic can only remove all of them, and another node may have begun while the dead one was asked.
        if hosts and all(map(self._is_dead, hosts)) and self.list_ids("locks") <= lock_ids:
            self._emit(f"removing the lock held by {' and '.join(sorted(hosts))}, which is off")
            self._run_once(("unlock", "--remove-all"))
            return ""
        return " and ".join(sorted(hosts))

    def _run_once(
        self,
        arguments: Sequence[str],
        bind_mounts: Mapping[str, str] | None = None,
        on_progress: OnProgress = lambda _message: None,
        most_s: float | None = None,
    ) -> list[Any]:
        """Run a command of restic without waiting for a lock, and return its JSON messages other than those about progress.

        `on_progress` is called with each of those. `bind_mounts` maps a path to the folder that restic sees there instead.
        restic is stopped after `most_s` seconds, if given. A failure raises BackupError; an IncompleteVersionError has the
        ID of the stored version.
        """
        messages: list[Any] = []
        try:
            with self._start_process(arguments, bind_mounts, most_s) as output:
                for message in map(_parse_json_line, output):
                    if isinstance(message, dict) and message.get("message_type") == "status":
                        on_progress(message)
                    elif message is not None:
                        messages.append(message)
        except FilesVanishedError as error:
            raise FilesVanishedError(str(error), messages[-1] if messages else {}) from error
        except IncompleteVersionError as error:
            error.version = str(messages[-1].get("snapshot_id", "")) if messages else ""
            raise
        return messages

    @contextmanager
    def _start_process(
        self,
        arguments: Sequence[str],
        bind_mounts: Mapping[str, str] | None = None,
        most_s: float | None = None,
        folder: str | None = None,
    ) -> Iterator[IO[bytes]]:
        """Start restic and yield its standard output. After the block, wait for its end and raise BackupError if it failed.

        It is stopped after `most_s`. A backup without that limit is interrupted before it fills the repository's disk.
        `bind_mounts` maps a path to the folder that restic alone sees there instead.
        """
        repository = self._find_repository()
        # A backup with a time limit has paused its service, and adds only the last changes.
        adds_data = arguments[0] == "backup" and not most_s and "--dry-run" not in arguments
        guard = _guard_space(repository, arguments) if adds_data else None
        only_reads = arguments[0] in READ_ONLY_COMMANDS
        options = [*repository.options, "--no-lock"] if only_reads else [*map(_sync_uploads, repository.options)]
        command = ["restic", "--json", *options, self._choose_cache_option(), *arguments]
        if bind_mounts:
            pairs = [path for target, source in bind_mounts.items() for path in (source, target)]
            command = ["unshare", "--mount", "--", "sh", "-c", BIND_MOUNT_SCRIPT, "sh", *pairs, "--", *command]
        environment = {**self._environment, **repository.environment}
        try:
            process = start(command, environment=environment, folder=folder)
        except FileNotFoundError as error:
            raise BackupError(f"{error.filename} is missing on this node. Run picluster up to install it") from error
        errors: list[str] = []
        is_archive_broken = False
        with process, guard.watch(lambda: process.send_signal(signal.SIGINT)) if guard else nullcontext():
            assert process.stdout is not None
            listener = threading.Thread(target=self._collect_error_output, args=(process, errors), daemon=True)
            listener.start()
            stop_timer = threading.Timer(most_s or threading.TIMEOUT_MAX, _stop_process, (process,))
            stop_timer.daemon = True
            stop_timer.start()
            try:
                try:
                    yield process.stdout
                except tarfile.TarError:  # restic says why
                    is_archive_broken = True
                while process.stdout.read(1 << 16):
                    pass
            except BaseException:
                process.kill()
                raise
            finally:
                stop_timer.cancel()
            listener.join()
        error_output = "".join(errors)
        if process.returncode == INCOMPLETE_EXIT_CODE and arguments[0] == "backup":
            if unreadable_files := [*filter(None, (_describe_unreadable_file(line, bind_mounts or {}) for line in errors))]:
                examples = "; ".join(unreadable_files[:3])
                raise IncompleteVersionError(f"some files could not be read and are missing from the backup: {examples}")
            raise FilesVanishedError("some files were deleted during the backup")
        if process.returncode != 0 or is_archive_broken:
            if guard and guard.is_full:
                delete_partial_packs(repository)
                guard.raise_if_full()
            raise explain_restic_error(error_output, repository.place)

    def _choose_cache_option(self) -> str:
        """Return `--no-cache` if apps need the card's room, else `--cleanup-cache`, which deletes caches that were unused
        for 30 days."""
        room_bytes = measure_local_room(self._environment["RESTIC_CACHE_DIR"]) or 0
        return "--no-cache" if room_bytes < 0 else "--cleanup-cache"

    def _collect_error_output(self, process: Process, errors: list[str]) -> None:
        """Append restic's standard error to `errors`, and kill restic if it keeps retrying to open the repository.

        restic 0.17 and later try a silent server for 15 minutes. That is worth it only in the middle of the work.
        """
        assert process.stderr is not None
        first_retry_s = 0.0
        with suppress(ValueError):  # the pipe was closed
            for raw_line in process.stderr:
                errors.append(line := raw_line.decode(errors="replace"))
                if "returned error, retrying after" not in line:
                    continue
                if not first_retry_s:
                    first_retry_s = time.monotonic()
                    self._emit(f"trying again: {line.strip()}")
                if "<config" in line and time.monotonic() >= first_retry_s + self._answer_s:
                    process.kill()


def _sync_uploads(option: str) -> str:
    """Put `durable_sftp` in front of the command with which restic reaches an SFTP server, if the option has it."""
    name, _, command = option.partition("=")
    relay = shlex.join((sys.executable, "-P", "-B", "-m", durable_sftp.__name__))
    return f"{name}={relay} {command}" if name == "sftp.command" else option


def _guard_space(repository: Repository, arguments: Sequence[str]) -> SpaceGuard:
    """Raises RepositoryFullError if there is no room to begin with. A backup is urgent if a restore waits for it."""
    guard = SpaceGuard(repository, is_urgent=f"--tag={BEFORE_RESTORE}" in arguments)
    guard.raise_if_full()
    return guard


def _stop_process(process: Process) -> None:
    """Interrupt restic, so that it removes its lock from the repository. Kill it if it does not end in time."""
    process.send_signal(signal.SIGINT)
    if not wait_for_exit(process, UNLOCK_S):
        process.kill()


def _describe_unreadable_file(line: str, bind_mounts: Mapping[str, str]) -> str:
    """Return `PATH: reason` for the file that an error line of restic names, if that file still cannot be read.

    The result is empty if the file has vanished or is readable again. restic 0.14 gives no reason, so the file itself is
    tried; below a path of `bind_mounts`, the file that restic saw there.
    """
    message = _parse_json_line(line.encode())
    if not isinstance(message, dict) or message.get("message_type") != "error":
        return ""
    path = Path(message.get("item", ""))
    for target, source in bind_mounts.items():
        if path.is_relative_to(target):
            path = source / path.relative_to(target)
            break
    try:
        if stat.S_ISDIR(mode := path.lstat().st_mode):
            list(path.iterdir())
        elif stat.S_ISREG(mode):
            with path.open("rb") as file:
                while file.read(1 << 20):
                    pass
    except FileNotFoundError:
        return ""
    except OSError as error:
        return f"{path}: {error.strerror}"
    return ""


def _parse_json_line(line: bytes) -> Any:
    """Parse a line of restic's output as JSON. Return None if it is not JSON."""
    try:
        return json.loads(line.decode(errors="replace"))
    except ValueError:
        return None
