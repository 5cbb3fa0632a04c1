"""Lets the sites answer at each Pi's own address, where the home's DNS may still point.

An app's unpublished port lets in only the sites' address, which one node holds. So the HAProxy of any other node passes such
a request on to that address. It names the visitor. Both proxies prove by TLS that they have the cluster's certificate.

A key lets `picluster drill` ask whether such a port accepts a connection.
"""

from __future__ import annotations

from picluster.core.model.inventory import Inventory, IPAddress
from picluster.sites.backends import list_site_servers
from picluster.sites.settings import Site, Sites

KEY_FILE = "/etc/haproxy/relay.map"
KEY_SECRET = "sites/relay.map"  # noqa: S105  the name of a file
CERTIFICATE_FILE = "/etc/haproxy/relay.pem"
CERTIFICATE_SECRET = "sites/relay.key"  # noqa: S105  the name of a file
SECRETS = ((KEY_FILE, KEY_SECRET), (CERTIFICATE_FILE, CERTIFICATE_SECRET))
SERVER_NAME = "relay.picluster"
CERTIFICATE_LIST = "/etc/haproxy/relay.list"
CERTIFICATE_LIST_TEXT = f"{CERTIFICATE_FILE} [verify required ca-file {CERTIFICATE_FILE}] {SERVER_NAME}\n"
"""Only a client that asks for this name has to show a certificate, so proxies need no port of their own."""
HEADER = "x-picluster-relay"
"""The header of a relayed request, which carries a hyphen, the visitor's address and scheme. A probe's has the key."""
IS_RELAYED = "{ var(txn.relayed) -m str yes }"
HAS_KEY = "{ var(txn.has_key) -m str yes }"
PROBE_ANSWERS = (b"HTTP/1.1 204", b"HTTP/1.1 502", b"HTTP/1.1 504")
"""The program has accepted the connection, and has answered by HTTP, otherwise, or not yet."""


def find_required_source(inventory: Inventory, site: Site) -> str:
    """Return the only source address that the site's program lets in, or an empty string if its port is open."""
    containers = (service.container for service in inventory.services if service.name == site.service and service.container)
    return next((container.door for container in containers if site.port in container.door_ports), "")


def list_relayed_sites(inventory: Inventory, sites: Sites) -> list[Site]:
    """Return the sites whose program accepts connections only from the reverse proxy's floating address."""
    return [site for site in sites.sites if find_required_source(inventory, site)]


def format_key_file(key: bytes) -> str:
    """Return the HAProxy map file with the key."""
    return f"key {key.hex()}\n{key.hex()} yes\n"


def list_arrival_rules(address: IPAddress) -> tuple[str, ...]:
    """Return the HAProxy rules that recognize a relayed request and restore its visitor; they precede all access rules."""
    return (
        f"acl at_sites_address dst {address}",
        f"http-request set-var(txn.has_key) req.hdr({HEADER},1),map({KEY_FILE})",
        f"http-request set-var(txn.relayed) str(yes) if {{ ssl_c_used }} {{ ssl_fc_sni -m str {SERVER_NAME} }}",
        # The visitor of a proxy that relays with the key would pass for the Pi.
        f"http-request deny deny_status 503 if {HAS_KEY} !{IS_RELAYED} !{{ var(txn.site) -m str _probe }}",
        f"http-request set-src req.hdr({HEADER},2) if {IS_RELAYED}",
        f"http-request set-header X-Forwarded-Proto %[req.hdr({HEADER},3)] if {IS_RELAYED}",
        f"http-request del-header {HEADER}",
    )


def list_backend_rules(condition: str) -> tuple[str, ...]:
    """Return the HAProxy rules that relay the requests with this condition, unless they arrived at the sites' address."""
    return (f"use_backend _relay if {condition} !at_sites_address",)


def format_backend(address: IPAddress) -> str:
    """Return the HAProxy backend that relays requests to the holder of the sites' address."""
    visitor = "%[src],%[req.hdr(x-forwarded-proto)]"
    tls = f"ssl crt {CERTIFICATE_FILE} verify required ca-file {CERTIFICATE_FILE}"
    return f"""
backend _relay
    mode http
    retries 20
    http-request set-header {HEADER} -,{visitor}
    server holder {address}:443 {tls} sni str({SERVER_NAME})
"""


def format_probe(site: Site, key_file_text: str) -> bytes:
    """Return the request that asks whether the site's program accepts a connection.

    The second word of `key_file_text` is the key, which the request carries in a header.
    """
    key = "".join(key_file_text.split()[1:2])
    return f"HEAD /{site.backend} HTTP/1.1\r\nHost: _probe\r\n{HEADER}: {key}\r\n\r\n".encode()


def format_probe_rule(site: Site) -> str:
    """Return the HAProxy rule that sends a drill's probe for this site to the site's probe backend."""
    return f"use_backend _probe:{site.backend} if {HAS_KEY} {{ var(txn.site) -m str _probe }} {{ path /{site.backend} }}"


def format_probe_backend(inventory: Inventory, site: Site) -> str:
    """Return the HAProxy backend through which a drill tests whether a site's program accepts connections.

    No access rule applies to it, so the request is a fixed one, and the program's answer is dropped.
    """
    return f"""
backend _probe:{site.backend}
    mode http
    retries 0
    timeout server 10ms
    option http-server-close
    http-request set-method HEAD
    http-request set-uri /
    http-request set-header Host {site.name}
    http-response return status 204
    source {find_required_source(inventory, site)}
    server program {next(list_site_servers(inventory, site)).host}:{site.port}
"""
