"""The agents' logs, from the journals of all nodes or of the named ones."""

from __future__ import annotations

import shlex
import time
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path

from picluster.core.console.time_arguments import LogOptions
from picluster.core.model.inventory import Inventory
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.console import JournalLines
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_each
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.run_command import combine_exit_codes

DEFAULT_LOG_LINES = 50


class JournalStream(CommandRequest[int]):
    """A request for lines of a journal, as they come. Its answer is the exit code."""

    rights = Rights.JOURNAL
    is_stream = True

    def read(self, reply: Reply) -> int:
        return reply.code


def format_since_option(since: datetime) -> str:
    """Return journalctl's option for `sh`. On a node whose clock is behind, the time is earlier by as much."""
    since_s = round(since.timestamp())
    by_node = f"$(date +%s) - {round(time.time()) - since_s}"
    return f"--since=@$(({by_node} < {since_s} ? {by_node} : {since_s}))"


class StreamLog(JournalStream):
    """Print the lines with these matches of journalctl(1). They have no host name, since each is shown with its node."""

    matches: tuple[str, ...]
    selection: LogOptions

    def command(self) -> str:
        since = self.selection.since
        lines = self.selection.lines
        if lines is None:
            lines = "all" if since else DEFAULT_LOG_LINES
        arguments = [
            "journalctl",
            "--no-pager",
            "--no-hostname",
            "--quiet",
            "--all",
            "--output=short-precise",
            f"--lines={lines}",
        ]
        if self.selection.follow:
            arguments.append("--follow")
        if since:
            line = f"exec {shlex.join(arguments)} {format_since_option(since)} {shlex.join(self.matches)}"
            return shlex.join(["sh", "-c", line])
        return shlex.join([*arguments, *self.matches])


def show_agent_logs(path: Path, inventory: Inventory, node_names: Sequence[str], selection: LogOptions) -> int:
    """Print the agent's journal from the named nodes (all if none is named), and return the worst exit code."""
    nodes = select_nodes(inventory, node_names)
    with open_session(path, inventory, JournalLines(nodes), accepts_older=True) as session:
        outcomes = send_each(session.pool, nodes, StreamLog(("--unit=picluster",), selection))
    return combine_exit_codes(outcome.value for outcome in outcomes.values())
