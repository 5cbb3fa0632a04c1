"""Run the companion in the foreground. This daemon runs health checks, reads sensors, drives LEDs and serves the
status page.

    picluster companion --config agent.toml    run the companion with this agent configuration file

On a node, systemd starts the companion. It reads the agent's configuration file, and stops on SIGTERM or SIGINT.
See docs/reference/provisioning.md.
"""

from __future__ import annotations

from pathlib import Path

from picluster.agent.companion.entry import run_companion
from picluster.core.console.command import Command
from picluster.core.console.options import Options, option


class CompanionOptions(Options):
    config: Path = option(
        "--config",
        parse=Path,
        default=Path("/etc/picluster/agent.toml"),
        help="the agent's configuration file (default: %(default)s)",
    )
    history: Path | None = option(
        "--history",
        parse=Path,
        metavar="DIR",
        help="keep important events across reboots in this existing directory (default: keep none)",
    )


def run(options: CompanionOptions) -> int:
    """Run the companion until it is stopped, and return the exit code 0."""
    run_companion(options.config, options.history)
    return 0


COMMAND = Command(CompanionOptions, run)
