"""The one way for a command to stop services for its own work (`picluster.core.stop_owners`).

    with OwnedStop(cluster, "services copy", Purpose.USE_DATA) as stop:
        stop.stop(names)                      nothing else can start them now
        send(stop.guard(shell), …)            refused if the stop has ended, and delays its end
        stop.end_and_wait()                   those that ran before run again

The command needs no cleanup of its own. Its login on each node keeps a lock, and the agents end the stop when all are gone.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Self

from picluster.agent.clients.agents import Agents
from picluster.agent.requests import EndOwnedOrder, GiveOwnedOrder, StartService, StopService
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.stop_owners import LOCKS_FOLDER_NAME, name_work_lock
from picluster.errors import ControlError, PiclusterError
from picluster.services.orders.control import (
    Show,
    Watch,
    await_start,
    await_stop,
    get_service_view,
    has_stopped,
    refuse_if_busy,
)

if TYPE_CHECKING:
    from picluster.provision.nodes.shell import Shell

LOCKS_DIR = f"/run/picluster/{LOCKS_FOLDER_NAME}"
JUST_ENDED_S = 4.0
"""Within this time the agents notice that a command has ended, as after Ctrl-C."""


class Purpose(enum.Enum):
    KEEP_DOWN = enum.auto()
    """The services must not run. Their addresses may move."""
    USE_DATA = enum.auto()
    """Their addresses stay too, and with them the data."""


class OwnedStop:
    """The orders that one command gives for its own work. Its methods raise PiclusterError.

    If no node of a service can be asked, it gets ordinary orders, which nothing but `end` takes back.
    """

    def __init__(self, agents: Agents, command: str, purpose: Purpose, show: Show = lambda _text: None) -> None:
        self._agents = agents
        self._show = show
        self._owner = agents.make_stop_owner(command, pins_address=purpose is Purpose.USE_DATA)
        self._locked: list[str] = []
        """The stopped services for which the nodes have lock files."""
        self._orders: dict[str, tuple[Sequence[str], bool]] = {}
        """For each order to take back: the nodes that got it, and whether the service was stopped before."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.end()

    def stop(
        self, names: Sequence[str], *, takes_over: bool = False, while_stopping: Callable[[], None] = lambda: None
    ) -> None:
        """Stop the services, which are in the order of their start, and wait until they have ended.

        A stop that this command owns already is left to the part that has begun it, unless this one `takes_over`.
        `while_stopping` is called before the wait. A command on a node takes its work locks there, since it has no login.
        """
        self._give_orders(names, stopped=True, takes_over=takes_over)
        while_stopping()
        for name in reversed(names):
            if not has_stopped(await_stop(self._agents, name, self._show)):
                raise ControlError(f"{name} has not stopped, or a command still runs on its data. See picluster ps")

    def start(self, names: Sequence[str]) -> list[ServiceView]:
        """Start services that the user has stopped, until the end of the command. Returns their states."""
        self._give_orders(names, stopped=False, takes_over=False)
        return self._await_starts(names, lambda _view: None)

    def end(self) -> list[str]:
        """Put the services back as they were, or as the user has ordered since. Returns those that may run again.

        It raises nothing: what no agent has heard ends with the command.
        """
        orders = self._orders
        self._orders = {}
        released = []
        unreachable = set[str]()
        for name, (nodes, was_stopped) in orders.items():
            stays_stopped = was_stopped
            for node in (node for node in nodes if node not in unreachable):
                try:
                    stays_stopped = bool(self._agents.ask(node, EndOwnedOrder(name, self._owner.identity))["stopped"])
                except PiclusterError:
                    unreachable.add(node)
            if not nodes:
                with suppress(PiclusterError):
                    stays_stopped = self._undo_ordinary_order(name, was_stopped=was_stopped)
            if not stays_stopped:
                released.append(name)
        return released

    def end_and_wait(self, watch: Watch = lambda _view: None) -> list[ServiceView]:
        """Like `end`, but return the states of those services when they have started or failed."""
        return self._await_starts(self.end(), watch)

    def list_work_locks(self) -> list[str]:
        """Return the files that a process on a node has to lock while it changes the data of the stopped services."""
        return [f"{LOCKS_DIR}/{name_work_lock(self._owner.identity, name)}" for name in self._locked]

    def guard(self, shell: Shell) -> Shell:
        """Return a shell whose commands and requests hold the work locks, and fail if the stop has ended."""
        from picluster.provision.nodes.calls import LockingShell  # noqa: PLC0415  a node needs no SSH

        return LockingShell(shell, self.list_work_locks())

    def _undo_ordinary_order(self, name: str, *, was_stopped: bool) -> bool:
        """Return whether the service stays stopped. Only the user's stops are stored on the cards."""
        view = get_service_view(self._agents.fetch_snapshot(), name)
        if view.absence or (view.stopped and view.order_stored_on):
            return True
        self._agents.ask(None, StopService(name, lasting=True) if was_stopped else StartService(name))
        return was_stopped

    def _give_orders(self, names: Sequence[str], *, stopped: bool, takes_over: bool) -> None:
        def is_free(snapshot: ClusterSnapshot) -> bool:
            owners = (view.stopped_for for view in snapshot.services if view.name in names)
            return all(owner is None or owner.identity == self._owner.identity for owner in owners)

        snapshot = self._agents.wait(is_free, JUST_ENDED_S)
        refuse_if_busy(snapshot, names, self._owner.identity)
        heard_nodes = {node.name for node in snapshot.nodes if node.version}
        unreachable = set[str]()
        for view in (get_service_view(snapshot, name) for name in names):
            able = (report.node for report in view.nodes if report.node in heard_nodes)
            if nodes := [node for node in able if self._agents.can_ask(node)]:
                if takes_over or not view.stopped_for:
                    was_stopped = view.stopped_for.then_stopped if view.stopped_for else view.stopped
                    self._orders.setdefault(view.name, (nodes, was_stopped))
                self._ask_each(nodes, GiveOwnedOrder(view.name, self._owner, stopped), unreachable)
                if stopped and view.name not in self._locked:
                    self._locked.append(view.name)
            elif view.stopped != stopped:
                self._orders.setdefault(view.name, ((), view.stopped))
                self._agents.ask(None, StopService(view.name) if stopped else StartService(view.name))

    def _ask_each(self, nodes: Sequence[str], request: GiveOwnedOrder, unreachable: set[str]) -> None:
        """Give the order on each node, so that the command is present on all. Commands ask in the same order, so of two that
        begin together, one is refused."""
        failure = ControlError(f"no node of {request.service} answers. See picluster status")
        for node in (node for node in nodes if node not in unreachable):
            try:
                answer = self._agents.ask(node, request)
            except ControlError as error:
                failure = error
                unreachable.add(node)
            else:
                if "refusal" in answer:
                    raise ControlError(answer["refusal"])
        if unreachable.issuperset(nodes):
            raise failure

    def _await_starts(self, names: Iterable[str], watch: Watch) -> list[ServiceView]:
        """The wait ends at a main part that does not start, since others may wait for it."""
        views = []
        for name in names:
            views.append(await_start(self._agents, name, self._show, watch))
            if not views[-1].runs_on and not views[-1].is_side_part:
                break
        return views
