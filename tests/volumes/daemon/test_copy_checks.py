"""The age that a node tells of a copy that was struck out."""

from types import SimpleNamespace

import pytest

from picluster.core.conditions.reasons import BY_WALL_CLOCK, extract_error_reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import DataElsewhereError
from picluster.volumes.daemon.copy_checks import CopyChecks
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.rules.record import Record
from picluster.volumes.rules.snapshots import next_snapshot_name

DIARY = Volume("diary", "/srv/diary", ("pi1", "pi2"), 60)
SNAPSHOT = next_snapshot_name([], 1)


@pytest.mark.parametrize(
    ("has_restarted", "copied_s", "age"),
    [(False, 9_999, ("80",)), (True, 700, ("300", BY_WALL_CLOCK)), (True, 9_999, ("",)), (True, None, ("",))],
)
def test_the_time_of_day_counts_only_after_a_restart_and_if_it_can_be_right(has_restarted, copied_s, age):
    files = SimpleNamespace(
        snapshots=lambda _volume: [SNAPSHOT],
        position=lambda _volume: SNAPSHOT,
        lineage=lambda _volume: Lineage(),
        copied_at=lambda _volume: copied_s,
    )
    node = SimpleNamespace(name="pi2", files=files, now_ns=lambda: 0, wall_s=lambda: 1_000)
    checks = CopyChecks(node)
    if not has_restarted:
        checks.trust(DIARY)
    node.now_ns = lambda: 75 * NS_PER_S
    with pytest.raises(DataElsewhereError) as caught:
        checks.check(DIARY, Record(turn=1, writer="pi1", current=("pi1",)), is_urgent=True)
    assert extract_error_reason(caught.value).values == ("pi1", "diary", *age)
