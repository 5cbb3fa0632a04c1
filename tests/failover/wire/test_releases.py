"""A peer's version is read in one place."""

import pytest

from picluster.failover.wire.releases import find_wire_support


@pytest.mark.parametrize(
    ("version", "is_current"), [("0.9.0", False), ("0.9.1+src0a1b", False), ("0.10.0", True), ("1.1.0", True)]
)
def test_only_the_previous_release_lacks_anything(version, is_current):
    support = find_wire_support(version)
    assert (support.heartbeat_reasons, support.stop_owners) == (is_current, is_current)
