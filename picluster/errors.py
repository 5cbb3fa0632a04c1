"""Everything that picluster raises on purpose. Each message says what is wrong and what to do next.

PiclusterError
├── InventoryError    (also ValueError)      one or more mistakes in an inventory or an agent's configuration file
├── WireError         (also ValueError)      a datagram that has to be dropped; `kind` names the counter for it
├── KernelError       (also OSError)         the kernel refused an address, a gate or a socket
├── PinError          (also OSError)         lamps or a button of this board cannot be used
├── ControlError      (also ConnectionError) no agent answers on the control socket, or it refused the request
├── AccessError       (also ConnectionError) a node cannot be reached over SSH, or refuses the login or sudo
│   ├── LoginError                           it responds, but the login fails
│   ├── NotStartedError                      a command did not start there; SudoError if sudo is the cause
│   └── TrustError                           its host key differs from the known one, or is not known yet
├── ProvisionError    (also RuntimeError)    provisioning a node failed; the message names the step
├── PowerError        (also RuntimeError)    a power device did not switch, or does not report whether it did
├── ImageError        (also RuntimeError)    an image or a card has unexpected content, or cannot be read or written
│   └── RootNeededError                      only root may write the card
├── TransitionError   (also RuntimeError)    a state machine was asked for a step that its present state forbids
└── LabError          (also RuntimeError)    virtual Pis cannot run on this machine
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass


def drop_error_numbers(text: str) -> str:
    """Remove the `[Errno 2]` that Python puts before the system's own words when a message quotes an OSError."""
    return re.sub(r"\[(?:Errno|WinError) -?\d+\] ", "", text)


class PiclusterError(Exception):
    """The base class: catching it catches every error that picluster raises on purpose, and no bug."""

    def __str__(self) -> str:
        return drop_error_numbers(super().__str__())


@dataclass(frozen=True, slots=True)
class Mistake:
    """One mistake in a file: its place, what is wrong, and how to fix it."""

    source: str
    """The file's name as the user gave it."""
    line: int | None
    """The line, counted from 1; None where the file as a whole is meant."""
    key: str
    """The dotted key, `failover.lease_ms`; empty where no key is meant."""
    wrong: str
    """The sentence that says what is wrong, without a full stop."""
    fix: str
    """The sentence that says how to fix the mistake, without a full stop."""

    def __str__(self) -> str:
        """Return the mistake as `file:line: key: problem. fix.`"""
        place = self.source if self.line is None else f"{self.source}:{self.line}"
        key = f"{self.key}: " if self.key else ""
        return f"{place}: {key}{self.wrong}. {self.fix}."


class InventoryError(PiclusterError, ValueError):
    """All mistakes of one file at once, in the order of their lines."""

    def __init__(self, mistakes: Sequence[Mistake]) -> None:
        self.mistakes = tuple(mistakes)
        super().__init__("\n".join(str(mistake) for mistake in self.mistakes))


class WireError(PiclusterError, ValueError):
    """A datagram that has to be dropped. `kind` names the counter for it."""

    def __init__(self, kind: str, detail: str = "") -> None:
        self.kind = kind
        super().__init__(f"{kind}: {detail}" if detail else kind)


class KernelError(PiclusterError, OSError):
    """The kernel refused an address, a gate or a socket; the message says which capability or module is missing."""


class PinError(PiclusterError, OSError):
    """Lamps or a button of this board cannot be used."""


class ControlError(PiclusterError, ConnectionError):
    """No agent answers on the control socket, or the agent refused the request."""


class AccessError(PiclusterError, ConnectionError):
    """SSH to a node failed: no route, no answer in time, or the node refused the login or sudo."""


class OfflineError(AccessError):
    """A node cannot be reached because this machine has no network."""


class LoginError(AccessError):
    """The login was refused, or needs an answer that nobody gives. The node may well be running."""


class NotStartedError(AccessError):
    """A command did not start on the node. After any other AccessError, it may have run."""


class SudoError(NotStartedError):
    """The node is running and has accepted the login, but sudo is missing, refuses, or does not get its password."""


class TrustError(AccessError):
    """A node's host key differs from the known one, or is not known yet. Nothing was sent to the node."""


class ProvisionError(PiclusterError, RuntimeError):
    """Provisioning a node failed, or software for it is not available. Steps that were completed before stay in place."""


class OlderClusterError(PiclusterError):
    """A node needs `picluster upgrade` first. This ends the command, which must not take the node for a dead one."""


class PowerError(PiclusterError, RuntimeError):
    """A node's power was not switched, or its state is unknown. The message has the device, the request and the answer."""


class VolumeError(PiclusterError, RuntimeError):
    """The data of a service is not available here, or could not be copied. The message has the reason."""


class CertificateError(PiclusterError, RuntimeError):
    """A public certificate was not issued, or not exchanged with another node."""


class BackupError(PiclusterError, RuntimeError):
    """The data of a service was not backed up, restored or rehearsed. Nothing is lost; the message has the reason."""


class CopyTooLargeError(BackupError):
    """The copy in a rehearsal needs more memory or space than its node can spare."""


class GaveWayError(BackupError):
    """A rehearsal was ended, since its node is needed for something else."""


class NoRepositoryError(BackupError):
    """There is no repository for backups yet at this place."""


class WrongPasswordError(BackupError):
    """There is a repository at this place, and the password does not open it."""


class DamagedRepositoryError(BackupError):
    """Files of the repository are missing or changed. `files` are the IDs that restic names."""

    files: frozenset[str] = frozenset()


class IncompleteVersionError(BackupError):
    """A version was made, and lacks files that could not be read. `version` is its ID."""

    version = ""


class DoesNotFitError(BackupError):
    """A version cannot be restored into the service's volumes."""


class FilesVanishedError(BackupError):
    """A version was made, and some files were deleted before they could be read. Its second argument is restic's summary."""


class RepositoryFullError(BackupError):
    """A backup would take the last space of the card or disk that has the repository."""


class RepositoryBusyError(BackupError):
    """Another node works on the repository."""


class DataElsewhereError(VolumeError):
    """Another node has newer data of a volume."""


class DataLostError(DataElsewhereError):
    """No node of a volume has its data any more."""


class DataMisplacedError(DataElsewhereError):
    """The data of a volume is not where the inventory says, so it would not be copied."""


class DiskMissingError(VolumeError):
    """The disk with the data of a volume is not connected."""


class VolumeFullError(VolumeError):
    """A snapshot does not fit into this node's copy of a volume."""


class VolumeWaitsError(VolumeError):
    """A volume cannot be opened yet, since it waits for other nodes."""


class NewVolumeWaitsError(VolumeWaitsError):
    """A volume that has never been used waits for other nodes."""


class UseUnknownError(PiclusterError, RuntimeError):
    """Whether a program still writes to the data cannot be determined."""


class ImageError(PiclusterError, RuntimeError):
    """An image or a card has unexpected content, or cannot be downloaded, read or written. The message has what was
    expected and what was found."""


class TransitionError(PiclusterError, RuntimeError):
    """A state machine was asked for a step that its present state forbids. No datagram can cause this; a bug in the caller
    can, or a user, such as with a new inventory that is more than one safe step away. Nothing changes."""


class LabError(PiclusterError, RuntimeError):
    """Virtual Pis cannot run on this machine in the requested mode."""


class RootNeededError(ImageError):
    """Writing the disks needs root. Nothing was written."""


class UnfinishedMoveError(PiclusterError):
    """The move of an app from Docker or to it is neither complete nor undone."""
