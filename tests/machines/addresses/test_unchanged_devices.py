"""A device keeps all its settings while an old Pi's apps move, that Pi dies, the router renumbers, and all goes back.

dnsmasq stands in for the router. A real one would see the replies come from another MAC address.
"""

import re
import tomllib

import pytest

from picluster.lab.booted.stock_system import Card, read_card_from_secrets
from tests.docker_home.docker_pi import OLD_PI, WorldWithDocker
from tests.docker_home.files import BROKER, MQTT, OLD_ADDRESS, SERVE, TRAEFIK
from tests.docker_home.images import build_archive
from tests.machines.addresses.device import Device
from tests.machines.addresses.router import DHCP_PROFILE, PROFILE, serving_dhcp
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves import test_one_pi_becomes_three as home
from tests.machines.moves.reports import count_changes, list_group, list_problems, list_unproved
from tests.machines.moves.test_one_pi_becomes_three import _parts, run_on_old_pi, type_command  # noqa: F401  a fixture
from tests.machines.reports import parse_json
from tests.machines.support.fresh import fresh, new

pytestmark = [*home.pytestmark, pytest.mark.needs("dnsmasq", "nft")]

RESERVED = {"pi1": OLD_ADDRESS, "pi2": "10.77.0.12", "pi3": "10.77.0.13"}
RENUMBERED = {"pi1": OLD_ADDRESS, "pi2": "10.77.0.13", "pi3": "10.77.0.23"}
"""The router gives pi2 the address that the inventory has for pi3."""
HANDOVER_S = 3.0
"""What a change of the address's holder may add: its lease, the search for a foreign machine, and the judge's pauses."""
APPS = {
    "dns/compose.yml": """
services:
  dnsmasq:
    image: dnsmasq:home
    restart: unless-stopped
    ports: ["53:53/tcp", "53:53/udp"]
    volumes: ["./dnsmasq.conf:/etc/dnsmasq.conf:ro"]
""",
    "dns/dnsmasq.conf": f"no-resolv\npid-file\naddress=/home/{OLD_ADDRESS}\n",
    "mqtt/compose.yml": MQTT,
    "mqtt/config/mosquitto.conf": BROKER,
    "notes/compose.yml": f"""
services:
  web:
    image: pages:home
    container_name: notes
    restart: unless-stopped
    command: [sh, -c, "{SERVE}"]
    ports: ["8080:80"]
    volumes: ["./www:/www:ro"]
    networks: [proxy]
    labels: [traefik.enable=true, traefik.http.routers.notes.rule=Host(`notes.home`)]
networks: {{proxy: {{external: true}}}}
""",
    "notes/www/index.html": "notes",
    "notes/www/cgi-bin/client": """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "${HTTP_X_FORWARDED_FOR:-$REMOTE_ADDR}" | tr -c '0-9.' ' '
""",
}
TRAEFIK_HOME = {**APPS, "traefik/compose.yml": TRAEFIK, "traefik/routes.yml": "{}\n"}
CADDY_HOME = {
    **APPS,
    "notes/compose.yml": "".join(line for line in APPS["notes/compose.yml"].splitlines(True) if "labels" not in line),
    "caddy/compose.yml": """
services:
  caddy:
    image: caddy:2
    restart: unless-stopped
    environment: {XDG_DATA_HOME: /data, XDG_CONFIG_HOME: /data}
    ports: ["80:80", "443:443", "443:443/udp"]
    volumes: ["./Caddyfile:/etc/caddy/Caddyfile:ro", "data:/data"]
    networks: [proxy]
volumes:
  data:
networks: {proxy: {external: true}}
""",
    "caddy/Caddyfile": """{
    local_certs
    skip_install_trust
}
http://notes.home, https://notes.home {
    reverse_proxy notes:80
}
""",
}
PAGE = f"""  page:
    image: pages:home
    restart: unless-stopped
    command: [sh, -c, "mkdir -p /www; {SERVE}"]
    environment: {{NOTES: "{OLD_ADDRESS}:8080"}}
    ports: ["8081:80"]
    networks: [proxy]
networks: {{proxy: {{external: true}}}}
"""


def build_caddy_home(dns_page):
    """The DNS server also has a page, which Caddy calls at `dns_page`."""
    return {
        **CADDY_HOME,
        "dns/compose.yml": APPS["dns/compose.yml"] + PAGE,
        "dns/dnsmasq.conf": APPS["dns/dnsmasq.conf"] + "local=/lan/\nno-hosts\n",
        "caddy/Caddyfile": f"{CADDY_HOME['caddy/Caddyfile']}http://dns.home {{\n    reverse_proxy {dns_page}\n}}\n",
    }


class WorldWithDhcp(WorldWithDocker):
    def _uses_network_manager(self, _name):
        return True

    def _write_card_files(self, name, root):
        super()._write_card_files(name, root)
        (root / PROFILE).write_text(DHCP_PROFILE)


def live_with_docker(stage, files):
    new(stage, "--subnet", "10.77.0.0/24")
    stage.world.flash(OLD_PI, Card(network_manager=True))
    for name in ("pi2", "pi3"):
        card = read_card_from_secrets(stage.desk / "home.secrets", name)
        stage.world.flash(name, Card(host_key=card.host_key, lets_in=card.lets_in, network_manager=True))
    stage.world.boot_all()
    with build_archive().open("rb") as archive:
        run_on_old_pi(stage, "docker load", archive)
    for name, text in files.items():
        file = stage.pi(OLD_PI).host_path_of(f"/home/pi/{name}")
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    run_on_old_pi(stage, "chmod +x notes/www/cgi-bin/* && chown -R pi: . && docker network create proxy")
    run_on_old_pi(stage, 'for folder in */; do (cd "$folder" && docker compose up --detach) || exit; done')


def read_keys(stage):
    return tomllib.loads((stage.desk / "home.toml").read_text())


def list_own_addresses(stage):
    return stage.pi(OLD_PI).run("ip", "-4", "-brief", "address", "show", "dev", "eth0").split()[2:]


def diagnose(stage):
    return parse_json(type_command(stage, "doctor --json", code=None))


def check_up_changes_nothing(stage):
    assert count_changes(parse_json(type_command(stage, "up --yes --json"))) == 0


def move_in(stage, device, edit=None):
    host_key = stage.host_key_at(OLD_ADDRESS)
    type_command(stage, f"services add --from {OLD_PI}")
    assert "new_address" in read_keys(stage)["nodes"][OLD_PI]
    if edit:
        inventory = stage.desk / "home.toml"
        inventory.write_text(edit(inventory.read_text()))
    device.watch_dns_server(read_keys(stage)["apps"]["dns"]["address"])
    with device.living_through("the move", added_s=HANDOVER_S):
        report = type_command(stage, "up")
    _, tick, ending = report.rpartition(f"✓ {OLD_ADDRESS} ")
    assert tick
    assert f"picluster float {OLD_ADDRESS}" not in ending
    assert [words for words in (f"picluster ssh {OLD_PI}", "raspberrypi.local") if words not in ending] == []
    assert f"{OLD_ADDRESS}/24" not in list_own_addresses(stage)
    type_command(stage, "move house --to pi2")
    assert stage.host_key_at(OLD_ADDRESS) == host_key, "SSH at the old address does not lead to the old Pi"
    plan = parse_json(type_command(stage, "up --dry-run --json"))["plan"]
    assert [change for node in plan["nodes"] for change in node["changes"] if change["steps"]] == []
    return report


def lose_the_old_pi(stage, device):
    type_command(stage, f"move house --to {OLD_PI}")
    stage.settled("mqtt-mosquitto", most_s=120.0)
    with device.living_through("the old Pi is unplugged", added_s=HANDOVER_S):
        stage.world.cut(OLD_PI)
    with device.living_through("it is back", added_s=HANDOVER_S):
        stage.world.plug(OLD_PI)
        stage.settled(most_s=240.0)
    assert f"{read_keys(stage)['nodes'][OLD_PI]['address']}/24" in list_own_addresses(stage)


def do_without_floating(stage, device):
    with device.living_through("the address goes back", added_s=HANDOVER_S):
        type_command(stage, f"float {OLD_ADDRESS} --undo")
    [problem] = list_problems(diagnose(stage), "old address")
    assert [words for words in ("dns/dnsmasq.conf", "10.77.0.50") if words not in problem["seen"]] == []
    assert problem["command"].startswith(f"picluster float {OLD_ADDRESS}")
    with device.living_through("it floats again", added_s=HANDOVER_S):
        type_command(stage, f"float {OLD_ADDRESS}")


def renumber(stage, device):
    with device.living_through("a blackout, after which the router gives other addresses", added_s=60.0):
        for name in stage.names:
            stage.world.cut(name)
        stage.world.plug_all()
        stage.settled("mqtt-mosquitto", most_s=240.0)
    diagnosis = diagnose(stage)
    seen = {problem["node"]: problem["seen"] for problem in list_problems(diagnosis, "own address")}
    assert [name for name in ("pi2", "pi3") if RENUMBERED[name] not in seen.get(name, "")] == []
    assert list_problems(diagnosis, "old address") == []
    assert [finding for finding in diagnosis["findings"] if finding["verdict"] == "bad"] == []
    check_up_changes_nothing(stage)
    assert stage.picluster("ssh", "pi3", "hostname").text.split()[-1] == "pi3"


def move_back(stage, device):
    apps = [app for app in read_keys(stage)["apps"] if app != "dns"]
    broker_address = read_keys(stage)["apps"]["mqtt"]["address"]
    plan = type_command(stage, f"services export dns {apps[0]} --to {OLD_PI} --dry-run")
    assert re.search(r"! dns [^!]*DNS", plan)
    with device.living_through("the export of the DNS server", added_s=HANDOVER_S):
        assert list_unproved(type_command(stage, f"services export dns --to {OLD_PI}"), ["dns"]) == []
    assert "old_address" not in read_keys(stage)["apps"]["dns"]
    check_up_changes_nothing(stage)
    with device.living_through("the export of the rest", added_s=HANDOVER_S):
        report = type_command(stage, f"services export {' '.join(apps)} --to {OLD_PI}")
    assert list_unproved(report, apps) == []
    assert re.search(rf"! [^!]*{OLD_ADDRESS}\b[^!]* {broker_address}\b", report), "the address to replace is not named"
    assert f"picluster reset {OLD_PI}" in report
    assert "picluster services add dns" not in report
    with device.living_through("only the old Pi boots again", added_s=HANDOVER_S):
        for name in stage.names:
            stage.world.cut(name)
        stage.world.plug(OLD_PI)
    assert list_own_addresses(stage) == [f"{OLD_ADDRESS}/24"]
    assert "dynamic" in stage.pi(OLD_PI).run("ip", "-4", "address", "show", "dev", "eth0")


def live_with_a_floating_address(stage, device, files):
    live_with_docker(stage, files)
    device.await_all(60.0)
    assert list_unproved(move_in(stage, device), read_keys(stage)["apps"]) == []
    assert list_group(stage, "dns") == {"dns"}
    lose_the_old_pi(stage, device)
    do_without_floating(stage, device)


@fresh(3, powered=False, world_type=WorldWithDhcp, most_s=2_400.0)
def test_in_a_home_with_caddy(stage):
    with logs_after_a_failure(stage), Device(stage) as device:
        with serving_dhcp(stage.world, RESERVED, OLD_ADDRESS):
            live_with_a_floating_address(stage, device, build_caddy_home(f"{OLD_ADDRESS}:8081"))
        with serving_dhcp(stage.world, RENUMBERED, OLD_ADDRESS):
            renumber(stage, device)
            move_back(stage, device)


@fresh(3, powered=False, world_type=WorldWithDhcp, most_s=2_400.0)
def test_in_a_home_with_traefik(stage):
    with logs_after_a_failure(stage), Device(stage) as device, serving_dhcp(stage.world, RESERVED, OLD_ADDRESS):
        live_with_a_floating_address(stage, device, TRAEFIK_HOME)
        move_back(stage, device)
