"""Lets the sites answer at each Pi's own address, where the home's DNS may still point.

An app's unpublished port lets in only the sites' address, which one node holds. So the HAProxy of any other node passes such
a request on to that address. It names the visitor. Both proxies prove by TLS that they have the cluster's certificate.

Proxies of 0.6.0 sent a key in clear instead. So that an upgrade can roll, all proxies go on with that for an hour.
Afterwards the key only lets `picluster drill` ask whether such a port accepts a connection.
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
"""The header of a relayed request, which carries the key or a hyphen, the visitor's address, and the visitor's scheme."""
IS_RELAYED = "{ var(txn.relayed) -m str yes }"
HAS_KEY = "{ var(txn.has_key) -m str yes }"
UPGRADE_S = 3_600
CLOCK_DIFFERENCE_S = 300
PROBE_ANSWERS = (b"HTTP/1.1 204", b"HTTP/1.1 502", b"HTTP/1.1 504")
"""The program has accepted the connection, and has answered by HTTP, otherwise, or not yet."""


def find_required_source(inventory: Inventory, site: Site) -> str:
    """Return the only source address that the site's program lets in, or an empty string if its port is open."""
    containers = (service.container for service in inventory.services if service.name == site.service and service.container)
    return next((container.door for container in containers if site.port in container.door_ports), "")


def list_relayed_sites(inventory: Inventory, sites: Sites) -> list[Site]:
    """Return the sites whose program accepts connections only from the reverse proxy's floating address."""
    return [site for site in sites.sites if find_required_source(inventory, site)]


def format_key_file(key: bytes, until_s: int = 0) -> str:
    """Return the HAProxy map file with the key. Requests are relayed with it until that Unix time."""
    return f"key {key.hex()}\n{key.hex()} yes\nuntil {until_s}\n"


def limit_old_key(key_file_text: str, now_s: float) -> str:
    """Return the text of a key file with the time at which its key ends. That of 0.6.0 has none yet."""
    return key_file_text if "\nuntil " in key_file_text else f"{key_file_text.rstrip()}\nuntil {int(now_s) + UPGRADE_S}\n"


def list_arrival_rules(address: IPAddress) -> tuple[str, ...]:
    """Return the HAProxy rules that recognize a relayed request and restore its visitor; they precede all access rules."""
    return (
        f"acl at_sites_address dst {address}",
        f"http-request set-var(txn.has_key) req.hdr({HEADER},1),map({KEY_FILE})",
        f"http-request set-var(txn.until) str(until),map({KEY_FILE},0) if !at_sites_address or {HAS_KEY}",
        f"http-request set-var(txn.relayed) str(yes) if {{ ssl_c_used }} {{ ssl_fc_sni -m str {SERVER_NAME} }}",
        f"http-request set-var(txn.relayed) str(yes) if {HAS_KEY} {{ date,sub(txn.until) lt {CLOCK_DIFFERENCE_S} }}",
        # An old proxy would let its visitor pass for the Pi.
        f"http-request deny deny_status 503 if {HAS_KEY} !{IS_RELAYED} !{{ var(txn.site) -m str _probe }}",
        f"http-request set-src req.hdr({HEADER},2) if {IS_RELAYED}",
        f"http-request set-header X-Forwarded-Proto %[req.hdr({HEADER},3)] if {IS_RELAYED}",
        f"http-request del-header {HEADER}",
    )


def list_backend_rules(condition: str) -> tuple[str, ...]:
    """Return the HAProxy rules that relay the requests with this condition, unless they arrived at the sites' address."""
    return (
        f"use_backend _relay_by_key if {condition} !at_sites_address {{ date,sub(txn.until) lt 0 }}",
        f"use_backend _relay if {condition} !at_sites_address",
    )


def format_backend(address: IPAddress) -> str:
    """Return the HAProxy backends that relay requests to the holder of the sites' address."""
    visitor = "%[src],%[req.hdr(x-forwarded-proto)]"
    tls = f"ssl crt {CERTIFICATE_FILE} verify required ca-file {CERTIFICATE_FILE}"
    return f"""
backend _relay
    mode http
    retries 20
    http-request set-header {HEADER} -,{visitor}
    server holder {address}:443 {tls} sni str({SERVER_NAME})

backend _relay_by_key
    mode http
    retries 20
    http-request set-header {HEADER} %[str(key),map({KEY_FILE})],{visitor}
    server holder {address}:80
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
