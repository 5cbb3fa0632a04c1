"""Finds out whether this copy of the inventory's folder would undo what was applied from another copy.

Each run leaves a digest of each setting on the nodes, and among its own secrets, which are not under version control. A
setting is *unseen* if the nodes' digest is neither the one that this copy applied last, nor the one that it has now. So a
copy may go back to any earlier state of its own, and one that was brought up to date needs no further step.
"""

from __future__ import annotations

import enum
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import field, replace
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.inventory.stored import StoredInventory, Table

Digests = Mapping[str, str]
"""The digest of each setting, by `[SECTION]`, a tab and the key; or by the words for a file, such as `the image nginx`."""

UPDATE_ADVICE = "Bring this copy and its secrets up to date. To undo those changes instead, run: picluster up --overwrite"


class IfOutdated(enum.Enum):
    """What a run does about unseen settings."""

    STOP = enum.auto()
    OVERWRITE = enum.auto()
    CONTINUE = enum.auto()
    """For `recover`, since the other copy may be lost. The settings stay unseen, so the next `up` stops."""


@frozen_dataclass
class AppliedSettings:
    serial: int = 0
    """Counts the runs that have changed a setting, since the clocks of computers and Pis may differ."""
    who: str = ""
    when: str = ""
    digests: Digests = field(default_factory=dict)

    def describe_origin(self) -> str:
        return f"{self.who} changed the Pis from another copy of this folder, last on {self.when}"


def read_applied_settings(text: str) -> AppliedSettings:
    """A missing or damaged record counts as none: the other nodes have it too, and a copy without one has seen nothing."""
    with suppress(ValueError, TypeError, KeyError):
        fields = json.loads(text)
        return AppliedSettings(int(fields["serial"]), str(fields["who"]), str(fields["when"]), dict(fields["digests"]))
    return AppliedSettings()


@frozen_dataclass
class LocalCopy:
    """The folder from which a run was started."""

    last: AppliedSettings
    own: Digests
    """What its files say."""
    asked: AppliedSettings
    """What the run installs, without a serial number. With `up NAME`, most of it comes from the Pis."""
    if_outdated: IfOutdated = IfOutdated.STOP

    def choose_newest(self, on_nodes: Iterable[AppliedSettings]) -> AppliedSettings:
        """Return the newest record. Two copies may have used one number, each while other nodes were off."""
        return max((self.last, *on_nodes), key=lambda record: (record.serial, record.digests != self.last.digests))

    def list_unseen(self, newest: AppliedSettings) -> list[str]:
        names = {**newest.digests, **self.last.digests, **self.own}
        return [
            name
            for name in names
            if newest.digests.get(name) not in (self.last.digests.get(name), self.own.get(name))
            # Without a file or a pinned image, a run leaves that of the Pis alone, or fails for that reason.
            and (not is_file(name) or (name in newest.digests and name in self.own))
        ]

    def list_undone_subjects(self, newest: AppliedSettings) -> list[str]:
        """Return the sections and files whose unseen settings this run would undo."""
        undone = (name for name in self.list_unseen(newest) if self.asked.digests.get(name) != newest.digests.get(name))
        return list(dict.fromkeys(map(_subject_of, undone)))

    def describe_undoing(self, newest: AppliedSettings) -> str:
        """Return what stops this run, or "" if it may continue."""
        undone = self.list_undone_subjects(newest)
        if not undone or self.if_outdated is not IfOutdated.STOP:
            return ""
        installed, asked = ({_subject_of(name) for name in record.digests} for record in (newest, self.asked))
        subjects_by_verb: dict[str, list[str]] = {}
        for subject in undone:
            verb = "remove" if subject not in asked else "bring back" if subject not in installed else "change"
            subjects_by_verb.setdefault(verb, []).append(subject)
        effects = "; ".join(f"{verb} {', '.join(subjects)}" for verb, subjects in subjects_by_verb.items())
        return f"{newest.describe_origin()}. This copy is missing those changes and would {effects}"

    def build_records(self, newest: AppliedSettings) -> tuple[AppliedSettings, AppliedSettings]:
        """Return what the nodes and this copy store for this run."""
        unseen = [] if self.if_outdated is IfOutdated.OVERWRITE else self.list_unseen(newest)
        digests = _take_over(self.asked.digests, newest.digests, unseen)
        author = newest if unseen else self.asked
        for_nodes = newest if digests == newest.digests else replace(author, serial=newest.serial + 1, digests=digests)
        return for_nodes, replace(for_nodes, digests=_take_over(digests, self.last.digests, unseen))


def digest_inventory(text: str) -> Digests:
    """Return the digests of an inventory's keys. `text` is the inventory as nodes get it."""
    return {
        name: hashlib.sha256(json.dumps(value, sort_keys=True, default=str).encode()).hexdigest()[:16]
        for name, value in _list_settings(StoredInventory.read(text).tables)
    }


def _list_settings(tables: Table) -> Iterator[tuple[str, Any]]:
    """A section has an entry of its own, since `[nodes.pi4]` means something without any key."""
    for kind, table in tables.items():
        entries = table if isinstance(table, Mapping) else {"": table}
        sections = {name: keys for name, keys in entries.items() if isinstance(keys, Mapping)}
        for name, keys in sections.items():
            yield f"[{kind}.{name}]\t", None
            yield from _flatten(f"[{kind}.{name}]\t", keys)
        yield from _flatten(f"[{kind}]\t", {key: value for key, value in entries.items() if key not in sections})
        if not entries:
            yield f"[{kind}]\t", None


def _flatten(prefix: str, table: Table) -> Iterator[tuple[str, Any]]:
    for key, value in table.items():
        if isinstance(value, Mapping):
            yield from _flatten(f"{prefix}{key}.", value)
        else:
            yield prefix + key, value


def is_file(name: str) -> bool:
    """Tell whether the name of a setting stands for a file or an image, and not for a key of the inventory."""
    return not name.startswith("[")


def _subject_of(name: str) -> str:
    return name.partition("\t")[0]


def _take_over(digests: Digests, source: Digests, names: Iterable[str]) -> Digests:
    """Return `digests` with these settings as `source` has or lacks them."""
    merged = {**digests, **{name: source.get(name, "") for name in names}}
    return {name: digest for name, digest in merged.items() if digest}
