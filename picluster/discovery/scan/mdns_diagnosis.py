"""Whether this machine receives mDNS; if not, the cause and its evidence.

Missing traffic alone gives no diagnosis. Evidence is:

- the port cannot be bound: another program uses it exclusively;
- a query cannot be sent: no route, no interface;
- a query does not come back to this machine, though Linux loops multicast back to local members of the group (man 7 ip,
  IP_MULTICAST_LOOP): a local firewall drops incoming mDNS, and so drops answers;
- a Pi answers ARP and accepts SSH, but no mDNS of it arrives: either it announces nothing, or the network does not forward
  multicast. If other machines are received, it is the Pi.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from picluster.core.model.local_network import Echo, MdnsReception
from picluster.discovery.scan.hosts import Host, is_pi

FIREWALLS = {
    "Linux": "check with `nft list ruleset` as root",
    "macOS": "allow Python in System Settings, Network, Firewall",
    "Windows": "make this a private network in Settings, and allow Python through the Windows firewall",
}
BEHIND_WSL = (
    "no Pi can be seen from here: WSL 2 has its own network behind Windows. Install picluster on Windows itself, or "
    "set networkingMode=mirrored under [wsl2] in %USERPROFILE%\\.wslconfig and run `wsl --shutdown`. "
    "See `picluster docs install`"
)


def is_hidden_by_wsl(hosts: Sequence[Host], is_behind_wsl: Callable[[], bool]) -> bool:
    """Return whether no Pi is seen because this machine is in the private network of WSL. If Pis are seen, as in a lab
    within WSL, nothing is hidden. `is_behind_wsl` checks for that network, and is called only if no Pi is seen."""
    return not any(is_pi(host) or host.agent or host.card for host in hosts) and is_behind_wsl()


def find_unannounced_pis(hosts: Sequence[Host]) -> tuple[str, ...]:
    """Return the addresses of Pis that are in the neighbour table, but were not found by mDNS."""
    return tuple(host.address for host in hosts if is_pi(host) and not host.announced)


def diagnose_mdns(
    interface_checks: Sequence[MdnsReception], hosts: Sequence[Host], ssh_addresses: Collection[str], system: str = "Linux"
) -> tuple[str, ...]:
    """Return a sentence for each cause why mDNS is not received. `ssh_addresses` are those that accept SSH connections.
    `system` names this machine's operating system, and selects the advice on firewalls and permissions."""
    return (
        *_describe_local_causes(interface_checks, system),
        *_describe_network_causes(interface_checks, hosts, ssh_addresses),
    )


def _describe_local_causes(interface_checks: Sequence[MdnsReception], system: str) -> Iterator[str]:
    """Yield a sentence for each cause on this machine why mDNS is not received: no interface, a port in use, a failed send
    or a firewall."""
    if not interface_checks:
        yield "cannot receive mDNS: no interface on this machine has a link and an IPv4 address"
    if any(check.echo is Echo.HELD for check in interface_checks):
        yield (
            "cannot receive mDNS: another program has exclusive use of UDP port 5353. "
            "Find it with `ss -lunp sport = 5353` as root; avahi does this with disallow-other-stacks=yes"
        )
    for check in interface_checks:
        if check.echo is Echo.UNSENT:
            yield f"cannot receive mDNS on {check.interface}: sending a query to 224.0.0.251 failed ({check.why})"
    if system == "macOS" and any(check.echo is Echo.UNSENT for check in interface_checks):
        yield "allow your terminal program in System Settings, Privacy & Security, Local Network"
    blocked_interfaces = [check.interface for check in interface_checks if check.echo is Echo.LOST]
    if blocked_interfaces:
        names = " and ".join(blocked_interfaces)
        yield (
            f"mDNS is blocked on this machine: a query sent on {names} was not looped back to this machine, "
            f"as multicast should be. A local firewall drops UDP port 5353: {FIREWALLS.get(system, FIREWALLS['Linux'])}"
        )


def _describe_network_causes(
    interface_checks: Sequence[MdnsReception], hosts: Sequence[Host], ssh_addresses: Collection[str]
) -> Iterator[str]:
    """Yield an explanation if Pis accept SSH but no mDNS of theirs arrives, although mDNS works on this machine. Only Pis in
    `ssh_addresses`, the addresses that accept SSH, count."""
    if any(check.echo is not Echo.HEARD for check in interface_checks):
        return  # the cause is on this machine
    silent_addresses = [address for address in find_unannounced_pis(hosts) if address in ssh_addresses]
    if not silent_addresses:
        return
    evidence = (
        f"{' and '.join(silent_addresses)} {'answers' if len(silent_addresses) == 1 else 'answer'} ARP with a Pi's MAC and"
    )
    evidence += f" {'accepts' if len(silent_addresses) == 1 else 'accept'} SSH, but no mDNS"
    if any(host.announced for host in hosts):
        yield f"{evidence} arrives from there, only from other machines: avahi-daemon is stopped, or Wi-Fi loses multicast"
    else:
        yield (
            f"mDNS seems blocked by the network: {evidence} arrives from any other machine. "
            "Check the access point or switch for client isolation, IGMP snooping or a multicast filter"
        )
