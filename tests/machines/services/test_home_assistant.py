"""The recipes of Home Assistant and Zigbee2MQTT with the real programs: what they keep at a takeover, and a broken
configuration that the owner repairs."""

import json
import socket

import pytest

from tests.household import clients, images
from tests.household.home import Home, successor_in
from tests.machines.services.test_household import ADAPTER, _images, pings  # noqa: F401  a fixture
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import serving

ASSISTANT = "10.77.0.62"
NET_ADMIN = 12
"""Its bit among the capabilities; the next one is NET_RAW."""


def report(home, service):
    return home.run(home.services())[0].get(service, {})


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_counter_survives_a_takeover_and_a_broken_configuration_is_repaired(stage):
    registry = images.Registry(images.HOME_ASSISTANT, images.ZIGBEE2MQTT)
    home = Home(stage, registry)
    new(stage)
    put_cards_in(stage, *stage.names)
    home.add("home-assistant", address=ASSISTANT, zone="Europe/Berlin", nodes="pi1,pi2")
    assistant = clients.HomeAssistant(ASSISTANT, stage.desk / "home.secrets")
    home.use_image(images.HOME_ASSISTANT)
    home.edit("volumes.home-assistant", keep="5 s", size_mb=200)
    home.edit("services.home-assistant", start_s=70)
    home.inventory.write_text(home.inventory.read_text().replace("every_s = 10, failures = 30", "every_s = 2, failures = 5"))
    (stage.desk / "home.secrets/mosquitto-password").touch(mode=0o600)
    (stage.desk / "home.secrets/mosquitto-password").write_text("geheim\n")
    home.add("zigbee2mqtt", address="10.77.0.65", stick="tcp://{}:{}".format(*ADAPTER), nodes="pi3", broker="10.77.0.4")
    home.use_image(images.ZIGBEE2MQTT)
    # Without a radio it never gets as far as its page, and ends after a while.
    home.edit("services.zigbee2mqtt", check=None, ports=None)
    home.edit("volumes.zigbee2mqtt", size_mb=150)
    home.world.pi("pi3").run("mkdir", "-p", "/run/udev")
    with stage.world.controller.enter():
        adapter = socket.create_server(ADAPTER)
    adapter.settimeout(1)
    with adapter, serving(registry, stage.world.controller):
        home.run(home.picluster("up", "--yes"))
        home.ask(lambda: pings(adapter), "Zigbee2MQTT opens its adapter", 60.0)
    home.must("services", "stop", "zigbee2mqtt")
    home.ask(assistant.onboarding, "Home Assistant shows its first page", 60.0)
    with stage.world.controller.enter():
        assistant.onboard()
    assert home.ask(assistant.configuration, "its settings")["internal_url"] == f"http://{ASSISTANT}:8123"
    [holder] = home.ask(lambda: report(home, "home-assistant")["runs_on"], "it passes its check", 60.0)
    inside = stage.pi(holder).run("sh", "-c", "cd /proc/$(pgrep -x hass) && ls root/run/dbus && grep CapEff status")
    assert "system_bus_socket" in inside
    assert int(inside.split()[-1], 16) >> NET_ADMIN & 3 == 3, "NET_ADMIN and NET_RAW"

    assert home.ask(assistant.count, "the counter counts") == 1
    other = home.ask(lambda: successor_in(report(home, "home-assistant")), "it has a successor")
    stage.until(lambda: "1" in saved_counts(stage.pi(other)), "it is saved and copied, long before 15 minutes", 90.0)
    stage.world.cut(holder)
    assert home.ask(assistant.count, "it answers on the other Pi") == 2
    stage.world.plug(holder)
    home.ask(lambda: successor_in(report(home, "home-assistant")), "it has a successor again")

    good = home.must("edit", "home-assistant", "/config/configuration.yaml", "--print").output
    (stage.desk / "good.yaml").write_text(good)
    (stage.desk / "bad.yaml").write_text(f"{good}light: [\n")
    [result] = home.run(home.picluster("edit", "home-assistant", "configuration.yaml", "--from", "bad.yaml", "--restart"))
    assert result.code == 1, "the recovery mode does not count as running"
    home.must("services", "stop", "home-assistant")
    home.must("edit", "home-assistant", "configuration.yaml", "--from", "good.yaml")
    home.must("services", "start", "home-assistant")
    assert home.ask(assistant.count, "it runs with its data") == 3


def saved_counts(pi):
    """In the snapshots that this Pi has received."""
    texts = [run_in_newest_copy(pi, "home-assistant", "cat .storage/core.restore_state")]
    states = (entity["state"] for text in texts if text.startswith("{") for entity in json.loads(text)["data"])
    return [state["state"] for state in states if state["entity_id"] == "counter.visits"]
