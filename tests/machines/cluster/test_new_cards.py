"""A cluster with backups on a NAS gets three new cards, from a computer that does not know of its data."""

import re

from tests.machines.cluster.test_worst_days import BACKUP_ID, NAS, PIS, UNIT, Owner, logs_after_a_failure
from tests.machines.support.fresh import card_of, fresh, new, put_cards_in

DIARY = """
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "4 s"
size_mb = 150

[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "diary.unit" }
volumes = ["diary"]
"""
AUTHORIZE = 'mkdir -p /home/pi/.ssh; echo "$0" >/home/pi/.ssh/authorized_keys'


@fresh(4, powered=False, prepared=True, most_s=1_000.0)
def test_up_asks_the_repository_before_an_app_starts_empty(stage):
    owner, inventory, secrets = Owner(stage), stage.desk / "home.toml", stage.desk / "home.secrets"

    def authorize(key):
        stage.pi(NAS).run("runuser", "-u", "pi", "--", "sh", "-c", AUTHORIZE, key)

    with logs_after_a_failure(stage):
        new(stage, names=PIS)
        put_cards_in(stage, *PIS)
        base = f'{inventory.read_text()}\n[backup]\nto = "sftp:pi@{stage.world.address(NAS)}:/home/pi/backup"\n'
        inventory.write_text(base + DIARY)
        (stage.desk / "diary.unit").write_text(UNIT)
        owner.asks("up --yes --limit pi1")  # the NAS does not know the key yet, and the Pis come one after the other
        owner.asks("up --yes --limit pi2")
        owner.asks("up --yes", 0)
        assert not (secrets / "backup/first-setup").exists()
        authorize(key := (secrets / "backup/key.pub").read_text())
        owner.writes("diary", "january")
        owner.asks("backup", 0)

        (secrets / "had-data").unlink()
        for name in PIS:
            stage.world.cut(name)
        for name in PIS:
            stage.world.flash(name, card_of(stage, name))
            stage.world.plug(name)
        for name in PIS:
            stage.world.wait_for_ssh(name)
        for allowed, is_known in (("", False), (key, True)):
            authorize(allowed)
            owner.asks("up --yes", 2)
            assert (secrets / "had-data").exists() is is_known
            assert not any(stage.pi(name).run("sh", "-c", "ls /etc/picluster 2>/dev/null", check=False) for name in PIS)
        owner.types("recover")
        owner.until_served(diary="january")

        owner.asks("backup --new-repository", 0)
        newest = re.search(BACKUP_ID, owner.asks("backup diary --list", 0))[0]
        inventory.write_text(inventory.read_text().replace(DIARY, "\n"))
        owner.asks("up --yes", 0)
        assert newest in owner.asks("services remove diary --delete-data --dry-run", 0)
