"""Runs the parts of the companion, each in a thread of its own; a failure of one does not affect the others.

A part is a function that runs until `AgentClient.ended`, and then cleans up. If it fails, the error is logged and reported
to the agent. The part starts again after `RESTART_DELAY_S`, without a limit: a pin or a port may be in use for a while.
"""

from __future__ import annotations

import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.configuration import NodeSettings
from picluster.core.frozen import frozen_dataclass
from picluster.errors import ControlError, PiclusterError

RESTART_DELAY_S = 30.0
"""Time between a part's failure and its next start."""
QUIET_S = 3_600.0
"""The connection to the agent is opened anew after this long without an event."""
SHUTDOWN_TIMEOUT_S = 3.0
"""Time that all parts together have to clean up."""


@frozen_dataclass
class CompanionPart:
    """A function that the companion runs in a thread of its own."""

    name: str
    """The name in the journal and in warnings, such as `sensors`."""
    work: Callable[[], None]
    fallback: Callable[[float], None] = lambda _time_s: None
    """Runs after a failure, for at most the given seconds until the restart."""


@frozen_dataclass
class Worker:
    """What a feature runs in the companion."""

    threads: Callable[[NodeSettings, AgentClient], Iterable[CompanionPart]]
    """The parts that this node's inventory asks for. Import heavy libraries only in this function, to save memory on a Pi
    Zero."""


def start_parts(parts: Iterable[CompanionPart], client: AgentClient) -> list[threading.Thread]:
    """Start each part in a thread that restarts it after failures, and return the threads."""
    threads = [threading.Thread(target=supervise_part, args=(part, client), name=part.name, daemon=True) for part in parts]
    for thread in threads:
        thread.start()
    return threads


def stop_parts(threads: Iterable[threading.Thread], client: AgentClient) -> None:
    """Tell the parts to stop, and wait until their threads have ended, for `SHUTDOWN_TIMEOUT_S` at most."""
    client.end()
    deadline_s = time.monotonic() + SHUTDOWN_TIMEOUT_S
    for thread in threads:
        thread.join(max(0.0, deadline_s - time.monotonic()))


def supervise_part(part: CompanionPart, client: AgentClient, rest_s: float = RESTART_DELAY_S) -> None:
    """Run the part until the companion stops, and restart it after each failure. A repeated failure is logged once.

    `rest_s` is the pause after a failure. A part that returns normally is run again at once.
    """
    logged_reason = ""
    while not client.ended:
        client.parts.record_restart(part.name)
        try:
            part.work()
        except ControlError as error:  # the agent does not answer, which is reported as such
            reason = str(error)
        except PiclusterError as error:
            reason = str(error)
            client.parts.record_failure(part.name, reason)
        except Exception as error:
            reason = traceback.format_exc()
            client.parts.record_failure(part.name, f"{type(error).__name__}: {error}")
        else:
            continue
        if reason != logged_reason:
            print(f"{part.name}: {reason.rstrip()}; retrying every {rest_s:g} s", file=sys.stderr, flush=True)
            logged_reason = reason
        restart_s = time.monotonic() + rest_s
        try:
            part.fallback(rest_s)
        except Exception:
            traceback.print_exc()
        client.rest(max(0.0, restart_s - time.monotonic()))
