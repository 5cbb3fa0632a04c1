"""Gives this Pi another address, in steps after each of which it answers, also after a power cut.

check OLD NEW   fail if the change cannot work, and print what would suffer from it
try OLD NEW     take both addresses, until the next boot or until a timer runs `undo`
keep            make that last; the controller asks for it at the new address
undo            end a trial that nobody has kept
drop            give the old address up, since the agents hold it now
recall          fail unless the owner's settings are known
share           answer at the old address again
restore         go back to the owner's settings, and keep the new address too until the next boot
announce OLD    tell the neighbours that the old address is here
"""

from __future__ import annotations

import fcntl
import json
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import replace
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any

from picluster.core.portable.descriptors import sync_directory
from picluster.core.system.durable import write_durably
from picluster.core.system.programs import run
from picluster.errors import PiclusterError, ProvisionError
from picluster.failover.system.arp_ndp import Neighbours
from picluster.provision.remote.arp import probe_by_arp
from picluster.services.old_addresses.record import PROGRAM, RECORD, TRIAL_S, AddressChange, parse_record
from picluster.services.old_addresses.system import network_manager, networkd

MANAGERS = {"NetworkManager": network_manager, "networkd": networkd}
KEPT = Path(RECORD)
ON_TRIAL = Path("/run/picluster-own-address.trial")
RETURNED = Path("/run/picluster-own-address.returned")
"""The record of a change that was restored. Until the next boot, the settings in force are not the owner's."""
LOCK = Path("/run/picluster-own-address.lock")
TIMER = "picluster-own-address"
PROBE_S = 1.0
APPEARING_S = 10.0


def _read_record(file: Path) -> AddressChange:
    try:
        return parse_record(file.read_text(encoding="utf-8"))
    except (ValueError, TypeError) as error:
        raise ProvisionError(f"{file} is damaged") from error


def _ask_ip(*words: str) -> Any:
    return json.loads(run("ip", "-json", "-4", *words, kind=ProvisionError) or "[]")


def _list_addresses() -> list[dict[str, Any]]:
    return [{**address, "link": link["ifname"]} for link in _ask_ip("address") for address in link["addr_info"]]


def _plan_change(old: str, new: str) -> AddressChange:
    """An earlier attempt knows the owner's settings, which are no longer those in force."""
    for record in (_read_record(file) for file in (ON_TRIAL, KEPT, RETURNED) if file.exists()):
        if record.old == old:
            return replace(record, new=new, has_old=True)
    addresses = _list_addresses()
    own = next((address for address in addresses if address["local"] == old and address["prefixlen"] < 32), None)
    if own is None:
        raise ProvisionError(f"it does not have {old}. Correct its address in the inventory")
    others = (one for one in addresses if one["link"] == own["link"] and one is not own and not one.get("dynamic"))
    gateways = [route.get("gateway", "") for route in _ask_ip("route", "show", "default", "dev", own["link"])]
    other_addresses = tuple(f"{address['local']}/{address['prefixlen']}" for address in others)
    change = AddressChange(own["link"], old, new, own["prefixlen"], "".join(gateways[:1]), other_addresses)
    for name, manager in MANAGERS.items():
        planned: AddressChange | None = manager.read_settings(replace(change, manager=name))
        if planned:
            return planned
    raise ProvisionError(f"neither NetworkManager nor systemd-networkd configures its {change.interface}")


def check(old: str, new: str) -> None:
    change = _plan_change(old, new)
    own = [address["local"] for address in _list_addresses() if address["link"] == change.interface]
    for _, mac in probe_by_arp(change.interface, own, [new], PROBE_S):
        raise ProvisionError(f"the machine with the MAC {mac} has {new}. Choose another address")
    sockets = [line.split()[3] for line in run("ss", "-H", "-4", "-tln", kind=ProvisionError).splitlines()]
    ports = sorted({int(socket.rpartition(":")[2]) for socket in sockets if socket.startswith(f"{old}:")})
    for port in (port for port in ports if f"0.0.0.0:{port}" not in sockets):
        print(f"a program listens for port {port} at {old} only, and will not answer until it listens at all addresses")


def _set_addresses(change: AddressChange, main: str, further: str = "", *, is_lasting: bool) -> None:
    """Return when the kernel has the addresses, since the managers work in the background."""
    wanted = change.list_addresses(main, further)
    MANAGERS[change.manager].set_addresses(change, wanted, is_lasting=is_lasting)
    deadline_s = time.monotonic() + APPEARING_S
    while missing := set(wanted) - {f"{address['local']}/{address['prefixlen']}" for address in _list_addresses()}:
        if time.monotonic() > deadline_s:
            raise ProvisionError(f"{change.manager} has not set {min(missing)} on {change.interface}")
        time.sleep(0.05)


def _stop_timer() -> None:
    with suppress(ProvisionError):  # there may be none
        run("systemctl", "stop", f"{TIMER}.timer", kind=ProvisionError)


def begin_trial(old: str, new: str) -> None:
    change = _plan_change(old, new)
    _stop_timer()
    options = (f"--unit={TIMER}", "--collect", f"--on-active={TRIAL_S}", "--timer-property=AccuracySec=1s")
    run("systemd-run", "--quiet", *options, "--timer-property=RemainAfterElapse=no", *PROGRAM, "undo", kind=ProvisionError)
    write_durably(ON_TRIAL, change.encode())
    _set_addresses(change, new, old, is_lasting=False)


def keep() -> None:
    if not ON_TRIAL.exists():
        raise ProvisionError("it has taken the new address back already")
    change = _read_record(ON_TRIAL)
    write_durably(KEPT, change.encode(), 0o644)
    _set_addresses(change, change.new, change.old, is_lasting=True)
    ON_TRIAL.unlink()
    RETURNED.unlink(missing_ok=True)
    _stop_timer()


def undo() -> None:
    if ON_TRIAL.exists():
        change = _read_record(ON_TRIAL)
        MANAGERS[change.manager].restore_settings(change, is_lasting=KEPT.exists())
        MANAGERS[change.manager].activate(change)
        for file in (KEPT, RETURNED, ON_TRIAL):
            file.unlink(missing_ok=True)


def drop() -> None:
    change = _read_record(KEPT)
    _set_addresses(change, change.new, is_lasting=True)
    write_durably(KEPT, replace(change, has_old=False).encode(), 0o644)


def recall() -> None:
    if not KEPT.exists():
        fix = "Delete the key was in the inventory, run picluster float --undo again, and set its address by hand"
        raise ProvisionError(f"it has no record of its earlier settings, as after a new card. {fix}")
    _read_record(KEPT)


def share() -> None:
    change = _read_record(KEPT)
    write_durably(KEPT, replace(change, has_old=True).encode(), 0o644)
    _set_addresses(change, change.new, change.old, is_lasting=True)


def restore() -> None:
    """The addresses stay fixed until the next boot: a request by DHCP would cost this Pi its leases."""
    change = _read_record(KEPT)
    write_durably(RETURNED, change.encode())
    MANAGERS[change.manager].restore_settings(change, is_lasting=True)
    _set_addresses(change, change.old, change.new, is_lasting=False)
    KEPT.unlink()
    sync_directory(KEPT.parent)
    announce(change.old)


def announce(old: str) -> None:
    with closing(Neighbours()) as neighbours:
        for address in (address for address in _list_addresses() if address["local"] == old):
            neighbours.announce(address["link"], IPv4Address(old))


ACTIONS: dict[str, Callable[..., None]] = {
    "try": begin_trial,
    **{action.__name__: action for action in (check, keep, undo, drop, recall, share, restore, announce)},
}


def main(action: str, *arguments: str) -> int:
    try:
        with LOCK.open("w", encoding="ascii") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            ACTIONS[action](*arguments)
    except (PiclusterError, OSError) as error:
        print(error, file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
