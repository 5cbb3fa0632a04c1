"""The devices in the server's configuration, and the configuration that a device gets (man 8 wg, man 8 wg-quick).

A device is a section `[Peer]` with a comment that names it. Sections that the user wrote stay as they are.
"""

from __future__ import annotations

import re
from dataclasses import field
from ipaddress import IPv4Address, IPv4Network, ip_network

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, IPAddress
from picluster.core.secret_files import list_significant_lines
from picluster.errors import PiclusterError

DEVICE_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,31}")
SECTION = re.compile(r"^(?=[ \t]*\[)", re.MULTILINE)
DEVICE_COMMENT = re.compile(r"^# device: (\S+)", re.MULTILINE)
DNS_PORT = 53


@frozen_dataclass
class Device:
    name: str
    address: str
    """The device's address inside the tunnel."""


@frozen_dataclass
class DeviceKeys:
    """The WireGuard keys of one device, in base64."""

    private: str = field(repr=False)
    public: str
    preshared: str = field(repr=False)
    server: str
    """The server's public key."""


def read_wireguard_setting(text: str, key: str) -> str:
    """Return the first value of a key in a WireGuard configuration, or an empty string if there is none."""
    return next(iter(_list_values(text, key)), "")


def list_vpn_devices(server_text: str) -> list[Device]:
    sections = ((DEVICE_COMMENT.search(section), section) for section in SECTION.split(server_text))
    return [
        Device(name[1], read_wireguard_setting(section, "AllowedIPs").removesuffix("/32"))
        for name, section in sections
        if name
    ]


def find_free_tunnel_address(server_text: str, template: str, source: str) -> IPv4Address:
    """Return the first address of the template's network that no peer has.

    `source` names the template in messages. Raises PiclusterError. `server_text` is the server's WireGuard configuration.
    The addresses in its `AllowedIPs` count as taken.
    """
    try:
        network = IPv4Network(read_wireguard_setting(template, "Address"), strict=False)
    except ValueError:
        raise PiclusterError(f"{source} has no network for the devices. Add Address = 10.213.0.0/24") from None
    try:
        peer_networks = [
            ip_network(network.strip(), strict=False)
            for value in _list_values(server_text, "AllowedIPs")
            for network in value.split(",")
        ]
    except ValueError as error:
        raise PiclusterError(f"an AllowedIPs line in the server's configuration is invalid: {error}") from None
    for address in network.hosts():
        if not any(address in peer_network for peer_network in peer_networks):
            return address
    raise PiclusterError(f"all addresses of {network} are in use. Remove a device, or set a larger network in {source}")


def add_device_section(server_text: str, device: Device, keys: DeviceKeys) -> str:
    """Return the server's configuration with a `[Peer]` for the device. Raises PiclusterError for a bad or used name."""
    if not DEVICE_NAME.fullmatch(device.name):
        raise PiclusterError(
            f"{device.name!r} is not a valid device name. Use up to 32 letters, digits and hyphens, such as my-phone"
        )
    if device.name in (existing.name for existing in list_vpn_devices(server_text)):
        raise PiclusterError(f"{device.name} already exists. For a new key, first run: picluster vpn remove {device.name}")
    peer = f"PublicKey = {keys.public}\nPresharedKey = {keys.preshared}\nAllowedIPs = {device.address}/32"
    return f"{server_text.rstrip()}\n\n[Peer]\n# device: {device.name}\n{peer}\n"


def remove_device_section(server_text: str, name: str) -> str:
    other_sections = (section for section in SECTION.split(server_text) if name not in DEVICE_COMMENT.findall(section))
    return "".join(other_sections).rstrip() + "\n"


def find_dns_service_address(inventory: Inventory) -> IPAddress | None:
    """Return the floating address of the cluster's own DNS service, or None if there is none."""
    dns_services = (service for service in inventory.services if any(port.number == DNS_PORT for port in service.ports))
    addresses = (inventory.configuration.find_address(service.address or "") for service in dns_services)
    return next((floating.address for floating in addresses if floating), None)


def render_device_configuration(template: str, source: str, inventory: Inventory, device: Device, keys: DeviceKeys) -> str:
    """Return the WireGuard configuration file for a phone or laptop.

    Settings in the template replace those that follow from the inventory; `source` names the template in messages. Raises
    PiclusterError.
    """
    allowed_networks = ", ".join(filter(None, _list_values(template, "AllowedIPs"))) or inventory.subnet
    if not allowed_networks:
        raise PiclusterError(f"the inventory has no network.subnet. Set it, or add AllowedIPs = 192.168.1.0/24 to {source}")
    if not re.fullmatch(r"\S+:\d+", read_wireguard_setting(template, "Endpoint")):
        raise PiclusterError(f"{source} does not say where devices connect. Add Endpoint = home.example.org:51820")
    if inventory.subnet and IPv4Address(device.address) in inventory.subnet:
        raise PiclusterError(f"the Address in {source} is in your home network. Choose another, such as 10.213.0.0/24")
    sections: dict[str, dict[str, object]] = {
        "Interface": {
            "PrivateKey": keys.private,
            "Address": f"{device.address}/32",
            "DNS": ", ".join(filter(None, _list_values(template, "DNS"))) or find_dns_service_address(inventory),
            "MTU": read_wireguard_setting(template, "MTU"),
        },
        "Peer": {
            "PublicKey": keys.server,
            "PresharedKey": keys.preshared,
            "AllowedIPs": allowed_networks,
            **{key: read_wireguard_setting(template, key) for key in ("Endpoint", "PersistentKeepalive")},
        },
    }
    lines = {name: [f"{key} = {value}" for key, value in values.items() if value] for name, values in sections.items()}
    handled_keys = {key.lower() for values in sections.values() for key in values}
    section = "Interface"
    for number, line in list_significant_lines(template):
        key, equals, value = map(str.strip, line.partition("#")[0].partition("="))
        if key.title() in ("[Interface]", "[Peer]"):
            section = key.title()[1:-1]
        elif not equals:
            raise PiclusterError(
                f"line {number} of {source} is not a setting. Use the form MTU = 1280, or comment it out with #"
            )
        elif key.lower() not in handled_keys:
            lines[section].append(f"{key} = {value}")
    return "\n".join(f"[{name}]\n" + "".join(f"{line}\n" for line in section_lines) for name, section_lines in lines.items())


def _list_values(text: str, key: str) -> list[str]:
    """Return all values of a key in a WireGuard configuration, ignoring case and comments."""
    matches = (re.match(rf"{key}\s*=([^#]*)", line, re.IGNORECASE) for _, line in list_significant_lines(text))
    return [match[1].strip() for match in matches if match]
