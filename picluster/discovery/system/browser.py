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

from picluster.core.model.local_network import MdnsService
from picluster.errors import KernelError

DOMAIN = ".local."
BROWSING_SHARE = 0.7
"""The share of the time for finding services; the rest is for missing addresses."""
MOST_SERVICES = 256


def browse(kinds: Iterable[str], seconds: float, names: Sequence[str] = ()) -> list[MdnsService]:
    """Return the mDNS services of these types (`_ssh._tcp`) that answer within `seconds`, on every interface with IPv4
    except the loopback. A machine that answers to one of `names` (`raspberrypi`) is included as a service without a type.
    Raises KernelError if multicast does not work."""
    logging.getLogger("zeroconf").setLevel(logging.CRITICAL)
    try:
        return asyncio.run(_browse([f"{kind}{DOMAIN}" for kind in kinds], seconds, names))
    except (OSError, RuntimeError, ZeroconfError) as error:
        raise KernelError(f"multicast DNS does not work on this machine: {error}") from error


def addresses_of(name: str, seconds: float) -> tuple[str, ...]:
    """Resolve a name such as `pi1.local` by mDNS, and return its addresses as soon as it answers. Return none if it does not
    answer within `seconds`, or if mDNS does not work here."""
    logging.getLogger("zeroconf").setLevel(logging.CRITICAL)
    try:
        return asyncio.run(_resolve_host(f"{name.rstrip('.')}.", seconds))
    except (OSError, RuntimeError, ZeroconfError):
        return ()


async def _resolve_host(name: str, seconds: float) -> tuple[str, ...]:
    """Ask by mDNS for a host's addresses for up to `seconds`, and return those that are not link-local."""
    network = AsyncZeroconf(interfaces=InterfaceChoice.All)
    try:
        resolver = AddressResolver(name)
        await _resolve(network, [resolver], seconds)
        return _routable_addresses(resolver)
    finally:
        await network.async_close()


async def _browse(kinds: list[str], seconds: float, names: Sequence[str]) -> list[MdnsService]:
    """Collect the mDNS services of these types and the hosts with these names, and return them with their addresses. The
    search takes up to `seconds`, and longer if IPv4 addresses have to be asked for again."""
    instances: dict[str, str] = {}

    def record_instance(**event: Any) -> None:
        if event["state_change"] is not ServiceStateChange.Removed and len(instances) < MOST_SERVICES:
            instances[event["name"]] = event["service_type"]

    network = AsyncZeroconf(interfaces=InterfaceChoice.All)
    try:
        browser = AsyncServiceBrowser(network.zeroconf, kinds, handlers=[record_instance], question_type=DNSQuestionType.QM)
        host_resolvers = [AddressResolver(f"{name}{DOMAIN}") for name in names]
        await asyncio.gather(
            asyncio.sleep(seconds * BROWSING_SHARE), _resolve(network, host_resolvers, seconds * BROWSING_SHARE)
        )
        await browser.async_cancel()
        service_infos: list[ServiceInfo] = [AsyncServiceInfo(kind, name) for name, kind in instances.items()]
        await _resolve(network, service_infos, seconds * (1 - BROWSING_SHARE))
        await _add_ipv4(network, [*service_infos, *host_resolvers], seconds * (1 - BROWSING_SHARE))
        return [_convert_service(info) for info in service_infos if info.server] + [
            _convert_host(info) for info in host_resolvers if info.parsed_addresses()
        ]
    finally:
        await network.async_close()


async def _resolve(network: AsyncZeroconf, infos: Iterable[ServiceInfo], seconds: float) -> None:
    """Fill in the records of these services or hosts from the cache, and query the network for up to `seconds` for the
    missing ones."""
    incomplete_infos = [info for info in infos if not info.load_from_cache(network.zeroconf)]
    timeout_ms = seconds * 1_000
    await asyncio.gather(
        *(info.async_request(network.zeroconf, timeout_ms, question_type=DNSQuestionType.QM) for info in incomplete_infos)
    )


async def _add_ipv4(network: AsyncZeroconf, infos: Sequence[ServiceInfo], seconds: float) -> None:
    """Ask again for the IPv4 addresses of hosts that have answered only with IPv6 or loopback addresses. Wait up to
    `seconds`, and add the answers to `infos` in place.

    Any address ends zeroconf's search. But this machine's own avahi also answers with 127.0.0.1, and a responder leaves out
    a record that it has just sent (RFC 6762 section 6).
    """
    without_ipv4 = [
        info
        for info in infos
        if info.parsed_addresses() and all(address.is_loopback for address in info.ip_addresses_by_version(IPVersion.V4Only))
    ]
    await _resolve(network, map(AddressResolverIPv4, {info.server for info in without_ipv4 if info.server}), seconds)
    for info in without_ipv4:
        info.load_from_cache(network.zeroconf)


def _convert_service(info: ServiceInfo) -> MdnsService:
    return MdnsService(
        kind=info.type.removesuffix(DOMAIN),
        instance=info.name.removesuffix(f".{info.type}"),
        host=(info.server or "").rstrip("."),
        addresses=_routable_addresses(info),
        port=info.port or 0,
        text=info.text or b"",
    )


def _convert_host(info: ServiceInfo) -> MdnsService:
    """Convert a resolved host name to a `MdnsService` without a type, an instance or a port."""
    return MdnsService("", "", (info.server or "").rstrip("."), _routable_addresses(info), 0)


def _routable_addresses(info: ServiceInfo) -> tuple[str, ...]:
    return tuple(host for host in info.parsed_addresses() if not ip_address(host).is_link_local)
