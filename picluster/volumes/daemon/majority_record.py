"""Reads and writes the record of a volume at a majority of the voters (`picluster.volumes.rules.record`)."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping

from picluster.core.model.containers import Volume
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.messages import ReadRecord, Recorded, WriteRecord
from picluster.volumes.rules.record import Record, Writer, is_majority, newest

__all__ = ["MajorityRecord"]


class MajorityRecord:
    """Of all volumes of a node."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node

    def read(self, volume: Volume) -> Record:
        """Returns as soon as enough voters have answered. Raises VolumeWaitsError."""
        voters = self._node.voters()
        answers = self._answers(ReadRecord(volume.name), lambda so_far: _suffices(so_far, voters, volume))
        return newest(answers, voters, volume.nodes)

    def write(self, volume: Volume, writer: Writer, current: tuple[str, ...]) -> bool:
        """Have a majority of the voters record, while the lease lasts, whose copy is current; False where they have done it
        already. Raises VolumeError where that fails."""
        record = writer.next(current)
        if record is None:
            return False
        voters = self._node.voters()
        request = WriteRecord(volume.name, record)

        def agreed(answers: Mapping[str, Record]) -> bool:
            return is_majority(sum(answer == record for answer in answers.values()), voters)

        if not agreed(self._answers(request, agreed)):
            raise VolumeError("no majority of the voters has recorded whose copy is current")
        if self._node.lease_ns(volume.name) <= self._node.now_ns():
            raise VolumeError("the lease of the address has ended")
        writer.confirmed(record)
        return True

    def refresh(self, volume: Volume, writer: Writer) -> None:
        """Have the record written again if a voter has missed it: the next opening may depend on it. Returns at once, since
        a voter that has just lost its power keeps everybody waiting."""

        def compare() -> None:
            if writer.is_unknown_to(self._answers(ReadRecord(volume.name), lambda _answers: False)):
                writer.repeat()

        threading.Thread(target=compare, daemon=True).start()

    def answer(self, request: ReadRecord | WriteRecord) -> Recorded:
        """As one of the voters. Raises OSError."""
        if isinstance(request, WriteRecord):
            self._node.records.write(request.volume, request.record)
        return Recorded(self._node.records.read(request.volume))

    def _answers(
        self, request: ReadRecord | WriteRecord, enough: Callable[[Mapping[str, Record]], bool]
    ) -> dict[str, Record]:
        """Ask all voters at once, and return when the answers are enough, or no more can come."""
        voters, change = self._node.voters(), threading.Condition()
        answers: dict[str, Record] = {}
        failed: list[str] = []

        def ask(voter: str) -> None:
            try:
                answer = self._asked(voter, request)
            except (VolumeError, OSError):  # it is silent, or its disk is full
                answer = None
            with change:
                if answer is None:
                    failed.append(voter)
                else:
                    answers[voter] = answer
                change.notify()

        for voter in voters:
            threading.Thread(target=ask, args=(voter,), daemon=True).start()
        with change:
            change.wait_for(lambda: len(answers) + len(failed) == len(voters) or enough(answers))
            return dict(answers)

    def _asked(self, voter: str, request: ReadRecord | WriteRecord) -> Record:
        return (self.answer(request) if voter == self._node.name else self._node.call(voter, request)).record


def _suffices(answers: Mapping[str, Record], voters: tuple[str, ...], volume: Volume) -> bool:
    try:
        newest(answers, voters, volume.nodes)
    except VolumeWaitsError:
        return False
    return True
