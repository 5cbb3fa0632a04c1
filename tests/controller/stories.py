"""What happened to an address, and what three nodes wrote down of it: small histories for tests, true ones and told ones."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from picluster.core.model.events import Event, EventKind, Severity
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.history.holders import Span, State

NODES = ("pi1", "pi2", "pi3")
SECOND = 1_000_000
"""In microseconds, as everywhere here."""
HEARD_US = 2_000
"""From a taking to when the others write it down."""
SILENT_US = 2_500_000
VACANT_US = 10_000_000
"""After so long all who hear a majority write down that nobody holds it."""


@dataclass
class Stack:
    """Three Pis as they are, whose journals tell of `web`. Each writes by a clock of its own."""

    clocks_us: Mapping[str, int] = field(default_factory=dict)
    """How far each is ahead."""
    now_us: int = 1_700_000_000 * SECOND
    running: set[str] = field(default_factory=lambda: set(NODES))
    holder: str = ""
    previous: str = ""
    truth: list[Span] = field(default_factory=list)
    journals: dict[str, list[EventRecord]] = field(default_factory=lambda: {node: [] for node in NODES})

    def __post_init__(self) -> None:
        self._since_us = self._sign_us = self.now_us
        self._cause, self._outage_ms = "first", 0.0
        self._informed: set[str] = set()
        """Who has heard of the last holder."""

    @property
    def story(self) -> list[EventRecord]:
        return sorted(told for journal in self.journals.values() for told in journal)

    def wait(self, seconds: float) -> None:
        end_us, missed_us = self.now_us + round(seconds * SECOND), self._since_us + VACANT_US
        if not self.holder and len(self.running) > 1 and self.now_us < missed_us <= end_us:
            self.now_us = missed_us
            for node in self.running:
                self._write(node, EventKind.VACANT, ago_ms=VACANT_US / 1_000)
        self.now_us = end_us

    def take(self, node: str, cause: str = "silence") -> None:
        """After what came before, whatever it was, this node answers."""
        knows = node in self._informed
        self.previous = self.previous if knows else ""
        self._outage_ms = (self.now_us - self._sign_us) / 1_000 if knows else 0.0
        self._cause = cause if knows else "first"
        self._turn(node)
        self._write(node, EventKind.TOOK, node=self.previous, reason=self._cause, took_ms=self._outage_ms)
        self._informed = set(self.running)
        for other in self.running - {node}:
            self._hear(other, HEARD_US)

    def let_go(self, successor: str = "", kind: EventKind = EventKind.RELEASED) -> None:
        self._write(self.holder, kind, node=successor)
        self.previous = self.holder
        self._turn("")

    def fail(self, node: str) -> None:
        """It claims the address, in vain. To those who hear that, it is the last who had to do with it."""
        self.previous, self._sign_us, self._informed = node, self.now_us, set(self.running)

    def cut(self, node: str, *, forgets: bool = True) -> None:
        """Its power, and with it its journal where that is in memory."""
        self.running.discard(node)
        self._informed.discard(node)
        if forgets:
            self.journals[node].clear()
        for other in self.running:
            self._write(other, EventKind.PEER_DOWN, SILENT_US, node=node, ago_ms=SILENT_US / 1_000)
        if self.holder == node:
            self.previous = node
            self._turn("")
        elif self.holder and len(self.running) == 1:
            self.let_go(kind=EventKind.LOST)

    def boot(self, node: str) -> None:
        self.running.add(node)
        self._write(node, EventKind.STARTED, node=node)
        if self.holder:
            self._hear(node, HEARD_US)
            self._informed.add(node)

    def look(self) -> None:
        """Somebody asks all agents how it is now, and the story ends."""
        for node in self.running if self.holder else ():
            self._hear(node, 0)
        self._turn(self.holder)

    def _turn(self, holder: str) -> None:
        if self.now_us > self._since_us:
            state = State.HELD if self.holder else State.DARK
            self.truth.append(Span(self._since_us, self.now_us, state, self.holder))
        self.holder, self._since_us = holder, self.now_us
        self._sign_us = self.now_us

    def _hear(self, by: str, later_us: int) -> None:
        ago_ms = (self.now_us + later_us - self._since_us) / 1_000
        own: dict[str, str | float] = {"reason": self._cause, "took_ms": self._outage_ms, "ago_ms": ago_ms}
        self._write(by, EventKind.HELD, later_us, node=self.holder, previous=self.previous, **own)

    def _write(self, by: str, kind: EventKind, later_us: int = 0, **about: str | float) -> None:
        address = "" if kind in (EventKind.STARTED, EventKind.PEER_DOWN) else "web"
        event = Event(kind, Severity.INFO, kind.value, address=address, **about)  # type: ignore[arg-type]
        self.journals[by].append(EventRecord(self.now_us + later_us + self.clocks_us.get(by, 0), by, event))
