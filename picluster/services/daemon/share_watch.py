"""Finds the network shares that are not mounted, and retries them. systemd tries a line of /etc/fstab only once, but a NAS
boots more slowly than a Pi."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import list_mount_units

CHECK_INTERVAL_NS = NS_PER_S
LOOKS_UNTIL_SILENT = 3
RETRY_NS = 15 * NS_PER_S
ON_DEMAND = "autofs"
"""The file system type of a share that is mounted on demand. It counts as mounted until an attempt has failed."""


class MountUnits(Protocol):
    def start(self, unit: str) -> None:
        """Ask systemd to start the mount unit, without waiting."""

    def request_states(self, units: list[str]) -> None:
        """Ask systemd for the states of these units, without waiting for the answers."""

    def state(self, unit: str) -> str:
        """Return the unit's last known ActiveState, or an empty string if none is known."""


class ShareWatch:
    def __init__(self, systemd: MountUnits, file_system: Callable[[str], str]) -> None:
        self._systemd = systemd
        self._file_system = file_system
        self._checked_ns: dict[str, int] = {}
        self._missing_since_ns: dict[str, int] = {}
        """The time at which each missing share was found missing, or was last tried."""

    def find_missing_shares(self, now_ns: int, shares: Iterable[str], *, may_mount: bool) -> list[str]:
        """Return those of the shares that are not mounted. With `may_mount`, systemd is asked now and then to mount
        them."""
        for share in shares:
            if now_ns >= self._checked_ns.get(share, -CHECK_INTERVAL_NS) + CHECK_INTERVAL_NS:
                self._checked_ns[share] = now_ns
                self._check_share(now_ns, share, may_mount=may_mount)
        return [share for share in shares if share in self._missing_since_ns]

    def _check_share(self, now_ns: int, share: str, *, may_mount: bool) -> None:
        """Record whether the share is mounted, and start its mount units if a retry is due and allowed. A share that is
        mounted on demand counts as missing only after one of its units has failed.

        Without `may_mount`, no unit is started. A retry is due `RETRY_NS` after the share went missing or was last tried;
        that time is forgotten once it is mounted.
        """
        file_system = self._file_system(share)
        units = list_mount_units([share])
        if file_system == ON_DEMAND and share not in self._missing_since_ns:
            self._systemd.request_states(units)
            if not any(self._systemd.state(unit) == "failed" for unit in units):
                return
        if file_system not in ("", ON_DEMAND):
            self._missing_since_ns.pop(share, None)
        elif now_ns >= self._missing_since_ns.setdefault(share, now_ns) + RETRY_NS and may_mount:
            self._missing_since_ns[share] = now_ns
            for unit in units:
                self._systemd.start(unit)


class ShareWaits:
    """Finds the starts that hang in the check of a mounted share. The executor must not look into one itself: a thread that
    waits for a file server may be impossible to kill."""

    def __init__(self, shares_in_check: Callable[[str], tuple[str, ...]]) -> None:
        self._shares_in_check = shares_in_check
        self._looks: dict[str, tuple[int, tuple[str, ...], int]] = {}
        """By service: when it was looked at, the shares in its check then, and how many looks in a row have found some."""

    def find_silent_shares(self, now_ns: int, service: str, *, is_starting: bool) -> tuple[str, ...]:
        """Return the shares of a check that has lasted for some seconds. A quick start is never looked at."""
        if not is_starting:
            self._looks.pop(service, None)
            return ()
        looked_ns, shares, count = self._looks.setdefault(service, (now_ns, (), 0))
        if now_ns >= looked_ns + CHECK_INTERVAL_NS:
            shares = self._shares_in_check(service)
            count = count + 1 if shares else 0
            self._looks[service] = (now_ns, shares, count)
        return shares if count >= LOOKS_UNTIL_SILENT else ()
