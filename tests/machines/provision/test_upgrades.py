"""An earlier release sets a cluster up. After the upgrade its data is there, also if the upgrade was interrupted."""

import re
import urllib.request
from contextlib import contextmanager

from picluster import __version__
from picluster.core.unit_steps import RUNTIME
from picluster.provision.migrations import NEIGHBOUR
from tests.docker_judge import images as probe_images
from tests.machines.support.fresh import WEB, fresh, holder, holding, new, put_cards_in
from tests.machines.support.image_server import ENDS, PORT, Images, serving
from tests.machines.support.plans import list_planned_changes
from tests.support.releases import RELEASES, unpack_release

COMMAND_S, ANSWER_S = 500.0, 120.0
IMAGE = f"127.0.0.1:{PORT}/notes:1"
COPIED = 'nodes = ["pi1", "pi2"]\nkeep = "10 s"'
BACKUP = '[backup]\nto = "pi3"\n'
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


def list_units_without_runtime(stage):
    line = f"grep -Ls {RUNTIME} /etc/systemd/system/container-*.service || true"
    return [path for name in stage.names for path in stage.pi(name).run("sh", "-c", line).split()]


def list_running_pis(stage):
    return [name for name in stage.names if stage.pi(name).run("sh", "-c", "podman ps --quiet || true").strip()]


def pull_plug_during_upgrade(stage, name):
    """The Pi loses power when it has the new software, and before it runs that. Returns the output of the upgrade."""
    link = stage.pi(name).host_path_of("/opt") / "picluster"
    before = link.readlink()
    with stage.begun("upgrade", "--yes") as upgrade:
        stage.until(lambda: link.readlink() != before or upgrade.poll() is not None, "it has the new software", COMMAND_S)
        stage.world.cut(name)
        code, output = stage.ended(upgrade, COMMAND_S), upgrade.stdout.read()
    print(output, flush=True)
    assert code != 0
    assert "picluster upgrade" in output
    stage.world.boot_all()
    return output


@contextmanager
def released(stage, version, settings="", *, settles=True):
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
    run(stage, "upgrade", "--yes")
    assert list_units_without_runtime(stage) == []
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


def upgrade_after_an_update(stage, version, interrupt):
    """The last write reaches the successor, the release's update is taken back with its data, and its backup restores."""
    images, today, places = Images(), stage.environment, [f"{WEB}:8080", f"{WEB}:8081"]
    (stage.desk / "compose.yml").write_text(COMPOSE)
    publish(images, 1)
    with serving(images, stage.world.controller):
        with released(stage, version, APP + BACKUP):
            until_served(stage, "1", places)
            append(stage, "kept")
            stage.until(lambda: "takes over" in stage.picluster("services", code=None).text, "a successor", ANSWER_S)
            publish(images, 2)
            run(stage, "services", "update")
            run(stage, "up", "--yes")
            run(stage, "backup")
            stage.environment = today
            interrupt(places)
        with without_holder(stage, "notes-front"):
            until_served(stage, "1kept2last", places)
        run(stage, "services", "rollback", "notes", "--yes")
        until_served(stage, "1kept", places)
        restore_after_a_refusal(stage, places)
        until_served(stage, "1kept2", places)


def append(stage, text):
    """An image cannot write this again, so it shows that the data is the same."""
    on_holder(stage, f"for file in $(find /srv/notes/ -name text); do echo -n {text} >>$file; done")


def restore_after_a_refusal(stage, places):
    """The version that was taken back wrote the backup. The refusal changes nothing, and its advice is followed."""
    refusal = stage.picluster("restore", "notes", "--yes", code=2, most_s=COMMAND_S).screen
    until_served(stage, "1kept", places)
    advice = re.search(r"picluster (restore \S+ --id \w+ --any-version)", " ".join(refusal.split()))
    assert advice, refusal
    run(stage, *advice[1].split(), "--yes")


@fresh(3, powered=False, most_s=600.0)
def test_nodes_and_secrets_of_0_1_0(stage):
    with released(stage, "0.1.0"):
        holding(stage)
    with without_holder(stage):
        assert stage.picluster("status", code=None).code == 1
    assert list_planned_changes(stage) == []


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_a_rolling_upgrade_from_the_neighbour_goes_on_after_a_power_cut(stage):
    def interrupt(places):
        append(stage, "last")
        [successor] = {"pi1", "pi2"} - {holding(stage)}
        assert "in one go" not in pull_plug_during_upgrade(stage, successor)
        until_served(stage, "1kept2last", places)
        assert len(list_running_pis(stage)) == 1

    upgrade_after_an_update(stage, NEIGHBOUR, interrupt)


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_an_upgrade_in_one_go_from_0_5_0_goes_on_after_a_power_cut(stage):
    upgrade_in_one_go(stage, "0.5.0")


@fresh(3, powered=False, prepared=True, most_s=1200.0)
def test_an_upgrade_in_one_go_from_0_9_0_goes_on_after_a_power_cut(stage):
    upgrade_in_one_go(stage, "0.9.0")


def upgrade_in_one_go(stage, version):
    def interrupt(_places):
        for command in (("up", "--yes"), ("stop", "notes"), ("backup",)):
            assert "picluster upgrade" in " ".join(stage.picluster(*command, code=2).text.split())
        stage.pi("pi3").run("sync")  # 0.5.0 leaves a new backup in the page cache
        stage.world.cut("pi3")
        assert "needs all Pis" in " ".join(stage.picluster("upgrade", "--yes", code=2, most_s=COMMAND_S).text.split())
        stage.world.boot_all()
        append(stage, "last")
        assert "apps and addresses stop" in pull_plug_during_upgrade(stage, holding(stage))
        assert list_running_pis(stage) == []

    upgrade_after_an_update(stage, version, interrupt)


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
