"""What a node notes of its backups, and whether the disk for them is there."""

import pytest

from picluster.backup.system.node_files import Records, list_cluster_files, require_backup_disk
from picluster.backup.system.password import encrypt_with_password
from picluster.backup.versions import Record
from picluster.errors import BackupError


def test_notes_outlast_the_process(tmp_path):
    records = Records(tmp_path / "new" / "backups.json")
    assert records.read("home") == Record()
    records.write("home", Record(1.0))
    records.write("dns", Record(2.0, 3.0, "full"))
    assert Records(tmp_path / "new" / "backups.json").read_all() == {"home": Record(1.0), "dns": Record(2.0, 3.0, "full")}


def test_a_disk_that_is_not_there_is_not_replaced_by_the_card(tmp_path):
    with pytest.raises(BackupError, match="is not available"):
        require_backup_disk(str(tmp_path / "usb"))
    with pytest.raises(BackupError, match="on the system disk"):
        require_backup_disk(str(tmp_path), system=str(tmp_path.parent))
    require_backup_disk("/proc", system=str(tmp_path))


@pytest.mark.parametrize("damage", [lambda _: b"", lambda part: bytes(len(part)), lambda part: part[:-5]])
def test_a_damaged_archive_of_the_secrets_does_not_become_the_newest_in_the_backups(tmp_path, damage):
    archive = encrypt_with_password(bytes(1_000), "two words")
    first, second = tmp_path / "cluster.enc", tmp_path / "cluster.enc.1"
    first.write_bytes(archive[:500])
    second.write_bytes(archive[500:])
    assert list_cluster_files(first) == [str(first), str(second)]
    second.write_bytes(damage(archive[500:]))
    assert list_cluster_files(first) == []
