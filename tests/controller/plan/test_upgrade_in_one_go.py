"""When an upgrade in one go must not begin, and which services it starts again. Booted Pis try the rest."""

from types import SimpleNamespace

import pytest

from picluster.controller.edits.holdings import Holdings, UnfinishedEdit
from picluster.controller.plan.survey import Survey
from picluster.controller.plan.upgrade_in_one_go import STORED_ORDERS, ClusterStop, find_stopped_services
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts, FileFact
from picluster.provision.plan import Change, NodePlan, Plan
from picluster.provision.versions import AppVersion, PartKind, Version, VersionChange, VersionPart
from picluster.services.install.service_resources import LIST, ORDERS, unit_entry

WIKI = SimpleNamespace(name="wiki", unit="container-wiki.service")


def change_of(kind):
    old, new = (AppVersion((), Version(parts=(VersionPart("wiki", digest, kind),)), "") for digest in "ab")
    return Change("services", "version of wiki", "differs", (), version=VersionChange(old, new))


def require_safety(*plans, journal=None):
    facts = {plan.node: Facts(stamps={LIST: unit_entry(WIKI.unit)}) for plan in plans}
    survey, holdings = Survey(facts, Plan(plans)), {"pi1": Holdings(journal=journal)}
    ClusterStop(SimpleNamespace(services=[WIKI]), survey, holdings, None, "me").require_safety()


def test_every_node_is_needed():
    with pytest.raises(ProvisionError, match="pi2: no answer\nnothing was done"):
        require_safety(NodePlan("pi1"), NodePlan("pi2", problem="no answer"))


def test_data_that_has_begun_to_move_is_left_alone():
    require_safety(NodePlan("pi1"), journal=UnfinishedEdit(stopped=("wiki",)))
    with pytest.raises(ProvisionError, match="has begun to move data"):
        require_safety(NodePlan("pi1"), journal=UnfinishedEdit(carries=("a migration",)))


def test_no_new_image_comes_without_a_trial():
    image, settings = (change_of(PartKind.IMAGE),), (change_of(PartKind.SETTINGS),)
    require_safety(NodePlan("pi1", settings), NodePlan("pi2", settings))
    require_safety(NodePlan("pi1"), NodePlan("pi2", image))  # it was off during the last update
    with pytest.raises(ProvisionError, match="wiki would get another image"):
        require_safety(NodePlan("pi1", image), NodePlan("pi2", image))


@pytest.mark.parametrize(
    ("nodes", "stopped"),
    [
        ([{}], set()),
        ([{ORDERS: "boot\n1 stopped wiki\n2 started dns"}], {"wiki"}),
        ([{ORDERS: "boot\n9 stopped wiki"}, {ORDERS: "boot\n10 started wiki"}], set()),
        ([{STORED_ORDERS: "home\n1 stopped wiki"}], {"wiki"}),
        ([{ORDERS: "boot\n2 started wiki", STORED_ORDERS: "home\n1 stopped wiki"}], set()),
    ],
)
def test_what_the_owner_has_stopped(nodes, stopped):
    def read(files):
        return Facts(files={path: FileFact("", 0o644, "", text.encode()) for path, text in files.items()})

    assert find_stopped_services(list(map(read, nodes))) == stopped
