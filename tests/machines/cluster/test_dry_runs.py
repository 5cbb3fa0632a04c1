"""`--dry-run` changes neither the controller's files nor the Pis, even with `--yes`."""

from tests.cli.dry_runs import AFTER_A_LOSS, AFTER_AN_EDIT, ON_NEW_PIS, ON_RUNNING_PIS, read_files
from tests.machines.apps.test_data_of_an_app import APP, COMPOSE, begin, kept
from tests.machines.cluster.reports import list_reasons
from tests.machines.cluster.test_worst_days import PIS
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import Images, serving

NEEDING_NEW_KEYS = '[backup]\nto = "pi3"\n[sites."album.home"]\nservice = "album"\nport = 8080\n'
MOVED_APP = APP.replace("[apps.album]\n", '[apps.album]\nold_address = "10.77.0.77"\n')
READ_STATE = """exec 2>/dev/null
find /etc /usr/local /var/lib/dpkg/status /var/tmp/spread-* /srv/album/photos -type f -exec cksum {} +
find /opt /home/pi/album /var/lib/picluster-volumes/album/kept -maxdepth 1 ! -name rehearsal
systemctl show --property=MainPID picluster.service picluster-volumes.service container-album.service
ip -brief -4 address show eth0
"""


def read_state(stage, nodes):
    lines = {(name, line) for name in nodes for line in stage.pi(name).run("sh", "-c", READ_STATE).splitlines()}
    return lines | {(path, hash(content)) for path, content in read_files(stage.desk).items()}


def find_problems(stage, rows, nodes=PIS, **values):
    for command, words, plan in rows:
        line = f"{command} --dry-run {words.format(**values)}"
        before = read_state(stage, nodes)
        said = stage.picluster(*line.split(), code=None, most_s=120.0)
        print(f"$ {line}\n{said.screen}")
        if said.code != 0 or plan not in said.text:
            yield f"{line} ended with {said.code}, and should have shown {plan!r}"
        if changes := before ^ read_state(stage, nodes):
            yield f"{line} changed {changes}"


def lose_newest_copy(owner):
    """Return the Pis that are left."""
    stage = owner.stage
    holder = owner.holder("album")
    [successor] = {"pi1", "pi2"} - {holder}
    stage.pi(successor).run("systemctl", "stop", "picluster-volumes")
    owner.writes("album", "summer")
    stage.until(lambda: ("one-copy",) in list_reasons(stage, "album"), "the copy is struck out", 60.0)
    stage.world.cut(holder)
    stage.pi(successor).run("systemctl", "start", "picluster-volumes")
    owner.until_status_names("services accept album")
    return successor, "pi3"


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_no_dry_run_changes_anything(stage):
    owner, inventory, base = begin(stage)
    images = Images()
    images.add("1", "first")
    images.add("2", "second")
    (stage.desk / "album/photos").mkdir(parents=True)
    (stage.desk / "album/photos/note").write_text("winter")
    compose = stage.desk / "album/compose.yml"
    template = COMPOSE.replace('"photos:', '"./photos:').replace("  photos:\n", "")
    compose.write_text(template.format(1))
    inventory.write_text(base + MOVED_APP)
    with serving(images, stage.world.controller):
        problems = list(find_problems(stage, ON_NEW_PIS))
        owner.asks("up --yes --no-rehearsal", 0)
        compose.write_text(template.format(2))
        owner.asks("up --yes --no-rehearsal", 0)
        owner.writes("album", "spring", "pi1", "pi2")
        stage.settled("album", nodes=PIS, most_s=120.0)
        stage.pi("pi3").run("ln", "-s", "/bin/true", "/usr/local/bin/docker")  # a Docker without containers
        problems += find_problems(stage, ON_RUNNING_PIS, kept=kept(owner, "before-update")[0]["id"])

        compose.write_text(template.format(1))
        inventory.write_text(base + MOVED_APP + NEEDING_NEW_KEYS)
        problems += find_problems(stage, AFTER_AN_EDIT)
        compose.write_text(template.format(2))
        inventory.write_text(base + MOVED_APP)
        problems += find_problems(stage, AFTER_A_LOSS, lose_newest_copy(owner))
    assert not problems, "\n".join(problems)
