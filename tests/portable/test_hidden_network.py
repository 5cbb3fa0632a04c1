"""macOS hides the network from a terminal program that lacks the permission for it."""

import errno
from ipaddress import IPv4Address, IPv4Interface

import pytest

from picluster.controller.commands.new import NetworkScan, propose_floating_address
from picluster.controller.setup.draft import Draft
from picluster.core.model.local_network import Uplink
from picluster.discovery.system.local_network import find_occupied_addresses
from picluster.provision.ssh.login_errors import describe_connect_failure
from picluster.provision.ssh.transport import SshTimeouts
from picluster.provision.ssh.user_config import Route
from tests.discovery.system.surroundings_scene import BOX, OWN, PLACES, switch_with_boards
from tests.patience import until
from tests.support.isolation import isolated


def remark():
    """On an interface that there is not, ARP is refused, as it is on macOS. One of the boards is the router."""
    way = Uplink("eth9", IPv4Interface(f"{OWN}/24"), IPv4Address(PLACES[BOX]))
    [address] = propose_floating_address(Draft("home", subnet="10.77.0.0/24"), NetworkScan((), way)).addresses
    return address.remark


@pytest.mark.slow
@isolated
def test_an_address_is_called_free_only_where_the_router_can_be_seen():
    assert remark() == "not checked whether it is in use"
    with switch_with_boards():
        until(lambda: find_occupied_addresses("eth9", [IPv4Address(PLACES[BOX])], 0)[0], "the new switch passes frames on")
        assert remark() == "it was free when this file was written"


def test_a_login_without_a_route_names_the_permission():
    failure = Route("pi1", "192.0.2.1", 22, "pi"), OSError(errno.EHOSTUNREACH, "No route to host"), SshTimeouts()
    assert describe_connect_failure(*failure, "macOS").endswith("Privacy & Security, Local Network")
    assert describe_connect_failure(*failure, "Linux").endswith("port 22; check that it is powered on and on this network")
