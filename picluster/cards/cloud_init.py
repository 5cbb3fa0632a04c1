"""Writes a card for cloud-init: `user-data`, `network-config` and `meta-data` for its data source NoCloud.

The structure follows Raspberry Pi Imager (rpi-imager, customization_generator.cpp) and cloud-init's reference of its
modules. cloud-init reads these files with PyYAML, and silently skips what PyYAML rejects: so PyYAML writes them here as
well, and they are read back and compared.

A script (`images/settle.sh`) does four things at the end of the first boot that cloud-init cannot do: it restores the host
key, switches Wi-Fi on, hands a fixed address from netplan to a key file, and removes secrets from the boot partition.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import yaml

from picluster.cards.builtin_recipes import read_image_template
from picluster.cards.card import WIRED, BootFile, Card, StaticAddress
from picluster.cards.first_boot_kind import COMMAND_LINE, META_DATA, USER_DATA, Mechanism
from picluster.cards.kernel_command_line import MEMORY_CGROUP_PARAMETERS, add_kernel_parameters, format_country_parameter
from picluster.cards.network_manager import WIFI_PROFILE, WIRED_PROFILE, render_wifi_profile, render_wired_profile
from picluster.errors import ImageError

NETWORK_CONFIG = "network-config"
HEADER = "#cloud-config\n"
KEEP_HOST_KEYS_COMMAND = ["systemctl", "mask", "--runtime", "regenerate_ssh_host_keys.service"]
"""The first boot of Raspberry Pi OS deletes all host keys. The service that makes new ones would run before sshd, which
cloud-init starts long before its last step (`Wants=sshd.service`). It is masked, so that the Pi has only the card's key from
the start."""
SUDO_RULE = "ALL=(ALL) NOPASSWD:ALL"
SUDOERS = "/etc/sudoers.d/010_picluster"
"""The file with the user's rule for sudo. `firstrun.sh` writes the same rule."""
APT_DATE_CHECK_FILE = "/etc/apt/apt.conf.d/90picluster-first-boot"
"""A Pi has no battery for its clock. Until it has set the time, package lists seem to be from the future, which apt refuses
(apt.conf(5), Acquire::Check-Date). `settle.sh` removes this file."""
DATA_SOURCE_PARAMETER = "ds=nocloud"
DEFAULT_ROUTES = {4: "0.0.0.0/0", 6: "::/0"}
YAML_LINE_WIDTH = 10_000
"""Characters before a line is folded: SSH keys must stay on one line."""


def build_cloud_init_files(mechanism: Mechanism, card: Card, existing: Mapping[str, bytes]) -> tuple[BootFile, ...]:
    """Return the boot files that configure a node by cloud-init. Raises ImageError.

    `user-data` comes last, since cloud-init ignores a half-written card without it. `existing` has the image's own boot
    files by name, of which only `cmdline.txt` is used.
    """
    heading = f"# Written by picluster for {card.node} of {card.cluster}; docs/guides/cards.md explains why.\n"
    # `instance-id` needs the hyphen: cloud-init ignores the underscore that the replaced file has.
    meta_data = {"instance-id": card.instance_id, "local-hostname": card.node, "dsmode": "local"}
    network = {
        "network": {
            "version": 2,
            "ethernets": {WIRED: _build_ethernet_config(card.address, optional=mechanism is not Mechanism.UBUNTU)},
        }
    }
    files = [
        BootFile(META_DATA, (heading + _dump_yaml(meta_data)).encode()),
        BootFile(NETWORK_CONFIG, (heading + _dump_yaml(network)).encode()),
    ]
    if mechanism is Mechanism.CLOUD_INIT:
        files.append(BootFile(COMMAND_LINE, _build_kernel_command_line(card, existing)))
    user_data = _build_user_data(mechanism, card)
    return (*files, BootFile(USER_DATA, (HEADER + heading + _dump_yaml(user_data)).encode(), secret=True))


def _build_user_data(mechanism: Mechanism, card: Card) -> dict[str, Any]:
    """Return cloud-init's `user-data` for a card: host name, user, SSH keys, files, and the commands of the first boot."""
    document: dict[str, Any] = {
        "hostname": card.node,
        "manage_etc_hosts": True,
        # The singular `user` renames the distribution's first user, who is in the groups for pins and peripherals.
        "user": {
            "name": card.user,
            "lock_passwd": True,
            "shell": "/bin/bash",
            "sudo": SUDO_RULE,
            "ssh_authorized_keys": [card.authorized_key.strip()],
        },
        "ssh_pwauth": False,
        "disable_root": True,
        # Needed where sshd starts before cloud-init's last step; `settle.sh` sets the key in any case.
        "ssh_deletekeys": True,
        "ssh_keys": {"ed25519_private": card.host_key.private, "ed25519_public": card.host_key.public.strip()},
        "apt": {"preserve_sources_list": True},
        # No locale is generated here: `picluster up` does that. The value is a string, which every schema accepts.
        "locale": "false",
    }
    if card.time_zone is not None:
        document["timezone"] = card.time_zone
    if mechanism is Mechanism.UBUNTU:
        document["packages"] = ["avahi-daemon"]
    if mechanism is Mechanism.CLOUD_INIT:
        document["bootcmd"] = [KEEP_HOST_KEYS_COMMAND]
    document["write_files"] = _build_write_files(mechanism, card)
    document["runcmd"] = [
        ["sh", "-c", read_image_template("settle.sh"), "settle", card.node, card.wifi_country or ""],
        ["sh", "-c", read_image_template("announce.sh"), "announce", card.cluster, card.node],
    ]
    return document


def _build_write_files(mechanism: Mechanism, card: Card) -> list[dict[str, str]]:
    """Return cloud-init's `write_files`: the host key, the rule for sudo, and any network profile or setting of apt.

    Raises ImageError for Wi-Fi on Ubuntu.
    """
    files = [
        {"path": "/run/picluster/host_key", "permissions": "0600", "content": card.host_key.private},
        {"path": "/run/picluster/host_key.pub", "permissions": "0600", "content": card.host_key.public.strip() + "\n"},
        # Root access depends on this rule alone, and distributions differ in what they do with `sudo` in `user`.
        {"path": SUDOERS, "permissions": "0440", "content": f"{card.user} {SUDO_RULE}\n"},
    ]
    if mechanism is Mechanism.UBUNTU:
        files.append({"path": APT_DATE_CHECK_FILE, "permissions": "0644", "content": 'Acquire::Check-Date "false";\n'})
    elif card.address is not None:
        files.append({"path": WIRED_PROFILE, "permissions": "0600", "content": render_wired_profile(card, card.address)})
    if card.wifi is not None:
        if mechanism is Mechanism.UBUNTU:
            raise ImageError(f"picluster cannot set up Wi-Fi on Ubuntu. Use a cable for {card.node}, or Raspberry Pi OS")
        files.append({"path": WIFI_PROFILE, "permissions": "0600", "content": render_wifi_profile(card, card.wifi)})
    return files


def _build_ethernet_config(address: StaticAddress | None, *, optional: bool) -> dict[str, Any]:
    """Return the netplan settings of the Ethernet interface, with a fixed address or else DHCP.

    The interface is always configured, since this file replaces the system's own, which covers every interface. With
    `optional` the boot does not wait for a cable. Ubuntu has to download avahi, so it must wait: if all interfaces are
    optional, the network counts as online before it is.
    """
    if address is None:
        return {"dhcp4": True, "dhcp6": True, "optional": optional}
    version = address.interface.version
    return {
        "dhcp4": version == 6,
        "dhcp6": True,
        "addresses": [str(address.interface)],
        "routes": [{"to": DEFAULT_ROUTES[version], "via": str(address.gateway)}],
        "nameservers": {"addresses": [str(server) for server in address.name_servers]},
        "optional": optional,
    }


def _build_kernel_command_line(card: Card, existing: Mapping[str, bytes]) -> bytes:
    """Return `cmdline.txt` with the parameters for memory control groups, cloud-init's instance and the Wi-Fi country.

    With the instance's ID there, a later boot recognises the same instance at once (DataSourceNoCloud.py).
    """
    parameters = [*MEMORY_CGROUP_PARAMETERS, f"{DATA_SOURCE_PARAMETER};i={card.instance_id}"]
    instead_of = [DATA_SOURCE_PARAMETER]
    if card.wifi_country is not None:
        parameters.append(format_country_parameter(card.wifi_country))
        instead_of.append(format_country_parameter(""))
    return add_kernel_parameters(existing.get(COMMAND_LINE, b""), parameters, instead_of=instead_of)


class _Dumper(yaml.SafeDumper):
    """Writes texts of several lines as literal blocks."""

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002  the name is PyYAML's
        """Tell PyYAML to write repeated values out, instead of using anchors and aliases."""
        return True


def _represent_string(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style="|" if "\n" in text else None)


_Dumper.add_representer(str, _represent_string)


def _dump_yaml(document: Mapping[str, Any]) -> str:
    """Return the document as YAML. Raises ImageError if parsing that text does not give the same document."""
    text = yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=YAML_LINE_WIDTH)
    if yaml.safe_load(text) != document:
        raise ImageError("this card's settings cannot be written as YAML for cloud-init")
    return str(text)
