"""Shows the progress of a planned handover, and waits for its services."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING

from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.console.progress_line import PROGRESS_LINE
from picluster.errors import ControlError

if TYPE_CHECKING:
    from picluster.agent.clients.agents import Agents

START_S = 300.0
"""How long the new holder may take to open the data."""
QUIET_S = 1.0
"""No progress is shown of a handover that is quicker than this."""


@contextmanager
def open_handover_progress() -> Iterator[Callable[[str], None]]:
    """Yield a function that shows progress. On Ctrl-C, say that the handover
    continues."""
    due_s = time.monotonic() + QUIET_S

    def show(text: str) -> None:
        if time.monotonic() >= due_s:
            show_progress(text)

    try:
        yield show
    except KeyboardInterrupt:
        show_message("\nthe handover continues; see picluster services")
        raise
    finally:
        PROGRESS_LINE.erase()


def await_services(agents: Agents, address: str, node: str) -> list[str]:
    """Wait until the apps and services of the address answer on that node; returns their names. Raises ControlError."""
    views = [view for view in agents.fetch_snapshot().services if view.address == address and not view.stopped]
    services = [view.name for view in views if not view.is_side_part]
    with open_handover_progress() as show:
        problems = agents.wait_until_healthy(node, services, patience_s=START_S, address=address, show=show)
    for name, why in problems.items():
        raise ControlError(f"{name} is not responding on {node} ({why}). See picluster services logs {name}")
    return list(dict.fromkeys(view.app_name for view in views if view.name in services))
