"""The judge of messages accepts one message for a fault and one for its end, and nothing else."""

from dataclasses import replace

import pytest

from tests.household.history import Fault
from tests.household.message_judge import Notification, judge_messages

CUT = Fault("power", ("pi2",), 100.0, 125.0, abrupt=True)
DOWN = Notification(120.0, "node:pi2#1", ("node:pi2",), False, "pi2 is down")
BACK = Notification(150.0, "node:pi2#2", ("node:pi2",), True, "pi2 is back")
SERVICE = Notification(122.0, "service:db#1", ("service:db",), False, "db is down")
SERVICE_BACK = Notification(151.0, "service:db#2", ("service:db",), True, "db runs again")
DARK = Fault("power-all", ("pi1", "pi2", "pi3"), 100.0, 104.0, abrupt=True)
POWER = Notification(170.0, "power#1", ("power",), False, "All Pis lost power")


@pytest.mark.parametrize(
    ("faults", "messages", "rules"),
    [
        ([CUT], [DOWN, BACK], []),
        ([CUT], [], ["no message"]),
        ([replace(CUT, end_s=108.0)], [], []),
        ([CUT], [DOWN], ["no message for the end"]),
        ([CUT], [replace(DOWN, title="pi2 is down (repeatedly)")], []),
        ([replace(CUT, end_s=108.0)], [BACK], ["end without a message"]),
        ([CUT], [replace(DOWN, at_s=131.0), BACK], ["late message"]),
        ([CUT], [DOWN, replace(DOWN, at_s=121.0), BACK], ["message twice"]),
        ([CUT], [DOWN, SERVICE, BACK, SERVICE_BACK], ["message too many"]),
        ([], [DOWN, BACK], ["message too many"]),
        ([replace(CUT, kind="hung-disk", start_s=60.0)], [DOWN, SERVICE, BACK, SERVICE_BACK], []),
        ([replace(CUT, kind="hung-disk")], [DOWN, SERVICE, BACK, SERVICE_BACK], ["message too many"]),
        ([replace(CUT, nodes=("pi3",))], [DOWN, BACK], ["no message", "message too many"]),
        ([DARK], [POWER], []),
        ([DARK], [], ["no message"]),
        ([DARK], [DOWN, BACK, POWER], ["message too many"]),
    ],
)
def test_messages_are_judged(faults, messages, rules):
    assert [violation.rule for violation in judge_messages(faults, messages)] == rules
