"""Chooses the interface of this machine for each floating address.

One board's Ethernet port is `eth0`, another's `end0`, and a third uses Wi-Fi. The inventory may name an interface for a
node, an address or all. Where it names none, or one that cannot carry the address here, the floating address goes on the
interface on which this machine has an address of its own in the same subnet, a cable before Wi-Fi. This is checked again
when the machine's links or addresses change. So a floating address follows the machine's own one to a bridge, it returns to
the cable, and a node knows before a takeover whether it could hold it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import chain

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import AddressKeeper
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.inventory import AUTO, FORMER_INTERFACE, FloatingAddress, Inventory, IPAddress
from picluster.core.model.local_network import NetworkInterface, is_ethernet, is_wireless
from picluster.errors import KernelError
from picluster.failover.effects import Effect, Emit
from picluster.failover.member import Member
from picluster.failover.membership.path_choice import Networks, rank_networks

CHECK_INTERVAL_NS = 10_000_000_000
"""Interval of checks without a reported change, since new addresses are not reported."""
RETURN_NS = 10_000_000_000
"""How long a better interface has to be usable before a held address changes to it, so that none follows a link that
flaps."""
RETURN_CHECK_NS = 1_000_000_000


@frozen_dataclass
class InterfaceChoice:
    """The interface that was chosen for a floating address."""

    interface: str
    problem: str = ""
    """Why the address cannot be held there; empty where it can."""


def choose_interface(
    floating: FloatingAddress,
    configured: str,
    interfaces: Iterable[NetworkInterface],
    floating_ips: Collection[IPAddress],
) -> InterfaceChoice:
    """Choose the interface for a floating address: the configured one if it is usable, or else one in the address's subnet.

    The result has a problem if none can carry the address. `floating_ips` are all floating addresses, which do not
    count as a machine's own.
    """
    address = floating.address
    by_name = {link.name: link for link in interfaces}
    own_addresses = {
        link.name: [
            assigned
            for assigned in link.addresses
            if assigned.version == address.version and assigned.ip not in floating_ips and _is_routable(assigned.ip)
        ]
        for link in by_name.values()
    }
    if own_addresses.get(configured) and by_name[configured].up:
        return InterfaceChoice(configured)
    in_subnet = [
        name for name, addresses in own_addresses.items() if any(address in own_address.network for own_address in addresses)
    ]
    in_subnet.sort(key=is_wireless)
    if not in_subnet and address.version == 6:
        # DHCPv6 gives addresses without a subnet.
        in_subnet = [name for name, addresses in own_addresses.items() if addresses]
    if not in_subnet and configured == AUTO and own_addresses.get(FORMER_INTERFACE):
        in_subnet = [FORMER_INTERFACE]
    if in_subnet:
        best = min(in_subnet, key=lambda name: (not by_name[name].up, name != configured))
        return InterfaceChoice(best, "" if by_name[best].up else f"{best} has no link")
    if configured in by_name:
        missing = f"no IPv{address.version} address of its own" if not own_addresses[configured] else "no link"
        return InterfaceChoice(configured, f"{configured} has {missing}")
    return InterfaceChoice(configured, f"no interface on this machine has its own address in the subnet of {address}")


def find_address_outside_subnet(
    addresses: Collection[FloatingAddress], interfaces: Iterable[NetworkInterface]
) -> Reason | None:
    """Return a reason that names the first floating IPv4 address outside all subnets of this machine, or None.

    Nobody reaches such an address, as behind a new router. One is enough for a heartbeat.
    """
    floating_ips = {floating.address for floating in addresses}
    networks = {
        interface.name: [
            assigned.network
            for assigned in interface.addresses
            if assigned.version == 4 and assigned.ip not in floating_ips and _is_routable(assigned.ip)
        ]
        for interface in interfaces
    }
    for floating in addresses:
        interface_networks = networks.get(floating.interface)
        if (
            floating.address.version == 4
            and interface_networks
            and not any(floating.address in network for network in chain(*networks.values()))
        ):
            return make_reason(Code.ADDRESS_OUTSIDE, floating.name, interface_networks[0])
    return None


def find_own_floating_addresses(
    addresses: Iterable[FloatingAddress], interfaces: Iterable[NetworkInterface]
) -> dict[str, str]:
    """Return a sentence for each floating address, by name, that this machine has as its own, as from a DHCP server that
    still offers it. An agent adds addresses without a network."""
    own = {address.ip: link.name for link in interfaces for address in link.addresses if address.network.num_addresses > 1}
    return {
        floating.name: f"{own[floating.address]} uses the floating IP {floating.address} as its DHCP or static address"
        for floating in addresses
        if floating.address in own
    }


def _identify(floating: FloatingAddress) -> tuple[str, IPAddress, str]:
    return floating.name, floating.address, floating.interface


def _is_routable(address: IPAddress) -> bool:
    return not address.is_loopback and not address.is_link_local


class AddressInterfaces:
    """The interfaces of one node for all floating addresses of an inventory."""

    def __init__(self, node: str, inventory: Inventory, keeper: AddressKeeper) -> None:
        self._node = node
        self._keeper = keeper
        self._floating_by_name: dict[str, FloatingAddress] = {}
        """The floating addresses, each with its interface on this node."""
        self._configured_interfaces: dict[str, str] = {}
        """The interface that the inventory names for this node, by address."""
        self._changed: frozenset[str] = frozenset()
        """Addresses whose interface in the inventory has changed since the last check."""
        self._cleared: set[tuple[str, IPAddress, str]] = set()
        """The name, IP address and interface of each address that the keeper guards."""
        self._reported_notices: tuple[str, ...] = ()
        self.due_ns = 0
        """When the next check is due."""
        self._better_since_ns: dict[tuple[str, str], int] = {}
        """Since when a held address could be on a better interface, by address and that interface."""
        self.reasons: tuple[Reason, ...] = ()
        """The heartbeat's reasons on an address that lies outside the node's network or is its own, and on Wi-Fi."""
        self.networks: Networks = ()
        """The subnets of this machine at the last check, the best first."""
        self.use_inventory(inventory)

    @property
    def floating_addresses(self) -> Sequence[FloatingAddress]:
        """All floating addresses, each with its interface on this node."""
        return tuple(self._floating_by_name.values())

    def get_floating_address(self, name: str) -> FloatingAddress:
        """Return the named floating address, with its interface on this node. Raises KeyError."""
        return self._floating_by_name[name]

    def use_inventory(self, inventory: Inventory) -> None:
        """Use this inventory from now on. Addresses that it had before keep their interface until the next check.

        That check becomes due at once.
        """
        node = inventory.node(self._node)
        self._prefers_wifi = node is not None and is_wireless(node.interface or "")
        previous_addresses = self._floating_by_name
        self._floating_by_name = {}
        addresses = inventory.configuration.addresses
        self._floating_ips = frozenset(floating.address for floating in addresses)
        previous_interfaces = self._configured_interfaces
        self._configured_interfaces = {floating.name: inventory.interface(self._node, floating) for floating in addresses}
        self._changed = frozenset(
            name for name, configured in self._configured_interfaces.items() if configured != previous_interfaces.get(name)
        )
        interfaces = self._read_interfaces()
        for floating in addresses:
            previous = previous_addresses.get(floating.name)
            interface = self._configured_interfaces[floating.name]
            if previous is not None:
                interface = previous.interface
            elif interfaces is not None:
                interface = choose_interface(floating, interface, interfaces, self._floating_ips).interface
            self._floating_by_name[floating.name] = replace(floating, interface=interface)
        self.due_ns = 0

    def clear_addresses(self) -> None:
        """Remove what an earlier run has left of the addresses, and guard them. Raises KernelError."""
        guarded = self._list_guarded(self._read_interfaces() or ())
        self._keeper.clear_addresses(guarded)
        self._cleared = set(map(_identify, guarded))

    def _list_guarded(self, interfaces: Iterable[NetworkInterface]) -> list[FloatingAddress]:
        """One that this machine has as its own is left alone: the gate would disconnect the machine."""
        own = find_own_floating_addresses(self.floating_addresses, interfaces)
        return [floating for floating in self.floating_addresses if floating.name not in own]

    def list_notices(self) -> tuple[str, ...]:
        """Return a sentence for each address that goes on another interface than the inventory names."""
        return tuple(
            f"{floating.name} uses {floating.interface} here: the configured {configured} cannot carry it"
            for floating in self._floating_by_name.values()
            if floating.priority_of(self._node) is not None
            and (configured := self._configured_interfaces[floating.name]) not in (AUTO, floating.interface)
        )

    def review_interfaces(self, now_ns: int, member: Member, down: Collection[str] = ()) -> list[Effect]:
        """Choose the interface of each address again, tell the member which cannot be held, and return the effects to run.

        `down` are interfaces that have just lost their link. An address held on an interface without a link is handed over.
        If only the machine's own address is missing, the floating one stays until the address keeper refuses it, since that
        may last only a moment.
        """
        interfaces = self._read_interfaces()
        self.due_ns = now_ns + CHECK_INTERVAL_NS
        if interfaces is None:
            return []
        interfaces = [replace(link, up=False) if link.name in down else link for link in interfaces]
        held = {held.address for held in member.report_leases(now_ns)}
        linkless = {link.name for link in interfaces if not link.up}.union(down)
        better_since_ns = self._better_since_ns
        self._better_since_ns = {}
        misplaced = find_own_floating_addresses(self.floating_addresses, interfaces)
        obstacles: dict[str, str] = {}
        effects: list[Effect] = []
        for floating in self.floating_addresses:
            name = floating.name
            choice = choose_interface(floating, self._configured_interfaces[name], interfaces, self._floating_ips)
            problem = misplaced.get(name) or (choice.problem and next(iter(misplaced.values()), choice.problem))
            if floating.interface in (linkless if name in held else down):
                problem = f"{floating.interface} has no link"
                choice = InterfaceChoice(floating.interface)
            elif name in held and problem:
                self.due_ns = now_ns
                continue
            if problem and floating.priority_of(self._node) is not None:
                self.due_ns = now_ns
                obstacles[name] = problem
            if choice.interface == floating.interface:
                continue
            if name in held and name not in self._changed and self._can_stay(floating, interfaces):
                since_ns = better_since_ns.get((name, choice.interface), now_ns)
                if now_ns < since_ns + RETURN_NS:
                    self._better_since_ns[name, choice.interface] = since_ns
                    self.due_ns = min(self.due_ns, now_ns + RETURN_CHECK_NS)
                    continue
            self._floating_by_name[name] = replace(floating, interface=choice.interface)
            if name in held:
                text = f"{name} moves from {floating.interface} to {choice.interface}"
                effects += [
                    *member.handle_interface_change(now_ns, name),
                    Emit(Event(EventKind.FITNESS, Severity.INFO, text)),
                ]
        self._guard_addresses(interfaces, held)
        self._changed = frozenset()
        self.networks = rank_networks(interfaces)
        unsaid = [sentence for sentence in misplaced.values() if sentence not in obstacles.values()]
        self.reasons = (*(make_reason(Code.OTHER, text) for text in unsaid), *self._list_reasons(interfaces))
        return [*member.set_obstacles(now_ns, obstacles), *effects, *self._report_new_notices()]

    def _can_stay(self, floating: FloatingAddress, interfaces: Iterable[NetworkInterface]) -> bool:
        choice = choose_interface(floating, floating.interface, interfaces, self._floating_ips)
        return choice == InterfaceChoice(floating.interface)

    def _list_reasons(self, interfaces: Sequence[NetworkInterface]) -> Iterator[Reason]:
        """Yield that an address lies outside this node's network, and that the node is on Wi-Fi although the inventory
        does not ask for that and the machine has a port for a cable."""
        own = {
            floating.name: floating for floating in self.floating_addresses if floating.priority_of(self._node) is not None
        }
        if (outside := find_address_outside_subnet(self.floating_addresses, interfaces)) and outside.value() in own:
            yield outside
        wireless = [
            floating.interface
            for name, floating in own.items()
            if is_wireless(floating.interface) and not is_wireless(self._configured_interfaces[name])
        ]
        used = {floating.interface for floating in own.values()}
        ports = [link.name for link in interfaces if is_ethernet(link.name) and link.name not in used]
        if not own and not self._prefers_wifi and not any(link.up for link in interfaces if link.name in ports):
            wireless = [link.name for link in interfaces if is_wireless(link.name) and link.up and link.addresses]
        if wireless and ports and not find_own_floating_addresses(self.floating_addresses, interfaces):
            yield make_reason(Code.ON_WIFI, wireless[0], ports[0])

    def handle_link_change(self, now_ns: int, member: Member, interface: str, *, up: bool) -> list[Effect]:
        """Choose the interfaces again after one has gained or lost its link, and return the effects to run.

        If `up` is false, `interface` counts as having no link, whatever the system reports.
        """
        return self.review_interfaces(now_ns, member, () if up else (interface,))

    def _report_new_notices(self) -> Iterator[Emit]:
        """Yield a warning event for each address that has gone on another interface than configured since the last call."""
        previous_notices = self._reported_notices
        self._reported_notices = self.list_notices()
        for text in self._reported_notices:
            if text not in previous_notices:
                yield Emit(Event(EventKind.FITNESS, Severity.WARNING, text))

    def _guard_addresses(self, interfaces: Iterable[NetworkInterface], held: Collection[str]) -> None:
        """Have the keeper guard each address and watch its interface, as after a start, also if the rules were removed."""
        guarded = self._list_guarded(interfaces)
        new = [floating for floating in guarded if _identify(floating) not in self._cleared and floating.name not in held]
        with suppress(KernelError):  # the next check tries again, and `hold` reports it
            if new:
                self._keeper.clear_addresses(new)
            self._cleared = set(map(_identify, guarded))
            self._keeper.restore_gate()

    def _read_interfaces(self) -> Sequence[NetworkInterface] | None:
        """Return this machine's network interfaces; None if they cannot be read, or the keeper needs none."""
        try:
            return self._keeper.interfaces()
        except KernelError:
            return None
