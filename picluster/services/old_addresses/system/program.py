"""Gives this Pi another address, in steps after each of which it answers, also after a power cut.

check OLD NEW   fail if the change cannot work, and print what would suffer from it
try OLD NEW     take both addresses, until the next boot or until a timer runs `undo`
keep            make a trial last; the controller asks for it at the address that is to stay
undo            end a trial that nobody has kept
drop            give the old address up, since the agents hold it now
recall [OLD]    fail unless this Pi can get the old address back
share [OLD]     answer at the old address again
return [OLD]    make that the main address, on trial. The new one stays too, until the next boot
announce OLD    tell the neighbours that the old address is here

Each step changes the addresses in the present settings. A record is used only while nobody has edited what it has led to.
"""

from __future__ import annotations

import fcntl
import json
import sys
import time
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path
from typing import Any

from picluster.core.portable.atomic import sync_directory, write_atomically
from picluster.core.system.programs import run
from picluster.errors import PiclusterError, ProvisionError
from picluster.failover.system.arp_ndp import Neighbours
from picluster.provision.remote.arp import probe_by_arp
from picluster.services.old_addresses.record import NOT_IN_FORCE, PROGRAM, RECORD, TRIAL_S, AddressChange, parse_record
from picluster.services.old_addresses.system import connections, network_manager, networkd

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


def _format_address(address: dict[str, Any]) -> str:
    return f"{address['local']}/{address['prefixlen']}"


def _list_main_addresses(preferred: str = "") -> list[dict[str, Any]]:
    """Floating addresses, and the further one of a change, have no network."""
    addresses = (one for one in _list_addresses() if one["prefixlen"] < 32 and one["scope"] == "global")
    return sorted(addresses, key=lambda address: address["local"] != preferred)


def _read_present_settings(own: dict[str, Any], old: str, new: str) -> AddressChange:
    """Describe a change from the settings that give the address `own` to this Pi.

    An address that these settings lack belongs to another program, such as keepalived, and is left out.
    """
    addresses = [address for address in _list_addresses() if address["link"] == own["link"]]
    others = [_format_address(one) for one in addresses if one["local"] not in (own["local"], old, new)]
    gateways = [route.get("gateway", "") for route in _ask_ip("route", "show", "default", "dev", own["link"])]
    change = AddressChange(own["link"], old, new, own["prefixlen"], "".join(gateways[:1]))
    for name, manager in MANAGERS.items():
        planned: AddressChange | None = manager.read_settings(replace(change, manager=name))
        if planned:
            fixed = set(manager.list_fixed_addresses(planned))
            # An agent removes the old address while that floats.
            if fixed - {*map(_format_address, addresses), f"{old}/32"}:
                raise ProvisionError(NOT_IN_FORCE)
            return replace(planned, other_addresses=tuple(address for address in others if address in fixed))
    raise ProvisionError(f"neither NetworkManager nor systemd-networkd configures its {change.interface}")


def _is_unedited(record: AddressChange) -> bool:
    return bool(MANAGERS[record.manager].is_unedited(record))


def _update_record(record: AddressChange | None, old: str) -> AddressChange:
    """Return the record if it still holds, and else one from the present settings of the old address's network."""
    if record and record.old == old and _is_unedited(record):
        return record
    mains = _list_main_addresses(record.new if record else "")
    own = next((one for one in mains if IPv4Address(old) in IPv4Interface(_format_address(one)).network), None)
    if own is None:
        raise ProvisionError(
            f"{old} is outside its current network, where it has {_format_address(mains[0]) if mains else 'no address'}. "
            f"Delete the section of [addresses] that contains {old} from the inventory and run picluster up"
        )
    return replace(_read_present_settings(own, old, own["local"]), is_edited=True)


def _find_trial(old: str, *, is_returning: bool) -> AddressChange | None:
    trial = _read_record(ON_TRIAL) if ON_TRIAL.exists() else None
    if trial and (trial.old, trial.is_returning) != (old, is_returning):
        raise ProvisionError(f"another change of its address is pending. Run this again in {TRIAL_S} s")
    return trial


def _plan_change(old: str, new: str) -> AddressChange:
    """An earlier attempt knows the owner's settings, which are no longer those in force."""
    if trial := _find_trial(old, is_returning=False):
        return replace(trial, new=new)
    if RETURNED.exists() and (returned := _read_record(RETURNED)).old == old:
        if _is_unedited(returned):
            return replace(returned, new=new, has_old=True)
        raise ProvisionError(NOT_IN_FORCE)
    if own := next((address for address in _list_main_addresses() if address["local"] == old), None):
        return _read_present_settings(own, old, new)
    if KEPT.exists() and (kept := _read_record(KEPT)).old == old:
        return replace(_update_record(kept, old), new=new, has_old=True)
    raise ProvisionError(f"it does not have {old}. Correct its address in the inventory")


def _plan_return(old: str) -> AddressChange:
    """The change has `new == old` if the old address is the main one already."""
    record = _read_record(KEPT) if KEPT.exists() else None
    if not (old := old or (record.old if record else "")):
        raise ProvisionError("it has no record of its old address, perhaps because its card is new. Run picluster upgrade")
    if trial := _find_trial(old, is_returning=True):
        return trial
    if own := next((address for address in _list_main_addresses() if address["local"] == old), None):
        return AddressChange(own["link"], old, old, own["prefixlen"])
    return replace(_update_record(record, old), has_old=True)


def check(old: str, new: str) -> None:
    change = _plan_change(old, new)
    own = [address["local"] for address in _list_addresses() if address["link"] == change.interface]
    for _, mac in probe_by_arp(change.interface, own, [new], PROBE_S):
        raise ProvisionError(f"the machine with the MAC address {mac} already uses {new}. Choose another address")
    sockets = [line.split()[3] for line in run("ss", "-H", "-4", "-tln", kind=ProvisionError).splitlines()]
    ports = sorted({int(socket.rpartition(":")[2]) for socket in sockets if socket.startswith(f"{old}:")})
    for port in (port for port in ports if f"0.0.0.0:{port}" not in sockets):
        print(f"a program listens on port {port} at {old} only, and will be unreachable until it listens on all addresses")


def _set_addresses(change: AddressChange, main: str, further: str = "", *, is_lasting: bool) -> None:
    wanted = change.list_addresses(main, further)
    MANAGERS[change.manager].set_addresses(change, wanted, is_lasting=is_lasting)
    _await_addresses(change, wanted)


def _await_addresses(change: AddressChange, wanted: Collection[str]) -> None:
    """Return when the kernel has the addresses, since the managers work in the background."""
    deadline_s = time.monotonic() + APPEARING_S
    while missing := set(wanted) - set(map(_format_address, _list_addresses())):
        if time.monotonic() > deadline_s:
            raise ProvisionError(f"{change.manager} has not set {min(missing)} on {change.interface}")
        time.sleep(0.05)
    with _warning_of_open_connections():
        connections.probe_container_connections()


@contextmanager
def _warning_of_open_connections() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        print(f"an app may take a while to notice that its connections have ended: {error}")


def _stop_timer() -> None:
    with suppress(ProvisionError):  # there may be none
        run("systemctl", "stop", f"{TIMER}.timer", kind=ProvisionError)


def _start_trial(change: AddressChange) -> None:
    _stop_timer()
    options = (f"--unit={TIMER}", "--collect", f"--on-active={TRIAL_S}", "--timer-property=AccuracySec=1s")
    run("systemd-run", "--quiet", *options, "--timer-property=RemainAfterElapse=no", *PROGRAM, "undo", kind=ProvisionError)
    write_atomically(ON_TRIAL, change.encode(), 0o600, durable=True)


def begin_trial(old: str, new: str) -> None:
    change = _plan_change(old, new)
    _start_trial(change)
    _set_addresses(change, new, old, is_lasting=False)


def begin_return(old: str = "") -> None:
    change = replace(_plan_return(old), is_returning=True)
    _start_trial(change)
    if change.new != change.old:
        _set_addresses(change, change.old, change.new, is_lasting=False)
    announce(change.old)


def keep() -> None:
    if not ON_TRIAL.exists():
        raise ProvisionError("it has already reverted its address change")
    change = _read_record(ON_TRIAL)
    if not change.is_returning:
        write_atomically(KEPT, change.encode(), 0o644, durable=True)
        _set_addresses(change, change.new, change.old, is_lasting=True)
        RETURNED.unlink(missing_ok=True)
    else:
        if change.new != change.old:
            _keep_return(replace(change, is_returning=False))
        KEPT.unlink(missing_ok=True)
        sync_directory(KEPT.parent)
    ON_TRIAL.unlink()
    _stop_timer()


def _keep_return(change: AddressChange) -> None:
    """The addresses stay fixed until the next boot: a request by DHCP would cost this Pi its leases."""
    manager = MANAGERS[change.manager]
    if change.is_edited or not manager.can_restore(change):
        change = replace(manager.store_address(change, change.old), is_edited=False)
        place = manager.describe_place(change)
        print(f"its network settings changed while the address was floating, so {change.old} is a fixed address in {place}")
    else:
        manager.restore_settings(change, is_lasting=True)
    write_atomically(RETURNED, change.encode(), 0o600, durable=True)
    _set_addresses(change, change.old, change.new, is_lasting=False)


def undo() -> None:
    if not ON_TRIAL.exists():
        return
    change = _read_record(ON_TRIAL)
    if not change.is_returning:
        MANAGERS[change.manager].restore_settings(change, is_lasting=KEPT.exists())
        MANAGERS[change.manager].activate(change)
        if not change.is_edited:
            KEPT.unlink(missing_ok=True)
    elif change.new != change.old:
        MANAGERS[change.manager].end_trial(change, change.list_addresses(change.new, change.old))
    RETURNED.unlink(missing_ok=True)
    ON_TRIAL.unlink()
    if not change.is_edited or change.is_returning:
        _await_addresses(change, change.list_addresses(change.new if change.is_returning else change.old)[:1])


def drop() -> None:
    change = _read_record(KEPT)
    if not _is_unedited(change):
        own = next((address for address in _list_main_addresses(change.new) if address["link"] == change.interface), None)
        if own is None or own["local"] == change.old:
            raise ProvisionError(f"it no longer has {change.new}. Give it that address again, or delete {KEPT}")
        change = replace(_read_present_settings(own, change.old, own["local"]), is_edited=True)
    _set_addresses(change, change.new, is_lasting=True)
    write_atomically(KEPT, replace(change, has_old=False).encode(), 0o644, durable=True)
    with _warning_of_open_connections():
        connections.abort_connections_at(change.old)


def recall(old: str = "") -> None:
    _plan_return(old)


def share(old: str = "") -> None:
    change = _plan_return(old)
    if change.new != change.old and not change.is_returning:
        write_atomically(KEPT, change.encode(), 0o644, durable=True)
        _set_addresses(change, change.new, change.old, is_lasting=True)


def announce(old: str) -> None:
    with closing(Neighbours()) as neighbours:
        for address in (address for address in _list_addresses() if address["local"] == old):
            neighbours.announce(address["link"], IPv4Address(old))


ACTIONS: dict[str, Callable[..., None]] = {
    "try": begin_trial,
    "return": begin_return,
    **{action.__name__: action for action in (check, keep, undo, drop, recall, share, announce)},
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
