"""Three whole agents with the ports of the workbench and one clock. They can be kept from running, also within a turn."""

from __future__ import annotations

from pathlib import Path
from random import Random

from picluster.agent.configuration import AgentConfiguration
from picluster.agent.daemon import Agent, Ports
from picluster.agent.entry import NoClients
from picluster.agent.messenger import Identity
from picluster.core.model.events import Event, EventKind, LoggedEvent
from picluster.core.model.inventory import Inventory, Role
from tests.agent.support.workbench import HOMES, KEYRING, MS, UPTIME_NS, Beacon, Boot, Datagrams, Executor, Keeper

NAMES = ("pi1", "pi2", "pi3")
NAME_AT = {home: name for name, home in HOMES.items()}
PAUSES_MS = (5, 50, 120, 200, 400)


class HaltingClock:
    """Each reading is a little later than the last, and with the probability `halting` much later."""

    def __init__(self, chance):
        self.ns = UPTIME_NS
        self.halting = 0.0
        self._chance = chance

    def now_ns(self):
        self.ns += self._chance.choice(PAUSES_MS) * MS if self._chance.random() < self.halting else 20_000
        return self.ns


class ThreeAgents:
    def __init__(self, inventory: Inventory, seed: int):
        self.chance = Random(seed)
        self.clock = HaltingClock(self.chance)
        self.loss = lambda _sender, _receiver: 0.0
        """The probability that a datagram is lost."""
        self.events: list[Event] = []
        self.agents = {name: self._started(name, inventory) for name in NAMES}
        self._frozen_until_ns = dict.fromkeys(NAMES, 0)

    @property
    def holders(self):
        return [name for name, agent in self.agents.items() if agent.ports.keeper.held]

    def told(self, kind: EventKind):
        return [event for event in self.events if event.kind is kind]

    def reload(self, name, inventory):
        self.agents[name].reconfigure(_settings(name, inventory))

    def restart(self, name, inventory):
        self.agents[name] = self._started(name, inventory, self.chance.getrandbits(31))

    def freeze(self, name, milliseconds):
        self._frozen_until_ns[name] = self.clock.ns + milliseconds * MS

    def run(self, milliseconds):
        end_ns = self.clock.ns + milliseconds * MS
        while self.clock.ns < end_ns:
            self.clock.ns += self.chance.choice((1, 3, 8)) * MS
            for name in self.chance.sample(NAMES, len(NAMES)):
                if self.clock.ns >= self._frozen_until_ns[name]:
                    self._turn(name)

    def _turn(self, name):
        agent = self.agents[name]
        agent.turn()
        sent, agent.ports.datagrams.sent = agent.ports.datagrams.sent, []
        for to, data in sent:
            if (loss := self.loss(name, NAME_AT[to])) and self.chance.random() < loss:
                continue
            self.agents[NAME_AT[to]].ports.datagrams.waiting.append((HOMES[name], data))

    def _ports(self, _name):
        return Ports(self.clock, Datagrams([]), Beacon(), Keeper([]), Boot([], self.clock), Executor(), NoClients())

    def _started(self, name, inventory, incarnation=0):
        ports = self._ports(name)
        identity = Identity(name, Role.MEMBER, incarnation or 1001 + NAMES.index(name))
        agent = Agent(_settings(name, inventory), ports, identity, self.chance, self._log)
        agent.start()
        return agent

    def _log(self, event):
        self.events.append(event)
        return LoggedEvent("12:00:00.0", event)


def _settings(name, inventory):
    return AgentConfiguration(inventory.node(name), inventory, Path("/nowhere"), keyring=KEYRING)
