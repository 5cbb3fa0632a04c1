"""Run the replicator in the foreground, as root. This daemon copies volumes to other nodes and records which
copies are current.

systemd normally starts it. It stops on SIGTERM or SIGINT. See docs/guides/volumes.md.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from picluster.errors import PiclusterError
from picluster.volumes.daemon.entry import run_replicator


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--config", type=Path, default=Path("/etc/picluster/agent.toml"), help="default: %(default)s")


def run(arguments: argparse.Namespace) -> int:
    try:
        run_replicator(arguments.config)
    except OSError as error:
        raise PiclusterError(
            f"the replicator cannot start: {error}. It needs root, and the files of picluster up"
        ) from error
    return 0
