"""The results of past drills: one JSON object per line, in `NAME.secrets/history.jsonl`.

Lines are only appended, in the file's encoding. Malformed ones, such as half a line after a power cut, are counted and
skipped.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.text_encoding import Document, decode
from picluster.core.portable.atomic import write_atomically

Entry = dict[str, object]


@frozen_dataclass
class DrillHistory:
    entries: tuple[Entry, ...]
    """The recorded results, oldest first."""
    not_understood: int = 0
    """The number of malformed lines."""


def drill_history_path(inventory: Path) -> Path:
    return inventory.with_suffix(".secrets") / "history.jsonl"


def append_history_entry(path: Path, entry: Mapping[str, object]) -> None:
    """Append an entry to the history file as a line of JSON. Raises OSError."""
    document = _read_document(path)
    separator = "\n" if document.text and not document.text.endswith("\n") else ""
    line = f"{separator}{json.dumps(entry, ensure_ascii=False)}\n"
    write_atomically(path, document.encode(document.text + line), durable=True)


def read_drill_history(path: Path, verb: str) -> DrillHistory:
    """Return the entries that `verb` wrote to the history file, and the number of malformed lines. Raises OSError."""
    text = _read_document(path).utf8_bytes.decode(errors="replace")
    entries = [_parse_entry(line) for line in text.split("\n") if line.strip()]
    return DrillHistory(tuple(entry for entry in entries if entry.get("verb") == verb), sum(not entry for entry in entries))


def _read_document(path: Path) -> Document:
    """Return the decoded history file, which is empty if the file does not exist."""
    return decode(path.read_bytes(), str(path), lenient=True) if path.exists() else Document("")


def _parse_entry(line: str) -> Entry:
    """Parse a line as a JSON object. Return an empty dictionary if it is malformed."""
    try:
        entry = json.loads(line)
    except ValueError:
        return {}
    return entry if isinstance(entry, dict) else {}
