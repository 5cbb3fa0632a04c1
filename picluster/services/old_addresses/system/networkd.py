"""Sets addresses under systemd-networkd, also where netplan writes its files (man 5 systemd.network).

Only the first file that matches an interface counts. So a copy of the owner's file with other addresses is put before it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from picluster.core.portable.descriptors import sync_directory
from picluster.core.system.durable import write_durably
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.services.old_addresses.record import AddressChange

LASTING = Path("/etc/systemd/network/00-picluster.network")
UNTIL_BOOT = Path("/run/systemd/network/00-picluster.network")
HEADING = "# Written by picluster, since this Pi's old address floats. It takes the place of {source}."
IPV4_ADDRESS = re.compile(r"^[ \t]*Address[ \t]*=[ \t]*[0-9]+\.[0-9./]+[ \t]*$", re.MULTILINE)
DHCP = re.compile(r"^[ \t]*DHCP[ \t]*=[ \t]*(\w+)", re.MULTILINE)
BOTH_FAMILIES = ("yes", "true", "on", "1", "both")


def read_settings(change: AddressChange) -> AddressChange | None:
    """Return the change with the present settings, or None if networkd does not configure its interface."""
    try:
        link = json.loads(run("networkctl", "status", "--json=short", change.interface, kind=ProvisionError))
    except (ProvisionError, ValueError):
        return None
    if not (source := link.get("NetworkFile")):
        return None
    text = run("systemd-analyze", "cat-config", f"systemd/network/{Path(source).name}", kind=ProvisionError)
    servers, domains = (
        [entry for entry in link.get(kind, ()) if entry.get("ConfigSource") == "DHCPv4"] for kind in ("DNS", "SearchDomains")
    )
    return replace(
        change,
        name_servers=tuple(".".join(map(str, server["Address"])) for server in servers),
        domains=tuple(domain["Domain"] for domain in domains),
        earlier={"source": source, "text": text},
    )


def format_network_file(change: AddressChange, addresses: Sequence[str]) -> str:
    sections = re.split(r"^(?=[ \t]*\[)", change.earlier["text"], flags=re.MULTILINE)
    kept = [
        section for section in sections if not (section.strip().startswith("[Address]") and IPV4_ADDRESS.search(section))
    ]
    kept = [section for section in kept if not section.strip().startswith("[Match]")]  # it may match other links too
    dhcp = "".join(DHCP.findall(change.earlier["text"])[-1:]).lower()
    has_leased = dhcp in (*BOTH_FAMILIES, "ipv4", "v4")
    lines = [
        HEADING.format(source=change.earlier["source"]),
        "[Match]",
        f"Name={change.interface}",
        IPV4_ADDRESS.sub("", "".join(kept)),
        "[Network]",
        f"DHCP={'ipv6' if dhcp in (*BOTH_FAMILIES, 'ipv6', 'v6') else 'no'}",
        *(f"Address={address}" for address in addresses),
        *([f"Gateway={change.gateway}"] if change.gateway and has_leased else []),
        *(f"DNS={server}" for server in change.name_servers),
        *(f"Domains={domain}" for domain in change.domains),
    ]
    return "".join(f"{line}\n" for line in lines)


def set_addresses(change: AddressChange, addresses: Sequence[str], *, is_lasting: bool) -> None:
    file = LASTING if is_lasting else UNTIL_BOOT
    file.parent.mkdir(parents=True, exist_ok=True)
    write_durably(file, format_network_file(change, addresses).encode(), 0o644)
    if is_lasting:
        UNTIL_BOOT.unlink(missing_ok=True)
    activate(change)


def restore_settings(_change: AddressChange, *, is_lasting: bool) -> None:
    UNTIL_BOOT.unlink(missing_ok=True)
    if is_lasting and LASTING.exists():
        LASTING.unlink()
        sync_directory(LASTING.parent)


def activate(_change: AddressChange) -> None:
    run("networkctl", "reload", kind=ProvisionError)
