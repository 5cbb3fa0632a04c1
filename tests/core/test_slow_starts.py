"""One rule limits a slow start."""

from picluster.core.slow_starts import may_continue_start
from tests.support.tables import cases


@cases(
    "waited_s, start_s, silent_s, can_roll_back, continues",
    {
        "its own time needs no progress": (59, 60, 999, True, True),
        "also beyond an hour": (5_000, 7_200, 9_999, False, True),
        "progress extends it": (3_599, 60, 59, False, True),
        "silence ends it": (61, 60, 61, False, False),
        "an hour ends it": (3_600, 60, 0, False, False),
        "unknown progress counts": (3_599, 60, None, False, True),
        "but only for an hour": (3_600, 60, None, False, False),
        "an update gets ten periods": (599, 60, 29, True, True),
        "and no more": (600, 60, 0, True, False),
        "its progress has to be recent": (61, 60, 31, True, False),
    },
)
def test_a_slow_start(waited_s, start_s, silent_s, can_roll_back, continues):
    has_progressed = None if silent_s is None else lambda within_s: silent_s < within_s
    assert may_continue_start(waited_s, start_s, has_progressed, can_roll_back=can_roll_back) is continues
