"""Lets the sites answer at each Pi's own address, where the home's DNS may still point.

An app's unpublished port lets in only the sites' address, which one node holds. So the HAProxy of any other node passes such
a request on to that address. It names the visitor, and proves with a key that it is a front door.
"""

from __future__ import annotations

from picluster.core.model.inventory import Inventory, IPAddress
from picluster.sites.settings import Site, Sites

KEY_FILE = "/etc/haproxy/relay.map"
KEY_SECRET = "sites/relay.map"  # noqa: S105  the name of a file
HEADER = "x-picluster-relay"
"""It has the key, the visitor's address, and the visitor's scheme."""
IS_RELAYED = "{ var(txn.relayed) -m str yes }"


def find_required_source(inventory: Inventory, site: Site) -> str:
    """Return the only address that the site's program lets in, or nothing if its port is open."""
    containers = (service.container for service in inventory.services if service.name == site.service and service.container)
    return next((container.door for container in containers if site.port in container.door_ports), "")


def list_relayed_sites(inventory: Inventory, sites: Sites) -> list[Site]:
    return [site for site in sites.sites if site.listen is None and find_required_source(inventory, site)]


def format_key_file(key: bytes) -> str:
    """Return a map that gives the key to the sender, and confirms it to the receiver."""
    return f"key {key.hex()}\n{key.hex()} yes\n"


def list_arrival_rules(address: IPAddress) -> tuple[str, ...]:
    """Return the rules of the frontend that come before all guards."""
    return (
        f"acl at_sites_address dst {address}",
        f"http-request set-var(txn.relayed) req.hdr({HEADER},1),map({KEY_FILE})",
        f"http-request set-src req.hdr({HEADER},2) if {IS_RELAYED}",
        f"http-request set-header X-Forwarded-Proto %[req.hdr({HEADER},3)] if {IS_RELAYED}",
        f"http-request del-header {HEADER}",
    )


def format_backend_rule(condition: str) -> str:
    return f"use_backend _relay if {condition} !at_sites_address"


def format_backend(address: IPAddress) -> str:
    return f"""
backend _relay
    mode http
    retries 20
    http-request set-header {HEADER} %[str(key),map({KEY_FILE})],%[src],%[req.hdr(x-forwarded-proto)]
    server holder {address}:80
"""
