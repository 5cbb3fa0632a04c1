"""Runs many simulations, one for each seed, on all processors, and reports the results in one table.

A simulation is a `picluster.lab.simulation.world.World`. For each one with a violation the report has the seed and the
command that repeats it.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass, field
from functools import partial
from typing import TypedDict, Unpack

from picluster.lab.simulation.world import Outcome, World

NANOSECONDS_PER_HOUR = 3_600_000_000_000
SEEDS_AT_ONCE = 8


class SimulationKind(TypedDict, total=False):
    """The options of a `World` that the command line has."""

    services: bool
    gateway: bool
    recovery: bool


@dataclass(slots=True)
class Report:
    """The results of all simulations."""

    seeds: int = 0
    lasted_ns: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    moves: Counter[str] = field(default_factory=Counter)
    longest_dark: Outcome | None = None
    """The simulation in which an address had no holder for the largest share of the promised time."""
    failed: list[Outcome] = field(default_factory=list)

    def add(self, outcome: Outcome) -> None:
        """Add one simulation's outcome to the totals, and keep it if it has a violation or the slowest recovery."""
        self.seeds += 1
        self.lasted_ns += outcome.lasted_ns
        self.faults += outcome.faults
        self.moves += outcome.moves
        if outcome.violations:
            self.failed.append(outcome)
        elif self.longest_dark is None or outage_share_of(outcome) > outage_share_of(self.longest_dark):
            self.longest_dark = outcome

    @property
    def virtual_hours(self) -> float:
        return self.lasted_ns / NANOSECONDS_PER_HOUR


def outage_share_of(outcome: Outcome) -> float:
    """Return the longest time without a holder after the faults, as a share of the promised time."""
    return outcome.dark_ns / outcome.promised_ns if outcome.promised_ns else 0.0


def simulate_seed(seed: int, **kind: Unpack[SimulationKind]) -> Outcome:
    return World(seed, **kind).run()


def simulate_with_transcript(seed: int, write: Callable[[str], None], **kind: Unpack[SimulationKind]) -> Outcome:
    """Run one simulation with a transcript. Each line has the true time in ms, the node, and its input (◀ from a peer, ◆
    from its own machine) or output (▶)."""
    return World(seed, write=write, **kind).run()


def simulate_seeds(first: int, seeds: int, jobs: int | None = None, **kind: Unpack[SimulationKind]) -> Iterator[Outcome]:
    """Yield the outcomes of `seeds` simulations from the seed `first` on, in order.

    `jobs` processes compute them; None means one for each processor.
    """
    seed_range = range(first, first + seeds)
    simulate = partial(simulate_seed, **kind)
    jobs = jobs or os.cpu_count() or 1
    if jobs == 1:
        yield from map(simulate, seed_range)
        return
    with ProcessPoolExecutor(jobs) as pool:
        yield from pool.map(simulate, seed_range, chunksize=SEEDS_AT_ONCE)


def format_report(report: Report, **kind: Unpack[SimulationKind]) -> str:
    lines = [
        f"{report.seeds} worlds, {report.virtual_hours:.2f} virtual hours",
        "",
        *_format_counts("faults", report.faults),
        "",
        *_format_counts("moves, by cause", report.moves),
        "",
    ]
    longest = report.longest_dark
    if longest is not None:
        outage_ms = longest.dark_ns / 1e6
        promised_ms = longest.promised_ns / 1e6
        lines.append(
            f"longest outage after the last fault: {outage_ms:.1f} of {promised_ms:.1f} ms promised (seed {longest.seed})"
        )
    lines.append(f"violations: {len(report.failed) or 'none'}")
    for outcome in report.failed:
        lines += [
            f"  seed {outcome.seed}: {outcome.violations[0]}",
            f"    {replay_command(outcome.seed, **kind)}",
        ]
    return "\n".join(lines)


def as_dictionary(report: Report) -> dict[str, object]:
    longest = report.longest_dark
    return {
        "worlds": report.seeds,
        "virtual_hours": report.virtual_hours,
        "faults": dict(report.faults.most_common()),
        "moves": dict(report.moves.most_common()),
        "longest_dark": None
        if longest is None
        else {"seed": longest.seed, "dark_ms": longest.dark_ns / 1e6, "promised_ms": longest.promised_ns / 1e6},
        "violations": [
            {"seed": outcome.seed, "kind": violation.sin.value, "true_ms": violation.true_ns / 1e6, "text": violation.text}
            for outcome in report.failed
            for violation in outcome.violations
        ],
    }


def replay_command(seed: int, **kind: Unpack[SimulationKind]) -> str:
    """Return the command that repeats this simulation with a transcript."""
    options = "".join(f"--{name} " for name, is_on in kind.items() if is_on)
    return f"picluster simulate {options}--seed {seed} --transcript"


def _format_counts(title: str, counts: Counter[str]) -> list[str]:
    cells = [f"{name:<18}{count:>8}" for name, count in counts.most_common()]
    rows = [f"  {'    '.join(cells[start : start + 3])}" for start in range(0, len(cells), 3)]
    return [f"{title}: {counts.total()}", *rows]
