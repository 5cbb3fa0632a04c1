"""Profiles for NetworkManager: Wi-Fi, and Ethernet with a fixed address.

The format is GLib's key file (man 5 nm-settings-keyfile). Values are escaped. A Wi-Fi name that is not made of plain letters
is written as the numbers of its bytes, which that man page allows: so any name is read back correctly.

Neither is left to cloud-init's network configuration: by way of netplan, a power cut during a boot can erase a profile.
NetworkManager only needs a file that root alone can read.
"""

from __future__ import annotations

import configparser
import re
import uuid
from collections.abc import Mapping

from picluster.cards.card import WIRED, Card, StaticAddress, Wifi
from picluster.errors import ImageError

WIFI_PROFILE = "/etc/NetworkManager/system-connections/picluster-wifi.nmconnection"
WIRED_PROFILE = "/etc/NetworkManager/system-connections/picluster-wired.nmconnection"
PLAIN_SSID = re.compile(r"[A-Za-z][A-Za-z0-9_-]*")
ESCAPES = {"s": " ", "n": "\n", "t": "\t", "r": "\r", "\\": "\\"}
POWER_SAVE_OFF = "2"
"""A Pi on Wi-Fi that saves power loses multicast, so it cannot be discovered (raspberrypi/linux#7272)."""
Profile = Mapping[str, Mapping[str, str]]


def render_wifi_profile(card: Card, wifi: Wifi) -> str:
    """Return the text of NetworkManager's profile for a Wi-Fi network. Its file, `WIFI_PROFILE`, must have mode 0600.

    Raises ImageError if the text cannot be read back correctly.
    """
    profile = {
        "connection": _build_connection_section(card, "wifi"),
        "wifi": {"mode": "infrastructure", "ssid": _encode_ssid(wifi.ssid), "powersave": POWER_SAVE_OFF},
        "ipv4": {"method": "auto"},
        "ipv6": {"method": "auto"},
    }
    if wifi.hidden:
        profile["wifi"]["hidden"] = "true"
    if wifi.secret is not None:
        profile["wifi-security"] = {"key-mgmt": "wpa-psk", "psk": wifi.secret}
    return _render_profile(profile)


def render_wired_profile(card: Card, address: StaticAddress) -> str:
    fixed_family, automatic_family = ("ipv4", "ipv6") if address.interface.version == 4 else ("ipv6", "ipv4")
    fixed_settings = {"method": "manual", "address1": f"{address.interface},{address.gateway}"}
    for version, name in ((4, "ipv4"), (6, "ipv6")):
        servers = [str(server) for server in address.name_servers if server.version == version]
        if servers and name == fixed_family:
            fixed_settings["dns"] = "".join(f"{server};" for server in servers)
    connection = {**_build_connection_section(card, "ethernet"), "interface-name": WIRED}
    return _render_profile({"connection": connection, fixed_family: fixed_settings, automatic_family: {"method": "auto"}})


def _build_connection_section(card: Card, kind: str) -> dict[str, str]:
    name = f"picluster-{'wifi' if kind == 'wifi' else 'wired'}"
    profile_uuid = uuid.uuid5(uuid.NAMESPACE_DNS, f"{name}.{card.instance_id}")
    return {"id": name, "uuid": str(profile_uuid), "type": kind}


def _encode_ssid(name: str) -> str:
    """Return a Wi-Fi name as a profile holds it: unchanged if it is plain, else as the numbers of its bytes."""
    return name if PLAIN_SSID.fullmatch(name) else "".join(f"{byte};" for byte in name.encode())


def _render_profile(profile: Profile) -> str:
    """Return a profile as the text of a key file. Raises ImageError if parsing that text does not give the same profile."""
    sections = (
        f"[{name}]\n" + "".join(f"{key}={_escape_value(value)}\n" for key, value in keys.items())
        for name, keys in profile.items()
    )
    text = "\n".join(sections)
    if _parse_profile(text) != profile:
        raise ImageError("the Wi-Fi or the address cannot be written as a NetworkManager profile")
    return text


def _escape_value(value: str) -> str:
    """Escape a value for GLib's key files, which would drop blanks at either end."""
    text = value.replace("\\", "\\\\").replace("\n", "\\n").replace("\t", "\\t").replace("\r", "\\r")
    inner = text.strip(" ")
    leading_blanks = len(text) - len(text.lstrip(" "))
    trailing_blanks = len(text) - len(text.rstrip(" "))
    return "\\s" * len(text) if not inner else "\\s" * leading_blanks + inner + "\\s" * trailing_blanks


class _KeyFile(configparser.RawConfigParser):
    def optionxform(self, optionstr: str) -> str:
        """Return the key unchanged, since keys are case-sensitive."""
        return optionstr


def _parse_profile(text: str) -> Profile:
    """Parse the text of a key file into its values by section and key. Raises ImageError if it is malformed."""
    parser = _KeyFile(delimiters=("=",), comment_prefixes=("#",))
    try:
        parser.read_string(text)
    except configparser.Error as error:
        raise ImageError(f"the NetworkManager profile is malformed: {error}") from None
    return {name: {key: _unescape_value(value) for key, value in parser[name].items()} for name in parser.sections()}


def _unescape_value(text: str) -> str:
    """Replace the backslash escapes of GLib's key files by the characters that they stand for."""
    return re.sub(r"\\(.)", lambda match: ESCAPES.get(match[1], match[0]), text)
