"""Test the failover rules with reproducible random faults. It simulates a whole cluster in memory, with clock drift,
lost, delayed and duplicated packets, freezes, crashes, power cuts, manual moves and voter changes.

    picluster simulate --seeds 2000              simulate 2,000 clusters, and print a summary
    picluster simulate --seed 17 --transcript    print one simulation line by line
    picluster simulate --services --seeds 100    add single-instance services
    picluster simulate --gateway --seeds 100     simulate two nodes with the gateway as tie-breaker
    picluster simulate --recovery --seeds 100    lose a majority, recover, then bring the lost nodes back

Two nodes must never answer for the same address or run the same single-instance service. After the last fault, every address
must be held within the guaranteed time. If a simulation violates that, the exit code is 1, and a command to reproduce it is
printed. See docs/concepts/failover.md.
"""

from __future__ import annotations

import json
import sys
import time
from functools import partial

from picluster.core.console.command import Command
from picluster.core.console.options import Options, flag, option
from picluster.errors import PiclusterError
from picluster.lab.simulation import report as simulation


def parse_count(text: str) -> int:
    """Parse a whole number of at least 1. Raises ValueError for anything else."""
    number = int(text)
    if number < 1:
        raise ValueError(text)
    return number


class SimulateOptions(Options):
    seeds: int = option(
        "--seeds", parse=parse_count, default=200, metavar="N", help="the number of simulations to run (default: 200)"
    )
    first: int = option("--first", parse=int, default=0, metavar="N", help="the seed of the first simulation (default: 0)")
    jobs: int | None = option(
        "--jobs",
        parse=parse_count,
        metavar="N",
        help="the number of simulations that run at once (default: one per CPU)",
    )
    json: bool = flag("--json", help="print the report as JSON")
    seed: int | None = option("--seed", parse=int, metavar="N", help="run only the simulation with this seed")
    services: bool = flag("--services", help="also simulate single-instance services")
    gateway: bool = flag("--gateway", help='simulate two nodes with the gateway as tie-breaker (two_node = "gateway")')
    recovery: bool = flag("--recovery", help="also simulate a recovery from a lost majority")
    transcript: bool = flag("--transcript", help="print each event of the simulation; needs --seed")


def run(options: SimulateOptions) -> int:
    """Run the simulations, or only that of `--seed`, and print their report. Return 1 if any of them violated a guarantee,
    else 0. Raises PiclusterError for `--transcript` without `--seed`."""
    if options.transcript and options.seed is None:
        raise PiclusterError("--transcript needs one simulation; choose it with --seed")
    report = simulation.Report()
    kind = simulation.SimulationKind(services=options.services, gateway=options.gateway, recovery=options.recovery)
    if options.seed is not None:
        play = partial(simulation.simulate_with_transcript, write=print) if options.transcript else simulation.simulate_seed
        report.add(play(options.seed, **kind))
    else:
        _run_simulations(options.first, options.seeds, options.jobs, report, kind)
    print(
        json.dumps(simulation.as_dictionary(report), indent=2) if options.json else simulation.format_report(report, **kind)
    )
    return 1 if report.failed else 0


def _run_simulations(
    first_seed: int, seed_count: int, jobs: int | None, report: simulation.Report, kind: simulation.SimulationKind
) -> None:
    """Run the simulations of consecutive seeds and add their outcomes to `report`, showing progress in a terminal. `jobs` is
    the number of processes; None means one for each processor."""
    shows_progress = sys.stderr.isatty()
    started_s = time.monotonic()
    for outcome in simulation.simulate_seeds(first_seed, seed_count, jobs, **kind):
        report.add(outcome)
        if shows_progress:
            progress = f"{report.seeds}/{seed_count} worlds, {report.virtual_hours:.2f} virtual hours"
            print(f"\r{progress}, {len(report.failed)} violations", end="", file=sys.stderr, flush=True)
    if shows_progress:
        print(f", {time.monotonic() - started_s:.0f} s", file=sys.stderr)


COMMAND = Command(SimulateOptions, run)
