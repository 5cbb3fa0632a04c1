"""Reads and writes the record of a volume at a majority of the voters (`picluster.volumes.rules.record`)."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Mapping

from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.failover.configuration_step import supersedes
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.messages import ReadRecord, Recorded, WriteRecord
from picluster.volumes.rules.record import Record, RecordWriter, choose_newest_record, epoch_of, first_turn, is_settled

NO_MAJORITY = "waits for a majority of the voters to record whose copy is current"


def new_identity() -> str:
    """Return a random ID for the data of a volume that begins."""
    return os.urandom(6).hex()


class MajorityRecord:
    """Reads and writes the records of all volumes on behalf of one node."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._differing_answers: dict[str, Mapping[str, Record]] = {}
        """The answers of the last comparison that found a difference, by volume. A write hears only the quickest voters."""
        self.takeovers_ns: dict[str, int] = {}
        """When this node last began a turn after that of another node, by volume."""

    def read(self, volume: Volume) -> Record:
        """Return the volume's newest record, as soon as enough voters have answered. Raises VolumeWaitsError."""
        return self._read_with_answers(volume)[0]

    def read_to_open(self, volume: Volume) -> Record:
        """Return the volume's newest record, and make sure that a majority has its turn, so that the next turn may follow.
        Raises VolumeWaitsError."""
        voters = self._node.voters()
        (record, answers) = self._read_with_answers(volume)

        def has_majority_reached_turn(answers_so_far: Mapping[str, Record]) -> bool:
            return is_settled(record.turn, answers_so_far, voters)

        if not has_majority_reached_turn(answers):
            self._check_lease(volume)
            if not has_majority_reached_turn(self._ask_voters(WriteRecord(volume.name, record), has_majority_reached_turn)):
                raise VolumeWaitsError(NO_MAJORITY)
        return record

    def begin(self, volume: Volume, before: Record, least_turn: int = 0) -> RecordWriter:
        """Record a new turn of this node at the voters, and return its writer. The turn begins with the content of the
        record `before`, which `read_to_open` has returned. Raises VolumeWaitsError.

        The new turn is higher than that of `before`, and than `least_turn`, the turn of this node's own data.
        """
        epoch = self._node.epoch()
        turn = max(before.turn, least_turn, first_turn(epoch)) + 1
        identity = before.identity or new_identity()
        if supersedes(epoch_of(turn), epoch):
            raise VolumeWaitsError(f"waits for the post-recovery inventory (epoch {epoch_of(turn)}). Run picluster up")
        writer = RecordWriter(self._node.name, turn, before.current, identity, before.floor)
        self.write(volume, writer, before.current)
        if before.writer not in ("", self._node.name):
            self.takeovers_ns[volume.name] = self._node.now_ns()
        return writer

    def claim_new(self, volume: Volume) -> None:
        """Record that this node begins a volume of which no voter has a record. Raises VolumeWaitsError.

        The record of any opening outranks a claim, so one that arrives late cannot give the volume a second beginning.
        """
        name = self._node.name
        voters = self._node.voters()
        claim = Record(1, 0, name, (name,))
        self._check_lease(volume)
        self._ask_voters(WriteRecord(volume.name, claim), lambda answers: is_settled(claim.turn, answers, voters))

    def write(self, volume: Volume, writer: RecordWriter, current: tuple[str, ...], floor: str = "") -> bool:
        """Have a majority of the voters record, while the lease lasts, whose copy is current. Return False if they have done
        so already. Raises VolumeWaitsError if that fails.

        `floor` names a snapshot that every current copy has reached; if it is empty, the earlier one stays. A success is
        noted in `writer`. If they or the new ones show a stray record, the write is repeated in a higher turn.
        """
        record = writer.prepare_record(current, floor)
        if record is None:
            return False
        voters = self._node.voters()

        def has_majority_stored_record(answers: Mapping[str, Record]) -> bool:
            return is_majority([voter for voter, answer in answers.items() if answer == record], voters)

        self._check_lease(volume)
        answers = self._ask_voters(WriteRecord(volume.name, record), has_majority_stored_record)
        self._check_lease(volume)
        if stray := writer.overtake({**self._differing_answers.pop(volume.name, {}), **answers}):
            self._node.log(f"{volume.name}: warning: {stray.writer} abandoned turn {stray.turn}; starting a new one")
            return self.write(volume, writer, current, floor)
        if not has_majority_stored_record(answers):
            raise VolumeWaitsError(NO_MAJORITY)
        writer.mark_confirmed(record)
        return True

    def refresh(self, volume: Volume, writer: RecordWriter) -> None:
        """Check in the background whether a voter has missed the record, and if so have it written again.

        The next opening may depend on that. This returns at once, since a voter that has just lost its power keeps everybody
        waiting.
        """
        threading.Thread(target=self.compare, args=(volume, writer), daemon=True).start()

    def compare(self, volume: Volume, writer: RecordWriter) -> None:
        """Read the record from all voters, and make the writer repeat its latest one if any of them differs."""
        answers = self._ask_voters(ReadRecord(volume.name), lambda _answers: False)
        if writer.is_unknown_to(answers):
            self._differing_answers[volume.name] = answers
            writer.repeat()

    def answer(self, request: ReadRecord | WriteRecord) -> Recorded:
        """Answer a request as a voter: store the record of a write, and return the record that is stored. Raises
        OSError."""
        if isinstance(request, WriteRecord):
            self._node.records.write(request.volume, request.record)
        return Recorded(self._node.records.read(request.volume))

    def _read_with_answers(self, volume: Volume) -> tuple[Record, dict[str, Record]]:
        """Return the volume's newest record, and the record of each voter that has answered. Raises VolumeWaitsError."""
        voters = self._node.voters()
        answers = self._ask_voters(
            ReadRecord(volume.name), lambda answers_so_far: _has_enough_answers(answers_so_far, voters, volume)
        )
        return choose_newest_record(answers, voters, volume.nodes), answers

    def _check_lease(self, volume: Volume) -> None:
        """Raise VolumeWaitsError unless this node has the lease of the volume's address."""
        if self._node.lease_ns(volume.name) <= self._node.now_ns():
            raise VolumeWaitsError("waits for the lease of its address")

    def _ask_voters(
        self, request: ReadRecord | WriteRecord, is_enough: Callable[[Mapping[str, Record]], bool]
    ) -> dict[str, Record]:
        """Ask all voters at once, and return their records by name as soon as these are enough, or no more can come.

        Voters that fail are left out.
        """
        voters = self._node.voters()
        answered = threading.Condition()
        answers: dict[str, Record] = {}
        failed_voters: list[str] = []

        def collect_answer(voter: str) -> None:
            try:
                answer = self._ask_voter(voter, request)
            except (VolumeError, OSError):  # it is silent, or its disk is full
                answer = None
            with answered:
                if answer is None:
                    failed_voters.append(voter)
                else:
                    answers[voter] = answer
                answered.notify()

        for voter in voters:
            threading.Thread(target=collect_answer, args=(voter,), daemon=True).start()
        with answered:
            answered.wait_for(lambda: len(answers) + len(failed_voters) == len(voters) or is_enough(answers))
            return dict(answers)

    def _ask_voter(self, voter: str, request: ReadRecord | WriteRecord) -> Record:
        """Send the request to one voter, which may be this node, and return its record."""
        return (self.answer(request) if voter == self._node.name else self._node.call(voter, request)).record


def _has_enough_answers(answers: Mapping[str, Record], voters: tuple[str, ...], volume: Volume) -> bool:
    """Return whether these answers of the voters determine the volume's valid record."""
    try:
        choose_newest_record(answers, voters, volume.nodes)
    except VolumeWaitsError:
        return False
    return True
