"""Install Debian package updates on one node at a time, while the services stay available.

    picluster system-update --dry-run     list the pending updates of each node
    picluster system-update               install the pending updates on all nodes

Each node goes on standby, installs its updates, and reboots if it has to. The next one begins when all services respond
and all copies are current. The command stops at the first failure. After an interruption, run it again.
See docs/guides/nodes.md.

This command updates only the operating system. `picluster update` updates the container images of your apps, and
`picluster upgrade` installs a new version of picluster itself on the nodes.

Exit code 0: all nodes are up to date (or --dry-run succeeded); 1: only some are up to date; 2: none.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, field
from typing import Any

from picluster.agent.clients.cluster import Cluster
from picluster.agent.commands.own_machine import find_own_node
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import JsonOption, YesOption, flag
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.serialization import to_plain
from picluster.core.texts.layout import format_table
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.power.remote.updates import PendingUpdates
from picluster.power.system_update import NodeUpdateProgress, SystemUpdate, UpdateSurvey
from picluster.power.update_readiness import list_services_bound_to
from picluster.provision.commands.chosen_nodes import LimitOption, open_inventory, select_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, lock_cluster, open_session
from picluster.provision.facts import FactsQuery
from picluster.provision.node_context import COMMAND_LINE, is_raspberry_pi
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, ask_facts
from picluster.provision.nodes.pool import Outcome

VERB = "system-update"


class SystemUpdateOptions(InventoryOption, LimitOption, JsonOption, YesOption):
    dry_run: bool = flag("--dry-run", help="only refresh the package lists, and list the updates")
    no_reboot: bool = flag("--no-reboot", help="install the updates without rebooting, and report which nodes need a reboot")


@dataclass(slots=True)
class NodeResult:
    updates: PendingUpdates = field(default_factory=PendingUpdates)
    """The updates that were pending at the beginning."""
    pauses: tuple[str, ...] = ()
    """The services that cannot move away from the node, and so pause during its update."""
    turn: NodeUpdateProgress = field(default_factory=NodeUpdateProgress)
    error: str = ""

    @property
    def reboot_reason(self) -> str:
        """The reason why the node still needs a reboot, or an empty string."""
        return "" if self.turn.rebooted else (self.turn.after or self.updates).reboot

    @property
    def is_current(self) -> bool:
        """Whether the node has fresh package lists, no pending updates, and no error."""
        return not (self.error or self.updates.stale_lists or (self.turn.after or self.updates).packages)


def run(options: SystemUpdateOptions) -> int:
    """Run `picluster system-update`: list the pending package updates, and install them after a confirmation.

    Nodes are rebooted as needed, unless `--no-reboot` is given. Nothing is installed if listing fails on any node. The exit
    code is 0 after success or a declined confirmation, 1 after partial success, and 2 after none.
    """
    path, inventory = open_inventory(options.inventory)
    nodes = select_nodes(inventory, options.limit)
    with (
        nullcontext() if options.dry_run else lock_cluster(path, VERB),
        open_session(path, inventory, choose_watcher(nodes, quiet=options.json)) as session,
    ):
        nodes = nodes if options.limit else exclude_non_pi_witnesses(session, nodes)
        update = SystemUpdate(Cluster(session.pool, inventory), identify_controller())
        results = {name: build_node_result(inventory, outcome, update) for name, outcome in update.survey(nodes).items()}
        session.watcher.clear_display()
        if not options.json:
            show_lines(*describe_pending_updates(results))
        due_nodes = [
            node
            for node in nodes
            if needs_update(node, results[node.name].updates, inventory, may_reboot=not options.no_reboot)
        ]
        will_install = bool(due_nodes) and not options.dry_run and not any(result.error for result in results.values())
        if will_install and not confirm(
            f"Update {', '.join(node.name for node in due_nodes)} one at a time?", yes=options.yes
        ):
            show_message("nothing was done")
            return 0
        if will_install:
            download_and_install(update, due_nodes, results, find_own_node(inventory), may_reboot=not options.no_reboot)
    if options.json:
        nodes_json = {name: result_as_json(result) for name, result in results.items()}
        print(json.dumps({"dry_run": options.dry_run, "nodes": nodes_json}, indent=2))
    elif will_install:
        show_lines(*describe_results(results))
    elif due_nodes and not options.dry_run:
        show_message("nothing was installed. To continue without a failed node, list the others with --limit")
    were_listed = [not (result.error or result.updates.stale_lists) for result in results.values()]
    successes = were_listed if options.dry_run else [result.is_current for result in results.values()]
    if all(successes):
        return 0
    return 1 if any(successes) or any(result.turn.after for result in results.values()) else 2


def exclude_non_pi_witnesses(session: Session, nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes without witnesses that are no Pi, and print which were left out.

    Such a witness, a laptop or a NAS for example, is updated only if it is named.
    """
    witnesses = [node for node in nodes if node.role is Role.WITNESS]
    question = FactsQuery(files=(COMMAND_LINE,))
    boards = session.pool.run_on_each(
        witnesses, lambda _node, shell: is_raspberry_pi(ask_facts(shell, question)), FACTS_TIMEOUT_S, quietly=True
    )
    guests = [name for name, outcome in boards.items() if outcome.value is False]
    for name in guests:
        show_message(f"{name} is skipped because it is a witness and not a Pi. To update it: --limit {name}")
    return [node for node in nodes if node.name not in guests]


def build_node_result(inventory: Inventory, outcome: Outcome[UpdateSurvey], update: SystemUpdate) -> NodeResult:
    """Turn the survey of a node into its initial result: pending updates and pausing services, or the error."""
    if outcome.value is None:
        return NodeResult(error=str(outcome.failure))
    cluster = outcome.value.cluster
    pauses = tuple(service.name for service in list_services_bound_to(inventory, cluster, outcome.node)) if cluster else ()
    return NodeResult(outcome.value.updates, pauses, update.turns[outcome.node])


def needs_update(node: Node, updates: PendingUpdates, inventory: Inventory, *, may_reboot: bool) -> bool:
    """Return whether a node has packages to install, an interrupted update, or a pending reboot that may be done. A reboot
    counts only with `may_reboot`, and never for the machine that runs this command."""
    reboots = bool(updates.reboot) and may_reboot and node.name != find_own_node(inventory)
    return bool(updates.packages) or updates.interrupted or reboots


def download_and_install(
    update: SystemUpdate, due_nodes: Sequence[Node], results: Mapping[str, NodeResult], local_node: str, *, may_reboot: bool
) -> None:
    """Download the updates, install them node by node until one fails, and record errors in `results`.

    Nothing is installed if any download fails. `local_node` names this machine. It comes last, and is not rebooted, which
    would end the command.
    """

    def record_outcomes(outcomes: Mapping[str, Outcome[Any]]) -> bool:
        for name, outcome in outcomes.items():
            results[name].error = "" if outcome.ok else str(outcome.failure)
        return all(outcome.ok for outcome in outcomes.values())

    pending_updates = {name: result.updates for name, result in results.items()}
    if not record_outcomes(update.download([node for node in due_nodes if not pending_updates[node.name].interrupted])):
        return
    if record_outcomes(
        update.install([node for node in due_nodes if node.name != local_node], pending_updates, may_reboot=may_reboot)
    ):
        record_outcomes(
            update.install([node for node in due_nodes if node.name == local_node], pending_updates, may_reboot=False)
        )


# ── output ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def describe_pending_updates(results: Mapping[str, NodeResult]) -> Iterator[str]:
    """Yield a line for each pending package update with its nodes, and then a summary of each node. An update that all nodes
    need names none."""
    nodes_by_update: dict[tuple[str, str, str], list[str]] = {}
    for name, result in results.items():
        for package in result.updates.packages:
            versions = f"{package.old} → {package.new}" if package.old else f"new, {package.new}"
            nodes_by_update.setdefault((package.name, versions, "security" if package.security else ""), []).append(name)
    rows = [
        (*update, "" if len(names) == len(results) else f"on {', '.join(names)}")
        for update, names in sorted(nodes_by_update.items())
    ]
    yield from format_table(rows, indent="  ")
    for name, result in results.items():
        updates = result.updates
        if result.error:
            yield f"✗ {name}  {result.error}"
        elif updates.packages or updates.interrupted:
            remarks = [
                describe_package_count(updates) if updates.packages else "",
                "an earlier update did not finish" if updates.interrupted else "",
            ]
            remarks += [
                "needs a reboot" if bool(updates.reboot) or any(package.boot for package in updates.packages) else ""
            ]
            remarks += [
                f"{' and '.join(result.pauses)} cannot move, and will pause during the update" if result.pauses else ""
            ]
            yield f"  {name}  {'; '.join(filter(None, remarks))}"
        elif not updates.stale_lists:
            yield f"! {name}  needs a reboot, because {updates.reboot}" if updates.reboot else f"✓ {name}  is up to date"
        yield from describe_apt_warnings(name, updates)


def describe_results(results: Mapping[str, NodeResult]) -> Iterator[str]:
    """Yield the lines that say for each node what was installed, what failed, and whether it needs a reboot."""
    for name, result in results.items():
        if result.error:
            yield f"✗ {name}  {result.error}"
        elif result.turn.after is not None:
            remarks = [
                f"installed {describe_package_count(result.updates)}" if result.updates.packages else "is up to date",
                "rebooted" if result.turn.rebooted else "",
            ]
            yield f"✓ {name}  {'; '.join(filter(None, remarks))}"
        elif result.updates.packages:
            yield f"! {name}  left unchanged"
        if result.reboot_reason and result.turn.after is not None:
            yield f"! {name}  needs a reboot, because {result.reboot_reason}. Run: picluster reboot --rolling --limit {name}"
        yield from describe_apt_warnings(name, result.updates)


def describe_apt_warnings(name: str, updates: PendingUpdates) -> Iterator[str]:
    if updates.stale_lists:
        yield f"! {name}  more updates may be available, because {updates.stale_lists}"
    if updates.held_back:
        yield (
            f"! {name}  apt is holding back {', '.join(updates.held_back)}. "
            "To see why, run on that node: sudo apt full-upgrade"
        )


def describe_package_count(updates: PendingUpdates) -> str:
    """Return the number of updates as text, such as `14 packages, 3 for security`."""
    count = len(updates.packages)
    security = sum(package.security for package in updates.packages)
    return f"{count} package{'s' if count != 1 else ''}{f', {security} for security' if security else ''}"


def result_as_json(result: NodeResult) -> dict[str, object]:
    return {
        "packages": to_plain(result.updates.packages),
        "held_back": list(result.updates.held_back),
        "pauses": list(result.pauses),
        "installed": result.turn.after is not None,
        "rebooted": result.turn.rebooted,
        "needs_reboot": bool(result.reboot_reason),
        "up_to_date": result.is_current,
        "error": result.error or result.updates.stale_lists or None,
    }


COMMAND = Command(SystemUpdateOptions, run)
