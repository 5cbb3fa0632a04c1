"""The lists of the files that services read when they start. Two small programs record and read them, so that the replicator
keeps none of that in its memory."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from queue import SimpleQueue

from picluster.core.model.services import slice_of
from picluster.core.portable.atomic import write_atomically
from picluster.core.portable.processes import Process, start


class StartListFiles:
    """One file for each service. They are not synced, since a lost one only makes a start slower."""

    def __init__(
        self, directory: Path, volumes: Mapping[str, str], copies_of: Callable[[str], Iterable[Path]] = lambda _service: ()
    ) -> None:
        """Keep the lists in `directory`. `copies_of` returns the snapshots with a service's data, and may raise OSError."""
        self._directory = directory
        self._copies_of = copies_of
        self._recorder = _SharedRecorder()
        self.volumes = volumes

    def record(self, service: str) -> bytes:
        """Record which files a service opens during a start that begins now, and return the list when that is over."""
        return self._recorder.record(slice_of(service))

    def load(self, service: str) -> bytes:
        """Return the stored list of the files that a service reads at its start; empty if there is none."""
        file = self._directory / service
        return file.read_bytes() if file.exists() else b""

    def save(self, service: str, content: bytes) -> None:
        """Replace the stored list of the files that a service reads at its start."""
        self._directory.mkdir(exist_ok=True)
        write_atomically(self._directory / service, content, draft=self._directory / f".{service}")

    def read_ahead(self, services: Collection[str]) -> None:
        """Read the start files and the newest data of these services into the page cache."""
        paths = (path for service in services for path in (self._directory / service, *self._copies_of(service)))
        if existing_paths := [str(path) for path in dict.fromkeys(paths) if path.exists()]:
            with _start_script("read_ahead.py", *existing_paths) as process:
                _await_script(process)


class _SharedRecorder:
    """Runs one `start_recorder` for as long as any start is being recorded."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._input = -1
        self._waiting: dict[str, SimpleQueue[bytes | OSError]] = {}
        """Where each slice's list is to be put. The program runs exactly while this is not empty."""

    def record(self, slice_name: str) -> bytes:
        """Return the list of a start when that is over. Only one call per slice may wait. Raises OSError."""
        answers: SimpleQueue[bytes | OSError] = SimpleQueue()
        with self._lock:
            if not self._waiting:
                process = _start_script("start_recorder.py")
                assert process.stdin is not None
                self._input = process.stdin.fileno()
                threading.Thread(target=self._deliver_lists, args=(process,), daemon=True).start()
            self._waiting[slice_name] = answers
            with suppress(BrokenPipeError):  # it has ended, and the answer says why
                os.write(self._input, f"{slice_name}\n".encode())
        if isinstance(answer := answers.get(), OSError):
            raise answer
        return answer

    def _deliver_lists(self, process: Process) -> None:
        """Pass each list to its caller, and end the program after the last. If it ends early, all callers are told."""
        assert process.stdout is not None
        with process:
            for line in process.stdout:
                slice_name, length = line.decode().split()
                if len(content := process.stdout.read(int(length))) < int(length):
                    break
                with self._lock:
                    self._waiting.pop(slice_name).put(content)
                    if not self._waiting:
                        return
            with self._lock:
                outcome: bytes | OSError = b""
                try:
                    _await_script(process)
                except OSError as error:
                    outcome = error
                while self._waiting:
                    self._waiting.popitem()[1].put(outcome)


def _start_script(program: str, *arguments: str) -> Process:
    """Start the Python script of this folder with this file name. Raises OSError."""
    return start([sys.executable, "-IS", str(Path(__file__).with_name(program)), *arguments], fed=True)


def _await_script(process: Process) -> None:
    """Raise OSError if the script fails. One that a signal has ended does not count as failed."""
    errors = process.communicate()[1]
    if process.returncode > 0:
        raise OSError(errors.decode(errors="replace").strip().rpartition("\n")[2])
