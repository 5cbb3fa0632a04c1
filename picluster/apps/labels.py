"""Labels that other programs read through Docker's socket. A container keeps them on the Pis, where nothing reads them.

The labels of Traefik and caddy-docker-proxy become sites (`picluster.apps.routes`).
"""

from __future__ import annotations

import re
from collections.abc import Iterable

READERS: tuple[tuple[str, str], ...] = (
    (r"ofelia|chadburn|deck-chores", "Define its jobs as timers: picluster docs timers"),
    (r"com\.centurylinklabs\.watchtower|diun|wud", "Use picluster update"),
    (r"autoheal|deunhealth", "picluster acts on health checks itself"),
    (r"docker-volume-backup|nautical-backup|(?:restic|stack)-(?:compose-)?back(?:up)?", "Use picluster backup"),
    (r"homepage|glance|flame|kuma|plugsy|dashy", "Add the app in that program's own settings"),
    (r"sh\.acme\.autoload", "Use a site, which gets its own certificate"),
    (r"tsdproxy|tsbridge|dockflare|pangolin|cloudflare\.tunnel|sablier", "Add a site for the app"),
)
"""The beginning of a program's labels, and what does its job here."""
NEEDS_NO_READER = re.compile(
    r"(?:traefik|caddy|org\.opencontainers|org\.label-schema|com\.docker)(?:[._].*)?"
    r"|(?:.*[._-])?(?:description|maintainer|authors?|version)"
)
"""The labels that become sites, and those that only describe the container."""
SWITCH = re.compile(r"(.+)[._](?:enabled?|schedule|cron)")
NAMESPACE = re.compile(r"(?:[a-z]{2,3}\.)?[^.]*")
"""The first word of a label, or the first two of a reversed domain."""


def list_unread_labels(labels: Iterable[str]) -> dict[str, str]:
    """Return the programs that the labels address, each with advice."""
    findings: dict[str, str] = {}
    unknown_labels: dict[str, list[str]] = {}
    for label in map(str.lower, labels):
        readers = ((re.match(rf"(?:{pattern})(?=[._]|$)", label), advice) for pattern, advice in READERS)
        if reader := next(((match[0], advice) for match, advice in readers if match), None):
            findings[reader[0]] = reader[1]
        elif not NEEDS_NO_READER.fullmatch(label):
            unknown_labels.setdefault(NAMESPACE.findall(label)[0], []).append(label)
    for namespace, names in unknown_labels.items():
        program = next((match[1] for match in map(SWITCH.fullmatch, names) if match), namespace)
        findings[program] = "They have no effect"
    return findings
