"""Zigbee2MQTT ends at once unless it is told the type of a stick that is named by id."""

import re
import tomllib
from pathlib import Path

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from tests.provision.example_nodes import INVENTORY

STICK = "/dev/serial/by-id/usb-Stick-if00"


@pytest.mark.parametrize(
    ("stick", "words", "adapter"),
    [
        ("usb-ITead_Sonoff_Zigbee_3.0_USB_Dongle_Plus_01-if00-port0", [], "zstack"),
        ("usb-Itead_Sonoff_Zigbee_3.0_USB_Dongle_Plus_V2_01-if00-port0", [], "ember"),
        ("usb-dresden_elektronik_ConBee_III_01-if00-port0", [], "deconz"),
        ("usb-1a86_USB_Serial-if00-port0", ["--set", "adapter=ember"], "ember"),
    ],
)
def test_the_recipe_names_the_type_of_the_stick(tmp_path, stick, words, adapter):
    home = tmp_path / "home.toml"
    home.write_text(INVENTORY)
    for name, more in (("mosquitto", []), ("zigbee2mqtt", ["--set", f"stick=/dev/serial/by-id/{stick}", *words])):
        address = f"address={read_inventory(home).configuration.addresses[-1].address + 1}"
        assert main(["services", "add", name, "-i", str(home), "--yes", "--set", address, *more]) == 0
    variables = dict(read_inventory(home).services[-1].container.environment)
    assert variables["ZIGBEE2MQTT_CONFIG_SERIAL_ADAPTER"] == adapter


def add(home, *answers, recipe="zigbee2mqtt"):
    home.write_text(INVENTORY)
    words = ["-i", str(home), "--yes"]
    assert main(["services", "add", "mosquitto", *words, "--set=address=192.168.1.71"]) == 0
    return main(["services", "add", recipe, *words, "--set=address=192.168.1.72", *(f"--set={one}" for one in answers)])


@pytest.mark.parametrize(
    ("stick", "answers", "first"),
    [
        ("tcp://slzb-06.lan:6638", [], None),
        (STICK, [], None),
        (STICK, ["node=pi2"], "pi2"),
        (STICK, ["nodes=pi2,pi1"], "pi2"),
        (STICK, ["node=pi2", "nodes=pi1,pi2"], "pi2"),
        (STICK, ["node=pi2", "nodes=pi1"], "pi2"),
    ],
)
def test_its_keys_have_a_replica_and_begin_on_the_pi_with_the_stick(tmp_path, stick, answers, first):
    assert add(tmp_path / "home.toml", f"stick={stick}", *answers) == 0
    service = read_inventory(tmp_path / "home.toml").services[-1]
    [volume] = service.volumes
    assert (len(volume.nodes), volume.copy_s, first in (None, volume.nodes[0])) == (2, 60, True)
    assert service.devices == (STICK,) * (stick == STICK)
    assert dict(service.container.environment)["ZIGBEE2MQTT_CONFIG_SERIAL_PORT"] == stick


def test_a_coordinator_on_the_network_is_on_no_pi(tmp_path, capsys):
    assert add(tmp_path / "home.toml", "stick=tcp://slzb-06.lan:6638", "node=pi1") == 2
    assert "applies only if stick starts with" in capsys.readouterr().err


def add_as_0_9_0(home, node):
    recipe = Path(__file__).with_name("released") / "zigbee2mqtt.toml"
    assert add(home, f"stick={STICK}", f"node={node}", recipe=str(recipe)) == 0


def renew(home, *words):
    assert main(["services", "renew", "zigbee2mqtt", "-i", str(home), "--yes", *words]) == 0
    [volume] = next(one for one in read_inventory(home).services if one.name == "zigbee2mqtt").volumes
    return volume


@pytest.mark.parametrize("node", ["pi1", "pi2"])
def test_renewal_gives_the_keys_of_0_9_0_a_replica_and_begins_with_their_pi(tmp_path, capsys, node):
    add_as_0_9_0(home := tmp_path / "home.toml", node)
    assert renew(home, "--dry-run").nodes == (node,)
    capsys.readouterr()
    volume = renew(home)
    assert (volume.nodes[0], len(volume.nodes), volume.copy_s) == (node, 2, 60)
    assert "is unchanged" not in capsys.readouterr().out
    assert (renew(home), "nothing to renew" in capsys.readouterr().out) == (volume, True)


def read_token(home):
    """Follows the reference as Zigbee2MQTT does: a file in its data folder, and a key there."""
    service = next(one for one in read_inventory(home).services if one.name == "zigbee2mqtt")
    file, key = dict(service.container.environment)["ZIGBEE2MQTT_CONFIG_FRONTEND_AUTH_TOKEN"][1:].split()
    secret = tomllib.loads(home.read_text())["services"]["zigbee2mqtt"]["secrets"][f"/app/data/{file}"]
    return re.fullmatch(f"{key}: '([a-z2-7]{{24}})'\n", (home.with_suffix(".secrets") / secret).read_text())[1]


def test_each_page_gets_a_token_of_its_own_which_a_renewal_adds_and_keeps(tmp_path, capsys):
    new = tmp_path / "new.toml"
    assert add(new, f"stick={STICK}") == 0
    (tmp_path / "old").mkdir()
    add_as_0_9_0(old := tmp_path / "old/home.toml", "pi1")
    renew(old)
    tokens = read_token(new), read_token(old)
    renew(old)
    assert tokens[0] != tokens[1] == read_token(old)
    assert not any(token in text for text in (*capsys.readouterr(), new.read_text(), old.read_text()) for token in tokens)


@pytest.mark.parametrize(("key", "words"), [('path = "/mnt/disk/zigbee"', []), ("", ["--set=nodes=pi2"])])
def test_renewal_leaves_the_volume_where_the_owner_wants_it(tmp_path, key, words):
    add_as_0_9_0(home := tmp_path / "home.toml", "pi2")
    home.write_text(home.read_text().replace("[volumes.zigbee2mqtt]", f"[volumes.zigbee2mqtt]\n{key}"))
    volume = renew(home, *words)
    assert (volume.nodes, volume.is_copied) == (("pi2",), False)
