"""Each port and link of a machine gets one decision. Its files are searched by the real find and grep."""

import re
import sys
from dataclasses import replace

import pytest

from picluster.apps.links import decisions
from picluster.apps.links.plan import plan_links
from picluster.apps.links.system import machine_search
from picluster.apps.moves.projects import OldContainer, OldMount, OldNetwork, OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import Port
from picluster.inventory import load
from picluster.services.health.called_ports import add_called_ports, list_proxy_calls
from picluster.services.links.calls import form_groups
from tests.services.links.homes import OLD as OLD_KEY
from tests.services.links.homes import write_home

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the machine with Docker has Linux")
OLD = "192.168.1.20"
NEW = "192.168.1.61"
BROKER = "mqtt: {image: a, networks: [proxy], ports: ['1883:1883']}"


@pytest.fixture(autouse=True)
def _search_temporary_folders(monkeypatch):
    for module in (machine_search, decisions):
        monkeypatch.setattr(module, "SYSTEM_PATH", re.compile("/"))


def make_project(name, address="", **fields):
    networks = (OldNetwork("proxy", (name,), address),)
    container = OldContainer(name, name, name, name, "", True, False, "no", (), (), "", networks=networks)
    return OldProject(name, "", (), (replace(container, **fields),))


def make_plan(folder, projects, moving, listening=None, **earlier):
    write_home(folder, **earlier, **{name: (text, f'from = "oldpi:{name}"') for name, text in moving.items()})
    machine = machine_search.search_machine(DockerHost("oldpi", ()), projects, OLD)
    path = folder / "home.toml"
    return plan_links(path.read_text(), str(path), list(moving), replace(machine, listening=listening or {}))


@pytest.mark.parametrize("is_in_file", [False, True])
@pytest.mark.parametrize(
    ("value", "moving", "outcome", "new"),
    [
        ("mqtt", "mqtt notes", "moves", "mqtt"),
        ("tcp://me:sesame@mqtt:9001", "mqtt notes", "moves", "mqtt:9001"),
        (OLD, "mqtt notes", "moves", f"{OLD}:1883"),
        ("172.17.0.1:1883", "mqtt notes", "moves", "172.17.0.1:1883"),
        ("host.docker.internal:1883", "mqtt notes", "moves", "host.docker.internal:1883"),
        ("172.18.0.5:1883", "mqtt notes", "breaks", f"{NEW}:1883"),
        ("mqtt", "mqtt", "breaks", f"{NEW}:1883"),
        ("mqtt:9001", "mqtt", "breaks", ""),
        (OLD, "mqtt", "breaks", f"{NEW}:1883"),
        ("mqtt", "notes", "breaks", f"{OLD}:1883"),
        (OLD, "notes", "stays", f"{OLD}:1883"),
    ],
)
def test_a_link_has_one_decision_whichever_end_moves(tmp_path, value, moving, outcome, new, is_in_file):
    (data := tmp_path / "old data").mkdir()
    (data / "settings.yaml").write_text(f"about: my mqtt notes\nmqtt_host: {value * is_in_file}\n")
    variables = {} if is_in_file else {"MQTT_HOST": value}
    projects = [
        make_project("mqtt", "172.18.0.5", ports=(Port(1883, 1883),)),
        make_project("notes", variables=variables, mounts=(OldMount(str(data), "/data", False, True),)),
        make_project("other", ports=(Port(81, 80),)),
    ]
    files = {"mqtt": BROKER, "notes": f"notes: {{image: a, networks: [proxy], environment: {variables}}}"}
    plan = make_plan(tmp_path, projects, {name: files[name] for name in moving.split()})
    [decision] = plan.links
    assert (decision.outcome.value, decision.new) == (outcome, new)
    assert f"(in {data / 'settings.yaml' if is_in_file else 'MQTT_HOST'})" in decision.text
    assert "sesame" not in plan.text + "".join(plan.describe())
    assert decision.needs_attention is (outcome != "moves")
    if outcome == "moves":
        assert form_groups(load(plan.text, str(tmp_path / "home.toml")), ["notes", "mqtt"]) == [("mqtt", "notes")]


@pytest.mark.slow
@pytest.mark.parametrize("protocol", ["tcp", "udp"])
@pytest.mark.parametrize(
    ("count", "value", "numbers"),
    [
        *((count, f"{OLD}:{5000 + offset}", [5000 + offset]) for count in (2, 32, 33, 1000) for offset in (0, count - 1)),
        (33, f"{OLD}:5033", []),
        (32, OLD, range(5000, 5032)),
        (33, OLD, [5000]),
        (1000, OLD, [5000]),
    ],
)
def test_a_link_into_a_range_of_ports_keeps_working_however_wide_it_is(tmp_path, protocol, count, value, numbers):
    ports = tuple(Port(number, number, protocol) for number in range(5000, 5000 + count))
    span = f"5000-{ports[-1].number}"
    projects = [make_project("relay", ports=ports), make_project("phone", variables={"RELAY_HOST": value})]
    files = {
        "relay": f"relay: {{image: a, ports: ['{span}:{span}/{protocol}']}}",
        "phone": f"phone: {{image: a, environment: ['RELAY_HOST={value}']}}",
    }
    plan = make_plan(tmp_path, projects, files)
    assert [(decision.outcome.value, decision.new) for decision in plan.links] == [
        ("moves", f"{OLD}:{number}") for number in numbers
    ]
    groups = form_groups(load(plan.text, str(tmp_path / "home.toml")), ["phone", "relay"])
    assert groups == ([("relay", "phone")] if numbers else [("phone",), ("relay",)])


def test_each_port_is_listed_with_its_old_and_new_address(tmp_path):
    ports = [Port(53, 53, "udp"), Port(32768, 80), Port(90, 90, at="127.0.0.1"), Port(99, 99)]
    ports += [Port(number, number) for number in range(6000, 6100)]
    (tmp_path / ".env").write_text(f"URL=http://{OLD}/\n")
    projects = [
        replace(make_project("dns", ports=tuple(ports)), folder=str(tmp_path)),
        make_project("other", ports=(Port(81, 80),), variables={"SELF": f"{OLD}:81", "NAS": f"{OLD}0"}),
        make_project("stopped", ports=(Port(82, 80),), is_running=False),
    ]
    plan = make_plan(
        tmp_path, projects, {"dns": "dns: {image: a, ports: ['53:53/udp', 80, '127.0.0.1:90:90', '6000-6099:6000-6099']}"}
    )
    assert list(plan.describe()) == [
        "Ports:",
        f"! {OLD}:99 is closed because dns does not publish it on the Pis",
        f"  {OLD}:6000-6099 becomes {NEW}:6000-6099, for dns",
        f"  {OLD}:32768 becomes {NEW}:80, for dns",
        "  127.0.0.1:90 stays closed to your network, on the Pi that runs dns",
        f"  {OLD}:53/udp becomes {NEW}:53/udp, for dns",
        f"  {OLD}:81 stays with Docker, as long as other runs there",
        (
            f"These settings contain {OLD}. Unless you let that address float, "
            "replace it wherever it tells devices where to find an app:"
        ),
        f"  {tmp_path}/.env",
        "  other, which stays with Docker: SELF",
    ]


def test_a_container_in_the_network_of_its_machine(tmp_path):
    (file := tmp_path / "configuration.yaml").write_text("trusted_proxies: [172.18.0.0/16]\nmqtt: {broker: localhost}\n")
    projects = [
        make_project("mqtt", ports=(Port(1883, 1883),), variables={"HOUSE": f"http://{OLD}:8123"}),
        make_project(
            "house", host_network=True, is_running=False, networks=(), mounts=(OldMount(str(file), "/c", False, True),)
        ),
    ]
    plan = make_plan(
        tmp_path, projects, {"mqtt": BROKER, "house": "house: {image: a, network_mode: host}"}, {"house": [8123]}
    )
    assert {decision.old: decision.new for decision in plan.links} == {
        f"{OLD}:8123": f"{OLD}:8123",
        "localhost:1883": "localhost:1883",
    }
    assert plan.advice[0].startswith(f"! {file} contains 172.18.0.0/16, a Docker network")


def test_an_app_that_has_moved_earlier_is_reached_again(tmp_path):
    projects = [make_project("mqtt", is_running=False), make_project("notes", arguments=("-h", "mqtt"))]
    plan = make_plan(tmp_path, projects, {"notes": "notes: {image: a, networks: [proxy]}"}, mqtt=(BROKER, OLD_KEY))
    assert [decision.text for decision in plan.links] == [
        "notes calls mqtt at mqtt (in its command). That will keep working"
    ]


def test_listeners_belong_to_the_container_of_their_control_group():
    lines = [
        f"{endpoint} 0::/system.slice/docker-f00.scope" for endpoint in ("0.0.0.0:8123", "[::]:8123", "127.0.0.1:5", "*:7")
    ]
    assert machine_search.read_listening_ports("\n".join([*lines, "0.0.0.0:22 0::/ssh.service"]), "f00") == [7, 8123]


@pytest.mark.parametrize(("keys", "words"), [("", "That will break"), ('address = "mqtt"\n', "That will keep working")])
def test_a_link_to_a_private_port_needs_one_address_for_both(tmp_path, keys, words):
    variables = {"BROKER": "172.17.0.1:1883"}
    projects = [make_project("mqtt", ports=(Port(1883, 1883, at="172.17.0.1"),)), make_project("notes", variables=variables)]
    write_home(
        tmp_path,
        mqtt=("mqtt: {image: a, ports: ['172.17.0.1:1883:1883']}", 'from = "oldpi:mqtt"'),
        notes=(f"notes: {{image: a, environment: {variables}}}", f'{keys}from = "oldpi:notes"'),
    )
    machine = machine_search.search_machine(DockerHost("oldpi", ()), projects, OLD)
    path = tmp_path / "home.toml"
    [decision] = plan_links(path.read_text(), str(path), ["mqtt", "notes"], machine).links
    assert words in decision.text
    assert f"{NEW}:1883" not in decision.text, "the port is closed there"


@pytest.mark.parametrize(
    ("image", "ports", "called"),
    [("jc21/nginx-proxy-manager", [1880], [1880]), ("jc21/nginx-proxy-manager", [1880, 1881], []), ("a", [1880], [])],
)
def test_the_one_port_that_a_proxy_calls_tells_when_an_app_without_ports_answers(tmp_path, image, ports, called):
    (data := tmp_path / "old data").mkdir()
    for port in ports:
        (data / f"{port}.conf").write_text(f'server {{\n  set $server         "flows";\n  set $port           {port};\n}}\n')
    projects = [make_project("flows"), make_project("gate", mounts=(OldMount(str(data), "/data", False, True),))]
    files = {"flows": "flows: {image: a, networks: [proxy]}", "gate": f"gate: {{image: {image}, networks: [proxy]}}"}
    inventory = load(make_plan(tmp_path, projects, files).text, str(tmp_path / "home.toml"))
    services = add_called_ports(inventory, list_proxy_calls(inventory))
    assert [service.tcp_port for service in services] == called
    assert all(service.port_check.at == service.container.network.address for service in services)
