"""A peer's version is read in one place."""

from dataclasses import astuple

import pytest

from picluster.failover.wire.releases import find_wire_support


@pytest.mark.parametrize(
    ("version", "features"),
    [
        ("0.1.0", 0),
        ("0.2.0+src0a1b", 1),
        ("0.3.1", 2),
        ("0.4.0", 3),
        ("0.5.0", 3),
        ("0.6.0", 4),
        ("0.7.0", 4),
        ("0.8.0", 6),
        ("0.10.0", 6),
        ("1.1.0", 6),
    ],
)
def test_each_release_understands_all_that_the_one_before_did(version, features):
    assert astuple(find_wire_support(version)) == (True,) * features + (False,) * (6 - features)
