"""An app works if each container that worked before works here."""

import pytest

from picluster.core.conditions.working import Comparison, compare_containers


@pytest.mark.parametrize(
    ("before", "now", "expected", "works"),
    [
        ({"web": True, "db": True}, {"web": True, "db": True}, Comparison(), True),
        ({"web": True, "db": True}, {"web": True, "db": False}, Comparison(broken=("db",)), False),
        ({"web": True, "db": True}, {"web": True}, Comparison(unobserved=("db",)), False),
        ({"web": True, "cron": False}, {"web": True, "cron": False}, Comparison(excused=("cron",)), True),
        ({"web": True, "cron": False}, {"web": True}, Comparison(excused=("cron",)), True),
        ({"web": True}, {"web": True, "new": False}, Comparison(broken=("new",)), False),
        ({"web": False}, {"web": False}, Comparison(broken=("web",)), False),
        ({"web": False}, {"web": True}, Comparison(), True),
    ],
)
def test_each_container_that_worked_before_has_to_work(before, now, expected, works):
    comparison = compare_containers(before, now)
    assert (comparison, comparison.works) == (expected, works)
