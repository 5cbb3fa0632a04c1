"""The real dpkg is killed before each of its renames, which commit its files and records. The next update repairs it."""

import itertools
import os
import shlex
import shutil
import signal
import subprocess

import pytest

from picluster.lab.booted.apt_repository import build_repository
from picluster.power.remote import updates
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.apt import repair_dpkg
from picluster.provision.remote.steps.dpkg import DpkgRecords
from tests.needs import need

pytestmark = [pytest.mark.slow, pytest.mark.skipif(not shutil.which("apt-get"), reason="needs Debian's apt and dpkg")]

NAMES = ("base", "tool")
FOLDERS = ("etc/apt/preferences.d", "etc/apt/sources.list.d", "var/lib/dpkg/updates", "var/cache/apt", "var/log/apt", "run")


def build_package(archive, name, version):
    tree = archive.parent / f"{name}-{version}"
    (tree / "DEBIAN").mkdir(parents=True)
    (tree / "DEBIAN").chmod(0o755)
    depends = f"Depends: base (= {version})\n" if name == "tool" else ""
    (tree / "DEBIAN/control").write_text(
        f"Package: {name}\nVersion: {version}\nArchitecture: all\n{depends}Maintainer: picluster\nDescription: a file\n"
    )
    for script in ("preinst", "postinst", "prerm", "postrm"):
        (tree / "DEBIAN" / script).write_text("#!/bin/sh\n")
        (tree / "DEBIAN" / script).chmod(0o755)
    (tree / name).write_text(version)
    package = archive / f"{name}_{version}.deb"
    archive.mkdir(exist_ok=True)
    subprocess.run(["dpkg-deb", "--build", tree, package], check=True, capture_output=True)
    return str(package)


class System:
    """A root directory in which apt and dpkg work. Its archive has version 2 of each package, and no longer version 1."""

    def __init__(self, directory, monkeypatch):
        self.root, self.archive, programs = directory / "root", directory / "archive", directory / "bin"
        self.old = [build_package(directory / "old", name, "1") for name in NAMES]
        self.new = [build_package(self.archive, name, "2") for name in NAMES]
        build_repository(self.archive)
        for folder in FOLDERS:
            (self.root / folder).mkdir(parents=True)
        (self.root / "var/lib/dpkg/status").touch()
        (self.root / "etc/apt/sources.list").write_text(f"deb [trusted=yes] copy:{self.archive} ./\n")
        programs.mkdir()
        options = (f"--root={self.root}", "--log=/dev/null", "--force-not-root,bad-path,script-chrootless,unsafe-io")
        (programs / "dpkg").write_text(f'#!/bin/sh\nexec {shlex.join([shutil.which("dpkg"), *options])} "$@"\n')
        (programs / "dpkg").chmod(0o755)
        (directory / "apt.conf").write_text(f'Dir "{self.root}"; Dir::Bin::dpkg "{programs}/dpkg";\n')
        monkeypatch.setenv("APT_CONFIG", str(directory / "apt.conf"))
        monkeypatch.setenv("DPKG_ADMINDIR", str(self.root / "var/lib/dpkg"))
        monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
        self.node = Node(str(self.root), Commands())
        updates.list_updates(self.node, "me")

    def interrupt(self, *arguments):
        """Kills dpkg later and later, always from the same start, and yields in each new state of its records."""
        saved, seen = shutil.copytree(self.root, self.root.with_name("saved")), set()
        for number in itertools.count(1):
            kill = ["strace", "-o/dev/null", f"--inject=/^rename:signal=KILL:when={number}"]
            code = subprocess.run([*kill, "dpkg", *arguments], capture_output=True, check=False).returncode
            if code == 0:
                return
            assert code == -signal.SIGKILL
            state = self.node.commands.ask("dpkg-query", "--show", "--showformat=${Package} ${Version} ${Status}, ")
            if state not in seen:
                seen.add(state)
                yield state
            shutil.rmtree(self.root)
            shutil.copytree(saved, self.root)

    def update(self):
        updates.list_updates(self.node, "me")
        updates.install_updates(self.node, "me")
        assert not DpkgRecords(self.node).is_broken
        installed = DpkgRecords(self.node).installed
        assert installed == {name: (self.root / name).read_text() for name in installed}
        return installed


@pytest.fixture
def system(tmp_path, monkeypatch):
    need("strace")
    return System(tmp_path, monkeypatch)


def test_an_upgrade_is_finished(system):
    system.node.commands.run("dpkg", "--install", *system.old)
    results = {state: system.update() for state in system.interrupt("--install", *system.new)}
    assert "base 2 install reinstreq unpacked, tool 1 install ok installed, " in results
    assert results == {state: {"base": "2", "tool": "2"} for state in results}


def test_each_package_that_dpkg_has_begun_to_install_is_installed(system):
    results = {state: system.update() for state in system.interrupt("--install", *system.new)}
    assert "base 2 install reinstreq half-installed, " in results
    assert results == {state: {name: "2" for name in NAMES if name in state} for state in results}


def test_a_removal_does_not_block_updates(system):
    system.node.commands.run("dpkg", "--install", *system.old)
    results = {state: system.update() for state in system.interrupt("--purge", *NAMES)}
    assert results["base 1 purge ok installed, tool 1 purge ok half-installed, "] == {"base": "2"}


def test_a_package_whose_dependency_cannot_be_met_is_not_removed(system):
    system.node.commands.run("dpkg", "--install", *system.old)
    system.node.commands.run("dpkg", "--unpack", system.new[0])
    (system.archive / "tool_2.deb").unlink()
    build_repository(system.archive)
    shutil.rmtree(system.root / "var/lib/apt/lists")
    with pytest.raises(Failure, match="Packages need to be removed"):
        repair_dpkg(StepContext(system.node))
    assert DpkgRecords(system.node).installed == {"base": "2", "tool": "1"}
