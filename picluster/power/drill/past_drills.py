"""The results of past drills: one JSON object a line, in `NAME.secrets/history.jsonl`.

Lines are only appended, in the file's encoding. Malformed ones, such as half a line after a power cut, are counted and
skipped.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from picluster.core.model.encoding import Document, decode

Entry = dict[str, object]


@dataclass(frozen=True, slots=True)
class History:
    entries: tuple[Entry, ...]
    """The oldest first."""
    not_understood: int = 0
    """The number of malformed lines."""


def history_of(inventory: Path) -> Path:
    """The file for that inventory."""
    return inventory.with_suffix(".secrets") / "history.jsonl"


def remember(path: Path, entry: Mapping[str, object]) -> None:
    """Add an entry. Raises OSError."""
    document = _document(path)
    before = "\n" if document.text and not document.text.endswith("\n") else ""
    line = f"{before}{json.dumps(entry, ensure_ascii=False)}\n"
    with path.open("ab") as file:
        file.write(line.encode(document.encoding))


def read(path: Path, verb: str) -> History:
    """The entries of that verb. Raises OSError."""
    readable = _document(path).plain.decode(errors="replace")
    lines = [_entry(line) for line in readable.split("\n") if line.strip()]
    return History(tuple(entry for entry in lines if entry.get("verb") == verb), sum(not entry for entry in lines))


def _document(path: Path) -> Document:
    return decode(path.read_bytes(), str(path), lenient=True) if path.exists() else Document("")


def _entry(line: str) -> Entry:
    try:
        data = json.loads(line)
    except ValueError:
        return {}
    return data if isinstance(data, dict) else {}
