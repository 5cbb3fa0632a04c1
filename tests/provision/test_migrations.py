"""Which nodes are too old for this release, as a real shell finds out, and what becomes of their leftovers."""

import subprocess

import pytest

from picluster.core.model.inventory import Node
from picluster.errors import OlderClusterError
from picluster.provision.facts import Facts, FileFact
from picluster.provision.migrations import FindOlderRelease, plan_removal_of_leftovers, refuse_older_release
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import Reply
from picluster.provision.remote.steps.files import Remove
from picluster.provision.remote.steps.units import ChangeUnit
from tests.controller.plan.test_up import Stage
from tests.controller.shells import Answering


@pytest.mark.parametrize(
    ("version", "older"),
    [
        ("", ""),
        ("0.1.0", "picluster 0.1.0"),
        ("0.8.0+src0a1b2c", "picluster 0.8.0"),
        ("0.9.0+src0a1b2c", "picluster 0.9.0"),
        ("0.10.0+src0a1b2c", ""),
        ("0.11.0", ""),
    ],
)
def test_what_counts_as_older(tmp_path, version, older):
    if version:
        (tmp_path / f"opt/picluster/lib/python3.11/site-packages/picluster_toolkit-{version}.dist-info").mkdir(parents=True)
    request = FindOlderRelease(str(tmp_path))
    done = subprocess.run(["sh", "-c", request.command()], capture_output=True, text=True, check=True)
    assert request.read(Reply(0, lines=tuple(done.stdout.splitlines()))) == older


def test_an_older_node_ends_the_command_instead_of_counting_as_dead(tmp_path):
    def log_in(node):
        shell = Answering(program=lambda _line, _root: (0, ["Welcome", f"version {versions[node.name]}"]))
        refuse_older_release(node.name, shell)
        return shell

    versions = {"pi1": "0.10.0", "pi2": "0.9.0"}
    with NodePool(log_in, Stage(tmp_path).heard.prompts()) as pool:
        assert pool.run_on_each([Node("pi1")], lambda _node, _shell: True, 60.0)["pi1"].ok
        with pytest.raises(OlderClusterError, match=r"pi2 has picluster 0\.9\.0.*picluster upgrade"):
            pool.run_on_each([Node("pi1"), Node("pi2")], lambda _node, _shell: True, 60.0)


def test_a_retired_unit_stops_before_its_file_goes():
    path = "/etc/systemd/system/picluster-layers.timer"
    [change] = plan_removal_of_leftovers(Facts(files={path: FileFact("", 0o644, "root:root")}))
    assert change.steps == (ChangeUnit("picluster-layers.timer", enabled=False, state="stopped"), Remove(path))
