"""An app changes its set of containers, and fails on every Pi. The server's image has its uploads in a VOLUME."""

import json
import re

from picluster.cli.command_line import list_subcommands
from picluster.core.conditions.reasons import Code
from picluster.core.console.options import Completion, list_declarations
from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import APP, begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.reports import find_reasons, read_invocation, read_services
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving

SERVER = """
  server:
    image: 127.0.0.1:{port}/{image}:1
    restart: always
    ports: ["8080:8080"]
    volumes: [{mounts}]
    depends_on: {{{database}: {{condition: service_healthy}}}}
    command:
      - sh
      - -c
      - wget -q -T 3 -O /dev/null {database}:5432/say && {first} && httpd -p 8080 -h /data && while [ ! -e /data/{stop} ]; do
        trap 'exit 0' TERM; sleep 1 & wait; done; exit 1
  {database}:
    image: 127.0.0.1:{port}/plain:1
    restart: always
    volumes: ["./tables:/log"]
    healthcheck: {{test: [CMD, wget, -q, -O, /dev/null, "127.0.0.1:5432/say"], interval: 5s}}
    command: [sh, -c, serve 5432; exec idle]
"""
JOBS = f"""  jobs:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
  greeter:
    image: 127.0.0.1:{PORT}/plain:1
    command: [say, hello]
"""
BY_HAND = f"""
[volumes.hours]
nodes = ["pi1"]
[services.hours]
image = "127.0.0.1:{PORT}/plain:1"
address = "web"
volumes = ["hours:/log"]
command = ["sh", "-c", "{{}}"]
ready = ["test", "-e", "/ok"]
start_s = 8
"""
BROKEN = "echo broken >/data/note && false"
OLD, NEW = {"album-server", "album-database", "album-jobs"}, {"album-server", "album-db"}


def compose(more="", **keys):
    usual = {"port": PORT, "image": "declares", "database": "database", "first": "true", "mounts": "", "stop": "ill"}
    return "services:" + SERVER.format(**usual | keys) + more


def start(stage):
    (owner, inventory, base), registry, layer = begin(stage), Images(), images.layer()
    for name in images.SETTINGS:
        registry.put(f"{name}:1", layer, images.configuration(name))
    registry.put("later:1", layer, images.configuration("declares") | {"Labels": {"version": "2"}})
    (file := stage.desk / "album/compose.yml").parent.mkdir()
    file.write_text(compose(JOBS))
    inventory.write_text(base + APP)
    return owner, file, registry


def runs_whole(owner, containers, note):
    """Every Pi, also the one without the volume, knows these parts and no others."""
    stage = owner.stage
    seen = stage.settled("album-server", nodes=PIS, most_s=120.0)
    assert {view.name for view in seen.services} - {"album-greeter"} == containers
    pi = stage.pi(owner.holder("album"))
    assert {*pi.run("podman", "ps", "--format={{.Names}}", "--filter=name=^album-").split()} == containers
    # A move kills the rehearsal on the successor at once, but Podman lists its containers until they are cleaned up.
    stage.until(lambda: {*pi.run("podman", "ps", "--format={{.Names}}").split()} == containers, "nothing else runs", 60.0)
    owner.until_served(album=note)


def inside(owner, line):
    owner.asks(f"services exec album/server -- sh -c '{line}'", 0)


def does_not_repeat_a_move_that_has_not_helped(stage, owner, file):
    first = owner.holder("album")
    [second] = {"pi1", "pi2"} - {first}
    stage.settled("album-server", nodes=PIS, most_s=120.0)
    inside(owner, "echo spring >/data/note; sleep 12; touch /data/ill")
    stage.until(lambda: find_reasons(stage, second, Code.MOVED_IN_VAIN), "it has moved in vain", 420.0)
    assert owner.holder("album") == second
    file.write_text(compose(JOBS, stop="other"))
    owner.asks("up --yes", 0)
    runs_whole(owner, OLD, "spring")
    assert owner.holder("album") == second
    assert read_services(stage, code=0)["album-server"]["takeover"]["successor"] == first
    inside(owner, "rm /data/ill")


def changes_all_containers_together(stage, owner, file):
    file.write_text(compose(image="later", first=BROKEN))
    holder = stage.pi(owner.holder("album"))
    first_start = read_invocation(holder, "album-server")
    owner.asks("up --yes", 1)
    assert read_invocation(holder, "album-server") == first_start, "the rehearsal has spared the app"
    runs_whole(owner, OLD, "spring")
    file.write_text(compose(image="later", first=BROKEN, database="db", mounts="./uploads:/data"))
    owner.asks("up --yes --no-rehearsal", 1)
    assert read_invocation(holder, "album-server") != first_start
    runs_whole(owner, OLD, "spring")

    file.write_text(compose(image="later", database="db", mounts="./uploads:/data"))
    assert "✓ album " in owner.asks("up --yes", 0)
    runs_whole(owner, NEW, "spring")
    assert stage.pi(owner.holder("album")).run("cat", "/srv/album/uploads/note") == "spring"
    plan = json.loads(owner.asks("up --dry-run --json", 0))["plan"]
    assert "container-" not in json.dumps(plan)
    inside(owner, "echo summer >/data/note")
    owner.asks(f"move album --to {'pi2' if owner.holder('album') == 'pi1' else 'pi1'}", 0)
    runs_whole(owner, NEW, "summer")
    assert "✓ album " in owner.asks("services rollback album --yes", 0)
    runs_whole(owner, OLD, "spring")
    stage.world.cut(owner.holder("album"))
    owner.until_served(album="spring")


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_all_containers_move_once_and_come_and_go_back_together(stage):
    owner, file, registry = start(stage)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        does_not_repeat_a_move_that_has_not_helped(stage, owner, file)
        changes_all_containers_together(stage, owner, file)


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_no_start_is_killed_while_it_writes_also_of_a_service_that_is_written_by_hand(stage):
    owner, file, registry = start(stage)
    load = "for table in 1 2 3 4 5 6 7 8 9; do echo >>/log/tables; sync; sleep 3; done; touch /ok; serve 5432; exec idle"
    file.write_text(compose().replace("serve 5432; exec idle", load))
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(f"[apps.album.services.database]\nstart_s = 8\n{BY_HAND.format(load)}")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        assert stage.pi(owner.holder("album")).run("sh", "-c", "wc -l </srv/album/tables/tables") == "9"
        assert stage.pi("pi1").run("sh", "-c", "wc -l </srv/hours/tables") == "9"


VERBS = {
    "services stop album": 0,
    "services start album": 0,
    "services restart album": 0,
    "services ps album": 0,
    "services logs album": 0,
    "services exec album -- sh -c :": 0,
    "services run album -- sh -c :": 0,
    "services rehearse album": 0,
    "services update album --dry-run": 0,
    "services kept album": 0,
    "services copy album --stopped --yes": 0,
    "services remove album --dry-run": 0,
    "logs album": 0,
    "backup album": 0,
    "backup album --list": 0,
    "restore album --yes": 0,
    "rehearse album": 0,
    "move album --to pi2": 0,
    "drill album --dry-run": 0,
    "services rollback album --dry-run": 2,
    "services accept album --dry-run": 2,
    "services export album --dry-run": 2,
    "services renew album --dry-run": 2,
    "services password album --yes": 2,
}
"""With their exit codes. The last ones have nothing to do for it, and have to say that."""
SHOW_PARTS = ("logs", "update", "remove")
ONLY_FOR_RECIPES = ("renew", "password")


def test_every_verb_that_takes_a_name_is_tried():
    assert {line.split()[1] for line in VERBS} >= {
        name
        for name, subcommand in list_subcommands("services").items()
        if any(
            declaration.completes is Completion.SERVICES
            for declaration in list_declarations(subcommand.load().options).values()
        )
    }


def is_taken_for_unknown(stage, line, said):
    """Tell whether the refusal begins like that of a name that no app has."""
    unknown = stage.picluster(*line.replace("album", "xyzzy").split(), code=2).text.replace("xyzzy", "album")
    return unknown.partition(". ")[0] == said.partition(". ")[0]


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_its_name_works_in_every_verb(stage):
    owner, file, registry = start(stage)
    (stage.desk / "home.toml").write_text((stage.desk / "home.toml").read_text() + '[backup]\nto = "pi3"\n')
    file.write_text(compose(JOBS, mounts="./note.db:/data/note"))
    file.with_name("note.db").write_text("spring")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        owner.until_served(album="spring")
        file.with_name("note.db").write_text("summer" + " " * 9_000_000)
        wrong = {}
        for line, code in VERBS.items():
            if line.startswith(("move", "drill", "backup")):
                stage.settled("album-server", nodes=PIS, most_s=120.0)
            said = stage.picluster(*line.split(), code=None, most_s=300.0)
            names_parts = re.search("[✓!✗] album-", said.text) and not any(verb in line for verb in SHOW_PARTS)
            is_unknown = code and line.split()[1] not in ONLY_FOR_RECIPES and is_taken_for_unknown(stage, line, said.text)
            if said.code != code or names_parts or is_unknown:
                wrong[line] = (said.code, said.text)
        assert not wrong, "\n".join(f"$ {line}: {code}\n{text}" for line, (code, text) in wrong.items())
        owner.until_served(album="summer")
