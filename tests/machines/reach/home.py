"""Apps with each kind of port, a guarded site, and the firewalls that owners add."""

import shutil
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from picluster.lab.booted.root_system import System, ensure_root_system, repository_directory_of
from tests.docker_home.docker_pi import WITH_DOCKER
from tests.docker_judge import images
from tests.machines.cluster.test_worst_days import PIS, Owner, logs_after_a_failure
from tests.machines.reach.clients import find_house
from tests.machines.support.fresh import new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused
from tests.own_network import outside

WITH_UFW = System(served=("ufw",))
IMAGE = f"127.0.0.1:{PORT}/plain:1"
HOME_NETWORK = "10.77.0.0/24"
PRINTER = ("10.77.0.4", 9100)
WIKI, CALLERS, HOUSE = "10.77.0.61", "10.77.0.62", "10.77.0.63"
SHARED = "networks: {proxy: {external: true}}\n"
NAMES = f"{images.DNSMASQ} --user=root --group=root --pid-file --no-resolv --port=5140 --host-record=nas.lan,10.0.0.1"
FILES = {
    "wiki": f"""{SHARED}services:
  wiki:
    image: {IMAGE}
    container_name: wiki
    networks: [proxy]
    ports: ["8080:8080", "127.0.0.1:8081:8081", "172.17.0.1:8082:8082", "5140:5140/udp", "7359:7359/udp"]
    command: [sh, -c, '{NAMES}; for port in 8081 8082 8083; do serve $$port; done; exec httpd -f -vv -p 8080 -h /bin']
    stop_signal: SIGKILL
""",
    "friend": f"{SHARED}services: {{friend: {{image: '{IMAGE}', container_name: friend, networks: [proxy]}}}}",
    "stranger": f"services: {{stranger: {{image: '{IMAGE}', container_name: stranger}}}}",
    "house": f"""services:
  house: {{image: '{IMAGE}', container_name: house, network_mode: host, command: [sh, -c, 'serve 8090; exec idle']}}
""",
}
ADDRESSES = {"wiki": WIKI, "friend": CALLERS, "stranger": "friend", "house": HOUSE}
SITE = f'[sites."printer.home"]\nto = "{PRINTER[0]}:{PRINTER[1]}"\nallow = ["{HOME_NETWORK}"]\n'
OPEN_TCP = ("22", "80", "443", "8090", "7654:7658")
OPEN_UDP = ("5353", "7650:7657")
"""The ports of the manual, and that of the app in the Pi's own network."""
OWN_RULES = f"""table inet filter {{
    chain input {{
        type filter hook input priority 0; policy drop
        ct state established,related accept
        iif lo accept
        meta l4proto {{ icmp, ipv6-icmp }} accept
        tcp dport {{ {", ".join(OPEN_TCP).replace(":", "-")} }} accept
        udp dport {{ {", ".join(OPEN_UDP).replace(":", "-")} }} accept
    }}
}}"""


class Printer(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_):
        pass


class Home:
    def __init__(self, stage):
        self.stage = stage
        self.owner = Owner(stage)
        self.device = find_house(stage)
        self.inventory = stage.desk / "home.toml"

    def install(self, *apps):
        sections = ""
        for app in apps:
            (self.stage.desk / app).mkdir()
            (self.stage.desk / app / "compose.yml").write_text(FILES[app])
            sections += f'[apps.{app}]\ncompose = "{app}"\naddress = "{ADDRESSES[app]}"\nrehearse = false\n'
        self.inventory.write_text(self.inventory.read_text() + sections + SITE)
        self.owner.asks("up --yes", 0)
        self.stage.settled(*apps)

    def run(self, name, line, **options):
        return self.stage.pi(name).run("sh", "-ec", line, **options)

    def find_holder(self, app):
        listing = f"podman ps --quiet --filter=name=^{app}$"
        return next((name for name in self.stage.world.powered if self.run(name, listing, check=False)), None)

    def move(self, name, node):
        self.stage.picluster("move", name, "--to", node)

    def turn_ufw_on(self, name):
        for package in repository_directory_of(WITH_UFW).glob("*.deb"):
            shutil.copy(package, self.stage.pi(name).host_path_of("/root"))
        self.run(name, "DEBIAN_FRONTEND=noninteractive dpkg --install --skip-same-version /root/*.deb")
        ports = " ".join((*(f"{port}/tcp" for port in OPEN_TCP), *(f"{port}/udp" for port in OPEN_UDP)))
        self.run(name, f"ufw logging off; for port in {ports}; do ufw allow $port; done; ufw --force enable")


@pytest.fixture(autouse=True)
def _systems():
    if not refused(memory=False):
        with outside():
            for system in (WITH_DOCKER, WITH_UFW):
                ensure_root_system(print, system)


def serve_printer(stage):
    with stage.world.controller.enter():
        printer = ThreadingHTTPServer(PRINTER, Printer)
    threading.Thread(target=printer.serve_forever, daemon=True).start()
    return printer


@contextmanager
def home_of(stage):
    new(stage)
    put_cards_in(stage, *PIS)
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    with serve_printer(stage), serving(registry, stage.world.controller), logs_after_a_failure(stage):
        yield Home(stage)
