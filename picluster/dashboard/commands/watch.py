"""Show a live dashboard of the cluster.

    picluster watch home                      from any machine with the inventory and its secrets
    picluster watch                           on a node
    picluster watch home --once               print it once; exit code 0 healthy, 1 degraded, 2 down
    picluster watch home --json               print a line of JSON every second; with --once, only one
    picluster watch home --picture now.svg    save it as a picture
    picluster watch home --record home.cast   record it for `asciinema play`

Press `?` for help and `q` to quit. Without a terminal, it prints the dashboard at every change. See
docs/guides/dashboard.md.
"""

from __future__ import annotations

import argparse
import json
import time
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

from picluster.agent.commands.agent_commands import add_run_dir, request_agent
from picluster.agent.commands.observer_session import add_cluster, joined, observed, seconds
from picluster.agent.requests import GetOwnNode
from picluster.core.conditions.cluster import as_json
from picluster.core.console.dialogue import show_message, typed
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.system.child_command import ChildCommand
from picluster.dashboard.actions import ClusterActions, Words
from picluster.dashboard.asciicast import Recording
from picluster.dashboard.commands.status import EXIT_CODES, fetch_status
from picluster.dashboard.export import shown as drawn
from picluster.dashboard.export import svg
from picluster.dashboard.live import Source
from picluster.dashboard.live import run as show
from picluster.dashboard.screen import View
from picluster.errors import ControlError, PiclusterError
from picluster.inventory.commands.inventory_option import find_inventory

EVERY_S = 1.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster(parser)
    add_run_dir(parser)
    parser.add_argument("--once", action="store_true", help="print one snapshot, with the exit code of `picluster status`")
    parser.add_argument("--json", action="store_true", help="print a snapshot a second as a line of JSON")
    parser.add_argument("--picture", type=Path, metavar="FILE", help="save one snapshot as SVG")
    parser.add_argument("--record", type=Path, metavar="FILE", help="record the terminal, as asciicast v2")
    parser.add_argument(
        "--wait", type=seconds, default=3.0, metavar="S", help="how long to wait for a snapshot (default: 3)"
    )


def run(arguments: argparse.Namespace) -> int:
    is_local = settle_where(arguments)
    if arguments.once or arguments.picture:
        return look(fetch_status(arguments)[0] if is_local else observed(arguments)[0], arguments)
    with ExitStack() as undo:
        if is_local:
            source: Source = Local(arguments).latest
        else:
            feed = joined(arguments)
            undo.callback(feed.close)
            source = feed.latest
        if arguments.json:
            return stream(source)
        tape = None
        if arguments.record:
            tape = Recording(undo.enter_context(arguments.record.open("w", encoding="utf-8")), "picluster watch")
        actions = ClusterActions(lambda words: ChildCommand(command(words, arguments)))
        show(source, actions, tape)
    if actions.busy and isinstance(actions.command, ChildCommand):
        show_message("waiting for the last command:")
        actions.command.wait(show_message, lambda question, secret: typed(question, secret=secret))
    return 0


def settle_where(arguments: argparse.Namespace) -> bool:
    """Whether to use the agent of this machine, because there is no inventory. Raises PiclusterError if there is
    neither."""
    try:
        arguments.inventory = find_inventory(arguments.inventory)
    except PiclusterError:
        if not (arguments.run_dir / "agent.sock").exists():
            raise
        return True
    return False


def look(snapshot: ClusterSnapshot, arguments: argparse.Namespace) -> int:
    """Print or draw one snapshot; returns the exit code."""
    if arguments.picture:
        arguments.picture.write_text(svg(snapshot, view=View(interactive=False)), encoding="utf-8")
    else:
        print(as_line(snapshot) if arguments.json else drawn(snapshot))
    return EXIT_CODES[snapshot.health]


def as_line(snapshot: ClusterSnapshot) -> str:
    return json.dumps(as_json(snapshot))


def stream(source: Source) -> int:
    while True:
        print(as_line(source()), flush=True)
        time.sleep(EVERY_S)


def command(words: Words, arguments: argparse.Namespace) -> Words:
    """The command line for an action, with the inventory. Without one, only this node takes requests."""
    if arguments.inventory is None:
        if words[0] == "logs" or words[:2] == ("services", "logs"):
            return words  # reports that it needs an inventory
        own = request_agent(arguments, **GetOwnNode())["node"]
        is_own = isinstance(own, dict) and words[1:] == (own["name"],)
        return *(words[:1] if is_own else words), "--run-dir", str(arguments.run_dir)
    where = str(arguments.inventory)
    return (words[0], where, *words[1:]) if words[0] == "drill" else (*words, "-i", where)


class Local:
    """The cluster as this machine's agent sees it, updated once a second. If the agent stops, the last snapshot stays, with
    a notice."""

    def __init__(self, arguments: argparse.Namespace) -> None:
        self._arguments = arguments
        self._asked_s = time.monotonic()
        self._latest = fetch_status(arguments)[0]

    def latest(self) -> ClusterSnapshot:
        if time.monotonic() - self._asked_s >= EVERY_S:
            try:
                self._latest = fetch_status(self._arguments)[0]
            except ControlError as error:
                self._latest = replace(self._latest, notices=(f"this is the last known state: {error}",), outdated=True)
            self._asked_s = time.monotonic()
        return self._latest
