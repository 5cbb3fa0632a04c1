"""Seeded histories of Pis, votes, replicas and backups: the cluster survives what it survived before, or the plan says so.

The judge pulls every combination of plugs, and knows nothing of how plans count.
"""

import json
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import combinations
from random import Random

import pytest

from picluster.controller.protection_costs import CostCode, describe_costs, list_costs
from picluster.errors import InventoryError
from picluster.inventory import load
from tests.support.seeds import seeds

NAMES = tuple(f"pi{number}" for number in range(1, 7))
APPS = ("wiki", "shop")
STEPS = 40


@dataclass(frozen=True)
class Home:
    pis: tuple = NAMES[:4]
    voters: tuple = NAMES[:3]
    wiki: tuple = ("pi1", "pi2")
    shop: tuple = ("pi2", "pi3")
    backups: str = "pi3"

    def read(self):
        lines = [f'[cluster]\nname = "home"\nepoch = 2\n[quorum]\nvoters = {json.dumps(self.voters)}']
        lines += [*(f"[nodes.{name}]" for name in self.pis), f'[backup]\nto = "{self.backups}"']
        for number, app in enumerate(APPS):
            nodes = getattr(self, app)
            lines += [f'[addresses.{app}]\naddress = "192.0.2.{50 + number}"']
            lines += [f'[services.{app}]\nunit = "{app}.service"\naddress = "{app}"\nvolumes = ["{app}"]']
            lines += [f"[volumes.{app}]\nnodes = {json.dumps(nodes)}", 'keep = "10 s"' * (len(nodes) > 1)]
        return load("\n".join([*lines, ""]), "home.toml")

    def runs(self, app, off):
        return 2 * len({*self.voters} - off) > len(self.voters) and bool({*getattr(self, app)} - off)

    def has_data(self, app, off):
        return bool({*getattr(self, app)} - off)

    def count_survived(self, works, app, dead):
        """How many more plugs may be pulled, whichever they are; -1 if it does not work as it is."""
        counts = range(len(self.pis) + 1)
        return next(n for n in counts if not all(works(app, {*dead, *off}) for off in combinations(self.pis, n))) - 1


def edit(chance, home):
    while True:
        pis = home.pis if chance.random() < 0.6 else tuple(sorted({*home.pis} ^ {chance.choice(NAMES)}))
        keys = {"pis": pis, "backups": home.backups if home.backups in pis else ""}
        for key in ("voters", *APPS):
            toggled = {chance.choice(NAMES) for _ in range(chance.choice((0, 0, 1, 2)))}
            keys[key] = tuple(name for name in pis if (name in getattr(home, key)) != (name in toggled))
        if pis and chance.random() < 0.2:
            keys["backups"] = chance.choice([*pis, "", "/mnt/usb"])
        with suppress(InventoryError):
            return (after := replace(home, **keys)), after.read()


@pytest.mark.parametrize("seed", seeds(12, quick=3))
def test_a_cluster_survives_what_it_survived_before_or_the_plan_says_so(seed):
    chance, home, seen_codes = Random(seed), Home(), set()
    inventory = home.read()
    for _ in range(STEPS):
        after, new_inventory = edit(chance, home)
        dead = chance.sample(home.pis, chance.choice((0, 0, 1)))
        costs = list_costs(inventory, new_inventory, dead=dead)
        said = {(cost.code, cost.subject) for cost in costs}
        story = (home, after, dead, describe_costs(costs))
        weaker = set()
        for app in APPS:
            for off in ([], dead):
                if after.count_survived(after.runs, app, off) < home.count_survived(home.runs, app, off):
                    weaker.add(app)
                    assert said & {(CostCode.FEWER_FAILURES, app), (CostCode.FEWER_FAILURES, "")}, story
                is_replicated = len(getattr(home, app)) > 1  # `up` refuses to take other data from its Pi
                survived = min(1, home.count_survived(home.has_data, app, off))
                if is_replicated and after.count_survived(after.has_data, app, off) < survived:
                    assert said & {(CostCode.ONE_COPY, app), (CostCode.NO_COPY, app)}, story
        assert {subject for code, subject in said if code is CostCode.FEWER_FAILURES and subject} <= weaker, story
        assert ((CostCode.BACKUPS_LOST, home.backups) in said) == (home.backups not in ("", after.backups)), story
        seen_codes |= {code for code, _ in said}
        home, inventory = after, new_inventory
    assert seen_codes >= {CostCode.FEWER_FAILURES, CostCode.ONE_COPY, CostCode.BACKUPS_LOST}
