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

from picluster.core.portable.atomic import open_replacement
from picluster.core.portable.processes import start, wait_for_exit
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
"""The name of GNU parallel's shell. It is found by PATH, since in a whole path parallel may find the name of another
shell."""
LENGTH_BYTES = 10
MISSING_MESSAGE = "GNU parallel is needed to split the job, but is missing; run: apt install parallel"


def find_parallel() -> str:
    """Return the path of GNU parallel. Raises PiclusterError if it is missing, or is the program of moreutils."""
    program = shutil.which("parallel")
    if program is None:
        raise PiclusterError(MISSING_MESSAGE)
    with Path(program).open("rb") as file:
        if b"perl" not in file.readline(80):
            raise PiclusterError(f"{program} is a different program with that name. {MISSING_MESSAGE}")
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
        """Start GNU parallel, and the server through which its pieces reach `run`.

        `sources` are the marks and contents of its input files. At first it runs `slots` pieces at once.
        """
        self._run_piece = run
        self._directory = tempfile.TemporaryDirectory(prefix="picluster-")
        directory = Path(self._directory.name)
        address = directory / "pieces"
        self._server = socket.socket(socket.AF_UNIX)
        self._server.bind(str(address))
        self._server.listen(128)
        threading.Thread(target=self._accept_clients, daemon=True).start()
        Path(f"{address}.py").write_text(CLIENT)
        shell = directory / SHELL_NAME
        shell.write_text(SHELL)
        shell.chmod(0o700)
        self._jobs_file = directory / "jobs"
        self._slots = 0
        self.set_slots(slots)
        files = []
        for number, (mark, content) in enumerate(sources):
            directory.joinpath(str(number)).write_bytes(content)
            files += [mark, str(directory / str(number))]
        arguments = [find_parallel(), "--plain", "--null", "--jobs", str(self._jobs_file), *options, *command, *files]
        self.process = start(arguments, environment=self._build_environment(directory, address), apart=True)
        assert self.process.stdout is not None
        assert self.process.stderr is not None
        self._output_fds = self.process.stdout.fileno(), self.process.stderr.fileno()
        self._open_fds = list(self._output_fds)

    def set_slots(self, slots: int) -> None:
        """Tell GNU parallel to run `slots` pieces at once.

        It reads the number from a file again when the file's time, in whole seconds, has changed.
        """
        if slots == self._slots:
            return
        last_mtime = self._jobs_file.stat().st_mtime if self._jobs_file.exists() else 0
        mtime = max(time.time(), last_mtime + 1)
        with open_replacement(self._jobs_file) as file:
            file.write(str(slots).encode())
            file.flush()
            os.utime(file.fileno(), (mtime, mtime))
        self._slots = slots

    def read_output(self, timeout_s: float) -> tuple[bytes, bytes] | None:
        """Return GNU parallel's new standard output and standard error, waiting at most `timeout_s`, or None after its
        end."""
        ready, _, _ = select.select(self._open_fds, [], [], timeout_s)
        chunks = {descriptor: os.read(descriptor, 1 << 16) for descriptor in ready}
        self._open_fds = [descriptor for descriptor in self._open_fds if chunks.get(descriptor, b"-")]
        return (chunks.get(self._output_fds[0], b""), chunks.get(self._output_fds[1], b"")) if self._open_fds else None

    def terminate(self) -> None:
        """End GNU parallel and its children by SIGTERM, and after a second by SIGKILL, unless it has ended."""
        if self.process.poll() is None:
            with suppress(ProcessLookupError):
                os.killpg(self.process.pid, signal.SIGTERM)
            if not wait_for_exit(self.process, 1.0):
                with suppress(ProcessLookupError):
                    os.killpg(self.process.pid, signal.SIGKILL)
                self.process.wait()

    def close(self) -> None:
        self.terminate()
        self._server.close()
        self._directory.cleanup()

    def _build_environment(self, directory: Path, address: Path) -> Mapping[str, str]:
        """Return the environment in which GNU parallel's shell hands each piece to the socket at `address`."""
        return {
            **os.environ,
            "PATH": f"{directory}:{os.environ.get('PATH', os.defpath)}",
            "PARALLEL_SHELL": SHELL_NAME,
            "PICLUSTER_PIECES": str(address),
            "PICLUSTER_PYTHON": sys.executable,
        }

    def _accept_clients(self) -> None:
        with suppress(OSError):  # it was closed
            while True:
                client, _ = self._server.accept()
                threading.Thread(target=self._serve_piece, args=(client,), daemon=True).start()

    def _serve_piece(self, client: socket.socket) -> None:
        """Read one piece's command and output descriptors from the client, run the piece, and send back its exit code."""
        with client:
            length, descriptors, _, _ = socket.recv_fds(client, LENGTH_BYTES, 2)
            try:
                with client.makefile("rb") as stream:
                    number, _, command = stream.read(int(length)).partition(b" ")
                piece = Piece(
                    int(number), os.fsdecode(command), descriptors[0], descriptors[1], lambda: _is_client_waiting(client)
                )
                code = self._run_piece(piece)
            finally:
                for descriptor in descriptors:
                    os.close(descriptor)
            with suppress(OSError):
                client.sendall(bytes([code]))


def _is_client_waiting(client: socket.socket) -> bool:
    """Return whether the client is still connected and waits for the exit code. It sends nothing more."""
    try:
        return client.recv(1, socket.MSG_DONTWAIT | socket.MSG_PEEK) != b""
    except BlockingIOError:
        return True
    except OSError:
        return False
