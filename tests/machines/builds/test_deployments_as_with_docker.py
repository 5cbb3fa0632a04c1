"""After each `up`, visitors get what Docker gives them, or `up` has failed and they get what they got before.

pi1 has Debian 12, and pi2 has Debian 13. `PICLUSTER_SEED` repeats a run.
"""

import os
import random
import shutil
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from picluster.lab.booted.hardware import Hardware
from tests.docker_judge.built_images import make_layer
from tests.docker_judge.deployments import APPS, PORTS, Version, make_history
from tests.docker_judge.docker import DOCKER, docker_machine
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused
from tests.services.builds.local_node import make_root_system

SEED = int(os.environ.get("PICLUSTER_SEED") or random.SystemRandom().randrange(1_000_000))
BASE = f"127.0.0.1:{PORT}/home/base:1"
SETTINGS = {"Env": ["PATH=/bin"]}
ADDRESSES = {"copied": ("10.77.0.61", "10.77.0.62"), "mounted": ("10.77.0.63", "10.77.0.64")}
APP = '[apps.{0}]\ncompose = "{0}"\naddress = "{1}"\nnodes = ["pi1", "pi2"]\nsize = "200 MB"\n'
VISIT = "{busybox} timeout 5 {busybox} wget -qO- 'http://{address}:{port}/?{note}' 2>/dev/null || true"


@pytest.fixture(autouse=True)
def _docker():
    if not refused(memory=False):
        make_root_system(DOCKER)


def record_docker(versions):
    """Return what each app shows after each version that works. Each visitor leaves a note."""
    pages = {}
    with docker_machine() as docker:
        docker.load(BASE, SETTINGS, make_layer())
        shutil.copy(shutil.which("busybox"), docker.home)
        for app in APPS:
            for number, version in enumerate(versions):
                if version.failure:
                    continue
                version.write(docker.home / app, BASE)
                docker.compose(app, "up --build --detach")
                line = VISIT.format(busybox="/home/busybox", address="127.0.0.1", port=PORTS[version.port], note=number)
                docker.until(lambda line=line: docker.run(line), lambda: "an answer")
                pages[app, number] = docker.run(line)
            docker.compose(app, "down")
    return pages


def visit(stage, address, port, note=""):
    with stage.world.controller.enter():
        line = VISIT.format(busybox="busybox", address=address, port=port, note=note)
        return subprocess.check_output(["sh", "-c", line], text=True).strip()


def list_wrong_pages(stage, version, number, pages):
    """`number` is that of the version that has to run."""
    for app, addresses in ADDRESSES.items():
        place = (addresses[version.address], PORTS[version.port])
        with suppress(AssertionError):  # the comparison says more
            stage.until(lambda place=place: visit(stage, *place), "an answer")
        if (page := visit(stage, *place, number)) != pages[app, number]:
            yield f"{app} shows {page!r}, but with Docker {pages[app, number]!r}"
        for other in ((addresses[1 - version.address], place[1]), (place[0], PORTS[1 - version.port])):
            if visit(stage, *other):
                yield f"{app} also answers at {other}"


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, hardware=Hardware(debian=13, releases={"pi1": 12}), most_s=1_800.0)
def test_visitors_get_what_was_deployed_or_the_version_before(stage):
    versions = [Version(), *make_history(random.Random(SEED))]
    print(f"PICLUSTER_SEED={SEED}", *versions, sep="\n", flush=True)
    _, inventory, base = begin(stage)
    registry = Images()
    registry.put("base:1", make_layer(), SETTINGS)
    running = 0
    with ThreadPoolExecutor(1) as pool, serving(registry, stage.world.controller), logs_after_a_failure(stage):
        pages = pool.submit(record_docker, versions)
        for number, version in enumerate(versions):
            for app in APPS:
                version.write(stage.desk / app, BASE)
            inventory.write_text(base + "".join(APP.format(app, ADDRESSES[app][version.address]) for app in APPS))
            said = stage.picluster("up", "--yes", code=None, most_s=600.0)
            print(said.screen, flush=True)
            running = running if version.failure else number
            problems = list(list_wrong_pages(stage, versions[running], running, pages.result()))
            if bool(said.code) != bool(version.failure):
                problems.append(f"up has ended with {said.code}")
            assert not problems, "\n".join((f"PICLUSTER_SEED={SEED}, {version}", *problems))
