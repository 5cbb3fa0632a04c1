"""What the companion does for the reverse proxy: it tells each HAProxy whether the services of this node want requests, and
the HAProxy of this node where the other nodes are. It tells the agent which sites are down."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from ipaddress import ip_address, ip_network
from pathlib import Path

from picluster.agent.companion.agent_client import CACHE_S, AgentClient
from picluster.agent.companion.workers import CompanionPart, Worker
from picluster.agent.configuration import Mode, NodeSettings
from picluster.agent.requests import RestartService, SitesDown
from picluster.core.model.inventory import Inventory, IPAddress
from picluster.core.portable.atomic import write_atomically
from picluster.core.unit_steps import FIREWALL_REQUEST
from picluster.errors import ControlError
from picluster.monitoring.web.page_access import is_served_at
from picluster.runtime.rules.rule_file import NODE_ADDRESSES
from picluster.services.firewall.node_addresses import NodeAddresses
from picluster.services.health.called_ports import add_called_ports
from picluster.services.old_addresses.section import get_old_addresses
from picluster.services.worker import check_called_ports
from picluster.sites.backends import agent_port, host_name, list_site_calls
from picluster.sites.haproxy import NAMES_PORT
from picluster.sites.missed_access_rules import PROXY_GUARD, AccessGuard, AccessRuleWatch, list_access_guards
from picluster.sites.node_dns import answer_dns_query
from picluster.sites.outages import SiteOutages
from picluster.sites.readiness import LEAVING, READY, choose_agent_check_reply
from picluster.sites.settings import Sites

STEADY_S = 60.0
BACKENDS_S = 5.0
DOWN_BACKENDS_S = 2.0
FOLLOW_S = 15.0
LOCALHOST = ip_address("127.0.0.1")
LOOPBACK = ip_network("127.0.0.0/8")


def list_threads(place: NodeSettings, agent: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's thread that answers HAProxy, if the cluster has sites and is not in loopback mode."""
    if _may_restrict_ports(place.inventory) and place.mode is not Mode.LOOPBACK:
        yield CompanionPart("node addresses", partial(list_node_addresses, place.node.name, place.run_dir, agent))
    if (sites := place.inventory.setting(Sites)) is not None and place.mode is not Mode.LOOPBACK:
        yield CompanionPart("sites", partial(answer_haproxy, place, agent))
        if called_services := add_called_ports(place.inventory, list_site_calls(place.inventory, sites, place.node)):
            yield CompanionPart("site ports", partial(check_called_ports, called_services, agent))
        reverse_proxies = (service for service in place.inventory.services if service.answers_at)
        if any(place.node in place.inventory.candidates(reverse_proxy) for reverse_proxy in reverse_proxies):
            yield CompanionPart("backends", partial(report_down_sites, place, sites, agent))
    for guard in list_access_guards(place.inventory, place.node) if place.mode is not Mode.LOOPBACK else ():
        name = "guards" if guard == PROXY_GUARD else "vpn guard"
        yield CompanionPart(name, partial(confirm_access_rules, place.node.name, agent, guard))


def _may_restrict_ports(inventory: Inventory) -> bool:
    """Any site counts: when it gets an access rule, its port closes to all nodes that are not listed yet."""
    is_limited = any(ports.senders is not None for ports in get_old_addresses(inventory).ports)
    return is_limited or inventory.setting(Sites) is not None


def list_node_addresses(node: str, run_dir: Path, agent: AgentClient, file: Path = Path(NODE_ADDRESSES)) -> None:
    """Keep the file current by which restricted ports admit the other nodes, and have the rules loaded when it changes."""
    written = file.read_text(encoding="ascii", errors="ignore") if file.exists() else None
    addresses = NodeAddresses(time.monotonic(), (written or "").split())
    while not agent.ended:
        with suppress(ControlError):
            snapshot = agent.get_snapshot()
            text = addresses.observe(time.monotonic(), snapshot, node)
            # An agent that has just started has heard nobody yet.
            if text != written and (written is not None or snapshot.quorum.is_held):
                write_atomically(file, text.encode())
                (run_dir / FIREWALL_REQUEST).touch()
                written = text
        agent.rest(CACHE_S)
        if written is not None:  # until then the other nodes are refused, so the first list must precede the first app
            agent.await_start_queue(FOLLOW_S)
            agent.wait(FOLLOW_S)


def report_down_sites(place: NodeSettings, sites: Sites, agent: AgentClient) -> None:
    """Tell the agent which sites are down, while this node holds their address."""
    from picluster.sites.system.backend_probes import probe_backends  # noqa: PLC0415  only clusters with sites need it

    outages = SiteOutages(place.node.name, sites)
    reported: str | None = None
    while not agent.ended:
        pause_s = FOLLOW_S
        with suppress(ControlError):
            if outages.follow_holder(agent.get_snapshot()):
                answers = probe_backends(place.inventory, sites)
                outages.observe(time.monotonic(), agent.get_snapshot(), answers)
                pause_s = BACKENDS_S if outages.is_steady else DOWN_BACKENDS_S
            # A successor's agent knows them in advance, so that a takeover does not look like a recovery.
            if (down := "\n".join(sorted(outages.down))) or down != reported:
                agent.ask(SitesDown(down))
                reported = down
        agent.rest(CACHE_S)
        agent.wait(pause_s - CACHE_S)


def confirm_access_rules(node: str, agent: AgentClient, guard: AccessGuard = PROXY_GUARD) -> None:
    """Let the service start when its access rules are current, and stop it if the node turns out to have old ones."""
    file = Path(guard.confirmation)
    watch = AccessRuleWatch(node, guard)
    has_to_stop = False
    while not agent.ended:
        was_confirmed = file.exists()
        is_steady = False
        with suppress(ControlError):
            snapshot = agent.get_snapshot()
            is_confirmed = watch.decide(time.monotonic(), snapshot, is_confirmed=was_confirmed)
            is_steady = is_confirmed and snapshot.quorum.is_held and not watch.has_been_away
            if is_confirmed and not was_confirmed:
                file.touch()
            elif was_confirmed and not is_confirmed:
                file.unlink(missing_ok=True)
            has_to_stop = (has_to_stop or was_confirmed) and not is_confirmed
            if has_to_stop:  # the agent refuses that in maintenance
                agent.ask(RestartService(guard.service, "it has missed an update of its access rules"))
                has_to_stop = False
        agent.wait(STEADY_S if is_steady else CACHE_S)  # the loss of the majority is an event


def answer_haproxy(place: NodeSettings, agent: AgentClient) -> None:
    """Answer HAProxy's agent checks and its DNS queries for nodes, until the companion ends."""
    from picluster.core.system.network.http_server import listen  # noqa: PLC0415  only clusters with sites need it
    from picluster.sites.system.haproxy_responder import is_leaving, open_dns_socket, serve  # noqa: PLC0415  only clusters with sites need it

    node_name = place.node.name

    def answer_check(service: str) -> str:
        """Return the reply that tells HAProxy whether this service wants requests on this node."""
        if is_leaving(service):
            return LEAVING
        try:
            return choose_agent_check_reply(agent.get_snapshot(), node_name, service)
        except ControlError:
            return READY  # the agent restarts, and the service goes on

    subnet = place.inventory.subnet
    serve(
        listen(agent_port(place.node)),
        answer_check,
        open_dns_socket(NAMES_PORT),
        partial(answer_dns_query, address_of=partial(resolve_node_name, agent, place.inventory, node_name)),
        agent.rest,
        partial(is_served_at, networks=(subnet, LOOPBACK) if subnet else ()),
    )


def resolve_node_name(agent: AgentClient, inventory: Inventory, local_node: str, name: str) -> IPAddress | None:
    """Return the present address of the node that HAProxy knows by this name, or None if it is unknown.

    `local_node` is this node's name, which resolves to its address of the inventory if it has that, and else to
    the loopback address. For the others the agent is asked, and its
    silence gives None.
    """
    if name == host_name(local_node):
        written = next((node.address for node in inventory.nodes if node.name == local_node), None)
        return written if written and _is_own_address(written) else LOCALHOST
    try:
        nodes = agent.get_snapshot().nodes
    except ControlError:
        return None
    endpoint = next((node.endpoint for node in nodes if host_name(node.name) == name and node.endpoint), "")
    heard = endpoint.rpartition(":")[0].strip("[]")
    address = next((inventory.locate(node, heard) for node in inventory.nodes if host_name(node.name) == name), "")
    return ip_address(address) if address else None


def _is_own_address(address: IPAddress) -> bool:
    from picluster.core.system.network.own_addresses import list_own_interfaces  # noqa: PLC0415  only sites need it

    with suppress(OSError):
        return any(address in interface.addresses for interface in list_own_interfaces((), ()))
    return False


PART = Worker(list_threads)
