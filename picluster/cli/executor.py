"""Run the executor in the foreground, root's daemon that starts and stops the services of a node that may not run twice.

The agent tells it which addresses this node holds, and until when. It stops their services before that moment, even if the
agent or systemd fails. docs/guides/services.md explains how. SIGTERM and SIGINT end it.
"""

from __future__ import annotations

import argparse

from picluster.errors import PiclusterError
from picluster.executor.entry import run_executor


def add_arguments(_parser: argparse.ArgumentParser) -> None:
    """It has no options: all settings come from the agent."""


def run(_arguments: argparse.Namespace) -> int:
    try:
        run_executor()
    except OSError as error:
        raise PiclusterError(f"the executor cannot start: {error}. It needs root and a system with systemd") from error
    return 0
