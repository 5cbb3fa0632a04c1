"""Zigbee2MQTT ends at once unless it is told the type of a stick that is named by id."""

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


@pytest.mark.parametrize(("stick", "devices", "moves"), [("tcp://slzb-06.lan:6638", (), True), (STICK, (STICK,), False)])
def test_it_moves_only_with_a_coordinator_on_the_network(tmp_path, capsys, stick, devices, moves):
    home = tmp_path / "home.toml"
    home.write_text(INVENTORY)
    add = ["services", "add", "-i", str(home), "--yes"]
    assert main([*add[:2], "mosquitto", *add[2:], "--set", "address=192.168.1.71"]) == 0
    words = [*add[:2], "zigbee2mqtt", *add[2:], "--set", "address=192.168.1.72", "--set", f"stick={stick}"]
    assert main([*words, "--set", "node=pi1" if moves else "nodes=pi1"]) == 2
    assert "applies only if stick starts with" in capsys.readouterr().err
    assert main([*words, "--json"]) == 0
    service = read_inventory(home).services[-1]
    assert (service.devices, bool(service.moving_volumes)) == (devices, moves)
    assert dict(service.container.environment)["ZIGBEE2MQTT_CONFIG_SERIAL_PORT"] == stick
