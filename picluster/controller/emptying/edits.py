"""The two edits of the inventory that hand a node's apps to other nodes. Pure.

The first adds each heir beside the node, and the second takes the node out. In between, a list does not show which of its
nodes is new. So the first edit also leaves comments at the end of the file, from which an interrupted run continues.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from functools import reduce
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.inventory.toml.editor import TomlEditor, format_toml_value
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml

BACKUPS = "[backup]"
"""The subject of the note on the backups."""
NO_HEIR = "(none)"
TEMPORARY_KEEP = '"60 s"'


@frozen_dataclass
class Transfer:
    """The lists in which one node takes the place of the one that leaves."""

    subject: str
    """The address whose services move together; else a service, or a volume that none uses."""
    heir: str = ""
    """Empty if the lists only get shorter."""
    unreplicated: tuple[KeyPath, ...] = ()
    """The sections with `keep = "here"`. They are replicated between the two edits, since nothing else transfers data."""
    lists: Mapping[KeyPath, tuple[str, ...]] = field(default_factory=dict)
    """The keys that have the leaving node, also by default, with their nodes."""
    is_direct: bool = False
    """Whether the heir joins only with the second edit: a mirror cannot have three nodes, and a dead node sends nothing."""


def read_key(text: str, key: KeyPath) -> Any:
    """Return the value that the text has at a key, or None."""
    content: Any = parse_toml(normalize_toml_text(text), "")
    return reduce(lambda table, name: (table or {}).get(name), key, content)


def add_heirs(text: str, node: str, transfers: Iterable[Transfer]) -> str:
    """Make the first edit. Lists that depended on the order of other lists are written out."""
    editor = TomlEditor(text)
    for transfer in transfers:
        for key, nodes in transfer.lists.items():
            if read_key(editor.text, key) is None:
                editor.set(key, json.dumps(nodes))
            if not transfer.is_direct:
                _append_node(editor, key, transfer.heir)
            if key[:-1] in transfer.unreplicated and node in nodes:
                editor.set((*key[:-1], "keep"), TEMPORARY_KEEP)
    return editor.text


def drop_node(text: str, node: str, transfers: Iterable[Transfer]) -> str:
    """Make the second edit, in a text that has the first."""
    editor = TomlEditor(text)
    for transfer in transfers:
        for key in transfer.lists:
            section = key[:-1]
            _append_node(editor, key, transfer.heir)
            editor.remove_item(key, node)
            for table in ((*section, "disks"), (*section, "priorities")):
                if node in (entries := read_key(editor.text, table) or {}):
                    editor.remove_path((*table, node) if len(entries) > 1 else table)
            if section in transfer.unreplicated:
                editor.set((*section, "keep"), '"here"')
    return editor.text


def _append_node(editor: TomlEditor, key: KeyPath, node: str) -> None:
    if node and node not in read_key(editor.text, key):
        editor.add_item(key, format_toml_value(node))


# ── notes ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def write_notes(text: str, node: str, transfers: Sequence[Transfer]) -> str:
    """Return the text with a comment for each of these transfers, in place of earlier ones about this node."""
    text = remove_notes(text, node)
    line_end = "\r\n" if "\r\n" in text else "\n"
    if transfers and not text.endswith("\n"):
        text += line_end
    for transfer in transfers:
        sections = "".join(f", unreplicated {kind}.{name}" for kind, name in transfer.unreplicated)
        text += f"# unfinished `picluster node remove {node}`: {transfer.subject} -> {transfer.heir or NO_HEIR}{sections}"
        text += line_end
    return text


def read_notes(text: str, node: str) -> dict[str, Transfer]:
    """Return the transfers that an interrupted run has begun, by subject, without their lists."""
    return {
        subject: Transfer(subject, heir.replace(NO_HEIR, ""), tuple(re.findall(r"(apps|volumes)\.([^\s,]+)", sections)))
        for subject, heir, sections in _compile_note_pattern(node).findall(text)
    }


def remove_notes(text: str, node: str) -> str:
    return _compile_note_pattern(node).sub("", text)


def _compile_note_pattern(node: str) -> re.Pattern[str]:
    return re.compile(rf"(?m)^# unfinished `picluster node remove {re.escape(node)}`: (\S+) -> ([^\s,]+)(.*)\n?")
