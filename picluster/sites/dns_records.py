"""The names of the sites in the cluster's own DNS service."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, IPAddress
from picluster.services.name_service.name_records import add_dnsmasq_file
from picluster.sites.settings import Sites


@frozen_dataclass
class ResolvedSiteNames:
    """The addresses to which the names of the sites resolve."""

    address: str
    """The reverse proxy's floating address, to which all names should resolve."""
    addresses: Mapping[str, tuple[str, ...]]
    """The addresses of each name; the tuple is empty if the name does not resolve."""
    own_dns: bool = False
    """Whether the cluster's own DNS service answers the names."""
    old_addresses: tuple[str, ...] = ()
    """The other floating addresses that lead to the reverse proxy."""


def resolve_site_names(
    inventory: Inventory, addresses_of: Callable[[Iterable[str]], Mapping[str, tuple[str, ...]]]
) -> ResolvedSiteNames | None:
    """Look up the names of all sites with `addresses_of`. Return None if the inventory has no sites.

    A name that needs no record is left out if it has none.
    """
    sites = inventory.setting(Sites)
    floating = inventory.configuration.find_address(sites.address) if sites else None
    if sites is None or floating is None:
        return None
    names = tuple(dict.fromkeys(site.name for site in sites.sites if not site.needs_no_name))
    addresses_by_name = addresses_of(names)
    old_addresses = tuple(str(other.address) for other in inventory.configuration.addresses if other.leads_to_sites)
    needed = names if sites.names_known else sites.needed_names
    found = {name: addresses_by_name.get(name, ()) for name in names if name in needed or addresses_by_name.get(name)}
    return ResolvedSiteNames(str(floating.address), found, sites.names_known, old_addresses)


def add_site_dns_records(
    inventory: Inventory, names: Sequence[str], address: IPAddress, public_domains: Collection[str]
) -> tuple[Inventory, bool]:
    """Return the inventory with DNS records from these names to `address`, and whether it has a DNS service for them.

    `local` keeps queries for other kinds of records in the house (man 8 dnsmasq). It covers all names below, so it is left
    out for a site that is itself a public domain. These are the names in `public_domains`; they still get their address
    record.
    """
    lines = "".join(
        f"host-record={name},{address}\n" + (f"local=/{name}/\n" if name not in public_domains else "") for name in names
    )
    services = tuple(add_dnsmasq_file(service, "picluster-sites.conf", lines) for service in inventory.services)
    return replace(inventory, services=services), services != inventory.services


def list_manual_dns_entries(inventory: Inventory) -> list[str]:
    """Return the DNS entries that the user has to add in the router, such as `photos.home → 192.168.1.50`.

    The list is empty if the cluster answers the names itself.
    """
    sites = inventory.setting(Sites)
    floating = inventory.configuration.find_address(sites.address) if sites else None
    if sites is None or floating is None or sites.names_known:
        return []
    return [f"{name} → {floating.address}" for name in sites.needed_names]
