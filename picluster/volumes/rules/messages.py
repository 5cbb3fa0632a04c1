"""The requests between the replicators of two nodes, and their answers: a JSON object each.

The names of the fields and the values of `do` are part of the format, which the previous release reads too.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from typing import Any, Generic, TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import VolumeError
from picluster.volumes.rules.damage import CopyHealth
from picluster.volumes.rules.lineage import Holding, Lineage
from picluster.volumes.rules.record import Record, read_record


@frozen_dataclass
class Recorded:
    """The record that a voter has."""

    record: Record


Snapshots = Holding
"""What a node has."""


@frozen_dataclass
class Accepted:
    """Whether a user chose that node's older copy of a mirrored volume."""

    accepted: bool


@frozen_dataclass
class Noted:
    """The request was carried out."""


@frozen_dataclass
class Digest:
    """The digest of a block of a mirror's file; empty if the block cannot be read."""

    digest: str


@frozen_dataclass
class Blank:
    """Whether a node has neither a copy of the volume nor files at its path."""

    is_blank: bool


@frozen_dataclass
class Room:
    """How much more a node's copy of the volume could take."""

    free_bytes: int


Answer = Blank | Room | CopyHealth | Digest | Recorded | Snapshots | Accepted | Noted
AnswerKind = TypeVar("AnswerKind", bound=Answer)
Message = TypeVar("Message")


@dataclass(frozen=True)
class Request(Generic[AnswerKind]):
    volume: str


@dataclass(frozen=True)
class ReadRecord(Request[Recorded]):
    """Asks a voter for its record of the volume."""


@dataclass(frozen=True)
class WriteRecord(Request[Recorded]):
    """Asks a voter to store a record. The voter keeps its own if that is newer."""

    record: Record


@dataclass(frozen=True)
class ListSnapshots(Request[Snapshots]):
    """Asks what a node has of the volume, and changes nothing."""


@dataclass(frozen=True)
class OfferSnapshot(Request[Snapshots]):
    """Offers `name`, the newest snapshot of the node that has opened the volume in this turn."""

    turn: int
    name: str
    lineage: Lineage = field(default=Lineage(), kw_only=True)
    may_spool: bool = field(default=False, kw_only=True)
    """Whether the receiver may spool the snapshot; otherwise it first applies its spool."""
    used_bytes: int = field(default=0, kw_only=True)
    """The space that the volume uses on the sender, in an offer after a failed round; otherwise 0."""


@dataclass(frozen=True)
class TakeSnapshot(OfferSnapshot):
    """Asks a node to store a snapshot, which follows as a stream."""

    parent: str = ""
    """The stream is the difference to this snapshot; empty: it is complete."""
    is_packed: bool = False
    """Whether its pieces are those of `picluster.volumes.rules.send_streams.pack_pieces`."""


@dataclass(frozen=True)
class NotePause(Request[Noted]):
    """This holder has paused its services."""

    holder: str


@dataclass(frozen=True)
class NoteLastChanges(Request[Noted]):
    """This writer has lost its lease, and may have more than the receiver."""

    writer: str


@dataclass(frozen=True)
class SendLastChanges(Request[Noted]):
    """Asks the last writer to send its last changes to `heir`, which has the lease now."""

    heir: str


@dataclass(frozen=True)
class AskAccepted(Request[Accepted]):
    """Asks whether a user has chosen the receiver's older copy of a mirror, and changes nothing."""


@dataclass(frozen=True)
class DiscardData(Request[Accepted]):
    """A user gives up the sender's data, so the accepted copy may overwrite it."""


@dataclass(frozen=True)
class TakeStartList(Request[Noted]):
    """The list of the files that this service reads at its start follows."""

    service: str


@dataclass(frozen=True)
class AskHealth(Request[CopyHealth]):
    """Asks for the health of the receiver's copy."""

    verify: bool = False
    """Whether the node is to check its copy, unless it has just done that."""


@dataclass(frozen=True)
class DigestBlock(Request[Digest]):
    """Asks for the digest of one block of a mirror's file."""

    block: int


@dataclass(frozen=True)
class AskBlank(Request[Blank]):
    """Asks whether the receiver has nothing of the volume."""


@dataclass(frozen=True)
class AskRoom(Request[Room]):
    """Asks for the free space of the receiver's copy."""


KINDS: dict[type[Request[Any]], tuple[str, type[Answer]]] = {
    ReadRecord: ("read", Recorded),
    WriteRecord: ("write", Recorded),
    ListSnapshots: ("have", Snapshots),
    OfferSnapshot: ("offer", Snapshots),
    TakeSnapshot: ("take", Snapshots),
    NotePause: ("note-pause", Noted),
    NoteLastChanges: ("note-last", Noted),
    SendLastChanges: ("send-last", Noted),
    AskAccepted: ("accepted", Accepted),
    DiscardData: ("discard", Accepted),
    TakeStartList: ("start-list", Noted),
    AskHealth: ("health", CopyHealth),
    DigestBlock: ("digest", Digest),
    AskBlank: ("blank", Blank),
    AskRoom: ("room", Room),
}
"""The `do` and the class of the answer, for each class of request."""


def encode(message: Request[Any] | Answer) -> dict[str, Any]:
    """Return a request or an answer as a dictionary for JSON. A request names its kind in `do`."""
    values = {message_field.name: getattr(message, message_field.name) for message_field in fields(message)}
    encoded = {name: value.plain() if isinstance(value, Record) else to_plain(value) for name, value in values.items()}
    return {"do": KINDS[type(message)][0], **encoded} if isinstance(message, Request) else encoded


def read_request(encoded: Mapping[str, Any]) -> Request[Any]:
    """Decode another replicator's request. Raises VolumeError if it is unknown or malformed."""
    for kind, (action, _) in KINDS.items():
        if action == encoded.get("do"):
            return _decode_message(kind, encoded)
    raise VolumeError(f"unknown request {encoded.get('do')!r}. Run picluster upgrade")


def read_answer(request: Request[AnswerKind], encoded: Mapping[str, Any]) -> AnswerKind:
    """Decode another replicator's answer to this request. Raises VolumeError if it is malformed."""
    kind: Any = KINDS[type(request)][1]
    answer: AnswerKind = _decode_message(kind, encoded)
    return answer


def _decode_message(kind: type[Message], encoded: Mapping[str, Any]) -> Message:
    """Build a message of this class from its JSON form. Raises VolumeError if that is malformed."""
    values = dict(encoded)
    try:
        if "record" in values:
            values["record"] = to_plain(read_record(values["record"]))
        return from_plain(kind, values)
    except (TypeError, ValueError) as error:
        raise VolumeError(f"a message from another replicator cannot be read: {error}") from error
