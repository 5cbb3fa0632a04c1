"""Watches the card and the volumes on it, and resizes them.

One thread samples what the kernel has in memory. A resize waits for a commit, so it gets a thread of its own, and one busy
volume does not delay the others.
"""

from __future__ import annotations

import math
import os
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.core.system.programs import space_of
from picluster.errors import VolumeError
from picluster.volumes.remote.copies import open_descriptor
from picluster.volumes.rules.space_ranks import Rank
from picluster.volumes.space import sizing
from picluster.volumes.space.sizing import Usage
from picluster.volumes.space.system import extra_space
from picluster.volumes.space.system.extra_space import measure_files
from picluster.volumes.space.system.image import compute_withheld_bytes, measure_room, measure_usage, open_image
from picluster.volumes.system.btrfs_kernel import sync_file_system
from picluster.volumes.system.reserved_files import OWN_SIZE, read_own_size

SAMPLE_S = 1.0
FAST_SAMPLE_S = 0.1
FAST_FOR_S = 3.0
QUIET_S = 60.0
"""A volume gives space back when it has taken none for so long, or for a tenth of that if the card is short of room."""
RETRY_S = 1.0
SHRINK_RETRY_S = 3_600.0
END_S = 3.0


@dataclass(slots=True)
class _WatchedVolume:
    volume: Volume
    file: Path
    top: Path
    usage: Usage | None = None
    """The last sample, or None while the volume is not mounted from its file."""
    handled: tuple[int, ...] = ()
    """The sizes at which work on the volume last began."""
    worker: threading.Thread | None = None
    grown_s: float = -math.inf
    retry_s: float = 0.0
    shrink_retry_s: float = 0.0
    unshrinkable_bytes: int = 0
    """The space that was in use when shrinking last failed."""
    chunk_size_bytes: int = sizing.DEFAULT_CHUNK_BYTES
    is_receiving: bool = False
    whole_copies: int = 0
    """The number of whole copies that are arriving."""
    error: str = ""

    @property
    def rank(self) -> Rank:
        """The rank of what this volume would grow by."""
        return Rank.CURRENT_COPY if self.is_receiving else Rank.RUNNING_APP


@dataclass(slots=True)
class _Measurement:
    used_bytes: int
    repeat_s: float = math.inf
    """The earliest time for the next measurement, so that counting takes a small share of the processor."""
    app_bytes: int | None = None


class SpaceWatch:
    """Grows and shrinks the volumes of one node, whose files are in `place`."""

    def __init__(self, place: Path, volumes: Iterable[Volume], log: Callable[[str], None], quiet_s: float = QUIET_S) -> None:
        self._place = place
        self._log = log
        self._quiet_s = quiet_s
        self._watched: dict[str, _WatchedVolume] = {}
        self._sampler: threading.Thread | None = None
        self._measurements: dict[str, _Measurement] = {}
        self._ended = threading.Event()
        self._started_s = time.monotonic()
        self.add(volumes)

    def add(self, volumes: Iterable[Volume]) -> None:
        """Watch these volumes too, except mirrors. The table is replaced, since other threads may be reading it."""
        self._watched = self._watched | {
            volume.name: _WatchedVolume(volume, self._place / f"{volume.name}.btrfs", self._place / volume.name)
            for volume in volumes
            if not volume.mirrored
        }

    def start(self) -> None:
        if self._watched and self._sampler is None:
            self._sampler = _start_thread(self._sample_until_ended)

    def end(self) -> None:
        """Stop watching, and shrink each growing volume to its reserved space, since nobody will reserve new chunks. This
        waits only briefly for a card that hangs."""
        self._ended.set()
        deadline_s = time.monotonic() + END_S
        growing = [watched for watched in self._watched.values() if watched.volume.grows]
        for thread in [_start_thread(partial(self._run_resize, watched, self._withdraw_offer)) for watched in growing]:
            thread.join(max(0.0, deadline_s - time.monotonic()))

    def note_role(self, volume: Volume, *, is_receiving: bool) -> None:
        """Remember whether this node receives copies of the volume, or has opened it.

        The volume then leaves room for running apps, and its `live` data counts as set aside, and may get extra space.
        """
        if volume.name in self._watched:
            self._watched[volume.name].is_receiving = is_receiving

    @contextmanager
    def make_room_for_copy(self, volume: Volume, copy_bytes: int) -> Iterator[None]:
        """Enlarge a volume of fixed size, if necessary, for a whole copy that arrives during this block.

        `copy_bytes` is the space that the data uses on the sender. The extra space is not taken back during the block, but
        may be at once afterwards. A failure to enlarge is only logged.
        """
        watched = self._watched.get(volume.name)
        if watched is None or volume.grows or not _sample_usage(watched):
            yield
            return
        watched.whole_copies += 1
        try:
            self._run_resize(watched, lambda _: extra_space.add_space_for_copy(volume, watched.file, copy_bytes))
            yield
        finally:
            watched.whole_copies -= 1
            watched.shrink_retry_s = 0.0

    def is_on_card(self, volume: Volume) -> bool:
        """Return whether the volume is a file on the card, as opposed to a part of a disk."""
        return (self._place / f"{volume.name}.btrfs").exists()

    def is_an_app_short_of_room(self) -> bool:
        """Return whether a growing volume is in use here, and half of the room that copies leave for apps is gone. Raises
        OSError."""
        in_use = (watched for watched in self._watched.values() if watched.usage and not watched.is_receiving)
        is_wanted = any(watched.volume.grows for watched in in_use)
        return is_wanted and measure_room(self._place) < compute_withheld_bytes(Rank.CURRENT_COPY) // 2

    def measure_app(self, volume: Volume, space: Space) -> int | None:
        """Return the size of the app's files in bytes, or None if it is not known at present.

        The last count is reused while the used `space` is within 2 % of what it was then. A new count runs in the
        background, unless the last one is too recent. This waits for a second at most.
        """
        last_measurement = self._measurements.get(volume.name)
        if last_measurement is not None:
            if abs(last_measurement.used_bytes - space.used_bytes) <= space.used_bytes // 50:
                return last_measurement.app_bytes
            if time.monotonic() < last_measurement.repeat_s:
                return None
        measurement = _Measurement(space.used_bytes)
        self._measurements[volume.name] = measurement

        def measure() -> None:
            started_s = time.monotonic()
            with suppress(OSError):  # the warning goes without the figure
                measurement.app_bytes = measure_files(self._place / volume.name / "live")
            measurement.repeat_s = time.monotonic() + 20 * (time.monotonic() - started_s)

        _start_thread(measure).join(1.0)
        return measurement.app_bytes

    def _sample_until_ended(self) -> None:
        """Sample the volumes at intervals, and more often while the card fills quickly."""
        last_room_bytes = 0
        fast_until_s = 0.0
        while not self._ended.is_set():
            with suppress(OSError):  # the watch on the storage reports a card that has failed
                room_bytes = self.sample()
                if last_room_bytes - room_bytes > max(sizing.STEP_BYTES, room_bytes // 50):
                    fast_until_s = time.monotonic() + FAST_FOR_S
                last_room_bytes = room_bytes
            period_s = FAST_SAMPLE_S if time.monotonic() < fast_until_s else SAMPLE_S
            self._ended.wait(period_s - time.monotonic() % period_s)  # with the timers of the daemons

    def sample(self) -> int:
        """Measure all volumes, start the resizes that are due, and return the card's room in bytes. Raises OSError.

        Resizes run in the background, one per volume at a time.
        """
        now_s = time.monotonic()
        for watched in self._watched.values():
            previous_usage = watched.usage
            watched.usage = _sample_usage(watched)
            if previous_usage and watched.usage and watched.usage.chunk_bytes > previous_usage.chunk_bytes:
                watched.grown_s = now_s
        room_bytes = measure_room(self._place) - self._sum_unreserved_bytes()
        for watched in self._watched.values():
            if watched.usage is None or now_s < watched.retry_s or (watched.worker and watched.worker.is_alive()):
                continue
            choose_work = self._choose_work_for_growing if watched.volume.grows else self._choose_work_for_fixed
            with suppress(OSError, VolumeError):  # it was unmounted just now
                if work := choose_work(watched, watched.usage, room_bytes - compute_withheld_bytes(watched.rank)):
                    watched.worker = _start_thread(partial(self._run_resize, watched, work))
        return room_bytes

    def _sum_unreserved_bytes(self, excluded: _WatchedVolume | None = None) -> int:
        """Return the space that the volumes, except `excluded`, have taken but not yet reserved on the card.

        What was reserved since the last sample must not count twice, so the volumes that owed space are sampled again.
        """
        owing = (watched for watched in self._watched.values() if (last_usage := watched.usage) and last_usage.owed_bytes)
        usages = (_sample_usage(watched) for watched in owing if watched is not excluded)
        return sum(usage.owed_bytes for usage in usages if usage)

    def _choose_work_for_growing(
        self, watched: _WatchedVolume, usage: Usage, room_bytes: int
    ) -> Callable[[_WatchedVolume], None] | None:
        """Return the function that resizes or shrinks a self-growing volume, or None if neither is due.

        `room_bytes` is what it may still take from the card. A resize is due if the size no longer suits that, or if the
        volume's sizes have changed.
        """
        sizes = (usage.size_bytes, usage.chunk_bytes, usage.reserved_bytes)
        if sizes != watched.handled or sizing.choose_size(usage, room_bytes) != usage.size_bytes:
            watched.handled = sizes
            return self._offer_room
        return self._shrink if self._is_shrink_due(watched, usage, room_bytes) else None

    def _is_shrink_due(self, watched: _WatchedVolume, usage: Usage, room_bytes: int) -> bool:
        """Return whether a volume should give space back: it has a surplus, and has neither grown nor failed to shrink
        lately.

        `room_bytes` is what it may still take from the card. If that is short, a tenth of the usual time without growth
        is enough.
        """
        quiet_s = self._quiet_s / 10 if room_bytes < sizing.SHORT_ROOM_BYTES else self._quiet_s
        is_quiet = time.monotonic() > max(watched.grown_s, self._started_s) + quiet_s
        return is_quiet and sizing.has_surplus(usage, watched.chunk_size_bytes, room_bytes) and _may_shrink(watched, usage)

    def _choose_work_for_fixed(
        self, watched: _WatchedVolume, usage: Usage, room_bytes: int
    ) -> Callable[[_WatchedVolume], None] | None:
        """Return the function that gives a volume of fixed size extra space for data that was set aside, or takes it back;
        None if neither is due.

        `room_bytes` is what it may still take from the card. Below one step, no extra space is given. When some is, the
        fill level and the number of folders are marked as handled in `watched`, so that they do not cause it twice.
        """
        has_extra = bool(read_own_size(watched.file))
        if watched.whole_copies or (not has_extra and usage.used_bytes < usage.size_bytes // 2):
            return None
        folders = extra_space.list_set_aside(watched.top, is_receiving=watched.is_receiving)
        if not folders:
            return self._return_extra_space if has_extra and _may_shrink(watched, usage) else None
        sizes = (50 * usage.used_bytes // usage.size_bytes, len(folders))
        if sizes == watched.handled or room_bytes < sizing.STEP_BYTES or space_of(watched.top).is_ample:
            return None
        watched.handled = sizes
        return lambda _: extra_space.add_extra_space(watched.volume, watched.file, folders, watched.rank)

    def _run_resize(self, watched: _WatchedVolume, work: Callable[[_WatchedVolume], None]) -> None:
        """Call `work` on a volume. If it fails, log a new error and have the volume handled again.

        The same error twice in a row delays the next attempt by `RETRY_S`.
        """
        try:
            work(watched)
            watched.error = ""
        except (VolumeError, OSError) as error:
            is_repeated = str(error) == watched.error
            watched.handled = ()
            watched.retry_s = time.monotonic() + RETRY_S * is_repeated
            watched.error = str(error)
            if not is_repeated:
                self._log(f"{watched.volume.name}: {error}")

    def _offer_room(self, watched: _WatchedVolume) -> None:
        """Reserve a growing volume's chunks, and resize it to include the card's free room. Raises VolumeError if the card
        cannot hold its data.

        The size of new chunks is limited, and stored in `watched`. If the card can hold the data but not all chunks, the
        volume may be shrunk instead. Nothing happens after the watch has ended.
        """
        with open_image(watched.file, watched.rank) as image:
            if self._ended.is_set():
                return
            if read_own_size(watched.file):  # it had a configured size until now
                os.removexattr(watched.file, OWN_SIZE)
            is_reserved = image.offer_room(partial(self._sum_unreserved_bytes, watched))
            watched.chunk_size_bytes = image.limit_chunk_size()
            if not is_reserved:
                usage = image.measure()
                if usage.used_bytes < usage.reserved_bytes and _may_shrink(watched, usage):
                    _put_off_shrinking(watched, usage)
                    image.resize(usage.reserved_bytes)  # moves the data out of the chunks that the card cannot hold
                    watched.shrink_retry_s = 0.0
                    return
                raise VolumeError("the card was filled while this volume grew, so its writes may fail. Free up space there")

    def _shrink(self, watched: _WatchedVolume) -> None:
        """Give one step of a growing volume's surplus back to the card, and then offer it the card's room again.

        Nothing happens if that is no longer due, or the watch has ended. A step that fails postpones the next one.
        """
        sync_file_system(watched.top)  # what is only in the page cache has its chunks, but does not count as used
        with open_image(watched.file, watched.rank) as image:
            if self._ended.is_set() or not self._is_shrink_due(watched, image.measure(), image.measure_own_room()):
                return
            _put_off_shrinking(watched, image.measure())
            if image.shrink_one_step():
                watched.shrink_retry_s = 0.0
        watched.usage = _sample_usage(watched)
        watched.grown_s = -math.inf  # a chunk that was moved is no growth
        self._offer_room(watched)

    def _return_extra_space(self, watched: _WatchedVolume) -> None:
        """Try to shrink a volume of fixed size back to its regular size."""
        if usage := watched.usage:
            _put_off_shrinking(watched, usage)
            extra_space.return_extra_space(watched.volume, watched.file)

    def _withdraw_offer(self, watched: _WatchedVolume) -> None:
        """Shrink a mounted volume to its reserved space, with a larger margin if it has grown lately."""
        if _sample_usage(watched):
            is_busy = time.monotonic() < watched.grown_s + self._quiet_s
            with open_image(watched.file, watched.rank) as image:
                image.withdraw_offer(sizing.WORKING_BYTES if is_busy else sizing.MARGIN_BYTES)


def _sample_usage(watched: _WatchedVolume) -> Usage | None:
    """Return the present sizes of a volume's file system, or None if it is not mounted from its file."""
    try:
        with open_descriptor(watched.top) as top:
            return measure_usage(watched.file, top)
    except OSError:
        return None


def _put_off_shrinking(watched: _WatchedVolume, usage: Usage) -> None:
    """Postpone the next attempt to shrink a volume. An attempt that fails may have moved data, so it is repeated only much
    later, or when a tenth was deleted."""
    watched.shrink_retry_s = time.monotonic() + SHRINK_RETRY_S
    watched.unshrinkable_bytes = usage.used_bytes


def _may_shrink(watched: _WatchedVolume, usage: Usage) -> bool:
    return time.monotonic() >= watched.shrink_retry_s or usage.used_bytes < watched.unshrinkable_bytes * 0.9


def _start_thread(work: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    return thread
