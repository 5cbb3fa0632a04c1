"""The sites of the house, as frozen values: `[sites]` of the inventory."""

from __future__ import annotations

from picluster.core import home_network
from picluster.core.frozen import frozen_dataclass
from picluster.core.home_network import is_private_name
from picluster.inventory.site_paths import EXACT
from picluster.sites.acme.settings import Domain

PRIVATE_DOMAINS = home_network.PRIVATE_DOMAINS
"""Names in .local are resolved by mDNS, and no site has one."""


def private_domain_of(site: str) -> str | None:
    """Return the private domain of a site, such as `home` for `photos.home`, or None if it is in no private domain."""
    return next((domain for domain in PRIVATE_DOMAINS if site.endswith(f".{domain}")), None)


REVERSE_PROXY = "front-door"
"""The name of the service. Nodes and scripts know it."""
UNIT = "haproxy.service"
DROP_IN = f"/etc/systemd/system/{UNIT}.d/sites.conf"
HTTP_PORTS = (80, 443)
OVERVIEW_PAGE = "sites.html"
"""The path at which the bare address lists the sites, also if a site has that address."""
ACCESS_RULES_CONFIRMED = "/run/picluster/guards-confirmed"
"""The file without which the reverse proxy does not start (`picluster.sites.missed_access_rules`)."""


@frozen_dataclass
class Site:
    """A host name, optionally with a path, and the service or machine to which the reverse proxy forwards its requests."""

    name: str
    """The host name, such as `photos.home`."""
    port: int
    """The port of the service, or of the machine outside the cluster."""
    service: str | None = None
    host: str | None = None
    """The IP address of a machine outside the cluster, in place of a service."""
    sticky: bool = False
    """Whether a client stays with the node that answered it first."""
    listen: int | None = None
    """The reverse proxy's port for plain TCP. If None, the site answers by name over HTTP and HTTPS."""
    visitor_address: bool = False
    """Whether requests name the visitor. Home Assistant refuses that from a proxy that it does not know."""
    https: bool = False
    """Whether the program behind the site speaks HTTPS."""
    holder: bool = False
    """Whether a service that runs everywhere is asked only at its floating address."""
    path: str = ""
    """The path whose requests this site gets, as `picluster.inventory.site_paths` describes."""
    users: str | None = None
    """The name of the list of users who may log in. Without one, no password is asked for."""
    allow: tuple[str, ...] | None = None
    """The networks whose visitors are let in. None lets in everybody, and an empty list nobody."""
    https_only: bool = False
    """Whether a request by plain HTTP is redirected to HTTPS, before any password is asked for."""
    bare_address: str = ""
    """The reverse proxy's address as the host of a URL, if the site also gets the requests for it. It then needs no DNS."""
    is_https_implied: bool = False
    """Whether `https_only` only follows from `users`."""
    closes_port: bool = False
    """Whether its access rule also keeps the network from its service's port."""
    local_name: str = ""
    """The name in `.local` under which the home reaches it too."""

    @property
    def key(self) -> str:
        """The name of the site's section in the inventory: its host name and path."""
        return self.name + self.path

    @property
    def backend(self) -> str:
        """The name of the site's backend in HAProxy: its key, escaped since HAProxy allows few characters."""
        return "".join(letter if letter.isalnum() or letter in ".-" else f"_{ord(letter):x}" for letter in self.key)

    @property
    def is_guarded(self) -> bool:
        """Whether the site has a login or limits the addresses of its visitors."""
        return self.users is not None or self.allow is not None

    @property
    def needs_no_name(self) -> bool:
        """Whether it answers at the bare address. HTTPS needs the name."""
        return bool(self.bare_address) and not self.https_only

    @property
    def needs_dns(self) -> bool:
        """Whether a device needs a DNS record for it. Whoever has chosen a public name means to use that."""
        has_stand_in = bool(self.local_name) and not self.https_only and is_private_name(self.name)
        return not (self.needs_no_name or has_stand_in)

    @property
    def url(self) -> str:
        """The URL at which visitors open the site, or `name:port` for plain TCP."""
        host = self.bare_address if self.needs_no_name else self.name
        return (
            f"{'https' if self.https_only else 'http'}://{host}{self.path.removesuffix(EXACT) or '/'}"
            if self.listen is None
            else f"{self.name}:{self.listen}"
        )


@frozen_dataclass
class Sites:
    """All sites of a cluster, and the settings that they share."""

    address: str
    """The name of the floating address at which all sites answer."""
    sites: tuple[Site, ...]
    names_known: bool = False
    """Whether the cluster's own DNS service answers the names."""
    public_domains: tuple[Domain, ...] = ()
    """The domains whose certificates the nodes get themselves."""

    @property
    def names(self) -> tuple[str, ...]:
        """The host names of all sites, without duplicates."""
        return tuple(dict.fromkeys(site.name for site in self.sites))

    @property
    def bare_site(self) -> Site | None:
        """The site that opens at the reverse proxy's address."""
        return next((site for site in self.sites if site.bare_address), None)

    @property
    def needed_names(self) -> tuple[str, ...]:
        """The host names that devices have to look up in DNS. A name in `.local` stands in for a private one."""
        return tuple(dict.fromkeys(site.name for site in self.sites if site.needs_dns))

    @property
    def http_names(self) -> tuple[str, ...]:
        """The names that answer by HTTP and HTTPS, and not at a port of their own."""
        return tuple(dict.fromkeys(site.name for site in self.sites if site.listen is None))
