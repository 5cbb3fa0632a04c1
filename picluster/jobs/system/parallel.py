"""Starts GNU parallel, which makes the pieces and decides when each one runs.

Its own way to other machines needs rsync there, and takes a lost node for a command that has failed. So it starts all pieces
on this machine, and its shell (`PARALLEL_SHELL`, man 1 parallel) is `CLIENT`: that hands the finished command line to this
process, waits, and ends with the exit code of the piece. Thereby `{.}`, `--retries`, `--keep-order` and the like are
parallel's own.
"""

from __future__ import annotations

import os
import select
import shutil
import signal
import socket
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import ends_within, start
from picluster.errors import PiclusterError
from picluster.jobs.system.runs import Piece

CLIENT = """\
import os, socket, sys
text = os.fsencode(os.environ["PARALLEL_SEQ"] + " " + sys.argv[-1])
with socket.socket(socket.AF_UNIX) as asked:
    asked.connect(os.environ["PICLUSTER_PIECES"])
    socket.send_fds(asked, [b"%10d" % len(text)], [1, 2])
    asked.sendall(text)
    code = asked.recv(1)
os._exit(code[0] if code else 255)
"""
SHELL = '#!/bin/sh\nexec "$PICLUSTER_PYTHON" -IS "$PICLUSTER_PIECES.py" "$@"\n'
SHELL_NAME = "picluster-piece"
"""Found by PATH: in a whole path GNU parallel may find the name of another shell."""
LENGTH_BYTES = 10
MISSING = "GNU parallel is missing, which makes the pieces of the job; run: apt install parallel"


def find_parallel() -> str:
    """GNU parallel's program, and not that of moreutils. Raises PiclusterError."""
    program = shutil.which("parallel")
    if program is None:
        raise PiclusterError(MISSING)
    with Path(program).open("rb") as file:
        if b"perl" not in file.readline(80):
            raise PiclusterError(f"{program} is another program of that name. {MISSING}")
    return program


class Parallel:
    """A running GNU parallel. `run` is called for each piece, in a thread of its own."""

    def __init__(
        self,
        options: Sequence[str],
        command: Sequence[str],
        sources: Sequence[tuple[str, bytes]],
        run: Callable[[Piece], int],
        slots: int,
    ) -> None:
        """`sources` are the marks and contents of its input files, `slots` is for `allow`."""
        self._run = run
        self._directory = tempfile.TemporaryDirectory(prefix="picluster-")
        place = Path(self._directory.name)
        address = place / "pieces"
        self._server = socket.socket(socket.AF_UNIX)
        self._server.bind(str(address))
        self._server.listen(128)
        threading.Thread(target=self._accept, daemon=True).start()
        Path(f"{address}.py").write_text(CLIENT)
        shell = place / SHELL_NAME
        shell.write_text(SHELL)
        shell.chmod(0o700)
        self._jobs = place / "jobs"
        self._slots = 0
        self.allow(slots)
        files = []
        for number, (mark, content) in enumerate(sources):
            place.joinpath(str(number)).write_bytes(content)
            files += [mark, str(place / str(number))]
        words = [find_parallel(), "--plain", "--null", "--jobs", str(self._jobs), *options, *command, *files]
        self.process = start(words, environment=self._environment(place, address), apart=True)
        assert self.process.stdout is not None
        assert self.process.stderr is not None
        self._both = self.process.stdout.fileno(), self.process.stderr.fileno()
        self._outputs = list(self._both)

    def allow(self, slots: int) -> None:
        """So many pieces at once. It reads the number again when the file's time, in whole seconds, has changed."""
        if slots == self._slots:
            return
        beside = self._jobs.with_suffix(".new")
        beside.write_text(str(slots))
        last = self._jobs.stat().st_mtime if self._jobs.exists() else 0
        now = max(time.time(), last + 1)
        os.utime(beside, (now, now))
        beside.replace(self._jobs)
        self._slots = slots

    def output(self, most_s: float) -> tuple[bytes, bytes] | None:
        """What it has printed since, on both outputs, after `most_s` at most; None after its end."""
        ready, _, _ = select.select(self._outputs, [], [], most_s)
        told = {number: os.read(number, 1 << 16) for number in ready}
        self._outputs = [number for number in self._outputs if told.get(number, b"-")]
        return (told.get(self._both[0], b""), told.get(self._both[1], b"")) if self._outputs else None

    def end(self) -> None:
        """Kill it, unless it has ended."""
        if self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGTERM)
            if not ends_within(self.process, 1.0):
                with suppress(ProcessLookupError):
                    os.killpg(self.process.pid, signal.SIGKILL)
                self.process.wait()

    def close(self) -> None:
        self.end()
        self._server.close()
        self._directory.cleanup()

    def _environment(self, place: Path, address: Path) -> Mapping[str, str]:
        return {
            **os.environ,
            "PATH": f"{place}:{os.environ.get('PATH', os.defpath)}",
            "PARALLEL_SHELL": SHELL_NAME,
            "PICLUSTER_PIECES": str(address),
            "PICLUSTER_PYTHON": sys.executable,
        }

    def _accept(self) -> None:
        with suppress(OSError):  # it was closed
            while True:
                asked, _ = self._server.accept()
                threading.Thread(target=self._serve, args=(asked,), daemon=True).start()

    def _serve(self, asked: socket.socket) -> None:
        with asked:
            length, descriptors, _, _ = socket.recv_fds(asked, LENGTH_BYTES, 2)
            try:
                with asked.makefile("rb") as stream:
                    number, _, command = stream.read(int(length)).partition(b" ")
                piece = Piece(int(number), os.fsdecode(command), descriptors[0], descriptors[1], lambda: _is_open(asked))
                code = self._run(piece)
            finally:
                for descriptor in descriptors:
                    os.close(descriptor)
            with suppress(OSError):
                asked.sendall(bytes([code]))


def _is_open(asked: socket.socket) -> bool:
    """Whether the client still waits: it sends nothing more."""
    try:
        return asked.recv(1, socket.MSG_DONTWAIT | socket.MSG_PEEK) != b""
    except BlockingIOError:
        return True
    except OSError:
        return False
