"""What `picluster` without a verb shows on a terminal: the state of the cluster that is here, or else where to begin."""

from __future__ import annotations

import os
import textwrap
from collections.abc import Sequence
from pathlib import Path

from picluster.agent.commands.agent_access import RunDirOption, read_local_status
from picluster.cli.command_line import replace_page_paths
from picluster.cli.verbs import PURPOSE, format_sections
from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.survival import describe_counts
from picluster.core.console.parser import parse_options
from picluster.core.model.snapshot import ClusterSnapshot, Health
from picluster.core.texts.headlines import list_headlines
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.commands.inventory_option import ENVIRONMENT, find_inventory, list_inventories

WIDTH = 79
MOST_PROBLEM_LINES = 8
FURTHER_HELP = "More commands: picluster help      The manual: picluster docs"
BEGINNING = {
    "Try it without a Pi": {"picluster demo": "pull the plug of a virtual Pi, and watch"},
    "Set up your Pis": {
        "picluster new home": "answer a few questions to create a cluster",
        "picluster image flash pi1": "write an SD card, if the Pi has no system yet",
        "picluster services add ./app": "add the folder of a Compose file",
        "picluster up": "review the plan and set up the Pis",
        "picluster ps": "list your apps and where they run",
        "picluster watch": "open the live dashboard",
    },
    "Step by step": {"picluster docs first-cluster": "read the walk-through"},
}
NEXT_COMMANDS = {
    "services add ./app": "add the folder of a Compose file",
    "ps": "list your apps and where they run",
    "watch": "open the live dashboard",
    "logs APP": "show the log of an app",
    "update": "look for newer images of your apps",
    "up": "set up the Pis, or apply your changes",
    "status": "show all apps, Pis and problems",
    "status NAME": "show the state of one of them",
    "doctor": "diagnose problems and suggest fixes",
    "check": "list all errors in the inventory",
    "new NAME": "create the keys for a new cluster",
    "docs lost": "read what to do about lost keys",
}


def build_first_screen(run_dir: Path = RunDirOption.run_dir) -> str:
    """Return the screen, for which this asks the local agent or listens to the Pis. Their errors become a part of it."""
    try:
        paragraphs = _describe_this_node(run_dir) if run_dir.is_dir() else _describe_this_folder()
    except PiclusterError as error:
        paragraphs = [_format_problems(str(error).splitlines())]
    return "\n\n".join([*paragraphs, FURTHER_HELP])


def _describe_this_node(run_dir: Path) -> list[str]:
    """Return the state as the local agent knows it. Most verbs need libraries that a node lacks, so few are offered."""
    return [describe_state(read_local_status(run_dir).cluster), _offer("status", "ps")]


def _describe_this_folder() -> list[str]:
    """Return the paragraphs on the inventories here. Those without a key, like the examples of a clone, are no cluster."""
    paths = [find_inventory(None)] if os.environ.get(ENVIRONMENT) else list_inventories()
    clusters = [path for path in paths if path.with_suffix(".secrets").is_dir() or path.with_suffix(".key").exists()]
    if len(clusters) > 1:
        return [
            _wrap(f"This folder has several clusters: {', '.join(path.stem for path in clusters)}."),
            _offer("status NAME"),
        ]
    if clusters:
        return _describe_cluster(clusters[0])
    if len(paths) == 1:
        secrets = paths[0].with_suffix(".secrets")
        return [
            _wrap(f"The Pis in {paths[0]} cannot be reached without the keys in {secrets}."),
            _offer("new NAME", "docs lost"),
        ]
    return [PURPOSE, *format_sections(BEGINNING), "If you already have a cluster, go to the folder with its inventory."]


def _describe_cluster(path: Path) -> list[str]:
    """Listen to the inventory's Pis for a moment, and return the paragraphs on their state and on what to type next."""
    from picluster.agent.commands import observer_session  # noqa: PLC0415  slow, and needless without a cluster
    from picluster.inventory.files import read_inventory  # noqa: PLC0415  as above

    try:
        read_inventory(path)
    except InventoryError as error:
        mistakes = _format_problems([str(mistake) for mistake in error.mistakes])
        return [
            _wrap(f"{path} has errors. The running cluster is not affected."),
            mistakes,
            _offer("check", "status"),
        ]
    options = parse_options(
        observer_session.ObserverOptions, [f"--inventory={path}", f"--wait={observer_session.ARRIVAL_S}"], "picluster"
    )
    snapshot, _ = observer_session.observe_cluster(options, strangers=False)
    if snapshot.observer_fault:
        return [f"{snapshot.cluster}: unknown. {snapshot.observer_fault}"]
    if not any(node.version for node in snapshot.nodes):
        silence = f"{snapshot.cluster}: no Pi responded within {options.wait_s:g} s."
        return [
            f"{silence}\nThey are off or not set up yet, or this computer is on another network.",
            _offer("up", "doctor"),
        ]
    return [describe_state(snapshot), offer_next_commands(snapshot)]


def describe_state(snapshot: ClusterSnapshot) -> str:
    """Return the cluster's health, whether it would survive a dead Pi, and its worst problems."""
    headline = f"{snapshot.cluster} is {snapshot.health.value}: {describe_counts(snapshot)}."
    problems = _format_problems([str(problem) for problem in list_cluster_problems(snapshot)])
    return "\n".join([_wrap(headline), *(_wrap(line.text) for line in list_headlines(snapshot)), problems]).rstrip()


def offer_next_commands(snapshot: ClusterSnapshot) -> str:
    """Return the paragraph with the commands that are of use in this state."""
    if snapshot.health is not Health.HEALTHY or list_cluster_problems(snapshot):
        return _offer("status", "doctor", "watch")
    if not snapshot.services:
        return _offer("services add ./app", "up", "watch")
    return _offer("ps", "watch", "logs APP", "update", "up")


def _offer(*commands: str) -> str:
    return format_sections({"Next": {f"picluster {command}": NEXT_COMMANDS[command] for command in commands}})[0]


def _format_problems(problems: Sequence[str]) -> str:
    """Return the first problem, as many further ones as fit whole, and the number of the others."""
    lines: list[str] = []
    for index, problem in enumerate(problems):
        wrapped = _wrap(f"! {replace_page_paths(problem)}", "  ").splitlines()
        if lines and len(lines) + len(wrapped) > MOST_PROBLEM_LINES:
            lines.append(f"! and {len(problems) - index} more")
            break
        lines += wrapped
    return "\n".join(lines)


def _wrap(text: str, indent: str = "") -> str:
    return textwrap.fill(text, WIDTH, subsequent_indent=indent, break_on_hyphens=False, break_long_words=False)
