"""The order of the steps by which a group of apps moves in from Docker, or back to it.

Two rules keep an app from running on both sides. The Pis get a mark that admits it only while Docker's containers are
stopped and cannot restart. Docker starts it only after the Pis have stored a mark that forbids it, and have stopped it.

The mark also tells the next run what a killed one has left. If the new side has never started, that run undoes the move.
Otherwise it finishes it, since clients may have written to the new side for days.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Protocol

from picluster.core.app_marks import Place
from picluster.errors import PiclusterError, UnfinishedMoveError


class Pis(Protocol):
    """The group's apps in the cluster. Here and below, every method may raise PiclusterError."""

    def read_place(self) -> Place | None: ...

    def mark(self, place: Place) -> None:
        """Return when the mark outlasts a power cut. After an error it may count all the same."""

    def await_stop(self) -> None: ...

    def await_answer(self) -> Sequence[str]:
        """Return what does not run in the end."""

    def remove_origins(self) -> None:
        """Delete `from` in the owner's inventory."""


class Docker(Protocol):
    """The group's containers on the machine with Docker."""

    def stop(self) -> None:
        """Note how they run, stop them, and keep Docker from starting them again."""

    def check_stopped(self) -> None: ...

    def has_note(self) -> bool: ...

    def undo_stop(self) -> None:
        """Let them run as the note says."""

    def delete_note(self) -> None: ...


class Proxy(Protocol):
    """The old machine's proxy. Both steps can be repeated."""

    def retire(self) -> object: ...

    def bring_back(self) -> object: ...


class IncomingData(Protocol):
    def copy_while_running(self) -> None: ...

    def copy_rest(self) -> None: ...


class Delivery(Protocol):
    """What an export brings to the machine with Docker."""

    def create_containers(self) -> None: ...

    def copy_data(self) -> None: ...

    def start(self) -> None: ...

    def list_failures(self) -> Sequence[str]: ...

    def take_data_back(self) -> None: ...


class Proof(Protocol):
    def observe_before(self) -> Sequence[str]:
        """Return what cannot be compared."""

    def observe_after(self) -> Sequence[str]:
        """Return the differences."""


class Owner(Protocol):
    def accepts(self, findings: Sequence[str], *, has_moved: bool) -> bool: ...

    def agrees_to_go_back(self, failures: Sequence[str]) -> bool: ...


class Ending(enum.Enum):
    """How a group has reached the other side."""

    PROVED = enum.auto()
    ACCEPTED = enum.auto()
    """The owner has accepted a difference, or that something was not compared."""
    RESUMED = enum.auto()
    """This run has finished the move of a killed one, and has compared nothing."""


@dataclass(frozen=True)
class _Move:
    pis: Pis
    docker: Docker
    proxy: Proxy
    proof: Proof
    owner: Owner

    def _require_consent(self, findings: Sequence[str], *, has_moved: bool) -> bool:
        """Return whether there was something to accept."""
        if findings and not self.owner.accepts(findings, has_moved=has_moved):
            heading = "it did not answer as before" if has_moved else "the move cannot be proved"
            raise PiclusterError("\n".join([heading, *findings, "To accept that, add --accept-differences"]))
        return bool(findings)

    def _offer_undo(self, heading: str, failures: Sequence[str]) -> None:
        """Raise if the new side of a killed run fails. It may have the data of days, so only the owner gives that up."""
        if not failures:
            return
        if not self.owner.agrees_to_go_back(failures):
            raise UnfinishedMoveError(
                "\n".join([heading, *failures, "Without --yes you are asked whether to undo the move"])
            )
        self._undo_after(failures[0], has_switched=True)
        _refuse_failures(f"{heading}, and runs where it was", failures)

    def _undo_after(self, cause: object, *, has_switched: bool) -> None:
        try:
            self._undo(has_switched=has_switched)
        except PiclusterError as error:
            raise UnfinishedMoveError(f"{cause}\nThe way back has failed: {error}".lstrip()) from error

    def _undo(self, *, has_switched: bool) -> None:
        """Give the apps back to the old side. With `has_switched` the new side may have started them."""
        raise NotImplementedError


@dataclass(frozen=True)
class MoveIn(_Move):
    data: IncomingData

    def resume(self) -> Ending | None:
        """Finish or undo what an earlier run has left. Returns None if Docker has the apps."""
        place = self.pis.read_place()
        if place is not None and place.is_in_export:
            raise UnfinishedMoveError("its export was interrupted. Run picluster services export first")
        if place is Place.UNPROVED_HERE:
            self.docker.stop()  # the owner may have started it meanwhile
            self.pis.mark(Place.UNPROVED_HERE)
            self._offer_undo("it does not answer on the Pis", self.pis.await_answer())
        if place is not None and place.admits_start:
            self._finish()
            return Ending.RESUMED
        if self.docker.has_note():
            self._undo_after("an earlier run was interrupted", has_switched=True)
        elif place is not Place.GIVEN_AWAY:
            self.pis.mark(Place.AWAITED)
        return None

    def run(self) -> Ending:
        """Move the apps, after `resume` has returned None."""
        self.data.copy_while_running()
        has_doubts = self._require_consent(self.proof.observe_before(), has_moved=False)
        has_switched = False
        try:
            self.docker.stop()
            self.data.copy_rest()
            self.proxy.retire()
            self.docker.check_stopped()
            has_switched = True
            self.pis.mark(Place.UNPROVED_HERE)
            _refuse_failures("it did not answer on the Pis", self.pis.await_answer())
            has_differences = self._require_consent(self.proof.observe_after(), has_moved=True)
            self.docker.check_stopped()
        except (Exception, KeyboardInterrupt) as error:
            self._undo_after(error, has_switched=has_switched)
            raise
        self._finish()
        return Ending.ACCEPTED if has_doubts or has_differences else Ending.PROVED

    def _finish(self) -> None:
        try:
            self.pis.mark(Place.HERE)
            self.docker.delete_note()
            self.pis.remove_origins()
        except (PiclusterError, OSError) as error:
            raise UnfinishedMoveError(f"it runs on the Pis, but {error}") from error

    def _undo(self, *, has_switched: bool) -> None:
        if has_switched:
            self.pis.mark(Place.AWAITED)
            self.pis.await_stop()
        try:
            self.proxy.bring_back()
        finally:
            self.docker.undo_stop()
        self.docker.delete_note()


@dataclass(frozen=True)
class Export(_Move):
    delivery: Delivery

    def resume(self) -> Ending | None:
        """Finish or undo what an earlier run has left. Returns None if the Pis have the apps."""
        place = self.pis.read_place()
        if place is Place.UNPROVED_THERE:
            self._start_there()
            self._offer_undo("it fails under Docker", self.delivery.list_failures())
            self._finish()
            return Ending.RESUMED
        if place is Place.LEAVING:
            self._undo_after("an earlier run was interrupted", has_switched=True)
        elif place is not None and not place.admits_start:
            raise UnfinishedMoveError("the Pis do not have it. See picluster ps")
        return None

    def run(self) -> Ending:
        """Move the apps, after `resume` has returned None."""
        self.docker.check_stopped()
        self.delivery.create_containers()
        self.docker.delete_note()
        has_doubts = self._require_consent(self.proof.observe_before(), has_moved=False)
        has_switched = False
        try:
            self.pis.mark(Place.LEAVING)
            self.pis.await_stop()
            self.delivery.copy_data()
            has_switched = True
            self._start_there()
            differences = self.proof.observe_after()
            _refuse_failures("it fails under Docker", self.delivery.list_failures())
            has_differences = self._require_consent(differences, has_moved=True)
        except (Exception, KeyboardInterrupt) as error:
            self._undo_after(error, has_switched=has_switched)
            raise
        self._finish()
        return Ending.ACCEPTED if has_doubts or has_differences else Ending.PROVED

    def _start_there(self) -> None:
        self.pis.mark(Place.UNPROVED_THERE)
        self.proxy.bring_back()
        self.delivery.start()

    def _finish(self) -> None:
        try:
            self.pis.mark(Place.GIVEN_AWAY)
        except PiclusterError as error:
            raise UnfinishedMoveError(f"Docker runs it, but {error}") from error

    def _undo(self, *, has_switched: bool) -> None:
        if has_switched:
            self.pis.mark(Place.LEAVING)  # or the next run would finish the export
            self.docker.stop()
            self.docker.delete_note()
        try:
            if has_switched:
                self.proxy.retire()
        finally:
            self.pis.mark(Place.HERE)
        failures = self.pis.await_answer()
        self.delivery.take_data_back()
        _refuse_failures("it does not answer on the Pis", failures)


def _refuse_failures(heading: str, failures: Sequence[str]) -> None:
    if failures:
        raise PiclusterError("\n".join([heading, *failures]))
