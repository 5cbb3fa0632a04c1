"""Limits on what a container uses, written as options of Podman and enforced by systemd.

A container runs in the control group of its unit, so Podman would accept these options and apply none. They become
settings of the unit instead (man 5 systemd.resource-control).
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Iterator
from typing import Any

from picluster.core.model.containers import Limits

PODMAN_MB = 32
"""The megabytes that are added to a memory limit: Podman runs in the same control group while it starts or stops."""
PODMAN_TASKS = 64
"""The tasks that are added to a limit on processes, for Podman itself."""
SIZE = re.compile(r"(\d{1,18}(?:\.\d{1,18})?)\s*([kmgt]?)i?b?", re.IGNORECASE | re.ASCII)
BYTES = {"": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40}


def parse_megabytes(text: str) -> int | None:
    """Return a size such as `1.5g` in megabytes, rounded up, or None if the text is not a size."""
    match = SIZE.fullmatch(text.strip())
    return math.ceil(float(match[1]) * BYTES[match[2].lower()] / (1 << 20)) if match else None


def parse_size(text: str) -> int:
    """Return a size such as `1.5g` in megabytes, rounded up. Like the other parsers here, it raises ValueError."""
    size_mb = parse_megabytes(text)
    if size_mb is None:
        raise ValueError("this is not a valid size")
    return size_mb


def _parse_swap_size(text: str) -> int:
    """Return the value of `--memory-swap` in megabytes, or -1 for unlimited swap."""
    return -1 if text == "-1" else parse_size(text)


def _parse_cpus(text: str) -> float:
    """Return the value of `--cpus`, a number of processors such as 1.5."""
    return float(_require_match(r"[0-9]{1,4}(?:\.[0-9]{0,9})?|\.[0-9]{1,9}", text))


def _parse_cpu_shares(text: str) -> int:
    """Return the value of `--cpu-shares`, a relative weight."""
    return int(_require_match(r"[0-9]{1,6}", text))


def _parse_cpu_set(text: str) -> str:
    """Return a list of processors such as `0-2,3` unchanged, or raise ValueError if it has another form."""
    return _require_match(r"[0-9]{1,4}(?:[-,][0-9]{1,4})*", text)


def _parse_process_limit(text: str) -> int:
    """Return the value of `--pids-limit`. The text "-1" becomes 0, which means no limit."""
    return max(0, int(_require_match(r"-1|[0-9]{1,7}", text)))


def _require_match(pattern: str, text: str) -> str:
    if not re.fullmatch(pattern, text):
        raise ValueError("this is not a valid limit")
    return text


def compute_cpu_percent(limits: Limits) -> int:
    """Return the limit on processor time as systemd's CPUQuota, or 0 if there is none."""
    return max(1, round(100 * limits.cpus)) if limits.cpus else 0


def build_limit_settings(limits: Limits, *, is_oneshot: bool = False) -> Iterator[str]:
    """Yield the settings of a systemd unit that enforce these limits on memory, processors and processes.

    As with Docker, a lack of memory kills only the largest process. The limit on processor time would slow Podman down too,
    so the runtime sets it after the start, and lifts it before the stop. A oneshot works only within its start.
    """
    if limits.memory_mb:
        yield f"MemoryMax={limits.memory_mb + PODMAN_MB}M"
        if limits.memory_and_swap_mb >= 0:
            total_mb = limits.memory_and_swap_mb or 2 * limits.memory_mb
            yield f"MemorySwapMax={max(0, total_mb - limits.memory_mb)}M"
        yield "OOMPolicy=continue"
    if limits.cpus and is_oneshot:
        yield f"CPUQuota={compute_cpu_percent(limits)}%"
    if limits.cpu_shares:
        yield f"CPUWeight={min(10_000, max(1, round(100 * limits.cpu_shares / 1_024)))}"
    if limits.cpu_set:
        yield f"AllowedCPUs={limits.cpu_set}"
    if limits.processes:
        yield f"TasksMax={limits.processes + PODMAN_TASKS}"


LIMIT_OPTIONS: dict[str, tuple[str, Callable[[str], Any]]] = {
    "memory_mb": ("--memory", parse_size),
    "memory_and_swap_mb": ("--memory-swap", _parse_swap_size),
    "cpus": ("--cpus", _parse_cpus),
    "cpu_shares": ("--cpu-shares", _parse_cpu_shares),
    "cpu_set": ("--cpuset-cpus", _parse_cpu_set),
    "processes": ("--pids-limit", _parse_process_limit),
}
"""Each field of `Limits` has its option, and the function that reads its value there and in a Compose file."""
