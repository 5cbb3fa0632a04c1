"""The section `[nodes.NAME.power]`: the device that can switch a node's power. There are four kinds.

An inventory contains no passwords, since every node gets a copy of it: `secret` names a file on the controller.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Mapping, Sequence

from picluster.core.model.power import DEFAULT_USER, Commands, FenceAgent, Plug, PlugKind, Power
from picluster.inventory.value_reader import Table, quote_value, suggest_option

PLUG_KEYS = ("host", "port", "outlet", "user", "secret")
KINDS: Mapping[str, Sequence[str]] = {
    "shelly": PLUG_KEYS,
    "tasmota": PLUG_KEYS,
    "fence": ("agent", "options", "secret"),
    "command": ("off", "on", "status"),
}
"""The keys of each kind."""
OUTLETS = {PlugKind.SHELLY: (0, 15), PlugKind.TASMOTA: (1, 32)}
"""The first outlet, which is the default, and the last one that the firmware supports."""
HTTP_PORT = 80

HOST = re.compile(r"(?=.{1,253}$)[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?(?:\.[A-Za-z0-9](?:[A-Za-z0-9-]*[A-Za-z0-9])?)*")
"""A host name (RFC 1123)."""
USER = re.compile(r"[!#-9;-\[\]-~]{1,64}")
"""Visible characters, except those with a special meaning in HTTP user names (RFC 7617, RFC 7616)."""
SECRET = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
AGENT = re.compile(r"(?:/(?:[^/\x00-\x1f]+/)*)?fence_[A-Za-z0-9_.-]+")
OPTION = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
ACTIONS = ("action", "option")
"""The option for the action: its present and its old name."""
PASSWORD = re.compile(r".*(?:passwd|password)")
"""Options that end like this contain a password; others, such as `password_script`, do not."""


def read_power(section: Table) -> Power | None:
    """Read the plug, fence agent or commands in a node's section, and record any mistakes. Return None if it has no power
    device, or if a required key is missing or invalid."""
    power = section.find_section("power")
    if power is None:
        return None
    kind = power.read_string("kind", '"shelly"', required=True)
    if kind is None:
        return None
    if kind not in KINDS:
        power.add("kind", f"{quote_value(kind)} is not a valid value", suggest_option(kind, tuple(KINDS)))
        return None
    _refuse_foreign_keys(power, kind)
    match kind:
        case "fence":
            return _read_fence_agent(power)
        case "command":
            return _read_commands(power)
    return _read_plug(power, PlugKind(kind))


def _refuse_foreign_keys(power: Table, kind: str) -> None:
    """Record a mistake for each key that belongs to another kind of power device."""
    for key in dict.fromkeys(key for keys in KINDS.values() for key in keys):
        if key in power and key not in KINDS[kind]:
            other_kinds = " and ".join(quote_value(other_kind) for other_kind, keys in KINDS.items() if key in keys)
            power.add(key, f"belongs to {other_kinds}, not to {quote_value(kind)}", "Delete it")


def _read_plug(power: Table, kind: PlugKind) -> Plug | None:
    """Read the keys of a Shelly or Tasmota plug, and record any mistakes. Return None only if its host is missing or
    invalid."""
    host = power.read_string("host", '"192.168.1.41"', required=True)
    if host is not None and not _is_host(host):
        power.add(
            "host",
            f"{quote_value(host)} is neither an address nor a host name",
            'Use a value such as "192.168.1.41", without http://',
        )
        host = None
    first_outlet, last_outlet = OUTLETS[kind]
    outlet = power.read_integer("outlet", first_outlet, last_outlet, first_outlet)
    port = power.read_integer("port", 1, 65_535, HTTP_PORT)
    user = power.read_string("user", quote_value(DEFAULT_USER))
    if user is not None and not USER.fullmatch(user):
        power.add(
            "user",
            f"{quote_value(user)} is not a valid user name",
            "Use the device's user name, without spaces or colons",
        )
    secret = _read_secret_name(power)
    return None if host is None else Plug(kind, host, outlet, port, user or DEFAULT_USER, secret)


def _is_host(text: str) -> bool:
    """Return whether the text is an IP address or a valid host name."""
    try:
        ipaddress.ip_address(text)
    except ValueError:
        # No domain name ends in a number (RFC 1123 section 2.1): that is a mistyped address.
        return HOST.fullmatch(text) is not None and not text.rpartition(".")[2].isdigit()
    return True


def _read_secret_name(power: Table) -> str | None:
    """Return the name of the file with the device's password, or None if `secret` is missing or no file name."""
    file_name = power.read_string("secret", '"plugs"')
    if file_name is None or SECRET.fullmatch(file_name):
        return file_name
    power.add("secret", f"{quote_value(file_name)} is not a file name", "Use letters, digits, dots, hyphens and underscores")
    return None


def _read_fence_agent(power: Table) -> FenceAgent | None:
    """Read the keys of a fence agent, and record any mistakes. Return None only if the agent's name is missing or
    invalid."""
    agent = power.read_string("agent", '"fence_ipmilan"', required=True)
    if agent is not None and not AGENT.fullmatch(agent):
        power.add(
            "agent",
            f"{quote_value(agent)} is not a fence agent",
            'Use the agent\'s name, such as "fence_ipmilan", or its full path',
        )
        agent = None
    options = power.read_string_table("options", '{ ip = "192.168.1.2", plug = "3" }')
    for name, value in options.items():
        _check_option(power, name, value)
    secret = _read_secret_name(power)
    return None if agent is None else FenceAgent(agent, tuple(options.items()), secret)


def _check_option(power: Table, name: str, value: str) -> None:
    """Record a mistake if an option of a fence agent is malformed, sets the action, or contains a password.

    Options are passed as lines `name=value` (FenceAgentAPI).
    """
    if not OPTION.fullmatch(name):
        power.add("options", f"{quote_value(name)} is not an option name", "See the agent's manual page")
    elif name.lower() in ACTIONS:
        power.add("options", "picluster sets the action itself", f"Delete {name}")
    elif PASSWORD.fullmatch(name.lower()):
        fix = f"Put {name}=… into a file in the cluster's secrets, and set `secret` to its name"
        power.add("options", "every node gets a copy of this file, so it must not contain a password", fix)
    elif not value.isprintable():
        power.add("options", f"{name} contains a newline or another control character", "Delete it")


def _read_commands(power: Table) -> Commands | None:
    """Read the user's commands `off`, `on` and `status`. Return None if one is missing or invalid."""
    off, on = (power.read_strings(key, f'["my-plug", "pi1", "{key}"]') for key in ("off", "on"))
    status = power.read_strings("status", '["my-plug", "pi1", "status"]')
    return Commands(off, on, status) if off and on and status else None
