"""picluster as a contestant: the real pool and the real node program, on nodes that are directories."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from benchmarks.provisioning.hosts import Host
from benchmarks.provisioning.job import write_job
from benchmarks.provisioning.pool import JobNodes, Onlooker
from benchmarks.provisioning.recipe import Recipe
from benchmarks.provisioning.values import values_of
from picluster.core.model.inventory import Node
from picluster.errors import AccessError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.shell import Shell
from tests.controller.shells import ChildShell
from tests.provision.remote.stage import Pretended, everything
from tests.support.python import NODE_PYTHON, SHEBANG

pytestmark = [
    pytest.mark.scenario,
    pytest.mark.needs("root"),
]

NAMES = ("pi1", "pi2")
WITH_ITS_OPT = '/usr/bin/mount --bind "$0" /opt && exec "$@"'
"""A root that is a directory; but a link to /opt/ballast-… leads into this machine's /opt, so the node's has to be there."""


class Lot:
    """Fresh nodes, and a pool that has the job to do. Whoever is in `unreachable` is not there."""

    def __init__(self, place: Path) -> None:
        self.hosts = {name: Host(name, "192.0.2.1", "pi", place / "key", place / "known_hosts") for name in NAMES}
        self.job = place / "job"
        write_job(self.job, list(self.hosts.values()))
        self.nodes = {name: fresh(place / name) for name in NAMES}
        self.unreachable: set[str] = set()
        self._recipe = Recipe(self.job)
        self.pool = NodePool(self._open, Prompts(Onlooker()))

    @property
    def site(self) -> JobNodes:
        return JobNodes(self.pool, NAMES, lambda name: self._recipe.resources(self.hosts[name]))

    def _open(self, node: Node) -> Shell:
        if node.name in self.unreachable:
            raise AccessError("no answer on port 22")
        pretended = self.nodes[node.name]
        words = ("/usr/bin/unshare", "--mount", "/bin/sh", "-c", WITH_ITS_OPT)
        return ChildShell(pretended, lambda _line, _root: (0, ()), (*words, str(pretended.at("/opt")), NODE_PYTHON))


def fresh(place: Path) -> Pretended:
    place.mkdir()
    node = Pretended(place)
    for program in (file for file in node.programs.iterdir() if not file.is_symlink()):  # the tests' Python may be in /opt
        program.write_text(program.read_text().replace(SHEBANG, f"#!{NODE_PYTHON} -IS"))
    (node.home / "mirror").write_text("rsync\ntree\n")
    node.unit("ssh.service", enabled="enabled", active="active")
    node.unit("ballast.service")
    node.put("/proc/sys/net/ipv4/ip_nonlocal_bind", "0\n")
    node.put("/boot/firmware/cmdline.txt", "console=tty1 rootwait\n")
    node.put("/home/pi/.ssh/authorized_keys", "ssh-ed25519 AAAA the controller's\n", 0o600)
    return node


@pytest.fixture
def lot(tmp_path: Path) -> Iterator[Lot]:
    made = Lot(tmp_path)
    with made.pool:
        yield made


def test_a_dry_run_tells_all_and_changes_nothing(lot: Lot, capsys: pytest.CaptureFixture[str]) -> None:
    before = {name: everything(node.root) for name, node in lot.nodes.items()}
    assert lot.site.plan() == {}
    assert {name: everything(node.root) for name, node in lot.nodes.items()} == before
    told = capsys.readouterr().out
    for what in (
        "host name",
        "time zone",
        "rsync, tree",
        "user ballast",
        "authorized_keys",
        "sshd",
        "software",
        "cluster.key",
    ):
        assert what in told
    assert "on 2 of 2 nodes" in told


def test_the_job_is_done_once_and_then_there_is_nothing_to_do(lot: Lot, capsys: pytest.CaptureFixture[str]) -> None:
    assert lot.site.provision() == {}
    for name, node in lot.nodes.items():
        assert is_done(lot, name, node)
    capsys.readouterr()
    logs = [node.log for node in lot.nodes.values()]
    assert lot.site.provision() == {}
    assert capsys.readouterr().out == "pi1, pi2: nothing to do\n"
    assert [node.log for node in lot.nodes.values()] == logs


def is_done(lot: Lot, name: str, node: Pretended) -> bool:
    """By what the check of all contestants looks at."""
    values = values_of(lot.job, lot.hosts[name])
    assert node.at("/etc/hostname").read_text() == f"{name}\n"
    assert f"127.0.1.1\t{name}\n" in node.at("/etc/hosts").read_text()
    assert str(node.at("/etc/localtime").readlink()) == f"/usr/share/zoneinfo/{values['time_zone']}"
    assert values["public_key"] in node.at("/home/pi/.ssh/authorized_keys").read_text().splitlines()
    assert node.at(values["sysctl_place"]).read_text() == "1\n"
    assert values["boot_word"] in node.at(values["boot_file"]).read_text().split()
    assert node.at("/etc/ballast/agent.toml").read_text() == f'node = "{name}"\n'
    assert node.at("/etc/ballast/cluster.key").stat().st_mode & 0o777 == 0o600
    assert [node.at(place).exists() for place in values["wheel_places"].split()] == [False, True]
    assert os.access(node.at(str(node.at("/opt/ballast").readlink())) / "bin/ballast", os.X_OK)
    assert {"systemctl reload-or-restart ssh.service", "systemctl enable ballast.service"} <= set(node.log)
    return True


def test_what_was_taken_away_comes_back_and_nothing_else(lot: Lot, capsys: pytest.CaptureFixture[str]) -> None:
    assert lot.site.provision() == {}
    lot.nodes["pi2"].at("/etc/ballast/agent.toml").unlink()
    capsys.readouterr()
    assert lot.site.provision() == {}
    told = capsys.readouterr().out
    assert "pi1: nothing to do" in told
    assert "pi2: 2 changes" in told
    assert "restart ballast.service" in lot.nodes["pi2"].log[-1]


def test_a_node_that_cannot_be_reached_fails_beside_the_others(lot: Lot) -> None:
    lot.unreachable.add("pi1")
    assert lot.site.provision() == {"pi1": "no answer on port 22"}
    assert is_done(lot, "pi2", lot.nodes["pi2"])
