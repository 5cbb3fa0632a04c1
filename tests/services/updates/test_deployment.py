"""What `up` offers to the nodes, when it holds an update back, and what it says afterwards (docs/guides/updates.md)."""

from dataclasses import dataclass, field, replace
from functools import cache

import pytest

from picluster.core.model.inventory import Node
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.images import RemoveImages
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import Version
from picluster.services.updates.items import ImageItem, StampItem
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.record import UpdateRecord, UpdateVolume
from picluster.services.updates.update import UpdateContext
from tests.provision.example_nodes import NOW_S
from tests.services.updates.test_changes import CONF, COPIED, DATABASE, NOTES, installed, planned, split, version_for
from tests.support.tables import cases

IMAGE, FILE = ("2", b"blue\n"), ("1", b"green\n")
APP = f'{NOTES}app = "a"\n{DATABASE}app = "a"\n'
SAME_IMAGE = f'{NOTES}[services.other]\nimage = "notes:1"\naddress = "web"\n'
facts_of = cache(installed)


@dataclass
class Nodes:
    """Stands for `Rollout` and its shells: how a trial ends."""

    fails: bool = False
    offers: list = field(default_factory=list)
    steps: list = field(default_factory=list)

    def update(self, _group, offers, ending, *, rehearses, at_once):
        self.at_once = at_once
        self.offers += [(offer, rehearses) for offer in offers.values()]
        ending.failure, ending.is_undone = "it failed" * self.fails, self.fails
        ending.updated += [] if self.fails else offers

    def try_on_nodes(self, names, task):
        for name in names:
            task(Node(name), None)
        return {}

    def apply(self, _node, _shell, changes):
        self.steps += [step for change in changes for step in change.steps]


def deploy(text, change, nodes, ready=("pi1",), facts=None, more=(), **options):
    """Returns the preparation of pi1, and the result of its updates. `more` are changes of other parts."""
    facts = facts or facts_of(text)
    inventory, plan = planned(text, facts, *change)
    node = replace(plan.nodes[0], changes=(*more, *plan.nodes[0].changes))
    deployment = UpdatePlanner(inventory.services).plan([node], {"pi1": facts})
    return deployment.plan_preparation(*deployment.describe()), deployment.carry_out(
        UpdateContext(nodes, "first", **options), ready
    )


def test_files_and_the_old_image_wait_for_the_trial():
    rest, _ = deploy(NOTES, IMAGE, Nodes())
    assert not any(isinstance(step, Write | RemoveImages) for step in rest.steps)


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
    rest, _ = deploy(text, change, nodes := Nodes(), ["pi1", "pi2"])
    [(offer, rehearsed)] = nodes.offers
    assert offer.volumes == (() if volume is None else (UpdateVolume("notes", "/srv/notes", **volume),))
    assert ("is not rolled back" in str(rest.notes)) is (volume is None)
    assert (rehearsed, offer.version.update, ImageItem("notes") in offer.new) == (rehearses, "first", change is IMAGE)


@cases(
    "change, ready, told",
    {
        "all nodes are there": (IMAGE, ["pi1", "pi2"], ""),
        "the image is new": (IMAGE, ["pi1"], "pi2 cannot take over without this version"),
        "a file is new": (FILE, ["pi1"], "pi2 cannot take over without this version"),
    },
)
def test_a_node_that_is_off(change, ready, told):
    _, deployed = deploy(COPIED, change, nodes := Nodes(), ready)
    [ending] = deployed.endings
    assert (bool(nodes.offers), ending.failure, deployed.left_out["pi1"]) == (True, "", ())
    assert [told in line for line in ending.notes] == ([True] if told else [])


@cases(
    "text, change, can_keep, told",
    {
        "an image": (NOTES, IMAGE, True, "keeps the earlier image"),
        "an image that cannot be kept": (NOTES, IMAGE, False, "tries it again"),
        "an image that another service has too": (SAME_IMAGE, IMAGE, True, "tries it again"),
        "a file": (NOTES, FILE, True, "tries it again"),
    },
)
def test_whether_the_next_up_repeats_a_failed_update(text, change, can_keep, told):
    def keep_image(_reference, manifest, _facts):
        return can_keep and manifest == "1" * 64

    _, deployed = deploy(text, change, Nodes(fails=True), keep_image=keep_image)
    [note] = deployed.endings[0].notes
    assert told in note


@pytest.mark.parametrize(("before", "after"), [(NOW_S - 60, NOW_S), (NOW_S, NOW_S + 1), (NOW_S + 60, NOW_S + 61)])
def test_a_version_has_a_higher_number_also_if_the_clock_is_behind(before, after):
    facts = facts_of(COPIED)
    stamp = replace(Version.from_stamp_text(facts.stamps["version-notes"]), number=int(before)).to_stamp_text()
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
    assert UpdateRecord("notes", "first", (), (), version=version).matches_mark(mark) is is_named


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
    rest, _ = deploy(text, (), nodes := Nodes(), facts=facts_of(NOTES))
    assert "services" in [step.name for step in rest.steps if isinstance(step, WriteStamp)]
    assert "services" not in [item.name for item in nodes.offers[0][0].new if isinstance(item, StampItem)]


@pytest.mark.parametrize("fails", [False, True])
def test_only_after_a_success_a_node_records_the_version_and_forgets_a_removed_file(fails):
    text, before = NOTES.partition("files =")[0], facts_of(NOTES)
    rest, _ = deploy(text, IMAGE, nodes := Nodes(fails=fails), facts=before)
    assert RemoveImages() in nodes.steps
    stamps = before.stamps | {step.name: step.value for step in (*rest.steps, *nodes.steps) if isinstance(step, WriteStamp)}
    assert (stamps == before.stamps, CONF in stamps["services"]) == (fails, fails)
    assert Version.from_stamp_text(stamps["version-notes"]).update == ("" if fails else "first")


def test_a_file_stays_listed_after_a_failed_update_also_if_another_service_is_removed():
    other = '[services.other]\nimage = "notes:1"\naddress = "web"\nfiles = { "/etc/other.conf" = "conf" }\n'
    rest, _ = deploy(NOTES.partition("files =")[0], IMAGE, nodes := Nodes(fails=True), facts=facts_of(NOTES + other))
    lists = [step.value for step in (*rest.steps, *nodes.steps) if isinstance(step, WriteStamp) and step.name == "services"]
    assert CONF in lists[-1]
    assert "other" not in lists[-1]


@cases(
    "text, change, at_once",
    {
        "settings of an app": (APP, FILE, True),
        "with snapshots": (f'{COPIED}app = "a"\n', FILE, True),
        "with a mirror": (f'{COPIED}app = "a"\n'.replace("10 s", "every write"), FILE, False),
        "its image": (APP, IMAGE, False),
        "a service that is written by hand": (NOTES, FILE, False),
    },
)
def test_which_trial_need_not_wait_for_the_other_nodes(text, change, at_once):
    deploy(text, change, nodes := Nodes())
    assert nodes.at_once is at_once
