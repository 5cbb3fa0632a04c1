"""What was done in earlier runs of the same job, so that a run continues with what is missing.

A piece is known by its command. As in a makefile, it is done if its results exist and the files that it was made of have not
changed. Each piece adds a line to a file in the user's cache when its results are complete.

Where a piece has made no files, its output is its result. That is kept until the whole job is done.
"""

from __future__ import annotations

import hashlib
import json
import os
import threading
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, replace
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import write_atomically

FileStats = Mapping[str, tuple[int, int]]
"""Size and time of files, by their paths."""


@frozen_dataclass
class FinishedPiece:
    """The record of one piece that has succeeded."""

    command: str
    inputs: str
    """The digest of the input files when the piece ended, from `fingerprint_inputs`. It is empty after --again."""
    words: tuple[str, ...]
    """The files and directories that the command names."""
    results: tuple[str, ...]
    output: str = ""


class Record:
    """The record of one job's finished pieces. `directory` has the records of all jobs."""

    def __init__(self, directory: Path, working_dir: str, template: Sequence[str]) -> None:
        name = hashlib.sha256(os.fsencode("\0".join([working_dir, *template]))).hexdigest()[:24]
        self._file = directory / f"{name}.jsonl"
        self._lock = threading.Lock()
        self._finished = {piece.command: piece for piece in self._read_pieces()}
        self._result_paths = {path for piece in self._finished.values() for path in piece.results}

    def find_finished(self, command: str) -> FinishedPiece | None:
        """Return the record of this command if its results still exist and its inputs are unchanged, else None."""
        piece = self._finished.get(command)
        if (
            piece is None
            or not all(map(os.path.exists, piece.results))
            or self.fingerprint_inputs(piece.words) != piece.inputs
        ):
            return None
        return piece

    def results_of(self, command: str) -> Sequence[str]:
        """Return the files that this command has created in an earlier run, without the inputs that it changed."""
        piece = self._finished.get(command)
        return () if piece is None else [path for path in piece.results if path not in piece.words]

    def walk_inputs(self, path: Path) -> Iterator[Path]:
        """Yield the path and, for a directory, all that is in it, except the results of this job."""
        yield path
        if path.is_dir():
            for directory, folders, names in os.walk(path):
                yield from (
                    file for name in (*folders, *names) if str(file := Path(directory, name)) not in self._result_paths
                )

    def fingerprint_inputs(self, paths: Iterable[str], pending_results: FileStats | None = None) -> str:
        """Return a digest of the sizes and times of the files at and below these paths, which changes when a file does.

        `pending_results` are results that are about to be moved into place.
        """
        stats = dict[str, tuple[int, int]]()
        pending_results = pending_results or {}
        for path in paths:
            for file in self.walk_inputs(Path(path)):
                with suppress(OSError):
                    if file.is_file() and str(file) not in pending_results:
                        stats[str(file)] = file.stat().st_size, file.stat().st_mtime_ns
            if path in pending_results:
                stats[path] = pending_results[path]
        return hashlib.sha256(repr(sorted(stats.items())).encode(errors="surrogateescape")).hexdigest()[:24]

    def add(self, piece: FinishedPiece) -> None:
        """Append a finished piece to the record, in memory and in its file."""
        line = json.dumps(asdict(piece)).encode() + b"\n"
        with self._lock:
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with self._file.open("ab") as file:
                os.fchmod(file.fileno(), 0o600)
                file.write(line)
            self._finished[piece.command] = piece
            self._result_paths.update(piece.results)

    def forget_outputs(self) -> None:
        """Drop the pieces that made no files from the record's file, so that they run again. This is for a job that is all
        done."""
        pieces_with_files = [piece for piece in self._finished.values() if piece.results]
        with suppress(OSError):
            if pieces_with_files:
                lines = b"".join(json.dumps(asdict(piece)).encode() + b"\n" for piece in pieces_with_files)
                write_atomically(self._file, lines, 0o600)
            else:
                self._file.unlink(missing_ok=True)

    def mark_all_outdated(self) -> None:
        """Make all pieces run again. The names of their results stay in the record, so that none is sent as an input."""
        self._file.unlink(missing_ok=True)
        for piece in list(self._finished.values()):
            self.add(replace(piece, inputs="", output=""))

    def _read_pieces(self) -> Iterator[FinishedPiece]:
        """Yield the finished pieces in the record's file. A missing file and damaged lines are ignored."""
        with suppress(OSError):
            for line in self._file.read_bytes().splitlines():
                with suppress(ValueError, TypeError, LookupError):  # the last line may be incomplete
                    fields = json.loads(line)
                    yield FinishedPiece(
                        fields["command"],
                        fields["inputs"],
                        tuple(fields["words"]),
                        tuple(fields["results"]),
                        fields["output"],
                    )
