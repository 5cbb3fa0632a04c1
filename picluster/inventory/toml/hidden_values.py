"""Takes the variables of containers out of the text of an inventory, for the nodes."""

from __future__ import annotations

from functools import reduce
from operator import getitem

from picluster.core.private_values import Hider, replace_in_section
from picluster.inventory.toml.positions import scan_statements
from picluster.inventory.toml.syntax import normalize_toml_text, parse_toml
from picluster.inventory.toml.writer import format_value


def hide_variables(text: str, source: str) -> str:
    """Return the text of a valid inventory without the values of the variables in `[services]`, nor those of a
    container's `private_settings`. All else keeps its line."""
    normalized = normalize_toml_text(text)
    tables = parse_toml(normalized, source)
    hidden = {
        "services": {
            name: replace_in_section(keys, Hider(keys.get("container", {}).get("private_settings", ())))
            for name, keys in tables.get("services", {}).items()
        }
    }
    if hidden["services"] == tables.get("services", {}):
        return text
    for statement in reversed(scan_statements(normalized)):
        if statement.header is not None and statement.path[0] == "services":
            value = reduce(getitem, statement.path, hidden)
            if value != reduce(getitem, statement.path, tables):
                written = format_value(value, is_one_line=True) + "\n" * normalized.count(
                    "\n", statement.value, statement.end
                )
                normalized = normalized[: statement.value] + written + normalized[statement.end :]
    return normalized
