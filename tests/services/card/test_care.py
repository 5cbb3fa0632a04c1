"""What is named and what gives way, on a real file system that is full."""

import json
import os
import shutil
import subprocess
import time
from contextlib import suppress

import pytest

from picluster.core.model.serialization import to_plain
from picluster.core.vitals.card_usage import SENTENCES, describe_card_usage
from picluster.monitoring.remote.card_usage import find_largest_consumers
from picluster.provision.remote.card.spare_file import NAME, SPARE_BYTES
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.layers import STORE
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.places import REMOVED_VOLUMES_FILE, VOLUMES_ROOT
from picluster.services.card.places import REQUEST, USAGE
from picluster.services.card.system.care import check_card
from picluster.services.card.system.usage_file import read_usage
from picluster.services.updates.record import UpdateRecord, UpdateVolume
from picluster.services.updates.system.data import CopiedFiles
from picluster.services.volume_data.remote import kept
from tests.loops import MISSING, small_file_system

pytestmark = [pytest.mark.needs("root"), pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")]
MB = 1_000_000
CAUSES = {
    f"{STORE}/overlay/l1/diff/www/log": (
        "container",
        "mostly in /www. These files are temporary. To delete them: picluster restart not-a-unit",
    ),
    f"{STORE}/overlay/l0/diff/bin/program": ("images", "picluster services remove NAME"),
    "/var/lib/picluster/blobs/0a": ("images", "Images take"),
    "/var/lib/picluster-containers/wiki/data/file": ("local-data", "/var/lib/picluster-containers/wiki"),
    f"{VOLUMES_ROOT}/photos.btrfs": ("volume", "The volume photos"),
    f"{VOLUMES_ROOT}/gone.drbd": ("removed-volume", "picluster services remove gone --delete-data"),
    f"{VOLUMES_ROOT}/_set-aside/day/photos.btrfs": ("kept", "picluster services kept"),
    "/var/lib/picluster-updates/wiki/before-1/file": ("kept", "picluster services kept"),
    "/var/lib/picluster-backup/repository/data/0a": ("backups", "[backup] days"),
    "/var/cache/picluster-backup/0a/index": ("backup-cache", "restic cache"),
    "/var/cache/apt/archives/a.deb": ("packages", "-l pi1 --root -- apt-get clean"),
    "/var/lib/picluster-logs/wiki.log": ("log", "The log of wiki"),
    "/var/log/journal/0a/system.journal": ("journal", "--vacuum-size"),
    "/home/pi/\x1b[2Jfilms/a": ("other", "mostly in /home/pi/?[2Jfilms."),
}


def put(node, path, size_bytes=1):
    file = node.locate(path)
    file.parent.mkdir(parents=True, exist_ok=True)
    with file.open("ab") as opened:
        os.posix_fallocate(opened.fileno(), 0, size_bytes)
    return file


def fill(node, path):
    with suppress(OSError):  # ext4 keeps the blocks that it has got
        put(node, path, 400 * MB)
    with pytest.raises(OSError, match="No space left"):
        put(node, "/one-more", 100_000)


def checked_users(node, now_s=None):
    check_card(node, now_s or time.time())
    return read_usage(node.locate(USAGE), node.locate(REQUEST)).users


def test_each_cause_is_named_with_its_size_and_command(node):
    containers = [{"id": "c1", "layer": "l1", "names": ["not-a-unit"]}]
    put(node, f"{STORE}/overlay-containers/containers.json").write_text(json.dumps(containers))
    node.state_path("images/not-a-unit").symlink_to("/nowhere")
    put(node, REMOVED_VOLUMES_FILE).write_text('{"gone": {}}')
    for path, (kind, words) in CAUSES.items():
        fill(node, path)
        node.locate(USAGE).write_text(json.dumps({"users": to_plain(find_largest_consumers(node, 60.0))}))
        [user] = read_usage(node.locate(USAGE), node.locate(REQUEST)).users
        assert user.kind == kind
        assert user.bytes == pytest.approx(shutil.disk_usage(node.locate("/")).used, abs=MB)
        assert words in describe_card_usage([user], "pi1")
        node.locate(path).unlink()
    assert {kind for kind, _ in CAUSES.values()} | {"uncounted"} == SENTENCES.keys()


def test_holes_links_and_other_file_systems_take_no_space(node):
    os.truncate(put(node, f"{VOLUMES_ROOT}/photos.btrfs", 10 * MB), 9_000 * MB)
    os.link(put(node, "/home/film", 20 * MB), node.locate("/home/again"))
    node.locate("/home/link").symlink_to("/usr")
    with (
        small_file_system(node.locate(f"{VOLUMES_ROOT}/photos"), 9 * MB),
        small_file_system(node.locate("/home/usb disk"), 9 * MB),
    ):
        put(node, f"{VOLUMES_ROOT}/photos/file", 5 * MB)
        put(node, "/home/usb disk/file", 5 * MB)
        users = find_largest_consumers(node, 60.0)
    assert [(user.kind, user.bytes // MB) for user in users] == [("other", 20), ("volume", 10)]


def test_what_is_not_reached_in_time_is_blamed_on_nobody(node):
    put(node, "/home/film", 50 * MB)
    assert [user.kind for user in find_largest_consumers(node, 0.0)] == ["uncounted"]


def test_old_uploads_give_way_and_nothing_else_does(node):
    files = [put(node, path) for path in CAUSES if "blobs" not in path]
    fill(node, "/var/lib/picluster/blobs/0a")
    assert [user.kind for user in checked_users(node)] == ["images"]
    assert checked_users(node, time.time() + 2 * 86_400) == ()
    assert all(file.exists() for file in files)


def test_each_command_on_a_full_card_gets_the_spare_space(node):
    checked_users(node)
    for number in range(3):
        fill(node, "/film")
        with lock_node(node, ""):
            put(node, f"/inventory-{number}", MB)
    node.locate("/film").unlink()
    checked_users(node)
    assert node.state_path(NAME).stat().st_size == SPARE_BYTES


def test_the_spare_file_does_not_take_the_last_space(node):
    put(node, "/film", 230 * MB)
    checked_users(node)
    assert not node.state_path(NAME).exists()


def test_kept_data_is_not_brought_back_if_it_would_fill_the_card(node):
    put(node, "/srv/wiki/page")
    put(node, "/srv/wiki.before-edit/page", 200 * MB)
    volume = kept.VolumePlace("wiki", "/srv/wiki", is_copied=False)
    with pytest.raises(Failure, match="would fill the disk: it needs 200 MB"):
        kept.stage_kept_data(node, "me", kept.KeptSearch("pi1", [volume]), "/srv/wiki.before-edit", volume)
    assert [file.name for file in node.locate("/srv/wiki").iterdir()] == ["page"]


def test_a_folder_is_copied_for_an_update_only_if_that_leaves_room(node):
    update = UpdateRecord("wiki", "first", ("wiki.service",), ("wiki",))
    data = CopiedFiles(UpdateVolume("wiki", str(node.locate("/srv/wiki"))), update, node.locate(kept.UPDATES))
    put(node, "/srv/wiki/page", 5 * MB)
    assert data.can_save()
    put(node, "/srv/wiki/film", 50 * MB)
    assert not data.can_save()


@pytest.mark.slow
@pytest.mark.needs("btrfs")
def test_a_kept_subvolume_is_gone_when_its_deletion_ends(node):
    image = put(node, f"{VOLUMES_ROOT}/wiki.btrfs", 150 * MB)
    top = node.locate(f"{VOLUMES_ROOT}/wiki")
    top.mkdir()
    subprocess.run(["mkfs.btrfs", "-q", "--mixed", "--nodiscard", image], check=True)
    subprocess.run(["mount", "-o", "loop,nodiscard", image, top], check=True)
    try:
        (top / "kept").mkdir()
        node.commands.run("btrfs", "subvolume", "create", str(top / "kept/old"))
        put(node, f"{VOLUMES_ROOT}/wiki/kept/old/film", 20 * MB)
        fill(node, "/film")
        kept.delete_kept_data(node, "me", kept.KeptSearch("pi1"), f"{VOLUMES_ROOT}/wiki/kept/old")
        assert not (top / "kept/old").exists()
        assert node.commands.run("btrfs", "subvolume", "list", "-d", str(top)) == []
    finally:
        subprocess.run(["umount", top], check=True)
