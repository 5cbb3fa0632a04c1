"""The reverse proxy beside a container of Docker that has its ports on one Pi, and after that has gone."""

import json
import re
from contextlib import suppress

import pytest

from picluster.core.conditions.reasons import Code
from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_home.docker_pi import OLD_PI, WITH_DOCKER, WorldWithDocker
from tests.docker_home.files import OLD_ADDRESS
from tests.docker_judge import images
from tests.machines.apps.test_rehearsed_takeovers import add
from tests.machines.cluster.test_drill import finished
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.reports import fetch_json, list_problems
from tests.machines.support.fresh import WEB, fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.stage import refused
from tests.no_reboot import expect_apart
from tests.own_network import outside
from tests.sites.reverse_proxy import visit

pytestmark = pytest.mark.rare

SERVE = "echo {} >/tmp/index.html; httpd -p 8080 -h /tmp; exec idle"
COMPOSE = f"""services:
  web:
    image: 127.0.0.1:{PORT}/plain:1
    volumes: ["./data:/data"]
    command: [sh, -c, '{SERVE.format("wiki")}']
"""
CONFLICT = r"old-proxy\D+80\D+443"


@pytest.fixture(autouse=True)
def _systems():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print)
            ensure_root_system(print, WITH_DOCKER)


@fresh(3, powered=False, world_type=WorldWithDocker, most_s=900.0)
def test_the_reverse_proxy_leaves_a_pi_out_until_its_ports_are_free(stage):
    def type_command(line, code=0):
        return " ".join(owner.asks(line, code).split())

    def add_site(name):
        with (stage.desk / "home.toml").open("a") as inventory:
            inventory.write(f'[sites."{name}"]\nservice = "wiki"\nport = 8080\n')

    def await_page(address, name, page):
        def is_served():
            with stage.world.controller.enter(), suppress(OSError):
                return visit(80, name, source="", at=address) == f"{page}\n"

        stage.until(is_served, f"{page} answers for {name} at {address}", 90.0)

    owner, registry = add(stage, wiki=COMPOSE)
    stage.pi(OLD_PI).host_path_of("/root/plain.tar").write_bytes(images.layer())
    start = f"docker run -d --name=old-proxy --restart=always -p 80:8080 -p 443:8080 plain sh -c '{SERVE.format('proxy')}'"
    stage.pi(OLD_PI).run("sh", "-c", f"docker import /root/plain.tar plain && {start}")
    add_site("wiki.home")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        assert re.search(CONFLICT, type_command("up --yes --no-rehearsal"))
        await_page(WEB, "wiki.home", "wiki")
        code, said = finished(stage, "reboot", OLD_PI, "--yes")
        assert code == 0, said
        await_page(OLD_ADDRESS, "wiki.home", "proxy")
        [door] = (view for view in stage.settled(most_s=120.0).services if view.address == "web" and not view.app)
        assert door.report_of(OLD_PI).find_reason(Code.PORTS_LEFT)
        type_command(f"move web --to {OLD_PI}", 2)
        add_site("second.home")
        assert re.search(CONFLICT, type_command("up --yes"))
        await_page(WEB, "second.home", "wiki")
        assert "✗" not in type_command("ps", None)
        [problem] = list_problems(fetch_json(stage, "doctor"), "site ports")
        assert re.search(CONFLICT, problem["seen"])
        stage.pi(OLD_PI).run("sh", "-c", re.search(r"docker .* old-proxy", problem["mend"])[0])
        add_site("third.home")
        type_command("up --yes")
        for name in stage.names:
            await_page(str(stage.world.address(name)), "third.home", "wiki")
            expect_apart(stage.pi(name))
        stage.settled("wiki-web", most_s=120.0)
        _, said = finished(stage, "drill", "wiki", "--yes", "--force")
        print(said)
        drill = json.loads((stage.desk / "home.secrets/history.jsonl").read_text().splitlines()[-1])
        assert drill["service"]["away_ms"] is not None, said
