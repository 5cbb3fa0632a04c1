"""What the executor reports about a service's last exit, in virtual time."""

from picluster.core.measures import NS_PER_S as S
from picluster.services.rules.restarts import ExitHistory
from tests.support.tables import cases

ENDED = 100 * S
NO_KILL = 0


def after_exits(*codes):
    history = ExitHistory()
    for code in codes:
        history.record_exit(ENDED, 0.0, code, is_crash=True)
    return history


@cases(
    "code, kill_ns, signal, is_out_of_memory",
    {
        "its own code": (3, NO_KILL, None, False),
        "128 is no signal": (128, NO_KILL, None, False),
        "nor is 255": (255, NO_KILL, None, False),
        "a segmentation fault": (139, NO_KILL, 11, False),
        "killed by someone": (137, NO_KILL, 9, False),
        "killed for memory": (137, ENDED - S, 9, True),
        "the kill is noticed after the exit": (137, ENDED + 2 * S, 9, True),
        "the code is unknown": (None, ENDED - S, None, True),
        "the kill was a minute earlier": (137, ENDED - 60 * S, 9, False),
        "it has outlived the kill of a child": (1, ENDED - S, None, False),
    },
)
def test_the_cause_of_an_exit(code, kill_ns, signal, is_out_of_memory):
    ending = after_exits(code).report(ENDED + 7 * S, kill_ns)
    assert (ending.code, ending.signal, ending.is_out_of_memory, ending.ago_s) == (code, signal, is_out_of_memory, 7)


def test_the_earlier_exit_is_reported_while_the_cause_of_a_kill_is_open():
    history = after_exits(3, 137)
    assert [history.report(ENDED + after_s * S, NO_KILL).code for after_s in (4, 5)] == [3, 137]


def test_a_kill_for_memory_explains_only_one_exit():
    history = after_exits(137)
    assert history.report(ENDED, ENDED).is_out_of_memory
    history.record_exit(ENDED + 3 * S, 0.0, 137, is_crash=True)
    assert not history.report(ENDED + 9 * S, ENDED).is_out_of_memory
