"""Random edits between two `up`, while Pis are off and runs are interrupted: same data or a refusal, never two copies."""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from random import Random

import pytest

from picluster.errors import InventoryError, ProvisionError
from picluster.inventory.keys import collect_inventory_keys
from tests.controller.edits.house import NAMES, App, House, parsed
from tests.controller.edits.key_classes import HARMLESS, JUDGED, SECTIONS
from tests.support.seeds import seeds

pytestmark = pytest.mark.slow

SEEDS, EDITS = 8, 20


def some_nodes(chance):
    return tuple(chance.sample(NAMES, chance.choice((1, 2, 2, 3))))


def renamed_address(chance, app):
    name = chance.choice(("web", "front", "door"))
    return {"addresses": (name, "other"), "address": "other" if app.address == "other" else name}


CHANGES = {
    "keep": lambda chance, _app: {"keep": chance.choice(("10 s", "1 min", "every write"))},
    "no keep": lambda chance, app: {"keep": "", "nodes": (chance.choice(app.nodes),), "disks": ()},
    "nodes": lambda chance, _app: {"nodes": some_nodes(chance)},
    "path": lambda chance, _app: {"path": chance.choice(("", "/srv/data", "/srv/data/in", f"/srv/{chance.randrange(9)}"))},
    "size_mb": lambda chance, _app: {"size_mb": chance.choice((150, 200, 300, 400))},
    "disks": lambda chance, app: {"disks": tuple((n, chance.choice("AB")) for n in app.nodes if chance.random() < 0.5)},
    "volumes": lambda chance, app: {} if app.is_removed else {"volume": chance.choice(("data", "files", "store"))},
    "folder": lambda chance, app: {} if app.is_removed or app.unit else {"folder": chance.choice(("", "/a", "/b"))},
    "address": lambda chance, app: {"address": chance.choice(app.addresses)},
    "renamed address": renamed_address,
    "candidates": lambda chance, _app: {"candidates": some_nodes(chance)},
    "run": lambda _chance, app: {"run": "once" if app.run == "everywhere" else "everywhere"},
    "unit": lambda chance, app: {} if app.folder else {"unit": chance.choice(("", "one", "two"))},
    "memory_mb": lambda chance, app: {} if app.is_removed else {"memory_mb": chance.choice((0, 500, 2_000))},
    "renamed service": lambda chance, _app: {"service": chance.choice(("app", "journal"))},
    "removed": lambda _chance, app: {"is_removed": not app.is_removed},
}
SERVICE_WAYS = {"unit", "renamed service"}


def edited(chance, app):
    """A valid inventory with up to three changes. The app stays recognisable: by its name, or by its program."""
    while True:
        new, names = app, chance.sample(sorted(CHANGES), chance.choice((1, 1, 2, 3)))
        for name in ["removed"] if app.is_removed else ():
            names = [*(other for other in names if other != name), name]
        for name in names:
            new = replace(new, **CHANGES[name](chance, new))
        is_another = {*names} >= SERVICE_WAYS or (new.volume != app.volume and new.folder != app.folder)
        if new.is_removed:
            new = replace(app, is_removed=True)
        if new != app and not is_another and (new.run == "once" or len(new.nodes) == 1):
            with suppress(InventoryError):
                parsed(new.text)
                return new


def list_silent_losses(before, after, notices):
    """Yield what the app has survived and no longer does, unless a plan has said so."""

    def count_hosts(app):
        return len({*app.nodes} & {*app.candidates})

    def count_copies(app):
        return len(app.nodes) if app.keep else 1

    said = " ".join(notice for notice in notices if notice.startswith("! "))
    for count, words in ((count_hosts, "cannot survive a failed Pi"), (count_copies, "only one copy")):
        if count(before) > 1 == count(after) and not (before.is_removed or after.is_removed or words in said):
            yield f"no plan has said: {words}"


def play(directory, seed, *, is_guarded=True):
    """Returns the faults, and how the edits ended."""
    chance, endings = Random(seed), Counter()
    house = House(directory, chance.choice((App(), App(keep="every write"), App(keep="", nodes=("pi2",)), App(unit="one"))))
    for _ in range(EDITS):
        app, before = edited(chance, house.app), house.app
        off, limit = chance.choice((*NAMES, *[None] * 12)), some_nodes(chance) if chance.random() < 0.1 else NAMES
        if off and limit != (off,):
            house.power(off, on=False)
        elif limit == NAMES and chance.random() < 0.3:
            house.cut = (chance.choice(NAMES), chance.choice(("hold", "copy", "switch", "apply", "release")))
        house.notices.clear()
        try:
            plan = house.up(app, limit=limit, is_guarded=is_guarded)
        except ProvisionError:
            endings["interrupted"] += 1
            house.cut = None
            house.stopped.clear()  # a power cut in the house
            house.live()
            plan = house.up(app)
            assert not plan.refusals, "an interrupted edit can be finished"
        house.cut = None
        if off:
            house.power(off, on=True)
        if is_guarded and not plan.refusals:
            assert not house.up(app).refusals, f"the other Pis can follow: {before} to {app}"
        if not house.runs_on and not house.app.is_removed:
            house.faults.append("it runs nowhere")
        if is_guarded:
            house.faults += list_silent_losses(before, house.app, house.notices)
        if house.faults:
            return [*house.faults, before, app, off, limit, plan.notices], endings
        endings["refused" if plan.refusals else "applied"] += 1
        if able := [name for name in house.app.nodes if name in house.app.candidates]:
            house.move(chance.choice(able))
    return house.faults, endings


@pytest.mark.parametrize("seed", seeds(SEEDS, quick=3))
def test_the_app_keeps_its_data_or_the_edit_is_refused(tmp_path, seed):
    faults, endings = play(tmp_path, seed)
    assert not faults
    assert endings["applied"] >= EDITS / 3


def test_without_the_guard_the_same_edits_lose_data_run_it_twice_and_stop_it(tmp_path):
    first = [play(tmp_path / str(seed), seed, is_guarded=False)[0][0] for seed in range(3 * SEEDS)]
    assert {"two copies", "it runs nowhere"} < {*first}
    assert any("instead of" in fault for fault in first)


def test_every_key_is_classified():
    """For a new key: think through what an edit of it does to data, then add it in `key_classes.py`."""
    keys = [
        (part, key) for part, some in collect_inventory_keys().items() if part.partition(".")[0] in SECTIONS for key in some
    ]
    assert sorted(keys) == sorted(
        (part, key) for table in (JUDGED, HARMLESS) for part, some in table.items() for key in some
    )
