"""The command of a condition, as `doctor` prints it."""

import pytest

from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.judgements import make_condition
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import condition_to_finding


@pytest.mark.parametrize(
    ("command", "nodes", "place", "printed"),
    [
        ("picluster up", ("pi2",), "home.toml", "picluster up home.toml"),
        ("picluster restore notes", ("pi2",), "home.toml", "picluster restore notes -i home.toml"),
        ("journalctl -u a", ("pi1", "pi2"), "home.toml", "picluster run -i home.toml -l pi1,pi2 --root -- journalctl -u a"),
        ("journalctl -u a", (), "home.toml", "journalctl -u a"),
        ("journalctl -u a", ("pi2",), "", "journalctl -u a"),
    ],
)
def test_only_picluster_is_given_the_inventory(command, nodes, place, printed):
    condition = make_condition(ConditionKind.SERVICE_WARNING, "notes", "It is unwell", "Look", command, nodes=nodes)
    assert condition_to_finding(condition, Evidence((), place=place)).command == printed
