"""The configuration of HAProxy (docs.haproxy.org/2.6/configuration.html), which Debian 12 has in version 2.6.

Servers that fail or leave are noticed by checks, so nothing is loaded again when nodes come and go.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_network
from zlib import crc32

from picluster.core.home_network import PRIVATE_NETWORKS
from picluster.core.local_names import LocalNames
from picluster.core.model.inventory import Inventory, IPAddress
from picluster.core.model.service_notes import ports_stamp_path
from picluster.core.unit_steps import UnitStep, format_step
from picluster.runtime.places import GATEWAY
from picluster.services.links.peers import find_calling_address, get_network
from picluster.services.name_service.name_records import is_pihole
from picluster.sites import pihole_page, relay
from picluster.sites.access_rules import list_routing_rules, list_tcp_rules
from picluster.sites.backends import Server, list_site_servers
from picluster.sites.settings import ACCESS_RULES_CONFIRMED, HTTP_PORTS, OVERVIEW_PAGE, REVERSE_PROXY, Site, Sites

CONFIGURATION = "/etc/haproxy/haproxy.cfg"
CERTIFICATES = "/etc/haproxy/sites"
"""The directory with a file for each site: private key, certificate and chain."""
USERLISTS = "/etc/haproxy/users"
"""The directory with the hashes of passwords, which only root may read. HAProxy does not start if a list is missing."""
OVERVIEW = "/etc/haproxy/sites.html"
DOWNLOADS_DIRECTORY = "/etc/haproxy/root-certificates"
"""The directory with what new devices need to trust the certificates."""
SOCKET = "/run/haproxy/admin.sock"
STATE = "/run/haproxy/servers"
NAMES_PORT = 7653
"""UDP port on which the companion of this node answers where other nodes are."""
HTTP, HTTPS = HTTP_PORTS
DEFAULT_BUFFER_BYTES = 16_384
"""The space that HAProxy reserves for a response by default."""
PAGE_OVERHEAD_BYTES = 4_096
"""The space that the overview page needs besides its text."""
GLOBAL = """\
# Made by picluster from [sites] of the inventory. `picluster up` replaces it.
global
    log /dev/log local0 notice
    chroot /var/lib/haproxy
    user haproxy
    group haproxy
    maxconn 4000
    stats socket {socket} mode 600 level admin expose-fd listeners
    server-state-file {state}
    ssl-default-bind-options ssl-min-ver TLSv1.2
    tune.bufsize {buffer}

defaults
    log global
    option idle-close-on-response
    load-server-state-from-file global
    balance leastconn
    option redispatch 1
    retries 3
    # A node that has lost its power is noticed while it owes an answer: after four seconds.
    option srvtcpka
    srvtcpka-idle 1s
    srvtcpka-intvl 1s
    srvtcpka-cnt 3
    timeout connect 1s
    timeout client 1m
    timeout server 1h
    # Websockets and plain TCP may idle as long as HAProxy can count. A vanished visitor is noticed after ten minutes.
    timeout tunnel 24d
    option clitcpka
    clitcpka-idle 5m
    clitcpka-intvl 1m
    clitcpka-cnt 5
    timeout http-request 10s
    timeout http-keep-alive 30s
    timeout check 2s
"""
RESOLVERS = """
# The nodes, where the agent hears them. An address stays in use until another one is known; without an answer, for an hour.
resolvers nodes
    nameserver companion 127.0.0.1:{port}
    timeout resolve 2s
    timeout retry 500ms
    hold valid 2s
    hold nx 1h
    hold refused 1h
    hold timeout 1h
    hold other 1h
"""
FRONTEND_TEMPLATE = """
frontend door
    mode http
    no log
    bind {http}
    bind {https} ssl strict-sni crt {certificates} alpn h2,http/1.1
    http-request set-var(txn.site) req.hdr(host),host_only,lower
    http-request del-header {claims} -m reg
    http-request set-header X-Forwarded-Proto %[ssl_fc,iif(https,http)]
    http-request disable-l7-retry if !METH_GET or {{ fe_req_rate gt {many} }}
"""
PROXY_HEADERS = "^(forwarded|x[-_]forwarded([-_].*)?|x[-_]real[-_]ip|(x[-_]|true[-_])?client[-_]ip|cf[-_]connecting[-_]ip)$"
"""Headers that programs believe because a proxy sets them. CGI and PHP read an underscore in a name as a hyphen."""
VISITOR_ADDRESS_RULES = (
    "    http-request set-header X-Forwarded-For %[src]",
    "    http-request set-header X-Real-IP %[src]",
    "    http-request set-header X-Forwarded-Host %[req.hdr(host)]",
)
HTML = "text/html; charset=utf-8"
RETURN = 'http-request return status {status} content-type "{kind}" hdr cache-control no-store {how} {file}'
RETRY_RULE = "retry-on conn-failure empty-response"
"""A request that only reads is sent again, to another node, if its node ended before it has answered."""
RETRY_LIMIT_REQUESTS_PER_S = 1_000
"""No request is retried above this rate, since keeping requests for a retry costs 7 % of HAProxy's peak throughput."""
FAILOVER_RETRIES = """\
    # Its service moves within seconds: requests wait for that.
    retries 20
"""
TO_PIHOLE_PAGE = "    http-request redirect location /admin/ if { path / }"
"""Pi-hole itself redirects to its page only for the name pi.hole, and answers 403 for other names."""
STICKY_HTTP = ("    cookie picluster insert indirect nocache httponly",)
STICKY_TCP = ("    stick-table type ipv6 size 10k expire 1h", "    stick on src")
CHECKS = "check inter 1s fastinter 500ms fall 2 rise 1 observe layer4 error-limit 1 on-error mark-down"
PATIENT_CHECKS = "check inter 1s fall 10 rise 1"
SAVE_STATE = (
    "import socket; s = socket.socket(socket.AF_UNIX); s.connect('{socket}'); s.sendall(b'show servers state\\\\n'); "
    "open('{state}', 'wb').write(b''.join(iter(lambda: s.recv(65536), b'')))"
)


def render_haproxy_drop_in() -> str:
    """Return the systemd drop-in for Debian's unit of HAProxy.

    A new configuration is checked before it is used, and the new process starts with the addresses and states that the old
    one knew. In a shutdown HAProxy answers until its address has been handed over.
    """
    save_state_program = SAVE_STATE.format(socket=SOCKET, state=STATE)
    lines = (
        "[Unit]",
        f"ConditionFileNotEmpty=!{ports_stamp_path(REVERSE_PROXY)}",
        "[Service]",
        f"ConfigurationDirectory={CERTIFICATES.removeprefix('/etc/')} {USERLISTS.removeprefix('/etc/')}",
        f'Environment="CONFIG={CONFIGURATION} -f {USERLISTS}"',
        "ExecReload=",
        "ExecReload=/usr/sbin/haproxy -Ws -f $CONFIG -c -q $EXTRAOPTS",
        f'ExecReload=-/usr/bin/python3 -c "{save_state_program}"',
        "ExecReload=/bin/kill -USR2 $MAINPID",
        f"ExecStartPre={format_step(UnitStep.AWAIT_ACCESS_RULES, REVERSE_PROXY, ACCESS_RULES_CONFIRMED)}",
        f"ExecStop={format_step(UnitStep.AWAIT_HANDOVER)}",
    )
    return "".join(f"{line}\n" for line in lines)


def render_haproxy_configuration(
    inventory: Inventory, sites: Sites, address: IPAddress, page: str, downloads: Mapping[str, str] | None = None
) -> str:
    """Return the whole text of haproxy.cfg.

    `page` is the text of the overview page. `downloads` has the media type of each file that the bare address offers too.
    """
    sites = _add_pihole_site(inventory, sites, address)
    piholes = {service.name for service in inventory.services if is_pihole(service)}
    servers_by_site = {site.key: tuple(list_site_servers(inventory, site)) for site in sites.sites}
    buffer = max(DEFAULT_BUFFER_BYTES, len(page.encode()) + PAGE_OVERHEAD_BYTES)
    text = GLOBAL.format(socket=SOCKET, state=STATE, buffer=buffer)
    if any(_needs_name_lookup(server) for site_servers in servers_by_site.values() for server in site_servers):
        text += RESOLVERS.format(port=NAMES_PORT)
    http_sites = [site for site in sites.sites if site.listen is None]
    http, https = (_format_bind_arguments(inventory, address, port) for port in (HTTP, HTTPS))
    relayed = relay.list_relayed_sites(inventory, sites)
    certificates = f"{CERTIFICATES}/ crt-list {relay.CERTIFICATE_LIST}" if relayed else f"{CERTIFICATES}/"
    text += FRONTEND_TEMPLATE.format(
        http=http, https=https, certificates=certificates, many=RETRY_LIMIT_REQUESTS_PER_S, claims=f"'{PROXY_HEADERS}'"
    )
    callers = sorted({find_calling_address(inventory, service) for service in inventory.services} - {""})
    rules = (*_list_local_name_rules(inventory, sites, address), *list_routing_rules(http_sites, relayed, callers))
    rules = (*(relay.list_arrival_rules(address) if relayed else ()), *rules)
    rules = (*_list_bare_address_rules(sites, downloads or {}), *rules)
    text += "".join(f"    {rule}\n" for rule in (*rules, *map(relay.format_probe_rule, relayed)))
    text += "".join(f"{line}\n" for line in _render_overview_backend(address, downloads or {}))
    for site in sites.sites:
        source = relay.find_required_source(inventory, site)
        bind = _format_bind_arguments(inventory, address, site.listen or 0)
        lines = list(_render_site(site, servers_by_site[site.key], bind, source, callers))
        if site.service in piholes and site.listen is None:
            lines.append(TO_PIHOLE_PAGE)
        text += "\n" + "".join(f"{line}\n" for line in lines)
    text += "".join(relay.format_probe_backend(inventory, site) for site in relayed)
    return text + relay.format_backend(address) if relayed else text


def _list_bare_address_rules(sites: Sites, downloads: Mapping[str, str]) -> Iterator[str]:
    """Yield the rules that give requests for the bare address the name of its site, and so that site's access rules and
    paths.

    The reverse proxy's own pages stay at the address.
    """
    if site := sites.bare_site:
        yield from (f"acl own_page path /{name}" for name in (OVERVIEW_PAGE, *downloads))
        is_bare = f"{{ var(txn.site) -m str {site.bare_address} }}"
        yield f"http-request set-var(txn.site) str({site.name}) if {is_bare} !own_page"


def _list_local_name_rules(inventory: Inventory, sites: Sites, address: IPAddress) -> Iterator[str]:
    """Yield the rules that give requests for a name in `.local` the name of its site, and so that site's access rules and
    paths. The name of an app at this address, or of the status page, is redirected to its own port.

    Only the home gets that far, since a program may show something else under a name that it does not know.
    """
    setting = inventory.setting(LocalNames)
    rules = []
    for local in (local for local in (setting.names if setting else ()) if local.address == str(address)):
        condition = f"if at_home {{ var(txn.site) -m str {local.name} }}"
        if local.site in sites.http_names:
            rules.append(f"http-request set-var(txn.site) str({local.site}) {condition}")
        elif local.port not in (0, *HTTP_PORTS):
            rules.append(f"http-request redirect prefix {local.scheme}://{local.name}:{local.port} code 307 {condition}")
    if rules:
        link = inventory.subnet if inventory.subnet and address in inventory.subnet else None
        link = link or ip_network((address, 24 if address.version == 4 else 64), strict=False)
        yield from (f"acl at_home src {' '.join(map(str, (*PRIVATE_NETWORKS, link)))}", *rules)


def _add_pihole_site(inventory: Inventory, sites: Sites, address: IPAddress) -> Sites:
    """Return the sites plus one for the name pi.hole, if the reverse proxy shares Pi-hole's address.

    Nothing is added if that site exists, or if it would lead past the access rule of another site.
    """
    for service, pihole_address, port in pihole_page.list_pihole_pages(inventory):
        is_guarded = any(site.is_guarded and (site.service, site.port) == (service.name, port) for site in sites.sites)
        if pihole_address == address and not is_guarded and all(site.name != pihole_page.NAME for site in sites.sites):
            return replace(sites, sites=(*sites.sites, Site(pihole_page.NAME, port, service.name, holder=True)))
    return sites


def list_bound_addresses(inventory: Inventory, port_number: int) -> list[str]:
    """Return the addresses at which the reverse proxy binds a port, besides its floating address.

    The list is usually empty, which means that it binds all addresses. That is impossible if a container has the port at its
    own address; the list then has 127.0.0.1 and the nodes' IPv4 addresses at which no container has the port.
    """
    container_addresses = {
        port.at for service in inventory.services for port in service.ports if port.at and str(port) == str(port_number)
    }
    unmanaged = (ports for service in inventory.services for ports in get_network(service).unmanaged_ports)
    container_addresses |= {ports.at for ports in unmanaged if (ports.at, ports.number) == (GATEWAY, port_number)}
    node_addresses = (str(node.address) for node in inventory.nodes if node.address and node.address.version == 4)
    return (
        list(dict.fromkeys(["127.0.0.1", *(address for address in node_addresses if address not in container_addresses)]))
        if container_addresses
        else []
    )


def _format_bind_arguments(inventory: Inventory, address: IPAddress, port: int) -> str:
    """Return the arguments of HAProxy's `bind` for a port. `transparent` binds an address that another node has."""
    if other_addresses := list_bound_addresses(inventory, port):
        hosts = (f"[{address}]" if address.version == 6 else address, *other_addresses)
        return f"{','.join(f'{host}:{port}' for host in hosts)} transparent"
    return f"[::]:{port} v4v6" if address.version == 6 else f":{port}"


def _render_overview_backend(address: IPAddress, downloads: Mapping[str, str]) -> Iterator[str]:
    """Yield the HAProxy backend that serves the overview page and downloads, for the bare address and unknown names."""
    yield from ("    default_backend _overview", "", "backend _overview", "    mode http")
    host = f"[{address}]" if address.version == 6 else address
    yield f"    acl bare var(txn.site) -m str {host} localhost 127.0.0.1"
    for name, media_type in downloads.items():
        response = RETURN.format(status=200, kind=media_type, how="file", file=f"{DOWNLOADS_DIRECTORY}/{name}")
        yield f"    {response} if {{ path /{name} }}"
    yield f"    {RETURN.format(status=200, kind=HTML, how='lf-file', file=OVERVIEW)} if bare"
    yield f"    {RETURN.format(status=404, kind=HTML, how='lf-file', file=OVERVIEW)}"


def _render_site(
    site: Site, site_servers: Sequence[Server], bind: str, source: str, callers: Sequence[str]
) -> Iterator[str]:
    """Yield the lines of HAProxy's backend for a site, after those of its frontend if it has a TCP port of its own.

    `source` is the only address that the server lets in. Only its holder could check the server, so no node does. `bind` is
    the argument of the frontend's `bind` line. A site without a port of its own does not use it.
    """
    if site.listen is not None:
        yield from (
            f"frontend port-{site.listen}",
            "    mode tcp",
            f"    bind {bind}",
            *(f"    {rule}" for rule in list_tcp_rules(site, callers)),
            f"    default_backend {site.backend}",
            "",
        )
    yield f"backend {site.backend}"
    yield f"    mode {'http' if site.listen is None else 'tcp'}"
    if site.listen is None:
        yield f"    {RETRY_RULE}"
    if site.visitor_address:
        yield from VISITOR_ADDRESS_RULES
    if site.https:
        # Devices at home sign their certificates themselves.
        yield f"    default-server ssl verify none sni str({site.name}) check-sni {site.name}"
    if site.sticky:
        yield from STICKY_TCP if site.listen else STICKY_HTTP
    if site.service and len(site_servers) == 1:
        yield from FAILOVER_RETRIES.splitlines()
    yield f"    source {source}" if source else f"    default-server {PATIENT_CHECKS if len(site_servers) == 1 else CHECKS}"
    if any(server.agent_port for server in site_servers):
        yield f'    default-server agent-check agent-inter 500ms agent-send "{site.service}\\n"'
    for server in site_servers:
        name = _name_server(site, server, source)
        yield " ".join([f"    server {name} {server.host}:{site.port}", *_list_server_options(site, server)])


def _name_server(site: Site, server: Server, source: str) -> str:
    """At a reload, the saved state of a server with the same name overrules its ports and TLS, and keeps it down if it has
    no check any more. So a server with other settings gets another name."""
    settings = f"{server.host} {site.port} {server.agent_port} {site.https} {source}"
    return f"{server.name}.{crc32(settings.encode()):08x}"


def _list_server_options(site: Site, server: Server) -> Iterator[str]:
    """Yield the options of a `server` line of HAProxy: the agent check, name resolution and the sticky cookie."""
    if server.agent_port is not None:
        yield f"agent-port {server.agent_port}"
    if _needs_name_lookup(server):
        yield f"resolvers nodes resolve-prefer ipv4 init-addr last,{server.first_address or 'none'}"
    if site.sticky and site.listen is None:
        yield f"cookie {server.name}"


def _needs_name_lookup(server: Server) -> bool:
    """Return whether HAProxy has to resolve a server's name."""
    return server.host.endswith(".picluster")
