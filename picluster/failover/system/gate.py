"""The gate: a copy of each lease in the kernel, which ends the lease even if this process never runs again.

nftables drops all packets to and from a floating address outside its lease:

    table inet picluster {
        set web { type time; flags interval, timeout; elements = { 0 - <the lease's end> timeout 142ms } }
        set web.2 { … }
        chain incoming { type filter hook prerouting priority -500;
            ip daddr 10.0.0.5 fib daddr type local meta time != @web meta time != @web.2 drop }
        chain outgoing { type filter hook output priority -500;
            ip saddr 10.0.0.5 meta time != @web meta time != @web.2 drop }
    }
    table arp picluster {
        chain outgoing { type filter hook output priority -500;
            arp saddr ip 10.0.0.5 meta time != @web meta time != @web.2 drop }
    }

Why these hooks
- *They see every interface.* Linux answers ARP for any of its addresses on any interface (arp_ignore = 0), so a Pi with
  cable and Wi-Fi in one network would continue to answer on the one that a rule for `eth0` does not cover. Protocol hooks
  also survive when an interface is replaced by another of the same name; device hooks do not.
- *ARP is filtered on its way out.* Dropping incoming ARP for the address would also drop the next holder's announcement, and
  so this machine's route to it. Outgoing ARP includes answers, and the kernel's own queries, whose sender field would direct
  the neighbours' traffic here. Neighbour advertisements (IPv6) have the address as their source.
- *prerouting* sees the address before it is translated, and `fib daddr type local` excludes packets that this machine only
  routes to the present holder. Translated packets have their own rules (`nat_rules`).
- *output* also drops answers that a service sends too late.

The lease is enforced twice. The set's element is the lease as an interval of time, and it has a timeout:
- The interval is absolute, by the wall clock (`meta time`, nanoseconds). If the process is frozen between reading the clocks
  and calling the kernel, for however long, nothing is open when it continues. But a clock that is set back would extend
  the interval.
- The timeout is relative, by the kernel's tick, so setting the clock does not change it. But if the process is frozen just
  before the call, the timeout starts too late.
So the gate is open too long only if the process is frozen within those microseconds *and* the clock is set back meanwhile.
If the clock is set forward, as once after the boot of a Pi without a battery, the gate is closed until the next renewal.

Both end early, never late. The interval ends with the lease. The kernel rounds the timeout down to ticks, counted from the
previous tick; two more ticks are subtracted in case a tick is late, but never more than a quarter, so that a lease of a few
ticks is still useful. Kernels before October 2024 treat a timeout of less than a tick as none (nf_msecs_to_jiffies64), so
then the gate is not opened.

A renewal empties one of the address's two sets and fills it again, in one datagram of 360 bytes; the next renewal uses the
other set. Linux 6.1 to 6.12 replace an interval in steps that a packet can see: a lookup may find an element that is not
valid yet, or no longer (net/netfilter/nft_set_rbtree.c). Meanwhile the other set has the previous lease. All of this needs
Linux 5.4; the kernels of Raspberry Pi OS support it, down to the Pi Zero's.

Another program may flush the ruleset (`nft flush ruleset` is the first line of many firewall files), or only our table. From
Linux 6.9, the tables belong to our socket, so they stay. Before it, an address is unguarded until we have restored them.

The kernel numbers the generations of its ruleset, and a transaction may name the one that it expects. So every renewal names
the generation after our last transaction, at no cost. If another program has changed anything, the kernel refuses it, and
then we compare our rules with the original ones. If they differ, they are created again, and all valid leases are opened in
the same transaction.
"""

from __future__ import annotations

import errno
import ipaddress
import itertools
import struct
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Self

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import FloatingAddress
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    NETLINK_NETFILTER,
    NFPROTO_ARP,
    NFPROTO_INET,
    TRIAL_TABLE,
    delete_table,
    dump_table_rules,
    encode_batch,
    encode_trial_batch,
    fill_set,
    find_owner_flags,
    is_rule,
    new_chain,
    new_set,
    new_table,
    read_generation,
    replace_table,
)
from picluster.errors import KernelError
from picluster.failover.system.gate_rules import (
    FAMILIES,
    TABLE,
    TIME,
    Renewal,
    build_address_rules,
    families_of,
    join_renewals,
    match_outside_lease,
    prepare_renewal,
    set_names_of,
)
from picluster.failover.system.nat_rules import build_nat_rules, is_tracking_connections

PRIORITY = -500
"""The chains run before connection tracking (-200), address translation (-100) and the user's filters (0)."""
NF_INET_PRE_ROUTING = 0
NF_INET_LOCAL_OUT = 3
NF_ARP_OUT = 1
CLOCK_MONOTONIC_COARSE = 6
"""The clock's id in linux/time.h; Python does not define it."""
LAST_MOMENT = (1 << 63) - 1
"""The latest time of the wall clock in nanoseconds, in the year 2262."""
TRIAL_ADDRESSES = tuple(
    FloatingAddress(f"trial{version}", ipaddress.ip_address(address), "", ())
    for version, address in ((4, "192.0.2.1"), (6, "2001:db8::1"))
)
"""Documentation addresses (RFC 5737, RFC 3849) that are covered once at the start, to test all parts of the kernel."""
NUMBER = struct.Struct(">I")
LAST_GENERATION = 0xFFFFFFFF
UNKNOWN_GENERATION = 0
"""The kernel never uses this number, and treats it as "any"."""
ATTEMPTS = 3
"""How often a renewal may find a changed ruleset before it is sent without the check."""


class Moment(NamedTuple):
    """A time on both clocks, in nanoseconds."""

    wall_ns: int
    boot_ns: int
    """CLOCK_BOOTTIME."""

    @classmethod
    def now(cls) -> Self:
        """Read both clocks. The wall clock comes first: if the process is frozen in between, the gate closes too early, not
        too late."""
        wall_ns = time.time_ns()
        return cls(wall_ns, time.clock_gettime_ns(time.CLOCK_BOOTTIME))


def tick_ns() -> int:
    """Return the length of the kernel's tick: the step of CLOCK_MONOTONIC_COARSE (4 ms with CONFIG_HZ=250)."""
    return round(time.clock_getres(CLOCK_MONOTONIC_COARSE) * 1e9)


@dataclass(slots=True)
class KnownGeneration:
    """The ruleset's generation after this process's last transaction.

    The gate of services counts its renewals here too. Each would otherwise look like another program's change, after which
    the rules of all addresses are compared.
    """

    number: int = UNKNOWN_GENERATION

    def count_transaction(self) -> None:
        """Advance the generation by one, if it is known. Call this only for a transaction that has changed something, since
        the kernel counts no other."""
        if self.number != UNKNOWN_GENERATION:
            self.number = self.number % LAST_GENERATION + 1


class Gate:
    """The nftables rules that block every covered address, except during the leases that `open` has opened."""

    def __init__(self, tick: int | None = None, known: KnownGeneration | None = None) -> None:
        """Connect to nftables, and test that the kernel supports the gate. Raises KernelError if it does not. The tables of
        a killed agent stay until `cover` replaces them: they block its addresses, which may still be configured.

        `tick` is the kernel's tick in nanoseconds, if the caller knows a better value.
        """
        self._tick_ns = tick_ns() if tick is None else tick
        self._renewals: dict[str, tuple[Renewal, Renewal]] = {}
        """The batches that fill each address's first and second set."""
        self._next_set: dict[str, int] = {}
        """The set to fill next: the one without the latest lease."""
        self._resets: dict[str, Renewal] = {}
        """The batches that fill an address's first set and empty the second, so that nothing of a longer lease remains."""
        self._closings: dict[str, Renewal] = {}
        """The batches that close the gate of each address."""
        self._covered: dict[str, FloatingAddress] = {}
        self._until_ns: dict[str, int] = {}
        """When the leases of open addresses end (CLOCK_BOOTTIME), by name."""
        self._wall_end_ns: dict[str, int] = {}
        """When the latest lease of each address ends, by the wall clock."""
        self._extended_ns: dict[str, int] = {}
        """The leases that `extend_together` has put into the kernel, until `open` is called with them."""
        self._generation = known or KnownGeneration()
        self._expected_rules: list[bytes] = []
        """Our rules as the kernel reported them after their creation."""
        self._has_nat_rules = False
        """Whether there are rules for address translation."""
        self._restored = False
        try:
            self._netlink = Netlink(NETLINK_NETFILTER)
        except OSError as error:
            raise KernelError(f"the kernel has no nftables ({error.strerror})") from error
        try:
            self._table_flags = find_owner_flags(self._netlink)
            deletions = (delete_table(family, TRIAL_TABLE) for family in FAMILIES)
            self._netlink.commit(
                encode_batch(*self._build_table_changes(TRIAL_ADDRESSES, Moment.now(), TRIAL_TABLE), *deletions)
            )
        except OSError as error:
            self._netlink.close()
            raise _explain_nftables_error(error) from error
        self._has_nat_rules = is_tracking_connections() and self._try_nat_rules() is None

    def cover(self, *addresses: FloatingAddress) -> None:
        """Block these addresses from now on, in one transaction; those that are covered already do not change. Raises
        KernelError; then the new ones do not count as covered."""
        new_addresses = [floating for floating in addresses if not self._is_covered(floating)]
        covered = self._covered | {floating.name: floating for floating in addresses}
        for floating in new_addresses:
            self._until_ns.pop(floating.name, None)
        if new_addresses:
            self._recreate_tables(covered.values())
        self._covered = covered
        for floating in new_addresses:
            first, second = set_names_of(floating)
            self._renewals[floating.name] = prepare_renewal(floating, first), prepare_renewal(floating, second)
            self._resets[floating.name] = prepare_renewal(floating, first, second)
            self._closings[floating.name] = prepare_renewal(floating, first, second, start=TIME.pack(LAST_MOMENT - 1))
            self._closings[floating.name].fill(TIME.pack(LAST_MOMENT), self._encode_tick_timeout())

    def uncover(self, floating: FloatingAddress) -> None:
        """Remove the rules for this address, so that any program may use it. Raises KernelError."""
        if self._covered.pop(floating.name, None) is not None:
            self._until_ns.pop(floating.name, None)
            del self._renewals[floating.name], self._resets[floating.name], self._closings[floating.name]
            del self._next_set[floating.name]
            self._recreate_tables(self._covered.values())

    def open(self, floating: FloatingAddress, now: Moment, until_ns: int) -> None:
        """Let the address's packets pass until its lease ends at `until_ns` (CLOCK_BOOTTIME), measured by the wall clock or
        by the kernel's tick, whichever is first. Raises KernelError. An address that is not covered yet is covered first.
        The new end replaces the recorded one, even if it is earlier.

        If another program has flushed the ruleset, it is created again in the same call, with all open leases.
        """
        name = floating.name
        if self._covered.get(name) is not floating:
            self.cover(floating)
        if self._extended_ns.pop(name, None) == until_ns == self._until_ns.get(name):
            return
        end_ns = now.wall_ns + until_ns - now.boot_ns
        # By either clock: the other set must not stay open longer than this lease.
        is_shorter = until_ns < self._until_ns.get(name, 0) or end_ns < self._wall_end_ns.get(name, 0)
        self._until_ns[name] = until_ns
        self._wall_end_ns[name] = end_ns
        set_index = 0 if is_shorter else self._next_set[name]
        renewal = self._resets[name] if is_shorter else self._renewals[name][set_index]
        renewal.fill(*self._encode_lease(now, until_ns))
        self._commit_renewal(renewal, now)
        self._next_set[name] = 1 - set_index

    def extend_together(self, now: Moment, leases: Mapping[str, int]) -> None:
        """Do the work of the next `open` of each of these addresses, by name, in one transaction. That is left to `open`
        for a lease that does not grow by both clocks. Raises KernelError."""
        wall_offset_ns = now.wall_ns - now.boot_ns
        longer = {
            name: until_ns
            for name, until_ns in leases.items()
            if until_ns > self._until_ns.get(name, until_ns) and until_ns + wall_offset_ns > self._wall_end_ns[name]
        }
        renewals = []
        for name, until_ns in longer.items():
            self._until_ns[name] = until_ns
            self._wall_end_ns[name] = until_ns + wall_offset_ns
            renewals.append(self._renewals[name][self._next_set[name]])
            renewals[-1].fill(*self._encode_lease(now, until_ns))
        if renewals:
            self._commit_renewal(join_renewals(renewals), now)
        self._extended_ns = longer
        for name in longer:
            self._next_set[name] = 1 - self._next_set[name]

    def shut(self, floating: FloatingAddress) -> None:
        """Block the address at once. This has no effect if it is blocked already or not covered. Raises KernelError.

        The set is filled with an interval in the far future: it has the usual form, and counts as a change even if nothing
        was open. An interval in the past could match while the kernel still has the end of a later lease beside it.
        """
        if floating.name in self._covered:
            self._until_ns.pop(floating.name, None)
            self._commit_renewal(self._closings[floating.name], None)

    def add_nat_rules_if_needed(self) -> None:
        """Add the rules for translated packets if another program has begun to translate addresses, as Docker does at its
        start. Raises KernelError; then the other rules stay, and the next call tries again."""
        if self._has_nat_rules or not is_tracking_connections():
            return
        if error := self._try_nat_rules():
            raise KernelError(f"nftables rejected them ({error.strerror}); they need the module nft_ct") from error
        self._has_nat_rules = True
        try:
            self._recreate_tables(self._covered.values())
        except KernelError:
            self._has_nat_rules = False
            raise

    def restore(self) -> None:
        """Create the rules again if another program has changed them. Raises KernelError."""
        try:
            if not self._covered or read_generation(self._netlink) == self._generation.number:
                return
        except OSError as error:
            raise _explain_nftables_error(error) from error
        if not self._are_rules_intact():
            self._generation.number = UNKNOWN_GENERATION  # if the next step fails, a renewal compares again
            self._recreate_tables(self._covered.values())
            self._restored = True

    def take_restored_flag(self) -> bool:
        """Return whether the rules had to be created again since the last call, because another program had changed them."""
        restored = self._restored
        self._restored = False
        return restored

    def close(self) -> None:
        """Delete the gate's nftables tables, and no others, and close the netlink socket."""
        for family in FAMILIES:
            try:
                self._netlink.commit(encode_batch(delete_table(family, TABLE)))
            except FileNotFoundError:
                continue
            except OSError as error:
                raise _explain_nftables_error(error) from error
        self._netlink.close()

    def _commit_renewal(self, renewal: Renewal, now: Moment | None) -> None:
        """Send a renewal's batch to the kernel. If another program has changed the gate's rules, create them again first.
        Raises KernelError."""
        for attempt in range(1, ATTEMPTS + 1):
            if self._generation.number == UNKNOWN_GENERATION and not self._are_rules_intact():
                self._recreate_tables(self._covered.values(), now)
                self._restored = True
            expected = self._generation.number if attempt < ATTEMPTS else UNKNOWN_GENERATION
            NUMBER.pack_into(renewal.batch, renewal.generation, expected)
            try:
                self._netlink.commit(renewal.batch)
            except OSError as error:
                self._generation.number = UNKNOWN_GENERATION
                if error.errno not in (errno.ERESTART, errno.ENOENT) or attempt == ATTEMPTS:
                    raise _explain_nftables_error(error) from error
            else:
                self._generation.number = expected
                self._generation.count_transaction()
                return

    def _are_rules_intact(self) -> bool:
        """Return whether the gate's rules in the kernel are unchanged; False if they were never read. The generation is read
        and stored first, so that the renewal detects later changes."""
        try:
            self._generation.number = read_generation(self._netlink)
            return dump_table_rules(self._netlink, FAMILIES, TABLE) == self._expected_rules != []
        except OSError as error:
            raise _explain_nftables_error(error) from error

    def _encode_lease(self, now: Moment, until_ns: int) -> tuple[bytes, bytes]:
        """Return the lease's end by the wall clock and its slightly shortened timeout in milliseconds, both encoded for
        nftables. Less than a tick counts as expired. `until_ns` is the lease's end by CLOCK_BOOTTIME."""
        remaining_ns = until_ns - now.boot_ns
        shortened_ms = (remaining_ns - min(2 * self._tick_ns, remaining_ns // 4)) // NS_PER_MS
        if shortened_ms * NS_PER_MS < self._tick_ns:
            return self._encode_expired_lease()
        return TIME.pack(now.wall_ns + remaining_ns), TIME.pack(shortened_ms)

    def _encode_expired_lease(self) -> tuple[bytes, bytes]:
        """Return the encoded end and timeout of a lease that ended in 1970, for a remaining time of less than a tick."""
        return TIME.pack(1), self._encode_tick_timeout()

    def _encode_tick_timeout(self) -> bytes:
        return TIME.pack(-(-self._tick_ns // NS_PER_MS))

    def _try_nat_rules(self) -> OSError | None:
        """Return the kernel's error if it does not support the gate's rules for tracked connections."""
        tables = [new_table(NFPROTO_INET, TRIAL_TABLE)]
        tables += [
            new_set(NFPROTO_INET, TRIAL_TABLE, name, set_id, TIME.size)
            for set_id, name in enumerate(set_names_of(TRIAL_ADDRESSES[0]), start=1)
        ]
        try:
            self._netlink.commit(
                encode_trial_batch(
                    *tables,
                    *build_nat_rules(TRIAL_TABLE, [(TRIAL_ADDRESSES[0], match_outside_lease(TRIAL_ADDRESSES[0], 1))]),
                )
            )
        except OSError as error:
            return error
        return None

    def _is_covered(self, floating: FloatingAddress) -> bool:
        """Return whether the gate already has rules for this name with the same IP address and interface."""
        covered = self._covered.get(floating.name)
        address_and_interface = floating.address, floating.interface
        return covered is not None and (covered.address, covered.interface) == address_and_interface

    def _build_table_changes(self, addresses: Collection[FloatingAddress], now: Moment, table: str = TABLE) -> list[bytes]:
        """Return the nftables changes that create the gate's tables anew, including the open leases."""
        changes = [change for family in FAMILIES for change in replace_table(family, table, self._table_flags)]
        changes.append(new_chain(NFPROTO_INET, table, "incoming", NF_INET_PRE_ROUTING, PRIORITY))
        changes.append(new_chain(NFPROTO_INET, table, "outgoing", NF_INET_LOCAL_OUT, PRIORITY))
        changes.append(new_chain(NFPROTO_ARP, table, "outgoing", NF_ARP_OUT, PRIORITY))
        addresses_with_ids = list(zip(addresses, itertools.count(1, 2), strict=False))
        for floating, set_id in addresses_with_ids:
            for family in families_of(floating):
                changes += [
                    new_set(family, table, name, set_id + offset, TIME.size)
                    for offset, name in enumerate(set_names_of(floating))
                ]
            changes += build_address_rules(floating, set_id, table)
            until_ns = self._until_ns.get(floating.name, 0)
            if until_ns > now.boot_ns:
                interval = self._encode_lease(now, until_ns)
                changes += [fill_set(family, table, floating.name, *interval) for family in families_of(floating)]
        if self._has_nat_rules:
            changes += build_nat_rules(
                table, [(floating, match_outside_lease(floating, set_id)) for floating, set_id in addresses_with_ids]
            )
        return changes

    def _recreate_tables(self, addresses: Collection[FloatingAddress], now: Moment | None = None) -> None:
        """Replace the gate's tables in the kernel in one transaction, keeping the open leases. Raises KernelError."""
        changes = self._build_table_changes(addresses, Moment.now() if now is None else now)
        try:
            self._netlink.commit(encode_batch(*changes))
            self._next_set = {floating.name: 1 for floating in addresses}
            self._remember_rules(sum(map(is_rule, changes)))
        except OSError as error:
            raise _explain_nftables_error(error) from error

    def _remember_rules(self, rule_count: int) -> None:
        """Read the gate's rules from the kernel for later comparison. Discard them if their number shows that another
        program has changed them already. `rule_count` is how many were just created. The ruleset's generation is recorded
        with them, or as unknown if they are discarded."""
        self._generation.number = read_generation(self._netlink)
        self._expected_rules = dump_table_rules(self._netlink, FAMILIES, TABLE)
        if len(self._expected_rules) != len(FAMILIES) + rule_count:
            self._generation.number = UNKNOWN_GENERATION
            self._expected_rules = []


def _explain_nftables_error(error: OSError) -> KernelError:
    if error.errno == errno.EPERM:
        return KernelError("no permission to use nftables: needs CAP_NET_ADMIN")
    if error.errno in (errno.ENOENT, errno.EOPNOTSUPP, errno.EPROTONOSUPPORT, errno.EAFNOSUPPORT):
        return KernelError(
            f"nftables support is incomplete ({error.strerror}): needs the modules nf_tables, with INET and ARP, "
            f"and nft_fib_inet"
        )
    return KernelError(f"nftables rejected the gate: {error.strerror}")
