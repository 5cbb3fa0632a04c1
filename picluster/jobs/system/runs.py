"""Runs the pieces that GNU parallel asks for, each on the node that has time for it."""

from __future__ import annotations

import os
import shutil
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from picluster.jobs.file_names import local_path, name_in_folder, named_files
from picluster.jobs.remote.runner import write_all
from picluster.jobs.system.connection import Attempt, LostError
from picluster.jobs.system.nodes import Member, NobodyError, Nodes
from picluster.jobs.system.record import Done, Record
from picluster.jobs.system.results import Results

FAILED = 125
"""The exit code of a piece that could not run anywhere."""
LATE = 124
"""As timeout(1) has it."""
LOOK_S = 0.25


@dataclass(frozen=True, slots=True)
class Piece:
    """What GNU parallel wants to have run. Its output goes to the descriptors; `wanted` tells whether it still waits."""

    number: int
    command: str
    output: int
    errors: int
    wanted: Callable[[], bool]


@dataclass(frozen=True, slots=True)
class Failed:
    command: str
    node: str
    reason: str


@dataclass(slots=True)
class Runs:
    """All pieces of one run. `also` are files and directories that every piece needs."""

    nodes: Nodes
    record: Record
    here: str
    also: Sequence[str] = ()
    timeout_s: float | None = None
    verbose: bool = False
    """Whether the standard error of successful commands is shown, too."""
    done: int = 0
    earlier: int = 0
    """Of these, how many were done in an earlier run."""
    lost: int = 0
    """How often a piece began again, because its node was lost."""
    failed: dict[int, Failed] = field(default_factory=dict)
    overwritten: list[str] = field(default_factory=list)
    """Files that more than one piece has made."""
    _made: dict[str, int] = field(default_factory=dict)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def staging(self) -> Path:
        return Path(self.here, f".picluster-spread-{os.getpid()}")

    def run(self, piece: Piece) -> int:
        """The exit code for GNU parallel."""
        before = self.record.find(piece.command)
        if before is not None:
            write_all(piece.output, before.output.encode(errors="surrogateescape"))
            with self._lock:
                self.done += 1
                self.earlier += 1
                self._made.update(dict.fromkeys(before.results, piece.number))
            return 0
        code, failure = self._run(piece)
        with self._lock:
            self.failed.pop(piece.number, None)
            if failure is None:
                self.done += 1
            elif piece.wanted():  # else `--halt` has ended it
                self.failed[piece.number] = failure
        return code

    def clean_up(self) -> None:
        shutil.rmtree(self.staging, ignore_errors=True)

    def _run(self, piece: Piece) -> tuple[int, Failed | None]:
        words = list(dict.fromkeys(self._words(piece.command)))
        files = [(name, path) for word in words for name, path in self._below(word)]
        unable: dict[str, str] = {}
        earlier = self.failed.get(piece.number)
        while piece.wanted():
            try:
                label = next((name for name, path in files if path.is_file()), piece.command)
                rather_not = () if earlier is None else (earlier.node,)
                member = self.nodes.take(piece.number, label, not_on=unable, rather_not_on=rather_not)
            except NobodyError as error:
                why = "; ".join(f"{name}: {reason}" for name, reason in unable.items())
                return FAILED, Failed(piece.command, next(iter(unable), ""), why or str(error))
            attempt = Attempt(Results(self.staging / str(piece.number), self.here, [name for name, _ in files]))
            run_s = None
            try:
                run_s = self._attempt(piece, member, attempt, files)
                if attempt.end is None:
                    self.lost += piece.wanted()
                elif attempt.end.problem:
                    unable[member.name] = attempt.end.problem
                else:
                    return self._conclude(piece, member, attempt, words)
            finally:
                attempt.results.discard()
                self.nodes.give(member, piece.number, run_s)
        return FAILED, Failed(piece.command, "", "cancelled")

    def _attempt(self, piece: Piece, member: Member, attempt: Attempt, files: Sequence[tuple[str, Path]]) -> float | None:
        """Run it on this node; returns the run time of a command that has succeeded."""
        connection = member.connection
        if connection is None:
            return None
        try:
            number = connection.run(attempt, piece.command, piece.number, self.timeout_s, files)
        except LostError:
            return None
        while not attempt.ended.wait(LOOK_S):
            if not piece.wanted():
                connection.cancel(number)
                return None
        end = attempt.end
        return end.run_s if end is not None and not (end.problem or end.code or end.late) else None

    def _conclude(self, piece: Piece, member: Member, attempt: Attempt, words: Sequence[str]) -> tuple[int, Failed | None]:
        """Hand on its output, and move its files into place."""
        end = attempt.end
        assert end is not None
        code = LATE if end.late else end.code
        _copy(attempt.output, piece.output)
        if code or self.verbose:
            _copy(attempt.errors, piece.errors)
        if code:
            attempt.errors.seek(0)
            last = attempt.errors.read().decode(errors="replace").strip().rpartition("\n")[2]
            why = f"more than {self.timeout_s:g} s" if end.late else f"exit code {code}"
            return code, Failed(piece.command, member.name, f"{why}{last and ': '}{last}")
        results = attempt.results
        made = results.whole()
        if results.problem:
            return FAILED, Failed(piece.command, member.name, results.problem)
        attempt.output.seek(0)
        output = "" if made else attempt.output.read().decode(errors="surrogateescape")
        paths = [path for word in words if (path := local_path(word, self.here))]
        done = Done(piece.command, self.record.state_of(paths, made), tuple(paths), tuple(made), output)
        try:
            self.record.add(done)
            results.move()
        except OSError as error:
            return FAILED, Failed(piece.command, member.name, f"cannot write results here: {error}")
        with self._lock:
            self.overwritten += [path for path in made if self._made.get(path, piece.number) != piece.number]
            self._made.update(dict.fromkeys(made, piece.number))
        return 0, None

    def _words(self, command: str) -> Iterator[str]:
        """The files and directories that a piece needs, by their names in its folder."""
        made = {name_in_folder(path, self.here) for path in self.record.results_of(command)}
        for word in (*self.also, *named_files(command)):
            path = local_path(word, self.here)
            if path is not None and os.path.exists(path):  # noqa: PTH110  names too long for a file are none
                name = name_in_folder(path, self.here)
                if name not in made or name in self.also:
                    yield name

    def _below(self, word: str) -> Iterator[tuple[str, Path]]:
        path = local_path(word, self.here)
        assert path is not None
        for file in self.record.files_below(Path(path)):
            if file.is_dir() or file.is_file():
                yield name_in_folder(str(file), self.here), file


def _copy(kept: IO[bytes], descriptor: int) -> None:
    kept.seek(0)
    while data := kept.read(1 << 20):
        write_all(descriptor, data)
