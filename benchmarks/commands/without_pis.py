"""Times the commands that need no Pis. They get a network of their own, so they reach neither a registry nor a Pi."""

import random
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path

from benchmarks.apps.rows import MET, NOT_MEASURED
from benchmarks.commands.inputs import Size, draw_app_names, write_app
from benchmarks.commands.report import Samples, Timing
from picluster.core.system.network.namespaces import run_isolated
from picluster.lab.processes import build_lab_environment

PICLUSTER = (sys.executable, "-m", "picluster.cli.main")
NETWORK = ("--subnet=10.77.0.0/22", "--gateway=10.77.0.1", "--address=web=10.77.0.100")
PRESS_TAB = 'source completion; COMP_WORDS=(picluster restart ""); COMP_CWORD=2; _picluster; [ "${#COMPREPLY[@]}" -gt 0 ]'


def measure_commands(desk: Path, size: Size, chance: random.Random, runs: int, samples: Samples) -> None:
    """Raises CalledProcessError."""
    environment = {**build_lab_environment(), "HOME": str(desk), "XDG_CACHE_HOME": str(desk / ".cache")}

    def time_program(name: str, *words: str) -> str:
        began_s = time.monotonic()
        result = subprocess.run(
            words, cwd=desk, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=True
        )
        samples.add(Timing(name, size, time.monotonic() - began_s))
        return result.stdout

    *names, last_name = draw_app_names(chance, size.apps + 1)
    for name in names:
        write_app(desk / "apps" / name, chance)
    write_app(desk / last_name, chance)
    time_program("new", *PICLUSTER, "new", "home", "--yes", "--no-look", f"--nodes={size.pis}", *NETWORK)
    time_program("services add, all apps", *PICLUSTER, "services", "add", "./apps", "--yes")
    inventory = (desk / "home.toml").read_bytes()
    for _ in range(runs):
        for command in ("--help", "docs compose", "check", "inventory"):
            time_program(command, *PICLUSTER, *command.split())
        (desk / "completion").write_text(time_program("completion bash", *PICLUSTER, "completion", "bash"))
        time_program("one Tab", "bash", "-c", PRESS_TAB)
        time_program("services add, one more", *PICLUSTER, "services", "add", f"./{last_name}", "--yes")
        (desk / "home.toml").write_bytes(inventory)


def _measure_at_new_desk(size: Size, chance: random.Random, runs: int, samples: Samples) -> int:
    with tempfile.TemporaryDirectory() as desk:
        try:
            measure_commands(Path(desk), size, chance, runs, samples)
        except subprocess.CalledProcessError as error:
            print(error, error.stdout, error.stderr, sep="\n", file=sys.stderr, flush=True)
            return NOT_MEASURED
    return MET


def measure_without_pis(size: Size, chance: random.Random, runs: int, samples: Samples) -> int:
    """Return the exit code. Raises OSError if the system forbids namespaces."""
    return run_isolated(partial(_measure_at_new_desk, size, chance, runs, samples))
