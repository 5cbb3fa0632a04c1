"""An export gives Docker all of its folders or none, each on its own disk."""

import shlex
from dataclasses import replace

import pytest

from picluster.apps.moves.commands.folder_exchange import FolderExchange
from picluster.apps.moves.commands.transfer import Transfer, plan_copies, plan_export_copies
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.apps.moves import test_transfer
from tests.apps.moves.test_plans import container
from tests.apps.moves.test_transfer import Node, replace_program
from tests.apps.moves.trees import describe

pytestmark = test_transfer.pytestmark
NAMES = ("plain", "disk", "a & b.db", "missing")
FILES = ("plain/page", "disk/page", "disk/in/[more]/page", "a & b.db")


@pytest.fixture
def top(tmp_path, monkeypatch):
    replace_program(tmp_path, monkeypatch, "sync", ":")
    return tmp_path.resolve()


@pytest.fixture
def _disks(top, monkeypatch):
    """Two of the folders are listed as mount points."""
    desk = Desk(top).write({f"{side}/{name}": side for side in ("old", "volume") for name in FILES})
    desk.write({"old/disk/gone": "old", "volume/disk/in/come": "volume", "volume/missing/page": "volume"})
    (top / "volume/disk").chmod(0o750)
    points = (f"{top}/old/{name}".replace(" ", "\\040") for name in ("disk", "disk/in/[more]"))
    table = shlex.quote("".join(f"/dev/sda1 {point} ext4 rw 0 0\n" for point in points))
    replace_program(top, monkeypatch, "cat", f'[ "$1" = /proc/self/mounts ] || exec "$real" "$@"; printf %s {table}')


def stage(top, exchange):
    exchange.stage(Node(), Volume("v", str(top / "volume"), ()), [FolderPair(name, f"{top}/old/{name}") for name in NAMES])


def describe_without_times(folder, *skipped):
    entries = describe(folder).items()
    return {name: entry | {"time": 0} for name, entry in entries if not any(word in name for word in skipped)}


@pytest.mark.usefixtures("_disks")
def test_mount_points_stay_in_place_and_all_can_be_undone(top):
    before = describe_without_times(top / "old")
    disks = {path: path.stat().st_ino for path in (top / "old/disk", top / "old/disk/in/[more]")}
    exchange = FolderExchange(DockerHost("old", ()), "before")
    stage(top, exchange)
    assert describe_without_times(top / "old", "from-picluster") == before
    exchange.commit()
    assert describe_without_times(top / "old", "before") == describe_without_times(top / "volume")
    for disk, inode in disks.items():
        assert disk.stat().st_ino == inode
        assert (disk / ".picluster-export-before/page").read_text() == "old"
    pairs = [FolderPair("disk", f"{top}/old/disk")]
    Transfer(DockerHost("old", ()), Node(), Volume("v", str(top), ()), pairs).stage(is_last=True)
    assert describe_without_times(top / ".incoming/0") == describe_without_times(top / "volume/disk")
    (top / "old/disk/journal").touch()
    for _ in range(2):
        exchange.undo()
        assert describe_without_times(top / "old", "from-picluster") == before


@pytest.mark.usefixtures("_disks")
def test_the_next_export_keeps_what_docker_wrote_before_a_rollback(top):
    exchange = FolderExchange(DockerHost("old", ()), "before-monday")
    stage(top, exchange)
    exchange.commit()
    for name in ("plain", "disk"):
        (top / "old" / name / "new.eml").touch()
    paths = exchange.undo(was_used=True)
    stage(top, exchange := FolderExchange(DockerHost("old", ()), "before-tuesday"))
    exchange.commit()
    assert f"{top}/old/plain.from-picluster-monday" in paths
    assert [str(file).startswith(tuple(paths)) for file in top.rglob("new.eml")] == [True, True]


@pytest.mark.usefixtures("_disks")
@pytest.mark.parametrize("number", [2, 11])
def test_after_a_failed_rename_all_is_as_it_was(top, monkeypatch, number):
    before = describe_without_times(top / "old")
    replace_program(top, monkeypatch, "mv", f'echo >>"$0.log"; [ $(wc -l <"$0.log") != {number} ] && exec "$real" "$@"')
    exchange = FolderExchange(DockerHost("old", ()), "before")
    stage(top, exchange)
    with pytest.raises(PiclusterError):
        exchange.commit()
    assert describe_without_times(top / "old") == before


@pytest.mark.usefixtures("_disks")
@pytest.mark.parametrize(
    ("program", "script", "error"),
    [
        ("df", "echo 1", "Free up space on old"),
        ("tar", '"$real" --exclude=come "$@"', "differs in in/come"),
        ("tar", '"$real" "$@"; case "$*" in *" -c "*) exit 2;; esac', "some files in .*plain cannot be read"),
    ],
)
def test_a_copy_that_fails_leaves_nothing(top, monkeypatch, program, script, error):
    before = describe_without_times(top / "old")
    replace_program(top, monkeypatch, program, script)
    exchange = FolderExchange(DockerHost("old", ()), "before")
    with pytest.raises(PiclusterError, match=error):
        stage(top, exchange)
    exchange.undo()
    assert describe_without_times(top / "old") == before


def test_data_behind_links_comes_in_and_goes_back_to_its_disk(top, monkeypatch):
    compose = "services: {web: {image: a, volumes: [./data:/data, ./data/db:/db]}}"
    desk = Desk(top).write({"news/compose.yml": compose, "ssd/page": "old", "fast/table": "old"})
    (top / "data").symlink_to("ssd")
    (top / "ssd/db").symlink_to(top / "fast")
    web = replace(container("web", (f"{top}/data", "/data"), (f"{top}/data/db", "/db")), is_running=False)
    project = OldProject("news", str(top), (), (web,))
    host = DockerHost("old", ())
    monkeypatch.setattr(host, "read_projects", lambda: [project])
    inventory = read_inventory(desk.path)
    moving = [(apps_of(inventory)["news"], project)]
    volume = Volume("v", str(top / "news"), ())
    [pairs] = plan_copies(inventory, moving, host).values()
    Transfer(host, Node(), volume, pairs).stage(is_last=True)
    for number, pair in enumerate(pairs):
        (top / f"news/.incoming/{number}").rename(top / "news" / pair.folder)
    assert list(describe(top / "news/data")) == [".", "db", "db/table", "page"]
    desk.write({"news/data/page": "new", "news/data/db/table": "new"})
    exchange = FolderExchange(host, "before")
    exchange.stage(Node(), volume, *plan_export_copies(inventory, moving, host).pairs.values())
    exchange.commit()
    assert [(top / name).read_text() for name in ("ssd/page", "fast/table")] == ["new", "new"]
    assert (top / "data/db").resolve() == top / "fast"
