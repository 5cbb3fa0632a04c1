"""Sets addresses under systemd-networkd, also where netplan writes its files (man 5 systemd.network).

Only the first file that matches an interface counts. So a copy of the owner's file with other addresses is put before it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from picluster.core.portable.atomic import sync_directory, write_atomically
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.services.old_addresses.record import NOT_IN_FORCE, AddressChange

LASTING = Path("/etc/systemd/network/00-picluster.network")
UNTIL_BOOT = Path("/run/systemd/network/00-picluster-until-boot.network")
"""Its name sorts before that of the lasting file."""
UNTIL_BOOT_OF_0_7 = UNTIL_BOOT.with_name(LASTING.name)
HEADING = "# Written by picluster, since this Pi's old address floats. It takes the place of {source}."
IPV4_ADDRESS = re.compile(r"^[ \t]*Address[ \t]*=[ \t]*([0-9]+\.[0-9./]+)[ \t]*$", re.MULTILINE)
DHCP = re.compile(r"^[ \t]*DHCP[ \t]*=[ \t]*(\w+)", re.MULTILINE)
BOTH_FAMILIES = ("yes", "true", "on", "1", "both")


def _read_link(interface: str) -> dict[str, Any]:
    try:
        return dict(json.loads(run("networkctl", "status", "--json=short", interface, kind=ProvisionError)))
    except (ProvisionError, ValueError):
        return {}


def _read_source(source: str) -> str:
    """The owner's file comes with its drop-ins. Those of the lasting file stay where they are, since it keeps its name."""
    if source == str(LASTING):
        return LASTING.read_text(encoding="utf-8")
    return run("systemd-analyze", "cat-config", f"systemd/network/{Path(source).name}", kind=ProvisionError)


def _read_drop_ins() -> str:
    return "".join(f"\n{file.read_text(encoding='utf-8')}" for file in sorted(Path(f"{LASTING}.d").glob("*.conf")))


def read_settings(change: AddressChange) -> AddressChange | None:
    """Return the change with the present settings, or None if networkd does not configure its interface."""
    link = _read_link(change.interface)
    if not (source := link.get("NetworkFile")):
        return None
    if Path(source) in (UNTIL_BOOT, UNTIL_BOOT_OF_0_7) or not Path(source).exists():
        raise ProvisionError(NOT_IN_FORCE)
    servers, domains = (
        [entry for entry in link.get(kind, ()) if entry.get("ConfigSource") == "DHCPv4"] for kind in ("DNS", "SearchDomains")
    )
    return replace(
        change,
        name_servers=tuple(".".join(map(str, server["Address"])) for server in servers),
        domains=tuple(domain["Domain"] for domain in domains),
        earlier={"source": source, "text": _read_source(source)},
    )


def list_fixed_addresses(change: AddressChange) -> list[str]:
    return IPV4_ADDRESS.findall(change.earlier["text"])


def is_unedited(change: AddressChange) -> bool:
    """Tell whether the settings are those that were written from this record."""
    source = Path(_read_link(change.interface).get("NetworkFile", ""))
    if source in (UNTIL_BOOT, UNTIL_BOOT_OF_0_7):
        return _has_source(change)
    written = [format_network_file(change, addresses) for addresses in change.list_lasting_addresses()]
    return source == LASTING and LASTING.exists() and _read_source(str(LASTING)) in written


def _has_source(change: AddressChange) -> bool:
    source = change.earlier["source"]
    return Path(source).exists() and _read_source(source) == change.earlier["text"]


def can_restore(change: AddressChange) -> bool:
    """Tell whether the owner's file is as it was. An edit of it has never been in force, so it may not work."""
    return change.earlier["source"] == str(LASTING) or (_has_source(change) and not _read_drop_ins())


def describe_place(_change: AddressChange) -> str:
    return str(LASTING)


def format_network_file(change: AddressChange, addresses: Sequence[str]) -> str:
    text = change.earlier["text"]
    dhcp = "".join(DHCP.findall(text)[-1:]).lower()
    has_leased = dhcp in (*BOTH_FAMILIES, "ipv4", "v4")
    if change.earlier["source"] == str(LASTING):
        head = [_remove_addresses(text, change.other_addresses).rstrip().removesuffix("[Network]").rstrip()]
        addresses = [address for address in addresses if address not in IPV4_ADDRESS.findall(head[0])]
    else:  # its [Match] may match other links too
        kept = (section for section in _split_sections(_remove_addresses(text)) if not section.strip().startswith("[Match]"))
        head = [HEADING.format(source=change.earlier["source"]), "[Match]", f"Name={change.interface}", "".join(kept)]
    ends_dhcp = has_leased or change.earlier["source"] != str(LASTING)
    lines = [
        *head,
        "[Network]",
        *([f"DHCP={'ipv6' if dhcp in (*BOTH_FAMILIES, 'ipv6', 'v6') else 'no'}"] if ends_dhcp else []),
        *(f"Address={address}" for address in addresses),
        *([f"Gateway={change.gateway}"] if change.gateway and has_leased else []),
        *(f"DNS={server}" for server in change.name_servers),
        *(f"Domains={domain}" for domain in change.domains),
    ]
    return "".join(f"{line}\n" for line in lines)


def _split_sections(text: str) -> list[str]:
    return re.split(r"^(?=[ \t]*\[)", text, flags=re.MULTILINE)


def _remove_addresses(text: str, staying: Collection[str] = ()) -> str:
    """Return the text without its IPv4 addresses and their [Address] sections."""
    kept = (
        section
        for section in _split_sections(text)
        if not (section.strip().startswith("[Address]") and set(IPV4_ADDRESS.findall(section)) - set(staying))
    )
    return IPV4_ADDRESS.sub(lambda line: line[0] if line[1] in staying else "", "".join(kept))


def set_addresses(change: AddressChange, addresses: Sequence[str], *, is_lasting: bool) -> None:
    file = LASTING if is_lasting else UNTIL_BOOT
    file.parent.mkdir(parents=True, exist_ok=True)
    text = format_network_file(change, addresses) + ("" if is_lasting else _read_drop_ins())
    write_atomically(file, text.encode(), 0o644, durable=True)
    if is_lasting:
        _end_temporary_settings()
    activate(change)


def store_address(change: AddressChange, address: str) -> AddressChange:
    """Give the card this main address without applying that, and return the change whose `earlier` has the result."""
    text = format_network_file(change, change.list_addresses(address))
    write_atomically(LASTING, text.encode(), 0o644, durable=True)
    return replace(change, name_servers=(), domains=(), earlier={"source": str(LASTING), "text": text})


def _end_temporary_settings() -> None:
    UNTIL_BOOT.unlink(missing_ok=True)
    UNTIL_BOOT_OF_0_7.unlink(missing_ok=True)


def end_trial(change: AddressChange, _stored_addresses: Sequence[str]) -> None:
    _end_temporary_settings()
    activate(change)


def restore_settings(change: AddressChange, *, is_lasting: bool) -> None:
    _end_temporary_settings()
    if is_lasting and change.earlier["source"] == str(LASTING):
        write_atomically(LASTING, change.earlier["text"].encode(), 0o644, durable=True)
    elif is_lasting and LASTING.exists():
        LASTING.unlink()
        sync_directory(LASTING.parent)


def activate(_change: AddressChange) -> None:
    run("networkctl", "reload", kind=ProvisionError)
