"""The files that a piece has made. All are received completely before any is moved into place on this machine."""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO

from picluster.jobs.file_names import local_path, may_be_written
from picluster.jobs.remote.runner import decode_file_header, write_all


class Results:
    """The result files of one piece. They wait in `staging`, a directory for them alone that is created when needed.
    `inputs` are the names of the files that were sent."""

    def __init__(self, staging: Path, working_dir: str, inputs: Sequence[str]) -> None:
        self._staging = staging
        self._working_dir = working_dir
        self._inputs = inputs
        self._files: list[tuple[Path, Path]] = []
        self._file: IO[bytes] | None = None
        self.problem = ""
        """The reason why the files cannot be kept, such as a full disk on this machine."""

    def receive_chunk(self, data: bytes, *, begins: bool) -> None:
        """Begin a result file from its header if `begins`, else append data to it. An error is stored in `problem`, and all
        later chunks are ignored."""
        if self.problem:
            return
        try:
            if begins:
                self._begin_file(*decode_file_header(data))
            elif self._file is not None:
                write_all(self._file.fileno(), data)
        except OSError as error:
            self.problem = f"cannot write results here: {error.strerror}"

    def finish_receiving(self) -> Mapping[str, tuple[int, int]]:
        """Close the last file, and return the size and time of each result by its final local path."""
        self._close_file()
        return {
            str(path): (status.st_size, status.st_mtime_ns) for staged, path in self._files for status in [staged.stat()]
        }

    def move_into_place(self) -> None:
        """Move all staged files to their final paths, replacing any files there, and remove the staging directory. Raises
        OSError."""
        for staged, path in self._files:
            path.parent.mkdir(parents=True, exist_ok=True)
            try:
                staged.replace(path)
            except OSError:  # another file system
                temporary_copy = path.with_name(f".{self._staging.name}.{path.name}")
                shutil.copy2(staged, temporary_copy)
                temporary_copy.replace(path)
        self.discard()

    def discard(self) -> None:
        self._close_file()
        shutil.rmtree(self._staging, ignore_errors=True)

    def _begin_file(self, mode: int, name: str) -> None:
        """Open a staging file for the next result, or set `problem` if the node may not write to that name."""
        self._close_file()
        path = local_path(name, self._working_dir) if may_be_written(name, self._inputs) else None
        if path is None:
            self.problem = f"the node returned a file outside of the job's directories: {name}"
            return
        self._staging.mkdir(parents=True, exist_ok=True)
        staged = self._staging / str(len(self._files))
        self._file = staged.open("wb", buffering=0)
        os.fchmod(self._file.fileno(), stat.S_IMODE(mode) | 0o600)
        self._files.append((staged, Path(path)))

    def _close_file(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None
