"""Why a service or a node is in its state: a code with values. Programs decide by the code, and people read its sentence.

The programs of a node also tell each other reasons about a service or a volume, as JSON in files.
"""

from __future__ import annotations

import enum
import json
import math
from collections.abc import Iterable
from contextlib import suppress
from functools import lru_cache
from itertools import chain, repeat

from picluster.core.frozen import frozen_dataclass


class Code(enum.Enum):
    """The codes of reasons. `SENTENCES` shows what each means. The values are public: they are in JSON and on the wire.

    Each code needs a row in `picluster.core.conditions.judgements`.
    """

    OTHER = "other"
    # why a service cannot run on a node
    NO_DEVICE = "no-device"
    NO_SHARE = "no-share"
    NO_IMAGE = "no-image"
    PORTS_LEFT = "ports-left"
    LOW_MEMORY = "low-memory"
    CARD_FULL = "card-full"
    RUN_FULL = "run-full"
    CARD_DAMAGED = "card-damaged"
    UNREACHABLE = "unreachable"
    ACCESS_RULES_UNCONFIRMED = "guards-unconfirmed"
    NO_EXECUTOR = "no-executor"
    OUTDATED = "outdated"
    UNTRIED = "untried"
    DATA_ONLY_ON = "data-only-on"
    DATA_ELSEWHERE = "data-elsewhere"
    NEWEST_DATA_LOST = "newest-data-lost"
    DATA_LOST = "data-lost"
    DATA_MISSING = "data-missing"
    DATA_FOREIGN = "data-foreign"
    DATA_WAITS = "data-waits"
    COPY_UNCHECKED = "copy-unchecked"
    COPY_INCOMPLETE = "copy-incomplete"
    COPY_DAMAGED = "copy-damaged"
    STORAGE_FAILED = "storage-failed"
    VOLUME_REFUSED = "volume-refused"
    RESTORE_UNFINISHED = "restore-unfinished"
    RESTORE_AWAITED = "restore-awaited"
    REFILL_UNFINISHED = "refill-unfinished"
    # why it does not run, or not well
    STOPPED_BY_HAND = "stopped-by-hand"
    MAINTAINED = "maintained"
    ENDED = "ended"
    KEEPS_CRASHING = "keeps-crashing"
    LAYER_SUSPECTED = "layer-suspected"
    PORT_TAKEN = "port-taken"
    RUNS_AGAIN = "runs-again"
    NEEDED_SIGKILL = "needed-sigkill"
    PAUSED = "paused"
    LEASE_KILL = "lease-kill"
    CHECK_PENDING = "check-pending"
    CHECK_FAILED = "check-failed"
    CHECKS_STOPPED = "checks-stopped"
    PORT_PENDING = "port-pending"
    QUEUED = "queued"
    AWAITS_UNIT = "awaits-unit"
    AWAITS_MEMORY = "awaits-memory"
    AWAITS_SHARE = "awaits-share"
    # what to know while it runs
    WORK_DONE = "work-done"
    ENDS_EARLY = "ends-early"
    MOVED_IN_VAIN = "moved-in-vain"
    HANDOVER = "handover"
    NOT_CHECKED = "not-checked"
    PORT_SILENT = "port-silent"
    SHARE_SILENT = "share-silent"
    SITE_DOWN = "site-down"
    USES_DEVICE = "uses-device"
    ONE_COPY = "one-copy"
    COPY_UNDER_WAY = "copy-under-way"
    TRIAL_NOT_COPIED = "trial-not-copied"
    VOLUME_LOW = "volume-low"
    VOLUME_FULL = "volume-full"
    LAYER_LARGE = "layer-large"
    DAMAGE_FOUND = "damage-found"
    FRESH_LAYER = "fresh-layer"
    LAYER_NOT_KEPT = "layer-not-kept"
    LAYER_SKIPPED = "layer-skipped"
    CERTIFICATE_AWAITED = "certificate-awaited"
    CERTIFICATE_UNSAVED = "certificate-unsaved"
    CERTIFICATE_MISSING = "certificate-missing"
    CERTIFICATE_NOT_RENEWED = "certificate-not-renewed"
    # what is wrong with a node
    CANNOT_HOLD = "cannot-hold"
    LINK_LOSSY = "link-lossy"
    NO_BROADCASTS = "no-broadcasts"
    ADDRESS_OUTSIDE = "address-outside"
    ON_WIFI = "on-wifi"
    READING = "reading"
    NO_GATE = "no-gate"
    DATAGRAMS_DROPPED = "datagrams-dropped"
    # why nothing would take over
    LAST_MAJORITY = "last-majority"
    REHEARSAL_FAILED = "rehearsal-failed"

    @classmethod
    def _missing_(cls, _value: object) -> Code:
        """Treat an unknown code, which comes from a later release, as `OTHER`."""
        return cls.OTHER


SENTENCES = {
    Code.NO_DEVICE: "no {}",
    Code.NO_SHARE: "the share {} is not mounted",
    Code.NO_IMAGE: "no image; run picluster up",
    Code.PORTS_LEFT: "its ports are used by another program",
    Code.LOW_MEMORY: "needs {} MB of memory, and this board has {}",
    Code.CARD_FULL: "its card is full",
    Code.RUN_FULL: "its /run is full",
    Code.CARD_DAMAGED: "{} is damaged on its card, and picluster up can repair it",
    Code.UNREACHABLE: "a firewall blocks access to {}",
    Code.ACCESS_RULES_UNCONFIRMED: "it may have missed new access rules, so it admits nobody",
    Code.NO_EXECUTOR: "no executor answers on this node",
    Code.OUTDATED: "has missed an update",
    Code.UNTRIED: "its version there has not been tested with its data",
    Code.DATA_ONLY_ON: "its data is only on {}",
    Code.DATA_ELSEWHERE: "its newest data is on {}",
    Code.NEWEST_DATA_LOST: "its newest data is lost. To use the older copy on {}: sudo picluster volumes accept {}",
    Code.DATA_LOST: "its data is lost: picluster restore, or on its Pi: sudo picluster volumes start-empty {}",
    Code.DATA_MISSING: "its data is missing from its folder: is the card new, or a disk not mounted?",
    Code.DATA_FOREIGN: "its folder contains different files than before",
    Code.DATA_WAITS: "its data {}",
    Code.COPY_UNCHECKED: "its copy was not checked yet",
    Code.COPY_INCOMPLETE: "its copy is {} % complete",
    Code.COPY_DAMAGED: "its copy of {} is damaged",
    Code.STORAGE_FAILED: "its storage {}",
    Code.VOLUME_REFUSED: "its volume cannot be opened: {}",
    Code.RESTORE_UNFINISHED: "its restore was interrupted",
    Code.RESTORE_AWAITED: "its recovery is not finished",
    Code.REFILL_UNFINISHED: "a rollback has not finished restoring its data",
    Code.STOPPED_BY_HAND: "stopped by hand",
    Code.MAINTAINED: "stopped, and in maintenance",
    Code.KEEPS_CRASHING: "keeps crashing",
    Code.LAYER_SUSPECTED: "it cannot start, since its files outside its mounts {}",
    Code.PORT_TAKEN: "another program uses its port {}",
    Code.RUNS_AGAIN: "it has just restarted",
    Code.NEEDED_SIGKILL: "its last stop needed SIGKILL",
    Code.PAUSED: "paused until its lease is renewed",
    Code.LEASE_KILL: "killed by picluster because {}",
    Code.CHECK_PENDING: "it has not passed its check yet",
    Code.CHECKS_STOPPED: "its checks have stopped on this node: is the board hung?",
    Code.PORT_PENDING: "its port {} does not answer yet",
    Code.QUEUED: "it is waiting for other apps to start",
    Code.AWAITS_UNIT: "it is waiting for another unit (see systemctl list-jobs)",
    Code.AWAITS_MEMORY: "it is waiting for {} MB of free memory",
    Code.AWAITS_SHARE: "it is waiting for the share {}, whose server is not responding",
    Code.WORK_DONE: "its work is done",
    Code.ENDS_EARLY: "it is restarted while {} starts",
    Code.MOVED_IN_VAIN: "it has failed on another Pi too, so it is not moved again",
    Code.NOT_CHECKED: "it is not checked, since the companion does not run",
    Code.PORT_SILENT: "its port {} does not answer",
    Code.SHARE_SILENT: "the server for the share {} is not responding",
    Code.SITE_DOWN: "{} is down",
    Code.USES_DEVICE: "it uses {}",
    Code.ONE_COPY: "one copy of its data",
    Code.COPY_UNDER_WAY: "{} gets one: {}",
    Code.TRIAL_NOT_COPIED: "its writes during the trial of an update have no copy yet",
    Code.VOLUME_LOW: "volume {} is {} % full",
    Code.VOLUME_FULL: "volume {} is full",
    Code.LAYER_LARGE: "volume {} is running out of room on {}: {} has {} outside its mounts",
    Code.DAMAGE_FOUND: "damaged data was found on {}",
    Code.FRESH_LAYER: "its earlier files outside its mounts are set aside, since {}",
    Code.LAYER_NOT_KEPT: "its files outside its mounts have no replica or backup, since its volume {}",
    Code.LAYER_SKIPPED: "it runs without its files outside its mounts, since it did not start with them",
    Code.CERTIFICATE_AWAITED: "waiting for a certificate for {}",
    Code.CERTIFICATE_UNSAVED: "no certificate for {} can be installed: {}",
    Code.CERTIFICATE_MISSING: "no certificate for {}: {}",
    Code.CERTIFICATE_NOT_RENEWED: "{} was not renewed: {}",
    Code.CANNOT_HOLD: "cannot hold {}: {}",
    Code.LINK_LOSSY: "its link loses about {} % of its packets",
    Code.NO_BROADCASTS: "{} at {} does not answer broadcasts",
    Code.ADDRESS_OUTSIDE: "{} lies outside its network {}",
    Code.ON_WIFI: "is on Wi-Fi ({}) instead of Ethernet ({})",
    Code.NO_GATE: (
        "If this agent hangs or is killed, the kernel continues to answer for its addresses for up to three seconds:  {}"
    ),
    Code.DATAGRAMS_DROPPED: "{} datagrams came that are {}",
    Code.READING: "{}: {}",
    Code.LAST_MAJORITY: "too few Pis would be left for a majority",
    Code.REHEARSAL_FAILED: "it has failed its rehearsal",
}
"""The sentence for each code, which no program reads. A reason with any other code carries its text as its value."""
AFTER_REMOVAL = "removal"
"""The value of the reason `OUTDATED` if the newest version has only taken a user's access away."""
ADDRESS_SEPARATOR = ", "
"""Joins the names in the first value of `CANNOT_HOLD`."""
NEW_VOLUME = "new"
"""The second value of `DATA_WAITS` for a volume that has never been used."""
BY_WALL_CLOCK = "wall-clock"
"""Marks an age that relies on a node's time of day (`picluster.core.conditions.older_copies`)."""


@frozen_dataclass
class Reason:
    """A code, and the values that fill the gaps in its sentence."""

    code: Code
    values: tuple[str, ...] = ()

    def value(self, place: int = 0) -> str:
        """Return the value at the index `place`, or "" if a node has sent too few."""
        return self.values[place] if place < len(self.values) else ""

    def __str__(self) -> str:
        sentence = SENTENCES.get(self.code)
        if sentence is None:
            return " ".join(self.values) or "a reason that this version does not know"
        values = chain(self.values, repeat("?"))
        return sentence.format(*(next(values) for _ in range(sentence.count("{}"))))


def make_reason(code: Code, *values: object) -> Reason:
    return Reason(code, tuple(map(str, values)))


def encode_copy_age(age_s: float | None, *, is_by_wall_clock: bool = False) -> tuple[str, ...]:
    """Return the values of a reason that give the age of an older copy. The age is rounded up, so that the reason does not
    change each second.

    An `age_s` that is None or negative gives one empty value. `is_by_wall_clock` adds a second value to a known age, which
    says that the wall clock measured it.
    """
    if age_s is None or age_s < 0:
        return ("",)
    step_s = 10 if age_s < 120 else 60
    rounded = str(math.ceil(age_s / step_s) * step_s)
    return (rounded, BY_WALL_CLOCK) if is_by_wall_clock else (rounded,)


def extract_error_reason(error: Exception) -> Reason:
    """Return the `Reason` that the error was raised with, or else one with the code `OTHER` and the error's message."""
    return next((argument for argument in error.args if isinstance(argument, Reason)), Reason(Code.OTHER, (str(error),)))


def describe_reasons(reasons: Iterable[Reason]) -> str:
    """Join the sentences of the reasons with semicolons, without duplicates."""
    return "; ".join(dict.fromkeys(map(str, reasons)))


class HasReasons:
    """A base for values that have reasons."""

    __slots__ = ()
    reasons: tuple[Reason, ...]

    def find_reason(self, *codes: Code) -> Reason | None:
        """Return the first reason with one of these codes, or None."""
        for cause in self.reasons:
            if cause.code in codes:
                return cause
        return None


class ReportWithNote(HasReasons):
    """A base for reports, which have their reasons twice: as codes, and as the note for people."""

    __slots__ = ()
    note: str

    def __post_init__(self) -> None:
        """Derive the note from the reasons. A note without reasons gets the code `OTHER`."""
        if self.reasons:
            object.__setattr__(self, "note", describe_reasons(self.reasons))
        elif self.note:
            object.__setattr__(self, "reasons", (Reason(Code.OTHER, (self.note,)),))


def encode_reasons(*reasons: Reason | None) -> str:
    """Encode the reasons as JSON for a file that `parse_reasons` parses. Return "" if there are none."""
    entries = [[reason.code.value, *reason.values] for reason in reasons if reason is not None]
    return json.dumps(entries) if entries else ""


@lru_cache(maxsize=256)
def parse_reasons(note: str) -> tuple[Reason, ...]:
    """Parse JSON from `encode_reasons`. Any other text gets the code `OTHER`."""
    if note.startswith('[["'):
        with suppress(ValueError, TypeError):
            return tuple(Reason(Code(code), tuple(map(str, values))) for code, *values in json.loads(note))
    return (Reason(Code.OTHER, (note,)),) if note else ()
