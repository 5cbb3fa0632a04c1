"""Reads the key `options` of a service into the fields of its container (man 1 podman-run).

This is the only code that parses Podman's arguments. `picluster.services.containers.podman_command` writes them.
"""

from __future__ import annotations

import csv
import json
import re
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from operator import attrgetter
from typing import Any

from picluster.core.model.containers import (
    Container,
    Device,
    Host,
    NetworkMode,
    PodmanOption,
    PortRange,
    Tmpfs,
    Ulimit,
    UnmanagedMount,
)
from picluster.core.unit_steps import SECRET_WORD
from picluster.runtime.places import INTERNAL
from picluster.services.containers import limits
from picluster.services.containers.option_names import ALIASES, KNOWN_OPTIONS, SWITCHES

PORTS = re.compile(
    r"(?:(?:(?:\[(?P<ipv6>[0-9a-fA-F.]*:[0-9a-fA-F:.]*)\]|(?P<ipv4>[0-9.]+)):)?(?P<outer>[0-9-]*):)?"
    r"(?P<inner>[0-9-]+)(?:/(?P<protocol>[a-z]+))?"
)
PORT_NUMBERS = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?")
SWITCH_VALUES = {"true": True, "t": True, "1": True, "false": False, "f": False, "0": False}
MOUNT_KEYS = {"type": "type", "source": "source", "src": "source"} | dict.fromkeys(
    ("target", "dst", "destination"), "target"
)


def read_options(container: Container, arguments: Sequence[str]) -> Container:
    """Return the container with these arguments of `podman run` parsed into its fields.

    As with Podman, lists grow, and otherwise the last value counts. What no field can hold goes to `unknown_options`.
    """
    for option in _split_options(arguments):
        try:
            container = _apply_option(container, option)
        except ValueError:
            container = _extend_field(container, "unknown_options", [option])
    return container


def _split_options(arguments: Sequence[str]) -> Iterator[PodmanOption]:
    """Group Podman's arguments into options with their long name and their value. Short forms such as `-it` are
    expanded."""
    remaining = deque(arguments)
    while remaining:
        argument = remaining.popleft()
        if argument[:2] in ALIASES and argument[2:3] not in ("", "=", " "):  # as in -it or -p80:80
            remaining.appendleft(f"-{argument[2:]}" if ALIASES[argument[:2]] in SWITCHES else argument[2:])
            argument = argument[:2]
        name, equals, value = argument.partition("=")
        name = ALIASES.get(name, name)
        if not name.startswith("--") or " " in name:
            yield PodmanOption(argument)
        elif equals:
            yield PodmanOption(name, value)
        elif remaining and _takes_as_value(name, remaining[0]):
            yield PodmanOption(name, remaining.popleft())
        else:
            yield PodmanOption(name)


def _takes_as_value(name: str, next_argument: str) -> bool:
    """Return whether the next argument is the value of the option `name`.

    An option of a later Podman is taken to have a value unless another option follows it.
    """
    if name in SWITCHES or SECRET_WORD.fullmatch(next_argument):
        return False
    return name[2:] in KNOWN_OPTIONS or not next_argument.startswith("-")


def _apply_option(container: Container, option: PodmanOption) -> Container:
    """Return the container with this Podman option stored in its field. Raises ValueError if no field can hold it."""
    if SECRET_WORD.fullmatch(option.name) and not container.unknown_options:  # or it may be the value of one
        return _extend_field(container, "secret_options", [option.name])
    value = "true" if option.value is None and option.name in SWITCHES else option.value
    if value is None:
        raise ValueError("it has no value")
    if option == PodmanOption("--network", "none") and container.network.is_default_bridge:
        return _set_field(container, "network.mode", NetworkMode.NONE)
    if option.name == "--annotation" and value.partition("=")[0] == INTERNAL:
        return _set_field(container, "network.is_internal", value=True)
    if option.name.startswith("--health") and option.name[2:] in KNOWN_OPTIONS:
        return _extend_field(container, "podman_health", [option])
    if option.name in SINGLE_VALUES:
        field, parse = SINGLE_VALUES[option.name]
        return _set_field(container, field, parse(value))
    if option.name in LIST_ITEMS:
        field, parse = LIST_ITEMS[option.name]
        items = value.split(",") if option.name in COMMA_SEPARATED else [value]
        return _extend_field(container, field, [parse(item) for item in items])
    raise ValueError("it is unknown")


def _set_field(container: Container, field: str, value: Any) -> Container:
    """Return the container with this value in a field such as `user` or `network.address`."""
    name, _, inner_name = field.partition(".")
    if inner_name:
        value = replace(getattr(container, name), **{inner_name: value})
    return replace(container, **{name: value})


def _extend_field(container: Container, field: str, items: Sequence[object]) -> Container:
    """Return the container with the items appended to a tuple field such as `groups` or `network.hosts`."""
    return _set_field(container, field, (*attrgetter(field)(container), *items))


def parse_tmpfs(text: str) -> Tmpfs:
    """Read `PATH[:FLAGS]`."""
    target, _, flags = text.partition(":")
    return Tmpfs(target, _split_flags(flags))


def parse_device(text: str) -> Device:
    """Read `SOURCE[:TARGET][:PERMISSIONS]`."""
    source, _, rest = text.partition(":")
    if not rest.startswith("/"):
        return Device(source, permissions=rest)
    target, _, permissions = rest.partition(":")
    return Device(source, target, permissions)


def parse_port_numbers(text: str) -> range:
    """Read `PORT` or `FIRST-LAST`. The result is empty if the text is neither."""
    match = PORT_NUMBERS.fullmatch(text.strip())
    if match is None:
        return range(0)
    first = int(match[1])
    last = int(match[2] or match[1])
    return range(first, last + 1) if 0 < first <= last < 65_536 else range(0)


def _parse_ports(text: str) -> PortRange:
    """Parse a value of `--publish`, `[[ADDRESS:][OUTER]:]INNER[/PROTOCOL]`, with ports or ranges. Raises ValueError."""
    match = PORTS.fullmatch(text)
    if match is None:
        raise ValueError("these are not valid ports")
    inner = parse_port_numbers(match["inner"])
    outer = parse_port_numbers(match["outer"]) if match["outer"] else range(len(inner))
    if not inner or len(outer) != len(inner):
        raise ValueError("the ranges differ in length")
    return PortRange(outer[0], inner[0], len(inner), match["protocol"] or "tcp", match["ipv6"] or match["ipv4"] or "")


def _parse_volume(text: str) -> UnmanagedMount:
    """Parse a value of `--volume`: `SOURCE:TARGET[:FLAGS]`, or only a target. Raises ValueError."""
    source, colon, rest = text.partition(":")
    if not colon:
        return UnmanagedMount("", source)
    target, _, flags = rest.partition(":")
    if not source or not target:
        raise ValueError("a path is missing")
    return UnmanagedMount(source, target, _split_flags(flags))


def _parse_mount(text: str) -> UnmanagedMount:
    """Parse a value of `--mount`, such as `type=bind,source=/a,target=/b`, as CSV like Podman. Raises ValueError."""
    try:
        [settings] = csv.reader([text], strict=True)
    except csv.Error as error:
        raise ValueError(str(error)) from error
    values = {}
    flags = []
    for setting in settings:
        key, _, value = setting.partition("=")
        if key in MOUNT_KEYS:
            values[MOUNT_KEYS[key]] = value
        else:
            flags.append(setting)
    if not values.get("target"):
        raise ValueError("it has no target")
    return UnmanagedMount(values.get("source", ""), values["target"], tuple(flags), values.get("type") or "volume")


def _split_flags(text: str) -> tuple[str, ...]:
    return tuple(flag for flag in text.split(",") if flag)


def _parse_entrypoint(text: str) -> tuple[str, ...]:
    """Parse a value of `--entrypoint` into a command. Like Podman, take whatever is no JSON list for a program's name."""
    with suppress(ValueError, RecursionError):
        command = json.loads(text)
        if isinstance(command, list) and all(isinstance(argument, str) for argument in command):
            return tuple(command)
    return (text,) if text else ()


def _parse_host(text: str) -> Host:
    """Parse a value of `--add-host`, `NAME:ADDRESS`. Raises ValueError."""
    name, address = text.split(":", 1)
    return Host(name, address)


def _parse_pair(text: str) -> tuple[str, str]:
    """Split `NAME=VALUE`. Without an equals sign, the value is empty."""
    name, _, value = text.partition("=")
    return name, value


def _parse_ulimit(text: str) -> Ulimit:
    """Parse a value of `--ulimit`, `NAME=SOFT[:HARD]`. Raises ValueError."""
    name, values = _parse_pair(text)
    soft, _, hard = values.partition(":")
    return Ulimit(name, int(soft), int(hard or soft))


def _parse_switch(text: str) -> bool:
    """Parse a boolean value such as `true`, `f` or `1`. Raises ValueError."""
    if text.lower() not in SWITCH_VALUES:
        raise ValueError("it is neither true nor false")
    return SWITCH_VALUES[text.lower()]


SINGLE_VALUES: dict[str, tuple[str, Callable[[str], object]]] = {
    "--entrypoint": ("entrypoint", _parse_entrypoint),
    "--user": ("user", str),
    "--workdir": ("working_directory", str),
    "--tz": ("time_zone", str),
    "--stop-signal": ("stop_signal", str),
    "--init": ("has_init", _parse_switch),
    "--tty": ("has_terminal", _parse_switch),
    "--interactive": ("keeps_input_open", _parse_switch),
    "--privileged": ("is_privileged", _parse_switch),
    "--read-only": ("is_read_only", _parse_switch),
    "--image-volume": ("image_volume_mode", str),
    "--shm-size": ("shared_memory_mb", limits.parse_size),
    "--oom-score-adj": ("oom_score_adjustment", int),
    "--ip": ("network.address", str),
    "--mac-address": ("network.mac_address", str),
    "--hostname": ("network.hostname", str),
    "--ipc": ("namespaces.ipc", str),
    "--uts": ("namespaces.uts", str),
    "--pid": ("namespaces.pid", str),
    "--userns": ("namespaces.user", str),
    **{option: (f"limits.{field}", parse) for field, (option, parse) in limits.LIMIT_OPTIONS.items()},
}
"""Each option has its field, and a function that reads its value or raises ValueError."""
LIST_ITEMS: dict[str, tuple[str, Callable[[str], object]]] = {
    "--env-file": ("environment_files", str),
    "--unsetenv": ("unset_variables", str),
    "--group-add": ("groups", str),
    "--label": ("labels", _parse_pair),
    "--annotation": ("annotations", _parse_pair),
    "--tmpfs": ("tmpfs", parse_tmpfs),
    "--volume": ("unmanaged_mounts", _parse_volume),
    "--mount": ("unmanaged_mounts", _parse_mount),
    "--device": ("devices", parse_device),
    "--cap-add": ("added_capabilities", str),
    "--cap-drop": ("dropped_capabilities", str),
    "--security-opt": ("security_options", str),
    "--sysctl": ("sysctls", _parse_pair),
    "--ulimit": ("ulimits", _parse_ulimit),
    "--uidmap": ("namespaces.uid_maps", str),
    "--network": ("network.podman_networks", str),
    "--publish": ("network.unmanaged_ports", _parse_ports),
    "--add-host": ("network.hosts", _parse_host),
    "--dns": ("network.dns_servers", str),
    "--dns-search": ("network.dns_search", str),
    "--dns-option": ("network.dns_options", str),
}
"""These options may be repeated, and each adds an item to its field."""
COMMA_SEPARATED = ("--cap-add", "--cap-drop", "--dns", "--publish")
