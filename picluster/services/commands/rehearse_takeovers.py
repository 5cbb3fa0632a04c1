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
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import JsonOption
from picluster.core.model.services import Outcome, Rehearsal
from picluster.core.texts.services import takeover_json
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import Reply, SoftwareRequest
from picluster.services.commands.service_options import OptionalServiceWord
from picluster.services.commands.start_stop import known
from picluster.services.rehearsals.records import RECORDS, Records
from picluster.services.rehearsals.schedule import could_take_over, rehearsed
from picluster.services.rehearsals.waiting import takeover_lines, takeovers, until_rehearsed

READ_S = 30.0
SPREAD_S = 1.0
"""Until all agents have heard of a request."""


class RehearseOptions(OptionalServiceWord, JsonOption):
    pass


def run(options: RehearseOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    services = known(inventory, options.service, path) if options.service else inventory.services
    names = list(dict.fromkeys(service.app_name for service in services if service.is_rehearsed))
    if not names:
        section = f"[{'apps' if services[0].app else 'services'}.{services[0].app_name}]" if services else "its section"
        raise PiclusterError(f"nothing is set to be rehearsed. Write rehearse = true in {section}, and run picluster up")
    with open_session(path, inventory, watcher_for(inventory.nodes, quiet=True)) as session:
        return rehearse_on(Cluster(session.pool, inventory), names, partial(fetch_lines, session), as_json=options.json)


class GetRehearsalLines(SoftwareRequest[Sequence[str]]):
    """Get what an app has printed last in its rehearsal, from the node's file of records."""

    program = ("cat",)
    app: str

    def arguments(self) -> tuple[str, ...]:
        return (RECORDS,)

    def read(self, reply: Reply) -> Sequence[str]:
        record = reply.read(Records).of(self.app)
        return record.rehearsal.lines if record else ()


def fetch_lines(session: Session, failure: Rehearsal) -> Sequence[str]:
    """Read the app's last lines over SSH, from the record of the node on which its rehearsal has failed."""

    nodes = [node for node in session.inventory.nodes if node.name == failure.node]
    outcome = send_quietly(session.pool, nodes, GetRehearsalLines(failure.subject), READ_S).get(failure.node)
    if outcome is None or outcome.value is None:
        cause = outcome.failure if outcome else "the inventory has no such node"
        show_message(f"! the last lines of {failure.subject} cannot be read on {failure.node}: {cause}")
        return ()
    return outcome.value


def rehearse_on(agents: Agents, names: list[str], read_lines: Callable[[Rehearsal], Sequence[str]], *, as_json: bool) -> int:
    """The exit code is 0 only if all have passed."""
    shown = [""]

    def report(text: str) -> None:
        if text != shown[-1] and not as_json:
            show_message(text)
        shown.append(text)

    for name, parts in rehearsed(agents.snapshot()).items():
        for there in parts[0].nodes if name in names else ():
            if could_take_over(parts, there.node):
                agents.ask(there.node, Rehearse(name))
    agents.pause(SPREAD_S)
    results = {name: (view, found) for name, view, found in takeovers(until_rehearsed(agents, names, report))}
    verdicts = {name: results[name][1].verdict if name in results else None for name in names}
    late = [name for name, verdict in verdicts.items() if verdict and verdict.rehearsal and verdict.rehearsal.is_asked]
    app_lines = {
        name: list(read_lines(verdict.rehearsal))
        for name, verdict in verdicts.items()
        if name not in late and verdict and verdict.rehearsal and verdict.rehearsal.outcome is Outcome.FAILED
    }
    if as_json:
        told = {
            name: {**takeover_json(found), "lines": app_lines.get(name, [])}
            for name, (_, found) in results.items()
            if name not in late
        }
        print(json.dumps({name: told.get(name) for name in names}, indent=2))
    for name in () if as_json else names:
        if name in late:
            show_lines(f"! {name}: its successor is busy, or could not set the rehearsal up. It follows by itself")
        elif name in results:
            show_lines(*takeover_lines(name, *results[name], app_lines.get(name, ())))
        else:
            show_lines(f"! {name} does not run")
    return int(bool(late) or not all(verdict and verdict.proof is Proof.TRIED for verdict in verdicts.values()))


COMMAND = Command(RehearseOptions, run)
