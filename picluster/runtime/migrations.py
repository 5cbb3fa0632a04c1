"""Converts what earlier releases have left on a node. `picluster.runtime.system.migrations` moves their layers.

The units of 0.9.0 stay installed until `upgrade` renews them. Their settings have the whole command line as `podman`, and
the work on folders as `preparations`, each a list of words.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence

from picluster.runtime.rules.podman_arguments import add_options, format_publish_option
from picluster.runtime.unit_settings import Adoption, BindMount, FilledFolder, Layer, Ports, UnitSettings, decode_settings

HOOKS = "/usr/local/share/picluster-hooks"
"""A unit of 0.9.0 names this folder to give its container a name server."""
FORMER_FORWARD_CHAIN = "DOCKER-USER"
"""0.8.0 and earlier have accepted forwarded packets here, above the owner's rules. Such a rule lasts until the next boot."""
PORTS = r"(?:(?:\[?(?P<at>.+?)\]?:)?(?P<number>\d*)(?:-\d+)?:)?(?P<inside>\d+)(?:-(?P<last>\d+))?/(?P<protocol>[a-z]+)"


def parse_settings(text: str) -> tuple[UnitSettings, list[str]]:
    """Return the settings in today's form, and the keys that only a later release knows. Raises ValueError or TypeError."""
    values = dict(json.loads(text))
    if not isinstance(command := values.get("podman"), list):
        return decode_settings(values)
    preparations = values.pop("preparations", ())
    settings, unknown_keys = decode_settings(values)
    return _convert_settings(settings, command, preparations), unknown_keys


def _convert_settings(settings: UnitSettings, command: Sequence[str], preparations: Iterable[Sequence[str]]) -> UnitSettings:
    position = command.index(settings.image) if settings.image in command else len(command)
    settings = settings._replace(podman="".join(command[:1]), command=command[position + 1 :])
    for word in command[2:position]:
        settings = _convert_option(settings, word)
    for preparation in preparations:
        settings = _convert_preparation(settings, preparation)
    return settings


def _convert_option(settings: UnitSettings, word: str) -> UnitSettings:
    option, _, value = word.partition("=")
    if option == "--network" and value:
        return settings.extend_field("networks", value)
    if option == "--volume" and ":" in value:
        return settings.extend_field("mounts", BindMount(*value.split(":", 2)))
    if option == "--publish" and (ports := _parse_ports(value)):
        return settings.extend_field("ports", ports)
    if option == "--hooks-dir" and value == HOOKS:
        return settings._replace(has_name_server=True)
    if option == "--log-opt" and value.startswith("path=") and not settings.log:
        return settings._replace(log=value.removeprefix("path="))
    return add_options(settings, [word])


def _parse_ports(text: str) -> Ports | None:
    """The inverse of `format_publish_option`. The owner's options may have other texts."""
    match = re.fullmatch(PORTS, text)
    if match is None:
        return None
    number = int(match["number"] or 0)
    inside = int(match["inside"])
    ports = Ports(number, inside, int(match["last"] or inside) - inside + 1, match["protocol"], match["at"] or "")
    return ports if format_publish_option(ports) == f"--publish={text}" else None


def _convert_preparation(settings: UnitSettings, preparation: Sequence[str]) -> UnitSettings:
    match preparation:
        case "layer", folder, digest:
            return settings._replace(layer=Layer(folder, digest))
        case "adopt", source, earlier:
            return settings.extend_field("adoptions", Adoption(source, earlier))
        case "fill" | "renew" as kind, source, target:
            return settings.extend_field("filled_folders", FilledFolder(source, target, is_renewed=kind == "renew"))
        case "create", source:
            return settings.extend_field("created_folders", source)
        case "pin", source, _:
            return settings.extend_field("pinned", source)
    raise ValueError(f"the preparation {preparation[0]} is unknown")
