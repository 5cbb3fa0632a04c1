"""Run the executor in the foreground, as root. This daemon starts and stops single-instance services (run = "once").

    picluster executor      run the daemon in this terminal, on a node

systemd normally starts it. The executor stops each service before its address's lease expires, even if the agent or
systemd fails. It stops on SIGTERM or SIGINT. See docs/reference/data-rules.md.
"""

from __future__ import annotations

from picluster.core.console.command import Command
from picluster.core.console.options import Options
from picluster.errors import PiclusterError
from picluster.services.daemon.entry import run_executor


def run(_options: Options) -> int:
    """Run the executor daemon until it is stopped, and return 0. Raises PiclusterError if it cannot start."""
    try:
        run_executor()
    except OSError as error:
        raise PiclusterError(f"the executor cannot start: {error}. It requires root and systemd") from error
    return 0


COMMAND = Command(Options, run)
