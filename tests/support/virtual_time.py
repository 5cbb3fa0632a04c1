"""A stand-in for the module `time`, for code that sleeps between its looks at other programs."""

import time

LONGEST_S = 10_000


class VirtualTime:
    """A sleep takes no time, and lets the other programs act by calling `meanwhile`."""

    def __init__(self, meanwhile=lambda: None, began_s=None):
        self.passed_s = 0.0
        self.meanwhile = meanwhile
        self._began_s = began_s or time.time()

    def monotonic(self):
        return 1_000 + self.passed_s

    def time(self):
        return self._began_s + self.passed_s

    def sleep(self, time_s):
        self.passed_s += time_s
        assert self.passed_s < LONGEST_S, "a wait does not end"
        self.meanwhile()
