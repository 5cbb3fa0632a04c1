"""The rows of the benchmark, their figures, and the verdict on what they write."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

ZOO = ("home-assistant", "miniflux", "ntfy", "radicale", "syncthing")
APPLIES_A_DAY = 48
"""A spool is applied too rarely for any window, so that is measured apart and added for each half hour."""
MET = 0
MISSED = 1
NOT_MEASURED = 2


@dataclass(frozen=True, slots=True)
class Row:
    apps: tuple[str, ...]
    keep: str = ""
    """Without one, `services add` chooses."""
    most_gb: tuple[float, float] | None = None
    """The aims for a day, on the holder and on the successor."""

    @property
    def is_zoo(self) -> bool:
        return self.apps == ZOO


def _name_apps(count: int) -> tuple[str, ...]:
    return tuple(f"app{number}" for number in range(count))


ROWS = {
    "1": Row(_name_apps(1)),
    "10": Row(_name_apps(10), most_gb=(3, 1)),
    "10-keep-10s": Row(_name_apps(10), "10 s", most_gb=(20, 2)),
    "30": Row(_name_apps(30)),
    "zoo": Row(ZOO),
}


@dataclass(frozen=True, slots=True)
class Wear:
    """Gigabytes are those of a day."""

    holder_gb: float
    spooling_gb: float
    docker_gb: float
    apply_bytes: int
    """The successor writes so much to apply all spools once."""
    stray_flushes: int

    @property
    def successor_gb(self) -> float:
        return self.spooling_gb + APPLIES_A_DAY * self.apply_bytes / 1e9


def judge_wear(row: Row, wear: Wear) -> int:
    """Another program's `sync` only adds writes. So it cannot make a row pass, but it may have made it fail."""
    if row.most_gb is None or (wear.holder_gb <= row.most_gb[0] and wear.successor_gb <= row.most_gb[1]):
        return MET
    return NOT_MEASURED if wear.stray_flushes else MISSED


def describe_wear(row: Row, wear: Wear) -> Iterator[str]:
    yield f"GB a day: holder {wear.holder_gb:.2f}, successor {wear.successor_gb:.2f}, Docker {wear.docker_gb:.2f}"
    yield f"  the successor's are {wear.spooling_gb:.2f}, and {APPLIES_A_DAY} applies of {wear.apply_bytes / 1e6:.1f} MB"
    if wear.stray_flushes:
        yield f"  these are upper bounds: another program's sync flushed an unused card {wear.stray_flushes} times"
    if row.most_gb:
        verdict = {MET: "met", MISSED: "not met", NOT_MEASURED: "unknown. Run this on a quiet machine"}
        yield f"  aim {row.most_gb[0]:g} and {row.most_gb[1]:g}: {verdict[judge_wear(row, wear)]}"


def describe_shares(shares: Mapping[str, float]) -> str:
    return ", ".join(f"{name} {100 * share:.1f} %" for name, share in shares.items())


def describe_answers(times_s: Sequence[float], compose_s: float, lease_s: float) -> str:
    answers = f"answers after a power cut: first {min(times_s):.1f} s, last {max(times_s):.1f} s"
    return f"{answers}: the lease and {(max(times_s) - lease_s) / compose_s:.2f} times Compose's start of {compose_s:.1f} s"
