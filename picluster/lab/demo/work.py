"""Spreads the demo's services over its Pis. The Pis that boot first take all addresses."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress

from picluster.agent.requests import Move
from picluster.agent.system.control import ask
from picluster.core.conditions.workloads import list_workloads
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import ControlError
from picluster.lab.world import ANSWER_TIMEOUT_S, World

MOST_ROUNDS = 3
ROUND_S = 10.0


def plan_spreading(snapshot: ClusterSnapshot) -> list[tuple[str, Move]]:
    """Return the requests that give idle Pis an address from those that have several, each with the Pi to ask.

    A Pi keeps the first of its addresses, so `web` stays, and the client notices nothing.
    """
    holders = [floating.holder for floating in snapshot.addresses]
    surplus = [floating for index, floating in enumerate(snapshot.addresses) if floating.holder in holders[:index]]
    idle = [node.name for node in snapshot.nodes if node.name not in holders]
    return [
        (floating.holder, Move(floating.name, to)) for floating, to in zip(surplus, idle, strict=False) if floating.holder
    ]


def spread_work(world: World, wait: Callable[[Callable[[], bool], float], bool]) -> None:
    """Move addresses until no Pi is idle while another has several. A very busy computer may leave some where they are.

    `wait` waits for a condition, for at most so many seconds.
    """
    with closing(world.observe()) as feed:

        def is_running() -> bool:
            return all(workload.is_running for workload in list_workloads(feed.latest()))

        for _ in range(MOST_ROUNDS):
            wait(is_running, ROUND_S)
            for holder, request in plan_spreading(feed.latest()):
                with suppress(ControlError):  # the next round asks again
                    ask(world.run_dir(holder), request, timeout_s=ANSWER_TIMEOUT_S)
            if wait(lambda: is_running() and not plan_spreading(feed.latest()), ROUND_S):
                return
