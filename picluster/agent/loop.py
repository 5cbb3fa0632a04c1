"""The agent's loop: waits for descriptors and deadlines, and stops the agent cleanly on a signal.

It uses `select` and not epoll, since epoll's timeout is in milliseconds, and that of `select` in microseconds. There are
only a few descriptors.
"""

from __future__ import annotations

import select
from collections.abc import Callable

from picluster.agent.control import ControlServer
from picluster.agent.daemon import Agent
from picluster.core.interfaces import Orders
from picluster.core.signal_orders import Order

LONGEST_WAIT_S = 1.0
RELOADING_WAIT_S = 0.01
SHUTDOWN_TIMEOUT_NS = 1_000_000_000
"""How long a stopping agent continues, so that it can repeat its releases; then it ends in any case."""


def run_agent_loop(
    agent: Agent, control: ControlServer, orders: Orders, reload: Callable[[], None], alive: Callable[[int], None]
) -> None:
    """Run the agent and serve its control socket until a signal asks to stop, and then until all addresses are handed over
    or the time for that is up.

    `reload` is called on SIGHUP, and `alive` after each turn with the time in nanoseconds.
    """
    ports = agent.ports
    clock = agent.ports.clock
    callers = control.callers
    signal_descriptor = orders.fileno()
    fixed_descriptors = (*ports.datagrams.filenos(), ports.beacon.fileno(), ports.executor.fileno(), signal_descriptor)
    give_up_ns: int | None = None
    while not agent.finished and (give_up_ns is None or clock.now_ns() < give_up_ns):
        control.reloads.turn()
        is_reloading = control.reloads.is_awaited
        now_ns = clock.now_ns()
        due_ns = max(agent.deadline_ns, now_ns)  # a deadline in the past counts as due now, and not as late
        wait_s = min((due_ns - now_ns) / 1e9, RELOADING_WAIT_S if is_reloading else LONGEST_WAIT_S)
        # The descriptors of the keeper change with the addresses that it holds, and those of callers at any time.
        caller_descriptors = () if is_reloading else callers.filenos()
        readable, _, _ = select.select(
            (*fixed_descriptors, *ports.keeper.filenos(), *caller_descriptors), callers.filenos_to_write(), (), wait_s
        )
        agent.local_status.note_turn(clock.now_ns(), due_ns)
        agent.turn(readable)
        alive(clock.now_ns())
        if callers.filenos_to_write() or not set(readable).isdisjoint(caller_descriptors):
            control.serve(readable)
        if signal_descriptor not in readable:
            continue
        for order in orders.take_orders():
            if order is Order.RELOAD:
                reload()
            elif give_up_ns is None:
                give_up_ns = clock.now_ns() + SHUTDOWN_TIMEOUT_NS + agent.services.catalog.longest_stop_ns
                agent.stop()
