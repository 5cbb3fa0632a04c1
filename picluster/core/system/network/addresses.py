"""Adds and removes floating addresses on interfaces by rtnetlink (man 7 rtnetlink; linux/if_addr.h), and reports changes.

An address is added as /32 or /128, with
- `noprefixroute`: no route is added or removed with it;
- a preferred lifetime of 0: the kernel answers for it, but never uses it as the source of this machine's own connections
  (RFC 4862 section 5.5.4: deprecated);
- a finite valid lifetime: if the agent dies, the kernel removes the address some seconds later;
- `nodad` for IPv6: the cluster has decided on the owner, and duplicate address detection would take a second.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable
from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import AddressRemoved, LinkChanged
from picluster.core.measures import NS_PER_S
from picluster.core.model.inventory import FloatingAddress, IPAddress
from picluster.core.model.local_network import NetworkInterface
from picluster.core.system.network.links import (
    ADDRESS,
    CACHE,
    IFA_ADDRESS,
    IFA_CACHEINFO,
    IFA_F_NODAD,
    IFA_F_NOPREFIXROUTE,
    IFA_FLAGS,
    IFA_LOCAL,
    IFLA_IFNAME,
    INTERFACE,
    NETLINK_ROUTE,
    NUMBER,
    RTM_DELADDR,
    RTM_DELLINK,
    RTM_GETLINK,
    RTM_NEWADDR,
    RTM_NEWLINK,
    ConfiguredAddress,
    LinkState,
    list_configured_addresses,
    parse_address_message,
    parse_link_message,
)
from picluster.core.system.network.netlink import (
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_REPLACE,
    Message,
    Netlink,
    encode_attribute,
    encode_string,
)
from picluster.errors import KernelError

RTNLGRP_LINK = 1
RTNLGRP_IPV4_IFADDR = 5
RTNLGRP_IPV6_IFADDR = 9
SPARE_S = 2
"""How long an address can exist after its lease, since the kernel counts in seconds. It is renewed when half of it is
left."""
GATED_SPARE_S = 10
"""How long an address can exist after its lease if a gate ends the lease, so that the lifetime only cleans up. It is renewed
rarely then, since that can take long: the kernel changes addresses one at a time. On two busy cores 87 ms were measured."""


NO_INDEX = 0
"""Interface indexes start at 1."""


@frozen_dataclass
class Link:
    """The state of a watched interface: its index, and whether it has a carrier."""

    index: int
    up: bool


@dataclass(slots=True)
class AddedAddress:
    """An address that this agent has added to an interface."""

    floating: FloatingAddress
    index: int
    valid_until_ns: int


def _encode_address_request(index: int, address: IPAddress, valid_s: int | None = None) -> bytes:
    """Encode an ifaddrmsg for the address as /32 or /128. With `valid_s`, include the flags and lifetimes for adding it."""
    is_ipv4 = address.version == 4
    packed = address.packed
    body = ADDRESS.pack(socket.AF_INET if is_ipv4 else socket.AF_INET6, address.max_prefixlen, 0, 0, index)
    body += encode_attribute(IFA_LOCAL, packed) + encode_attribute(IFA_ADDRESS, packed)
    if valid_s is None:
        return body
    flags = IFA_F_NOPREFIXROUTE | (0 if is_ipv4 else IFA_F_NODAD)
    return (
        body
        + encode_attribute(IFA_FLAGS, NUMBER.pack(flags))
        + encode_attribute(IFA_CACHEINFO, CACHE.pack(0, valid_s, 0, 0))
    )


class Addresses:
    """Adds and removes floating addresses, and detects changes by other programs and of links."""

    def __init__(self) -> None:
        """Open netlink sockets for requests and for notifications. Raises KernelError if the kernel provides none."""
        try:
            self._netlink = Netlink(NETLINK_ROUTE)
            self._notifications = Netlink(NETLINK_ROUTE, (RTNLGRP_LINK, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV6_IFADDR))
            # Ignored, since every renewal of a lifetime, also by a router, would wake the agent.
            self._notifications.ignore(RTM_NEWADDR)
        except OSError as error:
            raise KernelError(f"cannot open a netlink socket ({error}); the agent needs Linux and AF_NETLINK") from error
        self.spare_s = SPARE_S
        self._configured: dict[str, AddedAddress] = {}
        self._links: dict[str, Link] = {}
        self._has_lost_notifications = False
        """Whether notifications were lost since the last complete check."""
        self._has_seen_removal = False
        """Whether an address was removed since the last call of `take_removal_flag`."""
        self._own_removals: set[tuple[int, IPAddress]] = set()
        """Addresses that were removed here, by interface, until the kernel's notification."""
        self._interfaces_with_own_address: set[tuple[str, int]] = set()
        """Interfaces that have an own address of this IP version, according to the last check; cleared when any address is
        removed."""
        self._sources: dict[tuple[str, IPAddress], IPAddress] = {}
        """This machine's own address for queries, by interface and target; cleared at the same time."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when `observations` may return something."""
        return self._notifications.fileno()

    def watch(self, interface: str) -> None:
        """Report this interface's changes from now on."""
        if interface not in self._links:
            self._links[interface] = self._read_link(interface)

    def unwatch(self, interface: str) -> None:
        self._links.pop(interface, None)

    def clean(self, addresses: Iterable[IPAddress]) -> None:
        """Remove these addresses from every interface, whichever agent has added them. Raises KernelError if one has the
        prefix of a network: that is a machine's own address, which picluster must not remove."""
        to_remove = set(addresses)
        for configured in self._list_addresses():
            if configured.interface.ip in to_remove:
                self._remove_leftover(configured)
        self._configured = {
            name: entry for name, entry in self._configured.items() if entry.floating.address not in to_remove
        }

    def list_present(self, addresses: Collection[IPAddress]) -> list[IPAddress]:
        """Return those of the addresses that are configured on this machine, by any program."""
        return [configured.interface.ip for configured in self._list_addresses() if configured.interface.ip in addresses]

    def _remove_leftover(self, configured: ConfiguredAddress) -> None:
        """Remove a floating address from its interface. Raises KernelError if its prefix shows that it is the machine's
        own."""
        address = configured.interface.ip
        if configured.interface.network.prefixlen != address.max_prefixlen:
            raise KernelError(
                f"{configured.interface} is configured on this machine as its own address, but the inventory has {address} "
                f"as a floating address. Remove it from this machine's network settings, or use another floating address"
            )
        self._delete(configured.index, address)

    def refresh(self, floating: FloatingAddress, now_ns: int, until_ns: int) -> None:
        """Add the address or extend its lifetime, to `spare_s` beyond `until_ns`. Do nothing if it already lasts half of
        that spare time beyond `until_ns`. Raises KernelError."""
        entry = self._configured.get(floating.name)
        if entry is not None and entry.valid_until_ns >= until_ns + self.spare_s * NS_PER_S // 2:
            return
        index = self._require_index(floating.interface)
        valid_s = -(-(until_ns - now_ns) // NS_PER_S) + self.spare_s
        try:
            self._netlink.ask(
                RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, _encode_address_request(index, floating.address, valid_s)
            )
        except PermissionError as error:
            raise KernelError(f"cannot add {floating.address} to {floating.interface}: needs CAP_NET_ADMIN") from error
        except OSError as error:
            raise KernelError(f"the kernel rejected {floating.address} on {floating.interface}: {error.strerror}") from error
        self._configured[floating.name] = AddedAddress(floating, index, now_ns + valid_s * NS_PER_S)

    def remove(self, floating: FloatingAddress) -> None:
        """Remove the address. Does nothing if it is not configured.

        The removal is noted as this object's own, to tell it from one by another program.
        """
        entry = self._configured.pop(floating.name, None)
        if entry is not None:
            self._own_removals.add((entry.index, floating.address))
            self._delete(entry.index, floating.address)

    def lacks_own_address(self, floating: FloatingAddress, floating_ips: Collection[IPAddress]) -> bool:
        """Tell whether the floating address's interface exists, but has no address of its own in the same IP version.

        `floating_ips` do not count, nor does a link-local address, which gives no route to clients.
        """
        cache_key = floating.interface, floating.address.version
        if cache_key in self._interfaces_with_own_address:
            return False
        state = self._query_link_state(floating.interface)
        if state is None:
            return False
        has_own_address = any(
            configured.index == state.index
            and configured.interface.version == floating.address.version
            and not configured.interface.ip.is_link_local
            and configured.interface.ip not in floating_ips
            for configured in self._list_addresses()
        )
        if has_own_address:
            self._interfaces_with_own_address.add(cache_key)
        return not has_own_address

    def choose_source_address(
        self, interface: str, target: IPAddress, floating_ips: Collection[IPAddress]
    ) -> IPAddress | None:
        """Return this machine's own address from which to ask the interface's neighbours for `target`, or None. One in the
        same network is preferred, and `floating_ips` are excluded."""
        cache_key = interface, target
        if cache_key not in self._sources:
            index = self._read_link(interface).index
            own_addresses = [
                configured.interface
                for configured in self._list_addresses()
                if configured.index == index
                and configured.interface.version == target.version
                and configured.interface.ip not in floating_ips
            ]
            same_network = [interface.ip for interface in own_addresses if target in interface.network]
            fallbacks = [
                interface.ip for interface in own_addresses if target.version == 6 or not interface.ip.is_link_local
            ]
            if not (same_network or fallbacks):
                return None
            self._sources[cache_key] = (same_network or fallbacks)[0]
        return self._sources[cache_key]

    def take_removal_flag(self) -> bool:
        """Tell whether `observations` has noticed since the last call that another program may have removed an address, and
        reset that flag."""
        has_seen_removal = self._has_seen_removal
        self._has_seen_removal = False
        return has_seen_removal

    def list_added(self) -> list[FloatingAddress]:
        return [entry.floating for entry in self._configured.values()]

    def own_macs(self) -> set[str]:
        return {link.mac for link in self._list_links()} - {""}

    def interfaces(self) -> tuple[NetworkInterface, ...]:
        """Return all of this machine's interfaces with their addresses. Raises KernelError."""
        try:
            links = self._list_links()
            addresses = self._list_addresses()
        except OSError as error:
            raise KernelError(f"cannot list this machine's interfaces: {error.strerror}") from error
        return tuple(
            NetworkInterface(
                link.name, link.up, tuple(address.interface for address in addresses if address.index == link.index)
            )
            for link in links
        )

    def observations(self) -> list[AddressRemoved | LinkChanged]:
        """Read the kernel's notifications, and return the held addresses that were removed and the links that have
        changed."""
        notifications = self._receive_notifications()
        if self._has_lost_notifications:
            self._invalidate_address_caches()
            return self._resynchronize()
        if any(
            answer.kind == RTM_DELADDR and not self._consume_own_removal(parse_address_message(answer))
            for answer in notifications
        ):
            self._invalidate_address_caches()
        changes: list[AddressRemoved | LinkChanged] = []
        for answer in notifications:
            # A bridge reports its ports in the same messages, with its own family.
            if answer.kind in (RTM_NEWLINK, RTM_DELLINK) and answer.body[0] == socket.AF_UNSPEC:
                changes += self._handle_link_message(answer)
        if any(
            answer.kind == RTM_DELADDR and self._was_added_here(parse_address_message(answer)) for answer in notifications
        ):
            changes += self._drop_missing_addresses()
        return changes

    def close(self) -> None:
        self._netlink.close()
        self._notifications.close()

    def _consume_own_removal(self, removed_address: ConfiguredAddress) -> bool:
        """Tell whether this agent has removed the address itself, and forget the record of that removal."""
        key = removed_address.index, removed_address.interface.ip
        is_own_removal = key in self._own_removals
        self._own_removals.discard(key)
        return is_own_removal

    def _invalidate_address_caches(self) -> None:
        self._has_seen_removal = True
        self._own_removals.clear()
        self._interfaces_with_own_address.clear()
        self._sources.clear()

    def _handle_link_message(self, answer: Message) -> list[AddressRemoved | LinkChanged]:
        """Update the watched interfaces from a link notification, and return an event for each that went up or down."""
        link = parse_link_message(answer)
        changes = []
        for name, stored_link in self._links.items():
            if name == link.name or (not link.name and stored_link.index == link.index):
                # If an interface is replaced by another of the same name, the later one counts.
                exists = answer.kind == RTM_NEWLINK
                if exists or stored_link.index == link.index:
                    changes += self._update_link(name, Link(link.index if exists else NO_INDEX, up=exists and link.up))
            elif stored_link.index == link.index:
                # The interface was renamed.
                changes += self._update_link(name, Link(NO_INDEX, up=False))
        return changes

    def _update_link(self, name: str, link: Link) -> list[AddressRemoved | LinkChanged]:
        """Store the new state of a watched interface, and return a `LinkChanged` if it went up or down."""
        previous_link = self._links[name]
        self._links[name] = link
        if previous_link.index != link.index:
            self._interfaces_with_own_address.clear()
            self._sources.clear()
        return [] if previous_link.up == link.up else [LinkChanged(name, link.up)]

    def _receive_notifications(self) -> list[Message]:
        """Return the kernel's waiting notifications. If it had to drop some, note that and return none."""
        try:
            return self._notifications.receive_pending()
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            self._has_lost_notifications = True
            return []

    def _resynchronize(self) -> list[AddressRemoved | LinkChanged]:
        """Ask the kernel for all links and addresses after notifications were lost, and return what has changed.

        Waiting notifications are older, and dropped. If more are lost meanwhile, some of them are still waiting, and the
        next call repeats this.
        """
        self._has_lost_notifications = False
        self._receive_notifications()
        changes: list[AddressRemoved | LinkChanged] = []
        for name in self._links:
            changes += self._update_link(name, self._read_link(name))
        return changes + self._drop_missing_addresses()

    def _was_added_here(self, address: ConfiguredAddress) -> bool:
        """Tell whether this agent has added the address to that interface, and still counts it as configured."""
        return any(
            (entry.index, entry.floating.address) == (address.index, address.interface.ip)
            for entry in self._configured.values()
        )

    def _drop_missing_addresses(self) -> list[AddressRemoved | LinkChanged]:
        """Forget the added addresses that the kernel no longer has, and return an event for each. The next `refresh` adds
        them again.

        The notification alone does not prove it: it may be about our own removal before the address was taken again, and for
        IPv6 the kernel does not report whose request it was.
        """
        present_addresses = {(configured.index, configured.interface.ip) for configured in self._list_addresses()}
        missing_names = [
            name
            for name, entry in self._configured.items()
            if (entry.index, entry.floating.address) not in present_addresses
        ]
        for name in missing_names:
            del self._configured[name]
        return [AddressRemoved(name) for name in missing_names]

    def _list_links(self) -> list[LinkState]:
        answers = self._netlink.ask(RTM_GETLINK, NLM_F_DUMP, INTERFACE.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
        return [parse_link_message(answer) for answer in answers]

    def _list_addresses(self) -> list[ConfiguredAddress]:
        return list_configured_addresses(self._netlink)

    def _delete(self, index: int, address: IPAddress) -> None:
        """Remove the address from the interface with this index, unless it is gone already. Raises KernelError."""
        try:
            self._netlink.ask(RTM_DELADDR, 0, _encode_address_request(index, address))
        except OSError as error:
            # It expired, another program removed it, or the interface is gone.
            if error.errno not in (errno.EADDRNOTAVAIL, errno.ENODEV):
                raise KernelError(f"the kernel refused to remove {address}: {error.strerror}") from error

    def _read_link(self, interface: str) -> Link:
        """Return the interface's index and whether it is up. A missing or unreadable interface counts as down."""
        try:
            state = self._query_link_state(interface)
        except KernelError:
            state = None  # an interface without information cannot hold addresses
        return Link(NO_INDEX, up=False) if state is None else Link(state.index, state.up)

    def _require_index(self, interface: str) -> int:
        """Return the kernel's index of the interface. Raises KernelError if there is no such interface."""
        state = self._query_link_state(interface)
        if state is None:
            raise KernelError(
                f"there is no interface {interface} on this machine; plug it in, or correct `interface` in the inventory"
            )
        return state.index

    def _query_link_state(self, interface: str) -> LinkState | None:
        """Ask the kernel for the state of an interface. Return None if there is no such interface."""
        request = INTERFACE.pack(socket.AF_UNSPEC, 0, 0, 0, 0) + encode_string(IFLA_IFNAME, interface)
        try:
            return parse_link_message(self._netlink.ask(RTM_GETLINK, 0, request)[0])
        except OSError as error:
            if error.errno == errno.ENODEV:
                return None
            raise KernelError(f"cannot read the state of {interface}: {error.strerror}") from error
