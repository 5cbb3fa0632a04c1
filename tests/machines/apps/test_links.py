"""Apps call each other by name and at their old address, on one Pi, on two, and after a power cut."""

import socket
import time

from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving

IMAGE = f"127.0.0.1:{PORT}/plain:1"
SHARED = "networks: {proxy: {external: true}}\n"
FILES = {
    "mqtt": f"""{SHARED}services:
  broker:
    image: {IMAGE}
    container_name: mosquitto
    networks: {{proxy: {{aliases: [queue]}}}}
    ports: ["1883:1883"]
    command: [sh, -c, 'serve 1883; serve 9001; exec idle']
""",
    "house": f"services: {{app: {{image: '{IMAGE}', network_mode: host}}}}",
    "notes": f"""{SHARED}services:
  notes:
    image: {IMAGE}
    networks: [proxy]
    command: [sh, -c, 'serve 80; exec idle']
""",
}
APP = '[apps.{}]\ncompose = "{}"\naddress = "10.77.0.{}"\nnodes = {}\nrehearse = false\nold_address = "10.77.0.11"\n'
CALLS = {
    "notes": ("broker:9001", "mosquitto:1883", "queue:9001", "10.77.0.11:1883"),
    "mqtt-broker": ("notes:80",),
    "house-app": ("10.77.0.11:1883",),
}


def find_failing_calls(stage, places):
    """Each call fetches a file of many packets, and gets a minute for its two containers to start."""

    def works(caller, target):
        fetch = f"timeout 10 wget -q -O /dev/null {target}/busybox && echo fetched"
        return "fetched" in stage.pi(places[caller]).run("podman", "exec", caller, "sh", "-c", fetch, check=False)

    failing = [(caller, target) for caller, targets in CALLS.items() for target in targets]
    end_s = time.monotonic() + 60
    while failing and time.monotonic() < end_s:
        failing = [call for call in failing if not works(*call)]
    for name in set(places.values()) if failing else ():
        print(stage.pi(name).run("sh", "-c", "journalctl -t picluster-links; head /run/picluster-links/*; nft list ruleset"))
    return failing


def is_open(stage, address, port):
    with stage.world.controller.entered(), socket.socket() as client:
        client.settimeout(10)
        return client.connect_ex((address, port)) == 0


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_links_follow_their_apps_and_a_new_app_restarts_no_other(stage):
    owner, inventory, text = begin(stage)
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    for name, compose in FILES.items():
        (stage.desk / name).mkdir()
        (stage.desk / name / "compose.yml").write_text(compose)
    text += APP.format("mqtt", "mqtt", 61, ["pi1", "pi2"]) + APP.format("house", "house", 62, ["pi2"])
    inventory.write_text(text)
    places = {"notes": "pi2", "house-app": "pi2", "mqtt-broker": "pi1"}

    def identify_broker(node):
        return stage.pi(node).run("podman", "ps", "--quiet", "--filter=name=mqtt-broker").strip()

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        stage.until(lambda: identify_broker("pi1") or identify_broker("pi2"), "the broker runs")
        if identify_broker("pi2"):
            owner.asks("move mqtt --to pi1", 0)
        stage.until(lambda: identify_broker("pi1"), "the broker runs on pi1", 120.0)
        first_broker = identify_broker("pi1")
        inventory.write_text(text + APP.format("notes", "notes", 63, ["pi2"]))
        owner.asks("up --yes", 0)
        problems = {"on two Pis": find_failing_calls(stage, places), "restarted": identify_broker("pi1") != first_broker}
        problems["open to the house"] = is_open(stage, "10.77.0.61", 9001) or is_open(stage, "10.77.0.63", 80)

        owner.asks("services restart notes", 0)
        problems["after a restart"] = find_failing_calls(stage, places)

        stage.world.cut("pi1")
        stage.until(lambda: identify_broker("pi2"), "pi2 has taken over", 120.0)
        problems["after a power cut"] = find_failing_calls(stage, dict.fromkeys(places, "pi2"))
        assert {when: problem for when, problem in problems.items() if problem} == {}
