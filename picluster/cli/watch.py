"""Show a live dashboard of the cluster.

    picluster watch home                      watch from any machine with the inventory and its secrets
    picluster watch                           on a node, watch through its own agent
    picluster watch home --once               print it once; exit code 0 healthy, 1 degraded, 2 down
    picluster watch home --json               print a line of JSON every second; with --once, only one
    picluster watch home --picture now.svg    save it as a picture
    picluster watch home --record home.cast   record it for `asciinema play`

Press `?` for help and `q` to quit. Without a terminal, it prints the dashboard at every change. See
docs/guides/dashboard.md.
"""

from __future__ import annotations

import json
import sys
import time
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.commands.agent_access import (
    RunDirOption,
    ask_local_agent,
    read_local_status,
)
from picluster.agent.commands.observer_session import (
    ObserverOptions,
    observe_cluster,
    open_feed,
)
from picluster.agent.observation.observer import EventList, SnapshotFeed
from picluster.agent.observation.snapshot_diff import SnapshotDiff
from picluster.agent.requests import GetOwnNode
from picluster.core.conditions.cluster import build_status_json
from picluster.core.console.command import Command
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.console.options import flag, option
from picluster.core.model.inventory import Role
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.portable.children import ChildCommand
from picluster.dashboard.actions import ClusterActions, CommandArguments, ExitLogs
from picluster.dashboard.asciicast import Recording
from picluster.dashboard.commands.status import EXIT_CODES
from picluster.dashboard.export import render_for_stdout, render_svg
from picluster.dashboard.live import Source, Wirings
from picluster.dashboard.live import run as run_dashboard
from picluster.dashboard.screen import View
from picluster.errors import ControlError, PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory, inventory_option
from picluster.lights.boards import Wiring, wiring_of

REFRESH_S = 1.0
PROGRAM = (sys.executable, "-m", "picluster.cli.main")
"""A key of the dashboard enters a command line for the user, which is why this verb belongs to `picluster.cli`."""


class WatchOptions(ObserverOptions, RunDirOption):
    inventory: Path | None = inventory_option("the cluster's inventory", also_word=True)
    once: bool = flag("--once", help="print one snapshot and exit with the same code as `picluster status`")
    json: bool = flag("--json", help="print one JSON snapshot per second")
    picture: Path | None = option(
        "--picture", parse=Path, metavar="FILE", help="save one snapshot of the dashboard as an SVG picture"
    )
    record: Path | None = option(
        "--record", parse=Path, metavar="FILE", help="record the dashboard to this file, as asciicast v2"
    )


def run(options: WatchOptions) -> int:
    """Show the live dashboard, or as the options say one snapshot, a picture or a stream of JSON; return the exit code.

    `--record` writes the dashboard to a file. When the dashboard is closed, this waits for an action that is still running.
    """
    path = choose_inventory(options.inventory, options.run_dir)
    if options.once or options.picture:
        snapshot = observe_cluster(options)[0] if path else read_local_status(options.run_dir).cluster
        return output_snapshot(snapshot, options.picture, in_json=options.json)
    with ExitStack() as undo:
        wirings: Wirings = dict
        if path is None:
            source: Source = LocalAgentFeed(options.run_dir).latest
        else:
            feed = open_feed(options)
            undo.callback(feed.close)
            source = feed.latest
            wirings = partial(read_wirings, feed)
        if options.json:
            return stream_json(source)
        recording = None
        if options.record:
            recording = Recording(undo.enter_context(options.record.open("w", encoding="utf-8")), "picluster watch")

        def begin(arguments: CommandArguments) -> ChildCommand:
            return ChildCommand(build_action_command(arguments, path, options.run_dir), PROGRAM)

        actions = ClusterActions(begin)
        exit_logs = ExitLogs(begin)
        undo.callback(exit_logs.close)
        run_dashboard(source, actions, recording, wirings, exit_logs.read_lines)
    if actions.is_busy and isinstance(actions.command, ChildCommand):
        show_message("waiting for the last command:")
        actions.command.wait(show_message, lambda question, secret: ask_at_terminal(question, secret=secret))
    return 0


def read_wirings(feed: SnapshotFeed) -> dict[str, Wiring]:
    """A witness or an observer need not be a Pi, so it has LEDs only if the inventory says so."""
    return {
        node.name: wiring_of(node)
        for node in feed.inventory.nodes
        if node.role is Role.MEMBER or wiring_of(node) != Wiring()
    }


def choose_inventory(named_path: Path | None, run_dir: Path) -> Path | None:
    """Return the inventory, or None if there is only this machine's agent. Raises PiclusterError if there is neither.

    `named_path` is the inventory that the user gave; without it, one is searched for. An agent counts as present if its
    socket is in `run_dir`.
    """
    try:
        return find_inventory(named_path)
    except PiclusterError:
        if not (run_dir / "agent.sock").exists():
            raise
        return None


def output_snapshot(snapshot: ClusterSnapshot, picture: Path | None, *, in_json: bool) -> int:
    """Print one snapshot as a dashboard or JSON, or save it as SVG to `picture`, and return the exit code for its health.

    `in_json` selects JSON. With `picture`, it is ignored and nothing is printed.
    """
    if picture:
        picture.write_text(render_svg(snapshot, view=View(interactive=False)), encoding="utf-8")
    else:
        print(format_json_line(snapshot) if in_json else render_for_stdout(snapshot))
    return EXIT_CODES[snapshot.health]


def format_json_line(snapshot: ClusterSnapshot) -> str:
    return json.dumps(build_status_json(snapshot))


def stream_json(source: Source) -> int:
    """Print the latest snapshot as a line of JSON every second, until the program is interrupted."""
    while True:
        print(format_json_line(source()), flush=True)
        time.sleep(REFRESH_S)


def build_action_command(arguments: CommandArguments, inventory: Path | None, run_dir: Path) -> CommandArguments:
    """Return the command line for a dashboard action, with the inventory added.

    Without an inventory, the command goes to this node's agent by `--run-dir`. That agent is then asked for its node's name,
    which is dropped if it is the only argument. Commands for logs stay as they are. `run_dir` is the directory of that
    agent's socket.
    """
    if inventory is None:
        if arguments[0] == "logs" or arguments[:2] == ("services", "logs"):
            return arguments  # reports that it needs an inventory
        own_node = ask_local_agent(run_dir, GetOwnNode())["node"]
        is_own_node = isinstance(own_node, dict) and arguments[1:] == (own_node["name"],)
        return *(arguments[:1] if is_own_node else arguments), "--run-dir", str(run_dir)
    inventory_path = str(inventory)
    return (arguments[0], inventory_path, *arguments[1:]) if arguments[0] == "drill" else (*arguments, "-i", inventory_path)


class LocalAgentFeed:
    """The cluster as this machine's agent sees it, updated once a second. If the agent stops, the last snapshot stays, with
    a notice."""

    def __init__(self, run_dir: Path) -> None:
        self._run_dir = run_dir
        self._asked_s = time.monotonic()
        self._diff = SnapshotDiff()
        self._events = EventList()
        self._latest = self._read_snapshot(arriving=True)

    def _read_snapshot(self, *, arriving: bool = False) -> ClusterSnapshot:
        """The events are those that any computer shows, in place of the agent's own log."""
        snapshot = read_local_status(self._run_dir).cluster
        return replace(snapshot, events=self._events.add(self._diff.compare(snapshot, arriving=arriving), time.time()))

    def latest(self) -> ClusterSnapshot:
        """Return the local agent's snapshot, fetched at most once a second, or the last one marked as outdated if that
        fails."""
        if time.monotonic() - self._asked_s >= REFRESH_S:
            try:
                self._latest = self._read_snapshot()
            except ControlError as error:
                self._latest = replace(self._latest, notices=(f"this is the last known state: {error}",), outdated=True)
            self._asked_s = time.monotonic()
        return self._latest


COMMAND = Command(WatchOptions, run, only_looks=True)
