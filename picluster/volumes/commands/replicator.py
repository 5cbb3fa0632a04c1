"""Run the replicator in the foreground, as root. This daemon copies volumes to other nodes and records which
copies are current.

    picluster replicator    run it with the configuration that picluster up has installed

systemd normally starts it. It stops on SIGTERM or SIGINT. See docs/guides/volumes.md.
"""

from __future__ import annotations

from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.options import Options, option
from picluster.errors import PiclusterError
from picluster.volumes.daemon.entry import run_replicator


class ReplicatorOptions(Options):
    config: Path = option(
        "--config",
        parse=Path,
        default=Path("/etc/picluster/agent.toml"),
        help="read the agent's configuration from this file (default: %(default)s)",
    )


def run(options: ReplicatorOptions) -> int:
    """Run the replicator until it is asked to stop, and return the exit code."""
    try:
        run_replicator(options.config)
    except OSError as error:
        raise PiclusterError(
            f"the replicator cannot start: {error}. It requires root and the files that picluster up installs"
        ) from error
    return 0


COMMAND = Command(ReplicatorOptions, run)
