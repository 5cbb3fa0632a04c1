"""Checks what this machine's kernel supports, and what depends on it, for `picluster agent --check`.

Each check tries the feature itself, without lasting changes, instead of reading a version number or the kernel's
configuration. For nftables it sends a transaction without an end, which the kernel checks completely and then discards, like
`nft --check`. (Modules that the kernel loads for it stay loaded.)
"""

from __future__ import annotations

import socket
import struct
import time
from collections.abc import Iterator
from contextlib import suppress

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import AUTO, FloatingAddress
from picluster.core.model.timing import Timing
from picluster.core.system.network.links import Links
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    DROP,
    NETLINK_NETFILTER,
    NFPROTO_ARP,
    NFPROTO_INET,
    NFT_META_TIME_NS,
    convert_to_network_order,
    encode_trial_batch,
    fill_set,
    load_meta,
    load_route_type,
    match_equal,
    match_not_in_set,
    new_chain,
    new_rule,
    new_set,
    new_table,
    read_generation,
)
from picluster.core.system.privileges import CAPABILITIES, missing_capabilities
from picluster.errors import KernelError
from picluster.failover.system.gate import (
    NF_ARP_OUT,
    NF_INET_LOCAL_OUT,
    NF_INET_PRE_ROUTING,
    PRIORITY,
    tick_ns,
)
from picluster.failover.system.gate_rules import RTN_LOCAL, TIME
from picluster.failover.system.tcp_reset import Connections
from picluster.failover.tuning.gate_time import gate_holds_ms

TABLE = "picluster-check"
SOCK_DIAG = ("sock_diag", "TCP clients waiting for a response are disconnected when an address moves")
AS_ROOT = "run it as root, or give it CAP_NET_ADMIN and CAP_NET_RAW"


@frozen_dataclass
class Finding:
    """One feature of the kernel, and what depends on it."""

    part: str
    """The name of the feature."""
    covers: str
    """The behaviour that depends on the feature."""
    why_not: str = ""
    """The reason why the feature does not work; empty if it is supported."""
    fix: str = ""
    """Advice on how to get the feature."""
    note: str = ""
    """What differs on this kernel, without harm."""

    @property
    def line(self) -> str:
        """The finding as one line for users, with a mark for its outcome, and advice if the feature is missing."""
        if self.note:
            return f"· {self.part}: {self.note}"
        if not self.why_not:
            return f"✓ {self.part}: {self.covers}"
        return f"✗ {self.part}: {self.why_not}. {self.fix}. Needed so that {self.covers}"


def examine_kernel() -> Iterator[Finding]:
    """Yield a finding for each kernel feature that the agent needs, whatever its cluster is."""
    yield _examine_clock()
    yield _examine_capabilities()
    yield _examine_netlink()
    yield _examine_raw_sockets()
    yield from examine_gate()
    yield _examine_tcp_reset()


def examine_interface(floating: FloatingAddress, problem: str) -> Finding:
    """Return the finding on whether the address can be held on its chosen interface. `problem` is the reason why not; empty
    if it can."""
    part = f"interface for {floating.name}" if floating.interface == AUTO else f"interface {floating.interface}"
    fix = "Plug in its cable, check its network settings, or correct `interface` in the inventory"
    return Finding(part, f"{floating.name} ({floating.address}) can be held here", problem, fix)


def examine_timing(timing: Timing, tick: int | None = None) -> Finding:
    """Return the finding on whether the kernel's tick is fine enough for the lease. `tick` overrides the tick's length in
    nanoseconds."""
    tick = tick_ns() if tick is None else tick
    holds_ms = gate_holds_ms(timing, tick)
    repeated_after_ms = timing.renewal_ms + timing.retry_ms
    part = f"tick of {tick / NS_PER_MS:g} ms, lease of {timing.lease_ms} ms"
    why_not = f"the address may be blocked {holds_ms} ms after a renewal, before the retry at {repeated_after_ms} ms"
    covers = f"the address stays up for at least {holds_ms} ms after the last renewal, even if one is lost"
    fix = "This is safe, but a lost renewal may cause an outage of a few milliseconds: use a longer lease"
    return Finding(part, covers, why_not if holds_ms < repeated_after_ms else "", fix)


def _examine_clock() -> Finding:
    covers = "a lease expires while the machine sleeps, and setting the clock does not extend it"
    try:
        time.clock_gettime_ns(time.CLOCK_BOOTTIME)
    except (AttributeError, OSError) as error:
        return Finding("CLOCK_BOOTTIME", covers, f"cannot be read ({error})", "It needs Linux")
    return Finding("CLOCK_BOOTTIME", covers)


def _examine_capabilities() -> Finding:
    part = " and ".join(CAPABILITIES)
    covers = "the agent has the permissions it needs"
    try:
        missing = missing_capabilities()
    except (OSError, ValueError):
        return Finding(part, covers, "/proc does not show them", "It needs Linux with /proc mounted")
    return Finding(part, covers, f"{' and '.join(missing)} missing" if missing else "", f"To fix it, {AS_ROOT}")


def _examine_netlink() -> Finding:
    """Return the finding on whether this machine's addresses can be listed through netlink."""
    covers = "addresses are added and removed, and removals by other programs are detected"
    try:
        with Links() as links:
            links.addresses()
    except (AttributeError, OSError) as error:
        return Finding("netlink", covers, str(error), "It needs Linux, and a unit that allows AF_NETLINK")
    return Finding("netlink", covers)


def _examine_raw_sockets() -> Finding:
    covers = "neighbours learn where an address has moved, and other machines that use it are detected"
    try:
        socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0).close()
    except PermissionError:
        return Finding("raw sockets", covers, "needs CAP_NET_RAW", f"To fix it, {AS_ROOT}")
    except (AttributeError, OSError) as error:
        return Finding(
            "raw sockets", covers, str(error), "It needs Linux with CONFIG_PACKET, and a unit that allows AF_PACKET"
        )
    return Finding("raw sockets", covers)


def examine_gate() -> Iterator[Finding]:
    """Yield a finding for each part of nftables that the gate needs, since a kernel may lack any of them."""
    inet = new_table(NFPROTO_INET, TABLE)
    arp = new_table(NFPROTO_ARP, TABLE)
    lease = new_set(NFPROTO_INET, TABLE, "lease", 1, TIME.size)
    incoming = new_chain(NFPROTO_INET, TABLE, "incoming", NF_INET_PRE_ROUTING, PRIORITY)
    outgoing = new_chain(NFPROTO_INET, TABLE, "outgoing", NF_INET_LOCAL_OUT, PRIORITY)
    arp_outgoing = new_chain(NFPROTO_ARP, TABLE, "outgoing", NF_ARP_OUT, PRIORITY)
    open_lease = fill_set(NFPROTO_INET, TABLE, "lease", TIME.pack(2), TIME.pack(1))
    local_rule = new_rule(
        NFPROTO_INET, TABLE, "incoming", load_route_type(), match_equal(struct.pack("=I", RTN_LOCAL)), DROP
    )
    outside_lease = load_meta(NFT_META_TIME_NS) + convert_to_network_order(TIME.size) + match_not_in_set("lease", 1)
    yield _examine_nftables_part(
        "nftables for IPv4 and IPv6", "the kernel stops answering when the agent stops", inet, incoming, outgoing
    )
    yield _examine_nftables_part("nftables for ARP", "the kernel also stops answering ARP", arp, arp_outgoing)
    yield _examine_nftables_part(
        "sets with timeouts", "the kernel's timer blocks the address when the lease ends", inet, lease, open_lease
    )
    yield _examine_nftables_part(
        "time-based rules",
        "the wall clock ends the lease if the agent freezes during a renewal",
        inet,
        lease,
        outgoing,
        new_rule(NFPROTO_INET, TABLE, "outgoing", outside_lease, DROP),
    )
    yield _examine_nftables_part(
        "route lookups in rules (nft_fib)",
        "packets that are only routed through this machine are not dropped",
        inet,
        incoming,
        local_rule,
    )
    yield _examine_ruleset_generation()


def _examine_nftables_part(part: str, covers: str, *changes: bytes) -> Finding:
    """Return the finding on whether the kernel accepts these nftables changes, which are tried without being applied. `part`
    names the kernel's feature and `covers` says what it is for; both only label the finding."""
    try:
        with Netlink(NETLINK_NETFILTER) as netlink:
            netlink.commit(encode_trial_batch(*changes))
    except PermissionError:
        return Finding(part, covers, "needs CAP_NET_ADMIN", f"To fix it, {AS_ROOT}")
    except (AttributeError, OSError) as error:
        return Finding(part, covers, f"the kernel rejected it ({error})", MODULES_ADVICE)
    return Finding(part, covers)


MODULES_ADVICE = (
    "It needs Linux 5.4 or newer with NF_TABLES, NF_TABLES_INET, NF_TABLES_ARP and NFT_FIB_INET; check with "
    "`modprobe -a nf_tables nft_fib_inet`"
)


def _examine_ruleset_generation() -> Finding:
    part = "numbered rulesets"
    covers = "a flushed ruleset is detected at the next renewal"
    try:
        with Netlink(NETLINK_NETFILTER) as netlink:
            read_generation(netlink)
    except PermissionError:
        return Finding(part, covers, "needs CAP_NET_ADMIN", f"To fix it, {AS_ROOT}")
    except (AttributeError, OSError) as error:
        return Finding(part, covers, f"the kernel rejected it ({error})", MODULES_ADVICE)
    return Finding(part, covers)


def _examine_tcp_reset() -> Finding:
    """Return the finding on whether TCP connections can be reset through sock_diag."""
    part, covers = SOCK_DIAG
    try:
        connections = Connections()
    except (AttributeError, KernelError) as error:
        return Finding(part, covers, str(error), "It needs Linux with CONFIG_INET_DIAG")
    try:
        why_not = connections.find_reset_problem()
    finally:
        connections.close()
    # The kernel looks up the connection before it checks the permission.
    with suppress(OSError, ValueError):
        if not why_not and "CAP_NET_ADMIN" in missing_capabilities():
            return Finding(part, covers, "needs CAP_NET_ADMIN", f"To fix it, {AS_ROOT}")
    return make_tcp_reset_finding(why_not)


def make_tcp_reset_finding(why_not: str) -> Finding:
    """Return the finding on resetting TCP connections. A reason in `why_not` gives only a harmless note, since Raspberry
    Pi's kernels lack the option (raspberrypi/linux, bcm2711_defconfig and bcm2712_defconfig)."""
    note = f"no CONFIG_INET_DIAG_DESTROY ({why_not}), as on Raspberry Pi OS. The next holder disconnects waiting TCP clients"
    return Finding(*SOCK_DIAG, note=note if why_not else "")
