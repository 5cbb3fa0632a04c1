"""The names of the sites in the cluster's own DNS service."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from picluster.core.model.inventory import Inventory, IPAddress
from picluster.services.name_records import with_dnsmasq_file
from picluster.sites.settings import Sites


@dataclass(frozen=True, slots=True)
class NamesSeen:
    """Where the names of the sites lead."""

    address: str
    """Where they should: the floating address."""
    addresses: Mapping[str, tuple[str, ...]]
    """By name; empty where none is known."""
    own_dns: bool = False
    """Whether the cluster's own DNS service answers them."""


def names_seen(
    inventory: Inventory, addresses_of: Callable[[Iterable[str]], Mapping[str, tuple[str, ...]]]
) -> NamesSeen | None:
    """As this machine finds them; None where there are no sites."""
    sites = inventory.setting(Sites)
    floating = inventory.configuration.floating(sites.address) if sites else None
    if sites is None or floating is None:
        return None
    names = sites.names
    found = addresses_of(names)
    return NamesSeen(str(floating.address), {name: found.get(name, ()) for name in names}, sites.names_known)


def with_names(
    inventory: Inventory, names: Sequence[str], address: IPAddress, public: Collection[str]
) -> tuple[Inventory, bool]:
    """The inventory whose DNS service answers these names, and whether there is one. `local` keeps questions for other kinds
    of records in the house (man 8 dnsmasq). It covers all names below, so a site that is itself a `public` domain
    has none."""
    lines = "".join(
        f"host-record={name},{address}\n" + (f"local=/{name}/\n" if name not in public else "") for name in names
    )
    services = tuple(with_dnsmasq_file(service, "picluster-sites.conf", lines) for service in inventory.services)
    return replace(inventory, services=services), services != inventory.services


def names_to_enter(inventory: Inventory) -> list[str]:
    """What the user has to enter in the router: `photos.home → 192.168.1.50`. Empty where the cluster answers the names."""
    sites = inventory.setting(Sites)
    floating = inventory.configuration.floating(sites.address) if sites else None
    if sites is None or floating is None or sites.names_known:
        return []
    return [f"{name} → {floating.address}" for name in sites.names]
