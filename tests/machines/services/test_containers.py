"""Services in containers, from a registry to Pis without internet: they come, keep their data, and go."""

import urllib.request

from picluster.lab.booted.machines import CONTROLLER
from tests.machines.cluster.reports import ask_json, find_successor, list_reasons
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, USER, Images, serving
from tests.machines.support.plans import list_planned_changes

SERVICES = f"""
[volumes.notes]
nodes = ["pi2"]

[services.notes]
image = "127.0.0.1:{PORT}/home/notes:1"
address = "web"
ports = ["8080"]
stop_s = 3
watch_s = 3
volumes = ["notes:/data"]
check = {{ http = "http://localhost:8080/starts" }}

[backup]
to = "pi3"
"""
BROKEN = "echo rewritten >/data/starts; /bin/busybox sleep 1; echo the migration went wrong; exit 1"


def starts(stage):
    """How often the service has started, as it tells a client of its address."""
    with stage.world.machine(CONTROLLER).enter():
        try:
            with urllib.request.urlopen(f"http://{WEB}:8080/starts", timeout=1) as answer:
                return len(answer.read().splitlines())
        except OSError:
            return 0


def broken_update(stage, images):
    """Install a version that rewrites the data, and fails. `up` shows its log."""
    images.add("1", "second", BROKEN)
    stage.picluster("services", "update")
    said = stage.picluster("up", "--yes", "--only", "services", code=1, most_s=120.0).text
    assert "| the migration went wrong" in said


def images_on(stage, name):
    return set(stage.pi(name).run("podman", "images", "--quiet", "--no-trunc").split())


@fresh(3, powered=False, most_s=600.0)
def test_a_container_comes_with_its_data_and_goes(stage):
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory = stage.desk / "home.toml"
    before = inventory.read_text()
    inventory.write_text(before + SERVICES)
    images = Images()
    images.add("1", "first")
    with serving(images, stage.world.machine(CONTROLLER)):
        stage.picluster("up", "--yes", most_s=200.0)
        assert starts(stage) == 1, "it answers when `up` ends"
        assert ask_json(stage, "services")[0]["takeover"]["successor"] is None
        assert ("data-only-on", "pi2") in list_reasons(stage, "notes")
        assert stage.pi("pi2").host_path_of("/srv/notes/starts").stat().st_uid == USER
        assert "a new start" in stage.picluster("services", "logs", "notes").text

        # A second copy runs with restored data, in a network of its own.
        assert "✓ notes" in stage.picluster("backup", most_s=120.0).text
        assert "✓ notes" in stage.picluster("rehearse", "notes", most_s=120.0).text
        assert len(stage.pi("pi2").run("podman", "ps", "--all", "--quiet").split()) == 1
        assert starts(stage) == 1

        # A tag that names another image changes nothing until somebody wants it.
        [first] = images_on(stage, "pi2")
        images.add("1", "second")
        assert list_planned_changes(stage) == []
        assert images_on(stage, "pi2") == {first}
        digests = ask_json(stage, "services", "update")["notes"]
        assert digests["before"] not in (None, digests["latest"])
        stage.picluster("up", "--yes", "--only", "services", most_s=120.0)
        assert starts(stage) == 2, "the new version answers, with the old data"
        [second] = images_on(stage, "pi2") - {first}

        # A broken version is undone with the data; the version before the last update is still there.
        broken_update(stage, images)
        assert (starts(stage), images_on(stage, "pi2")) == (3, {first, second})
        assert "/srv/notes/starts" in stage.picluster("services", "rollback", "notes", "--yes", most_s=120.0).text
        assert starts(stage) == 2, "one start before the update, and one now"
        assert first.removeprefix("sha256:") in stage.pi("pi2").run("podman", "inspect", "--format={{.Image}}", "notes")

        # Its data moves with it from now on, beginning with what is there.
        copied = 'nodes = ["pi2", "pi1"]\nkeep = "4 s"\nsize_mb = 150'
        inventory.write_text(inventory.read_text().replace('nodes = ["pi2"]', copied))
        stage.picluster("up", "--yes", most_s=200.0)
        stage.until(lambda: starts(stage) == 3, "it has restarted with a copied volume", 60.0)
        broken_update(stage, images)
        assert starts(stage) == 3, "its rehearsal has failed, so it has not even restarted"
    stage.until(lambda: find_successor(stage, "notes") == "pi1", "there is a copy", 60.0)
    for target, count in (("pi1", 4), ("pi2", 5)):
        stage.picluster("move", "web", "--to", target)
        stage.until(lambda count=count: starts(stage) == count, f"it runs on {target} with all of its data", 60.0)
    stage.pi("pi2").run("systemctl", "kill", "--signal=KILL", "container-notes")
    stage.until(lambda: starts(stage) == 6, "it restarts with its data", 60.0)

    inventory.write_text(before)
    stage.picluster("up", "--yes")
    pi = stage.pi("pi2")
    assert (images_on(stage, "pi2"), pi.run("podman", "ps", "--all", "--quiet")) == (set(), "")
    assert not pi.host_path_of("/etc/systemd/system/container-notes.service").exists()
    mount = "cd /var/lib/picluster-volumes; mountpoint --quiet notes || mount -o loop notes.btrfs notes"
    assert len(pi.run("sh", "-c", f"{mount}; cat notes/live/starts").splitlines()) == 6
