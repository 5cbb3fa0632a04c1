"""Drops a service's packets after its lease, even if the service cannot be stopped.

A board may hang and continue much later, for example after low voltage or a disk that did not answer. Then the service may
run before the executor has killed it, while another node runs it already. So after the lease the kernel drops everything
that the service sends, from any address:

    table inet picluster-services {
        set home { type time; flags interval, timeout; elements = { 0 - <the lease's end> timeout 3980ms } }
        chain outgoing { type filter hook output priority -500;
            socket cgroupv2 level 2 "picluster.slice/picluster-home.slice" meta time != @home drop }
    }

`picluster.failover.system.gate` describes the set's interval and timeout, and the table's owner. Packets from a container's
own network do not pass here; the address's gate drops those.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from functools import cache, cached_property
from pathlib import Path

from picluster.core.measures import NS_PER_MS
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    DROP,
    NETLINK_NETFILTER,
    NFPROTO_INET,
    NFT_META_TIME_NS,
    convert_to_network_order,
    delete_table,
    encode_batch,
    fill_set,
    find_owner_flags,
    flush_set,
    load_meta,
    load_socket_cgroup,
    match_equal,
    match_not_in_set,
    new_chain,
    new_rule,
    new_set,
    new_table,
    replace_table,
)
from picluster.errors import KernelError
from picluster.failover.system.gate import PRIORITY, KnownGeneration, Moment, tick_ns
from picluster.failover.system.gate_rules import END_MARK, TIME, TIMEOUT_MARK

TABLE = "picluster-services"
NF_INET_LOCAL_OUT = 3


class ServiceGate:
    """The nftables rules for those services of one node that must not run twice."""

    def __init__(self, generation: KnownGeneration | None = None) -> None:
        """Open the netlink socket. Raises KernelError if nftables is not available."""
        self._generation = generation or KnownGeneration()
        self._installed_groups: dict[str, tuple[int, int]] = {}
        """The control group of each service in the rules: id and level."""
        self._until_ns: dict[str, int] = {}
        self._has_failed = False
        self.has_worked = False
        """Whether the kernel has ever accepted the rules."""
        try:
            self._netlink = Netlink(NETLINK_NETFILTER)
        except OSError as error:
            raise KernelError(f"the kernel cannot silence services ({error.strerror})") from error

    def open(self, groups: Mapping[str, tuple[Path, int]], until_ns: Mapping[str, int]) -> None:
        """Let these services send packets until their `until_ns` (CLOCK_BOOTTIME); after that the kernel drops them.

        `groups` has each service's control group and the group's level. Raises KernelError if the kernel does not support
        such rules.
        """
        now = Moment.now()
        existing_groups = {}
        for name, (group_path, level) in groups.items():
            with suppress(FileNotFoundError):
                existing_groups[name] = (group_path.stat().st_ino, level)
        self._until_ns.update((name, until_ns[name]) for name in existing_groups)
        try:
            if self._has_failed or not existing_groups.items() <= self._installed_groups.items():
                self._installed_groups |= existing_groups
                self._netlink.commit(encode_batch(*self._build_table_messages(now)))
                self._has_failed = False
                self.has_worked = True
            elif existing_groups:
                try:
                    self._renew_leases(existing_groups, now)
                except FileNotFoundError:  # another program has flushed the ruleset
                    self._netlink.commit(encode_batch(*self._build_table_messages(now)))
        except OSError as error:
            self._has_failed = True
            raise KernelError(f"the kernel cannot silence services ({error.strerror})") from error

    def remove(self) -> None:
        """Delete the rules, when none of the services runs any more."""
        with suppress(OSError):
            self._netlink.commit(encode_batch(new_table(NFPROTO_INET, TABLE), delete_table(NFPROTO_INET, TABLE)))

    def close(self) -> None:
        """Close the netlink socket. The rules stay, so that a service that still runs is blocked after its lease."""
        self._netlink.close()

    @cached_property
    def _table_flags(self) -> int:
        return find_owner_flags(self._netlink)

    def _build_table_messages(self, now: Moment) -> Iterable[bytes]:
        """Yield the netlink messages that create the table anew, with a drop rule and the present lease of each service."""
        yield from replace_table(NFPROTO_INET, TABLE, self._table_flags)
        yield new_chain(NFPROTO_INET, TABLE, "outgoing", NF_INET_LOCAL_OUT, PRIORITY)
        for set_id, (name, (group_id, level)) in enumerate(self._installed_groups.items(), start=1):
            yield new_set(NFPROTO_INET, TABLE, name, set_id, TIME.size)
            match_group = load_socket_cgroup(level) + match_equal(group_id.to_bytes(8, "little"))
            match_expired = (
                load_meta(NFT_META_TIME_NS) + convert_to_network_order(TIME.size) + match_not_in_set(name, set_id)
            )
            yield new_rule(NFPROTO_INET, TABLE, "outgoing", match_group, match_expired, DROP)
        yield from self._build_lease_messages(self._installed_groups, now)

    def _renew_leases(self, names: Collection[str], now: Moment) -> None:
        """Replace the times until which the named services may send, in one nftables transaction."""
        openings = list(self._build_lease_messages(names, now))
        self._netlink.commit(encode_batch(*map(_prepare_flush, names), *openings))
        if openings:
            self._generation.count_transaction()

    def _build_lease_messages(self, names: Iterable[str], now: Moment) -> Iterable[bytes]:
        """Yield the netlink message that lets each named service send until its lease ends, unless that is about to end."""
        for name in names:
            remaining_ns = self._until_ns[name] - now.boot_ns
            timeout_ms = (remaining_ns - 2 * tick_ns()) // NS_PER_MS
            # Some kernels treat a timeout of less than a tick as none.
            if timeout_ms * NS_PER_MS >= tick_ns():
                head, middle, tail = _prepare_lease_message(name)
                yield head + TIME.pack(timeout_ms) + middle + TIME.pack(now.wall_ns + remaining_ns) + tail


@cache
def _prepare_flush(service: str) -> bytes:
    """Return the netlink message that empties the set of times at which the service may send."""
    return flush_set(NFPROTO_INET, TABLE, service)


@cache
def _prepare_lease_message(service: str) -> tuple[bytes, bytes, bytes]:
    """Return the netlink message that fills the service's set, as three pieces around the timeout and the lease's end."""
    head, rest = fill_set(NFPROTO_INET, TABLE, service, END_MARK, TIMEOUT_MARK).split(TIMEOUT_MARK)
    middle, tail = rest.split(END_MARK)
    return head, middle, tail
