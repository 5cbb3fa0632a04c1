"""The steps of a takeover, from the successor's journal."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from picluster.lab.booted.machine import Machine

STEPS = (
    (re.compile(r"info took address=(\S+)"), "the address {} is taken over"),
    (re.compile(r"starts (\S+) \(.*"), "the executor starts {}"),
    (re.compile(r"opened (\S+): turn.*"), "the volume {} is mounted"),
    (re.compile(r".* container init \w+ \(.*name=([\w-]+)"), "Podman has created {}"),
    (re.compile(r"Started container-(\S+)\.service"), "{} runs"),
)


def read_timeline(pi: Machine, cut_s: float, answered_s: float) -> Iterator[tuple[float, str]]:
    """Yield each step with its seconds since the cut. The arguments are times of day."""
    period = (f"--since=@{cut_s:.3f}", f"--until=@{answered_s:.3f}")
    for entry in map(json.loads, pi.run("journalctl", "--output=json", "--quiet", *period).splitlines()):
        for pattern, text in STEPS:
            if match := pattern.match(str(entry.get("MESSAGE"))):
                yield int(entry["__REALTIME_TIMESTAMP"]) / 1e6 - cut_s, text.format(match[1])
