"""The public domains of `[certificates]`, as frozen values, and the files in which nodes get them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from picluster.core.secret_files import variables_in

SERVICE = "certificates"
PLACE = "/etc/picluster-certificates"
SETTINGS, PEER_KEY = "settings.json", "peers.key"
"""In `PLACE`, beside the credentials."""
PEER_KEY_SECRET = f"sites/{PEER_KEY}"
"""In the cluster's secrets: the key by which the nodes know each other."""
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
RESOLVERS = ("9.9.9.9:53", "1.1.1.1:53")
"""The home's own DNS server may answer the domain itself, and then hides the provider's name servers from lego."""
SLOW_PROVIDERS = {"desec": "DESEC", "ionos": "IONOS", "netcup": "NETCUP"}
"""With the beginning of their variables."""
PROPAGATION_S = 900
"""lego 4.9 waits one or two minutes for them; its makers have since raised that to this for IONOS and netcup."""


@dataclass(frozen=True, slots=True)
class Domain:
    """One certificate, and how to get it."""

    name: str
    names: tuple[str, ...]
    """What the certificate is for: `*.example.org`."""
    provider: str
    """lego's code for the DNS provider."""
    email: str
    server: str = LETS_ENCRYPT
    resolvers: tuple[str, ...] = RESOLVERS
    options: tuple[str, ...] = ()
    """More global options of lego."""


@dataclass(frozen=True, slots=True)
class Member:
    name: str
    port: int
    """The TCP port of its service `certificates`."""


@dataclass(frozen=True, slots=True)
class Settings:
    address: str
    """The name of the front door's address, whose holder renews."""
    domains: tuple[Domain, ...]
    members: tuple[Member, ...]


def is_within(site: str, domain: str) -> bool:
    return site == domain or site.endswith(f".{domain}")


def certified_names(domain: str, sites: Iterable[str]) -> tuple[str, ...]:
    """Wildcards, so that another site needs no new certificate, and public logs of certificates do not list the sites."""
    return tuple(sorted({site if site == domain else f"*.{site.partition('.')[2]}" for site in sites}))


def credentials_file(domain: str) -> str:
    """Its name in the cluster's secrets, and in `PLACE`."""
    return f"{domain}.env"


def read_credentials(content: bytes, source: str) -> dict[str, str]:
    """The provider's variables, a line `NAME=value` each. Raises PiclusterError, which quotes nothing of the file."""
    return variables_in(content, source, "DESEC_TOKEN=your-token")


def with_patience(provider: str, credentials: Mapping[str, str]) -> dict[str, str]:
    """The variables for lego, with a time limit for the record unless the user has set one."""
    prefix = SLOW_PROVIDERS.get(provider)
    return {**({f"{prefix}_PROPAGATION_TIMEOUT": str(PROPAGATION_S)} if prefix else {}), **credentials}
