"""Runs pieces of a big job on this node, several at once, until its input ends.

    controller → node   FILE, DATA …    a file for a piece's folder: its mode and name, and its content
                        RUN             the piece's number for GNU parallel, the longest time, and the command
                        CANCEL          end it
                        ALIVE           every few seconds
    node → controller   HELLO, STATE    the node's processors, temperature and addresses
                        OUTPUT, ERRORS  what the command prints
                        FILE, DATA …    a file that the command has made or changed
                        END             its exit code, how long it ran and whether that was too long
                        UNABLE          why it could not run here

Before each message are the number of its piece, its kind and its length. A piece has a folder of its own, which is removed
when it has ended. When the controller disconnects, or is silent for `SILENCE_S`, all commands are killed.

This program is compiled at each start, and a Pi needs longer to import `subprocess`, `json` and the like than for all that
is here. So it does without them, and the first command begins sooner.
"""

from __future__ import annotations

import errno
import fcntl
import os
import select
import stat
import struct
import sys
import time
from _thread import allocate_lock, start_new_thread

TYPE_CHECKING = False
if TYPE_CHECKING:
    import signal
    from collections.abc import Callable, Mapping, Sequence
    from typing import IO

    Say = Callable[[int, bytes, bytes], None]
else:
    import _signal as signal  # the same functions without the classes around them

HEAD = struct.Struct("!IcI")
FILE = b"f"
DATA = b"d"
RUN = b"r"
CANCEL = b"c"
ALIVE = b"a"
HELLO = b"h"
STATE = b"s"
OUTPUT = b"o"
ERRORS = b"e"
END = b"x"
UNABLE = b"u"
CHUNK_BYTES = 1 << 18
"""The size of the part of a file that each message carries."""
MAX_MESSAGE_BYTES = 1 << 24
"""A length that no real message exceeds."""
SILENCE_S = 30
STATE_INTERVAL_S = 2.0
MIN_FREE_BYTES = 1 << 20
"""A command that fails with less free space than this may have failed because the disk is full."""
SHELLS = ("bash", "dash", "ksh", "sh", "zsh")
"""The shells that understand GNU parallel's quotes."""
TEMP_DIR = os.environ.get("TMPDIR", "/var/tmp")  # noqa: S108  a directory of this user's own follows
"""The directory for the pieces. /tmp is often in memory, which is too small for films."""
START_SCRIPT = 'cd -- "$0" || exit; { echo 500 >/proc/self/oom_score_adj; } 2>/dev/null; exec nice -n 10 "$@"'
"""A script for sh that runs a command in a folder. If memory runs out, the node's services survive and the piece does
not."""
IGNORED_BY_PYTHON = (signal.SIGPIPE, signal.SIGXFSZ)
"""The signals that Python ignores, and by which commands expect to be ended."""
LONGEST_POLL_S = 86400.0


class IgnoreOSError:
    """A context that ignores an OSError, as contextlib.suppress does."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: type[BaseException] | None, _error: object, _trace: object) -> bool:
        return kind is not None and issubclass(kind, OSError)


ignore_os_error = IgnoreOSError()


def send_message(descriptor: int, piece_number: int, kind: bytes, data: bytes = b"") -> None:
    """Write a message to a file descriptor. No other thread may write meanwhile. `piece_number` says which piece it is about
    (0 for none), and `kind` is its type, such as RUN."""
    write_all(descriptor, HEAD.pack(piece_number, kind, len(data)) + data)


def write_all(descriptor: int, data: bytes) -> None:
    """Write all data to the descriptor. On a disk that is almost full, write(2) writes a part without an error."""
    rest = memoryview(data)
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def receive_message(stream: IO[bytes]) -> tuple[int, bytes, bytes]:
    """Read the next message, and return its piece's number, its kind and its data.

    Raises EOFError at the end of the stream, and with an explanation if something other than a message was sent.
    """
    number, kind, length = HEAD.unpack(_read_exactly(stream, HEAD.size))
    if length > MAX_MESSAGE_BYTES:
        raise EOFError("the node's shell prints text at login, which breaks the connection: check its ~/.bashrc")
    return number, kind, _read_exactly(stream, length)


def _read_exactly(stream: IO[bytes], length: int) -> bytes:
    """Read `length` bytes. Raises EOFError if the stream ends before."""
    data = stream.read(length)
    if len(data) < length:
        raise EOFError
    return data


def encode_file_header(mode: int, name: str) -> bytes:
    """Return the data of a FILE message: the file's mode and name."""
    return os.fsencode(f"{mode:o} {name}")


def decode_file_header(data: bytes) -> tuple[int, str]:
    """Return the mode, with the file's type, and the name from a FILE message. Raises ValueError."""
    mode, _, name = os.fsdecode(data).partition(" ")
    return int(mode, 8), name


class Piece:
    """One command with its folder."""

    def __init__(self, number: int, folder: str, send_reply: Say) -> None:
        self._number = number
        self._folder = folder
        self._send_reply = send_reply
        self._file = -1
        self._leader_pid = 0
        """The process of the command, until it has ended."""
        self._problem = ""
        self._cancelled = False
        os.mkdir(folder, 0o700)

    def receive_input(self, kind: bytes, data: bytes) -> None:
        """Begin an input file for FILE, or append to it for DATA. An error, such as a full disk, is reported by `run`.
        `kind` is the message's type. After an error, all further input is ignored."""
        if self._problem:
            return
        try:
            if kind == FILE:
                self._begin_file(*decode_file_header(data))
            elif self._file >= 0:
                write_all(self._file, data)
        except OSError as error:
            self._problem = f"{TEMP_DIR}: {error.strerror}"
            with ignore_os_error:
                self._close_file()  # an open file keeps its space after it is removed

    def run(self, order: bytes) -> None:
        """Run the command of a RUN message, report what it made and how it ended, and remove the piece's folder. `order` is
        the message's content: the sequence number, the timeout and the command, separated by spaces. After an error with its
        input, the piece only reports UNABLE."""
        kind = UNABLE
        outcome = self._problem
        if not outcome:
            try:
                self._close_file()
                kind, outcome = self._run_command(*order.split(b" ", 2))
            except OSError as error:
                self.cancel()
                outcome = f"{TEMP_DIR}: {error.strerror}"
        self._send_reply(self._number, kind, outcome.encode())
        remove_tree(self._folder)

    def cancel(self) -> None:
        """Mark the piece as cancelled, and kill all processes in its command's session."""
        self._cancelled = True
        if leader := self._leader_pid:
            kill_matching(lambda pid: session_of(pid) == leader)

    def _begin_file(self, mode: int, name: str) -> None:
        """Close the previous input file, and create the next file or directory in the piece's folder. `mode` is an
        `st_mode`, which says which of the two it is and gives a file's permissions. A file stays open for the data that
        follows."""
        self._close_file()
        path = f"{self._folder}/{name}"
        if stat.S_ISDIR(mode):
            os.makedirs(path, exist_ok=True)
            return
        os.makedirs(os.path.dirname(path), exist_ok=True)
        self._file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        os.fchmod(self._file, stat.S_IMODE(mode) | 0o600)

    def _close_file(self) -> None:
        if self._file >= 0:
            os.close(self._file)
            self._file = -1

    def _run_command(self, sequence: bytes, timeout_s: bytes, command: bytes) -> tuple[bytes, str]:
        """Run the command and forward its output. If it succeeds, send back the files that it made or changed.

        `sequence` becomes `PARALLEL_SEQ`. After `timeout_s`, the command's whole session is killed. Return the kind and text
        of the last message: END with the exit code, the seconds and whether it timed out, or UNABLE with the reason if it
        was cancelled or failed on a full disk.
        """
        files_before = fingerprint_files(self._folder)
        began_s = time.monotonic()
        arguments: list[str | bytes] = ["/bin/sh", "-c", START_SCRIPT, self._folder, choose_shell(), "-c", command]
        pid, output, errors = spawn(arguments, {**os.environb, b"PARALLEL_SEQ": sequence})
        self._leader_pid = pid
        if self._cancelled:
            self.cancel()
        timed_out = self._forward_output(pid, {output: OUTPUT, errors: ERRORS}, began_s + float(timeout_s))
        took_s = time.monotonic() - began_s
        if timed_out:
            kill_matching(lambda candidate: session_of(candidate) == pid)
        self._leader_pid = 0
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        if code and not timed_out and is_disk_full(self._folder):
            return UNABLE, f"{TEMP_DIR}: {os.strerror(errno.ENOSPC)}"
        if code == 0 and not timed_out and not self._cancelled:
            files_after = fingerprint_files(self._folder)
            for path in sorted(path for path, fingerprint in files_after.items() if files_before.get(path) != fingerprint):
                self._send_result_file(path)
        if self._cancelled:  # only now, since its folder may have been removed meanwhile
            return UNABLE, "the task was cancelled on the node"
        return END, f"{code if code >= 0 else 128 - code} {took_s} {int(timed_out)}"

    def _forward_output(self, pid: int, kinds: Mapping[int, bytes], deadline_s: float) -> bool:
        """Send the command's output to the controller until it ends. Return True if the deadline comes first. `deadline_s`
        is a time of `time.monotonic`; the command is not killed here.

        `kinds` has the kind of message for each pipe. The pipes are closed afterwards.
        """
        pidfd = os.pidfd_open(pid)
        poll = select.poll()
        for descriptor in (pidfd, *kinds):
            poll.register(descriptor, select.POLLIN)
        ended = False
        try:
            while True:
                left_s = deadline_s - time.monotonic()
                if left_s <= 0:
                    return not ended
                ready = [descriptor for descriptor, _ in poll.poll(0 if ended else min(left_s, LONGEST_POLL_S) * 1000)]
                if ended and not ready:
                    return False  # a program in the background keeps its output open
                for descriptor in ready:
                    data = b"" if descriptor == pidfd else os.read(descriptor, CHUNK_BYTES)
                    if data:
                        self._send_reply(self._number, kinds[descriptor], data)
                    else:
                        poll.unregister(descriptor)
                        ended |= descriptor == pidfd
        finally:
            for descriptor in (pidfd, *kinds):
                os.close(descriptor)

    def _send_result_file(self, path: str) -> None:
        """Send a file of the piece's folder to the controller."""
        file = os.open(f"{self._folder}/{path}", os.O_RDONLY)
        try:
            self._send_reply(self._number, FILE, encode_file_header(os.fstat(file).st_mode, path))
            while data := os.read(file, CHUNK_BYTES):
                self._send_reply(self._number, DATA, data)
        finally:
            os.close(file)


def spawn(arguments: list[str | bytes], environment: Mapping[bytes, bytes]) -> tuple[int, int, int]:
    """Start a command in a session of its own. Return its PID, and the pipes of its standard output and standard error.
    `environment` is its whole environment; no variable is inherited."""
    outputs = os.pipe(), os.pipe()
    actions: list[tuple[object, ...]] = [(os.POSIX_SPAWN_OPEN, 0, "/dev/null", os.O_RDONLY, 0)]
    actions += [(os.POSIX_SPAWN_DUP2, end, number) for number, (_, end) in enumerate(outputs, 1)]
    try:
        pid = os.posix_spawn(
            arguments[0], arguments, environment, file_actions=actions, setsid=True, setsigdef=IGNORED_BY_PYTHON
        )
    except OSError:
        for read_end, _ in outputs:
            os.close(read_end)
        raise
    finally:
        for _, write_end in outputs:
            os.close(write_end)
    return pid, outputs[0][0], outputs[1][0]


def fingerprint_files(folder: str) -> dict[str, tuple[int, int, int]]:
    """Return inode, size and time of modification of each regular file below the folder, by relative path."""
    fingerprints = {}
    for directory, _, names in os.walk(folder):
        for name in names:
            path = f"{directory}/{name}"
            with ignore_os_error:
                status = os.stat(path)
                if stat.S_ISREG(status.st_mode):
                    fingerprints[path[len(folder) + 1 :]] = status.st_ino, status.st_size, status.st_mtime_ns
    return fingerprints


def remove_tree(directory: str) -> None:
    """Remove the directory with all that is in it, and ignore errors."""
    with ignore_os_error:
        for entry in os.scandir(directory):
            with ignore_os_error:
                if entry.is_dir(follow_symlinks=False):
                    remove_tree(entry.path)
                else:
                    os.unlink(entry.path)
        os.rmdir(directory)


def is_disk_full(directory: str) -> bool:
    disk = os.statvfs(directory)
    return disk.f_bavail * disk.f_frsize < MIN_FREE_BYTES


def kill_matching(matches: Callable[[int], bool]) -> None:
    """Kill the processes whose PID `matches`, until none is left.

    A process group is not enough to choose by: programs such as timeout(1) begin one of their own.
    """
    while pids := [int(name) for name in os.listdir("/proc") if name.isdigit() and matches(int(name))]:
        for pid in pids:
            with ignore_os_error:
                os.kill(pid, signal.SIGKILL)
        time.sleep(0.005)


def is_working_below(pid: int, directory: str) -> bool:
    """Return whether the process runs and has its working directory below `directory`."""
    try:
        return session_of(pid) is not None and os.readlink(f"/proc/{pid}/cwd").startswith(f"{directory}/")
    except OSError:
        return False


def session_of(pid: int) -> int | None:
    """Return the session ID of a running process, or None if it has ended."""
    try:
        state, _, _, session = read_text(f"/proc/{pid}/stat").rpartition(") ")[2].split()[:4]
    except (OSError, ValueError):
        return None
    return None if state in ("Z", "X") else int(session)


def read_text(path: str) -> str:
    with open(path, errors="replace") as file:
        return file.read()


def choose_shell() -> str:
    """Return the user's login shell if it understands GNU parallel's quotes, else /bin/sh."""
    login_shell = os.environ.get("SHELL", "")
    return login_shell if os.path.basename(login_shell) in SHELLS else "/bin/sh"


def create_work_directory() -> str:
    """Create and return a directory for the pieces, which is locked while this program runs. Exits the program if
    `picluster-spread-UID` in `TEMP_DIR` is not a directory of this user.

    Directories that a power cut has left behind are removed.
    """
    home = f"{TEMP_DIR}/picluster-spread-{os.getuid()}"
    try:
        os.mkdir(home, 0o700)
    except FileExistsError:
        status = os.lstat(home)
        if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid():
            sys.exit(f"{home} belongs to another user; remove it")
    home_lock = os.open(home, os.O_RDONLY)
    fcntl.flock(home_lock, fcntl.LOCK_EX)
    for old in os.listdir(home):
        with ignore_os_error:
            old_lock = os.open(f"{home}/{old}", os.O_RDONLY)
            try:
                fcntl.flock(old_lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                remove_tree(f"{home}/{old}")
            finally:
                os.close(old_lock)
    directory = f"{home}/{os.getpid()}"
    os.mkdir(directory, 0o700)
    fcntl.flock(os.open(directory, os.O_RDONLY), fcntl.LOCK_EX)
    os.close(home_lock)
    return directory


def read_node_state(addresses: Sequence[tuple[str, str]]) -> list[str]:
    """Return the node's temperature and the floating addresses that it holds, as `name=value`. They decide its share."""
    fields = []
    with ignore_os_error:
        temperature = read_text("/sys/class/thermal/thermal_zone0/temp").strip()
        fields += [f"temperature={temperature}"] if temperature.isdigit() else []
    with ignore_os_error:
        lines = read_text("/proc/net/fib_trie").splitlines()
        local_addresses = {
            lines[index - 1].split()[-1] for index, line in enumerate(lines) if line.endswith(" /32 host LOCAL")
        }
        fields += [f"holds={name}" for name, address in addresses if address in local_addresses]
    return fields


def read_node_facts(programs: Sequence[str]) -> list[str]:
    """Return the node's cores, its model, and which of the programs it lacks, as `name=value`."""
    fields = [f"cores={len(os.sched_getaffinity(0))}"]
    with ignore_os_error:
        fields.append(f"model={read_text('/proc/device-tree/model').strip(chr(0) + ' ')}")
    return fields + [f"missing={name}" for name in programs if not is_installed(name)]


def is_installed(program: str) -> bool:
    """Return whether the program can be run, as a file in PATH or by the shell itself."""
    files = [f"{directory}/{program}" for directory in os.get_exec_path()]
    if any(os.path.isfile(file) and os.access(file, os.X_OK) for file in files):
        return True
    pid, *outputs = spawn([choose_shell(), "-c", 'command -v -- "$0"', program], os.environb)
    _, status = os.waitpid(pid, 0)
    for output in outputs:
        os.close(output)
    return status == 0


class Runner:
    """All pieces of one connection."""

    def __init__(self, programs: Sequence[str], addresses: Sequence[tuple[str, str]], sensor: str) -> None:
        """Create the work directory, and delete outdated sensor files.

        `addresses` are pairs of name and floating address. `sensor` is the path of the sensor file without the PID.
        """
        self._programs = programs
        self._addresses = addresses
        self._work_directory = create_work_directory()
        self._pieces: dict[int, Piece] = {}
        self._lock = allocate_lock()
        self._sensor_file = f"{sensor}{os.getpid()}"
        directory, name = os.path.split(sensor)
        with ignore_os_error:
            for old in os.listdir(directory):
                with ignore_os_error:
                    path = f"{directory}/{old}"
                    if old.startswith(name) and os.stat(path).st_mtime < time.time() - SILENCE_S:
                        os.unlink(path)

    def send_reply(self, number: int, kind: bytes, data: bytes) -> None:
        """Send a message to the controller from any thread, and ignore errors. `number` says which piece it is about, and
        `kind` is its type, such as END."""
        with self._lock, ignore_os_error:  # the end of the connection is noticed by `serve`
            send_message(1, number, kind, data)

    def serve(self) -> None:
        """Greet the controller and handle its messages, until EOFError shows that the connection has ended or was silent for
        `SILENCE_S`. A thread keeps sending the node's state meanwhile."""
        self.send_reply(0, HELLO, os.fsencode("\0".join(read_node_facts(self._programs) + read_node_state(self._addresses))))
        start_new_thread(self._send_state_forever, ())
        with open(0, "rb", closefd=False) as stream:
            while True:
                signal.alarm(SILENCE_S)
                self._handle_message(*receive_message(stream))

    def shut_down(self) -> None:
        """Kill all commands, and remove the work directory and the sensor file."""
        for piece in list(self._pieces.values()):
            piece.cancel()
        kill_matching(lambda pid: is_working_below(pid, self._work_directory))  # processes that went to the background
        remove_tree(self._work_directory)
        with ignore_os_error:
            os.unlink(self._sensor_file)

    def _send_state_forever(self) -> None:
        """Update the sensor file and send the node's state to the controller, every `STATE_INTERVAL_S`."""
        while True:
            self._update_sensor_file()
            time.sleep(STATE_INTERVAL_S)
            self.send_reply(0, STATE, os.fsencode("\0".join(read_node_state(self._addresses))))

    def _update_sensor_file(self) -> None:
        """Tell picluster's sensors how many pieces run: by the length of a file, so that they need not open it."""
        with ignore_os_error:
            file = os.open(self._sensor_file, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o644)
            os.truncate(file, len(self._pieces))
            os.utime(file)
            os.close(file)

    def _handle_message(self, number: int, kind: bytes, data: bytes) -> None:
        """Handle one message of the controller: store a piece's file, start the piece in a thread, or cancel it. `kind` says
        which; ALIVE is ignored. The first file or command for a `number` creates that piece."""
        if kind == ALIVE:
            return
        if kind == CANCEL:
            if number in self._pieces:
                self._pieces[number].cancel()
            return
        if number not in self._pieces:
            self._pieces[number] = Piece(number, f"{self._work_directory}/{number}", self.send_reply)
        if kind == RUN:
            start_new_thread(self._run_piece, (number, data))
        else:
            self._pieces[number].receive_input(kind, data)

    def _run_piece(self, number: int, order: bytes) -> None:
        """Run the piece with this number to its end, and forget it. `order` is the content of its RUN message, with the
        command."""
        self._pieces[number].run(order)
        del self._pieces[number]


def main(programs: Sequence[str], addresses: Sequence[tuple[str, str]], sensor: str) -> None:
    """Serve the controller until the connection ends or a signal arrives, then kill all pieces, delete their files and exit.
    The controller is told whether the node has `programs`, and which of the floating `addresses` (name, IP address) it
    holds. `sensor` is the path of the sensor file without the PID."""

    def raise_eof(_number: int, _frame: object) -> None:
        raise EOFError

    exit_signals = (signal.SIGALRM, signal.SIGHUP, signal.SIGINT, signal.SIGTERM)
    for number in exit_signals:
        signal.signal(number, raise_eof)
    with ignore_os_error, open("/proc/self/comm", "w") as name:
        name.write("picluster-jobs")
    runner = Runner(programs, addresses, sensor)
    try:
        runner.serve()
    except EOFError:
        for number in exit_signals:
            signal.signal(number, signal.SIG_IGN)
        runner.shut_down()
    os._exit(0)
