"""The secrets that say who gets in: the devices of the VPN, and the users of sites."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator, Mapping

from picluster.core.model.inventory import Inventory
from picluster.inventory.site_users import format_password_command, name_userlist_file
from picluster.sites.settings import Sites
from picluster.sites.vpn.devices import DEVICE_COMMENT, SECTION, read_wireguard_setting
from picluster.sites.vpn.service import CONFIGURATION, find_vpn_service

USER_LINE = re.compile(r"^    user '([^']+)' password '([^']+)'\n", re.MULTILINE)


def list_device_credentials(server_text: str) -> dict[str, str]:
    """Return a digest of each device's key by its name. A device that is added again has another."""
    sections = ((DEVICE_COMMENT.search(section), section) for section in SECTION.split(server_text))
    return {name[1]: _digest(read_wireguard_setting(section, "PublicKey")) for name, section in sections if name}


def list_user_credentials(userlist: str) -> dict[str, str]:
    """Return a digest of each user's entry in HAProxy's list. Setting a password gives another, since it gets a new salt."""
    list_name = userlist.partition("\n")[0]
    return {line[1]: _digest(f"{list_name} {line[1]} {line[2]}") for line in USER_LINE.finditer(userlist)}


def remove_user_line(userlist: str, user: str) -> str:
    return USER_LINE.sub(lambda line: "" if line[1] == user else line[0], userlist)


def list_removal_commands(inventory: Inventory, secrets: Mapping[str, bytes]) -> Iterator[tuple[str, str]]:
    """Yield the digest of each credential that these secrets admit, with the command that removes it."""

    def read(name: str) -> str:
        return secrets.get(name, b"").decode(errors="replace")

    if vpn := find_vpn_service(inventory):
        for device, digest in list_device_credentials(read(dict(vpn.secrets).get(CONFIGURATION, ""))).items():
            yield digest, f"picluster vpn remove {device}"
    sites = inventory.setting(Sites)
    for site in sites.sites if sites else ():
        for user, digest in list_user_credentials(read(name_userlist_file(site.users)) if site.users else "").items():
            yield digest, f"{format_password_command(user, site.key)} --remove"


def _digest(credential: str) -> str:
    return hashlib.sha256(credential.encode(errors="replace")).hexdigest()[:16]
