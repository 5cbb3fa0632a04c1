"""Owners' folders, each with the digests that the release computes for it and the inventory that it gives to the nodes."""

import json
import shutil
import tempfile
from pathlib import Path

from release import ROOT, find, write_files

from picluster.inventory.files import read_for_nodes
from picluster.provision.versions import Version
from tests.controller.keys import table
from tests.controller.keys.home import Edition, Home, make_cards

NODES = """cluster.name = "home"
addresses.web.address = "192.168.1.200"
nodes.pi1.address = "192.168.1.21"
nodes.pi2.address = "192.168.1.22"
nodes.pi3.address = "192.168.1.23"
"""
OPTIONS = {
    "short": "-e A=1 -eB=2 -u 1000:1000 -w /srv -h box -m 512m -c 512 -l a=b -l bare -t -i "
    "-v /mnt/a:/a:ro -p 127.0.0.1:81:80",
    "long": "--env=A=1 --user=1000:1000 --workdir=/srv --hostname=box --memory=512m --cpu-shares=512 --label=a=b --tty",
    "apart": "--user 1000 --cap-add NET_ADMIN --cap-drop ALL --tz local --dns-opt ndots:1 --dns 192.0.2.1 "
    "--entrypoint /start",
    "reversed": "--read-only --init --sysctl=net.core.somaxconn=9 --tmpfs=/b:size=1m --tmpfs=/a --device=/dev/fuse",
    "limits": "--cpus=1.50 --memory=1g --memory-swap=-1 --pids-limit=99 --cpuset-cpus=0-1 --ulimit=nofile=9 --shm-size=1g",
    "unknown": "--umask 077 --no-hosts --mount=type=bind,source=/mnt/b,target=/b --health-cmd=true --annotation=a=b",
}
SERVICES = """
[volumes]
copied = { nodes = ["pi1", "pi2"], keep = "10 s", size_mb = 150 }
local = { nodes = ["pi1"] }
each = { nodes = ["pi1", "pi2", "pi3"] }
[services.full]
image = "example.org/full:1"
address = "web"
command = ["serve", "it's \\"é\\"", ""]
ports = ["8080:80", "5353:53/udp", "9000"]
volumes = ["copied:/data", "/etc/localtime:/etc/localtime:ro"]
devices = ["/dev/ttyUSB0"]
environment = { Z = "last", A = "50% of $5", EMPTY = "", LINES = "one\\ntwo" }
files = { "/etc/one.conf" = "one.conf" }
secrets = { "/run/secrets/one" = "one" }
check = { http = "http://localhost:8080/" }
memory_mb = 100
[services.beside]
image = "example.org/beside:1"
address = "web"
volumes = ["copied:/data:ro"]
after = ["full"]
[services.local]
image = "example.org/local:1"
address = "web"
volumes = ["local:/data"]
[services.host]
image = "example.org/host:1"
run = "everywhere"
network = "host"
ports = ["8053"]
volumes = ["each:/data"]
[services.unit]
unit = "wiki.service"
run = "everywhere"
packages = ["wiki"]
files = { "/etc/wiki/wiki.conf" = "two.conf" }
""" + "".join(
    f'[services.options-{name}]\nimage = "example.org/box:1"\naddress = "web"\noptions = {json.dumps(words.split())}\n'
    for name, words in OPTIONS.items()
)
COMPOSE = """services:
  bare: {image: example.org/bare:1}
  limits:
    image: example.org/limits:1
    mem_limit: 300m
    memswap_limit: 1g
    cpus: 1.5
    cpu_shares: 512
    cpuset: 0-1
    pids_limit: 99
    oom_score_adj: -500
    ulimits: {memlock: -1, nproc: 64}
  deployed:
    image: example.org/deployed:1
    deploy: {resources: {limits: {cpus: "0.5", memory: 64M, pids: 9}}}
    stop_signal: SIGINT
    stop_grace_period: 1m
    labels: [bare, z=1, "a=é b", "password=${DB_PASSWORD}"]
    annotations: {note: one}
    healthcheck: {test: "curl -f localhost || exit 1", interval: 5s}
  hardware:
    image: example.org/hardware:1
    privileged: true
    network_mode: host
    devices: ["/dev/ttyUSB0:/dev/zigbee", "/dev/dri:/dev/dri:rw"]
    volumes: ["/etc/localtime:/etc/localtime:ro", "/run/dbus:/run/dbus:ro"]
  vpn:
    image: example.org/vpn:1
    mac_address: 02:00:00:00:00:01
    dns_opt: ["ndots:1"]
    ports: ["51820:51820/udp", "127.0.0.1:81:80", "6000-6002:7000-7002", "99"]
    environment: [DB_PASSWORD, "URL=db://me:${DB_PASSWORD}@db", UNSET]
  inside:
    image: example.org/inside:1
    network_mode: service:vpn
    user: "1000:1000"
    entrypoint: /start --now
    command: ["--password", "${DB_PASSWORD}"]
    volumes:
      - {type: tmpfs, target: /cache, tmpfs: {size: 1000000}}
      - {type: bind, source: ./data, target: /data}
      - /anonymous
    tmpfs: /run
    depends_on: {once: {condition: service_completed_successfully}, deployed: {condition: service_healthy}}
  once: {image: example.org/once:1, restart: "no", command: migrate}
"""
APP = '[apps.{}]\ncompose = "app/compose.yml"\naddress = "web"\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
VARIABLES = "REGISTRY=example.org\nNEIGHBOUR=192.168.1.9\nCOLOUR=blue\nDB_PASSWORD=example\n"


def write_homes():
    write_files(Path("services"), {"home.toml": NODES + SERVICES, **table.FILES})
    write_files(Path("keys"), {"home.toml": NODES + APP.format("keys"), "app/compose.yml": COMPOSE, "app/.env": VARIABLES})
    for app in (*ROOT.glob("tests/zoo/compose/*"), *ROOT.glob("tests/docker_judge/apps/*")):
        shutil.copytree(app, Path(app.name, "app"))
        files = {"home.toml": NODES + APP.format(app.name), "app/.env": VARIABLES, "app/key.der": "example"}
        write_files(Path(app.name), files)


def compute_digests(folder):
    Home(folder, {}, {"one": "example\n"})
    plans, _ = Edition(folder / "home.toml").survey(make_cards())
    stamps = {step.name: step.value for step in plans[0].steps if isinstance(step, find("WriteStamp Stamp", "provision"))}
    inventory, text = read_for_nodes(folder / "home.toml")
    versions = {service.name: Version.from_stamp_text(stamps[f"version-{service.name}"]) for service in inventory.services}
    return {
        "parts": sorted({part.to_stored() for version in versions.values() for part in version.parts}),
        "versions": {name: version.digest for name, version in versions.items()},
        "layers": {service.name: service.layer.settings for service in inventory.services if service.layer},
        "stamps": {name: stamps[f"version-{name}"] for name in versions},
        "installed": text.decode(),
    }


write_homes()
for home in sorted(Path().iterdir()):
    with tempfile.TemporaryDirectory() as scratch:
        digests = compute_digests(shutil.copytree(home, Path(scratch, "desk")))
    (home / "digests.json").write_text(json.dumps(digests, indent=1))
