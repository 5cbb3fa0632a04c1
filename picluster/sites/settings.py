"""The sites of the house, as frozen values: `[sites]` of the inventory."""

from __future__ import annotations

from dataclasses import dataclass

from picluster.sites.acme.settings import Domain

FRONT_DOOR = "front-door"
"""The name of the service."""
HTTP_PORTS = (80, 443)


@dataclass(frozen=True, slots=True)
class Site:
    """A name, and what answers there."""

    name: str
    """`photos.home`."""
    port: int
    """Of the service, or of the machine outside the cluster."""
    service: str | None = None
    host: str | None = None
    """The IP address of a machine outside the cluster, in place of a service."""
    sticky: bool = False
    """Whether a client stays with the node that answered it first."""
    listen: int | None = None
    """The door's port for plain TCP; None: HTTP and HTTPS, by name."""
    visitor_address: bool = False
    """Whether requests name the visitor. Home Assistant refuses that from a proxy that it does not know."""
    https: bool = False
    """Whether the program behind the site speaks HTTPS."""
    holder: bool = False
    """Whether a service that runs everywhere is asked only at its floating address."""

    @property
    def url(self) -> str:
        return f"http://{self.name}/" if self.listen is None else f"{self.name}:{self.listen}"


@dataclass(frozen=True, slots=True)
class Sites:
    address: str
    """The name of the floating address at which all sites answer."""
    sites: tuple[Site, ...]
    names_known: bool = False
    """Whether the cluster's own DNS service answers the names."""
    public_domains: tuple[Domain, ...] = ()
    """Those whose certificates the nodes get themselves."""
