"""Changes one line of a Python app with PostgreSQL, by `picluster up` and by `docker compose up -d --build`."""

import http.client
import os
import shutil
import statistics
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import NamedTuple

from benchmarks.apps.installation import FIRST_ADDRESS
from benchmarks.apps.measurement import settle
from benchmarks.apps.rows import MET, MISSED
from benchmarks.apps.world import CLUSTER, DOCKER, HOLDER, PATIENCE_S, SUCCESSOR, ClusterStage, run_beside_docker
from picluster.errors import LabError
from tests.household.images import Registry
from tests.machines.support.fresh import new, put_cards_in
from tests.machines.support.image_server import serving
from tests.zoo.images import POSTGRES, image

PYTHON = image("python:3.13", ("python3", "python3-psycopg2"), None, Entrypoint=[])
RUNS = 5
ADDRESS = f"10.77.0.{FIRST_ADDRESS}"
DOCKER_ADDRESS = "10.77.0.170"
COMPOSE = f"""services:
  web:
    {{}}
    ports: ["8080:8080"]
    depends_on: [db]
  db:
    image: {POSTGRES.image}
    environment: [POSTGRES_PASSWORD=open-sesame]
    volumes: ["data:/var/lib/postgresql/data"]
volumes:
  data:
"""
PULLED = f"image: {PYTHON.image}\n    init: true\n    command: [python3, -m, http.server, '8080']"
DOCKERFILE = f'FROM {PYTHON.image}\nCOPY app.py /\nCMD ["python3", "/app.py"]\n'
PROGRAM = """import http.server, os, signal
import psycopg2

class Page(http.server.BaseHTTPRequestHandler):
    connection = None

    def do_GET(self):
        if Page.connection is None or Page.connection.closed:
            Page.connection = psycopg2.connect(host="db", user="postgres", password="open-sesame")
            Page.connection.autocommit = True
        cursor = Page.connection.cursor()
        cursor.execute("select {}")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"%d" % cursor.fetchone())

    def log_message(self, *words):
        pass

signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
http.server.HTTPServer(("", 8080), Page).serve_forever()
"""


class DeploymentTimes(NamedTuple):
    wait_s: float
    """The longest time without an answer."""
    answer_s: float
    command_s: float


def write_project(folder: Path, turn: int) -> None:
    (folder / "compose.yml").write_text(COMPOSE.format("build: ."))
    (folder / "Dockerfile").write_text(DOCKERFILE)
    (folder / "app.py").write_text(PROGRAM.format(turn))


def fetch_turn(address: str) -> bytes:
    """A short limit for connecting, since the kernel would repeat a lost SYN only after a second."""
    with suppress(OSError, http.client.HTTPException), closing(http.client.HTTPConnection(address, 8080, 0.1)) as connection:
        connection.connect()
        connection.sock.settimeout(5)
        connection.request("GET", "/")
        return connection.getresponse().read()
    return b""


def visit(stage: ClusterStage, address: str, turn: int, has_ended: Event) -> tuple[float, float]:
    """Ask until the command has ended and the new line answers. Return the longest wait, and that answer's time."""
    answered_s = time.monotonic()
    longest_s = 0.0
    first_s = 0.0
    with stage.world.controller.enter():
        while not (first_s and has_ended.is_set()):
            if answer := fetch_turn(address):
                longest_s = max(longest_s, time.monotonic() - answered_s)
                answered_s = time.monotonic()
                first_s = first_s or (answered_s if answer == b"%d" % turn else 0.0)
            if has_ended.is_set() and (answer or time.monotonic() > answered_s + 60) and not first_s:
                raise LabError(f"{address} does not answer with the new line")
            time.sleep(0.02)
    return longest_s, first_s


def time_deployment(
    stage: ClusterStage, folder: Path, address: str, turn: int, deploy: Callable[[], object]
) -> DeploymentTimes:
    write_project(folder, turn)
    has_ended = Event()
    with ThreadPoolExecutor(1) as pool:
        began_s = time.monotonic()
        visitor = pool.submit(visit, stage, address, turn, has_ended)
        try:
            deploy()
        finally:
            has_ended.set()
        command_s = time.monotonic() - began_s
    wait_s, first_s = visitor.result()
    return DeploymentTimes(wait_s, first_s - began_s, command_s)


def install_without_build(stage: ClusterStage, folder: Path) -> None:
    folder.mkdir()
    (folder / "compose.yml").write_text(COMPOSE.format(PULLED))
    stage.picluster("services", "add", "./shop", "--yes", f"--set=address={ADDRESS}", f"--set=nodes={HOLDER},{SUCCESSOR}")
    stage.picluster("up", "--yes", most_s=PATIENCE_S)


def time_idle_up(stage: ClusterStage) -> float:
    settle(stage)
    return statistics.median(stage.picluster("up", "--yes").took_s for _ in range(RUNS))


def measure_deployments(stage: ClusterStage, registry: Registry) -> int:
    """The two take turns, so that other load on the machine slows both. Their first builds do not count."""
    new(stage)
    put_cards_in(stage, *CLUSTER)
    folder = stage.desk / "shop"
    docker_folder = stage.pi(DOCKER).root / "srv/shop"
    run_up = partial(stage.picluster, "up", "--yes", most_s=PATIENCE_S)
    words = ("docker", "compose", "--project-directory=/srv/shop", "up", "--detach", "--build")
    run_compose = partial(run_beside_docker, stage.world, *words)
    docker_times = []
    own_times = []
    with serving(registry, stage.world.controller), serving(registry, stage.world.machine(DOCKER)):
        install_without_build(stage, folder)
        pulled_idle_s = time_idle_up(stage)
        write_project(folder, 0)
        run_up()
        built_idle_s = time_idle_up(stage)
        stage.pi(DOCKER).run("ip", "address", "add", f"{DOCKER_ADDRESS}/24", "dev", "eth0")
        shutil.copytree(folder, docker_folder)
        run_beside_docker(stage.world, "docker", "pull", PYTHON.image)  # BuildKit needs HEAD, which this registry lacks
        run_compose()
        with stage.world.controller.enter():
            stage.until(lambda: fetch_turn(DOCKER_ADDRESS), "the app answers under Docker", 300.0)
        for turn in range(1, RUNS + 1):
            settle(stage)
            docker_times.append(time_deployment(stage, docker_folder, DOCKER_ADDRESS, turn, run_compose))
            own_times.append(time_deployment(stage, folder, ADDRESS, turn, run_up))
    own, docker = (DeploymentTimes(*map(statistics.median, zip(*times, strict=True))) for times in (own_times, docker_times))
    print(f"visitors wait {own.wait_s:.2f} s, under Compose {docker.wait_s:.2f} s; aim {2 * docker.wait_s:.2f} s")
    print(f"the new line answers after {own.answer_s:.1f} s, under Compose after {docker.answer_s:.1f} s")
    print(f"the whole up, with its rehearsal and watch, takes {own.command_s:.1f} s; Compose takes {docker.command_s:.1f} s")
    idle_aim_s = pulled_idle_s + 0.3
    print(
        f"an up with nothing to do takes {built_idle_s:.2f} s, without build {pulled_idle_s:.2f} s; aim {idle_aim_s:.2f} s"
    )
    print(f"load average of this machine: {os.getloadavg()[0]:.1f}", flush=True)
    return MET if own.wait_s <= 2 * docker.wait_s and built_idle_s <= idle_aim_s else MISSED


def build_python_registry() -> Registry:
    return Registry(PYTHON, POSTGRES)
