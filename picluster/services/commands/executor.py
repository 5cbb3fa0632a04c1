"""Run the executor in the foreground, as root. This daemon starts and stops the services with run = "once".

systemd normally starts it. It ends each service before the lease of its address ends, even if the agent or
systemd fails. It stops on SIGTERM or SIGINT. See docs/concepts/data-safety.md.
"""

from __future__ import annotations

import argparse

from picluster.errors import PiclusterError
from picluster.services.daemon.entry import run_executor


def add_arguments(_parser: argparse.ArgumentParser) -> None:
    """It has no options: all settings come from the agent."""


def run(_arguments: argparse.Namespace) -> int:
    try:
        run_executor()
    except OSError as error:
        raise PiclusterError(f"the executor cannot start: {error}. It needs root and a system with systemd") from error
    return 0
