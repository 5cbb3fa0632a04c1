"""Finds the devices that a privileged container has open. It may use all of its node's, so its settings name none."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import COMMON_DEVICES, STICKS, container_unit_name

LOOK_S = 3.0
UNPRIVILEGED_S = 30.0
UNKNOWN = "/dev/(unknown)"
"""Stands for the files that may not be looked at. No node has it."""
PRIVILEGED = b'"--privileged"'
"""As the settings in a unit have it."""


class UsedDevices:
    """Remembers each device for as long as its container runs, since a program may close it for a while."""

    def __init__(self, pids: Callable[[str], Collection[int]], root: Path = Path("/")) -> None:
        self._pids = pids
        self._root = root
        self._next_look_s: dict[str, float] = {}
        self._found: dict[str, tuple[int, set[str]]] = {}
        """The first process and the devices of each privileged service."""

    def list_devices(self, service: str) -> tuple[str, ...]:
        """Return the paths at which another node would need the same devices. USB sticks come first, by serial number."""
        if time.monotonic() >= self._next_look_s.get(service, 0.0):
            self._look(service)
            self._next_look_s[service] = time.monotonic() + (LOOK_S if service in self._found else UNPRIVILEGED_S)
        return (
            tuple(sorted(self._found[service][1], key=lambda path: (not path.startswith(STICKS), path)))
            if service in self._found
            else ()
        )

    def _look(self, service: str) -> None:
        earlier_pid, devices = self._found.pop(service, (0, set()))
        if self._is_privileged(service) and (pids := self._pids(service)):
            folder = self._root / STICKS[1:]
            sticks = {f"/dev/{link.resolve().name}": f"{STICKS}{link.name}" for link in folder.glob("*")}
            open_devices = {sticks.get(path, path) for pid in pids for path in self._list_open_devices(pid)}
            self._found[service] = (min(pids), open_devices | devices if earlier_pid in pids else open_devices)

    def _is_privileged(self, service: str) -> bool:
        with suppress(FileNotFoundError):
            return PRIVILEGED in (self._root / "etc/systemd/system" / container_unit_name(service)).read_bytes()
        return False

    def _list_open_devices(self, pid: int) -> Iterator[str]:
        for link in (self._root / f"proc/{pid}/fd").glob("*"):
            try:
                path = os.fspath(link.readlink())
            except (FileNotFoundError, ProcessLookupError):  # it was closed just now
                continue
            except OSError:
                path = UNKNOWN
            if path.startswith("/dev/") and path.split("/")[2] not in COMMON_DEVICES:
                yield path.removesuffix(" (deleted)")
