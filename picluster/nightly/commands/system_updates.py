"""The step of the nightly run that installs the system's updates, by the procedure of `picluster system-update`."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from contextlib import suppress

from picluster.agent.clients.restart_order import sort_for_restart
from picluster.core.model.inventory import Node
from picluster.core.portable.processes import try_program
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.nightly.commands.session import WHO, HeldBackError, Night, OwnerAtWorkError
from picluster.nightly.rules.readiness import list_unallowed_pauses, list_update_names
from picluster.nightly.rules.report import NoteKind
from picluster.power.commands.system_update import describe_package_count
from picluster.power.remote.updates import PendingUpdates, remove_old_kernels
from picluster.power.system_update import SystemUpdate
from picluster.provision.nodes.requests import call

SYSTEM = "the system"
PAUSED = "System updates are paused until you have run: picluster system-update"


def update_nodes(night: Night) -> None:
    """Update one node after the other, this one last. A failure pauses all system updates, so that no later night spreads
    a bad package or repeats an outage."""
    if guests := [node.name for node in night.inventory.nodes if node not in night.nodes]:
        problem = f"No system update was installed, because the run cannot log in to the witness {join_with_and(guests)}"
        night.note(NoteKind.SKIPPED, SYSTEM, f"{problem}. Use: picluster system-update")
        return
    night.require_safe_cluster()
    night.begin_step("the search for system updates")
    update = SystemUpdate(night.cluster, WHO)
    pending = _find_pending_updates(night, update)
    if not {*list_update_names(pending)}.isdisjoint(night.memory.stopped_updates):
        night.note(NoteKind.HELD, SYSTEM, f"An earlier update has failed. {PAUSED}")
        return
    night.remember(stopped_updates=())
    nodes = _choose_nodes(night, pending)
    for name, outcome in update.download([node for node in nodes if not pending[node.name].interrupted]).items():
        if not outcome.ok:
            raise HeldBackError(f"{name} cannot download its updates: {outcome.failure}")
    for node in nodes:
        if _may_go_down(night, node) and not _update_node(night, update, node, pending):
            return


def _find_pending_updates(night: Night, update: SystemUpdate) -> dict[str, PendingUpdates]:
    """Return the updates of each node that has any, or needs a reboot."""
    pending = {}
    for name, outcome in update.survey(night.nodes).items():
        if outcome.value is None:
            raise HeldBackError(f"{name} cannot list its updates: {outcome.failure}")
        pending[name] = outcome.value.updates
    if stale := [name for name, updates in pending.items() if updates.stale_lists]:
        problem = f"{join_with_and(stale)} may have missed updates, because {pending[stale[0]].stale_lists}"
        night.note(NoteKind.HELD, "the package lists", problem)
    return {name: updates for name, updates in pending.items() if any(list_update_names({name: updates}))}


def _choose_nodes(night: Night, pending: Mapping[str, PendingUpdates]) -> Sequence[Node]:
    holders = [floating.holder for floating in night.fetch_snapshot().addresses]
    nodes = sort_for_restart(night.inventory, (node for node in night.nodes if node.name in pending), holders)
    return sorted(nodes, key=lambda node: node.name == night.settings.node)


def _may_go_down(night: Night, node: Node) -> bool:
    names = list_unallowed_pauses(night.inventory, night.require_safe_cluster(), night.settings, node.name)
    if names:
        advice = f"To allow that: picluster nightly on {' '.join(f'--may-pause {name}' for name in names)}"
        text = f"{node.name} was not updated, because {join_with_and(names)} cannot move and would be down. {advice}"
        night.note(NoteKind.SKIPPED, node.name, text)
    return not names


def _update_node(night: Night, update: SystemUpdate, node: Node, pending: Mapping[str, PendingUpdates]) -> bool:
    """Return whether the node and the cluster are well afterwards. This does not return if it reboots this machine."""
    name = node.name
    is_own = name == night.settings.node
    turn = update.turns[name]
    night.begin_step(f"the system update of {name}")
    night.expect_recovery()
    outcome = update.install([node], pending, may_reboot=not is_own)[name]
    if turn.after is not None and (pending[name].packages or turn.rebooted):
        installed = f"has installed {describe_package_count(pending[name])}" if pending[name].packages else ""
        done = ", and ".join(filter(None, (installed, "has rebooted" if turn.rebooted else "")))
        night.note(NoteKind.INSTALLED, name, f"{name} {done}")
    if outcome.ok and is_own and turn.after is not None and turn.after.reboot:
        night.require_safe_cluster()
        night.begin_step(f"the reboot of {name}", is_rebooting=True)
        outcome = update.install([node], pending, may_reboot=True)[name]
        if _is_shutting_down():
            raise SystemExit(0)
    if not outcome.ok:
        night.remember(stopped_updates=tuple(list_update_names(pending)))
        night.note(NoteKind.FAILED, name, f"The system update of {name} has failed: {outcome.failure}. {PAUSED}")
    return outcome.ok


def _is_shutting_down() -> bool:
    return try_program("systemctl", "is-system-running").output.strip() == "stopping"


def conclude_own_reboot(night: Night) -> None:
    name = night.settings.node
    try:
        with suppress(OwnerAtWorkError):
            night.require_safe_cluster()
            night.ask(name, call(remove_old_kernels, WHO), math.inf)
    except PiclusterError as error:
        night.note(NoteKind.FAILED, name, f"{name} has rebooted after its update, but {error}")
    else:
        night.note(NoteKind.INSTALLED, name, f"{name} has rebooted")
