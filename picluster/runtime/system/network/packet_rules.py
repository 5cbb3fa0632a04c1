"""Keeps the node's packet rules current, some of which depend on the containers that run."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.runtime.rules.ports import format_private_port_rules
from picluster.runtime.system.firewall.loader import STATE, load_rules
from picluster.runtime.system.notes import read_text, remove_file, write_text


def is_in_node_network() -> bool:
    """The copies of a rehearsal run the same steps in networks of their own."""
    with suppress(PermissionError):
        return os.readlink("/proc/self/ns/net") == os.readlink("/proc/1/ns/net")
    return False


def prepare_firewall() -> int:
    if is_in_node_network():
        load_rules()
    return 0


def reserve_ports(service: str, proxy_address: str, *endpoints: str) -> None:
    """Leave these ports to the reverse proxy's address and to this node, until the container is removed.

    Usually the inventory's rules say the same, but not while an update or a rollback runs another version.
    """
    if is_in_node_network():
        rules = format_private_port_rules(os.environ.get("INVOCATION_ID", ""), proxy_address, endpoints)
        write_text(f"{STATE}/ports.{service}", rules)
        load_rules()


def release_rules(name: str) -> None:
    """Remove the rules that were only for a run of the container that has ended."""
    if files := [file for file in (f"{STATE}/ports.{name}", f"{STATE}/reload.{name}") if os.path.exists(file)]:
        for file in files:
            remove_file(file)
        prepare_firewall()


def release_earlier_rules(name: str) -> None:
    """A run that was killed has not released its rules."""
    if read_text(f"{STATE}/ports.{name}").startswith(f"start {os.environ.get('INVOCATION_ID', '')}\n"):
        remove_file(f"{STATE}/reload.{name}")
    else:
        release_rules(name)
