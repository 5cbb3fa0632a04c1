"""The plan names what starts for the first time."""

from picluster.agent.install.agent import INVENTORY
from picluster.controller.plan.new_apps import describe_new_apps
from picluster.inventory import load
from picluster.provision.facts import Facts
from tests.power.drill.test_choice import DNS, NEW, NOTES
from tests.provision.example_nodes import a_file


def test_only_services_that_no_node_has_are_new():
    text = f'{NEW}{DNS}{NOTES}nodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
    facts = {"pi1": Facts(files={INVENTORY: a_file(NEW + DNS)}), "pi2": Facts()}
    assert list(describe_new_apps(load(text, "home.toml"), facts)) == [
        "notes starts at 192.0.2.60, and keeps its data on pi1 and pi2"
    ]
