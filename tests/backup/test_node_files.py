"""What a node notes of its backups, and whether the disk for them is there."""

import pytest

from picluster.backup.system.node_files import Records, require_backup_disk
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
