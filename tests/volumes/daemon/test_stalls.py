"""Storage is probed in the background, and only storage that stays blocked counts as hanging."""

import threading

import pytest

from picluster.volumes.daemon import stalls
from picluster.volumes.daemon.stalls import HANGING_TICKS, StallDetector
from tests.volumes.daemon.house import until


class Storage:
    """A probe that records its callers, and blocks them while `works` is cleared."""

    def __init__(self):
        self.works = threading.Event()
        self.callers = []

    def is_writable(self):
        self.callers.append(threading.current_thread())
        return self.works.wait()

    def is_waiting(self):
        return False


@pytest.fixture
def storage(monkeypatch):
    monkeypatch.setattr(stalls, "IDLE_S", 0.001)
    storage = Storage()
    yield storage
    storage.works.set()


def test_blocked_storage_holds_up_only_one_thread_and_recovers(storage):
    detector = StallDetector(storage, lambda: 7)
    for _ in range(HANGING_TICKS):
        assert detector.fault == ""
        detector.tick()
    until(lambda: storage.callers)
    assert (detector.fault, detector.failed_since_ns, len(storage.callers)) == ("hangs", 7, 1)
    storage.works.set()
    until(lambda: not detector.fault)


def test_working_storage_is_probed_again_after_each_pause_of_the_ticks(storage):
    storage.works.set()
    detector = StallDetector(storage, lambda: 7)
    for _ in range(HANGING_TICKS + 1):
        detector.tick()
        until(lambda: storage.callers)
        storage.callers.pop().join()
        assert detector.fault == ""
