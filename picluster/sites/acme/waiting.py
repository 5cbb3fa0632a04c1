"""Lets `picluster up` wait until all nodes have their first public certificates."""

from __future__ import annotations

from collections.abc import Callable

from picluster.agent.clients.waiting import Wait
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.sites.acme.rules.notes import ADVICE, is_waiting, lacks_certificate, notes_in
from picluster.sites.settings import Sites

LONGEST_S = 300.0


def until_certified(
    inventory: Inventory,
    snapshot: Callable[[], ClusterSnapshot | None],
    report: Callable[[str], None],
    pause: Callable[[float], None],
    now_s: Callable[[], float],
) -> list[str]:
    """The reasons why certificates are missing in the end."""
    sites = inventory.setting(Sites)
    if sites is None or not sites.public_domains:
        return []
    for _ in Wait(LONGEST_S, pause, now_s):
        cluster = snapshot()
        notes = [note for note in notes_in(cluster) or () if lacks_certificate(note)] if cluster else []
        waiting = next(filter(is_waiting, notes), None)
        if not waiting:
            break
        report(str(waiting))
    return [f"{note}. The Pis keep trying; see {ADVICE}" for note in notes]
