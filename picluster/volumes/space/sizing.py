"""Decides how large the file system of a growing volume is, and how much of its file is reserved on the card.

    0                      end of the chunks     reserved                                      size
    | chunks of data and metadata | margin       | offered: the card's room, a hole in the file |

btrfs writes only into chunks, and puts a new chunk at the lowest free offset. The offered part lets `df` and one large
`fallocate` see the card's room. All volumes are offered the same room, so a chunk is reserved as soon as it appears, and the
offers shrink with the room. Without room nothing is offered, and btrfs itself refuses the write that does not fit.
"""

from __future__ import annotations

from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import INITIAL_MB
from picluster.core.model.volume_space import LEAST_GROWN_MB

MIB = 1 << 20
STEP_BYTES = 16 * MIB
MARGIN_BYTES = 64 * MIB
"""The space that is reserved beyond the chunks, so that a small app goes on when something else has filled the card."""
SMALL_CHUNK_BYTES = 256 * MIB
"""This is the smallest chunk size that the kernel lets one choose (fs/btrfs/sysfs.c)."""
DEFAULT_CHUNK_BYTES = 1024 * MIB
WORKING_BYTES = 512 * MIB
"""The space that an app can still fill while its volume is offered nothing, as during shrinking."""
SHORT_ROOM_BYTES = 1024 * MIB
PARTLY_USED_CHUNKS = 5
"""btrfs fills a chunk of metadata and one for each of three sizes of extents side by side. The fifth is hysteresis."""


@frozen_dataclass
class Usage:
    """The sizes of a volume's file system."""

    size_bytes: int
    reserved_bytes: int
    """The length of the first part of the file, which is allocated on the card."""
    chunk_bytes: int
    """The total size of all chunks."""
    used_bytes: int

    @property
    def owed_bytes(self) -> int:
        """The least space that this volume's chunks have taken without a reservation, so that the card still counts it as
        free."""
        return max(0, self.chunk_bytes - self.reserved_bytes)


@dataclass(frozen=True, slots=True, order=True)
class Chunk:
    """A range of the file that btrfs may write to."""

    start: int
    end: int
    has_metadata: bool = False


def round_down(amount_bytes: int) -> int:
    """Round a size down to a multiple of `STEP_BYTES`."""
    return amount_bytes // STEP_BYTES * STEP_BYTES


def round_up(amount_bytes: int) -> int:
    """Round a size up to a multiple of `STEP_BYTES`."""
    return -round_down(-amount_bytes)


def choose_reservation(usage: Usage, chunks_end: int, room_bytes: int, margin_bytes: int = MARGIN_BYTES) -> int:
    """Return how much of the file to reserve. Chunks may use the card's reserve, but the margin may not.

    `chunks_end` is the offset at which the last btrfs chunk ends. `margin_bytes` more are wanted, as far as `room_bytes`,
    the card's free space above its reserve, allows. The result is never less than what is reserved already.
    """
    needed_bytes = min(round_up(chunks_end), usage.size_bytes)
    wanted_bytes = round_up(max(chunks_end + margin_bytes, INITIAL_MB * MEGABYTE))
    return max(usage.reserved_bytes, needed_bytes, min(wanted_bytes, round_down(usage.reserved_bytes + room_bytes)))


def choose_size(usage: Usage, room_bytes: int) -> int:
    """Return the size for a growing file system: its reserved space plus the card's room. A resize writes to the card, so a
    size that is nearly right is kept.

    `room_bytes` is the card's free space above its reserve. A negative value counts as zero.
    """
    offer_bytes = max(0, round_down(room_bytes))
    tolerance_bytes = min(max(offer_bytes // 8, 2 * STEP_BYTES), SMALL_CHUNK_BYTES) if offer_bytes else 0
    wanted_bytes = usage.reserved_bytes + offer_bytes
    if abs(wanted_bytes - usage.size_bytes) <= tolerance_bytes:
        return usage.size_bytes
    return (
        wanted_bytes
        if wanted_bytes >= LEAST_GROWN_MB * MEGABYTE
        else min(usage.size_bytes, round_up(LEAST_GROWN_MB * MEGABYTE))
    )


def has_surplus(usage: Usage, chunk_size_bytes: int, room_bytes: int) -> bool:
    """Return whether the volume holds much more of the card than it would take again at once.

    `room_bytes` is the card's free space above its reserve; if that is short, a smaller surplus counts. `PARTLY_USED_CHUNKS`
    chunks of `chunk_size_bytes` are otherwise tolerated beyond the data.
    """
    needed_bytes = usage.used_bytes + usage.used_bytes // 10
    if room_bytes < SHORT_ROOM_BYTES and usage.reserved_bytes > needed_bytes + WORKING_BYTES + SMALL_CHUNK_BYTES:
        return True
    is_fragmented = usage.chunk_bytes > needed_bytes + PARTLY_USED_CHUNKS * chunk_size_bytes
    return is_fragmented or usage.reserved_bytes - usage.chunk_bytes > WORKING_BYTES + MARGIN_BYTES


def choose_smaller_size(usage: Usage, last_chunk: Chunk) -> int | None:
    """Return the next size of a shrinking file system, or None if it cannot shrink further. A step moves at most one chunk,
    so that it is short."""
    least_bytes = usage.used_bytes + WORKING_BYTES
    without_tail = round_up(max(last_chunk.end + MARGIN_BYTES, least_bytes))
    if without_tail < usage.reserved_bytes:
        return without_tail
    return last_chunk.start if last_chunk.start >= least_bytes else None
