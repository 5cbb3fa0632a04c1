"""Which edits of the inventory the replicator follows without a restart."""

import pytest

from picluster.inventory import load
from picluster.volumes.rules.assignment import Assignment, explain_restart
from tests.provision.example_nodes import INVENTORY
from tests.volumes.install.test_replicator import COPIED

READER = '[services.reader]\nunit = "reader.service"\naddress = "web"\nvolumes = ["diary"]\n'
MIRRORED = COPIED.replace('"10 s"', '"every write"')
EDITS = {
    "nothing": (COPIED, COPIED, ""),
    "a key of its service": (COPIED, COPIED + "start_s = 99\n", ""),
    "a second service": (COPIED, COPIED + READER, ""),
    "one of two services leaves": (COPIED + READER, COPIED, ""),
    "a new volume": (COPIED, COPIED + COPIED.replace("diary", "notes"), ""),
    "keep": (COPIED, COPIED.replace("10 s", "20 s"), "has changed or was removed"),
    "size": (COPIED, COPIED.replace("keep", "size_mb = 900\nkeep"), "has changed or was removed"),
    "removal": (COPIED, "", "has changed or was removed"),
    "its only service is renamed": (COPIED, COPIED.replace("services.diary", "services.book"), "a different lease"),
    "a port beside a mirror": (MIRRORED, MIRRORED + "check = { tcp = 8123 }\n", "another port"),
}


def assign(text, node):
    return Assignment(load(text, "home.toml"), node)


@pytest.mark.parametrize(("before", "after", "expected"), EDITS.values(), ids=EDITS)
def test_only_a_change_of_a_volume_that_it_serves_needs_a_restart(before, after, expected):
    reason = explain_restart(assign(INVENTORY + before, "pi1"), assign(INVENTORY + after, "pi1"))
    assert expected in reason
    assert bool(reason) == bool(expected)
    assert not explain_restart(assign(INVENTORY + before, "nas"), assign(INVENTORY + after, "nas"))


@pytest.mark.parametrize(
    ("old", "new"), [("epoch = ", "epoch = 1"), ("[nodes.pi2]", "[nodes.pi2]\nport = 7000"), ("1.0/24", "0.0/23")]
)
def test_a_change_of_the_cluster_restarts_a_voter_too(old, new):
    edited = INVENTORY.replace(old, new)
    assert "nodes or voters" in explain_restart(assign(INVENTORY + COPIED, "nas"), assign(edited + COPIED, "nas"))
