"""Sends a request to the agent of another node, over SSH."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from picluster.agent.clients.agent_client import ask_agent
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import Session, open_session

HAND_OVER_S = 60.0
"""How long a node may be silent while it hands over its addresses."""


def ask_there(arguments: argparse.Namespace, name: str, **request: str) -> dict[str, Any]:
    """Send a request to the agent of one node, over SSH. Raises AccessError, and ControlError with the agent's reason if it
    refuses."""
    with agent_of(arguments, name) as ask:
        return ask(**request)


@contextmanager
def agent_of(arguments: argparse.Namespace, name: str) -> Iterator[Callable[..., dict[str, Any]]]:
    """Yields a function that does the same, for several requests in one session."""
    path, inventory = opened(arguments)
    with open_session(path, inventory, watcher_for(chosen(inventory, (name,)))) as session:
        yield partial(ask_in, session, name)


def ask_in(session: Session, name: str, **request: str) -> dict[str, Any]:
    """The same within a session."""
    nodes, is_poll = chosen(session.inventory, (name,)), request.get("do") == "status"
    outcome = session.pool.each(nodes, lambda _, shell: ask_agent(shell, **request), HAND_OVER_S, quietly=is_poll)[name]
    if outcome.value is None:
        raise PiclusterError(f"{name}: {outcome.failure}")
    return outcome.value
