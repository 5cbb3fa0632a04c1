"""What a container's unit tells the runtime.

The settings are lines of the unit, which systemd gives to each of its commands as a JSON object on standard input. So they
change in one step with the unit. Installed units outlast an upgrade: a release may add keys, but has to convert all other
changes in `picluster.runtime.migrations`.
"""

# Without `from __future__ import annotations`: each start would have to compile the annotation of each field.
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple, Self

from picluster.core.private_values import LAYER, Replacement

SETTING = "StandardInputText="
PAIR_OPTIONS = {"--env": "variables", "--label": "labels", "--annotation": "annotations"}
"""The fields with a `Pair` for each such option of Podman."""


class Pair(NamedTuple):
    name: str
    value: str | None
    """A variable without one comes from the unit's environment."""


class Ports(NamedTuple):
    """Consecutive published ports."""

    number: int
    """The first one on the node, or 0 if Podman chooses."""
    inside: int
    length: int
    protocol: str
    at: str
    """Empty for all addresses of the node."""


class BindMount(NamedTuple):
    source: str
    target: str
    flags: str = ""


class Layer(NamedTuple):
    folder: str
    """Empty for an app that keeps no layer."""
    digest: str
    """Of the settings that the layer belongs to."""


class Adoption(NamedTuple):
    """A folder that takes the data over from an earlier place."""

    source: str
    earlier: str


class FilledFolder(NamedTuple):
    """A folder that gets the files which the image has at `target`."""

    source: str
    target: str
    is_renewed: bool
    """Whether it gets them at each start, and not only while it is empty."""


class Seed(NamedTuple):
    volume: str
    """The volume's folder."""
    path: str
    archive: str


class DatabaseLog(NamedTuple):
    database: str
    """A mount that may be an SQLite database."""
    log: str
    """The path of its log without the suffix."""


class UnitSettings(NamedTuple):
    """A word of a command or of `options` that matches `SECRET_WORD` names a variable of the unit."""

    image: str
    """The image's ID."""
    podman: str
    """The path of the program."""
    entrypoint: str | None = None
    """As Podman takes it. None leaves that of the image."""
    command: Sequence[str] = ()
    working_directory: str = ""
    variables: Sequence[Pair] = ()
    environment_files: Sequence[str] = ()
    labels: Sequence[Pair] = ()
    label_files: Sequence[str] = ()
    annotations: Sequence[Pair] = ()
    mounts: Sequence[BindMount] = ()
    networks: Sequence[str] = ()
    """Such as `host`, `none` or `container:NAME`. Empty for Podman's default bridge."""
    ports: Sequence[Ports] = ()
    has_name_server: bool = False
    hook_folders: Sequence[str] = ()
    log: str = ""
    """The file that takes the output."""
    service_options: Sequence[str] = ()
    """Options of Podman that a one-off container does not get. The runtime passes all four kinds on without reading them."""
    network_options: Sequence[str] = ()
    """Those that need a network of the container's own."""
    process_options: Sequence[str] = ()
    """Those that only a container which runs its program needs."""
    options: Sequence[str] = ()
    start_s: int = 0
    """The time limit of each phase of the start."""
    stop_s: int = 0
    user: str = ""
    """The owner of the folders that the runtime creates."""
    is_oneshot: bool = False
    notes_end: bool = False
    """Whether the executor gets the exit code of a container that has ended by itself."""
    shares: Sequence[str] = ()
    needs_firewall: bool = False
    awaited_ports: Sequence[int] = ()
    proxy_address: str = ""
    private_ports: Sequence[str] = ()
    """Each is ADDRESS:PORT, and open only to `proxy_address` and the node."""
    seeds: Sequence[Seed] = ()
    layer: Layer | None = None
    """None for a container that leaves its layer to Podman."""
    may_skip_layer: bool = False
    """Whether the container starts without its layer if it keeps failing with it."""
    data_volume: str = ""
    """The folder of a replicated volume of a container that has its layer on the card."""
    adoptions: Sequence[Adoption] = ()
    filled_folders: Sequence[FilledFolder] = ()
    """Outer ones come first."""
    created_folders: Sequence[str] = ()
    pinned: Sequence[str] = ()
    """The sources behind the container's mount points in `PINS`, which are numbered from 1."""
    ready: Sequence[str] = ()
    """The start ends when this command passes in the container."""
    health_file: str = ""
    health: Sequence[str] = ()
    """The command whose result `health_file` has. Without one, the container counts as healthy."""
    health_every_s: int = 0
    health_timeout_s: int = 0
    cpu_percent: int = 0
    database_logs: Sequence[DatabaseLog] = ()
    values_file: str = ""
    """The file with the values that the other settings hide (`picluster.core.private_values`)."""

    @property
    def uses_host_network(self) -> bool:
        return "host" in self.networks

    def extend_field(self, field: str, *items: object) -> Self:
        changes: dict[str, Any] = {field: [*getattr(self, field), *items]}
        return self._replace(**changes)


ITEM_TYPES: Mapping[str, Any] = {
    **dict.fromkeys(PAIR_OPTIONS.values(), Pair),
    "mounts": BindMount,
    "ports": Ports,
    "seeds": Seed,
    "adoptions": Adoption,
    "filled_folders": FilledFolder,
    "database_logs": DatabaseLog,
}
"""JSON has each such item as a list."""


def replace_in_settings(settings: UnitSettings, replace: Replacement) -> UnitSettings:
    def replace_values(option: str, pairs: Sequence[Pair]) -> list[Pair]:
        return [
            Pair(name, value if value is None or name.startswith("picluster.") else replace(f"{option} {name}", [value])[0])
            for name, value in pairs
        ]

    layer = settings.layer
    return settings._replace(
        entrypoint=None if settings.entrypoint is None else replace("--entrypoint", [settings.entrypoint])[0],
        command=replace("command", settings.command),
        variables=replace_values("--env", settings.variables),
        labels=replace_values("--label", settings.labels),
        annotations=replace_values("--annotation", settings.annotations),
        ready=replace("ready", settings.ready),
        health=replace("check", settings.health),
        layer=None if layer is None else Layer(layer.folder, replace(LAYER, [layer.digest])[0]),
    )


def format_settings_lines(settings: UnitSettings) -> Iterator[str]:
    """Yield the lines of a unit. systemd resolves backslashes and percent signs in them (man 5 systemd.exec)."""
    defaults = UnitSettings._field_defaults
    entries = [
        f'"{key}": {json.dumps(value)}'
        for key, value in settings._asdict().items()
        if value or (value is not None and defaults.get(key) is None)
    ]
    yield "StandardInput=data"
    for line in ("{\n" + ",\n".join(entries) + "\n}").split("\n"):
        yield SETTING + line.replace("\\", "\\\\").replace("%", "%%")


def decode_settings(values: Mapping[str, Any]) -> tuple[UnitSettings, list[str]]:
    """Return the settings, and the keys that only a later release knows. Raises TypeError."""
    known = {key: value for key, value in values.items() if key in UnitSettings._fields}
    for key in known.keys() & ITEM_TYPES.keys():
        known[key] = [ITEM_TYPES[key](*item) for item in known[key]]
    if known.get("layer"):
        known["layer"] = Layer(*known["layer"])
    return UnitSettings(**known), sorted(values.keys() - known.keys())
