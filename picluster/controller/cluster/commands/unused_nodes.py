"""The offer of `picluster move` to use Pis that the apps may not run on yet."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from picluster.agent.clients.agents import Agents
from picluster.controller.cluster.commands.final_plan import (
    apply_final_plan,
    fetch_set_up_nodes,
    find_applied_settings,
    is_complete,
)
from picluster.controller.cluster.more_nodes import add_targets, list_sections, may_run_on
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.balance import BALANCE_COMMAND, PlannedMove, is_move_possible
from picluster.core.console.dialogue import show_lines, show_progress
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.files import read_document
from picluster.provision.commands.ssh_session import Session, lock_cluster

REPLICAS_S = 600.0
"""How long the command waits for the first replicas. They go on arriving without it."""


def use_more_nodes(session: Session, offers: Sequence[PlannedMove]) -> bool:
    """Add the targets to the inventory and update all Pis. Return whether that is complete. Raises PiclusterError."""
    path = session.path
    with lock_cluster(path, "move"):
        installed = find_applied_settings(session, fetch_set_up_nodes(session))
        document = read_document(path)
        text = add_targets(document.text, session.inventory, offers)
        edited = load(text, str(path))
        sections = {section for move in offers for section in list_sections(edited, move.address)}
        if waiting := [f"[{name}]" for name in installed.differences if tuple(name.split(".", 1)) in sections]:
            raise PiclusterError(f"your edits of {join_with_and(waiting)} are not applied yet. Run picluster up first")
        if refused := [move for move in offers if not may_run_on(edited, move.address, move.target)]:
            raise PiclusterError(
                f"{join_with_and(refused[0].apps)} cannot run on {refused[0].target} even with it in `nodes`, so nothing "
                f"was changed. Check the `candidates` of [addresses.{refused[0].address}]"
            )
        replace_file_without_backup(path, document.encode(text))
        settings = UpSettings(yes=True, installed=replace(installed, edited=frozenset(sections)))
        return is_complete(apply_final_plan(session, settings, is_step=True))


def await_replicas(agents: Agents, offers: Sequence[PlannedMove]) -> bool:
    """Wait until each target can take its apps. Return False, and say so, if one cannot yet."""

    def list_unready(snapshot: ClusterSnapshot) -> list[str]:
        return list(dict.fromkeys(move.target for move in offers if not is_move_possible(snapshot, move)))

    show_progress("waiting for the new replicas")
    unready = list_unready(agents.wait(lambda snapshot: not list_unready(snapshot), REPLICAS_S))
    if unready:
        show_lines(f"! {join_with_and(unready)} cannot take an app yet; see picluster ps. Later, run: {BALANCE_COMMAND}")
    return not unready
