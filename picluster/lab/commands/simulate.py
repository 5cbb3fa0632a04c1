"""Test the failover rules under seeded faults: a whole cluster in memory, with drifting clocks, a network that loses,
delays and repeats datagrams, machines that freeze, crash and lose power, moves by users, and changes of the voters.

    picluster simulate --seeds 2000              2,000 simulated clusters, with a summary
    picluster simulate --seed 17 --transcript    one of them, line by line
    picluster simulate --services --seeds 100    with services that may not run twice
    picluster simulate --gateway --seeds 100     two nodes, and the gateway breaks their tie
    picluster simulate --recovery --seeds 100    a majority dies, is given up, and returns

Two nodes must never answer for one address or run such a service, and after the last fault every address has to be held
within the guaranteed time. Exit code 1 if a simulation violates that; its seed is printed, and repeats it.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from functools import partial

from picluster.errors import PiclusterError
from picluster.lab.simulation import report as simulation


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--seeds", type=count, default=200, metavar="N", help="how many simulations (default: 200)")
    parser.add_argument("--first", type=int, default=0, metavar="N", help="the first seed (default: 0)")
    parser.add_argument("--jobs", type=count, metavar="N", help="processes (default: one for each processor)")
    parser.add_argument("--json", action="store_true", help="print the report as JSON")
    parser.add_argument("--seed", type=int, metavar="N", help="only this simulation")
    parser.add_argument("--services", action="store_true", help="with services that may not run twice")
    parser.add_argument("--gateway", action="store_true", help='two nodes with two_node = "gateway"')
    parser.add_argument("--recovery", action="store_true", help="with a recovery from a lost majority")
    parser.add_argument("--transcript", action="store_true", help="with --seed: print what happens, line by line")


def count(word: str) -> int:
    """A number from 1 on. Raises ValueError, which argparse reports."""
    value = int(word)
    if value < 1:
        raise ValueError(word)
    return value


def run(arguments: argparse.Namespace) -> int:
    if arguments.transcript and arguments.seed is None:
        raise PiclusterError("--transcript needs one simulation; name it with --seed")
    report = simulation.Report()
    kind = simulation.Kind(services=arguments.services, gateway=arguments.gateway, recovery=arguments.recovery)
    if arguments.seed is not None:
        play = partial(simulation.transcript, write=print) if arguments.transcript else simulation.play
        report.add(play(arguments.seed, **kind))
    else:
        _play_all(arguments, report, kind)
    print(json.dumps(simulation.as_dictionary(report), indent=2) if arguments.json else simulation.table(report, **kind))
    return 1 if report.failed else 0


def _play_all(arguments: argparse.Namespace, report: simulation.Report, kind: simulation.Kind) -> None:
    live, began = sys.stderr.isatty(), time.monotonic()
    for outcome in simulation.outcomes(arguments.first, arguments.seeds, arguments.jobs, **kind):
        report.add(outcome)
        if live:
            progress = f"{report.seeds}/{arguments.seeds} worlds, {report.virtual_hours:.2f} virtual hours"
            print(f"\r{progress}, {len(report.failed)} violations", end="", file=sys.stderr, flush=True)
    if live:
        print(f", {time.monotonic() - began:.0f} s", file=sys.stderr)
