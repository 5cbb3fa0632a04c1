"""The part that runs the health checks of this node's services, and reports the results to the agent.

The agent receives every result. If the whole board hangs while its network still answers, the results stop, and the agent
treats that as a failure.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import Part, Worker
from picluster.agent.configuration import Place
from picluster.core.model.services import Check, Service, ServiceState
from picluster.errors import ControlError

RUNS = (ServiceState.RUNNING, ServiceState.UNWELL)


def check_services(
    node: str, services: Sequence[Service], problem_of: Callable[[Check], str], watch: AgentClient, pause_s: float = 0.5
) -> None:
    """Check until the companion stops. A service is checked only while it runs on this node."""
    due_s: dict[str, float] = {}
    failures: dict[str, int] = {}
    while not watch.ended:
        for service in services:
            if service.check is None or time.monotonic() < due_s.get(service.name, 0.0):
                continue
            due_s[service.name] = time.monotonic() + service.check.every_s
            if not runs_here(service.name, node, watch):
                failures.pop(service.name, None)
                continue
            problem = problem_of(service.check)
            failures[service.name] = failures.get(service.name, 0) + 1 if problem else 0
            told = problem if failures[service.name] >= service.check.failures else ""
            with suppress(ControlError):
                passed = "no" if problem else "yes"
                watch.ask({"do": "checked", "service": service.name, "problem": told, "passed": passed})
        watch.rest(pause_s)


def runs_here(service: str, node: str, watch: AgentClient) -> bool:
    try:
        picture = watch.picture()
    except ControlError:
        return False
    states = (one.state for view in picture.services if view.name == service for one in view.nodes if one.node == node)
    return next(states, None) in RUNS


def threads(place: Place, watch: AgentClient) -> Iterator[Part]:
    if checked := [service for service in place.inventory.services if service.check is not None]:
        from picluster.services.system.health_checks import problem_of  # noqa: PLC0415  saves memory on a Pi Zero

        yield Part("checks", partial(check_services, place.node.name, checked, problem_of, watch))


PART = Worker(threads)
