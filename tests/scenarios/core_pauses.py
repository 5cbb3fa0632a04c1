"""Measures when a core of this machine did not run. The host of a virtual machine can stop one core and leave the others
running: then an agent there loses its lease, and a client on another core sees no pause.

As a program it has a thread on each core, and prints the end and the length of each pause, in nanoseconds. Without real-time
priority it prints nothing, since it could not tell a pause from a busy core.
"""

import os
import subprocess
import sys
import threading
import time

EVERY_NS = 10_000_000
PRIORITY = 50
"""Above the agents, so that one that keeps a core busy is not taken for a pause."""


class CorePauses:
    """Its program ends with this process."""

    def __init__(self):
        self.process = subprocess.Popen([sys.executable, "-IS", __file__], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        os.set_blocking(self.process.stdout.fileno(), False)
        self._pauses = []

    def longest_ms(self, since_ns):
        """Of the pauses that have ended since then."""
        self._pauses += [tuple(map(int, line.split())) for line in (self.process.stdout.read() or b"").splitlines()]
        return max((length_ns for end_ns, length_ns in self._pauses if end_ns >= since_ns), default=0) / 1e6


def watch(core):
    os.sched_setaffinity(0, {core})
    woke_ns = time.monotonic_ns()
    while True:
        due_ns = woke_ns + EVERY_NS
        time.sleep(EVERY_NS / 1e9)
        woke_ns = time.monotonic_ns()
        if woke_ns - due_ns > EVERY_NS:
            os.write(sys.stdout.fileno(), f"{woke_ns} {woke_ns - due_ns}\n".encode())


def main():
    try:
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(PRIORITY))
    except PermissionError:
        return
    for core in os.sched_getaffinity(0):
        threading.Thread(target=watch, args=(core,), daemon=True).start()
    sys.stdin.read()


if __name__ == "__main__":
    main()
