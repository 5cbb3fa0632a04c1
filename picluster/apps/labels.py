"""Labels that other programs read through Docker's socket. A container keeps them on the Pis, where nothing reads them.

The labels of Traefik and caddy-docker-proxy become sites (`picluster.apps.routes`).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from picluster.inventory.apps import Weight

READERS: tuple[tuple[str, str, Weight | None], ...] = (
    (r"ofelia|chadburn|deck-chores", "Write its jobs as timers: picluster docs timers", None),
    (r"com\.centurylinklabs\.watchtower|diun|wud", "Use picluster update", None),
    (r"autoheal|deunhealth", "picluster acts on health checks itself", None),
    (r"docker-volume-backup|nautical-backup|(?:restic|stack)-(?:compose-)?back(?:up)?", "Use picluster backup", None),
    (r"homepage|glance|flame|kuma|plugsy|dashy", "Enter the app in that program's own settings", None),
    (r"sh\.acme\.autoload", "Use a site, which gets its own certificate", Weight.DOUBTFUL),
    (r"tsdproxy|tsbridge|dockflare|pangolin|cloudflare\.tunnel|sablier", "Add a site for the app", Weight.DOUBTFUL),
)
"""The beginning of a program's labels, what does its job here, and whether clients may depend on it."""
SWITCH = re.compile(r"(?!traefik\.|caddy)(.+)[._](?:enabled?|schedule|cron)")
"""Any such label addresses a program. Others, as in org.opencontainers.image.title, only describe the container."""
JOB = re.compile(r"(?:ofelia|chadburn)\.job-[\w-]+\.([^.]+)\.schedule|deck-chores\.([^.]+)\.(?:cron|interval|date)")


def list_unread_labels(labels: Mapping[str, str]) -> Iterator[tuple[str, str, Weight | None]]:
    """Yield each program that the labels address, with the advice and the weight for the app's verdict."""
    findings = {}
    for label in map(str.lower, labels):
        readers = ((re.match(rf"(?:{pattern})(?=[._]|$)", label), advice, weight) for pattern, advice, weight in READERS)
        unknown_reader = (SWITCH.fullmatch(label), "Check whether the app depends on that program", None)
        match, advice, weight = next((reader for reader in readers if reader[0]), unknown_reader)
        if match:
            findings[match[match.lastindex or 0]] = (advice, weight)
    yield from ((program, advice, weight) for program, (advice, weight) in findings.items())


def list_scheduled_jobs(labels: Mapping[str, str]) -> list[str]:
    """Return the jobs that a scheduler would start, under names that a timer can have."""
    matches = filter(None, map(JOB.fullmatch, map(str.lower, labels)))
    return ["-".join(re.findall(r"[a-z0-9]+", match[1] or match[2]))[:32].strip("-") or "job" for match in matches]
