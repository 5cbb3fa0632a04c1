"""The last lines of a backup and a restore say where the data is."""

from picluster.backup.commands.backup import describe_backup_result
from picluster.backup.commands.data_replacement import describe_restored_service
from picluster.core.conditions.reasons import Code
from tests.core.conditions.snapshots import RUNNING, once


def test_a_backup_says_where_it_went():
    amounts = {"bytes": 9, "files": 2, "changed_files": 2, "took_s": 1}
    result = {"service": "wiki", "node": "pi1", "failure": "", "note": "", **amounts}
    assert describe_backup_result(result, "pi3").startswith("✓ wiki from pi1 to pi3: ")
    assert describe_backup_result({**result, "place": "/mnt/usb"}, "pi3").startswith("✓ wiki from pi1 to /mnt/usb: ")


def test_a_restore_says_if_the_data_is_on_one_pi_only():
    assert describe_restored_service(once(RUNNING)) == "is running on pi1 again"
    assert describe_restored_service(once((RUNNING, Code.ONE_COPY))) == "is running on pi1 again; no other Pi has a copy yet"
