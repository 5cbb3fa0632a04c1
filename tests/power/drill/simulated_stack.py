"""A simulated stack for drills: its nodes, the outlet of one of them, and the prober, in virtual time."""

from __future__ import annotations

import json
from collections.abc import Sequence

from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.probe import Probe
from picluster.core.model.serialization import to_plain
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, MoveView, NodeState, NodeView, QuorumView
from picluster.errors import AccessError, PowerError, TrustError
from picluster.power.drill.drill import CUT, SYNC, Drill
from picluster.power.drill.records import DrillMeasurement, DrillPlan
from picluster.power.reboots import BOOT_ID
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from tests.controller.shells import Answering, Heard, inventory_of

MS, S = 1_000_000, 1_000_000_000
THREE = inventory_of("pi1", "pi2", "pi3")
WEB = THREE.configuration.addresses[0]
BOOT_S = 20.0


class Stack:
    """Nodes, the address and the prober, in a time that passes only while somebody waits."""

    interval_ns = 2 * MS

    def __init__(self, inventory: Inventory = THREE, holder: str = "pi1") -> None:
        self.inventory, self.holder = inventory, holder
        self.states = {name: "holder" if name == holder else "ready" for name in inventory.node_names}
        self.boots = dict.fromkeys(inventory.node_names, 1)
        self.gone: set[str] = set()
        """Whom nobody reaches."""
        self.cut_ns: int | None = None
        self.outage_ns: int = 146 * MS
        self.took_ms = 148.2
        self.successor = "pi2"
        self.refusal = ""
        """Why a node cannot be cut."""
        self.obeys = True
        self.maintained: set[str] = set()
        self.stranger = False
        """Whether who was cut comes back with another host key."""
        self.answers = True
        self.commands: list[str] = []
        self.plug: Plug | None = None
        """What switches the holder's power."""
        self.answers_of_plug = True
        self.told: list[str] = []
        self.interrupted_at_ns: int | None = None
        """When somebody presses Ctrl-C,"""
        self.presses = 1
        """and how often."""
        self._now_ns = 0

    # ── the nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def drill(self, own_boot_id: str = "") -> Drill:
        pool = NodePool(self._open, Heard().prompts())
        return Drill(self.inventory, pool, own_boot_id, self.pause, self._outlet_of, self.told.append)

    def _outlet_of(self, node: Node) -> Plug | None:
        return self.plug if node.name == "pi1" else None

    def _open(self, node: Node) -> Shell:
        began_ns = self.cut_ns if self.plug is None else self.plug.on_ns
        back = began_ns is not None and self._now_ns - began_ns > BOOT_S * S
        if node.name in self.gone and not (back and self.boots[node.name] > 1):
            raise AccessError(f"no answer from {node.name}")
        if self.stranger and self.boots[node.name] > 1:
            raise TrustError("another host key")
        self.gone.discard(node.name)
        return Answering(program=lambda line, root: self._do(node.name, line, root=root))

    def _do(self, name: str, line: str, *, root: bool) -> tuple[int, Sequence[str]]:
        if line == BOOT_ID:
            return 0, [f"{name} {self.boots[name]}"]
        if not root:
            return 77, []  # the login may do nothing of this
        self.commands.append(line)
        if line == SYNC:
            return 0, ()
        if line != CUT:
            return 0, [json.dumps({"ok": True, "status": {"cluster": to_plain(self._cluster())}})]
        if self.refusal:
            return 1, [self.refusal]
        if self.obeys:
            self.end(name, self._now_ns + 300 * MS)
        return 0, ()

    def end(self, name: str, at_ns: int) -> None:
        self.cut_ns = at_ns
        self.boots[name] += 1
        self.gone.add(name)
        self.holder = self.successor

    def _cluster(self):
        states = {name: "silent" if name in self.gone else state for name, state in self.states.items()}
        move = MoveView("pi1", self.holder, "silence", self.took_ms, 1.0) if self.cut_ns is not None else None
        web = FloatingView("web", "192.0.2.50", tuple(states), self.holder, last_move=move)
        since = {name: 5 if name in self.maintained else None for name in states}
        nodes = [
            NodeView(name, Role.MEMBER, True, NodeState(state), maintenance_s=since[name]) for name, state in states.items()
        ]
        return ClusterSnapshot("home", "12:00:00", tuple(nodes), (web,), QuorumView((), (), 0))

    # ── the prober ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def pause(self, seconds: float) -> None:
        self._now_ns += int(seconds * S)
        if self.interrupted_at_ns is not None and self._now_ns > self.interrupted_at_ns:
            self.presses -= 1
            if not self.presses:
                self.interrupted_at_ns = None
            raise KeyboardInterrupt

    def now_ns(self) -> int:
        return self._now_ns

    def probes(self, since_ns: int) -> list[Probe]:
        first = -(-since_ns // self.interval_ns) * self.interval_ns
        return [self._probe(sent_ns) for sent_ns in range(max(0, first), self._now_ns, self.interval_ns)]

    def _probe(self, sent_ns: int) -> Probe:
        dark = self.cut_ns is not None and self.cut_ns <= sent_ns < self.cut_ns + self.outage_ns
        answered_ns = sent_ns + MS // 2
        return Probe(sent_ns, answered_ns if self.answers and not dark and answered_ns < self._now_ns else None)


class Plug:
    """What switches pi1's power. It takes 40 ms until it has."""

    device = "plug"

    def __init__(self, stack: Stack, *, on: bool = True) -> None:
        self.on, self.on_ns = on, None if on else 0
        self.refuses: set[bool] = set()
        """Orders that it does not take."""
        self.feeds = "pi1"
        self.orders: list[tuple[bool, int]] = []
        self._stack = stack

    def turn(self, on: bool) -> None:
        self.orders.append((on, self._stack.now_ns()))
        if on in self.refuses:
            raise PowerError("the plug does not answer")
        self._stack.pause(0.04)
        if self.on and not on and self.feeds:
            self._stack.end(self.feeds, self._stack.now_ns())
        self.on, self.on_ns = on, self._stack.now_ns() if on else None

    def is_on(self) -> bool:
        if not self._stack.answers_of_plug:
            raise PowerError("the plug is not reached")
        return self.on

    def __str__(self) -> str:
        return "the plug, outlet 0"


def plugged(**ways: bool) -> tuple[Stack, Plug]:
    """A stack in which the holder hangs on a plug."""
    stack = Stack()
    stack.plug = Plug(stack, **ways)
    return stack, stack.plug


def measured(stack: Stack, drill: Drill | None = None) -> tuple[DrillPlan, DrillMeasurement]:
    drill = drill or stack.drill()
    prospect = drill.survey(WEB)
    return prospect, drill.measure(prospect, stack)
