"""When a card is checked, how a command enters a container, and that the manual knows each of our folders."""

import os
import re
from pathlib import Path

import pytest

import picluster
from picluster.provision.remote.failure import Failure
from picluster.services.card.system.direct_exec import parse_exec_arguments
from picluster.services.card.worker import is_check_due
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.system.container_entry import ContainerCommand, build_process

HOME = "HOME=/home/app"
FIRST = {"env": ["A=1", "B=2", HOME], "cwd": "/", "user": {"uid": 5, "gid": 5}, "capabilities": {"bounding": ["CAP_CHOWN"]}}


@pytest.mark.parametrize(
    ("percent", "checked_percent", "age_s", "is_due"),
    [
        (89, 0, 1e6, False),
        (90, 0, 5, True),
        (91, 90, 600, False),
        (89, 90, 600, False),
        (92, 90, 5, True),
        (98, 97, 5, True),
        (95, 95, 3_600, True),
        (100, 100, 5, False),
        (100, 100, 300, True),
        (20, 100, 5, True),
    ],
)
def test_a_card_is_counted_only_for_news(percent, checked_percent, age_s, is_due):
    assert is_check_due(percent, checked_percent, age_s) is is_due


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--interactive", FIRST | {"terminal": False, "args": ["rm", "--user=x", "--", "-f"]}),
        ("--tty --env=B=3=4 --workdir=/www", {"terminal": True, "env": ["TERM=xterm", "A=1", "B=3=4", HOME], "cwd": "/www"}),
        ("--user=www", {"user": {"uid": 33, "gid": 34, "additionalGids": [44]}, "env": ["A=1", "B=2"]}),
        ("--user=33:staff", {"user": {"uid": 33, "gid": 50}}),
        ("--user=7", {"capabilities": {"bounding": ["CAP_CHOWN"], "effective": [], "permitted": []}}),
        ("--user=0", {"capabilities": {name: ["CAP_CHOWN"] for name in ("bounding", "effective", "permitted")}}),
    ],
)
def test_a_command_gets_the_settings_of_its_container_and_its_own_options(tmp_path, options, expected):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/passwd").write_text("www:x:33:34::/:/bin/sh\napp:x:5:5::/home/app:/bin/sh\n")
    (tmp_path / "etc/group").write_text("staff:x:50:\nvideo:x:44:app,www\n")
    _, command = parse_exec_arguments(f"{options} wiki rm --user=x -- -f".split())
    process = build_process(FIRST, command, tmp_path)
    assert {key: process[key] for key in expected} == expected


def test_an_unknown_user_is_refused(tmp_path):
    with pytest.raises(Failure, match="/etc/passwd has no www"):
        build_process(FIRST, ContainerCommand(["sh"], user="www"), tmp_path)


def test_the_manual_has_a_limit_for_each_folder_that_picluster_keeps_on_a_card():
    package = Path(picluster.__file__).parent
    folder = re.compile(r"/var/(?:lib|cache|log|tmp)/picluster[a-z-]*")
    files = [file for pattern in ("*.py", "*.service") for file in package.rglob(pattern)]
    on_nodes = (file for file in files if not file.is_relative_to(package / "lab"))
    used = {name for file in on_nodes for name in folder.findall(file.read_text(encoding="utf-8"))}
    assert used == set(folder.findall((package.parent / "docs/reference/card-space.md").read_text(encoding="utf-8")))


def test_a_large_folder_of_settings_is_not_brought_to_the_cards(tmp_path):
    (tmp_path / "film").write_bytes(os.urandom(2_100_000))
    assert len(SeedSource(tmp_path, read_only=False).pack()) < 1_000, "it goes straight into the volume"
