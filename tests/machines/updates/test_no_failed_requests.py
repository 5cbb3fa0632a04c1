"""Visitors keep asking while an app restarts or is updated, and all get their answer."""

import http.client
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager

from picluster.inventory.editing import set_failover_timers
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

APP = "10.77.0.110"
INVENTORY = f"""
[apps.shop]
compose = "shop"
address = "{APP}"
nodes = ["pi1", "pi2"]
size = "200 MB"
services.web.watch_s = 2
services.db.watch_s = 2

[sites."shop.home"]
service = "shop/web"
port = 8080
"""
COMPOSE = """services:
  web: {build: web, restart: always, ports: ["8080:8080"], depends_on: [db]}
  db: {build: db, restart: always, volumes: ["./data:/data"]}
"""
DOCKERFILE = f"""FROM 127.0.0.1:{PORT}/plain:1
COPY . /www
RUN busybox chmod -R 755 /www
CMD ["sh", "/www/serve"]
"""
SERVE = """finish() {{ kill $server; while busybox pidof httpd >/dev/null; do sleep 0.1; done; exit 0; }}
trap finish TERM
sleep {start_s}
httpd -f -p 8080 -h /www & server=$!
wait
"""
"""At SIGTERM it stops listening, and finishes its requests."""
PAGE = """#!/bin/sh
test "$QUERY_STRING" != slow || sleep 2
text=$(wget -qO- http://db:8080/text) || {{ printf 'Status: 500 No database\\r\\n\\r\\n'; exit; }}
printf 'Content-Type: text/plain\\r\\n\\r\\n%s %s' {version} "$text"
"""
WAYS = {"address": (APP, 8080), "site": (WEB, 80)}
EVERY_S = 0.1
PATIENCE_S = 40.0


def write_web(stage, version):
    (stage.desk / "shop/web/cgi-bin/page").write_text(PAGE.format(version=version))


def install(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    for name, start_s in (("web", 1), ("db", 0)):
        (stage.desk / f"shop/{name}/cgi-bin").mkdir(parents=True)
        (stage.desk / f"shop/{name}/Dockerfile").write_text(DOCKERFILE)
        (stage.desk / f"shop/{name}/serve").write_text(SERVE.format(start_s=start_s))
    (stage.desk / "shop/db/text").write_text("stored")
    (stage.desk / "shop/compose.yml").write_text(COMPOSE)
    write_web(stage, "first")
    inventory = stage.desk / "home.toml"
    # With the usual lease, a stall of a busy machine would move the proxy's address.
    inventory.write_text(set_failover_timers(inventory.read_text(), "home.toml", {"lease_ms": 4_000}) + INVENTORY)
    stage.picluster("up", "--yes", "--no-rehearsal", most_s=400.0)
    stage.settled("shop-web")


def ask(stage, way, query=""):
    """Return the page, or what has gone wrong. The proxy repeats no POST that has reached the app."""
    with stage.world.controller.enter(), closing(http.client.HTTPConnection(*WAYS[way], timeout=PATIENCE_S)) as connection:
        try:
            connection.request("POST", f"/cgi-bin/page?{query}", headers={"Host": "shop.home"})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else f"status {response.status}"
        except (OSError, http.client.HTTPException) as error:
            return type(error).__name__


@contextmanager
def visiting(stage, title, failures, *, has_slow_requests=True):
    """Add to `failures` what visitors get instead of a page within the block."""
    visits = []
    is_over = threading.Event()

    def send_visitors(pool):
        while not is_over.wait(EVERY_S):
            query = "slow" if has_slow_requests and len(visits) % 10 == 0 else ""
            visits.extend((time.strftime("%X"), way, query, pool.submit(ask, stage, way, query)) for way in WAYS)

    with ThreadPoolExecutor(500) as pool:
        sender = pool.submit(send_visitors, pool)
        try:
            yield
        finally:
            is_over.set()
            sender.result()
    assert visits
    failed = [(*visit, page.result()) for *visit, page in visits if not page.result().endswith(" stored")]
    print(f"{title}: {len(failed)} of {len(visits)} requests failed", *failed, sep="\n", flush=True)
    if failed:
        failures[title] = len(failed)


def read_journal_of_last_restart(stage):
    journal = stage.pi("pi1").run("journalctl", "--boot", "_PID=1")
    return journal.rpartition("Stopping container-shop-web")[2].partition("Started container-shop-web")[0]


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_no_request_fails_in_a_restart_or_an_update(stage):
    failures = {}
    restarts = []
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        install(stage)
        stage.picluster("move", "shop", "--to", "pi1", most_s=120.0)
        for proxy_node, version in (("pi1", "second"), ("pi2", "third")):
            stage.picluster("move", "web", "--to", proxy_node, most_s=120.0)
            stage.until(lambda: all(ask(stage, way).endswith(" stored") for way in WAYS), "it answers", 60.0)
            with visiting(stage, f"restart, proxy on {proxy_node}", failures):
                stage.picluster("restart", "shop", most_s=120.0)
            write_web(stage, version)
            with visiting(stage, f"update, proxy on {proxy_node}", failures):
                stage.picluster("up", "--yes", most_s=200.0)
            assert ask(stage, "site") == f"{version} stored"
            restarts.append(read_journal_of_last_restart(stage))
        with visiting(stage, "restart of the database", failures, has_slow_requests=False):
            stage.picluster("restart", "shop/db", most_s=120.0)
        assert failures == {}
        assert not any("Reloading finished" in journal for journal in restarts), "the units were ready before the stop"
