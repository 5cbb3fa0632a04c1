"""The section `[backup]`, and the dumps of services: what they become, and what is said of each mistake."""

import pytest

from picluster.core.model.backup import Backup
from picluster.errors import InventoryError
from picluster.inventory import load

STACK = """\
[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.home]
address = "192.168.1.54"
[volumes.home]
nodes = ["pi1"]
[services.home]
unit = "home.service"
address = "home"
volumes = ["home"]
"""


def mistakes(text):
    with pytest.raises(InventoryError) as caught:
        load(STACK + text, "home.toml")
    return [(mistake.key, f"{mistake.wrong}. {mistake.fix}") for mistake in caught.value.mistakes]


def test_a_node_alone_is_enough():
    backup = load(f'{STACK}[backup]\nto = "pi3"\n', "home.toml").backup
    assert backup == Backup("pi3", "03:30", 7, 4, 6, ())
    assert (backup.node, backup.path) == ("pi3", "")
    assert load(STACK, "home.toml").backup is None


def test_all_keys():
    text = 'dump = "dump-it > /srv/home/dump"\n[backup]\nto = "/mnt/usb"\nat = "22:05"\ndays = 3\nweeks = 0\nmonths = 1\n'
    inventory = load(f'{STACK}{text}without = ["home"]\n', "home.toml")
    assert inventory.backup == Backup("/mnt/usb", "22:05", 3, 0, 1, ("home",))
    assert (inventory.backup.node, inventory.backup.path) == ("", "/mnt/usb")
    assert inventory.services[0].dump == "dump-it > /srv/home/dump"


@pytest.mark.parametrize("to", ["rest:https://me@nas.lan:8000/home", "sftp:me@nas:/backup", "s3:s3.example.org/home"])
def test_repositories_of_restic(to):
    backup = load(f'{STACK}[backup]\nto = "{to}"\n', "home.toml").backup
    assert (backup.to, backup.node, backup.path) == (to, "", "")


@pytest.mark.parametrize(
    ("text", "key", "says"),
    [
        ("", "to", 'to = "pi3"'),
        ('to = "pi4"', "to", 'Perhaps you mean "pi'),
        ('to = "/"', "to", "not a directory path"),
        ('to = "ftp:nas"', "to", "rest:https://"),
        ('to = "usb/disk"', "to", "not a valid backup destination"),
        ('to = "rest:https://me:word@nas/home"', "to", "contains a password"),
        ('to = "rest:http://me@[fd00::1/home"', "to", "no valid host"),
        ('to = "pi3"\nalso = "pi2"', "also", "not a disk or a server"),
        ('to = "/mnt/usb"\nalso = "/mnt/usb"', "also", "already the first destination"),
        ('to = "pi3"\nat = "3:30"', "at", "not a time of day"),
        ('to = "pi3"\ndays = 0', "days", "from 1 to 1_000"),
        ('to = "pi3"\nwithout = ["hom"]', "without", 'Perhaps you mean "home"'),
    ],
)
def test_each_mistake_is_named_with_its_fix(text, key, says):
    [(found, words)] = mistakes(f"[backup]\n{text}\n")
    assert found == f"backup.{key}"
    assert says in words


def test_a_dump_needs_a_volume():
    [(found, words)] = mistakes('[services.dns]\nunit = "dns.service"\nrun = "everywhere"\ndump = "save"\n')
    assert found == "services.dns.dump"
    assert 'volumes = ["home"]' in words
