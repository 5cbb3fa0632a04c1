"""Finds services by mDNS once, for a command (RFC 6762, RFC 6763); the agent's continuous search is `mdns`.

Queries ask for multicast answers only: if avahi runs as well, two programs use port 5353, and the kernel passes a unicast
answer to only one of them.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Sequence
from ipaddress import ip_address
from typing import Any

from zeroconf import (
    AddressResolver,
    AddressResolverIPv4,
    DNSQuestionType,
    InterfaceChoice,
    IPVersion,
    ServiceInfo,
    ServiceStateChange,
)
from zeroconf import Error as ZeroconfError

# zeroconf exports this name, but does not declare it for type checkers.
from zeroconf.asyncio import AsyncServiceBrowser, AsyncServiceInfo, AsyncZeroconf

from picluster.core.model.local_network import Service
from picluster.errors import KernelError

DOMAIN = ".local."
LISTENING = 0.7
"""The share of the time for finding services; the rest is for missing addresses."""
MOST_SERVICES = 256


def browse(kinds: Iterable[str], seconds: float, names: Sequence[str] = ()) -> list[Service]:
    """The services of these types (`_ssh._tcp`) that answer within `seconds`, on every interface with IPv4 except the
    loopback. A machine that answers to one of `names` (`raspberrypi`) is included as a service without a type. Raises
    KernelError if multicast does not work."""
    logging.getLogger("zeroconf").setLevel(logging.CRITICAL)
    try:
        return asyncio.run(_browse([f"{kind}{DOMAIN}" for kind in kinds], seconds, names))
    except (OSError, RuntimeError, ZeroconfError) as error:
        raise KernelError(f"multicast DNS does not work on this machine: {error}") from error


def addresses_of(name: str, seconds: float) -> tuple[str, ...]:
    """The addresses of `pi1.local`, as soon as it answers; empty if it does not within `seconds`, or if mDNS does not work
    here."""
    logging.getLogger("zeroconf").setLevel(logging.CRITICAL)
    try:
        return asyncio.run(_addresses_of(f"{name.rstrip('.')}.", seconds))
    except (OSError, RuntimeError, ZeroconfError):
        return ()


async def _addresses_of(name: str, seconds: float) -> tuple[str, ...]:
    network = AsyncZeroconf(interfaces=InterfaceChoice.All)
    try:
        wanted = AddressResolver(name)
        await _resolve(network, [wanted], seconds)
        return _addresses(wanted)
    finally:
        await network.async_close()


async def _browse(kinds: list[str], seconds: float, names: Sequence[str]) -> list[Service]:
    instances: dict[str, str] = {}

    def hear(**words: Any) -> None:
        if words["state_change"] is not ServiceStateChange.Removed and len(instances) < MOST_SERVICES:
            instances[words["name"]] = words["service_type"]

    network = AsyncZeroconf(interfaces=InterfaceChoice.All)
    try:
        browser = AsyncServiceBrowser(network.zeroconf, kinds, handlers=[hear], question_type=DNSQuestionType.QM)
        named = [AddressResolver(f"{name}{DOMAIN}") for name in names]
        await asyncio.gather(asyncio.sleep(seconds * LISTENING), _resolve(network, named, seconds * LISTENING))
        await browser.async_cancel()
        found: list[ServiceInfo] = [AsyncServiceInfo(kind, name) for name, kind in instances.items()]
        await _resolve(network, found, seconds * (1 - LISTENING))
        await _add_ipv4(network, [*found, *named], seconds * (1 - LISTENING))
        return [_service(info) for info in found if info.server] + [
            _named(info) for info in named if info.parsed_addresses()
        ]
    finally:
        await network.async_close()


async def _resolve(network: AsyncZeroconf, wanted: Iterable[ServiceInfo], seconds: float) -> None:
    """Ask for the missing records."""
    asked = [info for info in wanted if not info.load_from_cache(network.zeroconf)]
    left_ms = seconds * 1_000
    await asyncio.gather(
        *(info.async_request(network.zeroconf, left_ms, question_type=DNSQuestionType.QM) for info in asked)
    )


async def _add_ipv4(network: AsyncZeroconf, infos: Sequence[ServiceInfo], seconds: float) -> None:
    """Any address ends zeroconf's search. But this machine's own avahi also answers with 127.0.0.1, and a responder leaves
    out a record that it has just sent (RFC 6762 section 6)."""
    lacking = [
        info
        for info in infos
        if info.parsed_addresses() and all(one.is_loopback for one in info.ip_addresses_by_version(IPVersion.V4Only))
    ]
    await _resolve(network, map(AddressResolverIPv4, {info.server for info in lacking if info.server}), seconds)
    for info in lacking:
        info.load_from_cache(network.zeroconf)


def _service(found: ServiceInfo) -> Service:
    return Service(
        kind=found.type.removesuffix(DOMAIN),
        instance=found.name.removesuffix(f".{found.type}"),
        host=(found.server or "").rstrip("."),
        addresses=_addresses(found),
        port=found.port or 0,
        text=found.text or b"",
    )


def _named(found: ServiceInfo) -> Service:
    return Service("", "", (found.server or "").rstrip("."), _addresses(found), 0)


def _addresses(found: ServiceInfo) -> tuple[str, ...]:
    return tuple(host for host in found.parsed_addresses() if not ip_address(host).is_link_local)
