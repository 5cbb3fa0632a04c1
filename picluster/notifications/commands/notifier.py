"""Run the notifier in the foreground. This daemon tells the owner of faults; `picluster notify add` sets it up.

systemd normally starts it. With --status or --test it asks the notifier that runs on this node, and prints JSON.
"""

from __future__ import annotations

import argparse
import json
from pathlib import Path

from picluster.core.console.time_arguments import length_s
from picluster.notifications.places import RUN, SETTINGS, STATE


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--config", type=Path, default=Path("/etc/picluster/agent.toml"), help="default: %(default)s")
    parser.add_argument("--settings", type=Path, default=Path(SETTINGS), metavar="FILE", help="default: %(default)s")
    parser.add_argument("--state-dir", type=Path, default=Path(STATE), metavar="DIR", help="default: %(default)s")
    parser.add_argument("--run-dir", type=Path, default=Path(RUN), metavar="DIR", help="default: %(default)s")
    asking = parser.add_mutually_exclusive_group()
    asking.add_argument("--status", action="store_true", help="print the state of the running notifier")
    asking.add_argument("--test", type=length_s, metavar="S", help="let it send a test, and wait so long for the result")


def run(arguments: argparse.Namespace) -> int:
    if arguments.status or arguments.test is not None:
        from picluster.notifications.system.status_socket import GetStatus, SendTest, ask_notifier  # noqa: PLC0415

        print(json.dumps(ask_notifier(arguments.run_dir, GetStatus() if arguments.status else SendTest(arguments.test))))
    else:
        from picluster.notifications.daemon.entry import Paths, run_notifier  # noqa: PLC0415  help has to be quick

        run_notifier(Paths(arguments.config, arguments.settings, arguments.state_dir, arguments.run_dir))
    return 0
