"""Recipes of containers on Pis that boot: mounts, secrets, variables and devices arrive as written.

The image is a stand-in that shows its files at the port where the real program would answer: the tests reach no registry on
the internet.
"""

import json
import re
import subprocess
import time
import urllib.request
from functools import partial

import pytest

from picluster.lab.booted.machines import CONTROLLER
from tests.machines.cluster.reports import ask_json, find_successor
from tests.machines.cluster.test_drill import Plugs, finished, survive_drill
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import ENDS, PORT, Images, serving

STICK = "/dev/serial/by-id/usb-Stick-if00"
SHOW = f"/bin/busybox env >/variables; {ENDS.format('/bin/busybox httpd -f -p {port} -h /')}"


def add(stage, name, address, port, *words):
    """As a person does; then the stand-in takes the place of the image, and of checks that only the real program passes."""
    stage.picluster("services", "add", name, "--yes", "--set", f"address={address}", *words)
    inventory = stage.desk / "home.toml"
    before, found, text = inventory.read_text().partition(f"[services.{name}]\n")
    command = f'command = ["/bin/busybox", "sh", "-c", "{SHOW.format(port=port)}"]\n'
    text = re.sub(
        r'^image = ".*"\n', f'image = "127.0.0.1:{PORT}/home/notes:1"\n{command}', text, count=1, flags=re.MULTILINE
    )
    text, has_options = re.subn(r"^options = \[", 'options = ["--user=0", ', text, count=1, flags=re.MULTILINE)
    other = "" if has_options else 'options = ["--user=0"]\n'
    other += f'check = {{ http = "http://localhost:{port}/variables" }}\n'
    text = re.sub(r"^check = .*\n", other, text, count=1, flags=re.MULTILINE)
    inventory.write_text(before + found + text.replace('keep = "60 s"', 'size_mb = 150\nkeep = "5 s"'))


def shown(stage, address, port, path):
    """A file in the container that answers there; None: nobody does."""
    with stage.world.machine(CONTROLLER).enter():
        try:
            with urllib.request.urlopen(f"http://{address}:{port}{path}", timeout=1) as answer:
                return answer.read().decode()
        except OSError:
            return None


def until_movable(stage, *names):
    """Until these services run, and another Pi could take each over."""
    deadline = time.monotonic() + 90
    while True:
        stage.world.handle_shutdowns()
        waiting = next((name for name in names if not find_successor(stage, name)), None)
        if waiting is None:
            return
        if time.monotonic() > deadline:
            [service] = ask_json(stage, "ps", waiting, code=None)
            raise AssertionError("\n".join([json.dumps(service), *journals(stage, service)]))
        time.sleep(0.2)


def journals(stage, service):
    units = (f"--unit={unit}" for unit in (service["unit"], "picluster-volumes", "picluster-executor"))
    command = ("journalctl", "--lines=60", "--output=short-monotonic", *units)
    return [stage.pi(name).run(*command, check=False) for name in stage.world.powered]


def check_parts(stage, name, expected):
    """The history has these parts of the service's outage, and all parts make the whole."""
    history = json.loads(stage.picluster("drill", "--history", "--json").text)
    [told] = [one["service"] for one in history if one["service"]["name"] == name]
    assert told["parts_ms"].keys() >= expected, told
    assert sum(told["parts_ms"].values()) == pytest.approx(told["away_ms"], abs=1.0), told


@fresh(3, powered=False, most_s=480.0)
def test_containers_get_what_their_recipes_say(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    stage.pi("pi2").run("sh", "-c", f"mkdir -p /dev/serial/by-id /run/udev && ln -s ../../null {STICK}")
    home, zigbee, names = "10.77.0.61", "10.77.0.62", "10.77.0.63"
    secrets = stage.desk / "home.secrets"
    (secrets / "mosquitto-password").write_text("geheim\n")
    (secrets / "mosquitto-password").chmod(0o600)
    add(stage, "home-assistant", home, 8123, "--set", "nodes=pi1,pi3", "--set", "zone=Europe/Berlin")
    add(stage, "zigbee2mqtt", zigbee, 8080, "--set", "node=pi2", "--set", f"stick={STICK}", "--set", "broker=10.77.0.64")
    add(stage, "pihole", names, 8053, "--set", "zone=Europe/Berlin")
    plugs = Plugs(stage)
    images = Images()
    images.add("1", "first")
    with serving(images, stage.world.machine(CONTROLLER)):
        stage.picluster("up", "--yes", most_s=200.0)
    stage.until(lambda: shown(stage, home, 8123, "/variables"), "Home Assistant answers")
    assert "TZ=Europe/Berlin\n" in shown(stage, home, 8123, "/variables")
    stage.until(lambda: shown(stage, zigbee, 8080, "/variables"), "Zigbee2MQTT answers")
    assert "ZIGBEE2MQTT_CONFIG_MQTT_PASSWORD=!secret.yaml password\n" in shown(stage, zigbee, 8080, "/variables")
    assert shown(stage, zigbee, 8080, "/app/data/secret.yaml") == 'password: "geheim"\n'
    stage.pi("pi2").run("podman", "exec", "zigbee2mqtt", "/bin/busybox", "test", "-c", STICK)
    stage.until(lambda: shown(stage, names, 8053, "/variables"), "Pi-hole answers")
    assert "FTLCONF_dns_upstreams=9.9.9.9;1.1.1.1\n" in shown(stage, names, 8053, "/variables")
    password = (secrets / "pihole-password").read_text()
    assert shown(stage, names, 8053, "/run/secrets/pihole-password") == password
    assert "host-record=pi2.lan,pi2,10.77.0.12\n" in shown(stage, names, 8053, "/etc/dnsmasq.d/picluster-nodes.conf")
    assert "@ipv4 accept" in stage.pi("pi1").run("nft", "list", "table", "inet", "dns_clients")
    logs = [partial(stage.pi(name).run, "journalctl", "-q", "_SYSTEMD_UNIT=pihole-sync.service") for name in stage.names]
    stage.until(lambda: any(log() for log in logs), "the sync finds that the stand-in has no API", 40.0)
    assert not any("Traceback" in log() for log in logs)
    assert "picluster:" in stage.picluster("edit", "home-assistant", "configuration.yaml", "--print").text

    # They survive a drill, but for the one that stays with its stick; and go.
    until_movable(stage, "home-assistant")
    for name, address, port in (("home-assistant", home, 8123), ("pihole", names, 8053)):
        stage.until(lambda: stage.picluster("status", code=None).code == 0, "all are well", 90.0)
        survive_drill(stage, name, meanwhile=plugs.tend)
        stage.until(lambda address=address, port=port: shown(stage, address, port, "/variables"), f"{name} answers", 40.0)
    check_parts(stage, "home-assistant", {"address", "volume", "container"})
    assert finished(stage, "drill", "zigbee2mqtt", "--yes")[0] == 2
    for name in stage.names:
        stage.picluster("reset", name, "--yes", "--force")
        assert not stage.pi(name).run("sh", "-c", "ls /etc/systemd/system/container-*; pgrep busybox", check=False)


def shared(stage, address, command):
    """What a laptop gets of the shared folder."""
    password = (stage.desk / "home.secrets/file-server-password").read_text().strip()
    words = ["smbclient", f"//{address}/shared", "-U", f"home%{password}", "-c", command]
    with stage.world.machine(CONTROLLER).enter():
        done = subprocess.run(words, cwd=stage.desk, capture_output=True, text=True, timeout=30, check=False)
    return done.stdout + done.stderr


def lacks_photo(pi):
    """A power cut may lose what no snapshot has yet."""
    top = "/var/lib/picluster-volumes/file-server"
    return pi.host_path_of(f"{top}.btrfs").exists() and not run_in_newest_copy(
        pi, "file-server", "find -name photo -size +0"
    )


@fresh(3, powered=False, most_s=480.0)
def test_real_programs_are_added_survive_a_drill_and_go(stage):
    """Mosquitto, Prometheus, dnsmasq, Samba and NFS-Ganesha of Debian, from `add` to `reset`."""
    new(stage)
    put_cards_in(stage, *stage.names)
    names = ("dns", "mosquitto", "monitoring", "file-server")
    for number, name in enumerate(names, start=71):
        stage.picluster("services", "add", name, "--yes", "--set", f"address=10.77.0.{number}")
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace('keep = "60 s"', 'size_mb = 200\nkeep = "5 s"'))
    plugs = Plugs(stage)
    stage.picluster("up", "--yes", most_s=300.0)
    (stage.desk / "photo").write_text("from a laptop")
    stage.until(lambda: "putting file" in shared(stage, "10.77.0.74", "put photo"), "the shared folder takes a file", 60.0)
    until_movable(stage, *names)
    stage.until(lambda: not any(lacks_photo(stage.pi(name)) for name in stage.names), "all copies have the file", 60.0)
    for name in names:
        until_movable(stage, *names)  # the Pi that is cut has others too
        stage.until(lambda: stage.picluster("status", code=None).code == 0, "all are well", 90.0)
        service = survive_drill(stage, name, meanwhile=plugs.tend)["service"]
        assert (service["name"], service["reached"]) == (name, True)
    check_parts(stage, "mosquitto", {"address", "volume", "unit"})
    assert shared(stage, "10.77.0.74", "get photo -").startswith("from a laptop")
    for name in stage.names:
        stage.picluster("reset", name, "--yes", "--force")
        ended = ("dnsmasq", "mosquitto", "prometheus", "file-server", "shared-folder", "picluster")
        units = stage.pi(name).run("systemctl", "is-active", *ended, check=False)
        assert set(units.split()) <= {"inactive", "unknown", "failed"}
