"""`picluster services rehearse`: the successors try now whether they could start an app."""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from functools import partial

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import Rehearse
from picluster.core.conditions.rehearsals import Proof
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message, show_progress
from picluster.core.console.options import JsonOption
from picluster.core.model.services import Rehearsal, RehearsalOutcome
from picluster.core.texts.services import build_takeover_json
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import Reply, SoftwareRequest
from picluster.services.commands.service_options import OptionalServiceArgument
from picluster.services.commands.start_stop import require_services
from picluster.services.rehearsals.records import RECORDS, RehearsalRecords
from picluster.services.rehearsals.schedule import can_take_over_app, group_rehearsed_services
from picluster.services.rehearsals.waiting import format_takeover_lines, list_takeovers, wait_for_rehearsals

READ_S = 30.0
SPREAD_S = 1.0
"""The seconds until all agents have heard of a request."""


class RehearseOptions(OptionalServiceArgument, JsonOption):
    pass


def run(options: RehearseOptions) -> int:
    """Run `picluster services rehearse` for the named app, or for all that are set to be rehearsed. Return the exit
    code."""
    path, inventory = open_inventory(options.inventory)
    services = require_services(inventory, options.service, path) if options.service else inventory.services
    names = list(dict.fromkeys(service.app_name for service in services if service.is_rehearsed))
    if not names:
        section = f"[{'apps' if services[0].app else 'services'}.{services[0].app_name}]" if services else "its section"
        raise PiclusterError(f"no rehearsals are enabled. Set rehearse = true in {section} and run picluster up")
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        return run_takeover_rehearsals(
            Cluster(session.pool, inventory), names, partial(fetch_rehearsal_lines, session), as_json=options.json
        )


class GetRehearsalLines(SoftwareRequest[Sequence[str]]):
    program = ("cat",)
    app: str

    def arguments(self) -> tuple[str, ...]:
        """Return the file that `cat` prints: the node's records of rehearsals."""
        return (RECORDS,)

    def read(self, reply: Reply) -> Sequence[str]:
        record = reply.read(RehearsalRecords).find_record(self.app)
        return record.rehearsal.lines if record else ()


def fetch_rehearsal_lines(session: Session, failure: Rehearsal) -> Sequence[str]:
    """Return the app's last lines of output, read over SSH from the node on which its rehearsal has failed.

    If they cannot be read, print a warning and return none.
    """

    nodes = [node for node in session.inventory.nodes if node.name == failure.node]
    outcome = send_quietly(session.pool, nodes, GetRehearsalLines(failure.subject), READ_S).get(failure.node)
    if outcome is None or outcome.value is None:
        cause = outcome.failure if outcome else "the inventory has no such node"
        show_message(f"! the rehearsal output of {failure.subject} cannot be read on {failure.node}: {cause}")
        return ()
    return outcome.value


def run_takeover_rehearsals(
    agents: Agents, names: list[str], read_lines: Callable[[Rehearsal], Sequence[str]], *, as_json: bool
) -> int:
    """Have each node that could take these apps over rehearse them now, wait for the verdicts, and print them.

    Returns the exit code, which is 0 only if all have passed. `read_lines` fetches the output of a failed rehearsal.
    """
    show = (lambda _text: None) if as_json else show_progress
    for name, parts in group_rehearsed_services(agents.fetch_snapshot()).items():
        for node_report in parts[0].nodes if name in names else ():
            if can_take_over_app(parts, node_report.node):
                agents.ask(node_report.node, Rehearse(name))
    agents.pause(SPREAD_S)
    takeovers_by_app = {
        name: (view, takeover) for name, view, takeover in list_takeovers(wait_for_rehearsals(agents, names, show))
    }
    verdicts = {name: takeovers_by_app[name][1].verdict if name in takeovers_by_app else None for name in names}
    pending_apps = [
        name for name, verdict in verdicts.items() if verdict and verdict.rehearsal and verdict.rehearsal.is_asked
    ]
    app_lines = {
        name: list(read_lines(verdict.rehearsal))
        for name, verdict in verdicts.items()
        if name not in pending_apps
        and verdict
        and verdict.rehearsal
        and verdict.rehearsal.outcome is RehearsalOutcome.FAILED
    }
    if as_json:
        json_by_app = {
            name: {**build_takeover_json(takeover), "lines": app_lines.get(name, [])}
            for name, (_, takeover) in takeovers_by_app.items()
            if name not in pending_apps
        }
        print(json.dumps({name: json_by_app.get(name) for name in names}, indent=2))
    for name in () if as_json else names:
        if name in pending_apps:
            show_lines(f"! {name}: its successor is busy or could not set up the rehearsal. It will retry automatically")
        elif name in takeovers_by_app:
            show_lines(*format_takeover_lines(name, *takeovers_by_app[name], app_lines.get(name, ())))
        else:
            show_lines(f"! {name} is not running")
    return int(bool(pending_apps) or not all(verdict and verdict.proof is Proof.TRIED for verdict in verdicts.values()))


COMMAND = Command(RehearseOptions, run)
