"""Run the companion in the foreground. This daemon runs health checks, reads sensors, drives LEDs and serves the
status page.

systemd normally starts it. It reads the agent's configuration file, and stops on SIGTERM or SIGINT.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from picluster.agent.companion.entry import run_companion


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--config", type=Path, default=Path("/etc/picluster/agent.toml"), help="default: %(default)s")
    parser.add_argument("--history", type=Path, metavar="DIR", help="store important events there, across reboots")


def run(arguments: argparse.Namespace) -> int:
    run_companion(arguments.config, arguments.history)
    return 0
