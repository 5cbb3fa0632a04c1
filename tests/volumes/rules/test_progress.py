"""What the owner is told of a copy that is under way."""

from picluster.core.measures import NS_PER_S
from picluster.volumes.rules.progress import Progress
from tests.support.tables import cases


@cases(
    "total_bytes, sent_bytes, took_s, percent, left_s",
    {
        "the size is not known": (0, 500, 60, None, None),
        "nothing was sent": (1_000, 0, 60, 0, None),
        "too early for an estimate": (1_000, 250, 4, 25, None),
        "a quarter in five seconds": (1_000, 250, 5, 25, 15),
        "sent, but not confirmed": (1_000, 1_000, 60, 99, 0),
        "more than was expected": (1_000, 1_200, 60, 99, 0),
    },
)
def test_how_far_a_transfer_is(total_bytes, sent_bytes, took_s, percent, left_s):
    progress = Progress(total_bytes, 100 * NS_PER_S, sent_bytes)
    assert (progress.percent, progress.estimate_remaining_s((100 + took_s) * NS_PER_S)) == (percent, left_s)
