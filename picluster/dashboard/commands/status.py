"""Show the current state of a cluster.

    picluster status                print the services, nodes and problems once
    picluster status --verbose      also print all addresses, the voters, the links and events
    picluster status home --json    print the state of the cluster named home as JSON

On a node, the command asks the local agent. On any other machine, or if you name an inventory, it listens to the
nodes for a moment. For a live view, run `picluster watch`. See docs/guides/dashboard.md.

Exit code 0: healthy; 1: degraded; 2: down, or no node answered.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

from picluster.agent.commands.agent_access import RunDirOption, read_local_status, uses_local_agent
from picluster.agent.commands.observer_session import ObserverOptions, observe_cluster
from picluster.core.balance import describe_balance_hint
from picluster.core.conditions.cluster import build_status_json
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines
from picluster.core.console.options import VerboseOption, flag
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import ClusterSnapshot, Health
from picluster.core.texts.nightly import describe_last_run
from picluster.core.vitals import Reading, judge
from picluster.inventory.commands.inventory_option import inventory_option

EXIT_CODES = {Health.HEALTHY: 0, Health.DEGRADED: 1, Health.DOWN: 2}


class StatusOptions(ObserverOptions, RunDirOption, VerboseOption):
    inventory: Path | None = inventory_option(
        "the cluster's inventory",
        "on a node, the agent's inventory; elsewhere the only one here or in inventory/",
        also_word=True,
    )
    json: bool = flag("--json", help="print the cluster's whole state as JSON instead of tables")


def run(options: StatusOptions) -> int:
    """Print the cluster's state as text or JSON, and return 0 if it is healthy, 1 if degraded, and 2 if down. The state
    comes from the local agent if `uses_local_agent`, and otherwise from observing the cluster."""
    prepare = (lambda: None) if options.json else partial(load_renderer, verbose=options.verbose)
    if uses_local_agent(options.inventory, options.run_dir):
        status = read_local_status(options.run_dir)
        snapshot = status.cluster
        not_believed = to_plain(status.not_believed)
    else:
        snapshot, not_believed = observe_cluster(options, meanwhile=prepare)
    if options.json:
        fields = {**build_status_json(snapshot), "not_believed": not_believed}
        print(json.dumps({**fields, "readings": to_plain(judge_node_readings(snapshot))}, indent=2))
    else:
        print(load_renderer(verbose=options.verbose)(snapshot), end="")
        silence = "" if snapshot.observer_fault else advise_if_no_node_answered(snapshot)
        hints = (
            silence,
            describe_nightly_run(snapshot),
            describe_waiting_updates(snapshot),
            describe_balance_hint(snapshot),
        )
        for hint in filter(None, hints):
            show_lines(hint)
    return EXIT_CODES[snapshot.health]


def judge_node_readings(snapshot: ClusterSnapshot) -> dict[str, tuple[Reading, ...]]:
    """Return each node's sensor readings with their verdicts, by node name. docs/help/doctor.md explains the readings."""
    return {node.name: judge(node.vitals, snapshot.slack_ms) for node in snapshot.nodes}


def advise_if_no_node_answered(snapshot: ClusterSnapshot) -> str:
    """Return what to do if no node has answered, or an empty string if any has, even only the local one."""
    if any(node.heard_s is not None or node.version for node in snapshot.nodes):
        return ""
    if snapshot.observer_fault:
        return f"the state of {snapshot.cluster} is unknown. {snapshot.observer_fault}"
    return f"no node of {snapshot.cluster} responded. To set up the nodes: picluster up. To find out why: picluster doctor"


def describe_nightly_run(snapshot: ClusterSnapshot) -> str:
    """Return a line on the last nightly run, or an empty string. It does not change the exit code."""
    for vitals in (node.vitals for node in snapshot.nodes if node.vitals):
        if vitals.nightly_age_s is not None and vitals.nightly_result is not None:
            return f"{describe_last_run(vitals.nightly_age_s, vitals.nightly_result)}. For details: picluster nightly"
    return ""


def describe_waiting_updates(snapshot: ClusterSnapshot) -> str:
    """Return a line with the number of security updates that wait on each node, or an empty string.

    Waiting updates do not change the exit code.
    """
    counts = {node.name: node.vitals.security_updates for node in snapshot.nodes if node.vitals}
    waiting = ", ".join(f"{count} on {name}" for name, count in counts.items() if count)
    return f"security updates are pending: {waiting}. To install them: picluster system-update" if waiting else ""


def load_renderer(*, verbose: bool = False) -> Callable[[ClusterSnapshot], str]:
    """Import and return the function that turns a snapshot into text. `--json` does not wait for the library rich."""
    from picluster.dashboard.export import render_for_stdout  # noqa: PLC0415  see above
    from picluster.dashboard.status_text import render_overview  # noqa: PLC0415  as above

    return render_for_stdout if verbose else render_overview


COMMAND = Command(StatusOptions, run, only_looks=True)
