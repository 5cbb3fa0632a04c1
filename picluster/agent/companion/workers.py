"""Runs the parts of the companion, each in a thread of its own; a failure of one does not affect the others.

A part is a function that runs until `AgentClient.ended`, and then cleans up. If it fails, the error is logged and the part
starts again after `REST_S`, without a limit: an LED's chip may be missing at one start, or a port be in use.
"""

from __future__ import annotations

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.configuration import Place
from picluster.errors import PiclusterError

REST_S = 30.0
"""Time between a part's failure and its next start."""
QUIET_S = 3_600.0
"""After so long without an event the connection to the agent is opened anew."""
PARTING_S = 3.0
"""Time that all parts together have to clean up."""


@dataclass(frozen=True, slots=True)
class Part:
    name: str
    """For the journal, such as `sensors`."""
    work: Callable[[], None]


@dataclass(frozen=True, slots=True)
class Worker:
    """What a feature runs in the companion."""

    threads: Callable[[Place, AgentClient], Iterable[Part]]
    """The parts that this node's inventory asks for. Import heavy libraries only in this function, to save memory on a Pi
    Zero."""


def begin(parts: Iterable[Part], watch: AgentClient) -> list[threading.Thread]:
    """Starts every part."""
    threads = [threading.Thread(target=keep, args=(part, watch), name=part.name, daemon=True) for part in parts]
    for thread in threads:
        thread.start()
    return threads


def end(threads: Iterable[threading.Thread], watch: AgentClient) -> None:
    """Stops the parts. Returns when all have ended, or after `PARTING_S`."""
    watch.end()
    deadline_s = time.monotonic() + PARTING_S
    for thread in threads:
        thread.join(max(0.0, deadline_s - time.monotonic()))


def keep(part: Part, watch: AgentClient, rest_s: float = REST_S) -> None:
    """Runs the part until the companion stops, and restarts it after each failure. A repeated failure is logged once."""
    told = ""
    while not watch.ended:
        try:
            part.work()
        except PiclusterError as error:
            reason = str(error)
        except Exception:
            reason = traceback.format_exc()
        else:
            continue
        if reason != told:
            print(f"{part.name}: {reason.rstrip()}; retried every {rest_s:g} s", file=sys.stderr, flush=True)
            told = reason
        watch.rest(rest_s)
