"""The sections `[sites]` and `[certificates]`, and the services that follow from them."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator, Mapping
from dataclasses import replace

from picluster.core.local_names import LocalNames
from picluster.core.model.containers import Container
from picluster.core.model.inventory import Configuration, FloatingAddress, Inventory
from picluster.core.model.services import Check, CheckKind, RunMode, Service
from picluster.inventory.apps import services_named
from picluster.inventory.section import Section
from picluster.inventory.site_paths import split_site_key
from picluster.inventory.site_users import name_userlist_file
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.services.name_service.name_records import is_pihole
from picluster.sites import relay
from picluster.sites.access_keys import check_access_rules, read_path_and_access_rules
from picluster.sites.acme.section import build_certificates_service, read_domains
from picluster.sites.backends import agent_port, list_candidates_with_data, list_site_servers
from picluster.sites.dns_records import add_site_dns_records
from picluster.sites.haproxy import (
    CERTIFICATES,
    CONFIGURATION,
    DOWNLOADS_DIRECTORY,
    OVERVIEW,
    USERLISTS,
    render_haproxy_configuration,
    render_haproxy_drop_in,
)
from picluster.sites.local_names import choose_local_names
from picluster.sites.pihole_page import add_pihole_page_rules
from picluster.sites.settings import DROP_IN, HTTP_PORTS, REVERSE_PROXY, UNIT, Site, Sites
from picluster.sites.vpn.service import add_vpn_rules, find_vpn_service

EXAMPLE = "photos.home"
DNS_PORT = 53
HIGHEST_PORT = 65_535


def complete_inventory(root: Table, inventory: Inventory) -> Inventory:
    """Return the inventory with its sites, their services, and the network rules for Pi-hole's page and the VPN."""
    return add_vpn_rules(root, add_pihole_page_rules(_add_sites(root, inventory)))


def _add_sites(root: Table, inventory: Inventory) -> Inventory:
    """Read `[sites]` and `[certificates]`, and return the inventory with the sites and the services that they need.

    Those are the reverse proxy and, for public domains, `certificates`. Mistakes are recorded in `root`. Without a site, the
    inventory only gains its names in `.local`. It is returned unchanged if it has no address for the reverse proxy.
    """
    has_local_names = root.section("network").read_flag("local_names", default=True)
    sites_table, sections = root.domain_sections("sites", EXAMPLE, with_paths=True)
    sites_by_key = {
        key: read_path_and_access_rules(site, section)
        for key, section in sections.items()
        if (site := _read_site(key, section, inventory))
    }
    check_access_rules(sites_by_key, sections)
    http_names = (split_site_key(key)[0] for key, section in sections.items() if "listen" not in section)
    domains = read_domains(root, list(dict.fromkeys(http_names)))
    if not sections:
        if "address" in sites_table:
            sites_table.add(
                "address", "no sites are defined", f"Add a section [sites.{quote_value(EXAMPLE)}], or delete the line"
            )
        return _add_local_names(inventory, None) if has_local_names else inventory
    floating = _choose_proxy_address(sites_table, inventory)
    if floating is None:
        return inventory
    sites = Sites(floating.name, _read_bare_address(sites_by_key, sections, floating), public_domains=domains)
    if floating.address.version == 6 and any(
        service.container and service.container.door_ports for service in inventory.services
    ):
        sites_table.warn(
            "address", "with IPv6, the reverse proxy reaches only published ports", "Publish them in the Compose files"
        )
    _check_proxy_name_is_free(sites_table, inventory)
    _check_ports(sites_table, sections, sites, inventory, floating)
    inventory = replace(
        inventory, services=tuple(_attach_sites_to_service(service, sites, floating) for service in inventory.services)
    )
    inventory, names_known = add_site_dns_records(
        inventory, sites.names, floating.address, [domain.name for domain in domains]
    )
    sites = replace(sites, names_known=names_known)
    inventory = _add_local_names(inventory, sites) if has_local_names else inventory
    sites = _attach_local_names(sites, inventory.setting(LocalNames) or LocalNames())
    reverse_proxy = _build_reverse_proxy_service(inventory, sites, floating)
    added_services = (
        (build_certificates_service(root, inventory, floating.name, domains), reverse_proxy) if domains else (reverse_proxy,)
    )
    inventory = replace(inventory, settings=(*inventory.settings, sites), services=(*inventory.services, *added_services))
    return replace(inventory, configuration=_mark_proxy_address_drained(inventory.configuration, floating))


def _add_local_names(inventory: Inventory, sites: Sites | None) -> Inventory:
    return replace(inventory, settings=(*inventory.settings, choose_local_names(inventory, sites)))


def _attach_local_names(sites: Sites, setting: LocalNames) -> Sites:
    names = {local.site: local.name for local in setting.names}
    return replace(sites, sites=tuple(replace(site, local_name=names.get(site.name, "")) for site in sites.sites))


def _read_bare_address(
    sites: Mapping[str, Site], sections: Mapping[str, Table], reverse_proxy: FloatingAddress
) -> tuple[Site, ...]:
    """Return the sites, with the reverse proxy's address in the one that sets `bare_address`, and in its paths."""
    name = None
    for key, site in sites.items():
        section = sections[key]
        if not section.read_flag("bare_address", default=False):
            continue
        if site.path:
            section.add("bare_address", "it applies to a site with all its paths", f"Move the line to the site {site.name}")
        elif site.listen is not None:
            section.add("bare_address", "a site with listen needs no name anyway", "Delete the line")
        elif any(other.name == site.name and other.https_only and not other.is_https_implied for other in sites.values()):
            section.add("bare_address", "HTTPS needs a name, and the site has https_only", "Delete one of the two")
        elif name is not None:
            section.add("bare_address", f"the site {name} already has the address", "Delete the line in one of the two")
        else:
            name = site.name
    host = f"[{reverse_proxy.address}]" if reverse_proxy.address.version == 6 else str(reverse_proxy.address)
    return tuple(replace(site, bare_address=host) if site.name == name else site for site in sites.values())


def _mark_proxy_address_drained(configuration: Configuration, floating: FloatingAddress) -> Configuration:
    """Return the configuration in which only the reverse proxy's address drains its connections before it moves."""
    addresses = (replace(other, drained=other == floating) for other in configuration.addresses)
    return replace(configuration, addresses=tuple(addresses))


def _attach_sites_to_service(service: Service, sites: Sites, reverse_proxy: FloatingAddress) -> Service:
    """Return the service with the URLs of its sites, the reverse proxy's address, and the ports to drain.

    A service lets its requests end before it stops only if other nodes go on answering.
    """
    service_sites = [site for site in sites.sites if site.service == service.name]
    if service.container and service.container.door_ports and reverse_proxy.address.version == 4:
        service = replace(service, container=replace(service.container, door=str(reverse_proxy.address)))
    ports = {site.port for site in service_sites if service.run is RunMode.EVERYWHERE and not site.holder}
    return replace(
        service, drained_ports=tuple(sorted(ports)), sites=tuple(site.url for site in service_sites if site.allow != ())
    )


def _build_reverse_proxy_service(inventory: Inventory, sites: Sites, floating: FloatingAddress) -> Service:
    """Return the service `front-door`: HAProxy with its configuration, overview page, secrets and certificates."""
    from picluster.sites.certificates.page import PAGE, SERVED, list_served_files  # noqa: PLC0415  only clusters with sites need it
    from picluster.sites.overview import render_overview_page  # noqa: PLC0415  as above

    server_counts = [len(tuple(list_site_servers(inventory, site))) for site in sites.sites]
    http_names = sites.http_names
    list_names = sorted({site.users for site in sites.sites if site.users})
    downloads = list_served_files([name for name in http_names if "." in name])
    page = render_overview_page(inventory.cluster, sites, server_counts, floating.address, PAGE if downloads else "")
    generated_files = {
        CONFIGURATION: render_haproxy_configuration(inventory, sites, floating.address, page, downloads),
        OVERVIEW: page,
        DROP_IN: render_haproxy_drop_in(),
    }
    is_relaying = bool(relay.list_relayed_sites(inventory, sites))
    generated_files |= {relay.CERTIFICATE_LIST: relay.CERTIFICATE_LIST_TEXT} if is_relaying else {}
    guarded_ports = (port for site in sites.sites if site.allow for port in ((site.listen,) if site.listen else HTTP_PORTS))
    return Service(
        REVERSE_PROXY,
        UNIT,
        RunMode.EVERYWHERE,
        floating.name,
        packages=("haproxy",),
        made_files=tuple(generated_files.items()),
        secrets=(
            *((f"{DOWNLOADS_DIRECTORY}/{name}", f"{SERVED}/{name}") for name in downloads),
            *((f"{USERLISTS}/{name}.cfg", name_userlist_file(name)) for name in list_names),
            *(relay.SECRETS if is_relaying else ()),
        ),
        certificates=tuple((f"{CERTIFICATES}/{name}.pem", f"sites/{name}.pem") for name in http_names),
        answers_at=str(floating.address),
        guarded_ports=tuple(sorted({*guarded_ports})),
        sites=tuple(site.url for site in sites.sites if site.host and site.allow != ()),
        check=Check(CheckKind.HTTP, ("http://localhost/",)),
    )


def _read_site(name: str, section: Table, inventory: Inventory) -> Site | None:
    """Read one section `[sites."NAME"]`. Return None, with a mistake recorded, if it has no valid service or target."""
    service = section.read_string("service", quote_value("photos"))
    target = section.read_string("to", quote_value("192.168.1.20:5000"))
    sticky = section.read_flag("sticky", default=False)
    listen = section.read_integer("listen", 1, HIGHEST_PORT, 5432) if "listen" in section else None
    visitor_address, https = (_read_http_flag(section, key) for key in ("visitor_address", "https"))
    if "service" in section and "to" in section:
        section.add("to", "the site already has a service", "Delete `service` or `to`: a site can have only one")
    elif "to" in section:
        if "holder" in section:
            section.add("holder", "only a service has a holder", "Delete the line")
        host, port = _parse_external_target(section, target or "") if target is not None else ("", 0)
        possible_proxy_addresses = (
            address
            for address in inventory.configuration.addresses
            if str(address.address) == host.strip("[]") and not address.once
        )
        if (host.startswith("127.") or host == "[::1]" or any(possible_proxy_addresses)) and port in (*HTTP_PORTS, listen):
            section.warn(
                "to",
                "this may point to the reverse proxy itself, which would cause a loop",
                "Use the other machine's address",
            )
        return Site(name, port, None, host, sticky, listen, visitor_address, https) if host else None
    elif service is None:
        if "service" not in section:
            section.report_missing("service", f'{quote_value("photos")} and port = 8080, or to = "192.168.1.20:5000"')
    elif (target_service := _find_site_service(service, section, inventory)) is None:
        names = [service.name for service in inventory.services]
        fix = suggest_option(service, names) if names else f"Add a section [services.{service}]"
        if parts := [f"{service}/{part.name.removeprefix(f'{service}-')}" for part in services_named(inventory, service)]:
            section.add("service", "it is not clear which container serves the port", f"Use one of {', '.join(parts)}")
        else:
            section.add("service", f"{quote_value(service)} is not a service", fix)
    elif port := _read_port(section, target_service):
        return Site(
            name,
            port,
            target_service.name,
            None,
            sticky,
            listen,
            visitor_address,
            https,
            _read_holder(section, target_service, port),
        )
    return None


def _read_holder(section: Table, service: Service, port: int) -> bool:
    """Read the flag `holder`, which sends a site's requests only to the holder of the service's address.

    It is the default for Pi-hole's page: each Pi-hole has its own logins, and only the holder's changes spread.
    """
    is_set = section.read_flag("holder", default=is_pihole(service) and bool(service.address) and port != DNS_PORT)
    if is_set and not service.address:
        section.add("holder", f"{service.name} has no floating address", f"Add an address to [services.{service.name}]")
    return is_set


def _find_site_service(name: str, section: Table, inventory: Inventory) -> Service | None:
    """Return the service that a site names, or None if there is none or the name is ambiguous.

    If the name is an app, choose the container that has the site's port, or else the only container with ports.
    """
    parts = services_named(inventory, name)
    site_port = section.read_integer("port", 1, HIGHEST_PORT, 8080) if "port" in section else 0
    matching_parts = [
        part for part in parts if part.tcp_port and (not site_port or any(port.number == site_port for port in part.ports))
    ]
    matching_parts = matching_parts or [
        part for part in parts if part.app and any(port.inside == site_port for port in part.ports)
    ]
    return (
        matching_parts[0]
        if len(matching_parts) == 1
        else next((part for part in parts if len(parts) == 1 or part.name == name), None)
    )


def _read_http_flag(section: Table, key: str) -> bool:
    """Read a flag that applies only to HTTP, and record a mistake if a plain TCP site sets it."""
    is_set = section.read_flag(key, default=False)
    if is_set and "listen" in section:
        section.add(key, "a site with listen forwards plain TCP unchanged", f"Delete {key} or listen")
    return is_set


def _read_port(section: Table, service: Service) -> int:
    """Return the port on the node to which a site forwards, or 0, with a mistake recorded, if that is unclear."""
    ports = [port.number for port in service.ports if port.protocol == "tcp"]
    if "port" in section:
        number = section.read_integer("port", 1, HIGHEST_PORT, 8080)
        if service.app and number not in ports:
            number = next((port.number for port in service.ports if (port.inside, port.protocol) == (number, "tcp")), number)
        if service.container and not service.container.uses_host_network and number not in ports:
            _check_published(section, service.name, service.container, number)
        return number
    if len(ports) != 1:
        example = f"port = {ports[0] if ports else 8080}"
        section.add(
            "port", f"required because {service.name} has {len(ports) or 'no'} ports", f"Add a line such as {example}"
        )
        return 0
    return ports[0]


def _check_published(section: Table, service: str, container: Container, number: int) -> None:
    """Warn if a site's port, which is not in the container's `ports`, is unpublished or open on loopback only.

    An option of the container may publish the port.
    """
    published = container.network.unmanaged_ports
    if any(ports.is_loopback and ports.number <= number < ports.number + ports.count for ports in published):
        problem = f"{service} opens port {number} on the loopback address only, where the site cannot reach it"
        section.warn("port", problem, f"Publish it in the `ports` key of {service} instead of `options`")
    elif not published and not container.network.podman_networks:
        fix = f'Add ports = ["{number}"] to [services.{service}], or use one of its node ports here'
        section.warn("port", f"the container of {service} does not publish port {number}", fix)


def _parse_external_target(section: Table, to: str) -> tuple[str, int]:
    """Split a site's `to` into (IP address, port). Return ("", 0), with a mistake recorded, if it is invalid."""
    host, _, port = to.rpartition(":")
    if not _is_ip_literal(host) or not re.fullmatch(r"[1-9]\d{0,4}", port, re.ASCII) or int(port) > HIGHEST_PORT:
        section.add("to", f"{quote_value(to)} is not an IP address with a port", 'For example: to = "192.168.1.20:5000"')
        return "", 0
    if "port" in section:
        section.add("port", "`to` already includes the port", "Delete the line")
    return host, int(port)


def _is_ip_literal(host: str) -> bool:
    """Return whether `host` is a specific IP address, written as `192.168.1.20` or `[2001:db8::20]`."""
    unbracketed = host.removeprefix("[").removesuffix("]")
    try:
        address = ipaddress.ip_address(unbracketed)
    except ValueError:
        return False
    return (
        "%" not in host and not address.is_unspecified and host == (f"[{address}]" if address.version == 6 else str(address))
    )


def _choose_proxy_address(sites_table: Table, inventory: Inventory) -> FloatingAddress | None:
    """Return the floating address of the reverse proxy, or None, with a mistake recorded, if the choice is unclear.

    Unless `[sites]` names an address, it is chosen among those without a single-instance service, which would have a long
    lease.
    """
    addresses = inventory.configuration.addresses
    names = [floating.name for floating in addresses]
    address_name = sites_table.read_string("address", quote_value(names[0] if names else "web"))
    if address_name is not None:
        if address_name not in names:
            fix = suggest_option(address_name, names) if names else f"Add a section [addresses.{address_name}]"
            sites_table.add("address", f"{quote_value(address_name)} is not a floating address", fix)
        return inventory.configuration.find_address(address_name)
    eligible = [floating for floating in addresses if not (floating.once or floating.was or floating.leads_to_sites)]
    if len(eligible) > 1 and (vpn := find_vpn_service(inventory)):  # adding the VPN leaves the sites where they are
        eligible = [floating for floating in eligible if floating.name != vpn.address]
    eligible = [
        floating for floating in eligible if floating.name == "web"
    ] or eligible  # which `picluster new` writes for the sites
    if len(eligible) == 1:
        return eligible[0]
    if "address" not in sites_table:
        choices = " or ".join(f"address = {quote_value(floating.name)}" for floating in eligible)
        problem = (
            "required because several addresses are possible"
            if eligible
            else "the sites need a floating address of their own"
        )
        fix = f"Add a section [sites] with {choices}" if eligible else "Add a section [addresses.web]"
        sites_table.add("address", problem, fix)
    return None


def _check_proxy_name_is_free(sites_table: Table, inventory: Inventory) -> None:
    """Record a mistake for each service that uses the reverse proxy's name or HAProxy's unit."""
    for service in inventory.services:
        if service.name == REVERSE_PROXY or service.unit == UNIT:
            problem = f"the sites need {UNIT} and the name {REVERSE_PROXY}, which [services.{service.name}] uses"
            sites_table.findings.add(sites_table.path, problem, "Delete that service, or the sites")


def _check_ports(
    sites_table: Table, sections: Mapping[str, Table], sites: Sites, inventory: Inventory, floating: FloatingAddress
) -> None:
    """Record a mistake for each port of the reverse proxy that a site, a service, SSH or picluster also uses on its nodes.

    `sections` has each site's table, by key, and gets the mistakes about its `listen`. Those about the HTTP and HTTPS ports
    go to `sites_table`.
    """
    table_by_proxy_port = dict.fromkeys(HTTP_PORTS, sites_table)
    # HAProxy would not start with such a port, and so serve no site at all.
    reserved_ports = {
        port for node in inventory.nodes for port in (node.access.port, node.port, node.port + 1, agent_port(node))
    }
    for site in sites.sites:
        if site.listen in table_by_proxy_port:
            sections[site.key].add("listen", f"the reverse proxy already uses port {site.listen}", "Choose another port")
        elif site.listen in reserved_ports:
            sections[site.key].add("listen", f"SSH or picluster uses port {site.listen} on the Pis", "Choose another port")
        elif site.listen is not None:
            table_by_proxy_port[site.listen] = sections[site.key]
    for service in inventory.services:
        shared_nodes = [
            node.name for node in list_candidates_with_data(inventory, service) if node.name in floating.candidate_names
        ]
        for port in sorted(set(_list_ports_at_proxy_address(service, sites, floating)) & table_by_proxy_port.keys()):
            if shared_nodes:
                problem = f"the reverse proxy and {service.name} both need port {port} on {shared_nodes[0]}"
                table = table_by_proxy_port[port]
                fix = f"Choose another port for {service.name}, or run the two on different candidate nodes"
                if table is sites_table:
                    sites_table.findings.add(sites_table.path, problem, fix)
                else:
                    table.add("listen", problem, f"Choose another one, such as listen = {10_000 + port % 10_000}")


def _list_ports_at_proxy_address(service: Service, sites: Sites, reverse_proxy: FloatingAddress) -> Iterator[int]:
    """Return the TCP ports that a service uses at the reverse proxy's address, as far as the inventory tells."""
    tcp_ports = [port for port in service.ports if port.protocol == "tcp"]
    ports_elsewhere = {port.number for port in tcp_ports if port.at not in ("", str(reverse_proxy.address))}
    used_ports = (*(port.number for port in tcp_ports), *(site.port for site in sites.sites if site.service == service.name))
    return (number for number in used_ports if number not in ports_elsewhere)


PART = Section(
    keys={
        "": ("sites", "certificates"),
        "certificates": (),
        "certificates.*": ("provider", "email", "server", "resolvers", "options"),
        "network": ("local_names",),
        "sites": ("address",),
        "sites.*": (
            *("service", "port", "to", "sticky", "holder", "listen", "visitor_address", "https"),
            *("users", "allow", "https_only", "open_port", "bare_address"),
        ),
    },
    kind=Sites,
    exported="sites",
    complete=complete_inventory,
)
