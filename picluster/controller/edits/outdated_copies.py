"""Finds out whether this copy of the inventory's folder would undo what was applied from another copy.

Each run leaves a digest of each setting on the nodes. A copy that has another value has either edited the setting, or missed
a change. It is an edit if the copy has had the nodes' value, and otherwise the setting is *unseen*. The nodes remember how
far each copy has come, and a copy keeps a record among its secrets. So a copy may go back to any earlier state of its own.

Secrets travel separately from the inventory, so a record from another copy proves less: it allows a value that the nodes
have never had, but no removal and no earlier value. The inventory has no revision number, because a CI job would never
commit it, and because undoing an edit with git would undo the number too.
"""

from __future__ import annotations

import enum
import hashlib
import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from functools import lru_cache
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.inventory.stored import StoredInventory, Table
from picluster.services.migrations import spell_containers

Digests = Mapping[str, str]
"""The digest of each setting, by `[SECTION]`, a tab and the key; or by the words for a file, such as `the image nginx`."""

UPDATE_ADVICE = "Bring this copy and its secrets up to date. To undo those changes instead, run: picluster up --overwrite"
BACKUP_PASSWORD = "the backup password"  # noqa: S105  the name of a setting
AUTHORITY = "the certificate authority"
"""The start of a setting's name, which its domain follows."""
MOST_COPIES = 32
"""How many names of copies the nodes remember, since each CI job may have another. A forgotten copy has its own record."""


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
    changed: Mapping[str, int] = field(default_factory=dict)
    """The serial number of each setting's last change. A record may lack this and the following fields."""
    earlier: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The digests that each setting has had before."""
    copies: Mapping[str, int] = field(default_factory=dict)
    """The last serial number at which a copy had missed nothing, by `LocalCopy.name` and `LocalCopy.secrets_name`."""
    revoked: tuple[str, ...] = ()
    """The digests of the VPN devices and site users that were removed (`picluster.sites.access_lists`)."""

    def describe_origin(self) -> str:
        return f"{self.who} changed the Pis from another copy of this folder, last on {self.when}"


def read_applied_settings(text: str) -> AppliedSettings:
    """A missing or damaged record counts as none: the other nodes have it too, and a copy without one has seen nothing."""
    with suppress(ValueError, TypeError, KeyError):
        fields = json.loads(text)
        return AppliedSettings(
            int(fields["serial"]),
            str(fields["who"]),
            str(fields["when"]),
            dict(fields["digests"]),
            {name: int(serial) for name, serial in dict(fields.get("changed", {})).items()},
            {name: list(digests) for name, digests in dict(fields.get("earlier", {})).items()},
            {name: int(serial) for name, serial in dict(fields.get("copies", {})).items()},
            tuple(map(str, fields.get("revoked", ()))),
        )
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
    name: str = ""
    """Stands for the computer and the folder."""
    secrets_name: str = ""
    """Stands for the record that came with the secrets, the same in each CI job. Empty if this copy wrote `last`."""
    is_last_foreign: bool = False
    """Whether `last` is missing, or was written by another copy or another CI job."""
    waiting: frozenset[str] = frozenset()
    """The files and images that the run leaves as the nodes have them, as those of other apps in `up NAME`."""
    admitted: Mapping[str, str] = field(default_factory=dict)
    """The command that removes each device and user that the run would let in, by the digest of its credential."""
    own_with_values: Digests = field(default_factory=dict)
    """The keys of its inventory as 0.9.0 has recorded them, with the values of containers. These are never stored."""
    adopted: frozenset[str] = frozenset()
    """The images that it has taken over from the nightly run, which writes no record."""

    def _has_installed_value(self, name: str, newest: AppliedSettings) -> bool:
        own = self.own.get(name)
        return name in self.adopted or newest.digests.get(name) in (own, self.own_with_values.get(name, own))

    def choose_newest(self, on_nodes: Iterable[AppliedSettings]) -> AppliedSettings:
        """Return the newest record. Two copies may have used one number, each while other nodes were off.

        A record without a number is of no run: it is missing, or says what a folder from a backup has.
        """
        known = (*on_nodes, self.last)
        revoked = tuple(sorted({digest for record in known for digest in record.revoked}))
        records = [replace(record, revoked=revoked) for record in known if record.serial]
        records = records or [AppliedSettings(revoked=revoked)]
        newest = max(records, key=lambda record: (record.serial, record.digests != self.last.digests, len(record.changed)))
        alike = (record for record in records if (record.serial, record.digests) == (newest.serial, newest.digests))
        return replace(newest, copies=dict(sorted(pair for record in alike for pair in record.copies.items())))

    def list_unseen(self, newest: AppliedSettings) -> list[str]:
        if not newest.serial:
            return []
        names = {**newest.digests, **self.last.digests, **self.own}
        likely_serial = self._estimate_serial(newest)
        return [
            name
            for name in names
            if not self._has_seen(name, newest, likely_serial)
            # Without a file or a pinned image, a run leaves that of the Pis alone, or fails for that reason.
            and (not is_file(name) or (name in newest.digests and name in self.own))
        ]

    def _has_seen(self, name: str, newest: AppliedSettings, likely_serial: int) -> bool:
        installed = newest.digests.get(name)
        changed = newest.changed.get(name, 0)
        is_in_record = self.last.digests.get(name) == installed
        if self._has_installed_value(name, newest) or (is_in_record and not self.is_last_foreign):
            return True
        if name == BACKUP_PASSWORD or name.startswith(AUTHORITY):
            return False  # a copy that lacks it makes a new one, which opens no backup, or which no device trusts
        was_here = changed <= newest.copies.get(self.name, -1)
        if self._goes_back(name, newest):
            return was_here and self.is_last_foreign  # an old record of its own means that the folder is from a backup
        return was_here or is_in_record or changed <= likely_serial

    def _goes_back(self, name: str, newest: AppliedSettings) -> bool:
        """Tell whether this copy lacks the setting, or has a value that the nodes had before."""
        return not self.own.get(name) or self.own[name] in newest.earlier.get(name, ())

    def _estimate_serial(self, newest: AppliedSettings) -> int:
        """Return how far a copy has come that is used for the first time, or -1 if nothing shows that.

        It has got as far as the last change of the inventory that it has, or as the last run with the same stored secrets.
        """
        if not self.secrets_name or self.name in newest.copies:
            return -1
        serials = (
            serial
            for name, serial in newest.changed.items()
            if not is_file(name) and self._has_installed_value(name, newest) and not self._goes_back(name, newest)
        )
        return max((newest.copies.get(self.secrets_name, -1), *serials))

    def list_undone_subjects(self, newest: AppliedSettings) -> list[str]:
        """Return the sections and files whose unseen settings this run would undo."""
        result = self._predict_digests(newest)
        undone = (name for name in self.list_unseen(newest) if result.get(name) != newest.digests.get(name))
        return list(dict.fromkeys(map(_subject_of, undone)))

    def _predict_digests(self, newest: AppliedSettings) -> Digests:
        """Return what the nodes would have after this run."""
        return _take_over(self.asked.digests, newest.digests, self.waiting)

    def list_missed_removals(self, newest: AppliedSettings) -> list[str]:
        """Return the commands that this copy has to repeat before it may install its lists."""
        return sorted(self.admitted[digest] for digest in newest.revoked if digest in self.admitted)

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
        is_overwriting = self.if_outdated is IfOutdated.OVERWRITE
        unseen = [name for name in self.list_unseen(newest) if name in self.waiting or not is_overwriting]
        digests = _take_over(self._predict_digests(newest), newest.digests, unseen)
        author = newest if unseen else self.asked
        for_nodes = newest if digests == newest.digests else _record_change(newest, author, digests)
        if not unseen:
            own = dict.fromkeys(filter(None, (self.name, self.secrets_name)), for_nodes.serial)
            others = sorted((pair for pair in newest.copies.items() if pair[0] not in own), key=lambda pair: -pair[1])
            for_nodes = replace(for_nodes, copies=dict(others[: MOST_COPIES - len(own)]) | own)
        before = self.own if self.is_last_foreign else self.last.digests
        return for_nodes, replace(for_nodes, digests=_take_over(digests, before, unseen))


def build_removal_records(
    copy: LocalCopy, newest: AppliedSettings, revoked: Iterable[str]
) -> tuple[AppliedSettings, AppliedSettings]:
    """Return what the nodes and the copy store after a removal has changed only the files in `copy.asked`, on the nodes.

    A file that the copy had not seen before stays unseen.
    """
    changed = {name: digest for name, digest in copy.asked.digests.items() if newest.digests.get(name, digest) != digest}
    for_nodes = _record_change(newest, copy.asked, {**newest.digests, **changed}) if changed else newest
    for_nodes = replace(for_nodes, revoked=tuple(sorted({*newest.revoked, *revoked})))
    if copy.last.digests == newest.digests:
        return for_nodes, for_nodes
    seen = {name: digest for name, digest in changed.items() if copy.last.digests.get(name) == newest.digests[name]}
    return for_nodes, replace(copy.last, digests={**copy.last.digests, **seen}, revoked=for_nodes.revoked)


def _record_change(newest: AppliedSettings, author: AppliedSettings, digests: Digests) -> AppliedSettings:
    serial = newest.serial + 1
    names = [name for name in {**newest.digests, **digests} if digests.get(name) != newest.digests.get(name)]
    replaced = {
        name: sorted({*newest.earlier.get(name, ()), newest.digests[name]}) for name in names if name in newest.digests
    }
    changed = {**newest.changed, **dict.fromkeys(names, serial)}
    earlier = {**newest.earlier, **replaced}
    return AppliedSettings(serial, author.who, author.when, digests, changed, earlier, newest.copies, newest.revoked)


@lru_cache(maxsize=4)
def digest_inventory(text: str) -> Digests:
    """Return the digests of an inventory's keys. `text` is the inventory as nodes get it, in any format."""
    return {
        name: hashlib.sha256(json.dumps(value, sort_keys=True, default=str).encode()).hexdigest()[:16]
        for name, value in _list_settings(spell_containers(StoredInventory.read(text)).tables)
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
