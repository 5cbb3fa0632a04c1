"""Starts and ends other programs, and knows the user who runs this one. Only this package imports `subprocess`."""

from __future__ import annotations

import os
import select
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import IO, Any, NamedTuple, NoReturn

if sys.platform == "linux":
    import fcntl


OWN_PROCESS_GROUP: dict[str, Any]
"""Arguments of `Popen` for a program that Ctrl-C does not reach, and that `kill_tree` can end."""
END_SIGNALS: tuple[int, ...]
"""The signals besides Ctrl-C that ask a program to end."""
if sys.platform == "win32":
    OWN_PROCESS_GROUP = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}
    END_SIGNALS = (signal.SIGBREAK, signal.SIGTERM)
else:
    OWN_PROCESS_GROUP = {"start_new_session": True}
    END_SIGNALS = (signal.SIGHUP, signal.SIGTERM)
TERMINATE_TIMEOUT_S = 1.0
CHUNK_BYTES = 65_536
NOT_STARTED = 127
Process = subprocess.Popen[bytes]


class ProgramResult(NamedTuple):
    """The exit code, standard output and standard error of a program that has ended."""

    code: int
    output: str
    errors: str

    @property
    def reason(self) -> str:
        """Why the program failed: the last line of its errors that is not indented (mount indents a general hint), or else
        its exit code."""
        return next((line for line in reversed(self.errors.splitlines()) if line[:1].strip()), f"exit code {self.code}")


def run(
    *command: str | os.PathLike[str],
    text: str | None = None,
    most_s: float | None = None,
    kind: type[Exception] = OSError,
    called: str = "",
) -> str:
    """Run a program with `text` as its input, and return its output. If it is missing, fails, or has to be killed after
    `most_s` seconds, raise an error of the class `kind`.

    An OSError is for the journal, and quotes all the program's errors; any other class gets one line. The error names the
    command as `called`, by default without its arguments, which may contain a password.
    """
    words = [os.fspath(word) for word in command]
    failure = f"{called or words[0]} failed"
    try:
        result = capture(words, most_s, text=text)
    except OSError as error:
        raise kind(f"{failure}: {error}") from error
    if result.code:
        raise kind(f"{failure}: {(kind is OSError and result.errors.strip()) or result.reason}")
    return result.output


def try_program(*command: str | os.PathLike[str], text: str | None = None) -> ProgramResult:
    """Like `capture`, but a program that is missing counts as one that has failed."""
    try:
        return capture([os.fspath(word) for word in command], None, text=text)
    except OSError as error:
        return ProgramResult(NOT_STARTED, "", f"{command[0]}: {error.strerror}\n")


def capture(
    command: Sequence[str],
    most_s: float | None,
    *,
    text: str | None = None,
    environment: Mapping[str, str] | None = None,
    apart: bool = False,
) -> ProgramResult:
    """Run a program to its end with `text` as its input, and return its exit code and output.

    Raises OSError if it cannot be started, and TimeoutError, which is one too, if it had to be killed after `most_s`. With
    `apart` it has its own process group, and is killed with its children. `environment` replaces all inherited variables,
    unless it is None.
    """
    with start(command, fed=text is not None, environment=environment, apart=apart) as process:
        try:
            outputs = process.communicate(None if text is None else text.encode(errors="surrogateescape"), most_s)
        except BaseException as error:
            if apart:
                kill_tree(process)
            else:
                process.kill()
            if isinstance(error, subprocess.TimeoutExpired):
                raise TimeoutError(f"{command[0]} did not finish within {most_s:g} s") from None
            raise
    return ProgramResult(process.returncode, *(output.decode(errors="replace").replace("\r\n", "\n") for output in outputs))


def start(
    command: Sequence[str],
    *,
    fed: bool | IO[bytes] = False,
    errors: bool | IO[bytes] = True,
    environment: Mapping[str, str] | None = None,
    folder: str | None = None,
    apart: bool = False,
    buffered: bool = True,
) -> Process:
    """Start a program whose output is a pipe. Its input `fed` and its `errors` are a file, or a pipe if True. Otherwise it
    has no input, and its errors go where those of this program do. Raises OSError.

    `environment` replaces all inherited variables, unless it is None. `apart` gives the program its own process group.
    Without `buffered`, this side of the pipes has no buffer.
    """
    return subprocess.Popen(
        command,
        stdin=(subprocess.PIPE if fed else subprocess.DEVNULL) if isinstance(fed, bool) else fed,
        stdout=subprocess.PIPE,
        stderr=(subprocess.PIPE if errors else None) if isinstance(errors, bool) else errors,
        env=environment,
        cwd=folder,
        bufsize=-1 if buffered else 0,
        **(OWN_PROCESS_GROUP if apart else {}),
    )


def wait_for_exit(process: Process, most_s: float) -> bool:
    """Wait up to `most_s` seconds for the process, and tell whether it has ended."""
    with suppress(subprocess.TimeoutExpired):
        process.wait(most_s)
    return process.returncode is not None


def run_interactively(command: Sequence[str]) -> int:
    """Run a program on this process's terminal, and return its exit code. Raises OSError."""
    return subprocess.call(command)


def current_user_id() -> int:
    """Return the numeric ID of this user. Windows has none; OpenSSH uses 1 there."""
    if sys.platform == "win32":
        return 1
    return os.getuid()


def replace_process(command: Sequence[str]) -> NoReturn:
    """Run a program in place of this one. On Windows, wait for it and exit with its code, since `exec` there would return to
    the shell while the program still runs."""
    sys.stdout.flush()
    if sys.platform == "win32":
        signal.signal(signal.SIGINT, lambda _number, _frame: None)  # Ctrl-C is for the program
        sys.exit(run_interactively(command))
    else:
        os.execvp(command[0], list(command))  # noqa: S606  the caller names it


def relay_output(command: Sequence[str], convert: Callable[[Iterable[bytes]], Iterable[bytes]]) -> int:
    """Run a program with this process's input and errors, print its output through `convert`, and return its exit code.

    As far as possible, the program stands in for this process: it gets its signals, and ends when nobody reads. Raises
    OSError if it cannot be started, or if the output cannot be written.
    """
    sys.stdout.flush()
    with subprocess.Popen(command, stdout=subprocess.PIPE, bufsize=0) as process:
        assert process.stdout is not None

        def pass_on(number: int, _frame: object) -> None:
            process.send_signal(signal.SIGTERM if sys.platform == "win32" else number)

        for number in (signal.SIGINT, *END_SIGNALS):
            if signal.getsignal(number) is not signal.SIG_IGN:
                signal.signal(number, pass_on)
        try:
            for piece in convert(iter(partial(process.stdout.read, CHUNK_BYTES), b"")):
                _write_all(sys.stdout.fileno(), piece)
        except OSError:
            process.terminate()
            raise
    return process.returncode if process.returncode >= 0 else 128 - process.returncode


def _write_all(descriptor: int, data: bytes) -> None:
    """OpenSSH makes its standard error non-blocking, which after `2>&1` affects this program's output too."""
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:
            select.select([], [descriptor], [])


def kill_tree(process: subprocess.Popen[Any]) -> None:
    """Kill a program that was started `OWN_PROCESS_GROUP`, with its child processes."""
    if sys.platform == "win32":
        if process.poll() is None:
            with suppress(OSError):
                subprocess.run(["taskkill", "/F", "/T", "/PID", str(process.pid)], capture_output=True, check=False)
            process.kill()
    else:
        with suppress(ProcessLookupError, PermissionError):  # macOS refuses a group whose processes have all ended
            os.killpg(process.pid, signal.SIGKILL)


def enlarge_pipe(pipe: IO[bytes], size: int) -> None:
    """Set the size of a pipe's buffer, if the system allows that."""
    if sys.platform == "linux":
        with suppress(OSError):
            fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, size)


def try_shell_command(line: str) -> bool:
    """Run a command line in the user's shell, and tell whether it exited with 0. It gets no input and its standard output is
    discarded, but its errors are shown."""
    shell = None if sys.platform == "win32" else os.environ.get("SHELL") or None
    try:
        code = subprocess.call(line, shell=True, executable=shell, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)  # noqa: S602  the user's own
    except OSError:
        return False
    return code == 0


class ShellOnSocket:
    """A command line whose standard input and output are the other end of `socket`."""

    def __init__(self, line: str, errors: IO[bytes]) -> None:
        """Start the command line in a shell, connected to `socket`, with its standard error going to `errors`."""
        self.socket, child_end = socket.socketpair()
        if sys.platform == "win32":  # programs cannot read a socket like a file there
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(line, shell=True, bufsize=0, stdin=pipe, stdout=pipe, stderr=errors)  # noqa: S602  the user's own
            child_input = self._process.stdin
            child_output = self._process.stdout
            assert child_input is not None
            assert child_output is not None
            for ends in (
                (child_end.recv, child_input.write, child_input.close),
                (child_output.read, child_end.sendall, child_end.close),
            ):
                threading.Thread(target=_copy_stream, args=ends, daemon=True).start()
        else:
            with child_end:
                command = ["/bin/sh", "-c", f"exec {line}"]
                self._process = subprocess.Popen(command, stdin=child_end.fileno(), stdout=child_end.fileno(), stderr=errors)

    def close(self) -> None:
        """Close the socket and terminate the command. Kill it if it does not end in time."""
        self.socket.close()
        if sys.platform == "win32":
            kill_tree(self._process)
        self._process.terminate()
        try:
            self._process.wait(TERMINATE_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


def _copy_stream(read: Callable[[int], bytes], write: Callable[[bytes], object], close: Callable[[], None]) -> None:
    """Copy data from `read` to `write` until either end is closed, and then call `close`."""
    with suppress(OSError, ValueError):  # an end was closed, which the reader learns from `close`
        while data := read(CHUNK_BYTES):
            write(data)
    with suppress(OSError):
        close()
