"""If any Pi can run an app, the app ends up running, whatever warnings there are.

Three Pis have their real executors, the agents' part for services, the wire format and the rules of succession.
"""

import random
from itertools import product
from types import SimpleNamespace

import pytest

from picluster.agent.observation.snapshot_builder import _build_peer_view
from picluster.agent.requests import Rehearsing
from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from picluster.core.model.messages import DataReports
from picluster.core.model.service_notes import DAMAGE_NOTE
from picluster.failover import effects
from picluster.failover.fitness import Fitness
from picluster.failover.succession import Succession
from picluster.failover.wire.fragments import Reassembly, split_into_fragments
from picluster.inventory import load
from tests.agent.hosting.test_app_moves import PART, REFUSED, WEB, Pi, S
from tests.apps.compose.folder import HOME
from tests.failover.wire.envelopes import envelope

NAMES = ("pi1", "pi2", "pi3")
STICK = "/dev/zigbee"
INVENTORY = load(HOME + WEB + PART.format("db", f'devices = ["{STICK}"]'), "home.toml")
HARMLESS = ("well", "damaged", "blocked", "failed its rehearsal")
FATAL = ("no stick", "damaged, no stick", "damaged so that it fails")
ALIVE = SimpleNamespace(fit=True, standby=False, holds=(), unable=frozenset(), lossy=False)


def send(message):
    [fragment] = split_into_fragments(message)
    return Reassembly().add(envelope(fragment), fragment)


class Home:
    def __init__(self, faults):
        self.faults, self.inventory = dict(zip(NAMES, faults, strict=True)), INVENTORY
        self.now_s, self.age_s, self.starts, self.holders, self.taken_s, self.successor = 10, 0, [], [], 0, ""
        self.pis = {name: Pi(self, name, lambda path, name=name: self.exists(name, path)) for name in NAMES}
        for name, pi in self.pis.items():
            if "damaged" in self.faults[name]:
                pi.notes[DAMAGE_NOTE] = encode_reasons(make_reason(Code.CARD_DAMAGED, "a record of Podman"))

    def exists(self, name, path):
        return path != STICK or "no stick" not in self.faults[name]

    def lives(self, _part, name, _now_s, _run_s):
        return REFUSED if self.faults[name] in FATAL else None

    def exchange_reports(self):
        now_ns = self.now_s * S
        for name, pi in self.pis.items():
            if self.faults[name] == "blocked":
                pi.services.receive_peer_data(now_ns, DataReports(witnessed=(name,), unreached=(f"{name}/",)), "witness")
            if self.faults[name] == "failed its rehearsal":
                pi.services.rehearsals.receive(now_ns, Rehearsing(left_to_others=("shop",)))
        self.summaries = {name: send(pi.services.reporter.build_summary(now_ns)) for name, pi in self.pis.items()}
        for name, other in product(NAMES, NAMES):
            if name != other:
                self.pis[name].services.receive_peer_summary(now_ns, self.summaries[other])

    def ask(self, name):
        fitness = Fitness()
        fitness.unable, fitness.failed, fitness.doubted = self.pis[name].services.reporter.judge_addresses(self.now_s * S)
        peers = {other: _build_peer_view(ALIVE, summary) for other, summary in self.summaries.items() if other != name}
        me = SimpleNamespace(node=name)
        return Succession(SimpleNamespace(**vars(ALIVE), me=me, fitness=fitness, peers=peers, candidacies={}))

    def run(self, time_s):
        floating = INVENTORY.configuration.find_address("web")
        for _ in range(time_s):
            self.now_s += 1
            now_ns = self.now_s * S
            holder = self.pis[self.holders[-1]] if self.holders else None
            if holder:
                holder.services.leases.hold_addresses([effects.Hold("web", now_ns + 9 * S)])
            has_left = [pi for pi in self.pis.values() if pi.live()]
            self.exchange_reports()
            if holder is None and self.now_s > 13:
                [first] = {self.ask(name).rank_successors(now_ns, floating, "")[0] for name in NAMES}
                self.holders, self.taken_s = [first], self.now_s
            elif has_left:
                holder.services.leases.release_address("web")
                self.holders, self.taken_s, self.successor = [*self.holders, self.successor], self.now_s, ""
            elif holder and not self.successor:
                candidacy = SimpleNamespace(floating=floating, lease=SimpleNamespace(taken_ns=self.taken_s * S))
                self.successor = self.ask(holder.name).choose_healthier_successor(now_ns, candidacy)
                if self.successor:
                    holder.services.leases.stop_services("web")
        return self


CASES = [
    ("no stick", "no stick", "damaged"),
    ("damaged", "damaged", "damaged"),
    ("damaged, no stick", "no stick", "failed its rehearsal"),
    ("damaged so that it fails", "damaged so that it fails", "blocked"),
    ("no stick", "damaged so that it fails", "damaged so that it fails"),
    *random.Random(1).sample(list(product((*HARMLESS, *FATAL), repeat=3)), 40),
]


@pytest.mark.slow
@pytest.mark.parametrize("faults", CASES, ids="/".join)
def test_an_app_ends_up_running_if_any_pi_can_run_it(faults):
    home = Home(faults).run(60)
    tried = [home.faults[name] for name in home.holders]
    assert len(set(home.holders)) == len(home.holders), "no Pi is tried twice"
    assert not set(tried[:-1]) & set(HARMLESS), "a doubt alone moves nothing"
    assert "well" not in faults or tried == ["well"]
    if set(faults) & set(HARMLESS):
        assert home.pis[home.holders[-1]].runs("db")
        assert not [fault for fault in tried if "no stick" in fault]
