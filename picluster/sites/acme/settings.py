"""The public domains of `[certificates]`, as frozen values, and the files in which nodes get them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.secret_files import parse_secret_variables

SERVICE = "certificates"
ACME_DIRECTORY = "/etc/picluster-certificates"
"""The directory on a node with the daemon's settings, the key of its peers, and the credentials."""
SETTINGS_FILE = "settings.json"
PEER_KEY = "peers.key"
PEER_KEY_SECRET = f"sites/{PEER_KEY}"
"""The file in the cluster's secrets with the key by which the nodes authenticate each other."""
LETS_ENCRYPT = "https://acme-v02.api.letsencrypt.org/directory"
RESOLVERS = ("9.9.9.9:53", "1.1.1.1:53")
"""The home's own DNS server may answer the domain itself, and then hides the provider's name servers from lego."""
SLOW_PROVIDERS = {"desec": "DESEC", "ionos": "IONOS", "netcup": "NETCUP"}
"""The DNS providers that are slow to publish a record, each with the prefix of its variables in lego."""
PROPAGATION_S = 900
"""The time limit for slow providers. lego 4.9 waits one or two minutes; its makers have since raised that to this value for
IONOS and netcup."""


@frozen_dataclass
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


@frozen_dataclass
class Member:
    name: str
    port: int
    """The TCP port of its service `certificates`."""


@frozen_dataclass
class Settings:
    """The content of the certificate daemon's settings file."""

    address: str
    """The name of the reverse proxy's address, whose holder renews."""
    domains: tuple[Domain, ...]
    members: tuple[Member, ...]


def is_within_domain(site: str, domain: str) -> bool:
    """Return whether the name of a site is the domain itself or a name below it."""
    return site == domain or site.endswith(f".{domain}")


def list_certificate_names(domain: str, sites: Iterable[str]) -> tuple[str, ...]:
    """Return the names that a certificate needs for these sites: wildcards, and the domain itself if it is a site.

    With wildcards, another site needs no new certificate, and public logs of certificates do not list the sites.
    """
    return tuple(sorted({site if site == domain else f"*.{site.partition('.')[2]}" for site in sites}))


def name_credentials_file(domain: str) -> str:
    """Return the name of the file with a domain's DNS credentials, in the cluster's secrets and on the nodes."""
    return f"{domain}.env"


def read_credentials(content: bytes, source: str) -> dict[str, str]:
    """Parse the DNS provider's variables from lines `NAME=value`. Raises PiclusterError, which never quotes the file.

    `source` names the file in error messages.
    """
    return parse_secret_variables(content, source, "DESEC_TOKEN=your-token")


def add_propagation_timeout(provider: str, credentials: Mapping[str, str]) -> dict[str, str]:
    """Return the credentials plus lego's variable for a longer DNS timeout, if the provider is slow and none is set."""
    prefix = SLOW_PROVIDERS.get(provider)
    return {**({f"{prefix}_PROPAGATION_TIMEOUT": str(PROPAGATION_S)} if prefix else {}), **credentials}
