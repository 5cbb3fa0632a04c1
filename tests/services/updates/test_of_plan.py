"""What `up` offers to the nodes, when it holds an update back, and what it says afterwards (docs/guides/updates.md)."""

import json
from dataclasses import dataclass, field, replace
from functools import cache

import pytest

from picluster.core.model.inventory import Node
from picluster.provision.steps import RemoveImages, Stamp, Write, encoded
from picluster.provision.versions import Version
from picluster.services.updates.of_plan import PlanUpdates
from picluster.services.updates.record import Update, UpdateVolume
from tests.provision.example_nodes import NOW_S
from tests.services.updates.test_changes import CONF, COPIED, DATABASE, NOTES, installed, planned, split, version_for
from tests.support.tables import cases

IMAGE, FILE = ("2", b"blue\n"), ("1", b"green\n")
APP = f'{NOTES}app = "a"\n{DATABASE}app = "a"\n'
SAME_IMAGE = f'{NOTES}[services.other]\nimage = "notes:1"\naddress = "web"\n'
facts_of = cache(installed)


@dataclass
class Nodes:
    """Stands for `Rollout` and its shells: how a trial ends, and which releases the nodes have."""

    fails: bool = False
    absent_are_old: bool = False
    know_updates: bool = True
    offers: list = field(default_factory=list)
    steps: list = field(default_factory=list)

    def update(self, _group, offers, ending, *, rehearses):
        self.offers += [(offer, rehearses) for offer in offers.values()]
        ending.failure, ending.is_undone = "it failed" * self.fails, self.fails
        ending.updated += [] if self.fails else offers

    def unaware(self, absent, _nodes):
        return absent if self.absent_are_old else []

    def on(self, names, task):
        return {name: task(Node(name), self) for name in names}

    def run(self, command, emit, **_options):
        if command.startswith("cat "):
            for line in facts_of(NOTES).stamps["services"].splitlines():
                emit(line)
        return int(not self.know_updates)

    def talk(self, request, _blobs):
        self.steps += request["steps"]
        return [{"kind": "done"} for _ in request["steps"]]


def held_back(text, change, nodes, upgrades=False, **options):
    """The updates of pi1, and the rest of its plan."""
    inventory, plan = planned(text, facts_of(text), *change)
    updates = PlanUpdates(nodes, inventory, text, "first", "me", **options)
    return updates, updates.hold_back(updates.with_notes(plan), {"pi1": facts_of(text)}, upgrades=upgrades).nodes[0]


@cases(
    "know_updates, upgrades, waits",
    {"as usual": (True, False, True), "on 0.2.0": (False, False, False), "0.2.0 is upgraded too": (False, True, True)},
)
def test_files_and_the_old_image_wait_for_the_trial_if_the_node_can_make_one(know_updates, upgrades, waits):
    _, rest = held_back(NOTES, IMAGE, Nodes(know_updates=know_updates), upgrades)
    assert any(isinstance(step, Write | RemoveImages) for step in rest.steps) is not waits


@cases(
    "text, change, volume, rehearses",
    {
        "a plain directory": (NOTES, IMAGE, {}, True),
        "snapshots": (COPIED, FILE, {"snapshots": True}, True),
        "a mirror": (COPIED.replace("10 s", "every write"), IMAGE, {"mirrored": True}, True),
        "the image of an app": (APP, IMAGE, {}, True),
        "a file of an app whose database keeps running": (APP, FILE, None, False),
    },
)
def test_which_data_can_go_back(text, change, volume, rehearses):
    updates, rest = held_back(text, change, nodes := Nodes())
    updates.carry_out(["pi1", "pi2"])
    [(offer, rehearsed)] = nodes.offers
    assert offer.volumes == (() if volume is None else (UpdateVolume("notes", "/srv/notes", **volume),))
    assert ("is not put back" in str(rest.notes)) is (volume is None)
    assert (rehearsed, offer.version.update, "image_link" in str(offer.new)) == (rehearses, "first", change is IMAGE)


@cases(
    "change, ready, absent_are_old, is_tried, told",
    {
        "all nodes are there": (IMAGE, ["pi1", "pi2"], True, True, ""),
        "the absent one checks versions": (IMAGE, ["pi1"], False, True, "pi2 takes over only if it has this version"),
        "it may not, and the image is new": (IMAGE, ["pi1"], True, False, "pi2 might run the old version on the new data"),
        "it may not, and a file is new": (FILE, ["pi1"], True, True, "pi2 takes over only if it has this version"),
    },
)
def test_a_node_that_is_off(change, ready, absent_are_old, is_tried, told):
    updates, _ = held_back(COPIED, change, nodes := Nodes(absent_are_old=absent_are_old))
    [ending] = updates.carry_out(ready)
    assert (bool(nodes.offers), not ending.failure, not updates.left_out["pi1"]) == (is_tried,) * 3
    assert [told in line for line in (ending.failure, *ending.notes) if line] == ([True] if told else [])


@cases(
    "text, change, can_keep, told",
    {
        "an image": (NOTES, IMAGE, True, "stays with the earlier image"),
        "an image that cannot be kept": (NOTES, IMAGE, False, "tries it again"),
        "an image that another service has too": (SAME_IMAGE, IMAGE, True, "tries it again"),
        "a file": (NOTES, FILE, True, "tries it again"),
    },
)
def test_whether_the_next_up_repeats_a_failed_update(text, change, can_keep, told):
    def keep_image(_reference, manifest, _facts):
        return can_keep and manifest == "1" * 64

    updates, _ = held_back(text, change, Nodes(fails=True), keep_image=keep_image)
    [note] = updates.carry_out(["pi1"])[0].notes
    assert told in note


@pytest.mark.parametrize(("before", "after"), [(NOW_S - 60, NOW_S), (NOW_S, NOW_S + 1), (NOW_S + 60, NOW_S + 61)])
def test_a_version_has_a_higher_number_also_if_the_clock_is_behind(before, after):
    facts = facts_of(COPIED)
    stamp = replace(Version.read(facts.stamps["version-notes"]), number=int(before)).written()
    assert version_for(replace(facts, stamps=facts.stamps | {"version-notes": stamp}), "2").number == after


@cases(
    "version, mark, is_named",
    {
        "its own": (Version(7, "abc", "first"), "first 7 abc", True),
        "the same version by another run": (Version(7, "abc", "first"), "second 9 abc", True),
        "another version": (Version(7, "abc", "first"), "first 7 def", False),
        "with a word before it": (Version(7, "abc", "first"), "trial first 7 abc", False),
        "its ID, in 0.3.0": (None, "first", True),
        "another ID, in 0.3.0": (None, "second", False),
    },
)
def test_which_mark_on_the_data_names_an_update(version, mark, is_named):
    assert Update("notes", "first", (), (), version=version).is_named_by(mark) is is_named


@cases(
    "line, is_update",
    {
        "a variable": ('environment = { A = "1" }', True),
        "the command": ('command = ["serve"]', True),
        "a port": ('ports = ["80"]', True),
        "the time for its start": ("start_s = 500", False),
        "another run, even with a variable": ('run = "everywhere"\nenvironment = { A = "1" }', False),
    },
)
def test_which_setting_makes_an_update(line, is_update):
    assert bool(split(NOTES + line, facts_of(NOTES))[1]) is is_update


def test_the_list_of_all_files_is_no_part_of_a_version_that_may_be_undone():
    text = NOTES.replace('"conf" }', '"conf", "/etc/more.conf" = "conf" }')
    inventory, plan = planned(text, facts_of(NOTES))
    updates = PlanUpdates(nodes := Nodes(), inventory, text, "first", "me")
    [rest] = updates.hold_back(plan, {"pi1": facts_of(NOTES)}, upgrades=False).nodes
    updates.carry_out(["pi1"])
    assert "services" in [step.name for step in rest.steps if isinstance(step, Stamp)]
    assert "services" not in [json.loads(step).get("name") for step in nodes.offers[0][0].new]


@pytest.mark.parametrize("fails", [False, True])
def test_only_after_a_success_a_node_records_the_version_and_forgets_a_removed_file(fails):
    text, before = NOTES.partition("files =")[0], facts_of(NOTES)
    inventory, plan = planned(text, before, "2")
    updates = PlanUpdates(nodes := Nodes(fails=fails), inventory, text, "first", "me")
    updates.hold_back(plan, {"pi1": before}, upgrades=False)
    updates.carry_out(["pi1"])
    assert encoded(RemoveImages()) in nodes.steps
    stamps = before.stamps | {step["name"]: step["value"] for step in nodes.steps if step["do"] == "stamp"}
    assert (stamps == before.stamps, CONF in stamps["services"]) == (fails, fails)
    assert Version.read(stamps["version-notes"]).update == ("" if fails else "first")
