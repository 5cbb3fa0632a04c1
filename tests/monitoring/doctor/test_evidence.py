"""What the nodes are asked about, and how their answers become evidence."""

from dataclasses import replace

import pytest

from picluster.core.model.serialization import to_plain
from picluster.core.model.vitals import Vitals
from picluster.discovery.scan.hosts import merge_into_hosts
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import ExaminedNode, Network, build_examined_node, list_probe_targets
from picluster.monitoring.doctor.signs import Examination, ProbeTargets, Signs
from tests.discovery.scan.scene import agent
from tests.monitoring.doctor.scene import HEALTHY, VITALS

INVENTORY = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.200"
[addresses.web6]
address = "fd00::200"
[services.files]
unit = "files.service"
run = "everywhere"
ports = ["{port}"]
volumes = ["files"]
[volumes.files]
nodes = ["pi2"]
[nodes.pi1]
address = "192.168.1.11"
[nodes.pi2]
address = "fd00::12"
[nodes.pi3]
"""
PI2 = HEALTHY.patients[1]


def inventory(port=80):
    return load(INVENTORY.format(port=port), "home.toml")


def test_without_an_inventory_nothing_is_asked_about():
    assert list_probe_targets(None) == ProbeTargets()


def test_arp_asks_for_written_found_and_floating_addresses_of_ipv4():
    assert list_probe_targets(inventory()).addresses == ("192.168.1.11", "192.168.1.200")
    agents = [
        agent("home", "pi1", "192.168.1.11"),
        agent("home", "pi3", "192.168.1.13"),
        agent("shed", "pi9", "192.168.1.9"),
    ]
    asked = list_probe_targets(inventory(), Network(hosts=merge_into_hosts(agents, ())))
    assert asked.addresses == ("192.168.1.11", "192.168.1.13", "192.168.1.200")
    assert asked.floating == ("192.168.1.200",)


@pytest.mark.parametrize(("port", "shared"), [(445, ("/srv/files",)), (2049, ("/srv/files",)), (80, ())])
def test_a_folder_is_shared_by_smb_or_nfs(port, shared):
    assert list_probe_targets(inventory(port)).shared == shared


def status(**own_vitals):
    """Of the agent of pi2, whose peers are hotter."""
    nodes = [replace(node, vitals=own_vitals.get(node.name, Vitals(temperature_c=90.0))) for node in PI2.snapshot.nodes]
    return Signs(status={"cluster": to_plain(replace(PI2.snapshot, nodes=tuple(nodes)))})


def test_a_node_has_the_readings_that_its_agent_reports_of_it():
    examined = build_examined_node("pi2", Examination(PI2.facts, status(pi2=VITALS)))
    assert (examined.vitals, examined.sensed, examined.own_view.name) == (VITALS, True, "pi2")


@pytest.mark.parametrize(
    "answers", [Signs(), Signs(status={"cluster": "garbled"}), status(pi2=None)], ids=["no agent", "garbled", "no sensors"]
)
def test_without_readings_the_facts_stand_in(answers):
    examined = build_examined_node("pi2", Examination(replace(PI2.facts, read_only=True), answers))
    assert examined.vitals == Vitals(disk_read_only=True, clock_synchronised=True, uptime_s=86_400)
    assert examined.sensed is ExaminedNode("pi2", PI2.facts).sensed is False


@pytest.mark.parametrize(("used", "free", "percent"), [(0, 0, 20), (0, 500, 0), (300, 100, 75), (901, 99, 91), (7, 0, 100)])
def test_the_disk_is_as_full_as_the_facts_say_rounded_up(used, free, percent):
    facts = replace(PI2.facts, used_bytes=used, free_bytes=free)
    assert build_examined_node("pi2", Examination(facts, status(pi2=VITALS))).vitals.disk_percent == percent
