"""The section `[backup]`: where the data of services is backed up to, and how many versions are kept."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.model.backup import Backup
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.volumes.inventory import is_path

REPOSITORY_FORMS = {
    kind: (re.compile(pattern), example)
    for kind, pattern, example in (
        ("rest", r"(?:https?://[^/]|http\+unix://).*", "https://nas.lan/home"),
        ("sftp", r"//[^/]+/.+|(?!//)[^:]+:.*", "me@nas.lan:/backup"),
        ("s3", r"(?:https?:)?//[^/]+/[^/].*|(?!https?:|//)[^/]+/[^/].*", "s3.example.org/bucket"),
        ("b2", r"[a-zA-Z0-9-]{6,50}(?::.*)?", "my-bucket:home"),
        ("azure", r"[^:]+:.*", "container:/home"),
        ("gs", r"[^:]+:.*", "bucket:/home"),
        ("swift", r"[^:]+:/.*", "container:/home"),
        ("rclone", r".+", "remote:home"),
    )
}
"""The repositories of restic that are no directories, as its backends parse them, each with an example."""
KINDS = tuple(REPOSITORY_FORMS)
UNESCAPED_LOGIN = re.compile(r"https?://[^/:\[]+:(?!\d+/)[^@]*@")
"""Matches a URL with a password. The password may have a slash, which would end the host for a URL parser."""
TIME_OF_DAY = re.compile(r"([01]\d|2[0-3]):[0-5]\d")
MOST_VERSIONS = 1_000
DEFAULTS = Backup("")


def read_backup(section: Table | None, nodes: Sequence[str], services: Sequence[Service]) -> Backup | None:
    """Read the section `[backup]`, and report its mistakes to the table. Return None if nothing is backed up: without the
    section, or if the owner has declined with `to = ""`."""
    if section is None:
        return None
    to = section.read_string("to", quote_value(nodes[-1] if nodes else "pi3"), required=True)
    if to:
        _check_target(section, "to", to, nodes)
    also = section.read_string("also", '"rest:https://nas.lan/home"') or ""
    if also and to == "":
        section.warn("also", "nothing is backed up, because `to` is empty", "Put this destination in `to`")
    if also and (also == to or Backup(also).node):
        fix = 'Use a disk such as "/mnt/usb", or a restic repository such as "rest:https://nas.lan/home"'
        section.add(
            "also",
            f"{quote_value(also)} is {'already the first destination' if also == to else 'not a disk or a server'}",
            fix,
        )
    elif also:
        _check_target(section, "also", also, nodes)
    _warn_of_places(section, {"to": to or "", "also": also}, services)
    at = section.read_string("at", quote_value(DEFAULTS.at)) or DEFAULTS.at
    if not TIME_OF_DAY.fullmatch(at):
        section.add("at", f"{quote_value(at)} is not a time of day", f"Use a time such as {quote_value(DEFAULTS.at)}")
    days, weeks, months = (
        section.read_integer(key, minimum, MOST_VERSIONS, default)
        for key, minimum, default in (
            ("days", 1, DEFAULTS.days),
            ("weeks", 0, DEFAULTS.weeks),
            ("months", 0, DEFAULTS.months),
        )
    )
    without = section.read_names("without", '["dns"]') or ()
    names = list(dict.fromkeys(name for service in services for name in (service.app, service.name) if name))
    for name in without:
        if name not in names:
            fix = suggest_option(name, names) if names else "Delete the line"
            section.add("without", f"{quote_value(name)} is not a service", fix)
    services_by_app = {name: [service.name for service in services if service.app == name] for name in without}
    without = tuple(part for name in without for part in services_by_app[name] or [name])
    return Backup(to, at, days, weeks, months, without, also) if to else None


def _check_target(section: Table, key: str, target: str, nodes: Sequence[str]) -> None:
    """Report a problem at `key` unless the target is a node, a directory, or a valid restic repository without a
    password."""
    kind, colon, rest = target.partition(":")
    if not colon and "/" not in target:
        if target not in nodes:
            section.add(key, f"{quote_value(target)} is not a node", suggest_option(target, nodes))
    elif target.startswith("/"):
        if not is_path(target) or not target.strip("/"):
            section.add(key, f"{quote_value(target)} is not a directory path", 'Use a path such as "/mnt/usb"')
    elif kind not in KINDS or not rest or not target.isprintable() or " " in target:
        fix = 'Use a node, a directory such as "/mnt/usb", or a restic repository such as "rest:https://nas.lan/home"'
        section.add(key, f"{quote_value(target)} is not a valid backup destination", fix)
    elif (host := _parse_netloc(rest)) is None:
        section.add(key, f"{quote_value(target)} has no valid host", "Put an IPv6 address in brackets, such as [fd00::1]")
    elif ":" in host.rpartition("@")[0] or (kind == "rest" and UNESCAPED_LOGIN.match(rest)):
        fix = "Remove it here, and put it in RESTIC_REPOSITORY=… in backup/environment in the secrets folder"
        section.add(key, "it contains a password, and every node has a copy of this file", fix)
    elif not REPOSITORY_FORMS[kind][0].fullmatch(rest):
        section.warn(
            key,
            "restic cannot parse this destination",
            f"Use a form such as {quote_value(f'{kind}:{REPOSITORY_FORMS[kind][1]}')}",
        )


def _warn_of_places(section: Table, places: Mapping[str, str], services: Sequence[Service]) -> None:
    """Warn if `to` and `also` are two spellings of one place, or if one of them lies within a service's volume.

    `places` maps these two keys to their repositories, and an empty one is skipped. The warnings are recorded in `section`.
    """
    normalised_places = {key: posixpath.normpath(re.sub("/+", "/", place)) for key, place in places.items() if place}
    if len(normalised_places) > len({*normalised_places.values()}) and places["to"] != places["also"]:
        section.warn("also", "this is the same as the first destination", "Use another disk or server")
    for key, place in normalised_places.items():
        for volume in {volume for service in services for volume in service.volumes if is_within(place, volume.path)}:
            section.warn(
                key, f"it is inside the volume {volume.name}, and would be lost with it", "Use another disk or server"
            )


def _parse_netloc(url: str) -> str | None:
    """Return the host of a URL with its login and port, or None if the URL cannot be parsed."""
    try:
        return urlsplit(url).netloc
    except ValueError:
        return None


def add_backup_settings(root: Table, inventory: Inventory) -> Inventory:
    nodes = [node.name for node in inventory.nodes]
    return replace(inventory, backup=read_backup(root.find_section("backup"), nodes, inventory.services))


PART = Section(
    keys={"": ("backup",), "backup": ("to", "also", "at", "days", "weeks", "months", "without")},
    complete=add_backup_settings,
)
