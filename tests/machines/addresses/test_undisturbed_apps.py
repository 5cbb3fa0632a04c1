"""A move, a float and later edits stop only the apps that their plans name."""

import re
from datetime import datetime

from picluster.agent.clients.agents import holder_of
from tests.docker_home.docker_pi import OLD_PI
from tests.docker_home.files import OLD_ADDRESS, SERVE
from tests.machines.addresses import test_unchanged_devices as home
from tests.machines.addresses.device import Device
from tests.machines.addresses.router import serving_dhcp
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.reports import list_group, list_unproved
from tests.machines.moves.test_one_pi_becomes_three import _parts, run_on_old_pi, type_command  # noqa: F401  a fixture
from tests.machines.support.fresh import fresh

pytestmark = home.pytestmark

LISTENER = f"""
services:
  listener:
    image: pages:home
    restart: unless-stopped
    command: [mosquitto_sub, -h, {OLD_ADDRESS}, -p, "1883", -k, "600", -v, -t, door]
"""
WIKI = f"""
services:
  web:
    image: pages:home
    restart: unless-stopped
    command: [sh, -c, "{SERVE}"]
    volumes: ["www:/www"]
volumes: {{www: }}
"""


def list_runs(stage, names):
    """Return the containers on these Pis, with the processes that they have since their start."""
    lines = (stage.pi(name).run("podman", "ps", "--format", f"{name} {{{{.Names}}}} {{{{.Pid}}}}") for name in names)
    return {line for text in lines for line in text.splitlines() if "rehears" not in line}


def hears_the_proxy(stage, word):
    publish = ("podman", "exec", "listener", "mosquitto_pub", "-h", OLD_ADDRESS, "-t", "door", "-m", word)
    stage.pi(OLD_PI).run(*publish, check=False)
    return f"door {word}" in stage.picluster("logs", "listener").text


def bring(stage, app, node):
    if holder_of(stage.settled(most_s=120.0), app) != node:
        type_command(stage, f"move {app} --to {node} --force")
        stage.settled(most_s=120.0)


def change_the_address_under_a_listener(stage):
    bring(stage, "mqtt", next(node for node in home.read_keys(stage)["apps"]["mqtt"]["nodes"] if node != OLD_PI))
    bring(stage, "listener", OLD_PI)
    stage.until(lambda: hears_the_proxy(stage, "first"), "the listener hears", 60.0)
    for word, line in (("returned", f"float {OLD_ADDRESS} --undo"), ("floated", f"float {OLD_ADDRESS}")):
        type_command(stage, line)
        stage.until(lambda word=word: hears_the_proxy(stage, word), f"the listener hears after {line}", 30.0)


def edit_beside_the_proxy(stage):
    inventory = stage.desk / "home.toml"
    keys = home.read_keys(stage)["apps"]["caddy"]
    first, holder = keys["nodes"][:2]
    [third] = set(stage.names) - {first, holder}
    bring(stage, "caddy", holder)
    runs = list_runs(stage, [holder])
    assert any("caddy" in run for run in runs), runs
    text = inventory.read_text()

    def add(name):
        (stage.desk / name).mkdir()
        (stage.desk / name / "compose.yml").write_text(WIKI)
        section = f'\n[apps.{name}]\ncompose = "{name}"\naddress = "caddy"\nnodes = ["{first}", "{holder}"]\n'
        inventory.write_text(inventory.read_text() + section)

    def apply(code=0):
        type_command(stage, "up", code=code)
        assert runs <= list_runs(stage, [holder])

    add("wiki")
    apply()
    assert any("wiki" in run for run in list_runs(stage, [holder]))
    inventory.write_text(text)
    apply()

    stage.world.cut(third)
    add("blog")
    apply(code=None)
    stage.world.plug(third)
    stage.until(lambda: any("blog" in run for run in list_runs(stage, [holder])), "blog starts", 180.0)
    apply()


def read_stop_time(stage, container):
    return datetime.fromisoformat(run_on_old_pi(stage, f"docker inspect --format '{{{{.State.FinishedAt}}}}' {container}"))


def put_listener_on_old_pi(text):
    return re.sub(r"(?s)(\[apps\.listener\].*?nodes = )\[.*?\]", rf'\1["{OLD_PI}", "pi2"]', text, count=1)


def move_dns_server_with_its_caller(stage, device):
    home.live_with_docker(stage, {**home.build_caddy_home("page:80"), "listener/compose.yml": LISTENER})
    device.await_all(60.0)
    report = home.move_in(stage, device, put_listener_on_old_pi)
    assert list_unproved(report, ["dns", "caddy", "notes"]) == []
    assert "caddy" in list_group(stage, "dns")
    assert read_stop_time(stage, "caddy-caddy-1") < read_stop_time(stage, "dns-dnsmasq-1")
    assert "! listener: " in report, "it exits without a network, so its rehearsal proves nothing"


@fresh(3, powered=False, world_type=home.WorldWithDhcp, most_s=2_400.0)
def test_a_dns_server_stops_last_and_later_changes_leave_other_apps_running(stage):
    with logs_after_a_failure(stage), Device(stage) as device, serving_dhcp(stage.world, home.RESERVED, OLD_ADDRESS):
        move_dns_server_with_its_caller(stage, device)
        change_the_address_under_a_listener(stage)
        edit_beside_the_proxy(stage)
