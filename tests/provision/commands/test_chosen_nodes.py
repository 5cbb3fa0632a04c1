"""A node without an address in the inventory is found by real mDNS, whatever its host name and this machine's resolver."""

import tempfile
from contextlib import closing, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.core.model.inventory import Role
from picluster.discovery.records import Announcement
from picluster.discovery.system.beacon import ZeroconfBeacon
from picluster.errors import OfflineError
from picluster.inventory import load
from picluster.provision.commands.chosen_nodes import find_other_addresses, locate_ssh_target
from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.secrets import Secrets
from picluster.provision.ssh.user_config import UserSshConfig
from tests.discovery.system.test_beacon import switch_with
from tests.patience import until
from tests.support.isolation import isolated

pytestmark = pytest.mark.slow

INVENTORY = load('[cluster]\nname = "home"\n[nodes.pi1]\n', "home.toml")
[PI1] = INVENTORY.nodes


@contextmanager
def beside_a_renamed_pi():
    """Only its agent announces it."""
    with switch_with("10.77.0.11", "10.77.0.70", ipv6=False) as (_, (pi, laptop)):
        with pi.enter():
            beacon = ZeroconfBeacon(Announcement("home", "pi1", Role.MEMBER, "0.1.0", 1, 7654))
        with closing(beacon), laptop.enter():
            yield


def find_route(ssh_config):
    configuration = UserSshConfig(ssh_config)
    return configuration.find_routes(locate_ssh_target(INVENTORY, PI1, configuration))[0]


@isolated
def test_a_renamed_node_is_found_by_its_agent():
    with beside_a_renamed_pi():
        until(lambda: find_other_addresses(INVENTORY, PI1) == ("10.77.0.11",), "a login finds it")
        until(lambda: find_route("").host == "10.77.0.11", "OpenSSH is told its address")
        route = find_route("Host *.local\nUser ada\nPort 2222\n")
        assert (route.user, route.port) == ("ada", 2222)
        assert find_route("Host pi1\nHostName pi1.example\n").host == "pi1.example"
        assert find_route("Host pi1\nProxyJump gate\n").host == "pi1.local"


@isolated
def test_a_computer_without_a_network_does_not_blame_the_node():
    inventory = load('[cluster]\nname = "home"\n[nodes.pi1]\naddress = "10.77.0.11"\n', "home.toml")
    with tempfile.TemporaryDirectory() as folder, pytest.raises(OfflineError, match="this computer has no network"):
        NodeConnector(inventory, Secrets(Path(folder)), SimpleNamespace(ask=None)).open(inventory.nodes[0])
