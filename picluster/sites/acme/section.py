"""The sections `[certificates."DOMAIN"]`, and the service that follows from them."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Sequence

from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service
from picluster.inventory.value_reader import Table, quote_value
from picluster.sites.acme.settings import (
    ACME_DIRECTORY,
    LETS_ENCRYPT,
    PEER_KEY,
    PEER_KEY_SECRET,
    RESOLVERS,
    SERVICE,
    SETTINGS_FILE,
    Domain,
    Member,
    Settings,
    is_within_domain,
    list_certificate_names,
    name_credentials_file,
)
from picluster.sites.settings import private_domain_of

EXAMPLE = "example.org"
PORT_STEP = 4
"""The daemon's port, counted from the agent's. The replicator, the reverse proxy's checks and the notifier lie between."""
UNIT = "picluster-certificates.service"
UNIT_TEXT = """\
[Unit]
Description=picluster: renews public certificates, and shares them with the other nodes
After=network.target
StartLimitIntervalSec=0

[Service]
Type=notify
ExecStart=/opt/picluster/bin/python3 -m picluster.sites.acme.daemon.entry
Restart=always
RestartSec=5s
Nice=5

StateDirectory=picluster-certificates
StateDirectoryMode=0700
ConfigurationDirectory=haproxy/sites
RuntimeDirectory=picluster-notes/certificates
# Root, to reload HAProxy. The group may ask the agent.
SupplementaryGroups=picluster
CapabilityBoundingSet=
NoNewPrivileges=yes
UMask=0077
InaccessiblePaths=-/etc/picluster
ProtectSystem=strict
ProtectHome=yes
PrivateTmp=yes
PrivateDevices=yes
RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6 AF_NETLINK
RestrictNamespaces=yes
LockPersonality=yes
SystemCallArchitectures=native

[Install]
WantedBy=multi-user.target
"""
TEXT_KEYS = {
    "provider": (r"(?!manual$)[a-z0-9][a-z0-9-]*", "desec", "is not a DNS provider that lego can use unattended"),
    "email": (r"[^\s@/\\.-][^\s@/\\]*@[A-Za-z0-9.-]+", "me@example.org", "is not an e-mail address"),
    "server": (r"https://[!-~]+", LETS_ENCRYPT, "is not an ACME directory's HTTPS URL"),
}
"""The keys with a text value, each with its pattern, an example, and the message for a value that does not match."""
RESOLVER = re.compile(r"(?:[\w.-]+|\[[\da-fA-F:]+\])(?::\d{1,5})?|[\da-fA-F:]+")


def read_domains(root: Table, sites: Sequence[str]) -> tuple[Domain, ...]:
    """Read `[certificates]`, and return the public domains that contain at least one of the sites.

    A site belongs to the longest domain that it is in. A mistake is recorded for a domain that is not public, and a warning
    for one without a site.
    """
    _, sections = root.domain_sections("certificates", EXAMPLE)
    domain_by_site = {
        site: max((name for name in sections if is_within_domain(site, name)), key=len, default="") for site in sites
    }
    domains = []
    for name, section in sections.items():
        domain = _read_domain(name, section, [site for site in sites if domain_by_site[site] == name])
        if "." not in name or private_domain_of(f"site.{name}"):
            fix = "Delete the section: picluster issues certificates for private domains"
            section.findings.add(section.path, f"{name} is not a public domain", fix)
        elif domain.names:
            domains.append(domain)
        else:
            fix = f"Add a section such as [sites.{quote_value(f'photos.{name}')}]"
            section.findings.warn(section.path, f"no site is in {name}, so no certificate is requested", fix)
    return tuple(domains)


def _read_domain(name: str, section: Table, sites: Sequence[str]) -> Domain:
    """Read one section `[certificates."DOMAIN"]`; `sites` are the host names that its certificate must cover."""
    return Domain(
        name,
        list_certificate_names(name, sites),
        _read_validated_text(section, "provider", None),
        _read_validated_text(section, "email", f"hostmaster@{name}"),
        _read_validated_text(section, "server", LETS_ENCRYPT),
        _read_resolvers(section) if "resolvers" in section else RESOLVERS,
        _read_lego_options(section) if "options" in section else (),
    )


def _read_resolvers(section: Table) -> tuple[str, ...]:
    """Return the list `resolvers` of a section, and warn of each entry that is not a single name server."""
    resolvers = section.read_strings("resolvers", json.dumps(RESOLVERS))
    for resolver in (resolver for resolver in resolvers if not RESOLVER.fullmatch(resolver)):
        section.warn(
            "resolvers",
            f"{quote_value(resolver)} is not a single name server",
            f"List each separately: {json.dumps(RESOLVERS)}",
        )
    return resolvers


def _read_lego_options(section: Table) -> tuple[str, ...]:
    """Return the list `options` of a section, and warn of entries that lego would misread.

    Which options exist depends on the Pis' version of lego, so only their shape is checked.
    """
    options = section.read_strings("options", '["--dns.disable-cp"]')
    for previous_option, option in itertools.pairwise(("", *options)):
        if match := re.fullmatch(r"(--?[\w.-]+) +(.*)", option):
            section.warn(
                "options",
                f"lego receives {quote_value(option)} as a single argument",
                f"Write {quote_value(f'{match[1]}={match[2]}')}",
            )
        elif not option.startswith("-") and not re.fullmatch(r"-[^= ]+", previous_option):
            section.warn("options", f"lego treats {quote_value(option)} as a command", "Start each option with --")
    return options


def _read_validated_text(section: Table, key: str, default: str | None) -> str:
    """Return the text of a key or its default, and record a mistake if the text does not match the key's pattern.

    The key is required if `default` is None.
    """
    pattern, example, problem = TEXT_KEYS[key]
    value = section.read_string(key, quote_value(example), required=default is None)
    if value is not None and not (value.isprintable() and re.fullmatch(pattern, value)):
        section.add(key, f"{quote_value(value)} {problem}", f"Use a value such as {quote_value(example)}")
    return value or default or ""


def build_certificates_service(root: Table, inventory: Inventory, address: str, domains: tuple[Domain, ...]) -> Service:
    """Return the service `certificates`, which renews public certificates. Record a mistake if its name is taken.

    The service has neither an address nor a check: a failed renewal must not move the reverse proxy, or stop a rolling
    reboot.
    """
    if any(service.name == SERVICE for service in inventory.services):
        root.add(
            "certificates", f"it needs the name {SERVICE}, which a service already uses", f"Rename [services.{SERVICE}]"
        )
    members = tuple(Member(node.name, node.port + PORT_STEP) for node in inventory.nodes if node.role is Role.MEMBER)
    settings = json.dumps(to_plain(Settings(address, domains, members)), indent=2)
    credentials = (name_credentials_file(domain.name) for domain in domains)
    return Service(
        SERVICE,
        UNIT,
        RunMode.EVERYWHERE,
        packages=("lego", "ca-certificates", "openssl"),
        made_files=((f"/etc/systemd/system/{UNIT}", UNIT_TEXT), (f"{ACME_DIRECTORY}/{SETTINGS_FILE}", f"{settings}\n")),
        secrets=(
            (f"{ACME_DIRECTORY}/{PEER_KEY}", PEER_KEY_SECRET),
            *((f"{ACME_DIRECTORY}/{name}", name) for name in credentials),
        ),
    )
