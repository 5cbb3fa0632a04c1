"""A place for backups is accepted without a word exactly if restic can parse it."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from picluster.backup.inventory import KINDS
from picluster.errors import InventoryError
from picluster.inventory.loader import list_inventory_warnings
from tests.apps.compose.folder import HOME

ENDINGS = ("", "/a", ":a", ":/a")
PLACES = [
    *(f"{kind}:my-bucket{ending}" for kind in ("b2", "azure", "gs", "swift", "rclone") for ending in ENDINGS),
    *(f"sftp:{start}me@127.0.0.1{ending}" for start in ("", "//") for ending in ENDINGS[:2]),
    *("sftp:me@127.0.0.1:a", "sftp:me@127.0.0.1:/a"),
    *(f"s3:{start}127.0.0.1:1{ending}" for start in ("", "http://") for ending in ENDINGS[:2]),
    *(f"rest:http://127.0.0.1:1{ending}" for ending in ENDINGS[:2]),
]


def is_parsed(place):
    """Nothing listens, and no login is known, so it gets no further."""
    options = ("--no-cache", "--option=sftp.command=false", "--option=rclone.program=false")
    environment = {"PATH": os.environ["PATH"], "RESTIC_PASSWORD": "a"}
    try:
        done = subprocess.run(
            ["restic", *options, "-r", place, "cat", "config"], env=environment, check=False, capture_output=True, timeout=3
        )
    except subprocess.TimeoutExpired:
        return True
    return b"parsing repository location failed" not in done.stderr


def remarks(keys):
    try:
        return " ".join(map(str, list_inventory_warnings(f"{HOME}[backup]\n{keys}\n", "home.toml")))
    except InventoryError as error:
        return str(error)


@pytest.mark.needs("restic")
def test_each_kind_in_each_form():
    assert {place.partition(":")[0] for place in PLACES} == set(KINDS)
    with ThreadPoolExecutor(8) as pool:
        parsed = dict(zip(PLACES, pool.map(is_parsed, PLACES), strict=True))
    assert {place: not remarks(f'to = "{place}"') for place in PLACES} == parsed
    assert {place: not remarks(f'to = "pi3"\nalso = "{place}"') for place in PLACES} == parsed


@pytest.mark.parametrize(
    ("keys", "remark"),
    [
        ('to = "/mnt/usb"\nalso = "/mnt//usb/"', "the same as the first destination"),
        ('to = "rest:https://me:a/b@nas.lan/home"', "contains a password"),
        ('to = "rest:https://me:a#b@nas.lan/home"', "contains a password"),
    ],
)
def test_other_spellings(keys, remark):
    assert remark in remarks(keys)
