"""Holds floating addresses on this machine: `addresses`, `gate` and `arp_ndp` behind
`picluster.core.interfaces.AddressKeeper`.

The order of the steps, and its reason:

Take an address: open the gate, then add the address. So the gate governs every configured address: if this process dies in
between, an open gate without an address answers no packets, and closes by itself. (A gate that `clear_addresses` has closed
would allow the other order, too.)

Prepare: close the gate, which shows that it works, and add the address behind it. That takes the kernel a millisecond if
other programs change addresses at the same time, and happens while the votes arrive.

Release: reset the TCP connections while the lease lasts, so that no client waits forever; then close the gate and remove the
address. After that this machine does not answer for it.

Only beside an own address: without one the interface has no route to any client, so a floating address would be useless, and
harmful: NetworkManager creates a profile in memory from an address that it finds on an interface it has just cleared, and
`nmcli device connect` then activates that profile instead of the real one. So the floating address is removed with the
machine's last own address, and added again with the next one; if that takes too long, the lease is given up.

Renew: one transaction with the kernel for the gate, and every few seconds another one for the address's lifetime.

The clocks are read in this order: wall clock, boot clock, call, boot clock. If the process is frozen between the first two,
the lease ends too early by the wall clock; if before the call, the gate's absolute end still holds; if after it, the last
reading detects it.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import (
    ALL_DESCRIPTORS,
    AddressRemoved,
    Clock,
    ForeignClaim,
    GateRestored,
    GatewayAnswered,
    Observation,
)
from picluster.core.model.inventory import FloatingAddress, IPAddress
from picluster.core.model.local_network import NetworkInterface
from picluster.core.system.network.addresses import GATED_SPARE_S, Addresses
from picluster.core.system.privileges import missing_capabilities
from picluster.errors import KernelError
from picluster.failover.system.arp_ndp import NeighbourMessage, Neighbours
from picluster.failover.system.gate import Gate, Moment
from picluster.failover.system.tcp_reset import Connections

PROBE_VALID_NS = 1_000_000_000
"""How long an answer to a probe counts; the node that probes waits for `Timing.probe_ms`, which is less."""
CONFLICT_CHECK_NS = 10_000_000_000
"""How often ARP is asked for a held address. Another machine with it may have been silent so far, such as one without a
cable during the takeover, or one that only answers. Half of the neighbours would send their traffic there."""
NAT_CHECK_NS = 1_000_000_000
"""How often a holder checks whether a program has begun to translate addresses, as Docker does at its start. Other nodes
check when they look up the holder."""
RESET_BUDGET_NS = 3_000_000
"""CPU time for resetting connections before an address is released, while the next holder waits. It does not include time
that a busy machine gives to other processes: that time is lost already, and skipping the resets would not bring it back."""
OWN_ADDRESS_GRACE_NS = 500_000_000
"""How long the machine's own address may be missing before a floating one is given up. NetworkManager reconfigures an
interface in some hundredths of a second, unless it must ask a DHCP server."""


@frozen_dataclass
class GatewayQuery:
    """The latest query to a gateway. ARP has no numbers, so every answer belongs to the latest query."""

    interface: str
    gateway: IPAddress
    number: int


class KernelAddressKeeper:
    """Adds floating addresses to this machine's kernel for the duration of their leases."""

    def __init__(self, clock: Clock, *, gate: Callable[[], Gate] = Gate) -> None:
        """Open the netlink sockets and create the gate. If `gate` raises KernelError, the keeper works without one, and
        `list_missing_protections` reports that.

        Raises KernelError if the kernel provides no netlink socket.
        """
        self._clock = clock
        self._addresses = Addresses()
        self._neighbours = Neighbours()
        self._connections = Connections()
        self._connections.find_reset_problem()  # loads the module now, and not when a lease ends
        self._gate: Gate | None = None
        self._gate_error = ""
        try:
            self._gate = gate()
            self._addresses.spare_s = GATED_SPARE_S
        except KernelError as error:
            self._gate_error = str(error)
        self._until_ns: dict[str, int] = {}
        """When the leases of the held addresses end, by name."""
        self._floating_by_name: dict[str, FloatingAddress] = {}
        self._probed_ns: dict[str, int] = {}
        self._conflict_check_ns: dict[str, int] = {}
        """When ARP is asked next for the held addresses, by name."""
        self._nat_check_ns = 0
        """When address translation is checked next."""
        self._stale_filters: set[str] = set()
        """Interfaces whose ARP filter must be updated. That is less urgent than taking or releasing an address."""
        self._suspended_since_ns: dict[str, int] = {}
        """The time since which each held address is not configured, because its interface has no own address."""
        self._restored_names: list[str] = []
        """The names of the suspended addresses that were configured again since the last report."""
        self._gateway_query: GatewayQuery | None = None
        self._own_addresses_changed = False

    def list_missing_protections(self) -> tuple[Reason, ...]:
        """Return a warning if there is no gate, or only a part of it, so that the kernel cannot end leases by itself;
        otherwise an empty tuple."""
        return (make_reason(Code.NO_GATE, self._gate_error),) if self._gate_error else ()

    def describe_inability(self) -> str:
        """Return a message about the capabilities that this process lacks for holding addresses; empty if none is known to
        be missing."""
        try:
            missing = missing_capabilities()
        except (OSError, ValueError):
            return ""  # unknown: the first attempt will show what is missing
        if not missing:
            return ""
        return f"no address can be held without {' and '.join(missing)}: run the agent as a service or as root"

    def interfaces(self) -> tuple[NetworkInterface, ...]:
        return self._addresses.interfaces()

    def own_addresses_changed(self) -> bool:
        """Return whether this machine has lost an address since the last call, and reset the flag."""
        changed = self._own_addresses_changed
        self._own_addresses_changed = False
        return changed

    def clear_addresses(self, addresses: Iterable[FloatingAddress]) -> None:
        """Block these addresses with the gate, and remove whatever an earlier run has left of them on this machine."""
        floating_addresses = list(addresses)
        if self._gate is not None:
            # In one transaction, replacing the gate of a killed agent: there is no moment without a gate.
            self._gate.cover(*floating_addresses)
        for floating in floating_addresses:
            self._register_address(floating)
        self._addresses.clean(floating.address for floating in floating_addresses)
        for floating in floating_addresses:
            self._until_ns.pop(floating.name, None)

    def restore_gate(self) -> None:
        if self._gate is not None:
            self._gate.restore()

    def prepare(self, floating: FloatingAddress) -> None:
        """Add the address behind a closed gate, so that a following `hold` is quick. Errors are ignored. Nothing is added
        without a gate, if the address is held already, or if its interface has no own address."""
        if self._gate is None or floating.name in self._until_ns:
            return
        with suppress(KernelError):
            self._register_address(floating)
            self._gate.shut(floating)
            if not self._lacks_own_address(floating):
                now_ns = self._clock.now_ns()
                self._addresses.refresh(floating, now_ns, now_ns)

    def begin_renewals(self, until_ns: Mapping[str, int]) -> None:
        """Extend the gates of these held addresses in one transaction. After a failure, `hold` tries each alone."""
        if self._gate is not None:
            with suppress(KernelError):
                held = {name: end_ns for name, end_ns in until_ns.items() if name in self._until_ns}
                self._gate.extend_together(Moment(time.time_ns(), self._clock.now_ns()), held)

    def hold(self, floating: FloatingAddress, until_ns: int) -> bool:
        """Take the address or renew its lease in the kernel until `until_ns`. Return False, with the address removed, if
        that time has passed. Now and then a renewal also checks for an address conflict, and updates the NAT rules.

        Raises KernelError if the kernel refuses; the address is removed then too.
        """
        wall_ns = time.time_ns()
        now_ns = self._clock.now_ns()
        if now_ns >= until_ns:
            self.let_go(floating)
            return False
        self._register_address(floating)
        taking = floating.name not in self._until_ns
        try:
            if self._gate is not None:
                self._gate.open(floating, Moment(wall_ns, now_ns), until_ns)
            self._configure_address(floating, now_ns, until_ns, taking=taking)
            self._until_ns[floating.name] = until_ns
            if taking:
                self._conflict_check_ns[floating.name] = now_ns + CONFLICT_CHECK_NS
                self._nat_check_ns = (
                    now_ns + NAT_CHECK_NS
                )  # checking the rules takes milliseconds, which would delay a takeover
                self._stale_filters.add(floating.interface)
            elif now_ns >= self._conflict_check_ns[floating.name]:
                self._check_for_conflict(floating, now_ns)
            if now_ns >= self._nat_check_ns:
                self._nat_check_ns = now_ns + NAT_CHECK_NS
                self._update_nat_rules()
        except KernelError:
            self.let_go(floating)
            raise
        if self._clock.now_ns() >= until_ns:
            self.let_go(floating)
            return False
        return True

    def let_go(self, floating: FloatingAddress) -> None:
        """Stop answering for the address: reset its TCP connections, close its gate, and remove it from its interface."""
        until_ns = self._until_ns.pop(floating.name, None)
        self._suspended_since_ns.pop(floating.name, None)
        try:
            if until_ns is not None:
                self._reset_connections(floating, until_ns)
            if self._gate is not None:
                self._gate.shut(floating)
        finally:
            # Remove the address even if the gate could not be closed.
            self._addresses.remove(floating)
        if until_ns is not None:
            self._stale_filters.add(floating.interface)
            self._update_nat_rules()

    def forget(self, floating: FloatingAddress) -> None:
        """Stop managing the address: remove it from this machine, delete its rules in the gate, and stop watching for
        it."""
        registered = self._floating_by_name.get(floating.name)
        if registered is None or registered.address != floating.address:
            return
        self.let_go(registered)
        if self._gate is not None:
            self._gate.uncover(registered)
        for table in (self._floating_by_name, self._probed_ns, self._conflict_check_ns):
            table.pop(floating.name, None)
        if all(other.interface != registered.interface for other in self._floating_by_name.values()):
            self._addresses.unwatch(registered.interface)

    def announce(self, floating: FloatingAddress) -> None:
        """Tell the neighbours by ARP or neighbour discovery that the address is here, if its lease is still valid."""
        # Raw frames bypass the gate, so the lease is checked here, as late as possible.
        until_ns = self._until_ns.get(floating.name)
        if until_ns is not None and self._clock.now_ns() < until_ns:
            self._neighbours.announce(floating.interface, floating.address)
            self._update_stale_filters()

    def probe(self, floating: FloatingAddress) -> None:
        """Ask the network whether another machine has the address. An answer appears in `observations` as a
        `ForeignClaim`."""
        self._register_address(floating)
        self._probed_ns[floating.name] = self._clock.now_ns()
        self._update_filter(floating.interface)
        self._query_neighbours(floating.interface, floating.address)

    def look_up(self, floating: FloatingAddress) -> bool:
        """Probe the network for the machine that has the address. Return False if this machine has no own address to ask
        from."""
        if self._addresses.choose_source_address(floating.interface, floating.address, self._list_floating_ips()) is None:
            return False
        self.probe(floating)
        self._update_nat_rules()
        return True

    def ask_gateway(self, gateway: IPAddress, interface: str, number: int) -> None:
        """Ask for the gateway's hardware address. Its answer appears in `observations` as `GatewayAnswered` with this
        number."""
        self._gateway_query = GatewayQuery(interface, gateway, number)
        self._update_filter(interface)
        self._query_neighbours(interface, gateway)

    def filenos(self) -> tuple[int, ...]:
        """Return the file descriptors that become readable when there are new observations."""
        return (self._addresses.fileno(), *self._neighbours.filenos())

    def observations(self, readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[Observation]:
        """Return what has happened since the last call: changes of links and addresses, foreign claims, answers of the
        gateway, and a repaired gate. A suspended address is reported as `AddressRemoved` only when it has been restored.

        This also updates stale ARP filters, and suspends the floating addresses that have lost their route.
        """
        if self._stale_filters:
            self._update_stale_filters()
        observations: list[Observation] = []
        if readable and self._addresses.fileno() in readable:
            kernel_changes = self._addresses.observations()
            if self._addresses.take_removal_flag():
                self._suspend_unroutable_addresses()
                self._own_addresses_changed = True
            observations += [
                observation
                for observation in kernel_changes
                if not isinstance(observation, AddressRemoved) or observation.address not in self._suspended_since_ns
            ]
        if self._restored_names:
            observations += [AddressRemoved(name) for name in self._restored_names]
            self._restored_names.clear()
        if readable and (messages := self._neighbours.receive_messages(readable)):
            observations += self._drop_own_claims(
                [observation for message in messages for observation in self._interpret_neighbour_message(message)]
            )
        if self._gate is not None and self._gate.take_restored_flag():
            observations.append(GateRestored())
        return observations

    def close(self) -> None:
        """Remove every floating address, even one that another program has added permanently, and then the gate.

        If an address stays, the gate stays too, since only the gate keeps this machine from answering. KernelError lists the
        problems.
        """
        problems: list[str] = []
        for floating in self._addresses.list_added():
            try:
                self.let_go(floating)
            except KernelError as error:
                problems.append(str(error))
        floating_ips = self._list_floating_ips()
        for address in floating_ips:
            try:
                self._addresses.clean([address])
            except KernelError as error:
                problems.append(str(error))
        if not problems:
            problems += [
                f"another program has put {address} back on this machine"
                for address in self._addresses.list_present(floating_ips)
            ]
        self._connections.close()
        self._neighbours.close()
        self._addresses.close()
        if problems:
            raise KernelError("; ".join(dict.fromkeys(problems)))
        if self._gate is not None:
            self._gate.close()

    def _register_address(self, floating: FloatingAddress) -> None:
        """Cover the address by the gate, remove leftovers of it, and watch its interface, unless it is registered already.

        If its entry in the inventory now has another IP address or interface, the old one is let go. Raises KernelError for
        one of this machine's own addresses: the gate would disconnect the machine.
        """
        registered = self._floating_by_name.get(floating.name)
        if registered is floating:
            return
        if registered is not None and (registered.address, registered.interface) == (floating.address, floating.interface):
            self._floating_by_name[floating.name] = floating
            return
        if registered is not None:
            if registered.address == floating.address and self._until_ns.pop(floating.name, None) is not None:
                self._stale_filters.add(registered.interface)  # its connections go on, so `let_go` must not reset them
            self.let_go(registered)
        self._addresses.clean([floating.address])
        if self._gate is not None:
            self._gate.cover(floating)
        self._addresses.watch(floating.interface)
        self._floating_by_name[floating.name] = floating

    def _configure_address(self, floating: FloatingAddress, now_ns: int, until_ns: int, *, taking: bool) -> None:
        """Add the address to its interface or extend its lifetime, and end its suspension. The lifetime follows from
        `until_ns`, the lease's end. An ended suspension is noted for the next `observations`.

        If the interface has no own address, raise KernelError when `taking` the address. A suspended one stays suspended
        then, and raises only after `OWN_ADDRESS_GRACE_NS`.
        """
        name = floating.name
        if (taking or name in self._suspended_since_ns) and self._lacks_own_address(floating):
            if taking or now_ns - self._suspended_since_ns[name] >= OWN_ADDRESS_GRACE_NS:
                raise KernelError(
                    f"{floating.interface} has no IPv{floating.address.version} address of its own, so "
                    f"{floating.address} has no route to any client. Check its network settings, or its DHCP server"
                )
            return
        self._addresses.refresh(floating, now_ns, until_ns)
        if self._suspended_since_ns.pop(name, None) is not None:
            self._restored_names.append(name)

    def _suspend_unroutable_addresses(self) -> None:
        """Remove the held addresses from interfaces that have lost their last own address. This must happen at once, since
        NetworkManager examines an interface as soon as it has cleared it."""
        for name in self._until_ns.keys() - self._suspended_since_ns.keys():
            floating = self._floating_by_name[name]
            if self._lacks_own_address(floating):
                self._suspended_since_ns[name] = self._clock.now_ns()
                self._addresses.remove(floating)

    def _lacks_own_address(self, floating: FloatingAddress) -> bool:
        return self._addresses.lacks_own_address(floating, self._list_floating_ips())

    def _list_floating_ips(self) -> list[IPAddress]:
        return [floating.address for floating in self._floating_by_name.values()]

    def _reset_connections(self, floating: FloatingAddress, until_ns: int) -> None:
        """Reset the TCP connections to the address, as long as its lease and a small budget of CPU time last. After the
        lease a reset would not get out; and if the node gets its lease back, its connections continue."""
        connections = self._connections.find(floating.address)
        cpu_deadline_ns = time.thread_time_ns() + RESET_BUDGET_NS
        for connection in connections:
            if self._clock.now_ns() >= until_ns or time.thread_time_ns() >= cpu_deadline_ns:
                break
            self._connections.reset(connection)

    def _check_for_conflict(self, floating: FloatingAddress, now_ns: int) -> None:
        """Ask by ARP whether another machine has an address that is held here, and schedule the next check. This machine
        does not receive its own query; an answer from another of its interfaces is recognised by its MAC."""
        self._conflict_check_ns[floating.name] = now_ns + CONFLICT_CHECK_NS
        self._query_neighbours(floating.interface, floating.address)

    def _update_nat_rules(self) -> None:
        """Have the gate add its NAT rules if another program has begun to translate addresses."""
        if self._gate is None:
            return
        try:
            self._gate.add_nat_rules_if_needed()
        except KernelError as error:
            self._gate_error = f"the gate has no rules for the ports of containers: {error}"
        else:
            self._gate_error = ""

    def _query_neighbours(self, interface: str, target: IPAddress) -> None:
        """Ask the network who has `target`, from this machine's own address; do nothing if it has none. Some access points
        mistake a query from 0.0.0.0 for a claim, and a query from a floating address would tell the neighbours that it is
        here."""
        source = self._addresses.choose_source_address(interface, target, self._list_floating_ips())
        if source is not None:
            self._neighbours.ask(interface, target, source)

    def _update_stale_filters(self) -> None:
        while self._stale_filters:
            with suppress(KernelError):  # the interface may have been removed
                self._update_filter(self._stale_filters.pop())

    def _update_filter(self, interface: str) -> None:
        """Set the interface's ARP filter to pass the addresses that are held or probed there, and the gateway's answer."""
        now_ns = self._clock.now_ns()
        self._probed_ns = {
            name: probed_ns for name, probed_ns in self._probed_ns.items() if now_ns - probed_ns < PROBE_VALID_NS
        }
        names = {name for name in (*self._until_ns, *self._probed_ns) if self._floating_by_name[name].interface == interface}
        addresses = [self._floating_by_name[name].address for name in names]
        if self._gateway_query is not None and self._gateway_query.interface == interface:
            addresses.append(self._gateway_query.gateway)
        self._neighbours.listen(interface, addresses)

    def _interpret_neighbour_message(self, message: NeighbourMessage) -> list[GatewayAnswered | ForeignClaim]:
        """Return what a neighbour's message means: the awaited answer of the gateway, a foreign claim to a held or probed
        address, or nothing."""
        query = self._gateway_query
        if message.answer and query and (message.interface, message.address) == (query.interface, query.gateway):
            self._gateway_query = None
            return [GatewayAnswered(query.number)]
        now_ns = self._clock.now_ns()
        claimed_names = [
            name
            for name, floating in self._floating_by_name.items()
            if (floating.interface, floating.address) == (message.interface, message.address)
            and (name in self._until_ns or now_ns - self._probed_ns.get(name, -PROBE_VALID_NS) < PROBE_VALID_NS)
        ]
        return [ForeignClaim(name, message.mac) for name in claimed_names]

    def _drop_own_claims(self, observations: list[GatewayAnswered | ForeignClaim]) -> list[GatewayAnswered | ForeignClaim]:
        """Return the observations without the claims that come from this machine's own interfaces.

        A second interface in the same network receives their frames, and some access points send frames back. The kernel is
        asked for the interfaces at most once per call, and only if there is a claim.
        """
        if not any(isinstance(observation, ForeignClaim) for observation in observations):
            return observations
        own_macs = self._addresses.own_macs()
        return [
            observation
            for observation in observations
            if isinstance(observation, GatewayAnswered) or observation.mac not in own_macs
        ]
