"""Each release sets a cluster up and stores what it can. After the upgrade all of that is there, and still of use."""

import re
import urllib.request
from contextlib import contextmanager

from picluster import __version__
from tests.docker_judge import images as probe_images
from tests.machines.support.fresh import WEB, fresh, holder, holding, new, put_cards_in
from tests.machines.support.image_server import ENDS, PORT, Images, serving
from tests.machines.support.plans import list_planned_changes
from tests.support.releases import RELEASES, unpack_release

COMMAND_S, ANSWER_S = 500.0, 120.0
RELEASES_WITHOUT_WRITERS = ("0.3.0", "0.4.0")
"""Their backups do not say which version of an app wrote the data."""
DOOR = "10.77.0.101"
IMAGE = f"127.0.0.1:{PORT}/notes:1"
COPIED = 'nodes = ["pi1", "pi2"]\nkeep = "10 s"'
BACKUP = '[backup]\nto = "pi3"\n'
CONTAINER = f"""
[volumes.notes]
{COPIED}
size_mb = 150

[services.notes]
image = "{IMAGE}"
address = "web"
ports = ["8080"]
volumes = ["notes:/data"]
check = {{ http = "http://localhost:8080/text" }}
"""
SITE = f"""
[addresses.door]
address = "{DOOR}"

[sites."notes.home"]
service = "notes"
port = 8080
"""
APP = f"""
[apps.notes]
compose = "compose.yml"
address = "web"
{COPIED}
size = "300 MB"

[apps.notes.services.front]
watch_s = 2

[apps.notes.services.back]
watch_s = 2
"""
COMPOSE = f"""\
services:
  front: {{image: "{IMAGE}", ports: ["8080:8080"], volumes: ["./files:/data"], depends_on: [back], user: "0"}}
  back: {{image: "{IMAGE}", ports: ["8081:8080"], volumes: ["tables:/data"]}}
volumes:
  tables:
"""


def publish(images, version):
    """At its first start on some data, a version appends its number to the text that it serves."""
    migrate = f"/bin/busybox grep -qs {version} /data/text || echo -n {version} >>/data/text; /bin/busybox sync /data/text"
    images.add("1", "the same layer", f"{migrate}; {ENDS.format('/bin/busybox httpd -f -p 8080 -h /data')}")


def page(stage, place):
    request = urllib.request.Request(f"http://{place}/text", headers={"Host": "notes.home"})
    try:
        with stage.world.controller.enter(), urllib.request.urlopen(request, timeout=5) as answer:  # noqa: S310
            return answer.read().decode()
    except OSError:
        return None


def until_served(stage, text, places):
    stage.until(lambda: all(page(stage, place) == text for place in places), f"{places} serve {text!r}", ANSWER_S)


def run(stage, *words):
    return stage.picluster(*words, most_s=COMMAND_S).text


def on_holder(stage, line):
    stage.pi(holding(stage)).run("sh", "-ec", f"{line}; sync --file-system /srv/notes")


@contextmanager
def released(stage, version, settings="", *, settles=True, upgrades=True):
    """The release sets the cluster up, and is the controller's program within the block. Then the cluster is upgraded."""
    program, today = stage.world.directory / version, stage.environment
    program.mkdir()
    unpack_release(RELEASES[version], program, whole=True)
    stage.environment = {**today, "PYTHONPATH": str(program)}
    new(stage)
    put_cards_in(stage, *stage.names)
    with (stage.desk / "home.toml").open("a") as inventory:
        inventory.write(settings)
    run(stage, "up", "--yes")
    assert {stage.pi(name).run("picluster", "--version").split()[-1] for name in stage.names} == {version}
    yield
    stage.environment = today
    if upgrades:
        run(stage, "upgrade", "--yes")
    run(stage, "up", "--yes")
    if settles:
        assert {node.version for node in stage.settled().nodes} == {__version__}


@contextmanager
def without_holder(stage, *services):
    stage.settled(*services)
    dead = holding(stage)
    stage.world.cut(dead)
    stage.until(lambda: holder(stage) not in ("", dead), "another Pi answers", ANSWER_S)
    yield
    stage.world.boot_all()
    stage.settled(*services)


def upgrade_after_an_update(stage, version, settings, service, places):
    """The release's update is taken back with its data, the holder dies, and the release's backup is restored."""
    images = Images()
    publish(images, 1)
    with serving(images, stage.world.controller):
        with released(stage, version, settings + BACKUP):
            until_served(stage, "1", places)
            # An image cannot write this again, so it shows that the data is the same.
            on_holder(stage, "for file in $(find /srv/notes/ -name text); do echo -n kept >>$file; done")
            stage.until(lambda: "takes over" in stage.picluster("services", code=None).text, "a successor", ANSWER_S)
            publish(images, 2)
            run(stage, "services", "update")
            run(stage, "up", "--yes")
            run(stage, "backup")
        until_served(stage, "1kept2", places)
        run(stage, "services", "rollback", "notes", "--yes")
        until_served(stage, "1kept", places)
        with without_holder(stage, service):
            until_served(stage, "1kept", places)
        if version in RELEASES_WITHOUT_WRITERS:
            run(stage, "restore", "notes", "--yes")
        else:
            restore_after_a_refusal(stage, places)
        until_served(stage, "1kept2", places)


def restore_after_a_refusal(stage, places):
    """The version that was taken back wrote the backup. The refusal changes nothing, and its advice is followed."""
    refusal = stage.picluster("restore", "notes", "--yes", code=2, most_s=COMMAND_S).screen
    until_served(stage, "1kept", places)
    [advice] = re.findall(r"picluster (restore \S+ --id \w+ --any-version)", refusal)
    run(stage, *advice.split(), "--yes")


@fresh(3, powered=False, most_s=600.0)
def test_nodes_and_secrets_of_0_1_0(stage):
    with released(stage, "0.1.0"):
        holding(stage)
    with without_holder(stage):
        assert stage.picluster("status", code=None).code == 1
    assert list_planned_changes(stage) == []


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_volume_a_site_and_a_backup_of_0_2_0(stage):
    images, places = Images(), (f"{WEB}:8080", DOOR)
    publish(images, 1)
    with serving(images, stage.world.controller), released(stage, "0.2.0", CONTAINER + SITE + BACKUP):
        until_served(stage, "1", places)
        on_holder(stage, "echo -n saved >>/srv/notes/text")
        run(stage, "backup")
        on_holder(stage, "echo -n later >>/srv/notes/text")
    until_served(stage, "1savedlater", places)
    with without_holder(stage, "notes"):
        until_served(stage, "1savedlater", places)
    run(stage, "restore", "notes", "--yes")
    until_served(stage, "1saved", places)


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_container_of_0_3_0(stage):
    upgrade_after_an_update(stage, "0.3.0", f"{CONTAINER}watch_s = 2\n", "notes", [f"{WEB}:8080"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_4_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.4.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_5_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.5.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_6_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.6.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_7_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.7.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_8_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.8.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_an_updated_app_of_0_9_0(stage):
    (stage.desk / "compose.yml").write_text(COMPOSE)
    upgrade_after_an_update(stage, "0.9.0", APP, "notes-front", [f"{WEB}:8080", f"{WEB}:8081"])


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_what_an_app_of_0_4_0_has_in_a_volume_of_its_image_goes_into_its_copied_volume(stage):
    """Each Pi has its own folder for it, and the upgrade moves the address."""
    images, settings = (
        Images(),
        probe_images.configuration("declares") | {"Cmd": ["sh", "-c", "httpd -p 8080 -h /data; idle"]},
    )
    images.put("1", probe_images.layer(), settings)
    (stage.desk / "compose.yml").write_text(COMPOSE.replace(' volumes: ["./files:/data"],', ""))
    with serving(images, stage.world.controller):
        with released(stage, "0.4.0", APP):
            for node, text in (("pi1", "stale"), ("pi2", "uploads")):
                stage.until(lambda: "takes over" in stage.picluster("services", code=None).text, "a successor", ANSWER_S)
                stage.picluster("move", "notes", "--to", node, code=None, most_s=COMMAND_S)
                run(stage, "services", "exec", "notes/front", "--", "sh", "-c", f"printf {text} >/data/text")
        until_served(stage, "uploads", [f"{WEB}:8080"])
        stage.settled("notes-front")
        run(stage, "move", "notes", "--to", "pi1")
        until_served(stage, "uploads", [f"{WEB}:8080"])
