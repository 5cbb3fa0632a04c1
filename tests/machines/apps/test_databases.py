"""Real databases get their next major version, and go to a Pi with larger memory pages.

A library simulates the 16 KiB pages.
"""

import os
import re
import shlex
import subprocess
import sys
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.docker_judge import images as plain
from tests.household import images
from tests.machines.apps.test_rehearsed_takeovers import add
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import read_json, read_takeovers
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo.images import MARIADB, POSTGRES

POSTGRES_15 = replace(
    POSTGRES,
    name="postgres-15",
    version="15",
    packages=("postgresql-15", "util-linux"),
    settings={
        **POSTGRES.settings,
        "Env": ["PATH=/usr/lib/postgresql/15/bin:/usr/bin:/usr/sbin:/bin"],
        "Entrypoint": [word.replace("/17/", "/15/") for word in POSTGRES.settings["Entrypoint"]],
    },
)
PAPERS = f"""services:
  web:
    image: 127.0.0.1:{PORT}/plain:1
    ports: ["8080:8080"]
    volumes: ["./uploads:/log"]
    command: [sh, -c, 'serve 8080; exec idle']
    depends_on: [db]
  db:
    image: 127.0.0.1:{PORT}/postgres:15
    environment: {{POSTGRES_USER: papers, POSTGRES_PASSWORD: open-sesame}}
    volumes: ["./db15:/var/lib/postgresql/data"]
    healthcheck: {{test: "pg_isready --host=127.0.0.1"}}
"""
SHOP = f"""services:
  shop:
    image: {MARIADB.image}
    restart: always
    ports: ["3306:3306"]
    environment: {{MYSQL_DATABASE: shop, MYSQL_USER: shop, MYSQL_PASSWORD: open-sesame, LD_PRELOAD: /processor/pages.so}}
    volumes: ["./db:/var/lib/mysql", "/usr/lib/processor:/processor:ro"]
"""
PAGE_SIZE = os.sysconf_names["SC_PAGE_SIZE"]
MANUAL = Path(__file__).parents[3] / "docs/guides/updates.md"


@pytest.fixture(autouse=True)
def _images():
    if not refused(memory=False):
        with outside():
            images.built(POSTGRES)
            images.built(MARIADB)
            with patch.object(images, "RELEASE", "bookworm"):
                images.built(POSTGRES_15)


def add_with_room(stage, programs, **apps):
    owner, _ = add(stage, **apps)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text().replace('size = "150 MB"\n', ""))
    registry = images.Registry(*programs)
    registry.put("plain:1", plain.layer(), plain.configuration("plain"))
    return owner, registry


def read_steps():
    """Return the commands of the manual's section."""
    section = MANUAL.read_text().partition("## Take a database to its next major version")[2].partition("\n## ")[0]
    return [line.strip() for line in re.findall(r"(?m)^ +picluster .*", section)]


def type_line(stage, line):
    """A redirection needs a shell."""
    with stage.world.controller.enter():
        program = shlex.join([sys.executable, "-m", "picluster.cli.main"])
        done = subprocess.run(
            ["sh", "-c", line.replace("picluster", program, 1)],
            cwd=stage.desk,
            env=stage.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=400,
            check=False,
        )
    print(f"$ {line}\n{done.stdout}{done.stderr}", flush=True)
    assert done.returncode == 0
    return done.stdout


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_the_manual_takes_postgresql_to_its_next_major_version_and_back(stage):
    owner, registry = add_with_room(stage, (POSTGRES, POSTGRES_15), papers=PAPERS)
    compose = stage.desk / "papers/compose.yml"
    inventory = stage.desk / "home.toml"
    before = inventory.read_text()

    def ask(query):
        return type_line(stage, f"picluster exec papers/db psql -U papers -At -c {shlex.quote(query)}").strip()

    stop, dump, update, load, start = read_steps()
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        ask("create table letters as select generate_series(1, 1000) as number")
        owner.asks("exec papers/web sh -c 'echo kept >/log/scan'", 0)
        type_line(stage, stop)
        type_line(stage, dump)
        compose.write_text(PAPERS.replace("postgres:15", "postgres:17").replace("db15", "db17"))
        [refusal] = read_json(stage, "up", "--yes", code=2)["plan"]["refusals"]
        assert (refusal["code"], '{ "db17" = "" }' in refusal["way"]) == ("folder-changed", True)
        inventory.write_text(f'{before}folders = {{ db17 = "" }}\n')
        assert re.search("papers-db .*/db15", type_line(stage, f"{update} --yes")), "it names the folder that stays"
        type_line(stage, load)
        type_line(stage, start)
        assert ask("select count(*), current_setting('server_version_num')::int / 10000 from letters") == "1000|17"
        assert "kept" in owner.asks("exec papers/web cat /log/scan", 0)

        compose.write_text(PAPERS)
        inventory.write_text(before)
        assert "--allow-older-image" in owner.asks("up --yes", 2)
        owner.asks("up --yes --allow-older-image", 0)
        assert ask("select count(*), current_setting('server_version_num')::int / 10000 from letters") == "1000|15"


@pytest.mark.needs("gcc")
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_mariadb_goes_from_pages_of_4_kib_to_16(stage):
    """A library stands in for the kernel of a Pi 5."""
    owner, registry = add_with_room(stage, (MARIADB,), shop=SHOP)
    for name, size in (("pi1", 4_096), ("pi2", 16_384)):
        stage.world.wait_for_ssh(name)
        stage.pi(name).run("mkdir", "/usr/lib/processor")
        library = stage.pi(name).host_path_of("/usr/lib/processor/pages.so")
        source = f"long __sysconf(int); long sysconf(int name) {{ return name == {PAGE_SIZE} ? {size} : __sysconf(name); }}"
        subprocess.run(["gcc", "-shared", "-nostdlib", "-xc", "-o", library, "-"], input=source, text=True, check=True)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        takeover = read_takeovers(stage)["shop"]
        assert (takeover["successor"], takeover["proof"]) == ("pi2", "tried")
        owner.asks("exec shop -- mariadb shop -e 'create table orders select * from seq_1_to_1000'", 0)
        assert "24576" in owner.asks("exec shop -- busybox stat -c %s /var/lib/mysql/tc.log", 0)
        time.sleep(8)  # twice its keep
        stage.world.cut("pi1")
        stage.until(lambda: "1000" in owner.asks("exec shop -- mariadb shop -e 'select count(*) from orders'"), "rows", 90.0)
        assert "16384" in owner.asks("exec shop -- mariadb -e \"show status like 'Tc_log_page_size'\"", 0)
