"""The order of the steps by which a group of apps moves in from Docker, or back to it.

Two rules keep an app from running on both sides. The Pis get a mark that admits it only while Docker's containers are
stopped and cannot restart. Docker starts it only after the Pis have stored a mark that forbids it, and have stopped it.

The mark also tells the next run what a killed one has left. If the new side has never started, that run undoes the move.
Otherwise it finishes it, since clients may have written to the new side for days.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from picluster.core.app_marks import AppPlace
from picluster.errors import PiclusterError, UnfinishedMoveError


class Pis(Protocol):
    """The group's apps in the cluster. Here and below, every method may raise PiclusterError."""

    def read_place(self) -> AppPlace | None:
        """Return where the apps are according to their mark in the cluster, or None if they have no mark."""

    def mark(self, place: AppPlace) -> None:
        """Store in the cluster where the apps are, which allows or forbids the Pis to run them.

        This returns when the mark would outlast a power cut. After an error, the mark may count all the same.
        """

    def await_stop(self) -> None:
        """Wait until the apps have stopped on all Pis."""

    def await_answer(self) -> Sequence[str]:
        """Wait until the apps answer on the Pis, and return a message for each service that does not."""

    def remove_origins(self) -> None:
        """Delete the apps' key `from` in the owner's inventory, since they have moved in."""


class Docker(Protocol):
    """The group's containers on the machine with Docker."""

    def stop(self) -> None:
        """Write a note of how the containers run, stop them, and keep Docker from starting them again."""

    def block_starts(self) -> None:
        """Make the starts of the owner's scripts fail, and keep them from creating containers."""

    def release_networks(self) -> None:
        """Let Compose create containers again. Those can be started."""

    def check_stopped(self) -> None:
        """Raise PiclusterError if any of the containers runs."""

    def has_note(self) -> bool:
        """Return whether the note from an earlier `stop` is still on the host."""

    def undo_stop(self) -> None:
        """Restore the containers' restart policies, and start those that ran before `stop`."""

    def delete_note(self) -> None:
        """Delete the note in which `stop` recorded how the containers ran."""


class Proxy(Protocol):
    """The old machine's proxy. Both steps can be repeated."""

    def retire(self) -> object:
        """Stop Docker's reverse proxy if no route needs it any more, and give its ports to the cluster's reverse proxy."""

    def bring_back(self) -> object:
        """Give ports 80 and 443 back to Docker and restart its reverse proxy, if the apps need that."""


class IncomingData(Protocol):
    """The data that a move copies from the Docker host to the Pis."""

    def copy_while_running(self) -> None:
        """Stage a first copy of the data on the Pis, while the apps still run under Docker."""

    def copy_rest(self) -> None:
        """Copy the last changes after the apps have stopped, and make the copy the volumes' data."""

    def name_written_files(self) -> None:
        """Tell the owner what the apps wrote on the Pis before the move was undone, and where it stays. This never fails."""


class Delivery(Protocol):
    """What an export brings to the machine with Docker."""

    def create_containers(self) -> None:
        """Bring the apps' files and images to the host, and create their containers without starting them."""

    def copy_data(self) -> None:
        """Replace the apps' folders on the host with the data from the Pis, and set the old ones aside."""

    def start(self) -> None:
        """Start the apps' containers under Docker."""

    def list_failures(self) -> Sequence[str]:
        """Return a message for each needed container that has failed under Docker since its start."""

    def take_data_back(self) -> None:
        """Undo `copy_data`: restore the folders that the host had before the export."""


class Proof(Protocol):
    """The check that the apps behave the same after the move as before."""

    def observe_before(self) -> Sequence[str]:
        """Record how the apps behave before the move, and return a sentence for each thing that cannot be compared."""

    def observe_after(self) -> Sequence[str]:
        """Observe the apps on their new side, and return a sentence for each difference from before."""


class Owner(Protocol):
    """The person who decides whether a doubtful move stays."""

    def accepts(self, findings: Sequence[str], *, has_moved: bool) -> bool:
        """Return whether the owner accepts these doubts before the move, or with `has_moved` these differences after it."""

    def agrees_to_go_back(self, failures: Sequence[str]) -> bool:
        """Return whether the owner wants to undo an interrupted move whose new side has these failures."""


class Ending(enum.Enum):
    """How a group has reached the other side."""

    PROVED = enum.auto()
    ACCEPTED = enum.auto()
    """The owner has accepted a difference, or that something was not compared."""
    RESUMED = enum.auto()
    """This run has finished the move of a killed one, and has compared nothing."""


@dataclass(frozen=True)
class _Move:
    """The steps that both directions of a move share."""

    pis: Pis
    docker: Docker
    proxy: Proxy
    proof: Proof
    owner: Owner

    def _require_consent(self, findings: Sequence[str], *, has_moved: bool) -> bool:
        """Raise PiclusterError unless the owner accepts the findings. Return whether there were any.

        With `has_moved` they are differences after the move, and otherwise doubts before it. Without findings, the owner is
        not asked.
        """
        if findings and not self.owner.accepts(findings, has_moved=has_moved):
            heading = "it did not respond as before" if has_moved else "the move cannot be verified"
            raise PiclusterError("\n".join([heading, *findings, "To accept this, add --accept-differences"]))
        return bool(findings)

    def _offer_undo(self, heading: str, failures: Sequence[str], after_undo: Callable[[], None] = lambda: None) -> None:
        """Ask whether to undo an interrupted move whose new side fails. Without failures, do nothing.

        The new side may have the data of days, so only the owner gives that up. After either answer, this raises
        PiclusterError.
        """
        if not failures:
            return
        if not self.owner.agrees_to_go_back(failures):
            raise UnfinishedMoveError(
                "\n".join([heading, *failures, "To be asked whether to undo the move, run again without --yes"])
            )
        self._undo_after_failure(failures[0], has_switched=True)
        after_undo()
        _raise_on_failures(f"{heading}, so the move was undone", failures)

    def _undo_after_failure(self, cause: object, *, has_switched: bool) -> None:
        """Undo the move. If that fails too, raise UnfinishedMoveError with both `cause` and the new error.

        `has_switched` says that the new side may have started the apps, so that they are stopped there first.
        """
        try:
            self._undo(has_switched=has_switched)
        except PiclusterError as error:
            raise UnfinishedMoveError(f"{cause}\nThe rollback failed: {error}".lstrip()) from error

    def _undo(self, *, has_switched: bool) -> None:
        """Give the apps back to the old side. With `has_switched` the new side may have started them."""
        raise NotImplementedError


@dataclass(frozen=True)
class MoveIn(_Move):
    """A move of apps from Docker to the Pis."""

    data: IncomingData
    stages: Sequence[tuple[Docker, IncomingData]] = ()
    """Parts of `docker` and `data`, if some apps are to run until the last changes of the others are copied."""

    def resume(self) -> Ending | None:
        """Finish an earlier move that had switched to the Pis and return `RESUMED`, or leave the apps with Docker and return
        None.

        A move that had not switched yet is undone. If there was none, the apps are marked as awaited, unless they were
        exported. If unproved apps do not answer on the Pis, the owner is offered an undo and PiclusterError is raised. An
        interrupted export raises UnfinishedMoveError.
        """
        place = self.pis.read_place()
        if place is not None and place.is_in_export:
            raise UnfinishedMoveError("its export was interrupted. Run picluster services export first")
        if place is AppPlace.UNPROVED_HERE:
            self.docker.stop()  # the owner may have started it meanwhile
            self.pis.mark(AppPlace.UNPROVED_HERE)
            self._offer_undo("it does not respond on the Pis", self.pis.await_answer(), self.data.name_written_files)
        if place is not None and place.admits_start:
            self._finish()
            return Ending.RESUMED
        if self.docker.has_note():
            self._undo_after_failure("an earlier run was interrupted", has_switched=True)
        elif place is not AppPlace.GIVEN_AWAY:
            self.pis.mark(AppPlace.AWAITED)
        return None

    def run(self) -> Ending:
        """Copy the data, stop the apps under Docker, start them on the Pis, and compare them with before. Doubts and
        differences need the owner's consent, and make the result `ACCEPTED` instead of `PROVED`.

        A failure or Ctrl-C undoes the move. Call this after `resume` has returned None.
        """
        self.data.copy_while_running()
        has_doubts = self._require_consent(self.proof.observe_before(), has_moved=False)
        has_switched = False
        try:
            for docker, data in self.stages or [(self.docker, self.data)]:
                docker.stop()
                data.copy_rest()
            self.proxy.retire()
            self.docker.check_stopped()
            has_switched = True
            self.pis.mark(AppPlace.UNPROVED_HERE)
            _raise_on_failures("it did not respond on the Pis", self.pis.await_answer())
            has_differences = self._require_consent(self.proof.observe_after(), has_moved=True)
            self.docker.check_stopped()
        except (Exception, KeyboardInterrupt) as error:
            self._undo_after_failure(error, has_switched=has_switched)
            if has_switched:
                self.data.name_written_files()
            raise
        self._finish()
        return Ending.ACCEPTED if has_doubts or has_differences else Ending.PROVED

    def _finish(self) -> None:
        """Make the move final: mark the apps as being on the Pis, and delete Docker's stop note and the inventory's key
        `from`."""
        try:
            self.pis.mark(AppPlace.HERE)
            self.docker.block_starts()
            self.docker.delete_note()
            self.pis.remove_origins()
        except (PiclusterError, OSError) as error:
            raise UnfinishedMoveError(f"it runs on the Pis, but {error}") from error

    def _undo(self, *, has_switched: bool) -> None:
        """Restart the apps and their proxy under Docker. With `has_switched`, stop the apps on the Pis first."""
        if has_switched:
            self.pis.mark(AppPlace.AWAITED)
            self.pis.await_stop()
        try:
            self.proxy.bring_back()
        finally:
            self.docker.undo_stop()
        self.docker.delete_note()


@dataclass(frozen=True)
class Export(_Move):
    """A move of apps from the Pis to Docker."""

    delivery: Delivery

    def resume(self) -> Ending | None:
        """Finish an earlier export that had switched to Docker and return `RESUMED`, or return None if the Pis have the
        apps.

        An export that had not switched yet is undone. If the apps fail under Docker, the owner is offered an undo and
        PiclusterError is raised. Raises UnfinishedMoveError if they are away for another reason.
        """
        place = self.pis.read_place()
        if place is AppPlace.UNPROVED_THERE:
            self._start_under_docker()
            self._offer_undo("it fails under Docker", self.delivery.list_failures())
            self._finish()
            return Ending.RESUMED
        if place is AppPlace.LEAVING:
            self._undo_after_failure("an earlier run was interrupted", has_switched=True)
        elif place is not None and not place.admits_start:
            raise UnfinishedMoveError("it is not on the Pis. See picluster ps")
        return None

    def run(self) -> Ending:
        """Stop the apps on the Pis, copy their data to the Docker host, start them there, and compare them with before.
        Doubts and differences need the owner's consent, and make the result `ACCEPTED` instead of `PROVED`.

        A failure or Ctrl-C undoes the export. Call this after `resume` has returned None.
        """
        self.docker.check_stopped()
        try:
            self.docker.release_networks()
            self.delivery.create_containers()
            self.docker.delete_note()
            has_doubts = self._require_consent(self.proof.observe_before(), has_moved=False)
        except (Exception, KeyboardInterrupt):
            self.docker.block_starts()
            raise
        has_switched = False
        try:
            self.pis.mark(AppPlace.LEAVING)
            self.pis.await_stop()
            self.delivery.copy_data()
            has_switched = True
            self._start_under_docker()
            differences = self.proof.observe_after()
            _raise_on_failures("it fails under Docker", self.delivery.list_failures())
            has_differences = self._require_consent(differences, has_moved=True)
        except (Exception, KeyboardInterrupt) as error:
            self._undo_after_failure(error, has_switched=has_switched)
            raise
        self._finish()
        return Ending.ACCEPTED if has_doubts or has_differences else Ending.PROVED

    def _start_under_docker(self) -> None:
        """Mark the apps as being with Docker but unproved, give Docker its proxy back, and start them there."""
        self.pis.mark(AppPlace.UNPROVED_THERE)
        self.proxy.bring_back()
        self.delivery.start()

    def _finish(self) -> None:
        """Make the export final: mark the apps as given away, so that no Pi starts them."""
        try:
            self.pis.mark(AppPlace.GIVEN_AWAY)
        except PiclusterError as error:
            raise UnfinishedMoveError(f"Docker runs it, but {error}") from error

    def _undo(self, *, has_switched: bool) -> None:
        """Run the apps on the Pis again, wait for them, and restore the host's folders. Raises PiclusterError if they do not
        answer.

        With `has_switched`, they are first stopped under Docker, and the proxy is retired again.
        """
        if has_switched:
            self.pis.mark(AppPlace.LEAVING)  # or the next run would finish the export
            self.docker.stop()
            self.docker.delete_note()
        try:
            if has_switched:
                self.proxy.retire()
        finally:
            self.pis.mark(AppPlace.HERE)
        self.docker.block_starts()
        failures = self.pis.await_answer()
        self.delivery.take_data_back()
        _raise_on_failures("it does not respond on the Pis", failures)


def _raise_on_failures(heading: str, failures: Sequence[str]) -> None:
    """Raise PiclusterError with the heading and the failures, if there are any."""
    if failures:
        raise PiclusterError("\n".join([heading, *failures]))
