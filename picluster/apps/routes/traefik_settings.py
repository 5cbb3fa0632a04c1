"""Traefik's settings as values. Those from files, arguments, variables and labels all have one form."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.errors import PiclusterError

Settings = Mapping[tuple[str, ...], str]
"""Values by their paths, such as `("http", "routers", "Notes", "rule")`. A list has commas between its members."""
Options = Mapping[str, str]
"""The settings of one router, service or the like, by dotted keys in lower case."""


def _refuse_file(_path: str) -> str:
    """Raise PiclusterError. This stands in for the file reader of a Traefik whose container is not available."""
    raise PiclusterError("only --from reads Traefik's files")


@frozen_dataclass
class EntryPoint:
    """A port at which Traefik listens, with its options."""

    name: str
    options: Options = field(default_factory=dict)
    is_public: bool = True
    """Whether everybody at home reaches it, at the port of Traefik's usual routes."""


@frozen_dataclass
class Traefik:
    """One Traefik. The defaults stand for one whose own settings are unknown."""

    objection: str = ""
    """Why none of its routes may become a site."""
    entry_points: tuple[EntryPoint, ...] = ()
    docker_options: Options = field(default_factory=dict)
    route_files: tuple[Settings, ...] = field(default=(), repr=False)
    allows_lists: bool = True
    """Whether its rules have the syntax of version 2."""
    read_text: Callable[[str], str] = _refuse_file
    """Reads a file in its container. Raises PiclusterError."""
    reads_labels: bool = True

    @property
    def is_known(self) -> bool:
        """Whether Traefik's own settings were read, and not only the labels of containers."""
        return bool(self.entry_points)


def parse_labels(labels: Mapping[str, str]) -> Settings:
    """Return the values of the labels `traefik.*`, by the parts of their names after that prefix.

    Traefik sorts the labels, and takes names that differ only in capital letters for the first of them.
    """
    spellings: dict[str, str] = {}
    settings = {}
    for key in sorted(key for key in labels if key.lower().startswith("traefik.")):
        parts = key.split(".")[1:]
        path = (spellings.setdefault(".".join(parts[:length]).lower(), part) for length, part in enumerate(parts, 1))
        settings[tuple(path)] = labels[key]
    return settings


def group_options(settings: Settings, *prefix: str) -> dict[str, dict[str, str]]:
    """Return the options of each router, service or the like below the prefix, by its name. Only that name is
    case-sensitive."""
    groups: dict[str, dict[str, str]] = {}
    for path, value in settings.items():
        if len(path) > len(prefix) and tuple(map(str.lower, path[: len(prefix)])) == prefix:
            name, *key = path[len(prefix) :]
            groups.setdefault(name, {})[".".join(key).lower()] = value
    return groups


def find_unknown_option(options: Options, *known_options: str) -> str:
    """Return the first key that is neither one of `known_options` nor below one, or "" if there is none."""
    return next((key for key in options if key and not any(_is_below(key, name) for name in known_options)), "")


def has_option(options: Options, name: str) -> bool:
    """Tell whether the option is switched on, or has settings below it."""
    return any(_is_below(key, name) for key in options) and options.get(name, "").lower() not in ("false", "f", "0")


def is_true(value: str) -> bool:
    """Return whether Traefik reads the text as the boolean true."""
    return value.lower() in ("true", "t", "1")


def split_list(value: str) -> list[str]:
    return [member.strip() for member in value.split(",") if member.strip()]


def qualify_name(name: str, provider: str) -> str:
    return name if "@" in name else f"{name}@{provider}"


def _is_below(key: str, name: str) -> bool:
    return key == name or key.startswith(f"{name}.")
