"""What a container's unit tells `picluster.runtime`.

The settings are lines of the unit, which systemd gives to each of its commands as a JSON object on standard input. So they
change, and are rolled back, in one step with the unit. Stored units may have any key, so none is ever renamed or removed.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from picluster.core.private_values import LAYER, Replacement, replace_in_options

SETTING = "StandardInputText="


class UnitSettings(NamedTuple):
    image: str
    """The image's ID."""
    podman: Sequence[str]
    """The command `podman run`. A word that matches `SECRET_WORD` names a variable of the unit."""
    start_s: int = 0
    """The time limit of each phase of the start."""
    stop_s: int = 0
    user: str = ""
    is_oneshot: bool = False
    notes_end: bool = False
    """Whether the executor gets the exit code of a container that has ended by itself."""
    shares: Sequence[str] = ()
    needs_firewall: bool = False
    awaited_ports: Sequence[int] = ()
    proxy_address: str = ""
    private_ports: Sequence[str] = ()
    """Each is ADDRESS:PORT, and open only to `proxy_address` and the node."""
    seeds: Sequence[Sequence[str]] = ()
    """Each is a volume's folder, a path in it, and an archive."""
    preparations: Sequence[Sequence[str]] = ()
    """The work on its layer and folders, in order. `picluster.runtime.system.preparations` lists the kinds."""
    ready: Sequence[str] = ()
    """The start ends when this command passes in the container."""
    health_file: str = ""
    health: Sequence[str] = ()
    """The command whose result `health_file` has. Without one, the container counts as healthy."""
    health_every_s: int = 0
    health_timeout_s: int = 0
    cpu_percent: int = 0
    database_logs: Sequence[Sequence[str]] = ()
    """Each is a mount that may be an SQLite database, and the path of its log without the suffix."""
    values_file: str = ""
    """The file with the values that the other settings hide (`picluster.core.private_values`)."""


def replace_in_settings(settings: UnitSettings, replace: Replacement) -> UnitSettings:
    """Return the settings with other private values."""
    position = settings.podman.index(settings.image)
    options = replace_in_options(settings.podman[:position], replace)
    return settings._replace(
        podman=[*options, settings.image, *replace("command", settings.podman[position + 1 :])],
        ready=replace("ready", settings.ready),
        health=replace("check", settings.health),
        preparations=[
            [*words[:2], *replace(LAYER, words[2:])] if words[0] == "layer" else words for words in settings.preparations
        ],
    )


def format_settings_lines(settings: UnitSettings) -> Iterator[str]:
    """Yield the lines of a unit. systemd resolves backslashes and percent signs in them (man 5 systemd.exec)."""
    defaults = UnitSettings._field_defaults
    entries = [f'"{key}": {json.dumps(value)}' for key, value in settings._asdict().items() if value or key not in defaults]
    yield "StandardInput=data"
    for line in ("{\n" + ",\n".join(entries) + "\n}").split("\n"):
        yield SETTING + line.replace("\\", "\\\\").replace("%", "%%")


def parse_settings(text: str) -> tuple[UnitSettings, list[str]]:
    """Return the settings, and the keys that only a later release knows. Raises ValueError or TypeError."""
    values = dict(json.loads(text))
    known = {key: value for key, value in values.items() if key in UnitSettings._fields}
    return UnitSettings(**known), sorted(values.keys() - known.keys())
