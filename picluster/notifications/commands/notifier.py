"""Run the notifier in the foreground. This daemon sends alerts about faults; `picluster notify add` sets it up.

    picluster notifier --status     print the state of the notifier that runs on this node
    picluster notifier --test 60    make it send a test message, and wait up to a minute for the result

systemd normally starts it. With --status or --test it asks the notifier that runs on this node, and prints JSON.
See docs/guides/notifications.md.
"""

from __future__ import annotations

import json
from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.options import Options, flag, option
from picluster.core.console.time_arguments import parse_duration_s
from picluster.notifications.paths import RUN, SETTINGS, STATE


class NotifierOptions(Options):
    config: Path = option(
        "--config",
        parse=Path,
        default=Path("/etc/picluster/agent.toml"),
        help="the agent's configuration file (default: %(default)s)",
    )
    settings: Path = option(
        "--settings",
        parse=Path,
        default=Path(SETTINGS),
        metavar="FILE",
        help="the file that lists the receivers (default: %(default)s)",
    )
    state_dir: Path = option(
        "--state-dir",
        parse=Path,
        default=Path(STATE),
        metavar="DIR",
        help="the folder that stores queued messages across reboots (default: %(default)s)",
    )
    run_dir: Path = option(
        "--run-dir",
        parse=Path,
        default=Path(RUN),
        metavar="DIR",
        help="the folder of the notifier's socket (default: %(default)s)",
    )
    status: bool = flag("--status", exclusive="asking", help="print the state of the running notifier")
    test: float | None = option(
        "--test",
        parse=parse_duration_s,
        metavar="S",
        exclusive="asking",
        help="make the running notifier send a test message, and wait up to S seconds for the result",
    )


def run(options: NotifierOptions) -> int:
    """Run the notifier daemon; with `--status` or `--test`, ask the running one and print its answer as JSON."""
    if options.status or options.test is not None:
        from picluster.notifications.system.status_socket import GetStatus, SendTest, ask_notifier  # noqa: PLC0415

        print(json.dumps(ask_notifier(options.run_dir, GetStatus() if options.test is None else SendTest(options.test))))
    else:
        from picluster.notifications.daemon.entry import Paths, run_notifier  # noqa: PLC0415  help has to be quick

        run_notifier(Paths(options.config, options.settings, options.state_dir, options.run_dir))
    return 0


COMMAND = Command(NotifierOptions, run)
