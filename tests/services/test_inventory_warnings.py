"""Settings without effect get a warning, and the inventory still loads."""

import re

import pytest

from picluster.cli.main import main
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from tests.apps.compose.folder import HOME

ADDRESSES = '[addresses.web]\naddress = "192.168.1.200"\n[addresses.app]\naddress = "192.168.1.201"\n'
APP = f'{HOME}{ADDRESSES}[services.app]\nimage = "app:1"\naddress = "app"\n'
SITE = '[sites."app.home"]\nservice = "app"\nport = 8000\n'


@pytest.mark.parametrize(
    ("more", "key", "says"),
    [
        ('[volumes.data]\nnodes = ["pi1"]\nsize_mb = "2G"', "volumes.data.size_mb", "ignored"),
        ('[volumes.data]\nnodes = ["pi1"]\nsize = "2 GB"', "volumes.data.size", "ignored"),
        ('[backup]\nto = ""\nalso = "/mnt/usb"', "backup.also", "nothing is backed up"),
        ('options = ["--memory=much"]', "services.app.options", '"--memory" has no effect'),
        ('options = ["--blkio-weight", "10"]', "services.app.options", '"--blkio-weight" has no effect'),
        ('options = ["--pid=host"]', "services.app.options", "refuses"),
        ('ports = ["22:2222"]', "services.app.ports", "SSH"),
        ('after = ["db"]\n[services.db]\nunit = "db"\naddress = "web"', "services.app.after", "does not wait for db"),
        (f'options = ["--publish=127.0.0.1:8000:80/tcp"]\n{SITE}', 'sites."app.home".port', "loopback"),
        (f'ports = ["8080:8000"]\n{SITE}', 'sites."app.home".port', "does not publish port 8000"),
    ],
)
def test_a_setting_that_cannot_work_is_named_with_its_line(more, key, says):
    [warning] = list_inventory_warnings(APP + more, "home.toml")
    assert (warning.key, says in warning.wrong) == (key, True)
    assert (APP + more).splitlines()[warning.line - 1].startswith(key.rpartition(".")[2])


@pytest.mark.parametrize(
    "more",
    [
        f'ports = ["8000:80", "2222:22"]\n{SITE}',
        f'network = "host"\n{SITE}',
        'after = ["db"]\n[services.db]\nunit = "db"\naddress = "app"',
    ],
)
def test_working_settings_get_no_warning(more):
    assert list_inventory_warnings(APP + more, "home.toml") == []


def test_a_backup_to_nothing_is_no_backup():
    assert load(f'{APP}[backup]\nto = ""', "home.toml").backup is None


def test_check_prints_warnings_and_succeeds(tmp_path, capsys):
    (tmp_path / "home.toml").write_text(f'{APP}[backup]\nto = ""\nalso = "/mnt/usb"\n')
    assert main(["check", str(tmp_path / "home.toml")]) == 0
    assert re.match(r"warning: .*home.toml:\d+: backup.also: ", capsys.readouterr().err)
