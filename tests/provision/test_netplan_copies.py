"""The program around NetworkManager's start, with a power cut at each state in which it can leave netplan's files."""

import os
import subprocess

import pytest

from picluster.provision.network_settings import NETPLAN_PROGRAM
from picluster.provision.software.standalone import build_standalone_program
from tests.support.standalone import install_program

pytestmark = pytest.mark.slow

SETTINGS = {"90-NM-cable.yaml": "cable\n", "90-NM-wi fi.yaml": "password\n"}


class Pi:
    def __init__(self, root):
        self.root = root
        self.program = install_program(root, "picluster-netplan", build_standalone_program(NETPLAN_PROGRAM))
        self.folder = root / "netplan"
        self.folder.mkdir()
        self.write(SETTINGS)
        (root / "bin").mkdir()
        (root / "bin/netplan").write_text(f'#!/bin/sh\necho "$*" >>"{root}/calls"\n')
        (root / "bin/netplan").chmod(0o755)

    def run(self, *steps):
        environment = {**os.environ, "PATH": f"{self.root}/bin:{os.environ['PATH']}"}
        for step in steps:
            subprocess.run([self.program, step, self.folder, self.root / "copies"], check=True, env=environment)

    def write(self, files):
        for name, text in files.items():
            if text is None:
                (self.folder / name).unlink()
            else:
                (self.folder / name).write_text(text)
                (self.folder / name).chmod(0o600)

    def read(self):
        return {file.name: file.read_text() for file in self.folder.iterdir()}


@pytest.mark.parametrize(("steps", "left"), [(["before"], ""), (["before"], None), (["before", "after"], "")])
def test_the_settings_survive_two_cuts_in_a_row(tmp_path, steps, left):
    pi = Pi(tmp_path)
    for _ in range(2):
        pi.run(*steps)
        pi.write(dict.fromkeys(SETTINGS, left))
    pi.run("before")
    assert pi.read() == SETTINGS
    assert (tmp_path / "calls").read_text() == "generate\n" * 2
    assert not any(path.stat().st_mode & 0o077 for path in (tmp_path / "copies", *pi.folder.iterdir()))


def test_what_the_owner_edits_or_deletes_stays_so(tmp_path):
    pi = Pi(tmp_path)
    pi.run("before", "after")
    pi.write({"90-NM-cable.yaml": "edited\n", "90-NM-wi fi.yaml": None, "empty.yaml": ""})
    edited = pi.read()
    pi.run("before")
    assert pi.read() == edited
    assert not (tmp_path / "calls").exists()
    pi.write({"90-NM-cable.yaml": ""})
    pi.run("before", "after")
    assert pi.read() == edited
    assert [file.name for file in (tmp_path / "copies").iterdir()] == ["90-NM-cable.yaml"]


def test_a_copy_that_fails_does_not_bring_deleted_files_back(tmp_path):
    pi = Pi(tmp_path)
    pi.run("before")
    pi.write({"new.yaml": "new\n"})
    (tmp_path / "copies/new.yaml.new").mkdir()
    with pytest.raises(subprocess.CalledProcessError):
        pi.run("after")
    pi.write({"new.yaml": None, "90-NM-cable.yaml": None})
    pi.run("before")
    assert list(pi.read()) == ["90-NM-wi fi.yaml"]


DAMAGE = {"zeros": "\0" * 9, "zeros at the end": "pass\0\0\0\0\0", "zeros in front": "\0\0\0\0word\n", "cut short": "pass"}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_file_is_restored_and_never_replaces_its_copy(tmp_path, damage):
    pi = Pi(tmp_path)
    for _ in range(2):
        pi.run("before")
        pi.write({"90-NM-wi fi.yaml": DAMAGE[damage]})
    pi.run("before", "after")
    assert pi.read() == SETTINGS


def test_zeros_are_neither_saved_nor_restored(tmp_path):
    pi = Pi(tmp_path)
    pi.run("before")
    pi.write({"90-NM-wi fi.yaml": "\0" * 9, "90-NM-cable.yaml": ""})
    (tmp_path / "copies/90-NM-cable.yaml").write_text("\0" * 6)
    pi.run("after", "before")
    assert pi.read() == {**SETTINGS, "90-NM-cable.yaml": ""}


def test_a_file_that_the_owner_has_shortened_stays_so(tmp_path):
    pi = Pi(tmp_path)
    pi.run("before", "after")
    pi.write({"90-NM-wi fi.yaml": "pass"})
    pi.run("before", "after", "before")
    assert pi.read()["90-NM-wi fi.yaml"] == "pass"


def test_a_restored_file_keeps_its_permissions_and_time(tmp_path):
    pi = Pi(tmp_path)
    file = pi.folder / "90-NM-cable.yaml"
    file.chmod(0o640)
    os.utime(file, (1000, 1000))
    pi.run("before")
    file.unlink()
    pi.run("before")
    assert (file.stat().st_mode & 0o777, file.stat().st_mtime) == (0o640, 1000)


def test_an_unreadable_file_does_not_keep_others_from_being_restored(tmp_path):
    pi = Pi(tmp_path)
    pi.run("before")
    pi.write(dict.fromkeys(SETTINGS))
    (pi.folder / "90-NM-cable.yaml").mkdir()
    with pytest.raises(subprocess.CalledProcessError):
        pi.run("before")
    assert (pi.folder / "90-NM-wi fi.yaml").read_text() == "password\n"
    assert (tmp_path / "copies/90-NM-cable.yaml").read_text() == "cable\n"
