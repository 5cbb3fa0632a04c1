"""Runs the pieces that GNU parallel asks for, each on the node that has time for it."""

from __future__ import annotations

import os
import shutil
import threading
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from picluster.core.frozen import frozen_dataclass
from picluster.jobs.file_names import find_file_arguments, local_path, name_in_folder
from picluster.jobs.remote.runner import write_all
from picluster.jobs.system.connection import Attempt, LostError, Results, UnreadableInputError
from picluster.jobs.system.finished_pieces import FinishedPiece, Record
from picluster.jobs.system.node_pool import Member, NodePool, NoNodeError

FAILED_EXIT_CODE = 125
"""The exit code of a piece that could not run anywhere."""
TIMEOUT_EXIT_CODE = 124
"""The exit code of a piece that took too long, as with timeout(1)."""
POLL_INTERVAL_S = 0.25


@frozen_dataclass
class Piece:
    """One command that GNU parallel wants to have run. Its output goes to the descriptors; `wanted` tells whether parallel
    still waits for it."""

    number: int
    command: str
    output: int
    errors: int
    wanted: Callable[[], bool]


@frozen_dataclass
class PieceFailure:
    command: str
    node: str
    reason: str


@dataclass(slots=True)
class Runs:
    """All pieces of one run. `also` are files and directories that every piece needs."""

    nodes: NodePool
    record: Record
    here: str
    """The job's working directory on this machine."""
    also: Sequence[str] = ()
    timeout_s: float | None = None
    verbose: bool = False
    """Whether the standard error of successful commands is shown, too."""
    done: int = 0
    earlier: int = 0
    """The number of done pieces that an earlier run has finished."""
    lost: int = 0
    """How often a piece began again, because its node was lost."""
    failed: dict[int, PieceFailure] = field(default_factory=dict)
    overwritten: list[str] = field(default_factory=list)
    """Files that more than one piece wrote."""
    _made: dict[str, int] = field(default_factory=dict)
    """The number of the piece that made each result file, by path."""
    _lock: threading.Lock = field(default_factory=threading.Lock)

    @property
    def staging(self) -> Path:
        """The hidden directory in which results wait until they are complete."""
        return Path(self.here, f".picluster-spread-{os.getpid()}")

    def run(self, piece: Piece) -> int:
        """Run the piece on a node, count its outcome, and return its exit code for GNU parallel. The outcome replaces an
        earlier failure of the piece; a piece that `--halt` has ended does not count as failed.

        If an earlier run has finished the piece, only its recorded output is printed again.
        """
        finished = self.record.find_finished(piece.command)
        if finished is not None:
            write_all(piece.output, finished.output.encode(errors="surrogateescape"))
            with self._lock:
                self.done += 1
                self.earlier += 1
                self._made.update(dict.fromkeys(finished.results, piece.number))
            return 0
        code, failure = self._run_on_any_node(piece)
        with self._lock:
            self.failed.pop(piece.number, None)
            if failure is None:
                self.done += 1
            elif piece.wanted():  # else `--halt` has ended it
                self.failed[piece.number] = failure
        return code

    def clean_up(self) -> None:
        shutil.rmtree(self.staging, ignore_errors=True)

    def _run_on_any_node(self, piece: Piece) -> tuple[int, PieceFailure | None]:
        """Run the piece, and again on another node whenever one is lost or unable. Return the exit code, and the failure or
        None. This waits for a free slot, forwards the output, and puts a successful piece's files into place."""
        input_names = list(dict.fromkeys(self._find_input_names(piece.command)))
        try:
            files = [(name, path) for input_name in input_names for name, path in self._expand_input(input_name)]
        except OSError as error:
            return FAILED_EXIT_CODE, PieceFailure(piece.command, "", f"cannot read {error.filename}: {error.strerror}")
        problems_by_node: dict[str, str] = {}
        earlier_failure = self.failed.get(piece.number)
        while piece.wanted():
            try:
                label = next((name for name, path in files if path.is_file()), piece.command)
                avoided_nodes = () if earlier_failure is None else (earlier_failure.node,)
                member = self.nodes.acquire_slot(piece.number, label, not_on=problems_by_node, rather_not_on=avoided_nodes)
            except NoNodeError as error:
                problems = "; ".join(f"{name}: {reason}" for name, reason in problems_by_node.items())
                return FAILED_EXIT_CODE, PieceFailure(
                    piece.command, next(iter(problems_by_node), ""), problems or str(error)
                )
            attempt = Attempt(Results(self.staging / str(piece.number), self.here, [name for name, _ in files]))
            run_s = None
            try:
                run_s = self._run_on_node(piece, member, attempt, files)
                if attempt.end is None:
                    self.lost += piece.wanted()
                elif attempt.end.problem:
                    problems_by_node[member.name] = attempt.end.problem
                else:
                    return self._collect_results(piece, member, attempt, input_names)
            except UnreadableInputError as error:
                return FAILED_EXIT_CODE, PieceFailure(piece.command, "", str(error))
            finally:
                attempt.results.discard()
                self.nodes.release_slot(member, piece.number, run_s)
        return FAILED_EXIT_CODE, PieceFailure(piece.command, "", "cancelled")

    def _run_on_node(
        self, piece: Piece, member: Member, attempt: Attempt, files: Sequence[tuple[str, Path]]
    ) -> float | None:
        """Send `files` (name in the piece's folder, local path) to this node, run the piece there, and wait. `attempt`
        receives the outcome. Return the run time if the command has succeeded; None if it failed, the node was lost, or the
        piece is no longer wanted, which cancels it."""
        connection = member.connection
        if connection is None:
            return None
        try:
            number = connection.start_piece(attempt, piece.command, piece.number, self.timeout_s, files)
        except LostError:
            return None
        while not attempt.ended.wait(POLL_INTERVAL_S):
            if not piece.wanted():
                connection.cancel(number)
                return None
        end = attempt.end
        return end.run_s if end is not None and not (end.problem or end.code or end.late) else None

    def _collect_results(
        self, piece: Piece, member: Member, attempt: Attempt, input_names: Sequence[str]
    ) -> tuple[int, PieceFailure | None]:
        """Forward the piece's output and, if it has succeeded, record it and move its files into place. `input_names` are
        its input files, whose fingerprint is recorded so that a later run can skip it. Results that another piece has made
        too are added to `overwritten`.

        Return the exit code, and the failure or None.
        """
        end = attempt.end
        assert end is not None
        code = TIMEOUT_EXIT_CODE if end.late else end.code
        _copy_to_descriptor(attempt.output, piece.output)
        if code or self.verbose:
            _copy_to_descriptor(attempt.errors, piece.errors)
        if code:
            attempt.errors.seek(0)
            last_error_line = attempt.errors.read().decode(errors="replace").strip().rpartition("\n")[2]
            reason = f"more than {self.timeout_s:g} s" if end.late else f"exit code {code}"
            return code, PieceFailure(piece.command, member.name, f"{reason}{last_error_line and ': '}{last_error_line}")
        results = attempt.results
        result_stats = results.finish_receiving()
        if results.problem:
            return FAILED_EXIT_CODE, PieceFailure(piece.command, member.name, results.problem)
        attempt.output.seek(0)
        output = "" if result_stats else attempt.output.read().decode(errors="surrogateescape")
        paths = [path for input_name in input_names if (path := local_path(input_name, self.here))]
        done = FinishedPiece(
            piece.command, self.record.fingerprint_inputs(paths, result_stats), tuple(paths), tuple(result_stats), output
        )
        try:
            self.record.add(done)
            results.move_into_place()
        except OSError as error:
            return FAILED_EXIT_CODE, PieceFailure(piece.command, member.name, f"cannot write results here: {error}")
        with self._lock:
            self.overwritten += [path for path in result_stats if self._made.get(path, piece.number) != piece.number]
            self._made.update(dict.fromkeys(result_stats, piece.number))
        return 0, None

    def _find_input_names(self, command: str) -> Iterator[str]:
        """Yield the files and directories that a piece needs, by their names in its folder: the base files and the command's
        arguments that exist here. The command's own earlier results are left out, unless they are base files."""
        earlier_results = {name_in_folder(path, self.here) for path in self.record.results_of(command)}
        for argument in (*self.also, *find_file_arguments(command)):
            path = local_path(argument, self.here)
            if path is not None and os.path.exists(path):  # noqa: PTH110  names too long for a file are none
                name = name_in_folder(path, self.here)
                if name not in earlier_results or name in self.also:
                    yield name

    def _expand_input(self, input_name: str) -> Iterator[tuple[str, Path]]:
        """Yield the name on the node and the local path of an input, and of each file and directory below it. `input_name`
        is its name in the folder of a piece, and must not lead out of it."""
        path = local_path(input_name, self.here)
        assert path is not None
        for file in self.record.walk_inputs(Path(path)):
            if file.is_dir() or file.is_file():
                yield name_in_folder(str(file), self.here), file


def _copy_to_descriptor(file: IO[bytes], descriptor: int) -> None:
    file.seek(0)
    while data := file.read(1 << 20):
        write_all(descriptor, data)
