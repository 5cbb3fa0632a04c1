"""The section `[http]`: whether every node serves the status page, on which port, and for whom."""

from __future__ import annotations

import re
from collections.abc import Iterator

from picluster.core.home_network import is_private_name
from picluster.core.model.inventory import DEFAULT_PORT, IPNetwork
from picluster.inventory.network import EXAMPLE_SUBNET, parse_subnet
from picluster.inventory.section import Section
from picluster.inventory.value_reader import Table, quote_value
from picluster.monitoring.web.settings import Http

LOWEST_PORT = 1_024
"""Lower ports need root's rights, and the companion has none."""
EXAMPLE_NAMES = '["home.example.org"]'


def read_http(root: Table) -> Http | None:
    """Read the inventory's section `[http]`. Return None if the pages are switched off."""
    section = root.section("http")
    port = section.read_integer("port", LOWEST_PORT, 65_535, DEFAULT_PORT) if "port" in section else None
    names = dict.fromkeys((*_read_names(section), *_list_public_names(root)))
    http = Http(port, _read_networks(section, "networks"), _read_networks(section, "clients"), tuple(names))
    return http if section.read_flag("enabled", default=True) else None


def _read_networks(section: Table, key: str) -> tuple[IPNetwork, ...]:
    texts = section.read_names(key, f"[{EXAMPLE_SUBNET}]") or ()
    return tuple(network for text in texts if (network := parse_subnet(section, key, text)))


def _read_names(section: Table) -> Iterator[str]:
    for name in section.read_names("names", EXAMPLE_NAMES) or ():
        if re.fullmatch(r"[\w-]+(\.[\w-]+)*", name, re.ASCII):
            yield name.lower()
        else:
            fix = f"Use a name without a port or a star, as in names = {EXAMPLE_NAMES}. It includes all names below it"
            section.add("names", f"{quote_value(name)} is not a domain", fix)


def _list_public_names(root: Table) -> Iterator[str]:
    """Yield the names of sites and the DNS service's domain, unless they are private. Their own features judge them."""
    domains = (service.read_string("local_domain", '"lan"') for service in root.named_sections("services", "dns").values())
    yield from (domain for domain in domains if domain and not is_private_name(f"pi.{domain}"))
    names = (key.partition("/")[0] for key in root.domain_sections("sites", "photos.home", with_paths=True)[1])
    yield from (name for name in names if not is_private_name(name))


PART = Section(
    keys={"": ("http",), "http": ("enabled", "port", "networks", "clients", "names")},
    kind=Http,
    exported="http",
    read=read_http,
)
