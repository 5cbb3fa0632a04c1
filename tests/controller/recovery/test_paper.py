"""From the sheet and a real repository back to the files of a controller."""

import json
import shutil
import socket
import subprocess
from dataclasses import asdict, replace

import pytest

from picluster.backup.commands.sheet import sheet
from picluster.backup.job import BackupJob
from picluster.backup.places import CLUSTER_FILES
from picluster.backup.system.node_files import read_nightly_images, read_revoked_credentials
from picluster.backup.system.password import decrypt_with_password
from picluster.controller.commands import recover
from picluster.controller.commands.generated_secrets import record_that_cluster_had_data
from picluster.controller.edits.outdated_copies import AppliedSettings
from picluster.controller.recovery.commands import lost_controller
from picluster.controller.recovery.commands.lost_controller import fetched_archive, parse_backup_host
from picluster.controller.recovery.system import controller_files
from picluster.controller.recovery.system.controller_files import unpack_controller_files
from picluster.core.model.backup import Backup
from picluster.errors import BackupError, PiclusterError
from picluster.provision.secrets import open_secrets
from picluster.services.containers.nightly_images import NightlyImage, format_record
from tests.backup import test_secrets
from tests.backup.test_job import Desk
from tests.backup.test_secrets import material
from tests.support.restic_keys import make_repository

path = test_secrets.path


def line_of(path):
    return (path.parent / "home.secrets/backup/password").read_text().strip()


def files_in(folder):
    return {
        file.relative_to(folder): (file.read_bytes(), file.stat().st_mode) for file in folder.rglob("*") if file.is_file()
    }


def back_up(cluster_file, environment):
    """As a node does, whose file has this path."""
    words = ["restic", "--no-cache", "backup", "--tag=picluster", "--stdin", f"--stdin-filename={CLUSTER_FILES}"]
    subprocess.run(words, input=cluster_file, env=environment, capture_output=True, check=True)


def test_the_sheet_has_password_credentials_and_a_command_for_each_place(path):
    with pytest.raises(BackupError, match="no backups yet"):
        list(sheet(path))
    material(path)
    path.write_text(path.read_text() + 'also = "s3:https://s3.example/home"\n')
    (path.parent / "home.secrets/backup/environment").write_text("AWS_ACCESS_KEY_ID=me\n")
    text = "\n".join(sheet(path))
    for words in (line_of(path), "AWS_ACCESS_KEY_ID=me", "--from pi3.local", "--from s3:https://s3.example/home"):
        assert words in text


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_a_backup_names_the_removals_and_images_that_its_archive_has_missed(tmp_path, monkeypatch):
    desk = Desk(tmp_path)
    make_repository(tmp_path / "repository", "word")
    (archive := tmp_path / "cluster.enc").write_text("archive")
    (record := tmp_path / "applied.json").write_text(json.dumps(asdict(AppliedSettings(revoked=("0a1b", "2c3d")))))
    node = replace(
        desk.job._dependencies, cluster_files=(str(archive),), list_revoked=lambda: read_revoked_credentials(record)
    )
    (stamp := tmp_path / "stamp").write_text(format_record({"a:1": NightlyImage(running="sha256:1f", earlier=("0e",))}))
    node = replace(node, list_nightly_images=lambda: read_nightly_images(stamp))
    assert BackupJob(node, Backup("pi3")).back_up(desk.service).failure == ""
    monkeypatch.setattr(controller_files, "CLUSTER_FILES", str(archive))
    found = controller_files.archive_in_repository(str(tmp_path / "repository"), "word")
    assert found == (b"archive", {"0a1b", "2c3d"}, ["sha256:1f-0e"])


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_the_newest_files_come_back_from_a_disk_and_a_wrong_word_is_named(path, tmp_path_factory, monkeypatch):
    monkeypatch.setenv("RESTIC_PASSWORD_COMMAND", "echo of other backups")
    disk, desk = tmp_path_factory.mktemp("disk"), tmp_path_factory.mktemp("desk")
    first, word = material(path).cluster, line_of(path).split()[0]
    make_repository(disk / "picluster", word)
    environment = {
        "PATH": shutil.which("restic").rpartition("/")[0],
        "RESTIC_REPOSITORY": str(disk / "picluster"),
        "RESTIC_PASSWORD": word,
    }
    with pytest.raises(BackupError, match="no picluster backup"):
        fetched_archive(str(disk), line_of(path))
    back_up(first, environment)
    path.write_text(f"# Edited.\n{path.read_text()}")
    back_up(material(path).cluster, environment)
    with pytest.raises(BackupError, match="second word"):
        fetched_archive(str(disk), f"{word} wrong")
    with pytest.raises(BackupError, match="wrong password"):
        fetched_archive(str(disk), "wrong wrong")
    assert unpack_controller_files(fetched_archive(str(disk), line_of(path))[0], desk) == desk / "home.toml"
    (path.with_suffix(".secrets") / "backup/first-setup").unlink()  # a restored folder is no new cluster
    (path.with_suffix(".secrets") / "backup/sheet-due").unlink()
    assert files_in(desk) == files_in(path.parent)
    open_secrets(desk / "home.toml")


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_a_dry_run_looks_at_the_nodes_and_leaves_no_file(path, tmp_path_factory, monkeypatch):
    disk = tmp_path_factory.mktemp("disk")
    desk = tmp_path_factory.mktemp("desk")
    with socket.socket() as closed_port:
        closed_port.bind(("127.0.0.1", 0))
        node = f'[nodes.pi3]\naddress = "127.0.0.1"\nssh_port = {closed_port.getsockname()[1]}\n'
        path.write_text(f'[cluster]\nname = "home"\n{node}')
        archive = material(path).cluster
        password = line_of(path).split()[0]
        make_repository(disk / "picluster", password)
        repository = {"RESTIC_REPOSITORY": str(disk / "picluster"), "RESTIC_PASSWORD": password}
        back_up(archive, {"PATH": shutil.which("restic").rpartition("/")[0], **repository})
        monkeypatch.setattr(lost_controller, "asked_line", lambda: line_of(path))
        monkeypatch.chdir(desk)
        for dry_run in (True, False):
            with pytest.raises(PiclusterError, match="pi3 may still be running"):
                recover.run(recover.RecoverOptions(source=str(disk), dry_run=dry_run))
            assert (files_in(desk) == {}) is dry_run


def test_unpacking_can_be_repeated_and_replaces_no_other_file(path, tmp_path_factory):
    desk, first = tmp_path_factory.mktemp("desk"), decrypt_with_password(material(path).cluster, line_of(path))
    path.write_text(f"# Edited.\n{path.read_text()}")
    second = decrypt_with_password(material(path).cluster, line_of(path))
    unpack_controller_files(first, desk)
    unpack_controller_files(first, desk)
    before = files_in(desk)
    with pytest.raises(BackupError, match=r"home\.toml differs"):
        unpack_controller_files(second, desk)
    assert files_in(desk) == before
    assert unpack_controller_files(second, desk, first).read_text().startswith("# Edited.")


def test_a_changed_archive_is_refused(path):
    sealed = bytearray(material(path).cluster)
    sealed[100] ^= 1
    for damaged in (bytes(sealed), material(path).cluster[:-16], b""):
        with pytest.raises(BackupError, match="cannot be decrypted"):
            decrypt_with_password(damaged, line_of(path))


def test_the_note_that_the_cluster_has_had_data_does_not_change_the_archive(path):
    before = material(path).cluster
    record_that_cluster_had_data(path)
    assert material(path).cluster == before


def test_the_archive_has_secrets_behind_a_link_to_a_folder(path, tmp_path_factory):
    vault, desk = tmp_path_factory.mktemp("vault"), tmp_path_factory.mktemp("desk")
    (vault / "token").write_text("secret")
    (path.parent / "home.secrets/services").symlink_to(vault)
    unpack_controller_files(decrypt_with_password(material(path).cluster, line_of(path)), desk)
    assert (desk / "home.secrets/services/token").read_text() == "secret"


def test_the_sheet_reads_credentials_as_up_does(path):
    material(path)
    (path.parent / "home.secrets/backup/environment").write_bytes('AWS_ACCESS_KEY_ID="me"\r\n'.encode("utf-16"))
    assert "    AWS_ACCESS_KEY_ID=me" in list(sheet(path))


@pytest.mark.parametrize(
    ("place", "host"),
    [
        ("pi3.local", ("pi3.local", 22)),
        ("me@192.168.1.23:2222", ("192.168.1.23", 2222)),
        ("fd00::23", ("fd00::23", 22)),
        ("[fd00::23]:2222", ("fd00::23", 2222)),
        ("sftp:me@nas:/backup", None),
        (".", None),
    ],
)
def test_the_forms_of_a_place(place, host):
    assert parse_backup_host(place) == host


@pytest.mark.parametrize("place", ["me@nas:/backup", "./gone"])
def test_what_is_no_place_is_refused_with_the_forms(place):
    with pytest.raises(BackupError, match="sftp:me@nas:/backup"):
        parse_backup_host(place)
