"""Limits on what a container uses, written as options of Podman and enforced by systemd.

A container runs in the control group of its unit, so Podman would accept these options and apply none. They become
settings of the unit instead (man 5 systemd.resource-control).
"""

from __future__ import annotations

import math
import re
from collections.abc import Sequence
from dataclasses import dataclass

PODMAN_MB, PODMAN_TASKS = 32, 64
"""Added to a limit, since Podman itself runs in the same control group while it starts and stops the container."""
SIZE = re.compile(r"(\d{1,18}(?:\.\d{1,18})?)\s*([kmgt]?)i?b?", re.IGNORECASE | re.ASCII)
BYTES = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}
VALUES = {
    "--memory": SIZE,
    "--memory-swap": re.compile(f"-1|{SIZE.pattern}", SIZE.flags),
    "--cpus": re.compile(r"[0-9]{1,4}(?:\.[0-9]{0,9})?|\.[0-9]{1,9}"),
    "--cpu-shares": re.compile(r"[0-9]{1,6}"),
    "--cpuset-cpus": re.compile(r"[0-9]{1,4}(?:[-,][0-9]{1,4})*"),
    "--pids-limit": re.compile(r"-1|[0-9]{1,7}"),
}
"""The options that are enforced, with their valid values. 0 and -1 mean no limit."""
SHORT = {"-m": "--memory", "-c": "--cpu-shares"}
OTHERS = re.compile(r"--(?:memory-|cpu-|cpuset-|blkio-|device-(?:read|write)-|oom-kill-disable|cgroup-conf).*")


@dataclass(frozen=True, slots=True)
class Limits:
    settings: tuple[str, ...]
    """Lines for the unit."""
    options: tuple[str, ...]
    """The options that are left for Podman."""
    ignored: tuple[str, ...]
    """The names of those among them that are limits, too, or have an invalid value."""
    memory_mb: int
    """0: no limit."""


def limits_of(options: Sequence[str]) -> Limits:
    found: dict[str, str] = {}
    left: list[str] = []
    ignored: list[str] = []
    ahead = list(options)
    while ahead:
        word = ahead.pop(0)
        name, equals, value = word.partition("=")
        name = SHORT.get(name, name)
        if name in VALUES and VALUES[name].fullmatch(value if equals else "".join(ahead[:1])):
            found[name] = value if equals else ahead.pop(0)
        else:
            left.append(word)
            ignored += [name] if name in VALUES or OTHERS.fullmatch(name) else []
    memory_mb = megabytes(found.get("--memory", "0")) or 0
    settings = (*_memory(memory_mb, found.get("--memory-swap", "0")), *_processors(found))
    return Limits(settings, tuple(left), tuple(ignored), memory_mb)


def megabytes(text: str) -> int | None:
    """Of a size such as `1.5g`, rounded up; None if it is not a size."""
    match = SIZE.fullmatch(text.strip())
    return math.ceil(float(match[1]) * BYTES[match[2].lower()] / (1 << 20)) if match else None


def _memory(memory_mb: int, with_swap: str) -> list[str]:
    """As with Docker, swap is limited to the same amount by default, and only the largest process is killed."""
    if not memory_mb:
        return []
    total_mb = megabytes(with_swap)
    swap = [] if total_mb is None else [f"MemorySwapMax={max(0, (total_mb or 2 * memory_mb) - memory_mb)}M"]
    return [f"MemoryMax={memory_mb + PODMAN_MB}M", *swap, "OOMPolicy=continue"]


def _processors(found: dict[str, str]) -> list[str]:
    lines = []
    if cpus := float(found.get("--cpus", 0)):
        lines.append(f"CPUQuota={max(1, round(100 * cpus))}%")
    if shares := int(found.get("--cpu-shares", 0)):
        lines.append(f"CPUWeight={min(10_000, max(1, round(100 * shares / 1_024)))}")
    if cores := found.get("--cpuset-cpus"):
        lines.append(f"AllowedCPUs={cores}")
    if (tasks := int(found.get("--pids-limit", 0))) > 0:
        lines.append(f"TasksMax={tasks + PODMAN_TASKS}")
    return lines
