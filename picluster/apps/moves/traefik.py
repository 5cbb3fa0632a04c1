"""Reads the settings of a Traefik under Docker: its arguments, variables and files.

Whatever cannot be read counts as an access rule. The places of files are those of Traefik's `pkg/cli/loader_file.go`.
"""

from __future__ import annotations

import posixpath
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import pairwise

import yaml

from picluster.apps.moves.projects import OldContainer
from picluster.apps.routes.route import parse_port
from picluster.apps.routes.traefik_settings import EntryPoint, Settings, Traefik, group_options, parse_labels
from picluster.core.model.containers import Port
from picluster.errors import PiclusterError

ReadFiles = Callable[[str], Mapping[str, bytes]]
"""Reads a file of Traefik's container, or all files of a folder; none if the path is missing. Raises PiclusterError."""
EXTENSIONS = (".toml", ".yaml", ".yml")
KNOWN_PROVIDERS = {"docker", "file", "providersthrottleduration"}
USUAL_PORTS = {80, 443}


def read_traefik(container: OldContainer, read_files: ReadFiles, machine_address: str) -> Traefik:
    """Read the settings with which this container of Traefik starts, and the files of routes that they name. If they cannot
    be read, nothing is raised; the result then has only an objection that says so.

    `read_files` returns the files at a path in the container. `machine_address` is the Docker host's; a port that is bound
    to it counts like one on all addresses.
    """

    def read_text(path: str) -> str:
        """Return the text of a file in Traefik's container, or of all files in a folder. Raises PiclusterError if there is
        none."""
        return b"\n".join(_read_named_files(path, container.working_folder, read_files).values()).decode(errors="replace")

    try:
        settings = {tuple(map(str.lower, key)): value for key, value in _read_start_settings(container, read_files).items()}
        route_files = tuple(_read_route_files(settings, container.working_folder, read_files))
    except PiclusterError as error:
        return Traefik(f"Traefik's settings cannot be read ({error}), so it is unknown whether the route requires a login")
    providers = {name: options for name, options in group_options(settings, "providers").items() if options != {"": "false"}}
    version = (
        container.labels.get("org.opencontainers.image.version") or container.image.partition("@")[0].rpartition(":")[2]
    )
    return Traefik(
        _find_objection(set(providers), route_files),
        tuple(_read_entry_points(settings, container, machine_address)),
        providers.get("docker", {}),
        route_files,
        bool(re.match(r"v?2\b", version)) or settings.get(("core", "defaultrulesyntax")) == "v2",
        read_text,
        reads_labels="docker" in providers or not providers,
    )


def _find_objection(providers: set[str], route_files: Sequence[Settings]) -> str:
    """Return why Traefik may guard its routes in a way that cannot be carried over: it has an unknown provider, has none at
    all, or may ask for client certificates. Return "" otherwise.

    `providers` names its enabled sources of routes, such as `docker` and `file`.
    """
    if unknown_providers := providers - KNOWN_PROVIDERS:
        return f"Traefik's provider {min(unknown_providers)} may add authentication to the route"
    if not providers:  # with these settings it would have no routes, so it has others
        return "Traefik's settings were not found, so it is unknown whether the route requires a login"
    if any("clientauth" in map(str.lower, key) for file in route_files for key in file):
        return "Traefik may require client certificates"
    return ""


def _read_entry_points(settings: Settings, container: OldContainer, machine_address: str) -> Iterator[EntryPoint]:
    """Return Traefik's entry points, each with its options and whether it is open to everybody.

    An entry point counts as an access rule if it is not published, or only at one address, or beside the usual ports. A port
    at `machine_address`, the Docker host's own, counts like one on all addresses.
    """
    entry_points = group_options(settings, "entrypoints") or {"http": {"address": ":80"}}
    open_ports: dict[str, set[int]] = {}
    for name, options in entry_points.items():
        host, _, port = options.get("address", "").removesuffix("/tcp").rpartition(":")
        container_port = parse_port(port)
        published = (Port(container_port, container_port),) if container.host_network else container.published
        if container_port and host in ("", "0.0.0.0", "[::]", machine_address):  # noqa: S104
            open_ports[name] = {
                port.number for port in published if port.inside == container_port and port.at in ("", machine_address)
            }
    public_names = [name for name, ports in open_ports.items() if ports & USUAL_PORTS]
    public_names = public_names or [name for name, ports in open_ports.items() if ports]
    return (EntryPoint(name, options, name in public_names) for name, options in entry_points.items())


def _read_start_settings(container: OldContainer, read_files: ReadFiles) -> Settings:
    """Return Traefik's static configuration as flat settings. Raises PiclusterError if it cannot be read.

    Traefik takes only one source: the first file that it finds, or else its arguments, or else its variables.
    """
    arguments: dict[str, str] = {}
    variables: dict[str, str] = {}
    for line, next_line in pairwise([*container.settings.splitlines(), ""]):
        key, equals, value = line.partition("=")
        if key.startswith("-"):
            if not equals:
                value = "true" if re.match(r"-|\w+=|$", next_line) else next_line
            name = f"traefik.{key.lstrip('-').lower()}"
            is_repeated_list = name in arguments and name.endswith(".middlewares")
            arguments[name] = f"{arguments[name]},{value}" if is_repeated_list else value
        else:
            variables[key] = value
    if "traefik.c" in arguments:
        raise PiclusterError("it is started by a shell")
    if path := arguments.get("traefik.configfile"):
        files = _read_named_files(path, container.working_folder, read_files)
        return _parse_file(path, next(iter(files.values())))
    home = variables.get("HOME", "/root")
    folders = ("/etc/traefik", variables.get("XDG_CONFIG_HOME", ""), f"{home}/.config", ".")
    paths = [f"{folder}/traefik{extension}" for folder in folders for extension in EXTENSIONS]
    for path in paths:
        for content in read_files(posixpath.normpath(posixpath.join(container.working_folder, path))).values():
            return _parse_file(path, content)
    return parse_labels(arguments or {key.replace("_", "."): value for key, value in variables.items()})


def _read_route_files(settings: Settings, working_folder: str, read_files: ReadFiles) -> Iterator[Settings]:
    """Yield the parsed content of each file that Traefik's file provider reads.

    A relative path starts at `working_folder` in the container.
    """
    if folder := settings.get(("providers", "file", "directory")):
        files = _read_named_files(folder, working_folder, read_files)
        yield from (_parse_file(name, content) for name, content in files.items() if name.lower().endswith(EXTENSIONS))
    elif path := settings.get(("providers", "file", "filename")):
        files = _read_named_files(path, working_folder, read_files)
        yield from (_parse_file(path, content) for content in files.values())


def _read_named_files(path: str, working_folder: str, read_files: ReadFiles) -> Mapping[str, bytes]:
    """Return the files, by name, at a path in the container that Traefik's settings name.

    Raises PiclusterError if Docker shows no file there, since Traefik may still have read one. A relative path starts at
    `working_folder` in the container.
    """
    files = read_files(posixpath.normpath(posixpath.join(working_folder, path)))
    if not files:
        raise PiclusterError(f"Docker finds no file at {path}")
    return files


def _parse_file(name: str, content: bytes) -> Settings:
    """Parse a YAML or TOML file of Traefik into flat settings. Raises PiclusterError if it is invalid, or a template.

    Errors do not quote the file, which may have passwords.
    """
    try:
        text = content.decode("utf-8-sig")
        document = tomllib.loads(text) if name.lower().endswith(".toml") else yaml.safe_load(text)
        settings = dict(_flatten((), document))
    except (ValueError, RecursionError, yaml.YAMLError):
        raise PiclusterError(f"{name} is not plain YAML or TOML") from None
    routers = group_options(settings, "http", "routers")
    if re.search(r"\{\{-?\s*end\b", text) or any(
        "{{" in value for options in routers.values() for value in options.values()
    ):
        raise PiclusterError(f"{name} is a template")
    return settings


def _flatten(key: tuple[str, ...], value: object) -> Iterator[tuple[tuple[str, ...], str]]:
    """Yield (path of keys, text) for each leaf of a nested value. A list of plain values is joined by commas."""
    if isinstance(value, list) and any(isinstance(member, dict) for member in value):
        value = dict(enumerate(value))
    if isinstance(value, dict) and value:
        for name, child in value.items():
            yield from _flatten((*key, str(name)), child)
    elif isinstance(value, list):
        yield key, ",".join(map(str, value))
    elif isinstance(value, bool):
        yield key, str(value).lower()
    else:
        yield key, "" if value in (None, {}) else str(value)
