"""An app gets new images while its real PostgreSQL keeps running, under load. Its data goes back as if it had stopped."""

import re
import time
import urllib.request
from contextlib import suppress

import pytest

from tests.docker_judge import images as plain
from tests.household import images
from tests.machines.apps.test_databases import add_with_room
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import read_invocation
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo.images import POSTGRES

COMPOSE = f"""services:
  web:
    image: 127.0.0.1:{PORT}/web:1
    ports: ["8080:8080"]
    volumes: ["./uploads:/log"]
    command:
      - sh
      - -c
      - echo $$VERSION >/tmp/version; httpd -p 8080 -h /tmp; trap 'exit 0' TERM;
        while [ ! -e /log/crash ]; do sleep 1 & wait; done; exit 1
    depends_on: {{db: {{condition: service_healthy}}}}
  side:
    image: 127.0.0.1:{PORT}/plain:1
    network_mode: "service:web"
  jobs:
    image: 127.0.0.1:{PORT}/plain:1
  db:
    image: 127.0.0.1:{PORT}/postgres:17
    environment: {{POSTGRES_PASSWORD: open-sesame}}
    volumes: ["./db:/var/lib/postgresql/data"]
    healthcheck: {{test: "pg_isready --host=127.0.0.1"}}
"""
CONTAINERS = {"shop-web", "shop-side", "shop-jobs", "shop-db"}
CLIENT = ("podman", "exec", "--env=PGUSER=postgres", "shop-db")
IS_BALANCED = "select sum(abalance) = (select sum(delta) from pgbench_history) from pgbench_accounts"
KEEP_S = 4


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            images.built(POSTGRES)


class Shop:
    def __init__(self, stage, owner):
        self.stage = stage
        self.owner = owner
        self.file = stage.desk / "shop/compose.yml"

    @property
    def pi(self):
        return self.stage.pi(self.owner.holder("shop"))

    def ask(self, query):
        return self.pi.run(*CLIENT, "psql", "-At", "-c", query)

    def write(self, note):
        self.ask(f"insert into notes values ('{note}')")  # noqa: S608  the test's own words

    def set_version(self, version):
        self.file.write_text(re.sub(r"web:\d", f"web:{version}", self.file.read_text()))

    def await_version(self, version):
        def answers():
            with self.stage.world.controller.enter(), suppress(OSError):
                opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                with opener.open("http://10.77.0.61:8080/version", timeout=1) as answer:
                    return answer.read() == f"{version}\n".encode()
            return False

        self.stage.until(answers, f"version {version} answers", 300.0)

    def check(self, version, notes):
        self.await_version(version)
        assert (self.ask("select note from notes").split(), self.ask(IS_BALANCED)) == (notes, "t")

    def begin_load(self):
        self.pi.run("systemd-run", *CLIENT, "pgbench", "--no-vacuum", "--rate=20", "--time=600")

    def run(self, line, answers=()):
        """Return what picluster says, and the containers that it has really restarted."""
        pi = self.pi
        before = {name: read_invocation(pi, name) for name in CONTAINERS}
        said = self.owner.asks(line, 0, answers)
        return " ".join(said.split()), {name for name in CONTAINERS if read_invocation(pi, name) != before[name]}

    def deploy(self):
        said, restarted = self.run("up --yes")
        [announced] = re.findall(r"((?:shop-\w+(?:,| and)? )+)are unavailable while they restart", said)
        assert set(re.findall(r"shop-\w+", announced)) == restarted
        assert re.search(r"shop is (live )?at \S+:8080", said)
        return restarted


def undoes_a_crash(shop):
    shop.write("confirmed")
    shop.set_version(3)
    with shop.stage.begun("up", "--yes", "--no-rehearsal") as process:
        shop.await_version(3)
        shop.write("migrated")
        shop.pi.run("touch", "/srv/shop/uploads/crash")
        assert shop.stage.ended(process, 300.0) == 1
    shop.check(2, ["first", "confirmed"])


def survives_a_power_cut(shop):
    stage = shop.stage
    stage.settled("shop-web", nodes=PIS, most_s=120.0)
    shop.begin_load()
    shop.set_version(4)
    holder = shop.owner.holder("shop")
    with stage.begun("up", "--yes", "--no-rehearsal"):
        shop.await_version(4)
        shop.write("migrated")
        time.sleep(2 * KEEP_S)
        stage.world.cut(holder)
    shop.check(2, ["first", "confirmed"])
    stage.world.plug(holder)
    stage.settled("shop-web", nodes=PIS, most_s=180.0)


def rolls_back_either_way(shop):
    assert shop.deploy() == CONTAINERS - {"shop-db"}
    shop.write("later")
    assert shop.run("rollback shop", [(r"\[y/k/N\]", "k")])[1] == CONTAINERS - {"shop-db"}
    shop.check(2, ["first", "confirmed", "later"])
    shop.write("last")
    assert shop.run("rollback shop", [(r"\[y/k/N\]", "y")])[1] == CONTAINERS
    shop.check(4, ["first", "confirmed", "later"])


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_the_plan_is_true_and_the_data_of_a_running_database_goes_back(stage):
    owner, registry = add_with_room(stage, (POSTGRES,), shop=COMPOSE)
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write("[apps.shop.services.web]\nwatch_s = 25\n")
    layer = plain.layer()
    for version in range(1, 5):
        registry.put(f"web:{version}", layer, {"Env": ["PATH=/bin", f"VERSION={version}"]})
    shop = Shop(stage, owner)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        shop.ask("create table notes as select 'first' as note")
        shop.pi.run(*CLIENT, "pgbench", "--initialize")
        shop.begin_load()
        shop.set_version(2)
        assert shop.deploy() == CONTAINERS - {"shop-db"}
        shop.file.write_text(shop.file.read_text().replace("  web:\n", "  web:\n    environment: [COLOUR=red]\n"))
        assert shop.deploy() == {"shop-web", "shop-side"}
        undoes_a_crash(shop)
        survives_a_power_cut(shop)
        rolls_back_either_way(shop)
