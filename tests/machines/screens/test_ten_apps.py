"""With ten apps that are well, each daily command fits one screen. With a Pi off, the last screen says what to do."""

import pytest

from tests.docker_home.docker_pi import OLD_PI
from tests.docker_home.files import SERVE
from tests.docker_judge import images
from tests.machines.addresses.router import serving_dhcp
from tests.machines.addresses.test_unchanged_devices import CADDY_HOME, RESERVED, WorldWithDhcp, live_with_docker
from tests.machines.cards.house import pack_program
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.reports import fetch_json
from tests.machines.moves.test_one_pi_becomes_three import _parts  # noqa: F401  a fixture
from tests.machines.screens.owner import Owner
from tests.machines.support.fresh import fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.plans import list_planned_changes

pytestmark = [pytest.mark.rare, pytest.mark.needs("mosquitto", "mosquitto_pub", "prometheus", "strip", "dnsmasq", "nft")]

APPS = ("bookmarks", "calendar", "documents", "feeds", "music", "passwords", "photos", "recipes", "smart-home", "wiki")
COMPOSE = """services:
  web:
    image: {registry}/{app}:1.0
    restart: unless-stopped
    ports: ["8080:8080"]
    environment: {{GREETING: hello}}
    volumes: ["./files:/files"]
    depends_on: [db]
    command: [sh, -c, "date >>/files/index.html; httpd -p 8080 -h /files; exec idle"]
  db:
    image: {registry}/store:1.0
    restart: unless-stopped
    volumes: ["db:/files"]
volumes:
  db:
"""
UNDER_DOCKER = """services:
  web:
    image: pages:home
    restart: unless-stopped
    command: [sh, -c, "{command}"]
    ports: ["{port}:80"]
    volumes: ["./www:/www"]
"""


def publish(registry, image, version):
    registry.put(f"{image}:{version}", pack_program(version), images.configuration("plain"))


def plug_in(stage, name):
    stage.world.plug(name)
    stage.world.wait_for_ssh(name)


def set_up_the_stack(owner):
    stage = owner.stage
    new(stage, "--subnet", "10.77.0.0/24")
    put_cards_in(stage, *stage.names)
    stage.pi("pi3").run("sync")
    stage.world.cut("pi3")
    owner.chapter = "fresh-stack-with-a-pi-off"
    owner.types("up", code=1, shows=["✗ pi3", "picluster up"])
    plug_in(stage, "pi3")
    owner.chapter = "fresh-stack"
    owner.sees_all_of("up", shows=["picluster watch"])


def add_the_apps(owner, registry):
    stage = owner.stage
    owner.chapter = "ten-apps"
    publish(registry, "store", "1.0")
    for app in APPS:
        publish(registry, app, "1.0")
        (stage.desk / "stacks" / app).mkdir(parents=True)
        (stage.desk / "stacks" / app / "compose.yml").write_text(COMPOSE.format(registry=f"127.0.0.1:{PORT}", app=app))
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write('\n[backup]\nto = "pi3"\n')
    ticks = [f"✓ {app}" for app in APPS]
    owner.sees_all_of("services add stacks", shows=[*ticks, "picluster up"])
    owner.sees_all_of("up", shows=ticks)
    stage.settled(*(f"{app}-web" for app in APPS), most_s=300.0)
    owner.sees_all_of("backup", shows=ticks)
    assert "backup-missing" not in {condition["kind"] for condition in fetch_json(stage, "status")["conditions"]}
    owner.sees_all_of("ps", shows=ticks)
    owner.sees_all_of("ps photos", shows=[fetch_json(stage, "ps", "photos")[0]["takeover"]["successor"]])
    owner.sees_all_of("status", shows=[*APPS, *stage.names])
    owner.sees_all_of("doctor", code=None)
    assert list_planned_changes(stage) == []
    owner.sees_all_of("up")


def change_an_app(owner, registry):
    owner.chapter = "edit"
    compose = owner.stage.desk / "stacks/wiki/compose.yml"
    compose.write_text(compose.read_text().replace("hello", "welcome"))
    owner.sees_all_of("up", shows=["✓ wiki"])
    owner.chapter = "update"
    publish(registry, "photos", "1.1")
    owner.sees_all_of("update", shows=["1.1", "picluster up"])
    owner.sees_all_of("up", shows=["✓ photos", "1.0 → 1.1"])
    owner.chapter = "restore"
    owner.sees_all_of("restore feeds", shows=["✓ feeds"])


def live_without_a_pi(owner, registry):
    stage = owner.stage
    cluster = stage.settled(*(f"{app}-web" for app in APPS), most_s=300.0)
    moved = sorted({view.app for view in cluster.services if view.runs_on == ("pi1",)} - {"photos"})
    stage.world.cut("pi1")
    stage.until(lambda: stage.picluster("status", code=None).code == 1, "the others miss pi1", 60.0)
    stage.until(lambda: stage.picluster("ps", code=None).code == 0, "all apps run again", 180.0)
    owner.chapter = "pulled-cable"
    for verb in ("ps", "status", "doctor"):
        assert "--balance" not in " ".join(owner.types(verb, code=None, shows=["pi1", "power"]))
    owner.types("up", code=1, shows=["✗ pi1", "power"])
    owner.chapter = "restore-with-a-pi-off"
    owner.types(f"restore {moved[0]}", shows=[f"✓ {moved[0]}"])
    owner.chapter = "update-with-a-pi-off"
    publish(registry, moved[0], "1.1")
    owner.types("update")
    owner.types("up", code=1, shows=[f"✓ {moved[0]}", "✗ pi1", "picluster up"])
    plug_in(stage, "pi1")
    owner.chapter = "the-pi-is-back"
    owner.sees_all_of("up")


@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_from_a_fresh_stack_to_a_pulled_cable(stage):
    owner = Owner(stage)
    registry = Images()
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        set_up_the_stack(owner)
        add_the_apps(owner, registry)
        change_an_app(owner, registry)
        live_without_a_pi(owner, registry)
    assert not owner.misses, "\n".join(owner.misses)


@fresh(3, powered=False, world_type=WorldWithDhcp, most_s=1_800.0)
def test_a_move_from_docker(stage):
    owner = Owner(stage)
    files = dict(CADDY_HOME)
    for port, app in enumerate(APPS[:6], 8_001):
        files[f"{app}/compose.yml"] = UNDER_DOCKER.format(command=SERVE, port=port)
        files[f"{app}/www/index.html"] = app
    ticks = [f"✓ {app}" for app in (*APPS[:6], "caddy", "dns", "mqtt", "notes")]
    with logs_after_a_failure(stage), serving_dhcp(stage.world, RESERVED, RESERVED[OLD_PI]):
        live_with_docker(stage, files)
        owner.chapter = "move"
        owner.types(f"services add --from {OLD_PI}", shows=["picluster up"])
        stage.pi("pi3").run("sync")
        stage.world.cut("pi3")
        owner.chapter = "move-with-a-pi-off"
        owner.types("up", code=1, shows=["✗ pi3", "picluster up"])
        plug_in(stage, "pi3")
        owner.chapter = "move"
        owner.types("up", shows=[*ticks, "router"])
        owner.sees_all_of("ps", shows=ticks)
    assert not owner.misses, "\n".join(owner.misses)
