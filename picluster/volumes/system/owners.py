"""Gives files that came from another node to the users whom they had there.

A file has the number of its user, and packages get other numbers for their users on each node: `mosquitto` may be 108 here
and 111 there. So the directory notes which names belong to which numbers, as an extended attribute, which is copied with the
data (man 7 xattr).
"""

from __future__ import annotations

import grp
import json
import os
import pwd
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.volumes.remote.copies import read_attribute

NOTE = "user.picluster.owners"
NOBODY = 65_534
FIRST_FREE = 100
"""IDs below this one are the same on every Debian (Debian Policy, section 9.2.2)."""
FIRST_TEMPORARY = 65_000
"""The same section reserves the IDs from here up to `NOBODY`, so that no account gets them."""

IdsByName = Mapping[str, int]
"""User or group IDs by name."""


@frozen_dataclass
class Accounts:
    users: IdsByName
    groups: IdsByName


def read_local_accounts() -> Accounts:
    """Return this node's users and groups whose IDs were chosen here, and so may differ on other nodes."""
    users = {entry.pw_name: entry.pw_uid for entry in pwd.getpwall()}
    groups = {entry.gr_name: entry.gr_gid for entry in grp.getgrall()}
    return Accounts(_select_dynamic_ids(users), _select_dynamic_ids(groups))


def map_changed_ids(previous_ids: IdsByName, local_ids: IdsByName) -> dict[int, int]:
    """Return the local ID for each previous ID whose name has another ID on this node."""
    id_pairs = ((number, local_ids.get(name.partition(":")[0], number)) for name, number in previous_ids.items())
    return {number: new_number for number, new_number in id_pairs if new_number != number}


def remap_owners(directory: Path, local_accounts: Accounts) -> int:
    """Give all files below a directory the IDs that their owners have on this node, and note these accounts there. Return
    how many files have changed. Raises OSError.

    If one owner's new ID is another one's old ID, a file does not show whether it was changed already. Such files get a
    temporary ID first. So each pass may be repeated after an interruption, and may meet a file under several names.
    """
    previous = _read_noted_accounts(directory)
    users, temporary_users = _plan_first_pass(previous.users, local_accounts.users)
    groups, temporary_groups = _plan_first_pass(previous.groups, local_accounts.groups)
    needs_second_pass = bool(temporary_users or temporary_groups)
    if needs_second_pass:
        _note_accounts(directory, {**previous.users, **temporary_users}, {**previous.groups, **temporary_groups})
    changed_count = _change_owners(directory, users, groups)
    if needs_second_pass:
        _note_accounts(directory, {**local_accounts.users, **temporary_users}, {**local_accounts.groups, **temporary_groups})
        users = map_changed_ids(temporary_users, local_accounts.users)
        groups = map_changed_ids(temporary_groups, local_accounts.groups)
        _change_owners(directory, users, groups)
    if previous != local_accounts:
        _note_accounts(directory, local_accounts.users, local_accounts.groups)
    return changed_count


def _plan_first_pass(previous_ids: IdsByName, local_ids: IdsByName) -> tuple[dict[int, int], IdsByName]:
    """Return the changes of IDs for the first pass, and the temporary IDs among their results. Those are named `NAME:ID`,
    since no account has a colon in its name."""
    changes = map_changed_ids(previous_ids, local_ids)
    used_ids = {*previous_ids.values(), *local_ids.values()}
    free_ids = (number for number in range(FIRST_TEMPORARY, NOBODY) if number not in used_ids)
    substitutes = dict(zip(sorted(changes.keys() & changes.values()), free_ids, strict=False))
    temporary_ids = {
        f"{name}:{substitutes[number]}": substitutes[number] for name, number in local_ids.items() if number in substitutes
    }
    return {old: substitutes.get(new, new) for old, new in changes.items()}, temporary_ids


def _change_owners(directory: Path, users: Mapping[int, int], groups: Mapping[int, int]) -> int:
    """Replace these user and group IDs in all files below a directory, and return how many files have changed.

    `users` and `groups` map each old ID to its new one. Other IDs stay.
    """
    changed_count = 0
    for path in _walk_paths(directory) if users or groups else ():
        status = os.lstat(path)
        owner = users.get(status.st_uid, status.st_uid), groups.get(status.st_gid, status.st_gid)
        if owner != (status.st_uid, status.st_gid):
            os.chown(path, *owner, follow_symlinks=False)
            changed_count += 1
    return changed_count


def _note_accounts(directory: Path, users: IdsByName, groups: IdsByName) -> None:
    """Store on the directory to whom the IDs of its files belong."""
    os.setxattr(directory, NOTE, json.dumps([dict(users), dict(groups)], separators=(",", ":")).encode())


def _read_noted_accounts(directory: Path) -> Accounts:
    """Return the accounts that the last node to use the directory has noted on it, or empty ones. Raises OSError."""
    with suppress(ValueError):
        users, groups = json.loads(read_attribute(directory, NOTE))
        return Accounts(users, groups)
    return Accounts({}, {})


def _select_dynamic_ids(ids: IdsByName) -> IdsByName:
    """Return the IDs that a node chooses itself, without those that are fixed on every Debian."""
    return {name: number for name, number in sorted(ids.items()) if FIRST_FREE <= number < NOBODY}


def _walk_paths(directory: Path) -> Iterator[str]:
    yield str(directory)
    for parent, directories, files in os.walk(directory):
        yield from (os.path.join(parent, name) for name in (*directories, *files))  # noqa: PTH118  there may be many
