"""Apps call each other by name and at their old address: after an upgrade, on two Pis, and on one after a power cut."""

import socket
import time

from tests.docker_judge import images
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.provision.test_upgrades import released, run
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving

IMAGE = f"127.0.0.1:{PORT}/plain:1"
SHARED = "networks: {proxy: {external: true}}\n"
HOUSE = "while sleep 1; do timeout 5 wget -q -O /dev/null 10.77.0.11:1883/say && touch /tmp/fetched; done & exec idle"
"""In the node's network, only the processes of a container's unit get the translation, and `podman exec` is none."""
FILES = {
    "mqtt": f"""{SHARED}services:
  broker:
    image: {IMAGE}
    container_name: mosquitto
    networks: {{proxy: {{aliases: [queue]}}}}
    ports: ["1883:1883"]
    command: [sh, -c, 'serve 1883; serve 9001; exec idle']
""",
    "house": f"services: {{app: {{image: '{IMAGE}', network_mode: host, command: [sh, -c, '{HOUSE}']}}}}",
    "notes": f"""{SHARED}services:
  notes:
    image: {IMAGE}
    networks: [proxy]
    command: [sh, -c, 'serve 80; exec idle']
""",
    "store": f"""services:
  store:
    image: {IMAGE}
    ports: ["172.17.0.1:5432:5432"]
    command: [sh, -c, 'serve 5432; exec idle']
""",
}
FILES["wiki"] = FILES["notes"].replace("notes", "wiki")
APP = '[apps.{}]\ncompose = "{}"\naddress = "10.77.0.{}"\nnodes = {}\nrehearse = false\n'
OLD_ADDRESS = 'old_address = "10.77.0.11"\n'
BESIDE_WIKI = '[apps.{0}]\ncompose = "{0}"\naddress = "wiki"\nrehearse = false\n' + OLD_ADDRESS
CALLS = {
    "notes": ("broker:9001", "mosquitto:1883", "queue:9001", "10.77.0.11:1883", "172.17.0.1:5432"),
    "mqtt-broker": ("notes:80", "wiki:80"),
    "wiki": ("mosquitto:1883", "notes:80"),
    "house-app": ("10.77.0.11:1883",),
}


def find_failing_calls(stage, places):
    """Each call fetches a file of many packets, and gets a minute for its two containers to start."""

    def works(caller, target):
        fetch = f"timeout 10 wget -q -O /dev/null {target}/busybox && echo fetched"
        if caller == "house-app":
            fetch = "rm -f /tmp/fetched; sleep 3; ls /tmp"
        return "fetched" in stage.pi(places[caller]).run("podman", "exec", caller, "sh", "-c", fetch, check=False)

    failing = [(caller, target) for caller, targets in CALLS.items() for target in targets]
    end_s = time.monotonic() + 60
    while failing and time.monotonic() < end_s:
        failing = [call for call in failing if not works(*call)]
    for name in set(places.values()) if failing else ():
        print(stage.pi(name).run("sh", "-c", "journalctl -t picluster-links; head /run/picluster-links/*; nft list ruleset"))
    return failing


def is_open(stage, address, port):
    with stage.world.controller.enter(), socket.socket() as client:
        client.settimeout(10)
        return client.connect_ex((address, port)) == 0


@fresh(3, powered=False, prepared=True, most_s=800.0)
def test_links_follow_their_apps_and_a_new_app_restarts_no_other(stage):
    inventory = stage.desk / "home.toml"
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    for name, compose in FILES.items():
        (stage.desk / name).mkdir()
        (stage.desk / name / "compose.yml").write_text(compose)
    first_apps = APP.format("wiki", "wiki", 63, ["pi2"]) + APP.format("house", "house", 62, ["pi2"])
    first_apps += APP.format("mqtt", "mqtt", 61, ["pi1", "pi2"])
    places = {"notes": "pi2", "wiki": "pi2", "house-app": "pi2", "mqtt-broker": "pi1"}

    def identify_broker(node):
        return stage.pi(node).run("podman", "ps", "--quiet", "--filter=name=mqtt-broker").strip()

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        with released(stage, "0.5.0", first_apps, settles=False):
            stage.until(lambda: identify_broker("pi1") or identify_broker("pi2"), "0.5.0 runs the broker")
        stage.until(lambda: identify_broker("pi1") or identify_broker("pi2"), "the broker runs")
        if identify_broker("pi2"):
            run(stage, "move", "mqtt", "--to", "pi1")
        stage.until(lambda: identify_broker("pi1"), "the broker runs on pi1", 120.0)
        first_broker = identify_broker("pi1")
        inventory.write_text(inventory.read_text() + OLD_ADDRESS + BESIDE_WIKI.format("notes") + BESIDE_WIKI.format("store"))
        run(stage, "up", "--yes")
        problems = {"on two Pis": find_failing_calls(stage, places), "restarted": identify_broker("pi1") != first_broker}
        private = [("10.77.0.61", 9001), ("10.77.0.63", 80), ("10.77.0.63", 5432), ("10.77.0.11", 5432)]
        problems["open to the house"] = [place for place in private if is_open(stage, *place)]

        run(stage, "services", "restart", "notes")
        problems["after a restart"] = find_failing_calls(stage, places)

        stage.world.cut("pi1")
        stage.until(lambda: identify_broker("pi2"), "pi2 has taken over", 120.0)
        problems["after a power cut"] = find_failing_calls(stage, dict.fromkeys(places, "pi2"))
        assert {when: problem for when, problem in problems.items() if problem} == {}
