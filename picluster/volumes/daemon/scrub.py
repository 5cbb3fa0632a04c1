"""Checks this node's copy of a volume for damage, and acts by the rules of `picluster.volumes.rules.damage`.

A check is made weekly, when the kernel has met damage, and when a user or a node with a damaged copy asks for one.

The two files of a mirrored volume are compared block by block, while it is in use.
DRBD's own verification needs a setting with which it refuses to connect to a node that lacks it, so upgrades could not roll.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import islice
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.damage import BLOCK_BYTES, CheckRecord, CopyHealth, should_drop_copy, should_give_way
from picluster.volumes.rules.messages import AskHealth, DigestBlock

READINGS = 3
"""A write may be on its way. So a block counts as different only if both sides stay the same in so many readings."""


class Blocks(Protocol):
    """The blocks of a mirror's file, as `picluster.volumes.system.damage_scan.MirrorFile` reads them."""

    def count_blocks(self) -> int:
        """Return how many blocks of the mirror's file are compared between the nodes."""

    def digest(self, block: int) -> str:
        """Read one block of the mirror's file from storage, and return its hash, or an empty string if it is unreadable."""


class MirrorComparison:
    """Finds the damage of a mirror for `picluster.volumes.daemon.scrub`. Only the node that uses the volume compares."""

    def __init__(self, node: LocalNode, volume: Volume, file: Blocks, pause: Callable[[], object]) -> None:
        """Prepare to compare `file` with the peer's. `pause` lets writes that are on their way arrive."""
        self._node = node
        self._volume = volume
        self._file = file
        self._pause = pause
        self._peer = next(name for name in volume.nodes if name != node.name)

    def error_count(self) -> int:
        """Return 0, since the kernel counts no checksum errors for a mirror."""
        return 0

    def find_damage(self, _paths: Iterable[str] = (), /) -> Iterator[str]:
        """Yield a description of each block that is unreadable, or differs between the nodes in repeated readings.

        The whole mirror is read; `_paths` is ignored. Raises VolumeError unless the mirror is in use on this node and in
        sync, when the copies are meant to be equal.
        """
        if self._node.disks.state(self._volume).role != "Primary":
            raise VolumeError("a mirror can only be checked on the node where it is in use")
        for block in range(self._file.count_blocks()):
            digests = self._read_digests(block)
            local_digest, peer_digest = digests
            location = f"at {block * BLOCK_BYTES // 1_000_000} MB"
            if not (local_digest and peer_digest):
                yield f"{self._peer if local_digest else self._node.name} cannot read its copy {location}"
            elif local_digest != peer_digest and all(
                self._read_digests(block, again=True) == digests for _ in range(READINGS - 1)
            ):
                yield f"{self._node.name} and {self._peer} differ {location}"

    def _read_digests(self, block: int, *, again: bool = False) -> tuple[str, str]:
        """Return the digests of a block on this node and on the peer, after a pause if `again` is set. Raises VolumeError
        unless the mirror is in sync."""
        if again:
            self._pause()
        digests = self._file.digest(block), self._node.call(self._peer, DigestBlock(self._volume.name, block)).digest
        if not self._node.disks.state(self._volume).is_whole:
            raise VolumeError(f"{self._peer} has no complete copy")
        return digests


SETTLING_S = 3_600
"""No weekly check begins so soon after the start, when services need the card and the clock may be wrong; nor so soon
after another check."""
SOUND_S = 3_600
"""A check without damage counts as proof for this long."""
ASK_S = 60
MOST_FILES = 20
NEVER_NS = -(1 << 62)


class CheckableCopy(Protocol):
    """A copy on its card: `picluster.volumes.system.damage_scan`, `mirror_comparison`. Raises OSError or VolumeError."""

    def error_count(self) -> int:
        """Return how often the kernel has met damage in this copy."""

    def find_damage(self, paths: Iterable[str] = ..., /) -> Iterator[str]:
        """Read the copy, or only these paths, and yield the name of each damaged file or block."""


class CheckRecordStore(Protocol):
    def load(self) -> CheckRecord:
        """Return the saved outcome of the last damage check, or an empty record if there is no readable one."""

    def save(self, record: CheckRecord) -> None:
        """Replace the saved outcome of the last damage check. Raises OSError."""


@frozen_dataclass
class CheckDependencies:
    """Dependencies of the checks of one volume."""

    data: CheckableCopy
    store: CheckRecordStore
    wall_s: Callable[[], float]
    is_open: Callable[[], bool]
    is_usable: Callable[[], bool]
    drop: Callable[[], None] | None
    """Gives this copy up, so that it is sent anew; None for a mirror, of which nobody knows which side is right."""
    report: Callable[[str], None]
    """Tells the owner of damage."""
    in_background: Callable[[Callable[[], None]], None] = lambda work: threading.Thread(target=work, daemon=True).start()


class DamageChecks:
    """Schedules and runs the checks of one volume, and replaces its copy if that is damaged."""

    def __init__(self, node: LocalNode, volume: Volume, parts: CheckDependencies) -> None:
        self.gives_way = False
        """Whether the copy here is damaged, and a better one exists."""
        self._node = node
        self._volume = volume
        self._parts = parts
        self._record = parts.store.load()
        self._checking = threading.Lock()
        self._is_check_requested = False
        self._not_before_ns = node.now_ns() + SETTLING_S * NS_PER_S
        self._sound_ns = NEVER_NS
        self._asked_ns = NEVER_NS
        self._error_count: int | None = None
        self._peer_health: dict[str, CopyHealth] = {}

    @property
    def worn_nodes(self) -> list[str]:
        """The nodes whose cards have returned damaged data lately, as far as this node knows."""
        local_node = [self._node.name] if self._record.is_worn(self._parts.wall_s()) else []
        return sorted([*local_node, *(name for name, health in self._peer_health.items() if health.worn)])

    def health(self, *, verify: bool = False) -> CopyHealth:
        """Return the health of this node's copy. With `verify`, also request a check unless the outcome is known, so that a
        good copy is soon reported as `sound`."""
        parts = self._parts
        is_damaged = bool(self._record.damaged)
        is_sound = not is_damaged and self._node.now_ns() < self._sound_ns + SOUND_S * NS_PER_S
        self._is_check_requested |= verify and not (is_sound or is_damaged or self._checking.locked())
        return CopyHealth(parts.is_usable(), parts.is_open(), is_sound, self._record.is_worn(parts.wall_s()))

    def poll(self) -> None:
        """Start a check if one is due, ask the peers about their copies, and give up a damaged copy if a better one exists.

        Call this every few seconds. It waits for other nodes, but not for a check.
        """
        if not self._checking.locked() and self._is_check_due():
            self._is_check_requested = False
            self._not_before_ns = self._node.now_ns() + SETTLING_S * NS_PER_S
            self._parts.in_background(self._check_quietly)
        is_open = self._parts.is_open()
        drop = self._parts.drop
        is_damaged = bool(self._record.damaged) and drop is not None
        if is_damaged or (is_open and self._node.now_ns() >= self._asked_ns + ASK_S * NS_PER_S):
            self._refresh_peer_health(verify=is_damaged)
        if not is_open:
            self._asked_ns = NEVER_NS
        self.gives_way = is_damaged and should_give_way(self._peer_health.values(), in_use=is_open)
        if is_damaged and drop is not None and should_drop_copy(self._peer_health.values(), in_use=is_open):
            self._drop_damaged_copy(drop)

    def check(self) -> tuple[str, ...]:
        """Read this node's copy, save the outcome, report new damage, and return the first damaged files.

        The whole copy is read, unless known damage is still there. Raises OSError or VolumeError. The copy does not count as
        sound during the check, and afterwards only if no damage was found.
        """
        with self._checking:
            self._sound_ns = NEVER_NS
            copy = self._parts.data
            known_damage = self._record.damaged if self._parts.drop else ()
            damage = (known_damage and tuple(copy.find_damage(known_damage))) or tuple(
                islice(copy.find_damage(), MOST_FILES)
            )
            self._error_count = copy.error_count()
            wall_s = round(self._parts.wall_s())
            is_new_damage = bool(damage) and not self._record.damaged
            self._save_record(CheckRecord(wall_s, wall_s if damage else self._record.damaged_s, damage))
            self._sound_ns = NEVER_NS if damage else self._node.now_ns()
        self._node.log(f"{self._volume.name}: checked; {f'damaged: {list(damage)}' if damage else 'no damage'}")
        if is_new_damage:
            self._parts.report(self._describe_damage(damage))
        return damage

    def _is_check_due(self) -> bool:
        """Return whether to check now: on request, after new errors in the kernel, or by the schedule."""
        if self._is_check_requested:
            return True
        with suppress(OSError, VolumeError):  # the volume's own note tells why it is not mounted
            previous_count = self._error_count
            self._error_count = self._parts.data.error_count()
            if previous_count is not None and self._error_count > previous_count and not self._record.damaged:
                return True
        is_due = self._record.is_due(self._parts.wall_s())
        # Damage may go with its file, when the service deletes that or a backup is restored.
        is_due = (is_due or bool(self._record.damaged)) if self._parts.drop else (is_due and self._parts.is_open())
        return is_due and self._node.now_ns() >= self._not_before_ns

    def _check_quietly(self) -> None:
        """Check the copy for damage, and log a failure instead of raising it."""
        try:
            self.check()
        except (OSError, VolumeError) as error:
            self._node.log(f"{self._volume.name} cannot be checked now: {error}")

    def _refresh_peer_health(self, *, verify: bool) -> None:
        """Ask the volume's other nodes for the health of their copies, and remember it. With `verify`, those whose copy was
        usable are asked to check it.

        The answers replace all earlier ones, so a silent peer is forgotten.
        """
        previous_health = self._peer_health
        answers = {}
        self._asked_ns = self._node.now_ns()
        for peer in self._volume.nodes:
            if peer != self._node.name:
                request = AskHealth(self._volume.name, verify and previous_health.get(peer, CopyHealth()).usable)
                with suppress(VolumeError):  # it is silent
                    answers[peer] = self._node.call(peer, request)
        self._peer_health = answers

    def _drop_damaged_copy(self, drop: Callable[[], None]) -> None:
        """Drop this node's damaged copy so that it is sent anew, unless a check is running. A failure is only logged."""
        if not self._checking.acquire(blocking=False):
            return
        try:
            drop()
            self._save_record(replace(self._record, damaged=()))
            self._node.log(f"{self._volume.name}: the damaged copy here was dropped and will be sent again")
        except (OSError, VolumeError) as error:
            self._node.log(f"{self._volume.name}: the damaged copy here cannot be dropped: {error}")
        finally:
            self._checking.release()

    def _save_record(self, record: CheckRecord) -> None:
        """Keep the outcome of a check in memory and on the card. A failure to write it is only logged."""
        self._record = record
        try:
            self._parts.store.save(record)
        except OSError as error:
            self._node.log(f"{self._volume.name}: the result of its check cannot be saved: {error}")

    def _describe_damage(self, damage: tuple[str, ...]) -> str:
        """Return the message that tells the owner what is damaged, and what to do."""
        node = self._node.name
        volume = self._volume
        if self._parts.drop is None:
            return f"The copies of {volume.name} are damaged: {damage[0]}. Test its data, or restore a backup"
        more_files = f" and {len(damage) - 1}{' or more' if len(damage) == MOST_FILES else ''} others" if damage[1:] else ""
        storage = "disk" if volume.disk_on(node) else "card"
        remedy = "An intact copy will replace it if there is one" if volume.nodes[1:] else "Restore a backup"
        problem = f"The {storage} of {node} returned damaged data for {volume.name} in {damage[0]!a}{more_files}"
        return f"{problem}. {remedy}. Replace that {storage} soon"
