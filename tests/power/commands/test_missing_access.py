"""`shutdown` and `reboot` begin only if sudo works on all nodes that respond. sshd is real, and the action is a stand-in."""

import pytest

from picluster.cli.command_line import parse_line
from picluster.errors import SudoError
from picluster.power.commands.node_actions import NodeAction, run_node_action
from tests.jobs.cluster import cluster
from tests.needs import need

pytestmark = pytest.mark.slow


@pytest.fixture
def pis(tmp_path):
    need("sshd")
    with cluster(tmp_path) as made:
        yield made


def act(tmp_path, begun):
    action = NodeAction("test", lambda *_: "", lambda _session, nodes: begun.extend(node.name for node in nodes) or {}, "")
    run_node_action(action, parse_line("shutdown", ["--yes", "-i", str(tmp_path / "home.toml")])[1])


@pytest.mark.parametrize(
    ("rule", "cause"), [({"password": "secret"}, "sudo_password = false"), ({"refuses": "not in sudoers"}, "not in sudoers")]
)
def test_nothing_begins_and_the_cause_is_named(pis, tmp_path, rule, cause):
    pis.servers["pi3"].rule(**rule)
    begun = []
    with pytest.raises(SudoError, match=f"pi3.*{cause}"):
        act(tmp_path, begun)
    assert begun == []


def test_a_dead_node_does_not_hold_the_others_back(pis, tmp_path):
    pis.cut("pi3")
    begun = []
    act(tmp_path, begun)
    assert begun == ["pi1", "pi2", "pi3"]
