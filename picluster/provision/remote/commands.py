"""Runs programs of the system: without a shell or input, in English, and with a timeout.

They are found by the search path, so tests can replace them. Each runs in its own session (man 2 setsid), so a signal that
ends the connection does not interrupt it. After the timeout the whole session is killed.
"""

from __future__ import annotations

import os
import signal
import subprocess
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.timeout import alarm

LOOK_S = 10.0
WORK_S = 600.0
LAST_LINES = 5
SPEECH = {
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


class CommandFailed(Failure):
    """A program failed or was killed; `lines` are its last ones."""

    def __init__(self, words: Sequence[str], how: str, lines: Sequence[str]) -> None:
        self.lines = tuple(lines)
        said = "; ".join(line for line in lines if line) or "none"
        super().__init__(f"{' '.join(words)} {how}. Last output: {said}")


class Commands:
    def __init__(self, path: str | None = None) -> None:
        """`path` is the search path for programs; by default, this process's."""
        self._environment = {**os.environ, **SPEECH}
        if path is not None:
            self._environment["PATH"] = path

    def ask(self, *words: str, most_s: float = LOOK_S) -> str | None:
        """The output of a program that changes nothing; None if it is missing or fails."""
        try:
            done = subprocess.run(
                words,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                env=self._environment,
                timeout=most_s,
                check=False,
            )
        except (OSError, subprocess.SubprocessError):
            return None
        return done.stdout.decode(errors="replace") if done.returncode == 0 else None

    def run(
        self,
        *words: str,
        emit: Callable[[str], None] | None = None,
        most_s: float = WORK_S,
        more: Mapping[str, str] | None = None,
    ) -> list[str]:
        """Run it; each line of output is passed to `emit` at once, and all are returned. `more` is added to its environment.
        Raises CommandFailed."""
        try:
            process = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                env={**self._environment, **(more or {})},
                cwd="/",
                start_new_session=True,
            )
        except OSError as error:
            raise CommandFailed(words, f"cannot be run ({error.strerror})", ()) from error
        lines = []
        last: deque[str] = deque(maxlen=LAST_LINES)
        rang = False

        def ring() -> None:
            nonlocal rang
            rang = True
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

        with process, alarm(most_s, ring):
            for raw in process.stdout or ():
                line = raw.decode(errors="replace").rstrip()
                lines.append(line)
                if line:
                    last.append(line)
                    if emit is not None:
                        emit(line)
        if rang:
            raise CommandFailed(words, f"timed out after {most_s:g} s", last)
        if process.returncode != 0:
            raise CommandFailed(words, f"failed ({_ending(process.returncode)})", last)
        return lines


def _ending(code: int) -> str:
    return f"exit code {code}" if code > 0 else f"signal {-code}"
