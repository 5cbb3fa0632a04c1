"""What doctor knows of a node is said before its power or its address is blamed."""

from dataclasses import replace

import pytest

from picluster.monitoring.doctor.cluster_checks import check_nodes_reached
from picluster.monitoring.doctor.evidence import Unreached
from picluster.monitoring.doctor.network_checks import check_duplicate_names, check_own_address
from tests.monitoring.doctor.faults import facts
from tests.monitoring.doctor.scene import HEALTHY, spoiled


def test_a_renamed_node_is_named_with_its_host_name():
    [finding] = check_duplicate_names(facts(host_name="attic"))
    assert finding.about == "pi2"
    assert "its host name is attic" in str(finding)
    assert "up" in finding.command.split()


@pytest.mark.parametrize(
    ("name", "absence", "words"),
    [
        ("pi2", Unreached("no answer"), "its agent responds at"),
        ("pi9", Unreached("no answer"), "Check its power"),
        ("pi9", Unreached("this computer has no network", is_offline=True), "Connect this computer"),
    ],
)
def test_the_power_is_blamed_last(name, absence, words):
    [finding] = check_nodes_reached(replace(HEALTHY, unreached={name: absence}))
    assert words in str(finding)


def test_the_address_of_the_fallback_is_not_offered_for_the_inventory():
    def unplug(examined):
        cable = replace(examined.facts.interfaces[0], up=False, addresses=())
        wifi = replace(cable, name="wlan0", mac="dc:a6:32:00:01:02", up=True, wireless=True, addresses=("192.168.1.77/24",))
        return replace(examined, facts=replace(examined.facts, interfaces=(cable, wifi)))

    [finding] = (finding for finding in check_own_address(spoiled("pi2", unplug)) if finding.about == "pi2")
    assert "it is on Wi-Fi, at 192.168.1.77" in str(finding)
    assert "Reserve" not in str(finding)
