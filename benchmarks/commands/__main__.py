"""Times the commands that an owner waits for, on a small and a large cluster. Needs a quiet machine.

    make bench-commands
    make bench-commands ARGS="--only without-pis --small 3x2 --large 3x20"

The part with Pis needs root. There, Compose or plain `ssh` runs beside each command that has such a peer. The tables are
sorted by the gap to the peer, which is the whole time where there is none. The exit code is 1 if a time grows faster than
the input, and 2 if something could not be measured.
"""

import argparse
import compileall
import os
import random
import sys
import tempfile
from collections.abc import Callable
from functools import partial

import picluster
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED
from benchmarks.commands.inputs import Size, parse_size
from benchmarks.commands.report import Samples, describe_steep_growth, format_timings
from benchmarks.commands.with_pis import MOST_APPS, measure_with_pis
from benchmarks.commands.without_pis import measure_without_pis
from benchmarks.progress import Progress
from picluster.errors import LabError
from picluster.lab.booted.hardware import PROFILES, Hardware
from picluster.lab.booted.machine import find_booted_lab_obstacle
from tests.support.releases import RELEASES

WITHOUT_PIS = "without-pis"
WITH_PIS = "with-pis"
SIZES = {WITHOUT_PIS: (Size(3, 10), Size(30, 100)), WITH_PIS: (Size(3, 3), Size(5, 30))}
Measurement = Callable[[Size, random.Random, int, Samples], int]


def run_part(part: str, measure: Measurement, sizes: tuple[Size, Size], seed: int, runs: int) -> int:
    """Print the part's table, and return its exit code."""
    progress = Progress()
    code = MET
    with tempfile.TemporaryFile("a+") as file:
        samples = Samples(file)
        for size in dict.fromkeys(sizes):
            progress.say(f"{part}: {size}")
            try:
                if measure(size, random.Random(seed), runs, samples):
                    code = NOT_MEASURED
            except (LabError, OSError) as error:
                print(f"{part} was not measured: {error}", file=sys.stderr)
                code = NOT_MEASURED
        timings = samples.compute_medians()
    steep_lines = list(describe_steep_growth(timings, *sizes))
    heading = f"{part}: seed {seed}, load average of this machine {os.getloadavg()[0]:.1f}"
    print("", heading, *format_timings(timings), *steep_lines, sep="\n", flush=True)
    return code or (MISSED if steep_lines else MET)


def main() -> int:
    parser = argparse.ArgumentParser("bench-commands", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", choices=tuple(SIZES), help="run one part")
    parser.add_argument("--small", type=parse_size, metavar="PISxAPPS", help="default: 3x10 without Pis, 3x3 with them")
    parser.add_argument("--large", type=parse_size, metavar="PISxAPPS", help="default: 30x100 without Pis, 5x30 with them")
    parser.add_argument(
        "--runs", type=int, default=3, help="take the median of so many runs, where a command can be repeated"
    )
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="repeat the inputs of an earlier run")
    parser.add_argument("--like", choices=tuple(PROFILES), default="", help="slow the Pis down to this board")
    parser.add_argument("--release", choices=tuple(RELEASES), default="", help="measure an earlier release, with Pis only")
    options = parser.parse_args()
    if options.release and options.only != WITH_PIS:
        parser.error(f"--release needs --only {WITH_PIS}")
    hardware = Hardware(like=options.like)
    sizes = {
        part: (options.small or small, options.large or large)
        for part, (small, large) in SIZES.items()
        if options.only in (None, part)
    }
    if options.runs < 1:
        parser.error("--runs must be at least 1")
    for small, large in sizes.values():
        if small.pis > large.pis or small.apps > large.apps:
            parser.error(f"the small cluster ({small}) exceeds the large one ({large}). Give both --small and --large")
    if WITH_PIS in sizes:
        too_many = f"booted Pis take at most {MOST_APPS} apps" if sizes[WITH_PIS][1].apps > MOST_APPS else ""
        if refusal := too_many or find_booted_lab_obstacle(hardware):
            parser.error(f"{refusal}\nFor the other part, add: --only {WITHOUT_PIS}")
    compileall.compile_dir(picluster.__path__[0], quiet=1)  # as pip does for an owner
    measurements: dict[str, Measurement] = {
        WITHOUT_PIS: measure_without_pis,
        WITH_PIS: partial(measure_with_pis, hardware=hardware, release=options.release),
    }
    return max(run_part(part, measurements[part], pair, options.seed, options.runs) for part, pair in sizes.items())


if __name__ == "__main__":
    sys.exit(main())
