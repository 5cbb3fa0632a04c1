"""The settings of one node's card, and the files of its boot partition.

A card accepts only the controller's SSH key: there is no password. It contains a host key that was made beforehand, so the
controller can verify the Pi at the first connection. Everybody who has the card can read all of that, since FAT has no
permissions. The first boot removes the secrets that are no longer needed.
"""

from __future__ import annotations

import ipaddress
import re
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, IPAddress, Node
from picluster.errors import ImageError

WIRED = "eth0"
"""The Ethernet interface in Raspberry Pi OS and in Ubuntu for the Pi."""

SSH_PORT = 22
NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's or a cluster's name, as inventories allow it: a label of RFC 1123."""
USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,31}")
PUBLIC_KEY = re.compile(r"(?:[a-z0-9-]+(?:@[a-z.]+)?) [A-Za-z0-9+/]{20,}={0,2}(?: [\x21-\x7e][\x20-\x7e]*)?")
PRIVATE_KEY = re.compile(r"-----BEGIN OPENSSH PRIVATE KEY-----\n[A-Za-z0-9+/=\n]+-----END OPENSSH PRIVATE KEY-----\n")
INSTANCE_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,63}")
COUNTRY = re.compile(r"[A-Z]{2}")
TIME_ZONE = re.compile(r"[A-Z][A-Za-z0-9_+-]*(?:/[A-Z][A-Za-z0-9_+-]*){0,2}")
SSID_BYTES = 32
PASSPHRASE = re.compile(r"[\x20-\x7e]{8,63}|[0-9A-Fa-f]{64}")
"""IEEE 802.11, annex J.4: a passphrase of 8 to 63 printable ASCII characters, or the 256-bit key derived from it."""

IPInterface = ipaddress.IPv4Interface | ipaddress.IPv6Interface


@frozen_dataclass
class KeyPair:
    """An SSH key pair."""

    private: str = field(repr=False)
    """The text of the private key's file, in OpenSSH's format."""
    public: str
    """One line: `ssh-ed25519 AAAA… comment`."""


@frozen_dataclass
class Wifi:
    """A Wi-Fi network."""

    ssid: str
    """The network's name: 1 to 32 bytes of UTF-8."""
    secret: str | None = field(repr=False)
    """The passphrase of 8 to 63 characters, or the key as 64 hexadecimal digits; None for an open network."""
    hidden: bool = False
    """Whether the network does not broadcast its name."""

    def __post_init__(self) -> None:
        """Raise ImageError if the network's name or passphrase is not valid. The message does not contain the secret."""
        if not 1 <= len(self.ssid.encode(errors="surrogatepass")) <= SSID_BYTES or not _is_valid_text(self.ssid):
            raise ImageError(f"the Wi-Fi name {self.ssid[:SSID_BYTES]!r} must be 1 to {SSID_BYTES} bytes of UTF-8")
        if self.secret is not None and not PASSPHRASE.fullmatch(self.secret):
            valid_forms = "8 to 63 ASCII characters, or 64 hexadecimal digits"
            raise ImageError(
                f"the Wi-Fi passphrase for {self.ssid!r} must be {valid_forms}. Check for extra spaces or lines"
            )


@frozen_dataclass
class StaticAddress:
    """A fixed address of the Ethernet interface."""

    interface: IPInterface
    """The address with its prefix length: `192.168.1.11/24`."""
    gateway: IPAddress
    name_servers: tuple[IPAddress, ...]


@frozen_dataclass
class Card:
    """The settings of one node's card. Its host name is the node's name."""

    cluster: str
    node: str
    user: str
    """The login that the first boot creates; it may use sudo without a password."""
    authorized_key: str
    """The controller's public key: a line of authorized_keys (man 8 sshd)."""
    host_key: KeyPair
    """The Ed25519 host key, made for this node beforehand."""
    instance_id: str
    """An ID of letters, digits and hyphens. Each flash has a new one, since cloud-init configures an instance only once."""
    wifi_country: str | None = None
    """ISO 3166 code, such as `DE`; without it a Pi keeps its Wi-Fi off."""
    wifi: Wifi | None = None
    address: StaticAddress | None = None
    """The fixed address, or None for DHCP."""
    time_zone: str | None = None

    def __post_init__(self) -> None:
        """Raise ImageError if a value would not be valid in the card's files."""
        for label, value, pattern in (
            ("cluster name", self.cluster, NAME),
            ("node name", self.node, NAME),
            ("login", self.user, USER),
            ("public key", self.authorized_key.strip(), PUBLIC_KEY),
            ("public host key", self.host_key.public.strip(), PUBLIC_KEY),
            ("instance id", self.instance_id, INSTANCE_ID),
            ("country", self.wifi_country or "DE", COUNTRY),
            ("time zone", self.time_zone or "UTC", TIME_ZONE),
        ):
            if not pattern.fullmatch(value):
                raise ImageError(f"{value[:80]!r} is not a valid {label} for a card")
        if not PRIVATE_KEY.fullmatch(self.host_key.private):
            raise ImageError(
                f"the private host key for {self.node} is not in OpenSSH's format. Delete it to generate a new one"
            )
        if self.user == "root":
            raise ImageError("a card's user cannot be root. Set another user in [access]")
        if self.wifi is not None and self.wifi_country is None:
            raise ImageError("a Pi keeps Wi-Fi off until a country is set. Set wifi_country in [system]")


@frozen_dataclass
class BootFile:
    """A file on the boot partition."""

    path: str
    """The path from the partition's root, with `/` between names."""
    content: bytes = field(repr=False)
    secret: bool = False
    """Whether it contains secrets: then it must not be cached or logged."""


def build_card(
    inventory: Inventory,
    node: Node,
    *,
    authorized_key: str,
    host_key: KeyPair,
    wifi_secret: str | None,
    instance_id: str,
) -> Card:
    """Return the settings of a node's card, from the inventory. Raises ImageError if one is not possible on a card.

    `wifi_secret` is the content of the file that the inventory names for its Wi-Fi, without the end of the line; None if
    there is no such file. `authorized_key` is the public SSH key that may log in to the node. `instance_id` is the ID by
    which cloud-init tells a first boot from later ones.
    """
    if node.access.port != SSH_PORT:
        fix = "Remove ssh_port until the node has been provisioned"
        raise ImageError(f"ssh_port of {node.name} is {node.access.port}, but a fresh card listens on {SSH_PORT}. {fix}")
    wifi = inventory.system.wifi
    return Card(
        cluster=inventory.cluster,
        node=node.name,
        user=node.access.user,
        authorized_key=authorized_key,
        host_key=host_key,
        instance_id=instance_id,
        wifi_country=inventory.system.wifi_country,
        wifi=None if wifi is None else Wifi(wifi.ssid, wifi_secret, wifi.hidden),
        address=_choose_static_address(inventory, node),
        time_zone=inventory.system.time_zone,
    )


def _choose_static_address(inventory: Inventory, node: Node) -> StaticAddress | None:
    """Return the node's fixed address if the inventory has address, subnet and a gateway in that subnet, else None for
    DHCP.

    The gateway is also the name server, as on most home routers.
    """
    subnet = inventory.subnet
    gateway = inventory.gateway
    if node.address is None or subnet is None or gateway is None or gateway not in subnet:
        return None
    interface = ipaddress.ip_interface(f"{node.address}/{subnet.prefixlen}")
    return StaticAddress(interface, gateway, (gateway,))


def _is_valid_text(text: str) -> bool:
    """Return whether the text has no lone surrogates, which UTF-8 forbids, and no NUL, which would end it in C programs."""
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return "\0" not in text
