"""The notifier's file `state.json`: what has to survive a reboot. It is written after each change, and every half hour as a
sign of life."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.notifications.rules.notifier import Memory

STATE_FILE = "state.json"


@frozen_dataclass
class KnownHost:
    name: str
    addresses: tuple[str, ...]


@frozen_dataclass
class State:
    memory: Memory = Memory()
    boot: str = ""
    running: bool = False
    """Whether the notifier was running. If this is still true in the next boot, the node was not shut down."""
    crashed: bool = False
    written_s: float = 0.0
    hosts: tuple[KnownHost, ...] = ()


def read_state(directory: Path) -> State:
    """Read the notifier's stored state. It is empty if the file is missing or damaged, since other nodes have the ledger
    too."""
    with suppress(OSError, TypeError, ValueError):
        return from_plain(State, json.loads((directory / STATE_FILE).read_bytes()))
    return State()


def write_state(directory: Path, state: State) -> None:
    """Write the notifier's state to `state.json` in the directory. Raises OSError."""
    write_private(directory / STATE_FILE, json.dumps(to_plain(state)))


def write_private(path: Path, text: str) -> None:
    """Create a file that only its owner can read, or replace it atomically. Raises OSError."""
    if path.exists():
        replace_file_without_backup(path, text.encode())
    else:
        create_file(path, text, 0o600)
