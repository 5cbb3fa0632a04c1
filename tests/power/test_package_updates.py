"""The node's part of `system-update`, with real apt and dpkg in a directory."""

import os
import re
import shutil
import subprocess
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from picluster.errors import ProvisionError
from picluster.lab.booted import apt_repository
from picluster.power.remote.updates import (
    Package,
    PendingUpdates,
    download_updates,
    install_updates,
    list_updates,
    remove_old_kernels,
)
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.system_settings import build_apt_settings
from tests.controller.shells import Answering
from tests.machines.cards.damage import DAMAGES
from tests.provision.remote.stage import Session

pytestmark = [pytest.mark.slow, pytest.mark.needs("root")]


class Pi:
    def __init__(self, folder):
        self.folder, self.root = folder, folder / "root"
        for name in ("etc/apt/apt.conf.d", "var/lib/dpkg/updates", "var/lib/apt/lists", "var/cache/apt/archives", "run"):
            (self.root / name).mkdir(parents=True)
        (self.root / "var/log/apt").mkdir(parents=True)
        (self.root / "var/lib/dpkg/status").touch()
        self.count = self.root / "count"
        self.dpkg = [f"--root={self.root}", f"--log={folder}/log", "--force-script-chrootless"]
        options = " ".join(f'"{option}";' for option in self.dpkg)
        (folder / "apt.conf").write_text(f'Dir "{self.root}";\nDPkg::Options {{ {options} }};\nAPT::Sandbox::User "root";\n')
        (self.root / "etc/apt/apt.conf.d/15picluster").write_text(build_apt_settings(str(self.count)))
        self.environment = {"APT_CONFIG": str(folder / "apt.conf"), "DPKG_ROOT": str(self.root)}

    def pack(self, suite, name, version, more="", script=""):
        tree, archive = self.folder / f"{name}-{version}/DEBIAN", self.folder / suite
        tree.mkdir(parents=True)
        archive.mkdir(exist_ok=True)
        control = apt_repository.CONTROL_TEMPLATE.format(name=name, description=name).replace("1.0", version)
        (tree / "control").write_text(control + more)
        if script:
            (tree / "postinst").write_text(f"#!/bin/sh\n{script}\n")
            (tree / "postinst").chmod(0o755)
        package = archive / f"{name}.deb"
        subprocess.run(["dpkg-deb", "--build", tree.parent, package], check=True, capture_output=True)
        return package

    def has(self, *names, version="1"):
        packages = [self.pack("installed", name, version) for name in names]
        subprocess.run(["dpkg", *self.dpkg, "--install", *packages], check=True, capture_output=True)

    def gets(self, *suites):
        for suite in suites:
            apt_repository.build_repository(self.folder / suite)
            release = self.folder / suite / "Release"
            release.write_text(f"Suite: {suite}\n{release.read_text()}")
        lines = [f"deb [trusted=yes] copy:{self.folder / suite} ./\n" for suite in suites]
        (self.root / "etc/apt/sources.list").write_text("".join(lines))

    def ask(self, function):
        request = call(function, "me")
        with Session(self.environment) as session:
            return send(Answering(session.call(self.root, request)), request)


@pytest.fixture
def pi(tmp_path):
    return Pi(tmp_path)


def test_updates_are_listed_counted_and_installed_and_no_package_is_removed(pi):
    pi.has("ssl", "linux-image-rpi", "greedy", "victim")
    pi.pack("stable-security", "ssl", "2")
    pi.pack("stable", "linux-image-rpi", "2", "Depends: linux-image-6\n")
    pi.pack("stable", "linux-image-6", "2")
    pi.pack("stable", "greedy", "2", "Conflicts: victim\n")
    pi.gets("stable", "stable-security")
    waiting = pi.ask(list_updates)
    assert set(waiting.packages) == {
        Package("ssl", "1", "2", security=True),
        Package("linux-image-rpi", "1", "2", boot=True),
        Package("linux-image-6", "", "2", boot=True),
    }
    assert (waiting.held_back, waiting.reboot, waiting.stale_lists, pi.count.read_text()) == (("greedy",), "", "", "1\n")
    assert pi.ask(download_updates).packages == waiting.packages
    assert pi.ask(install_updates) == PendingUpdates(held_back=("greedy",), reboot="a package requires it")
    assert pi.count.read_text() == "0\n"
    assert not (pi.root / "var/lib/picluster/incoming").exists(), "`reset` would remove the new kernel"


@pytest.mark.parametrize("damage", DAMAGES)
@pytest.mark.parametrize("pattern", ["*_Release", "*_Packages*", "*_*"])
def test_package_lists_that_a_power_cut_has_damaged_are_fetched_again(pi, pattern, damage):
    """Over HTTP, apt keeps a list unless the server has a newer one."""
    pi.has("ssl")
    pi.pack("stable", "ssl", "2")
    pi.gets("stable")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=pi.folder)) as server:
        Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        source = f"deb [trusted=yes] http://127.0.0.1:{server.server_port}/stable ./\n"
        (pi.root / "etc/apt/sources.list").write_text(source)
        (pi.root / "etc/apt/apt.conf.d/direct").write_text('Acquire::http::Proxy "DIRECT";\n')
        try:
            before = pi.ask(list_updates)
            files = list((pi.root / "var/lib/apt/lists").glob(pattern))
            assert files
            for file in files:
                damage(file)
            (pi.root / "var/cache/apt/pkgcache.bin").unlink(missing_ok=True)
            assert pi.ask(list_updates) == before == PendingUpdates((Package("ssl", "1", "2"),))
        finally:
            server.shutdown()


def test_fixes_from_the_archive_of_raspberry_pi_count_as_security_updates(pi):
    versions = {
        "libssl3t64": ("3.5.4-1~deb13u1+rpt1", "3.5.6-1~deb13u1+rpt1", True),
        "libc-bin": ("2.41-12+rpt1", "2.41-12+rpt1+deb13u1", True),
        "linux-image-rpi-v8": ("1:6.12.47-1+rpt1", "1:6.12.62-1+rpt1", True),
        "raspberrypi-kernel": ("1:1.20230317-1", "1:1.20230405-1", True),
        "libavutil57": ("8:5.1.6-0+deb12u1+rpt2", "8:5.1.6-0+deb12u1+rpt3", False),
        "libcamera": ("0.5.1+rpt20250722-1", "0.5.2+rpt20250903-1", False),
        "tzdata": ("2025b-4", "2025b-4+deb13u1", False),
    }
    for name, (old, new, _) in versions.items():
        pi.has(name, version=old)
        pi.pack("stable", name, new)
    pi.gets("stable")
    found = {package.name: (package.old, package.new, package.security) for package in pi.ask(list_updates).packages}
    assert (found, pi.count.read_text()) == (versions, "4\n")


def test_old_kernels_are_removed_but_not_the_running_one_and_no_other_package(pi):
    kernels = [f"linux-{kind}-6.12.{number}+rpt-rpi-v8" for number in (4, 47, 75) for kind in ("image", "headers")]
    pi.has(*kernels, "needless")
    newest = pi.pack("installed", "linux-image-rpi-v8", "1", f"Depends: {', '.join(kernels[-2:])}\n")
    subprocess.run(["dpkg", *pi.dpkg, "--install", newest], check=True, capture_output=True)
    subprocess.run(["apt-mark", "auto", *kernels, "needless"], env=os.environ | pi.environment, check=True)
    (pi.root / "proc/sys/kernel").mkdir(parents=True)
    (pi.root / "proc/sys/kernel/osrelease").write_text("6.12.47+rpt-rpi-v8\n")
    pi.ask(remove_old_kernels)
    left = set(re.findall(r"Package: (\S+)", (pi.root / "var/lib/dpkg/status").read_text()))
    assert left == {*kernels[2:], "linux-image-rpi-v8", "needless"}


def test_a_full_boot_partition_is_noticed_before_anything_is_installed(pi):
    boot = pi.root / "boot/firmware"
    boot.mkdir(parents=True)
    pi.has("linux-image-rpi")
    pi.pack("stable", "linux-image-rpi", "2")
    pi.gets("stable")
    pi.ask(list_updates)
    subprocess.run(["mount", "--types=tmpfs", "--options=size=8000000", "boot", boot], check=True)
    try:
        for name, size_mb in (("kernel8.img", 1), ("initramfs8", 2), ("holiday.jpg", 4)):
            (boot / name).write_bytes(bytes(size_mb * 10**6))
        with pytest.raises(ProvisionError, match="/boot/firmware has 1 MB free, but the updates need 3 MB"):
            pi.ask(download_updates)
        (boot / "holiday.jpg").unlink()
        assert pi.ask(download_updates).packages
    finally:
        subprocess.run(["umount", boot], check=True)


def test_updates_that_do_not_fit_on_the_card_are_not_installed(pi):
    pi.has("huge")
    pi.pack("stable", "huge", "2", f"Installed-Size: {shutil.disk_usage(pi.root).total // 1_000 + 10**6}\n")
    pi.gets("stable")
    pi.ask(list_updates)
    with pytest.raises(ProvisionError, match=r"/ has \d+ MB free, but the updates need"):
        pi.ask(download_updates)


def test_a_failed_installation_is_reported_and_completed_by_the_next_run(pi):
    pi.has("fragile")
    pi.pack("stable", "fragile", "2", script=f"test -e {pi.folder}/mended")
    pi.gets("stable")
    pi.ask(list_updates)
    with pytest.raises(ProvisionError, match="apt-get upgrade failed: dpkg: error processing package fragile"):
        pi.ask(install_updates)
    shutil.rmtree(pi.folder / "stable")
    found = pi.ask(list_updates)
    assert found.interrupted
    assert "apt-get update failed" in found.stale_lists
    (pi.folder / "mended").touch()
    assert pi.ask(install_updates) == PendingUpdates()


def test_a_program_that_runs_with_a_replaced_library_needs_a_reboot(pi):
    line = "7f00-7f10 {} 00026000 b3:02 1234    {} (deleted)\n"
    for number, name, maps in (
        ("1", "systemd", line.format("r-xp", "/usr/lib/aarch64-linux-gnu/libc.so.6")),
        ("2", "node", line.format("r-xp", "/memfd:code") + line.format("r--p", "/usr/lib/locale/locale-archive")),
    ):
        (pi.root / "proc" / number).mkdir(parents=True)
        (pi.root / "proc" / number / "comm").write_text(name)
        (pi.root / "proc" / number / "maps").write_text(maps)
    assert pi.ask(list_updates).reboot == "outdated code is still running in systemd"


@pytest.mark.parametrize(
    ("old", "new", "is_new"),
    [
        ("12.4+deb12u5", "12.4+deb12u11", False),
        ("12.4+rpi1+deb12u5", "13.8+rpi1", True),
        ("13ubuntu10", "13ubuntu10.2", False),
        ("13ubuntu10.2", "14ubuntu3", True),
    ],
)
def test_a_new_release_is_recognised(old, new, is_new):
    assert PendingUpdates((Package("base-files", old, new),)).new_release is is_new
