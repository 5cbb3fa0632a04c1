"""Bounds of real time within a long test that is about something else. A test that is all about time is marked `timed`."""

import math
import os

ANY_SPEED = "PICLUSTER_TESTS_ANY_SPEED"
"""`.ci/run` sets it: a landing must not depend on the speed of the machine."""


def is_judged():
    return not os.environ.get(ANY_SPEED)


def promised(bound):
    """The bound, except at a landing."""
    return bound if is_judged() else math.inf
