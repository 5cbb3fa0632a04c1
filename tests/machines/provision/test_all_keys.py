"""What `tests/controller/keys` shows on model nodes holds on Pis that boot.

The lab has no disks with serial numbers, kernel with DRBD, Wi-Fi, GPIO pins or certificate authority, so their keys are left
out.

For `node add`, `node replace` and `recover` with all keys, only the plans are tested.
"""

import json
import tomllib
from datetime import datetime
from zoneinfo import ZoneInfo

import pytest

from picluster.agent.system.control import fetch_local_status
from picluster.services.rehearsals.copy_units import NAME as REHEARSAL
from tests.controller.keys.home import format_toml
from tests.controller.keys.leftovers import LEFTOVER
from tests.controller.keys.table import merge
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry
from tests.patience import until

IMAGE = f"127.0.0.1:{PORT}/plain:1"
FILES = {
    "notes/compose.yml": f"""services:
  web:
    image: {IMAGE}
    ports: ["8081:8080"]
    volumes: ["./files:/files", "/etc/localtime:/etc/localtime:ro"]
    command: [sh, -c, "date >>/files/index.html; httpd -p 8080 -h /files; exec idle"]
    logging: {{options: {{max-size: 1m}}}}
  extra:
    image: {IMAGE}
""",
    "broker/compose.yml": f"""services:
  broker:
    image: {IMAGE}
    ports: ["1883:8080"]
    command: [sh, -c, "serve 8080; exec idle"]
""",
    "dnsmasq.conf": "no-resolv\nbind-dynamic\n",
    "nice.conf": "[Service]\nNice=1\n",
    "seed/index.html": "seeded\n",
    "home.secrets/password": "sesame\n",
}
OPTIONAL_KEYS = f"""
[failover]
preset = "wifi"
settle_ms = 5000
[access]
sudo_password = false
[system]
time_zone = "Asia/Tokyo"
locale = "de_DE.UTF-8"
wifi_country = "DE"
packages = ["tree"]
[http]
port = 8000
networks = ["10.77.0.0/24"]

[nodes.pi1.lights]
button = 5
[nodes.pi2.lights]
board = "none"
[nodes.pi3.power]
kind = "command"
off = ["true"]
on = ["true"]
status = ["echo", "on"]

[addresses.dns]
address = "10.77.0.101"
priorities = {{ pi2 = 200 }}
failback = true
[addresses.box]
address = "10.77.0.102"
candidates = ["pi2", "pi3"]
lease_ms = 5000
[addresses.old]
address = "10.77.0.103"
was = "pi1"
sites = true

[services.dns]
unit = "dnsmasq.service"
run = "everywhere"
address = "dns"
packages = ["dnsmasq"]
ports = ["53", "53/udp"]
files = {{ "/etc/dnsmasq.d/home.conf" = "dnsmasq.conf" }}
local_domain = "lan"
check = {{ dns = "pi1.lan", every_s = 2, timeout_s = 2, failures = 10 }}
[services.prepare]
image = "{IMAGE}"
address = "box"
command = ["say", "prepared"]
oneshot = true
[services.box]
image = "{IMAGE}"
address = "box"
after = ["prepare"]
command = ["sh", "-c", "httpd -p 8080 -h /data/www; exec idle"]
environment = {{ MODE = "all" }}
options = ["--init", "--tz=local"]
ports = ["8082:8080"]
ports_at = "address"
volumes = ["data:/data"]
seeds = {{ "data/www" = "seed" }}
secrets = {{ "/etc/password" = "password" }}
node_files = {{ "/etc/systemd/system/container-box.service.d/nice.conf" = "nice.conf" }}
ready = ["say", "ready"]
check = {{ inside = ["say", "well"], timeout_s = 10 }}
dump = "date >/data/dump"
memory_mb = 100
start_s = 120
stop_s = 10
watch_s = 1
priority = 10
[volumes.data]
nodes = ["pi2", "pi3"]
keep = "60 s"
size = "200 MB"
path = "/srv/box"

[apps.notes]
compose = "notes"
address = "10.77.0.104"
nodes = ["pi1", "pi2"]
keep = "60 s"
size = "200 MB"
main = "web"
leave_out = ["extra"]
disposable = ["/scratch"]
calls = ["broker:1883"]
[apps.notes.timers.tidy]
schedule = "30 3 * * *"
command = ["say", "tidy"]
timeout_s = 60
[apps.broker]
compose = "broker"
address = "10.77.0.105"
old_address = "10.77.0.103"
rehearse = false

[sites."notes.home"]
service = "notes"
visitor_address = true
allow = ["10.77.0.0/24"]
https_only = true
[sites."box.home"]
service = "box"
listen = 5432

[backup]
to = "pi3"
at = "04:00"
days = 3
"""
DESCRIBE = """
import glob, hashlib, json, os, subprocess

def list_units(*words):
    command = ["systemctl", *words, "--plain", "--no-legend", "picluster*", "container-*", "dnsmasq*", "haproxy*"]
    return [line.split()[0] for line in subprocess.check_output(command, text=True).splitlines()]

entries = [json.loads(line) for line in open("/var/lib/picluster/manifest.jsonl")]
paths = {entry["name"] for entry in entries if entry["kind"] == "path" and not entry["before"]}
paths |= {*glob.glob("/etc/systemd/system/**/*picluster*", recursive=True), *glob.glob("/etc/systemd/system/**/container-*")}
state = {}
for path in paths:
    if os.path.islink(path):
        if not os.path.exists(path):
            state[f"broken link {path}"] = True
    elif os.path.isfile(path):
        status = os.stat(path)
        state[f"file {path}"] = [hashlib.sha256(open(path, "rb").read()).hexdigest(), status.st_mode]
state |= {f"enabled {unit}": True for unit in list_units("list-unit-files", "--state=enabled")}
state |= {f"running {unit}": True for unit in list_units("list-units", "--state=active", "--type=service,timer,path")}
# systemd also calls a container failed whose start was called off, as when its address moves on.
state |= {f"failed {unit}": True for unit in list_units("list-units", "--state=failed") if not unit.startswith("container")}
print(json.dumps(state))
"""


def bring_up(stage, settings):
    """One `up`, after which nothing is left to do, and no unit has failed. Returns what each Pi has."""
    (stage.desk / "home.toml").write_text(format_toml(settings))
    stage.picluster("up", "--yes", "--no-rehearsal", most_s=900.0)
    text = stage.picluster("up", "--dry-run", "--json", most_s=120.0).text
    plan = json.loads(text[text.index("{") :])["plan"]
    assert [(node["node"], change["what"]) for node in plan["nodes"] for change in node["changes"] if change["steps"]] == []
    states = {}

    def has_no_killed_rehearsal():
        """`up` cancels a running rehearsal, whose killed units are removed some seconds later."""
        states.update({name: json.loads(stage.pi(name).run("python3", "-c", DESCRIBE)) for name in stage.names})
        return not any(item.startswith(f"failed {REHEARSAL}") for state in states.values() for item in state)

    until(has_no_killed_rehearsal, "the units of a cancelled rehearsal are removed")
    assert [(name, item) for name in states for item in states[name] if item.startswith(("failed", "broken"))] == []
    return states


def assert_time_zone(stage, zone):
    def read_hours():
        return {datetime.now(ZoneInfo(zone)).strftime("%H")}

    hours = read_hours()
    cluster = fetch_local_status(stage.world.run_dir("pi1")).cluster
    in_containers = [
        stage.pi(cluster.find_address(name).holder).run("podman", "exec", name, "date", "+%H") for name in ("notes", "box")
    ]
    assert {cluster.clock[:2], *in_containers} <= hours | read_hours()


@pytest.mark.rare
@fresh(3, powered=False, most_s=1_800.0)
def test_all_keys_work_on_fresh_cards_and_leave_nothing_behind(stage):
    new(stage)
    smallest = tomllib.loads((stage.desk / "home.toml").read_text())
    largest = merge(smallest, tomllib.loads(OPTIONAL_KEYS))
    for name, text in FILES.items():
        (stage.desk / name).parent.mkdir(exist_ok=True)
        (stage.desk / name).write_text(text)
        (stage.desk / name).chmod(0o600 if "secrets" in name else 0o644)
    put_cards_in(stage, *stage.names)
    with serving(registry(), stage.world.controller):
        bring_up(stage, largest)
        assert_time_zone(stage, "Asia/Tokyo")
        bring_up(stage, merge(largest, {"system": {"time_zone": "America/Lima"}}))
        assert_time_zone(stage, "America/Lima")

    with_history = bring_up(stage, smallest)
    put_cards_in(stage, *stage.names)
    differences = [
        f"{name}: {item}"
        for name, expected in bring_up(stage, smallest).items()
        for item in sorted({*with_history[name], *expected})
        if with_history[name].get(item) != expected.get(item) and (item in expected or not LEFTOVER.fullmatch(item))
    ]
    assert not differences, "\n".join(differences)
