"""Packages: who has the lock, what was left half-way, whether lists are worth anything, and what came with what."""

from __future__ import annotations

import fcntl
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import STATE
from picluster.provision.remote.steps.apt import InstallPackages, remove_packages
from picluster.provision.remote.steps.dpkg import DpkgRecords, describe_dpkg_lock_holder
from tests.provision.remote.stage import Pretended

pytestmark = pytest.mark.slow

LOCK = "/var/lib/dpkg/lock-frontend"
HOLD = """
import fcntl, sys
file = open(sys.argv[1], "w")
fcntl.lockf(file, fcntl.LOCK_EX)
print("locked", flush=True)
sys.stdin.read()
"""


@contextmanager
def held(place: Path) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([sys.executable, "-c", HOLD, place], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stdout.readline() == b"locked\n"
        yield process
        process.stdin.close()


def noted(node: Pretended) -> list[str]:
    return [entry["name"] for entry in node.work().manifest.entries if entry["kind"] == "package"]


def test_packages_are_installed_once_and_all_that_came_is_noted(node: Pretended) -> None:
    assert node.do(InstallPackages(["nftables"]), InstallPackages(["nftables", "libc6"])) == [True, False]
    assert node.log == ["apt-get update", "apt-get install nftables"]
    assert noted(node) == ["libnftables1", "nftables"]
    assert "Setting up nftables ..." in node.said


def test_fresh_lists_are_fetched_again_only_where_they_lack_something(node: Pretended) -> None:
    node.put("/var/lib/apt/lists/main_Packages", "zsh\n")
    node.do(InstallPackages(["zsh"]))
    assert node.log == ["apt-get install zsh"]
    node.do(InstallPackages(["nftables"]))
    assert node.log[1:] == ["apt-get install nftables", "apt-get update", "apt-get install nftables"]


def test_old_lists_are_fetched_again(node: Pretended) -> None:
    node.put("/var/lib/apt/lists/main_Packages", "zsh\n")
    long_ago = time.time() - 2 * 86_400
    os.utime(node.at("/var/lib/apt/lists"), (long_ago, long_ago))
    node.do(InstallPackages(["zsh"]))
    assert node.log == ["apt-get update", "apt-get install zsh"]


def test_a_list_that_a_power_cut_has_emptied_is_deleted_and_fetched_again(node: Pretended) -> None:
    node.put("/var/lib/apt/lists/main_Packages", "zsh\n")
    damaged, lock = node.put("/var/lib/apt/lists/main_InRelease", "\0\0"), node.put("/var/lib/apt/lists/lock", "")
    node.do(InstallPackages(["zsh"]))
    assert node.log == ["apt-get update", "apt-get install zsh"]
    assert (damaged.exists(), lock.exists()) == (False, True)


def test_a_package_that_is_nowhere_is_named(node: Pretended) -> None:
    with pytest.raises(Failure, match=r"^nothing: no such package"):
        node.do(InstallPackages(["nothing"]))
    assert node.log.count("apt-get update") == 1


def test_a_wish_that_is_no_package_keeps_no_other_from_being_installed(node: Pretended) -> None:
    assert node.do(InstallPackages(["nftables", "htpo", "zsh"], wished=["htpo", "zsh"])) == [True]
    assert {"nftables", "zsh"} <= set(DpkgRecords(node.node()).installed)
    stamp = node.at(f"{STATE}/stamps/no-such-packages")
    assert stamp.read_text() == "htpo"
    node.put("/var/lib/apt/lists/main_Packages", "htpo\nnftables\nzsh\n")
    node.do(InstallPackages(["htpo"], wished=["htpo"]))
    assert stamp.read_text() == "", "it came with newer lists"


def test_what_apt_was_about_to_do_when_it_was_cut_is_known(node: Pretended) -> None:
    (node.home / "cut").touch()
    with pytest.raises(Failure, match="apt-get"):
        node.do(InstallPackages(["nftables"]))
    assert noted(node) == ["libnftables1", "nftables"]
    assert not node.at(f"{STATE}/incoming").exists()


def test_what_a_cut_run_has_not_read_is_read_by_the_next(node: Pretended) -> None:
    node.do(InstallPackages(["zsh"]))
    node.put(f"{STATE}/incoming", "VERSION 2\nA=b\n\nlate - < 1.0 /late.deb\n")
    assert node.do(InstallPackages(["zsh"])) == [False]
    assert noted(node) == ["zsh", "late"]


def test_a_dpkg_that_was_cut_off_is_repaired_first(node: Pretended) -> None:
    node.put("/var/lib/dpkg/updates/0001", "")
    assert DpkgRecords(node.node()).is_broken
    assert node.do(InstallPackages(["zsh"]), InstallPackages(["zsh"])) == [True, False]
    assert node.log == ["dpkg --force-confold --configure -a", "apt-get update", "apt-get install", "apt-get install zsh"]


def test_a_half_configured_package_counts_as_broken(node: Pretended) -> None:
    with (node.home / "status").open("a") as file:
        file.write("half-configured\tlinux-image\t6.1\tamd64\nconfig-files\tgone\t1\tamd64\n")
    assert DpkgRecords(node.node()).is_broken
    assert node.do(InstallPackages(["libc6"])) == [True]
    assert not DpkgRecords(node.node()).is_broken


def test_whoever_has_the_lock_is_named_and_waited_for(node: Pretended) -> None:
    place = node.put(LOCK, "")
    assert describe_dpkg_lock_holder(node.node()) == ""
    with held(place) as process:
        node.put(f"/proc/{process.pid}/comm", "unattended-upgr\n")

        def released(text: str) -> None:
            node.waited.append(text)
            assert process.stdin is not None
            process.stdin.close()

        node.controller.report_wait = released
        assert node.do(InstallPackages(("zsh",))) == [True]
        assert node.waited == [f"unattended-upgr (process {process.pid}) holds dpkg's lock"]


def test_nobody_waits_for_a_lock_in_vain_when_the_controller_is_gone(node: Pretended) -> None:
    with held(node.put(LOCK, "")):
        node.controller.is_disconnected = lambda: True
        with pytest.raises(Failure, match="the connection ended while waiting"):
            node.do(InstallPackages(("zsh",)))
    assert node.log == []


def test_a_lock_of_ones_own_process_is_none(node: Pretended) -> None:
    """POSIX locks exclude others only, and apt's is asked about by nobody else."""
    with node.put(LOCK, "").open("w") as file:
        fcntl.lockf(file, fcntl.LOCK_EX)
        assert describe_dpkg_lock_holder(node.node()) == ""


def test_what_others_need_by_now_stays(node: Pretended) -> None:
    node.do(InstallPackages(["nftables"]))
    (node.home / "needed").write_text("libnftables1")
    entries = [entry for entry in node.work().manifest.entries if entry["kind"] == "package"]
    assert remove_packages(node.work(), entries)
    assert "keeping the package libnftables1: other packages need it" in node.said
    assert "nftables" not in DpkgRecords(node.node()).installed
    assert not remove_packages(node.work(), [entry for entry in entries if entry["name"] == "nftables"])
