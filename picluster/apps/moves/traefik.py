"""Reads the settings of the Traefik on a machine with Docker, and finds what they may guard a name with.

Settings from arguments, variables and files all get the form of labels: `traefik.entrypoints.web.address`, in lower case.
Whatever cannot be read counts as a guard. The places of files are those of Traefik's `pkg/cli/loader_file.go`.
"""

from __future__ import annotations

import posixpath
import re
import tomllib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import pairwise

import yaml

from picluster.apps.compose.proxy_labels import HOSTS, Labels, is_harmless, read_middlewares
from picluster.apps.moves.projects import OldContainer
from picluster.errors import PiclusterError

ReadFiles = Callable[[str], Mapping[str, bytes]]
"""Reads a file of Traefik's container, or all files of a folder; none if the path is missing. Raises PiclusterError."""
EXTENSIONS = (".toml", ".yaml", ".yml")
KNOWN_PROVIDERS = {"docker", "file", "providersthrottleduration"}
ENTRY_POINT_MIDDLEWARES = re.compile(r"traefik\.entrypoints\..+\.middlewares.*")
ROUTER_MIDDLEWARES = re.compile(r"(traefik\.http\.routers\..+)\.middlewares")
MAYBE = "maybe"
NEVER = "never"
OWN_PAGES = ("api@internal", "dashboard@internal", "prometheus@internal", "ping@internal")


@dataclass(frozen=True, slots=True)
class TraefikSettings:
    guard: str = ""
    """Why none of its routes may become an open site."""
    route_files: tuple[Labels, ...] = field(default=(), repr=False)
    """The files of its file provider."""


def read_traefik(container: OldContainer, read_files: ReadFiles) -> TraefikSettings:
    """Read the settings with which this container of Traefik starts, and the files of routes that they name."""
    try:
        settings = _read_start_settings(container, read_files)
        route_files = tuple(_read_route_files(settings, container.working_folder, read_files))
    except PiclusterError as error:
        return TraefikSettings(f"Traefik's settings may have a login, and cannot be read ({error})")
    providers = {key.split(".")[2] for key in settings if key.startswith("traefik.providers.")}
    if any(ENTRY_POINT_MIDDLEWARES.fullmatch(key) and value for key, value in settings.items()):
        return TraefikSettings("Traefik has middlewares on an entry point, which may be a login")
    if "docker" not in providers:  # with these settings it would read no labels, so it has others
        return TraefikSettings("Traefik's settings may have a login, and were not found")
    if unknown := providers - KNOWN_PROVIDERS:
        return TraefikSettings(f"Traefik may get a login for it from its provider {min(unknown)}")
    if any(".clientauth" in key for file in route_files for key in file):
        return TraefikSettings("Traefik may ask its visitors for a certificate")
    return TraefikSettings(route_files=route_files)


def find_traefik_guard(name: str, traefiks: Sequence[TraefikSettings], containers: Sequence[OldContainer]) -> str:
    """Say why this name must not become an open site, or nothing. Any file or container can have a router for it."""
    if not traefiks:
        return "Docker has no container of Traefik, whose settings may have a login"
    if guard := next((traefik.guard for traefik in traefiks if traefik.guard), ""):
        return guard
    sources = [file for traefik in traefiks for file in traefik.route_files]
    sources += [{key.lower(): value for key, value in container.labels.items()} for container in containers]
    defined = read_middlewares(sources)
    defined |= {f"{middleware}@file": kinds for middleware, kinds in defined.items()}
    for labels in sources:
        for middleware in _find_middlewares(name, labels):
            if not is_harmless(middleware, defined):
                return f"the middleware {middleware} may be a login or a list of allowed addresses"
    return ""


def _find_middlewares(name: str, labels: Labels) -> Iterator[str]:
    """Yield the middlewares of all routers whose rule may match this name."""
    for key, middlewares in labels.items():
        router = ROUTER_MIDDLEWARES.fullmatch(key)
        if router is None or labels.get(f"{router[1]}.service") in OWN_PAGES:
            continue
        if _may_match(labels.get(f"{router[1]}.rule", ""), name):
            yield from re.findall(r"[^,\s]+", middlewares)


def _may_match(rule: str, name: str) -> bool:
    """Whether a request for this name may match the rule. Only a `Host` for other names is known not to match."""

    def judge_hosts(matcher: re.Match[str]) -> str:
        hosts = re.findall(r"[\w.*-]+", matcher[1].lower())
        return MAYBE if any(fnmatchcase(name, host) for host in hosts) else NEVER

    def judge_expression(expression: str) -> str:
        is_excluded = all(NEVER in alternative.split("&&") for alternative in expression.split("||"))
        return NEVER if is_excluded else MAYBE

    rule = re.sub(r'`[^`]*`|"[^"]*"|\s', "", HOSTS.sub(judge_hosts, rule))
    while group := re.search(r"\(([^()]*)\)", rule):
        rule = rule.replace(group[0], judge_expression(group[1]))
    return judge_expression(rule) == MAYBE


def _read_start_settings(container: OldContainer, read_files: ReadFiles) -> Labels:
    """Traefik takes only one source: the first file that it finds, or else its arguments, or else its variables."""
    arguments: dict[str, str] = {}
    variables: dict[str, str] = {}
    for word, next_word in pairwise([*container.settings.splitlines(), ""]):
        key, equals, value = word.partition("=")
        if key.startswith("-"):
            arguments[f"traefik.{key.lstrip('-').lower()}"] = value if equals else next_word
        else:
            variables[key] = value
    if "traefik.c" in arguments:
        raise PiclusterError("a shell starts it")
    if path := arguments.get("traefik.configfile"):
        files = _read_named_files(path, container.working_folder, read_files)
        return _parse_file(path, next(iter(files.values())))
    home = variables.get("HOME", "/root")
    folders = ("/etc/traefik", variables.get("XDG_CONFIG_HOME", ""), f"{home}/.config", ".")
    paths = [f"{folder}/traefik{extension}" for folder in folders for extension in EXTENSIONS]
    for path in paths:
        for content in read_files(posixpath.normpath(posixpath.join(container.working_folder, path))).values():
            return _parse_file(path, content)
    return arguments or {key.lower().replace("_", "."): value for key, value in variables.items()}


def _read_route_files(settings: Labels, working_folder: str, read_files: ReadFiles) -> Iterator[Labels]:
    if folder := settings.get("traefik.providers.file.directory"):
        files = _read_named_files(folder, working_folder, read_files)
        yield from (_parse_file(name, content) for name, content in files.items() if name.lower().endswith(EXTENSIONS))
    elif path := settings.get("traefik.providers.file.filename"):
        files = _read_named_files(path, working_folder, read_files)
        yield from (_parse_file(path, content) for content in files.values())


def _read_named_files(path: str, working_folder: str, read_files: ReadFiles) -> Mapping[str, bytes]:
    """Read a path that the settings name. If it shows no file, Traefik may still have read one there."""
    files = read_files(posixpath.normpath(posixpath.join(working_folder, path)))
    if not files:
        raise PiclusterError(f"Docker shows no file at {path}")
    return files


def _parse_file(name: str, content: bytes) -> Labels:
    """Errors do not quote the file, which may have passwords."""
    try:
        text = content.decode("utf-8-sig")
        document = tomllib.loads(text) if name.lower().endswith(".toml") else yaml.safe_load(text)
        settings = dict(_flatten("traefik", document))
    except (ValueError, RecursionError, yaml.YAMLError):
        raise PiclusterError(f"{name} is not plain YAML or TOML") from None
    if any("{{" in value for key, value in settings.items() if key.startswith("traefik.http.routers.")):
        raise PiclusterError(f"{name} is a template")
    return settings


def _flatten(key: str, value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, dict) and value:
        for name, inner in value.items():
            yield from _flatten(f"{key}.{str(name).lower()}", inner)
    elif isinstance(value, list):
        yield key, ",".join(map(str, value))
    else:
        yield key, str(value or "")
