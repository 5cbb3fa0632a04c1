"""Reads and changes the marks that say who has an app. `picluster.core.app_marks` explains them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from picluster.agent.requests import MarkApps
from picluster.core.app_marks import AppMark, AppPlace, find_latest_marks
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and
from picluster.errors import ControlError
from picluster.services.orders.order_storage import CARD_S, list_present_nodes

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents


def collect_marks(snapshot: ClusterSnapshot) -> dict[str, AppMark]:
    """Return the latest mark of who has each app, from all nodes. Apps that were removed are included."""
    return find_latest_marks(mark for node in snapshot.nodes if node.order_storage for mark in node.order_storage.marks)


def list_nodes_without_marks(snapshot: ClusterSnapshot) -> list[str]:
    """Return the nodes that are on, and whose release is too old to store the marks of apps."""
    return [node.name for node in list_present_nodes(snapshot) if node.order_storage is None]


def store_marks(agents: Agents, apps: Sequence[str], place: AppPlace, host: str, wall_s: float) -> list[AppMark]:
    """Record in one step whether the Pis or the Docker `host` has these apps, wait until that would outlast a power cut, and
    return the new marks.

    Raises ControlError without a majority, or if too few cards store the marks, which then may or may not count. The present
    time `wall_s` keeps numbers rising if cards are lost.
    """
    snapshot = agents.fetch_snapshot()
    if not snapshot.quorum.is_held:
        problem = f"too few Pis are online to record whether Docker or picluster runs {join_with_and(apps)}"
        raise ControlError(f"{problem}. See picluster status")
    number = max([int(wall_s), *(mark.number + 1 for mark in collect_marks(snapshot).values())])
    marks = [AppMark(app, place, host, number) for app in apps]
    agents.ask(None, MarkApps(tuple(apps), place.value, str(number), host))
    snapshot = agents.wait(lambda snapshot: _are_stored(snapshot, marks), CARD_S)
    if not _are_stored(snapshot, marks):
        raise ControlError(
            f"too few Pis have recorded on disk whether Docker or picluster runs {join_with_and(apps)}. See picluster doctor"
        )
    return marks


def _are_stored(snapshot: ClusterSnapshot, marks: Sequence[AppMark]) -> bool:
    """Tell whether each node that is on knows the marks, and a majority of the voters has them on their cards."""
    storages = {node.name: node.order_storage for node in list_present_nodes(snapshot) if node.order_storage}
    if not all(set(marks) <= set(storage.marks) for storage in storages.values()):
        return False
    pending_nodes = {name for name, storage in storages.items() if storage.has_pending_marks}
    return snapshot.quorum.is_held_by(set(snapshot.quorum.alive) - pending_nodes - set(list_nodes_without_marks(snapshot)))
