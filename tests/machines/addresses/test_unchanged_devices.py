"""A device keeps all its settings while an old Pi's apps move, that Pi dies, the router renumbers, and all goes back."""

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
from tests.machines.moves.test_one_pi_becomes_three import _parts, run_on_old_pi, type_command  # noqa: F401  a fixture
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


def move_in(stage, device, edit=None):
    host_key = stage.host_key_at(OLD_ADDRESS)
    assert f"Let {OLD_ADDRESS} float" in type_command(stage, f"services add --from {OLD_PI}")
    if edit:
        inventory = stage.desk / "home.toml"
        inventory.write_text(edit(inventory.read_text()))
    device.watch_dns_server(read_keys(stage)["apps"]["dns"]["address"])
    with device.living_through("the move", added_s=HANDOVER_S):
        report = type_command(stage, "up")
    assert f"✓ {OLD_ADDRESS} now floats" in report
    assert "Or replace it" not in report
    assert [
        text
        for text in ("pi1: password login stops working", "raspberrypi.local stops resolving")
        if text not in report.rpartition("now floats")[2]
    ] == []
    assert f"{OLD_ADDRESS}/24" not in list_own_addresses(stage)
    type_command(stage, "move house --to pi2")
    assert stage.host_key_at(OLD_ADDRESS) == host_key, "SSH at the old address does not lead to the old Pi"
    assert "nothing to do" in type_command(stage, "up --dry-run")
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
    doctor = type_command(stage, "doctor", code=None)
    assert [text for text in ("does not fail over", "dns/dnsmasq.conf", "10.77.0.50 at port") if text not in doctor] == []
    with device.living_through("it floats again", added_s=HANDOVER_S):
        type_command(stage, f"float {OLD_ADDRESS}")


def renumber(stage, device):
    with device.living_through("a blackout, after which the router gives other addresses", added_s=60.0):
        for name in stage.names:
            stage.world.cut(name)
        stage.world.plug_all()
        stage.settled("mqtt-mosquitto", most_s=240.0)
    doctor = type_command(stage, "doctor", code=None)
    assert [name for name in ("pi2", "pi3") if f"it now has {RENUMBERED[name]}" not in doctor] == []
    assert [text for text in ("does not fail over", "✗") if text in doctor] == []
    assert "nothing to do" in type_command(stage, "up")
    assert stage.picluster("ssh", "pi3", "hostname").text.split()[-1] == "pi3"


def move_back(stage, device):
    apps = [app for app in read_keys(stage)["apps"] if app != "dns"]
    assert "export dns alone" in type_command(stage, f"services export dns {apps[0]} --to {OLD_PI} --dry-run")
    with device.living_through("the export of the DNS server", added_s=HANDOVER_S):
        assert f"✓ dns runs on {OLD_PI}" in type_command(stage, f"services export dns --to {OLD_PI}")
    assert "old_address" not in read_keys(stage)["apps"]["dns"]
    assert "nothing to do in" in type_command(stage, "up")
    with device.living_through("the export of the rest", added_s=HANDOVER_S):
        report = type_command(stage, f"services export {' '.join(apps)} --to {OLD_PI}")
    assert [app for app in apps if f"✓ {app} runs on {OLD_PI}" not in report] == []
    assert f"replace them with {OLD_ADDRESS}" in report
    assert f"picluster reset {OLD_PI}" in report
    assert "Add these names" not in report
    with device.living_through("only the old Pi boots again", added_s=HANDOVER_S):
        for name in stage.names:
            stage.world.cut(name)
        stage.world.plug(OLD_PI)
    assert list_own_addresses(stage) == [f"{OLD_ADDRESS}/24"]
    assert "dynamic" in stage.pi(OLD_PI).run("ip", "-4", "address", "show", "dev", "eth0")


def play(stage, files):
    with logs_after_a_failure(stage), Device(stage) as device:
        with serving_dhcp(stage.world, RESERVED, OLD_ADDRESS):
            live_with_docker(stage, files)
            device.await_all(60.0)
            move_in(stage, device)
            lose_the_old_pi(stage, device)
            do_without_floating(stage, device)
        with serving_dhcp(stage.world, RENUMBERED, OLD_ADDRESS):
            renumber(stage, device)
            move_back(stage, device)


@fresh(3, powered=False, world_type=WorldWithDhcp, most_s=2_400.0)
def test_in_a_home_with_caddy(stage):
    play(stage, CADDY_HOME)


@fresh(3, powered=False, world_type=WorldWithDhcp, most_s=2_400.0)
def test_in_a_home_with_traefik(stage):
    play(stage, TRAEFIK_HOME)
