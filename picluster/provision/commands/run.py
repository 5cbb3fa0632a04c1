"""Run a command on all or some nodes in parallel. Each line of output starts with the node's name.

    picluster run -- uptime                                       show the uptime of every node
    picluster run -l pi1,pi2 --root -- systemctl restart nginx    restart nginx on two nodes, as root
    picluster run -- 'df -h / | tail -1'                          run a shell pipeline on every node

A single argument is run by a shell. Several arguments are run as they are, without a shell.

The exit code is 0 if the command succeeded on all nodes, 1 if only on some, and 2 if on none.
For how picluster logs in, see: picluster docs ssh
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping, Sequence

from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message
from picluster.core.console.options import flag, option, remainder
from picluster.core.console.time_arguments import parse_duration_s
from picluster.core.model.inventory import Node
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import LimitOption, open_inventory, select_nodes
from picluster.provision.commands.console import PrefixedOutput, QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.run_command import combine_exit_codes, run_everywhere

IN_CONTAINER = "For docker compose run, use: picluster services run APP COMMAND"


def parse_timeout(text: str) -> float:
    """Parse a duration into seconds. Raises ValueError unless it is above zero and below a million seconds."""
    timeout_s = parse_duration_s(text)
    if not 0 < timeout_s < 1e6:
        raise ValueError(text)
    return timeout_s


class RunOptions(InventoryOption, LimitOption):
    root: bool = flag("--root", help="run the command as root, with sudo (default: as the login user)")
    timeout: float | None = option(
        "--timeout",
        parse=parse_timeout,
        metavar="S",
        help="give up on a node if the command takes longer than this many seconds (default: no limit)",
    )
    json: bool = flag("--json", help="print each node's output and exit code as JSON, after all nodes have finished")
    command: tuple[str, ...] = remainder("-- COMMAND", help="the command to run on each node, with its arguments")


def run(options: RunOptions) -> int:
    """Run the user's command on the selected nodes, print their output, and return the combined exit code."""
    command = options.command
    if not command:
        raise PiclusterError("no command given; run: picluster run -- COMMAND")
    path, inventory = open_inventory(options.inventory)
    nodes = select_nodes(inventory, options.limit)
    watcher: QuietWatcher = OutputCollector(nodes) if options.json else PrefixedOutput(nodes)
    with open_session(path, inventory, watcher, accepts_older=True) as session:
        outcomes = run_everywhere(
            session.pool, nodes, build_shell_line(command), root=options.root, timeout_s=options.timeout
        )
    if isinstance(watcher, OutputCollector):
        print(json.dumps(build_json_report(outcomes, watcher.lines), indent=2))
    else:
        for text in describe_exit_codes(outcomes):
            show_message(text)
        if services_named(inventory, command[0]) and not any(outcome.value == 0 for outcome in outcomes.values()):
            show_message(IN_CONTAINER)
    return combine_exit_codes(outcome.value for outcome in outcomes.values())


def build_shell_line(arguments: Sequence[str]) -> str:
    """Return the command as a shell line. A single argument stays unchanged; several are quoted and joined."""
    return arguments[0] if len(arguments) == 1 else shlex.join(arguments)


class OutputCollector(QuietWatcher):
    """A watcher that collects each node's lines of output instead of printing them."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        super().__init__(nodes)
        self.lines: dict[str, list[str]] = {}

    def handle_progress(self, progress: Progress) -> None:
        """Record a progress message, and add it to the node's `lines` if it is output."""
        super().handle_progress(progress)
        if progress.kind is ProgressKind.OUTPUT:
            self.lines.setdefault(progress.node, []).append(progress.text)


def describe_exit_codes(outcomes: Mapping[str, Outcome[int]]) -> list[str]:
    """Return a line for each node on which the command ended with an exit code other than 0. Nodes in `outcomes` that failed
    without an exit code, such as unreachable ones, are left out."""
    return [f"{name}: exit code {outcome.value}" for name, outcome in outcomes.items() if outcome.ok and outcome.value]


def build_json_report(outcomes: Mapping[str, Outcome[int]], lines: Mapping[str, Sequence[str]]) -> dict[str, object]:
    """Return the document that `--json` prints: each node's exit code, error, duration and output."""
    nodes = [
        {
            "node": name,
            "exit_code": outcome.value,
            "error": None if outcome.failure is None else str(outcome.failure),
            "took_s": round(outcome.took_s, 2),
            "lines": list(lines.get(name, ())),
        }
        for name, outcome in outcomes.items()
    ]
    return {"nodes": nodes}


COMMAND = Command(RunOptions, run)
