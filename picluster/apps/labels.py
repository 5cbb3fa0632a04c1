"""Labels that other programs read through Docker's socket. A container keeps them on the Pis, where nothing reads them.

The labels of Traefik and caddy-docker-proxy become sites (`picluster.apps.routes`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from picluster.inventory.apps import Weight

READERS: tuple[tuple[str, str, Weight | None], ...] = (
    (r"ofelia|chadburn|deck-chores", "Define its jobs as timers: picluster docs timers", None),
    (r"com\.centurylinklabs\.watchtower|diun|wud", "Use picluster update", None),
    (r"autoheal|deunhealth", "picluster acts on health checks itself", None),
    (r"docker-volume-backup|nautical-backup|(?:restic|stack)-(?:compose-)?back(?:up)?", "Use picluster backup", None),
    (r"homepage|glance|flame|kuma|plugsy|dashy", "Add the app in that program's own settings", None),
    (r"sh\.acme\.autoload", "Use a site, which gets its own certificate", Weight.DOUBTFUL),
    (r"tsdproxy|tsbridge|dockflare|pangolin|cloudflare\.tunnel|sablier", "Add a site for the app", Weight.DOUBTFUL),
)
"""The beginning of a program's labels, what does its job here, and whether clients may depend on it."""
NEEDS_NO_READER = re.compile(
    r"(?:traefik|caddy|org\.opencontainers|org\.label-schema|com\.docker)(?:[._].*)?"
    r"|(?:.*[._-])?(?:description|maintainer|authors?|version)"
)
"""The labels that become sites, and those that only describe the container."""
SWITCH = re.compile(r"(.+)[._](?:enabled?|schedule|cron)")
NAMESPACE = re.compile(r"(?:[a-z]{2,3}\.)?[^.]*")
"""The first word of a label, or the first two of a reversed domain."""
HOST_LABEL = re.compile(r".*[._-](?:(?:sub)?domain|host(?:name)?|fqdn)s?")
HOST_NAME = re.compile(r"(?:[a-z0-9-]+\.)+[a-z][a-z0-9-]*", re.IGNORECASE)
JOB = re.compile(r"(?:ofelia|chadburn)\.job-[\w-]+\.([^.]+)\.schedule|deck-chores\.([^.]+)\.(?:cron|interval|date)")


def list_unread_labels(labels: Mapping[str, str]) -> Iterator[tuple[str, str, Weight | None]]:
    """Yield each program that the labels address, with the advice and the weight for the app's verdict."""
    findings: dict[str, tuple[str, Weight | None]] = {}
    unknown_labels: dict[str, dict[str, str]] = {}
    for label, value in ((label.lower(), value) for label, value in labels.items()):
        readers = ((re.match(rf"(?:{pattern})(?=[._]|$)", label), advice, weight) for pattern, advice, weight in READERS)
        if reader := next(((match[0], (advice, weight)) for match, advice, weight in readers if match), None):
            findings[reader[0]] = reader[1]
        elif not NEEDS_NO_READER.fullmatch(label):
            unknown_labels.setdefault(NAMESPACE.findall(label)[0], {})[label] = value
    for namespace, values in unknown_labels.items():
        program = next((match[1] for match in map(SWITCH.fullmatch, values) if match), namespace)
        findings[program] = _advise_on_unknown_labels(values)
    yield from ((program, advice, weight) for program, (advice, weight) in findings.items())


def _advise_on_unknown_labels(labels: Mapping[str, str]) -> tuple[str, Weight | None]:
    """A label that gives the container a host name is probably for a reverse proxy."""
    for label, value in labels.items():
        if HOST_LABEL.fullmatch(label) and (name := HOST_NAME.match(value)):
            return f"If they were for a proxy, add a site for {name[0]} and delete them", Weight.DOUBTFUL
    return "Check whether the app depends on that program", None


def list_scheduled_jobs(labels: Mapping[str, str]) -> list[str]:
    """Return the jobs that a scheduler would start, under names that a timer can have."""
    matches = filter(None, map(JOB.fullmatch, map(str.lower, labels)))
    return ["-".join(re.findall(r"[a-z0-9]+", match[1] or match[2]))[:32].strip("-") or "job" for match in matches]
