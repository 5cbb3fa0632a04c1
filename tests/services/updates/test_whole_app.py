"""An app's set of containers is a part of its version: what the plan holds back, and what a node exchanges."""

from dataclasses import replace

import pytest

from picluster.agent.install.agent import INVENTORY as INSTALLED
from picluster.inventory import load
from picluster.inventory.editing import add_volume_copy_to_inventory
from picluster.inventory.stored import StoredInventory
from picluster.provision.facts import FileFact
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Restore, Write
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.services.updates.trial import Trial, UnitState
from tests.services.updates.test_changes import INVENTORY, installed
from tests.services.updates.test_deployment import Nodes, deploy
from tests.support.tables import cases

VOLUME = '[volumes.notes]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
PART = '[services.{}]\nimage = "notes:1"\naddress = "web"\napp = "shop"\nvolumes = ["notes/{}:/data"]\n'


def app(*names, folder="data"):
    return VOLUME + "".join(PART.format(name, folder) for name in names)


def parts_in(text):
    return [service.name for service in load(text, "").services]


def updated(before, after, *, fails):
    """Returns the steps before the trial, the offer, and the steps after it."""
    facts, nodes, text = installed(before), Nodes(fails=fails), INVENTORY + after
    facts = replace(facts, files={**facts.files, INSTALLED: FileFact("", 0o644, "root:root", (INVENTORY + before).encode())})
    rest, deployed = deploy(
        after, (), nodes, facts=facts, more=[Change("agent", "", "", (Write(INSTALLED, text.encode()),))]
    )
    [(offer, _)] = nodes.offers
    in_place = [service.name for service in deployed.list_installed_services(load(text, "").services)]
    return rest.steps, offer, nodes.steps, in_place, deployed.awaiting_inventory


@pytest.mark.parametrize("fails", [False, True])
@cases(
    "after, folder",
    {
        "one is dropped": (["web", "db"], "data"),
        "one is added": (["web", "db", "jobs", "mail"], "data"),
        "one is renamed": (["web", "store", "jobs"], "data"),
        "all are renamed": (["a", "b"], "data"),
        "another folder": (["web", "db", "jobs"], "other"),
    },
)
def test_nothing_of_it_is_in_effect_before_the_trial_or_after_a_failure(after, folder, fails):
    before = ["web", "db", "jobs"]
    first, offer, last, in_place, unfinished = updated(app(*before), app(*after, folder=folder), fails=fails)
    [held] = (step.content.decode() for step in first if isinstance(step, Write) and step.path == INSTALLED)
    assert parts_in(held) == before
    assert not [step for step in first if isinstance(step, Restore) or (isinstance(step, ChangeUnit) and step.state)]
    assert (offer.app, sorted(offer.units)) == ("shop", sorted(f"container-{name}.service" for name in {*before, *after}))
    assert [volume.name for volume in offer.volumes] == ["notes"]
    removed = {
        name
        for name in before
        if f"container-{name}.service" in [step.name for step in last if isinstance(step, ChangeUnit)]
    }
    assert (removed, in_place) == ((set(), before) if fails else ({*before} - {*after}, after))
    assert unfinished == (() if fails else ("pi1",))


def test_sections_are_exchanged_whatever_stands_around_them():
    more = '[services.web.environment]\nA = "[services.db]"\n[services.other]\nunit = "a"\naddress = "web"\n'
    old, new = INVENTORY + app("web", "db") + more, INVENTORY + app("store") + more.partition('"\n')[2]
    stored = StoredInventory.read(old)
    assert load(StoredInventory.read(new).with_app("shop", stored).to_text(), "").services[1:] == load(old, "").services[:2]
    assert stored.with_app("shop", stored) == stored


@cases(
    "ports, looks, verdict",
    {
        "a job that was over before the first look": ("", ["new 0"], "passed"),
        "a job that fails": ("", ["new 3"], "exited with code 3"),
        "a server that ends": ('ports = ["80"]', ["", "new 0"], "exited with code 0"),
        "the end of the earlier version": ("", ["old 1"], "open"),
    },
)
def test_a_trial_judges_a_container_by_its_exit_code(ports, looks, verdict):
    [service] = load(INVENTORY + app("job") + ports, "").services
    trial = Trial(service, None, 15, "old")
    reasons = [trial.observe(now_s, UnitState(ending=ending)) for now_s, ending in enumerate(looks)]
    assert ("".join(reasons) or ("passed" if trial.has_passed else "open")) == verdict


@pytest.mark.parametrize("node", ["pi2", "pi9"])
def test_a_copy_is_added_to_the_stored_inventory_as_to_the_owners_file(node):
    text = (
        INVENTORY
        + '[nodes.pi8]\n[nodes.pi9]\n[addresses.shop]\naddress = "192.168.1.77"\ncandidates = ["pi1", "pi2"]\n'
        + app("web")
    )
    edited = StoredInventory.read(add_volume_copy_to_inventory(text, "", "notes", "shop", node))
    assert StoredInventory.read(text).with_volume_copy("notes", "shop", node) == edited
