"""Half, empty or foreign data is never taken for the data: with the real restic, and with btrfs."""

import os
import subprocess
import threading
from dataclasses import replace

import pytest

from picluster.backup.commands.backup import describe_backup_list, summarise_listings
from picluster.backup.commands.chosen_version import VersionChoice, select_version
from picluster.backup.commands.restore import Destination, build_restore_question
from picluster.backup.requests import read_backup_listing
from picluster.backup.restoring import choose_target_volumes
from picluster.backup.versions import COMPARED_S, Version, VolumeContent, find_protected_ids, flag_possible_loss
from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.backup import RESTORING_MARKER, format_restore_conditions
from picluster.core.model.containers import Volume
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, Service
from picluster.errors import BackupError, DoesNotFitError
from picluster.services.rules.start_blockers import Obstacles
from picluster.volumes.system.btrfs import VolumeFiles
from tests.backup.test_job import Desk, Unpausable
from tests.loops import MISSING, small_file_system
from tests.patience import until as wait_until
from tests.support.restic_keys import make_repository
from tests.support.step_script import StepScript

pytestmark = pytest.mark.slow

MB = 1_000_000
with_restic = pytest.mark.needs("restic")


@pytest.fixture
def desk(tmp_path):
    make_repository(tmp_path / "repository", "word")
    return Desk(tmp_path)


@pytest.fixture
def copied(desk):
    """Its volume is a btrfs file system, as the replicator makes it."""
    volume = Volume("home", str(desk.data), ("pi1", "pi2"), copy_s=10, size_mb=150)
    desk.service, files = replace(desk.service, volumes=(volume,)), VolumeFiles(desk.place / "volumes", "pi1")
    files.prepare(volume)
    try:
        files.open(volume, 1)
        yield desk
    finally:
        files.close(volume)
        files.release(volume)


def backed_up(desk):
    assert desk.job.back_up(desk.service).failure == ""
    return desk.job.list_versions([desk.service])[-1]


def default(versions, at=None, id_start=""):
    return select_version(versions, VersionChoice("home", at, id_start), replaces=True)


@with_restic
@pytest.mark.needs("btrfs")
@pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")
def test_an_interrupted_restore_is_marked_in_every_snapshot_and_is_not_backed_up(copied):
    [volume] = copied.service.volumes
    (copied.data / "note").write_text("years")
    os.link(copied.data / "note", copied.data / "same")
    before, version = copied.content(), backed_up(copied)
    plan = copied.restoring.plan_restore(copied.service, version)
    copied.restoring.clear_volumes(plan)
    sent = VolumeFiles(copied.place / "volumes", "pi1").snapshot(volume, 1)
    assert [path.name for path in (copied.place / "volumes/home" / sent).iterdir()] == [RESTORING_MARKER]
    assert "was interrupted, so it is not backed up" in copied.job.back_up(copied.service).failure
    assert copied.job.list_versions([copied.service]) == (version,)
    assert copied.restoring.can_fetch_while_running(plan)
    copied.restoring.refill(copied.service, plan)
    assert copied.content() == before


@with_restic
@pytest.mark.needs("btrfs")
@pytest.mark.skipif(bool(MISSING), reason=f"needs {MISSING}")
def test_data_with_a_rotten_block_gives_an_incomplete_version_and_can_be_replaced(copied):
    photo = os.urandom(200_000)
    (copied.data / "photo").write_bytes(photo)
    good = backed_up(copied)
    rotten = os.urandom(200_000)
    (copied.data / "photo").write_bytes(rotten)
    subprocess.run(["sync", "--file-system", copied.data], check=True)
    with (copied.place / "volumes/home.btrfs").open("r+b") as card:
        card.seek(card.read().index(rotten[:4_096]))
        card.write(bytes(64))
    with (copied.data / "photo").open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    assert "could not be read" in copied.job.back_up(copied.service).failure
    versions = copied.job.list_versions([copied.service])
    assert [version.marks for version in versions] == [(), ("incomplete",)]
    with pytest.raises(BackupError, match="incomplete"):
        default(versions)
    copied.restore(good)
    assert (copied.data / "photo").read_bytes() == photo
    assert copied.job.list_versions([copied.service])[-1].marks == ("before a restore", "incomplete")


def test_the_start_condition_fails_while_the_marker_exists(tmp_path):
    [line] = format_restore_conditions("home", [str(tmp_path)])
    command = line.removeprefix("ExecCondition=+").replace("$$", "$").replace("%%", "%")
    command = StepScript(tmp_path).redirect(command)
    note = tmp_path / "run/picluster-notes/home.start/note"
    assert subprocess.run(["sh", "-c", command], check=False).returncode == 0
    (tmp_path / RESTORING_MARKER).touch()
    done = subprocess.run(["sh", "-c", command], capture_output=True, text=True, check=False)
    assert (done.returncode, "picluster restore home" in done.stderr) == (1, True)
    obstacles = Obstacles()
    obstacles.update(0, None, (), note.read_text())
    assert obstacles.cause == Reason(Code.RESTORE_UNFINISHED)
    (tmp_path / RESTORING_MARKER).unlink()
    assert (subprocess.run(["sh", "-c", command], check=False).returncode, note.exists()) == (0, False)


@with_restic
def test_a_backup_waits_for_a_restore(desk):
    (desk.data / "note").write_text("half")
    told, results = [], []
    restoring = desk.files
    desk.files = Unpausable(desk.place / "volumes", desk.place / "locks", fstab=str(desk.place / "fstab"), emit=told.append)
    desk.job = desk.job_at(desk.place / "repository")
    night = threading.Thread(target=lambda: results.append(desk.job.back_up(desk.service)))
    with restoring.lock_volumes(desk.service):
        night.start()
        wait_until(lambda: told, "the backup waits", 60)
        (desk.data / "note").write_text("all of it")
    night.join()
    assert results[0].bytes == len("all of it")
    assert told == ["waiting for another backup or restore of home …"]


@with_restic
@pytest.mark.needs("root")
def test_a_volume_whose_disk_is_not_mounted_is_not_backed_up(desk):
    desk.data.rmdir()
    with small_file_system(desk.data, 10 * MB):
        (desk.data / "film").write_text("film")
        plan = desk.restoring.plan_restore(desk.service, backed_up(desk))
        assert not desk.restoring.can_fetch_while_running(plan), "there is no place beside it on that disk"
    assert "no disk is mounted" in desk.job.back_up(desk.service).failure
    desk.records.clear()
    (desk.data / "stray").touch()
    (desk.place / "fstab").write_text("LABEL=usb " + str(desk.data.parent).replace(" ", "\\040") + " ext4 nofail 0 0\n")
    assert f"no disk is mounted at {desk.data.parent}," in desk.job.back_up(desk.service).failure
    assert len(desk.job.list_versions([desk.service])) == 1


@with_restic
def test_no_link_in_a_volume_leads_a_restore_out_of_it(desk):
    (desk.data / "note").write_text("years")
    version, outside = backed_up(desk), desk.place / "outside"
    (outside / desk.data.relative_to("/")).mkdir(parents=True)
    (secret := outside / desk.data.relative_to("/") / "secret").write_text("secret")
    desk.data.parent.chmod(0o755)
    plan = desk.restoring.plan_restore(desk.service, version)
    assert desk.restoring.can_fetch_while_running(plan)
    desk.restoring.fetch(plan)
    assert [path.name for path in desk.data.iterdir()] == ["note"]
    (desk.data / ".picluster-restore").symlink_to(outside)
    (desk.data / RESTORING_MARKER).symlink_to(outside / "new")
    desk.restoring.swap_in_version(desk.service, plan)
    assert [path.name for path in desk.data.iterdir()] == ["note"]
    assert (secret.read_text(), (outside / "new").exists()) == ("secret", False)


@with_restic
def test_an_emptied_volume_is_marked_also_after_a_version_of_an_earlier_release(desk):
    (desk.data / "note").write_text("years")
    restic = desk.job._dependencies.restic
    restic.run("backup", "--host=cluster", "--tag=picluster", "--tag=home", str(desk.data))
    (desk.data / "note").unlink()
    assert "much smaller" in desk.job.back_up(desk.service).note
    old, empty = versions = desk.job.list_versions([desk.service])
    with pytest.raises(BackupError, match="much smaller than before") as refused:
        default(versions)
    assert f"--id {old.short_id}" in str(refused.value)
    for version in (old, empty):
        assert default(versions, id_start=version.id) == version
    with pytest.raises(BackupError, match="no version of home has the ID ffff"):
        default(versions, id_start="ffff")
    answer = {"here": ["home"], "able": [], "former": [], "versions": to_plain(versions), "records": {}, "damage": []}
    lines = [
        line[:14] + line[30:] for line in describe_backup_list(summarise_listings({"pi1": read_backup_listing(answer)}))
    ][1:]
    assert lines == [f"    {empty.short_id}  , much smaller than before", f"    {old.short_id}  "]
    desk.data.rmdir()
    desk.files.make_directory(desk.service.volumes[0])
    desk.restore(old)
    assert (desk.data / "note").read_text() == "years"


def version_with(time_s, content, **more):
    return Version(str(time_s), "home", time_s, (content.path,), contents=(content,), **more)


def test_a_loss_stays_marked_for_two_weeks_and_the_last_sound_version_stays():
    full, little = VolumeContent("/srv/home", 900, 90 * MB, "a"), VolumeContent("/srv/home", 9, MB, "a")
    versions = [version_with(1, full), version_with(2, replace(little, smaller=True))]
    assert flag_possible_loss(little, versions, 3).smaller
    assert not flag_possible_loss(little, versions, 3 + COMPARED_S).smaller
    assert not flag_possible_loss(replace(full, bytes=50 * MB), versions, 3).smaller
    assert not flag_possible_loss(little, [*versions, version_with(3, full, before_restore=True)], 4).smaller
    assert [flag_possible_loss(replace(full, identity=name), versions, 3).begun_anew for name in ("a", "b", "")] == [
        False,
        True,
        False,
    ]
    assert find_protected_ids(versions, 1) == {"1", "2"}


def test_the_question_says_that_a_version_is_from_before_a_restore():
    service = Service("home", "home.service", RunMode.ONCE, "web", volumes=(Volume("home", "/srv/home", ("pi1",)),))
    version = default([version_with(1e9, VolumeContent("/srv/home"), before_restore=True)])
    assert "before a restore" in build_restore_question(service, version, "pi1", Destination(None, {}, any_version=False))


@with_restic
def test_versions_outlast_a_rename_of_service_and_volume(desk):
    (desk.data / "note").write_text("years")
    backed_up(desk)
    (new := desk.place / "srv/journal").mkdir()
    desk.service = replace(desk.service, name="journal", volumes=(Volume("journal", str(new), ("pi1",)),))
    [(name, [version])] = desk.job.list_versions_by_name([desk.service], ["pi1"]).items()
    (out := desk.place / "out").mkdir()
    assert (name, desk.restoring.extract(version, str(out))) == ("home", 1)
    assert (out / desk.data.relative_to("/") / "note").read_text() == "years"
    assert f"{desk.data} goes into {new}" in build_restore_question(
        desk.service, version, "pi1", Destination(None, {}, any_version=False)
    )
    desk.restore(version)
    assert (new / "note").read_text() == "years"
    everywhere = replace(desk.service, run=RunMode.EVERYWHERE)
    assert list(desk.job.list_versions_by_name([everywhere], ["pi1"])) == ["home", "cluster/journal"]


def test_among_several_volumes_a_renamed_one_has_to_be_named():
    db, media = (Volume(name, f"/srv/{name}", ("pi1",)) for name in ("db", "media"))
    service = Service("home", "home.service", RunMode.ONCE, "web", volumes=(db, media))
    version = Version("1", "home", 1, ("/srv/db", "/srv/photos", "/etc/picluster/backup/cluster.enc"))
    with pytest.raises(DoesNotFitError, match="--into /srv/photos=media"):
        choose_target_volumes(service, version)
    assert choose_target_volumes(service, version, {"/srv/photos": "media"}) == {"/srv/db": db, "/srv/photos": media}
    assert choose_target_volumes(service, version, {"/srv/photos": ""}) == {"/srv/db": db}
    with pytest.raises(DoesNotFitError, match="has no volume films"):
        choose_target_volumes(service, version, {"/srv/photos": "films"})
