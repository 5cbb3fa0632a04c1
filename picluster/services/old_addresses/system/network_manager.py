"""Sets the addresses of a NetworkManager profile, and applies them without taking the link down (man 1 nmcli)."""

from __future__ import annotations

import os
import shutil
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.core.portable.atomic import sync_directory, write_atomically
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.services.old_addresses.record import AddressChange

PROPERTIES = ("ipv4.method", "ipv4.addresses", "ipv4.gateway", "ipv4.dns", "ipv4.dns-search", "ipv4.dad-timeout")
CONNECTED = "100 (connected)"
"""A device that another program has configured is `connected (externally)`."""
KEY_FILES = Path("/etc/NetworkManager/system-connections")
NETPLAN = Path("/etc/netplan")


def _nmcli(*words: str) -> list[str]:
    return run("env", "LC_ALL=C", "nmcli", *words, kind=ProvisionError).splitlines()


def _read_device(interface: str, fields: str) -> list[str]:
    lines = _nmcli("--get-values", fields, "device", "show", interface)
    return list(dict.fromkeys(value for line in lines for value in line.split(" | ") if value))


def _read_profile(uuid: str) -> dict[str, str]:
    return dict(zip(PROPERTIES, _nmcli("--get-values", ",".join(PROPERTIES), "connection", "show", uuid), strict=True))


def _read_active_profile(interface: str) -> dict[str, str]:
    try:
        if _read_device(interface, "GENERAL.STATE") != [CONNECTED]:
            return {}
    except ProvisionError:
        return {}
    active = (line.partition(":") for line in _nmcli("--get-values", "UUID,DEVICE", "connection", "show", "--active"))
    uuid = next(uuid for uuid, _, device in active if device == interface)
    return {"uuid": uuid, **_read_profile(uuid)}


def _split_list(value: str) -> tuple[str, ...]:
    return tuple(value.replace(",", " ").split())


def read_settings(change: AddressChange) -> AddressChange | None:
    """Return the change with the present settings, or None if NetworkManager does not configure its interface."""
    if not (profile := _read_active_profile(change.interface)):
        return None
    if profile["ipv4.method"] == "manual":
        gateway = profile["ipv4.gateway"]
        servers = _split_list(profile["ipv4.dns"])
        domains = _split_list(profile["ipv4.dns-search"])
    else:
        gateway = change.gateway
        servers = tuple(dict.fromkeys((*_split_list(profile["ipv4.dns"]), *_read_device(change.interface, "IP4.DNS"))))
        domains = tuple(_read_device(change.interface, "IP4.DOMAIN,IP4.SEARCHES"))
    return replace(change, gateway=gateway, name_servers=servers, domains=domains, earlier=profile)


def list_fixed_addresses(change: AddressChange) -> list[str]:
    return list(_split_list(change.earlier["ipv4.addresses"]))


def _format_profile(change: AddressChange, addresses: Sequence[str]) -> dict[str, str]:
    # The search for duplicates would leave the Pi without an address for a moment. The program has asked already.
    values = ("manual", ", ".join(addresses), change.gateway, ",".join(change.name_servers), ",".join(change.domains), "0")
    return {"uuid": change.earlier["uuid"], **dict(zip(PROPERTIES, values, strict=True))}


def is_unedited(change: AddressChange) -> bool:
    """Tell whether the settings are those that were written from this record."""
    written = (*change.list_lasting_addresses(), change.list_addresses(change.old, change.new))
    return _read_active_profile(change.interface) in [_format_profile(change, addresses) for addresses in written]


def can_restore(_change: AddressChange) -> bool:
    return True


def describe_place(_change: AddressChange) -> str:
    return "its NetworkManager profile"


def _modify_profile(change: AddressChange, settings: Mapping[str, str], *, is_lasting: bool) -> None:
    words = [word for name in PROPERTIES for word in (name, settings[name])]
    _nmcli("connection", "modify", *(() if is_lasting else ("--temporary",)), change.earlier["uuid"], *words)
    if is_lasting:
        os.sync()
        _move_to_key_file(change.earlier["uuid"])


def _move_to_key_file(uuid: str) -> None:
    """Take the profile out of its own file in netplan's folder, which NetworkManager writes anew at each boot without a
    sync. The connection stays up, since the profile keeps its UUID."""
    source = NETPLAN / f"90-NM-{uuid}.yaml"
    if not source.exists():
        return
    rows = (line.partition(":") for line in _nmcli("--escape", "no", "--get-values", "UUID,FILENAME", "connection", "show"))
    file = next(Path(name) for profile, _, name in rows if profile == uuid)
    if file.parent != KEY_FILES:
        write_atomically(KEY_FILES / f"picluster-{uuid}.nmconnection", file.read_bytes(), 0o600, durable=True)
    source.unlink()
    sync_directory(NETPLAN)
    run("netplan", "generate", kind=ProvisionError)
    _nmcli("connection", "reload")


def set_addresses(change: AddressChange, addresses: Sequence[str], *, is_lasting: bool) -> None:
    _modify_profile(change, _format_profile(change, addresses), is_lasting=is_lasting)
    if is_lasting and shutil.which("netplan"):
        _check_after_netplan(change, addresses)
    _nmcli("device", "reapply", change.interface)


def _check_after_netplan(change: AddressChange, addresses: Sequence[str]) -> None:
    """Raise ProvisionError if the next boot would undo the change. Not each NetworkManager writes netplan's files."""
    run("netplan", "generate", kind=ProvisionError)
    _nmcli("connection", "reload")
    profile = _read_profile(change.earlier["uuid"])
    if (profile["ipv4.method"], profile["ipv4.addresses"]) != ("manual", ", ".join(addresses)):
        raise ProvisionError("netplan rewrites its NetworkManager profile at each boot, so the new address would not last")


def store_address(change: AddressChange, address: str) -> AddressChange:
    """Give the card this main address without applying that, and return the change whose `earlier` has the result."""
    profile = _format_profile(change, change.list_addresses(address))
    _modify_profile(change, profile, is_lasting=True)
    return replace(change, earlier=profile)


def end_trial(change: AddressChange, stored_addresses: Sequence[str]) -> None:
    set_addresses(change, stored_addresses, is_lasting=True)


def restore_settings(change: AddressChange, *, is_lasting: bool) -> None:
    _modify_profile(change, change.earlier, is_lasting=is_lasting)


def activate(change: AddressChange) -> None:
    _nmcli("device", "reapply", change.interface)
