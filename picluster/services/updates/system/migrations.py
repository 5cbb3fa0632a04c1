"""Units of picluster 0.9.0 have the values of their containers. They are still installed between an upgrade and the next
`up`, and the records of updates bring them back."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import container_unit_name, service_of_unit
from picluster.core.private_values import LAYER, PRIVATE_SETTINGS, Hider, Values, format_values, parse_values
from picluster.runtime.rules.one_off import InstalledUnit
from picluster.runtime.unit_settings import SETTING, format_settings_lines, replace_in_settings
from picluster.services.containers.private_values import values_path
from picluster.services.updates.items import UNITS, FileItem, Item

ALL_SETTINGS = ("command", "ready", "check", "--entrypoint", "--label", "--annotation")


def read_installed_values(service: str, root: Path = Path("/")) -> Values:
    """Return the private values with which the container would start on this node; none if they cannot be read.

    A unit without a file of values may be one of 0.9.0, or have nothing to hide. So any of its settings can fill a gap in an
    inventory, but none counts as private.
    """
    with suppress(OSError, ValueError):
        return parse_values((root / values_path(service).lstrip("/")).read_bytes())
    with suppress(OSError, ValueError):
        unit = root / UNITS.lstrip("/") / container_unit_name(service)
        values = _split_unit(unit.read_text(encoding="utf-8"), service, ALL_SETTINGS)[1]
        return {key: words for key, words in values.items() if key != PRIVATE_SETTINGS}
    return {}


def list_private_settings(service: str, root: Path) -> Collection[str]:
    return read_installed_values(service, root).get(PRIVATE_SETTINGS, ())


def hide_values_in_units(items: Iterable[Item], root: Path) -> Iterator[Item]:
    """Yield the items of an earlier version, with the values of each such unit in a file of their own."""
    items = list(items)
    files = {item.path: item for item in items if isinstance(item, FileItem)}
    converted: dict[str, FileItem] = {}
    for path, unit in files.items():
        if unit.content and (service := service_of_unit(path.removeprefix(f"{UNITS}/"))):
            text, values = _split_unit(unit.content.decode(), service, list_private_settings(service, root))
            if values:
                converted[values_path(service)] = FileItem(values_path(service), format_values(values), 0o600)
                converted[path] = replace(unit, content=text.encode())
    yield from (item for item in items if not (isinstance(item, FileItem) and item.path in converted))
    yield from converted.values()


def _split_unit(text: str, service: str, private_settings: Collection[str]) -> tuple[str, Values]:
    """Return the unit without its values, and those. There are none if it has none, or is older than 0.9.0."""
    settings = InstalledUnit(text).settings
    if settings is None or settings.values_file:
        return text, {}
    hider = Hider((*private_settings, LAYER))
    settings = replace_in_settings(settings, hider)._replace(values_file=values_path(service))
    if not hider.values.keys() - {LAYER}:
        return text, {}
    lines = [line for line in text.split("\n") if not line.startswith(SETTING)]
    position = lines.index("StandardInput=data")
    lines[position : position + 1] = format_settings_lines(settings)
    return "\n".join(lines), {**hider.values, PRIVATE_SETTINGS: list(private_settings)}
