"""What the inventory makes of apps in shared networks and with old addresses."""

import pytest

from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from picluster.inventory.loader import list_inventory_warnings
from picluster.services.containers.install import format_container_unit
from picluster.services.containers.json_form import collect_version_settings
from picluster.services.links.calls import describe_cut_links, form_groups, list_links
from picluster.services.links.install import format_links
from picluster.services.links.peers import list_linked_hosts
from tests.services.links.homes import OLD, find_service, write_home

BROKER = "broker: {image: a, container_name: mosquitto, networks: {proxy: {aliases: [queue]}}, ports: ['1883:1883']}"
SENSOR = "sensor: {image: a, networks: [proxy], command: pub -h mosquitto}"
PLACES = ["", 'address = "mqtt"']


def list_names(inventory, service):
    return {host.name: host.address for host in list_linked_hosts(inventory, find_service(inventory, service))}


@pytest.mark.parametrize("keys", PLACES)
def test_a_container_knows_all_names_in_its_shared_networks_and_no_others(tmp_path, keys):
    inventory = write_home(tmp_path, mqtt=f"{BROKER}, db: {{image: a}}", sensor=(SENSOR, keys))
    address = find_service(inventory, "mqtt-broker").container.network.address
    assert list_names(inventory, "sensor") == dict.fromkeys(("broker", "mosquitto", "queue", "mqtt-broker-1"), address)
    assert list_names(inventory, "mqtt-db") == {}


def test_a_name_of_its_own_app_wins(tmp_path):
    inventory = write_home(tmp_path, mqtt=BROKER, sensor=f"{SENSOR}, mosquitto: {{image: a, networks: [proxy]}}")
    assert ("mosquitto" in list_names(inventory, "sensor"), list_links(inventory)) == (False, [])


@pytest.mark.parametrize("keys", PLACES)
def test_a_new_app_changes_no_unit_and_no_version_of_another(tmp_path, keys):
    def describe(**apps):
        service = find_service(write_home(tmp_path, **apps), "mqtt-broker")
        return format_container_unit(service, service.container, "id"), collect_version_settings(service)

    assert describe(mqtt=BROKER) == describe(
        mqtt=(BROKER, OLD), web=("web: {image: a, networks: [proxy], ports: [80]}", keys)
    )


@pytest.mark.parametrize(("keys", "works"), [("", False), ('address = "mqtt"\n', True)])
def test_a_port_that_docker_kept_private_is_only_for_apps_at_the_same_address(tmp_path, keys, works):
    inventory = write_home(
        tmp_path,
        mqtt=("broker: {image: a, ports: ['172.17.0.1:1883:1883']}", OLD),
        notes=("notes: {image: a, environment: {BROKER: '172.17.0.1:1883'}}", keys + OLD),
    )
    assert [link.works for link in list_links(inventory)] == [works]
    path = tmp_path / "home.toml"
    warnings = " ".join(map(str, list_inventory_warnings(path.read_text(), str(path))))
    assert ('Set address = "mqtt" in [apps.notes]' in warnings) is not works
    assert ("dport 1883" in format_links(inventory, [find_service(inventory, "notes")])) is works


def test_nodes_know_the_links_of_commands_files_and_variables(tmp_path):
    (tmp_path / "watch").mkdir()
    (tmp_path / "watch/targets.yml").write_text("targets: [sensor:80]")
    write_home(
        tmp_path,
        watch="watch: {image: a, networks: [proxy], volumes: ['./targets.yml:/targets.yml:ro']}",
        sensor=SENSOR,
        mqtt=(BROKER, OLD),
        notes="notes: {image: a, environment: {MQTT_HOST: 192.168.1.20}}",
        wiki="wiki: {image: a, networks: [proxy]}",
        blog="blog: {image: a}",
    )
    inventory = load(read_for_nodes(tmp_path / "home.toml")[1].decode(), "cluster.toml")
    assert [link.target for link in list_links(inventory)] == ["sensor:80", "mosquitto", "192.168.1.20:1883"]
    for machine_address, callers in (("192.168.1.20", ["sensor"]), ("192.168.1.30", ["sensor", "notes"])):
        assert [line.split()[0] for line in describe_cut_links(inventory, ["mqtt"], (), machine_address)] == callers
    apps = ["watch", "sensor", "mqtt", "notes", "wiki", "blog"]
    assert form_groups(inventory, apps) == [("mqtt", "sensor", "watch", "notes"), ("wiki",), ("blog",)]
    assert form_groups(inventory, ["sensor", "notes", "wiki"], [{"wiki", "notes", "blog"}]) == [
        ("sensor",),
        ("notes", "wiki"),
    ]
    assert [line.partition(",")[0] for line in describe_cut_links(inventory, ["watch", "sensor"])] == [
        "sensor calls mqtt at mosquitto"
    ]
    assert describe_cut_links(inventory, ["watch", "sensor"], with_docker=["mqtt"]) == []
    assert [line.split()[0] for line in describe_cut_links(inventory, ["mqtt"], with_docker=["sensor"])] == ["notes"]


@pytest.mark.parametrize(
    ("caller_waits", "callee_waits", "is_translated"), [(0, 0, True), (1, 1, True), (1, 0, True), (0, 1, False)]
)
def test_the_old_address_stays_as_it_is_while_docker_answers_there(tmp_path, caller_waits, callee_waits, is_translated):
    waits = 'from = "oldpi:project"'
    inventory = write_home(
        tmp_path, mqtt=(BROKER, OLD + waits * callee_waits), notes=("notes: {image: a}", waits * caller_waits)
    )
    expected = ",notes, port 192.168.1.20 192.168.1.61 tcp dport 1883\n"
    assert format_links(inventory, [find_service(inventory, "notes")]) == expected * is_translated


@pytest.mark.parametrize(("port", "is_warned"), [(1883, False), (9001, True)])
def test_a_container_without_a_name_server_reaches_only_published_ports(tmp_path, port, is_warned):
    keys = f'calls = ["queue:{port}"]\n[apps.sensor.services.sensor]\noptions = ["--userns=auto"]'
    inventory = write_home(tmp_path, mqtt=BROKER, sensor=(SENSOR, keys))
    assert {host.name: host.address for host in find_service(inventory, "sensor").container.network.hosts}[
        "queue"
    ] == "192.168.1.61"
    path = tmp_path / "home.toml"
    assert (f"sensor cannot reach queue:{port}" in str(list_inventory_warnings(path.read_text(), str(path)))) is is_warned


@pytest.mark.parametrize(
    "line", ['old_address = "oldpi"', "old_address = 1", 'old_ports = ["70000"]', 'calls = ["a b"]', "calls = 1"]
)
def test_a_wrong_key_is_one_mistake(tmp_path, line):
    with pytest.raises(InventoryError) as caught:
        write_home(tmp_path, mqtt=(BROKER, line))
    assert [mistake.key for mistake in caught.value.mistakes] == [f"apps.mqtt.{line.split()[0]}"]


@pytest.mark.parametrize(("named", "open_ports"), [("notes/web", []), ("notes-web", []), ("notes/admin", [8080])])
def test_the_port_of_a_site_belongs_to_one_container(tmp_path, named, open_ports):
    site = f'[addresses.web]\naddress = "192.168.1.9"\n[sites."notes.home"]\nservice = "{named}"\nport = 8080'
    inventory = write_home(tmp_path, notes=("web: {image: a}, admin: {image: a, ports: ['127.0.0.1:8080:8080']}", site))
    assert [port.number for port in find_service(inventory, "notes-admin").ports] == open_ports


@pytest.mark.parametrize(
    ("target", "is_link"),
    [
        ("192.168.1.20:1883", True),
        ("192.168.1.20:1884", False),
        ("192.168.1.21:1883", False),
        ("192.168.1.20:5000", True),
        ("192.168.1.20:5999", True),
        ("192.168.1.20:6000", False),
        ("192.168.1.20:7000", False),
        ("192.168.1.20:8000", False),
    ],
)
def test_a_link_needs_both_the_old_address_and_a_port_that_was_open_there(tmp_path, target, is_link):
    ports = ["1883:1883", "5000-5999:5000-5999/udp", "127.0.0.1:7000:7000", "8000:8000/sctp"]
    inventory = write_home(
        tmp_path, mqtt=(f"broker: {{image: a, ports: {ports}}}", OLD), notes=("notes: {image: a}", f'calls = ["{target}"]')
    )
    assert [link.target for link in list_links(inventory)] == [target] * is_link


def test_nothing_is_translated_for_an_app_that_has_taken_its_old_address_along(tmp_path):
    inventory = write_home(tmp_path, mqtt=(BROKER, 'old_address = "192.168.1.61"'), notes="notes: {image: a}")
    assert format_links(inventory, [find_service(inventory, "notes")]) == ""
