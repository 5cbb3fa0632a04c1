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

from picluster.core.model.local_network import Ear, Echo
from picluster.discovery.scan.hosts import Host, is_pi

FIREWALLS = {
    "Linux": "`nft list ruleset` as root shows it",
    "macOS": "allow Python in System Settings, Network, Firewall",
    "Windows": "make this a private network in Settings, and allow Python through the Windows firewall",
}
BEHIND_WSL = (
    "no Pi can be seen from here: WSL 2 has a network of its own, behind Windows. Install picluster in Windows itself, or "
    "write networkingMode=mirrored below [wsl2] in %USERPROFILE%\\.wslconfig, and run `wsl --shutdown`. "
    "See `picluster docs install`"
)


def is_hidden_by_wsl(hosts: Sequence[Host], is_behind_wsl: Callable[[], bool]) -> bool:
    """Whether the network around is that of WSL. Where Pis are seen it is not, as in a lab within WSL."""
    return not any(is_pi(host) or host.agent or host.card for host in hosts) and is_behind_wsl()


def silent_pis(hosts: Sequence[Host]) -> tuple[str, ...]:
    """Addresses of Pis that are in the neighbour table, but not found by mDNS."""
    return tuple(host.address for host in hosts if is_pi(host) and not host.announced)


def hindrances(
    ears: Sequence[Ear], hosts: Sequence[Host], open_doors: Collection[str], system: str = "Linux"
) -> tuple[str, ...]:
    """Why mDNS is not received, a sentence for each cause. `open_doors` are addresses that accept SSH connections."""
    return (*_of_this_machine(ears, system), *_of_the_network(ears, hosts, open_doors))


def _of_this_machine(ears: Sequence[Ear], system: str) -> Iterator[str]:
    if not ears:
        yield "no mDNS is received: no interface of this machine has a carrier and an IPv4 address"
    if any(ear.echo is Echo.HELD for ear in ears):
        yield (
            "no mDNS is received: another program uses UDP port 5353 exclusively, since binding it fails. "
            "`ss -lunp sport = 5353` as root names it; avahi does so with disallow-other-stacks=yes"
        )
    for ear in ears:
        if ear.echo is Echo.UNSENT:
            yield f"no mDNS is received on {ear.interface}: a query to 224.0.0.251 cannot be sent there ({ear.why})"
    if system == "macOS" and any(ear.echo is Echo.UNSENT for ear in ears):
        yield "allow your terminal program in System Settings, Privacy & Security, Local Network"
    lost = [ear.interface for ear in ears if ear.echo is Echo.LOST]
    if lost:
        yield (
            f"mDNS is blocked on this machine: a query sent on {' and '.join(lost)} was not looped back to this machine, "
            f"as multicast should be. A local firewall drops UDP port 5353: {FIREWALLS.get(system, FIREWALLS['Linux'])}"
        )


def _of_the_network(ears: Sequence[Ear], hosts: Sequence[Host], open_doors: Collection[str]) -> Iterator[str]:
    if any(ear.echo is not Echo.HEARD for ear in ears):
        return  # the cause is on this machine
    silent = [address for address in silent_pis(hosts) if address in open_doors]
    if not silent:
        return
    those = f"{' and '.join(silent)} {'answers' if len(silent) == 1 else 'answer'} ARP with a Pi's MAC and"
    those += f" {'accepts' if len(silent) == 1 else 'accept'} SSH, but no mDNS"
    if any(host.announced for host in hosts):
        yield f"{those} arrives from there, only from other machines: avahi-daemon is stopped, or Wi-Fi loses multicast"
    else:
        yield (
            f"mDNS seems blocked by the network: {those} arrives from any machine, while this machine receives its own. "
            "Check the access point or switch for client isolation, IGMP snooping or a multicast filter"
        )
