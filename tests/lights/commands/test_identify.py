"""`identify` says that a board blinks only if it does."""

import pytest

from picluster.core.model.serialization import to_plain
from picluster.core.model.vitals import CompanionStatus, PartFailure
from picluster.lights.commands.identify import describe_blinking

TAKEN = (PartFailure("LEDs", "GPIO 17 is in use"),)


def answer(*working, failures=()):
    return {"companion": to_plain(CompanionStatus("", working, failures))}


@pytest.mark.parametrize(
    ("told", "text"),
    [
        (answer("LEDs"), "pi3 is blinking for 10 s"),
        (answer("button"), "pi3 cannot blink: it has no LEDs, or they are disabled. See: picluster docs lights"),
        (answer(failures=TAKEN), "pi3 cannot blink. Its LEDs failed: GPIO 17 is in use"),
        (
            answer("built-in LEDs", failures=TAKEN),
            "pi3 is blinking for 10 s with its built-in LEDs. Its wired LEDs failed: GPIO 17 is in use",
        ),
        ({"companion": None}, "pi3 was asked to blink for 10 s, but has not confirmed: its companion is not reporting"),
    ],
)
def test_what_it_says(told, text):
    assert describe_blinking("pi3", 10, told) == text
