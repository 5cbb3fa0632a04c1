"""Runs programs of the system: without a shell or input, in English, and with a timeout.

They are found by the search path, so tests can replace them. Each runs in its own session (man 2 setsid), so a signal that
ends the connection does not interrupt it. After the timeout the whole session is killed.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

from picluster.provision.remote.failure import Failure

QUERY_TIMEOUT_S = 10.0
RUN_TIMEOUT_S = 600.0
LAST_LINES = 5
BATCH_ENVIRONMENT = {
    "LC_ALL": "C.UTF-8",
    "LANGUAGE": "C",
    "TERM": "dumb",
    "SYSTEMD_PAGER": "",
    "SYSTEMD_COLORS": "0",
    "DEBIAN_FRONTEND": "noninteractive",
    "APT_LISTCHANGES_FRONTEND": "none",
    # Ubuntu's would restart services after an installation, or ask which.
    "NEEDRESTART_SUSPEND": "1",
}


@contextmanager
def limit_time(timeout_s: float, on_timeout: Callable[[], None]) -> Iterator[None]:
    """Call `on_timeout` if the block takes longer than `timeout_s`. An exception that it raises interrupts the block.

    A process has one such timer (man 2 setitimer), so blocks cannot be nested, and only the main thread can use it.
    """
    previous_handler = signal.signal(signal.SIGALRM, lambda _number, _frame: on_timeout())
    signal.setitimer(signal.ITIMER_REAL, timeout_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous_handler)


class CommandFailed(Failure):
    """A program failed or was killed; `lines` are its last ones."""

    def __init__(self, command: Sequence[str], outcome: str, lines: Sequence[str]) -> None:
        self.lines = tuple(lines)
        last_output = "; ".join(line for line in lines if line) or "none"
        super().__init__(f"{' '.join(command)} {outcome}. Last output: {last_output}")


class Commands:
    """Runs programs on the node in an environment in which they ask nothing and print English."""

    def __init__(self, path: str | None = None) -> None:
        """Prepare the environment of the programs. `path` is their search path, by default that of this process."""
        self._environment = {**os.environ, **BATCH_ENVIRONMENT}
        if path is not None:
            self._environment["PATH"] = path

    def ask(self, *command: str, most_s: float = QUERY_TIMEOUT_S) -> str | None:
        """Run a program, usually a query, and return its output, or None if it is missing, fails, or takes over `most_s`
        seconds."""
        try:
            process = subprocess.run(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=self._environment,
                timeout=most_s,
                check=False,
            )
        except (OSError, subprocess.SubprocessError):
            return None
        return process.stdout.decode(errors="replace") if process.returncode == 0 else None

    def run(
        self,
        *command: str,
        emit: Callable[[str], None] | None = None,
        most_s: float = RUN_TIMEOUT_S,
        more: Mapping[str, str] | None = None,
    ) -> list[str]:
        """Run a program, and return its lines of output, which `emit` also gets as they come. `more` is added to its
        environment. Raises CommandFailed if it fails, or takes over `most_s` seconds."""
        try:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env={**self._environment, **(more or {})},
                cwd="/",
                start_new_session=True,
            )
        except OSError as error:
            raise CommandFailed(command, f"cannot be run ({error.strerror})", ()) from error
        lines = []
        last_lines: deque[str] = deque(maxlen=LAST_LINES)
        has_timed_out = False

        def kill_on_timeout() -> None:
            nonlocal has_timed_out
            has_timed_out = True
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        with process, limit_time(most_s, kill_on_timeout):
            for raw_line in process.stdout or ():
                line = raw_line.decode(errors="replace").rstrip()
                lines.append(line)
                if line:
                    last_lines.append(line)
                    if emit is not None:
                        emit(line)
        if has_timed_out:
            raise CommandFailed(command, f"timed out after {most_s:g} s", last_lines)
        if process.returncode != 0:
            raise CommandFailed(command, f"failed ({_describe_exit(process.returncode)})", last_lines)
        return lines


def _describe_exit(code: int) -> str:
    return f"exit code {code}" if code > 0 else f"signal {-code}"
