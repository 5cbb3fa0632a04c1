"""The list of devices, and what `picluster vpn` refuses before it changes anything."""

import json
import subprocess

import pytest

from picluster.cli.main import main
from picluster.controller.commands.up_run import UpRound, UpRun
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.core.system.files import create_file
from picluster.errors import InventoryError
from picluster.failover.wire import Keyring
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from picluster.provision.plan import Plan, Refusal
from picluster.provision.secrets import make_secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.sites.settings import Sites
from picluster.sites.system.wireguard_keys import generate_device_keys
from picluster.sites.vpn.devices import (
    Device,
    add_device_section,
    find_free_tunnel_address,
    list_vpn_devices,
    read_wireguard_setting,
    remove_device_section,
)
from picluster.sites.vpn.packet_rules import list_vpn_rules

HOME = """\
[cluster]
name = "home"
[network]
subnet = "192.0.2.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.0.2.50"
[sites."nas.home"]
to = "192.0.2.9:80"
"""
OWN_PEER = "\n[Peer]\n# my office\nPublicKey = abc\nAllowedIPs = 10.213.0.2/31, 172.16.0.0/16\n"


@pytest.fixture
def server(tmp_path, monkeypatch, capsys):
    """The server's file in a home with the recipe, and with one device."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "home.toml").write_text(HOME)
    assert (
        main(["services", "add", "wireguard", "--yes", "--set=address=192.0.2.51", "--set=endpoint=home.example.org"]) == 0
    )
    capsys.readouterr()
    file = tmp_path / "home.secrets/wireguard.conf"
    text = file.read_text()
    file.write_text(
        add_device_section(
            text, Device("phone", "10.213.0.1"), generate_device_keys(read_wireguard_setting(text, "PrivateKey"))
        )
    )
    return file


def test_devices_come_and_go_beside_peers_that_the_user_wrote(server):
    before = server.read_text() + OWN_PEER
    address = str(find_free_tunnel_address(before, "Address = 10.213.0.0/24", ""))
    both = add_device_section(
        before, Device("phone-2", address), generate_device_keys(read_wireguard_setting(before, "PrivateKey"))
    )
    assert list_vpn_devices(both) == [Device("phone", "10.213.0.1"), Device("phone-2", "10.213.0.4")]
    assert remove_device_section(both, "phone-2") == before
    assert list_vpn_devices(remove_device_section(both, "phone")) == [Device("phone-2", "10.213.0.4")]
    assert OWN_PEER in remove_device_section(both, "phone")


@pytest.mark.needs("wg")
def test_keys_are_those_that_wg_derives(server):
    private = read_wireguard_setting(server.read_text(), "PrivateKey")
    keys = generate_device_keys(private)
    for secret, public in ((private, keys.server), (keys.private, keys.public)):
        assert (
            subprocess.run(["wg", "pubkey"], input=secret, capture_output=True, text=True, check=True).stdout.strip()
            == public
        )


@pytest.mark.usefixtures("server")
def test_the_list_has_no_keys(capsys):
    assert main(["vpn", "--json"]) == 0
    assert json.loads(capsys.readouterr().out) == [{"name": "phone", "address": "10.213.0.1"}]


@pytest.mark.parametrize(
    ("words", "template", "says"),
    [
        (["add"], None, "which device?"),
        (["add", "phone"], None, "picluster vpn remove phone"),
        (["add", "a\n[Peer]"], None, "is not a valid device name"),
        (["add", "laptop", "--to", "home.toml"], None, "Choose another file"),
        (["add", "laptop"], "Address = 10.213.0.0/24", "Add Endpoint"),
        (["add", "laptop"], "Address = 10.213.0.1/32\nEndpoint = a:1", "are in use"),
        (["add", "laptop"], "Address = 192.0.2.0/24\nEndpoint = a:1", "in your home network"),
        (["add", "laptop"], "Endpoint = a:1", "has no network"),
    ],
)
def test_a_mistake_changes_nothing(server, tmp_path, capsys, words, template, says):
    before = server.read_text()
    if template:
        (tmp_path / "wireguard/device.conf").write_text(template)
    assert main(["vpn", *words]) == 2
    assert says in capsys.readouterr().err
    assert server.read_text() == before
    assert read_inventory(tmp_path / "home.toml")


@pytest.mark.usefixtures("server")
def test_the_sites_keep_their_address_and_are_answered_on_the_pi_with_the_tunnel_if_it_has_them(tmp_path):
    text = (tmp_path / "home.toml").read_text()
    inventory = load(text, "home.toml")
    assert inventory.setting(Sites).address == "web"
    assert "ip daddr 192.0.2.50" in "".join(list_vpn_rules(inventory, inventory.services, {}))
    fewer = load(text.replace("[addresses.web]", '[addresses.web]\ncandidates = ["pi1", "pi2"]'), "home.toml")
    assert "192.0.2.50" not in "".join(list_vpn_rules(fewer, fewer.services, {}))
    with pytest.raises(InventoryError, match="one UDP port"):
        load(text.replace("51820/udp", "51820"), "home.toml")


def test_a_device_that_up_refuses_is_taken_back(server, tmp_path, capsys):
    path, before = tmp_path / "home.toml", server.read_text()
    make_secrets(path, [], Keyring.fresh, make_key_pair, create_file)
    path.write_text(path.read_text() + '[services.a]\nunit = "a"\nrun = "everywhere"\nfiles = { "/etc/a" = "absent" }\n')
    assert main(["vpn", "add", "laptop", "--to", "laptop.conf", "--yes"]) == 2
    assert "absent cannot be read" in capsys.readouterr().err
    assert server.read_text() == before
    assert not (tmp_path / "laptop.conf").exists()


@pytest.mark.parametrize("is_refused", [True, False])
def test_a_refused_plan_restores_the_devices_and_a_failed_node_does_not(server, monkeypatch, is_refused):
    folder = server.parent.parent
    before = server.read_text()
    make_secrets(folder / "home.toml", [], Keyring.fresh, make_key_pair, create_file)
    refusals = (Refusal("code", "data", "the data would be lost", "Undo the edit"),) if is_refused else ()
    up_round = UpRound(Plan((), refusals=refusals), Report((NodeReport("pi1", State.FAILED),), 0.0))
    monkeypatch.setattr(UpRun, "plan_and_apply", lambda _self, _limit: up_round)  # A real refusal needs nodes with data.
    assert main(["vpn", "add", "laptop", "--to", "laptop.conf", "--yes", "--json"]) == 2
    assert (server.read_text() == before) == is_refused
    assert (folder / "laptop.conf").exists() != is_refused
