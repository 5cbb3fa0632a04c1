"""The keys of the interactive demo: each causes a fault or a command, and the client's log gives its result.

`picluster.lab.commands.demo_players` connects them to the dashboard.
"""

from __future__ import annotations

import os
import sys
import time
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import replace
from functools import partial

from picluster.agent.observation.observer import SnapshotFeed
from picluster.agent.requests import Activate, Move, Standby
from picluster.agent.system.control import ask
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.messages import Cause
from picluster.core.model.snapshot import ClientView, ClusterSnapshot, FloatingView, NodeState, NodeView
from picluster.errors import LabError, PiclusterError
from picluster.lab.client_log import RATE
from picluster.lab.demo.report import describe_outage
from picluster.lab.demo.script import START_TIMEOUT_S
from picluster.lab.world import ANSWER_TIMEOUT_S, Fault, World
from picluster.lights.boards import Wiring, wiring_of

BUSY_NOTICE = "This computer is busy: outages may be longer, and web may move on its own."
LOSS_PERCENT = 20
PROMPT_S = 4.0
WINDOW_NS = 1_100_000_000
"""The time after which the first thousand requests have their answers."""
OUTAGE_TIMEOUT_NS = 10_000_000_000
"""The time after which an outage is reported even if it has not ended."""


@frozen_dataclass
class KeyMeaning:
    """The keys of one action, with its short label and its explanation for the dashboard's help."""

    keys: str
    word: str
    meaning: str


@frozen_dataclass
class Action:
    """A fault or command whose effects the client is still counting."""

    what: str
    """The description of the action for the dashboard."""
    at_ns: int


class DemoOperator:
    """The source of the dashboard's snapshots, which also carries out the keys. Pis boot in a thread, since that takes
    seconds on a busy computer; only a key that causes another fault waits for it."""

    def __init__(self, world: World, notices: tuple[str, ...] = ()) -> None:
        self._world = world
        self._feed: SnapshotFeed = world.observe()
        self._notices = notices
        self._prompt = ""
        self._prompt_until = 0.0
        self._pending: deque[Action] = deque()
        self._last_outage_text = ""
        self._opened_s = time.monotonic()
        self._plugged_s: dict[str, float] = {}
        self._booter = ThreadPoolExecutor(1)
        self._boots: dict[str, Future[None]] = {}
        self._actions: dict[str, Callable[[], str]] = {
            "s": self._toggle_standby,
            "m": self._move_to_next_pi,
            "p": self._toggle_partition,
            "f": self._toggle_freeze,
            "l": self._toggle_packet_loss,
            "h": self._toggle_heat,
        }
        for number, name in enumerate(world.stack.names, start=1):
            self._actions[str(number % 10)] = partial(self._toggle_power, name)

    @property
    def key_meanings(self) -> tuple[KeyMeaning, ...]:
        size = self._world.stack.size
        digits = f"1-{size}" if size < 10 else "1-9 0"
        return (
            KeyMeaning(
                digits, "power", "pull that Pi's power cable, or plug it back in" + (" (0: pi10)" if size == 10 else "")
            ),
            KeyMeaning("s", "standby", "put the holder of web on standby; again: end its standby"),
            KeyMeaning("m", "move", "hand web to the next Pi"),
            KeyMeaning("p", "partition", "cut the holder off from the others; again: fix the network"),
            KeyMeaning("f", "freeze", "freeze the holder's agent; again: resume it"),
            KeyMeaning("l", "loss", f"lose {LOSS_PERCENT} % of the packets between the Pis; again: lose none"),
            KeyMeaning("h", "heat", "overheat the holder's board; again: cool it down"),
        )

    @property
    def prompt(self) -> str:
        """The text about the result of the last key. It becomes empty after a few seconds."""
        return self._prompt if time.monotonic() < self._prompt_until else ""

    def press(self, key: str) -> None:
        """Carry out the key's action, show its result or error, and start measuring its outage. Unknown keys are
        ignored."""
        self._world.client.read_records()
        now_ns = time.monotonic_ns()
        try:
            description = self._run_key_action(key)
        except PiclusterError as error:
            self._show_prompt(str(error))
            return
        if description:
            self._show_prompt(description)
            self._pending.append(Action(description, now_ns))

    def track_external_action(self, description: str) -> None:
        """Queue an action that other code causes now, so that its outage is measured later as if a key had caused it.
        `description` names the action for the user."""
        self._pending.append(Action(description, time.monotonic_ns()))

    def _run_key_action(self, key: str) -> str:
        """Carry out the key's action and return its description, or an empty string for an unknown key.

        Raises LabError for a digit that stands for no Pi.
        """
        if key.isdecimal() and key not in self._actions:
            raise LabError(f"there is no pi{int(key) or 10} here, only pi1 to pi{self._world.stack.size}; see --nodes")
        if key not in self._actions:
            return ""
        if not key.isdecimal():
            self._finish_boots()
        return self._actions[key]()

    def _finish_boots(self) -> None:
        """Wait until all Pis that were plugged in have their programs. Raises LabError if one did not start."""
        wait(self._boots.values())
        while self._boots:
            self._boots.popitem()[1].result()

    def _has_power(self, name: str) -> bool:
        return name in self._boots or name in self._world.powered

    def snapshot(self) -> ClusterSnapshot:
        """Return the cluster's latest snapshot, with the client's figures and notes about the faults added."""
        self._world.client.read_records()
        self._report_finished_actions()
        if all(boot.done() for boot in self._boots.values()):
            try:
                self._finish_boots()
            except PiclusterError as error:
                self._show_prompt(str(error))
        load = 0.0
        if sys.platform != "win32":
            load = os.getloadavg()[0]
        latest = blame_computer_for_lateness(self._feed.latest(), load / (os.cpu_count() or 1))
        nodes = tuple(self._add_fault_note(node) for node in latest.nodes)
        notices = (*filter(None, [self._suggest_key(latest)]), *self._notices, *latest.notices)
        addresses = tuple(map(self._forget_earlier_move, latest.addresses))
        return replace(latest, nodes=nodes, addresses=addresses, client=self._build_client_view(), notices=notices)

    def _forget_earlier_move(self, floating: FloatingView) -> FloatingView:
        """Return the address as its holder's from the start, if it last moved while the demo was being set up."""
        move = floating.last_move
        if move is None or move.ago_s < time.monotonic() - self._opened_s:
            return floating
        return replace(floating, last_move=replace(move, previous="", cause=Cause.FIRST.value, outage_ms=0.0))

    @property
    def wirings(self) -> dict[str, Wiring]:
        return {node.name: wiring_of(node) for node in self._feed.inventory.nodes}

    def _suggest_key(self, snapshot: ClusterSnapshot) -> str:
        """Return which key ends a fault that lasts, or else which pulls the holder's plug; empty without a holder."""
        world = self._world
        digits = {pi.name: pi.number % 10 for pi in world.stack.pis}
        web = snapshot.find_address("web")
        holder = web.holder if web else None
        suggestions = (
            *((not self._has_power(name), f"{digit} to plug {name} in again") for name, digit in digits.items()),
            (world.isolated_pis, "p to fix the network"),
            (world.frozen, "f to resume the frozen agent"),
            (world.loss_percent, "l to end the packet loss"),
            (world.hot, "h to cool the hot Pi down"),
            (any(node.state is NodeState.STANDBY for node in snapshot.nodes), "s to end the standby"),
            *(
                (name == holder, f"{digit} to pull the plug of {name}, which answers at web")
                for name, digit in digits.items()
            ),
        )
        return next((f"Press {text}." for applies, text in suggestions if applies), "")

    def observer_snapshot(self) -> ClusterSnapshot:
        """Return the observer's latest snapshot of the cluster, unchanged. This is safe to call from any thread."""
        return self._feed.latest()

    def close(self) -> None:
        """Stop the observer of the cluster, after any boot that has begun."""
        self._booter.shutdown(cancel_futures=True)
        self._feed.close()

    def _show_prompt(self, text: str) -> None:
        """Show a text in the dashboard's prompt line for `PROMPT_S`."""
        self._prompt = text
        self._prompt_until = time.monotonic() + PROMPT_S

    # ── keys ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _toggle_power(self, name: str) -> str:
        """Cut the Pi's power if it has any, else plug it in. Return a description of what was done."""
        if self._has_power(name):
            self._finish_boots()
            self._world.cut(name)
            return f"{name}: power cable pulled"
        self._plugged_s[name] = time.monotonic()
        self._boots[name] = self._booter.submit(self._world.plug, name)
        return f"{name}: plugged in"

    def _toggle_standby(self) -> str:
        """Activate a node that is on standby or, if there is none, put the holder on standby. Return a description."""
        standby_nodes = [node.name for node in self._feed.latest().nodes if node.state is NodeState.STANDBY]
        if standby_nodes:
            self._send_to_agent(standby_nodes[0], Activate())
            return f"{standby_nodes[0]}: standby ended"
        holder = self._require_holder()
        self._send_to_agent(holder, Standby())
        return f"{holder}: on standby"

    def _move_to_next_pi(self) -> str:
        """Ask the holder of the address web to hand it to the next Pi that is ready, and return a description. Raises
        LabError if there is no such Pi."""
        holder = self._require_holder()
        available_nodes = [
            node.name for node in self._feed.latest().nodes if node.state in (NodeState.READY, NodeState.HOLDER)
        ]
        names = self._world.stack.names
        start = names.index(holder) + 1
        target = next((name for name in names[start:] + names[:start] if name in available_nodes and name != holder), None)
        if target is None:
            raise LabError("there is no other Pi that web could move to")
        self._send_to_agent(holder, Move("web", target))
        return f"{holder}: hands web to {target}"

    def _toggle_partition(self) -> str:
        """Heal the partition or, if there is none, cut the holder off from the others. Return a description."""
        self._require_fault_support(Fault.PARTITION)
        if self._world.isolated_pis:
            self._world.heal()
            return "the network is restored"
        holder = self._require_holder()
        self._world.partition([holder])
        return f"{holder}: cut off from the others"

    def _toggle_freeze(self) -> str:
        """Thaw all frozen agents or, if there is none, freeze the holder's. Return a description."""
        self._require_fault_support(Fault.FREEZE)
        if self._world.frozen:
            frozen = sorted(self._world.frozen)
            for name in frozen:
                self._world.thaw(name)
            return f"{', '.join(frozen)}: agent resumes"
        holder = self._require_holder()
        self._world.freeze(holder)
        return f"{holder}: agent frozen"

    def _toggle_packet_loss(self) -> str:
        """Start or stop dropping `LOSS_PERCENT` of the frames between the Pis. Return a description."""
        self._require_fault_support(Fault.LOSS)
        self._world.set_packet_loss(0 if self._world.loss_percent else LOSS_PERCENT)
        if not self._world.loss_percent:
            return "no more packets are dropped"
        return f"{LOSS_PERCENT} % of the packets between the Pis are dropped"

    def _toggle_heat(self) -> str:
        """Cool all hot Pis or, if there is none, let the holder report a high temperature. Return a description."""
        if self._world.hot:
            cooled = sorted(self._world.hot)
            self._world.hot = frozenset()
            return f"{', '.join(cooled)}: cools down"
        holder = self._require_holder()
        self._world.hot = frozenset({holder})
        return f"{holder}: gets hot"

    def _require_fault_support(self, fault: Fault) -> None:
        """Raise LabError if this kind of lab cannot cause the fault."""
        if reason := self._world.cannot.get(fault, ""):
            raise LabError(f"no {fault.value} here: {reason}")

    def _require_holder(self) -> str:
        """Return the Pi that answers the client. Raises LabError if none does."""
        holder = self._world.client.answering_node()
        if not holder:
            raise LabError("no Pi holds web at the moment")
        return holder

    def _send_to_agent(self, name: str, request: Activate | Move | Standby) -> None:
        """Send a request to the Pi's agent. Raises LabError if the Pi has no power or is frozen."""
        if name not in self._world.powered or name in self._world.frozen:
            raise LabError(f"{name} is not running, so it cannot receive commands")
        ask(self._world.run_dir(name), request, timeout_s=ANSWER_TIMEOUT_S)

    # ── results ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def _report_finished_actions(self) -> None:
        """Drop the pending actions whose outage is over or has timed out, oldest first, and keep the last one's outage as
        text for the dashboard. An action stays pending for at least `WINDOW_NS`."""
        now_ns = time.monotonic_ns()
        while self._pending and now_ns - self._pending[0].at_ns > WINDOW_NS:
            action = self._pending[0]
            outage = self._world.client.ledger.measure_fault_outage(action.at_ns, now_ns)
            if not outage.over and now_ns - action.at_ns < OUTAGE_TIMEOUT_NS:
                return
            self._pending.popleft()
            ended = [past.outage for past in self._world.client.ledger.interruptions if past.end_ns > action.at_ns]
            if outage.over and ended:  # it may have begun before the action, such as plugging a Pi in again
                outage = max(ended, key=lambda whole: whole.outage_ms)
            self._last_outage_text = describe_outage(action.what, outage)

    def _build_client_view(self) -> ClientView:
        """Return the client's figures for the dashboard: who answers, requests, losses, double answers and the last
        outage."""
        client = self._world.client
        now_ns = time.monotonic_ns()
        client_log = client.ledger
        return ClientView(
            client.answering_node(),
            client_log.sent,
            client_log.count_lost(now_ns),
            RATE,
            client_log.double_ms,
            self._last_outage_text,
        )

    def _add_fault_note(self, node: NodeView) -> NodeView:
        """Return the node with a note about its fault, such as "no power", which the observer cannot know."""
        world = self._world
        note = ""
        if not self._has_power(node.name):
            note = "no power"
        elif node.name in world.frozen:
            note = "agent frozen"
        elif node.name in world.isolated_pis:
            note = "cut off"
        elif node.name in world.list_crashed_pis():
            note = "agent has exited"
        elif self._is_booting(node):
            return replace(node, state=NodeState.STARTING)
        return replace(node, note=note, reasons=()) if note else node

    def _is_booting(self, node: NodeView) -> bool:
        """Return whether the node is silent only because it has not been heard since a key plugged it in."""
        if node.state is not NodeState.SILENT or node.name not in self._plugged_s:
            return False
        return time.monotonic() - self._plugged_s[node.name] < min(START_TIMEOUT_S, node.heard_s or START_TIMEOUT_S)


def blame_computer_for_lateness(snapshot: ClusterSnapshot, load_per_core: float) -> ClusterSnapshot:
    """Replace the alarms about agents that woke up late by one notice, since all of them share this computer. A high
    load gets that notice too: it lengthens the leases."""
    lateness_ms = max((node.vitals.lateness_ms or 0 for node in snapshot.nodes if node.vitals), default=0)
    nodes = tuple(
        replace(node, vitals=replace(node.vitals, lateness_ms=None)) if node.vitals else node for node in snapshot.nodes
    )
    notices = (BUSY_NOTICE,) if lateness_ms >= snapshot.slack_ms / 2 or load_per_core > 1 else ()
    return replace(snapshot, nodes=nodes, notices=(*snapshot.notices, *notices))
