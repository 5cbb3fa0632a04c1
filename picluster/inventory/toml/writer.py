"""Writes values as TOML."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import BARE_KEY

WIDEST_LIST = 110
"""A list with more characters gets a line for each item."""
MOST_INLINE_KEYS = 2


def write_toml(tables: Mapping[str, object]) -> str:
    """Return these tables as TOML text, from which `tomllib` reads the same values."""
    return "\n".join(_format_sections((), tables))


def _format_sections(path: KeyPath, keys: Mapping[str, object]) -> Iterator[str]:
    """Yield the TOML text of a table and of each of its subsections. Tables below `[KIND.NAME]` are written inline."""
    tables = {key: value for key, value in keys.items() if isinstance(value, Mapping) and len(path) < 2}
    values = {key: value for key, value in keys.items() if key not in tables}
    if values or not tables:
        yield write_section(path, values)
    for key, table in tables.items():
        yield from _format_sections((*path, key), table)


def write_section(path: KeyPath, keys: Mapping[str, object]) -> str:
    """Return the TOML text of one section with its header. A long `environment` or `container` follows as a section of its
    own."""
    for name in ("container", "environment") if len(path) == 2 else ():
        if isinstance(table := keys.get(name), Mapping) and len(table) > MOST_INLINE_KEYS:
            other_keys = {key: value for key, value in keys.items() if key != name}
            return write_section(path, other_keys) + write_section((*path, name), table)
    heading = f"[{'.'.join(map(_format_key, path))}]\n" if path else ""
    return heading + "".join(f"{_format_key(key)} = {format_value(value)}\n" for key, value in keys.items())


def format_value(value: object, *, is_one_line: bool = False) -> str:
    """Return a value as TOML text: a table inline, and by default a long list with a line for each item."""
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    if isinstance(value, Mapping):
        pairs = (f"{_format_key(name)} = {format_value(item, is_one_line=is_one_line)}" for name, item in value.items())
        return f"{{ {', '.join(pairs)} }}"
    if not isinstance(value, list | tuple):
        return str(value).lower()
    items = [format_value(item) for item in value]
    line = f"[{', '.join(items)}]"
    return line if is_one_line or len(line) <= WIDEST_LIST else "".join(["[\n", *(f"    {item},\n" for item in items), "]"])


def _format_key(name: str) -> str:
    return name if BARE_KEY.fullmatch(name) else format_value(name)
