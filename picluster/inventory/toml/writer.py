"""Writes values as TOML."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping

from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import BARE_KEY

WIDEST_LIST = 110
"""A list with more characters gets a line for each item."""
MOST_INLINE_VARIABLES = 2


def write_toml(tables: Mapping[str, object]) -> str:
    """Return a text from which `tomllib` reads these values."""
    return "\n".join(_write_sections((), tables))


def _write_sections(path: KeyPath, keys: Mapping[str, object]) -> Iterator[str]:
    """Tables below `[KIND.NAME]` are written inline."""
    tables = {key: value for key, value in keys.items() if isinstance(value, Mapping) and len(path) < 2}
    values = {key: value for key, value in keys.items() if key not in tables}
    if values or not tables:
        yield write_section(path, values)
    for key, table in tables.items():
        yield from _write_sections((*path, key), table)


def write_section(path: KeyPath, keys: Mapping[str, object]) -> str:
    """Return one section with its heading. A long `environment` follows as a section of its own."""
    variables = keys.get("environment")
    if isinstance(variables, Mapping) and len(variables) > MOST_INLINE_VARIABLES and len(path) == 2:
        other_keys = {key: value for key, value in keys.items() if key != "environment"}
        return write_section(path, other_keys) + write_section((*path, "environment"), variables)
    heading = f"[{'.'.join(map(_write_key, path))}]\n" if path else ""
    return heading + "".join(f"{_write_key(key)} = {_write_value(value)}\n" for key, value in keys.items())


def _write_value(value: object) -> str:
    if isinstance(value, str):
        return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    if isinstance(value, Mapping):
        return f"{{ {', '.join(f'{_write_key(name)} = {_write_value(item)}' for name, item in value.items())} }}"
    if not isinstance(value, list | tuple):
        return str(value).lower()
    items = [_write_value(item) for item in value]
    line = f"[{', '.join(items)}]"
    return line if len(line) <= WIDEST_LIST else "".join(["[\n", *(f"    {item},\n" for item in items), "]"])


def _write_key(name: str) -> str:
    return name if BARE_KEY.fullmatch(name) else _write_value(name)
