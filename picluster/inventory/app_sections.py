"""The sections of one app's containers in the inventory of a node. They belong to the app's version: an update exchanges
them with its files, and an undo or a rollback brings the earlier ones back."""

from __future__ import annotations

import tomllib

from picluster.inventory.toml.positions import Statement, statements


def sections_of(text: str, app: str) -> str:
    """Empty if the inventory lacks the app."""
    return "".join(f"{text[one.begin : one.end].strip()}\n" for one in _statements_of(text, app))


def with_sections(text: str, app: str, sections: str) -> str:
    """The text with these in the place of the app's own; the very same text if it has them already."""
    if tomllib.loads(sections_of(text, app)) == tomllib.loads(sections):
        return text
    for one in reversed(_statements_of(text, app)):
        text = text[: one.begin] + text[one.end :].removeprefix("\n")
    return f"{text.rstrip()}\n\n{sections}"


def _statements_of(text: str, app: str) -> list[Statement]:
    parts = {name for name, keys in tomllib.loads(text).get("services", {}).items() if keys.get("app") == app}
    return [one for one in statements(text) if one.path[0] == "services" and parts.intersection(one.path[1:2])]
