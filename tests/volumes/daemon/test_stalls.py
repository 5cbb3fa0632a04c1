"""Only storage that stays blocked counts as hanging."""

import threading

from picluster.volumes.daemon.storage_watch import HANGING_TICKS, StallDetector


class Storage:
    """A probe that blocks while `works` is cleared."""

    def __init__(self):
        self.works, self.is_probed = threading.Event(), threading.Event()

    def is_writable(self):
        self.is_probed.set()
        return self.works.wait()

    def is_waiting(self):
        return False


def test_blocked_storage_hangs_and_recovers():
    detector = StallDetector(storage := Storage(), lambda: 7)
    probing = threading.Thread(target=detector.probe)
    probing.start()
    storage.is_probed.wait()
    for _ in range(HANGING_TICKS):
        assert detector.fault == ""
        detector.tick()
    assert (detector.fault, detector.failed_since_ns) == ("hangs", 7)
    storage.works.set()
    probing.join()
    assert detector.fault == ""


def test_working_storage_never_hangs():
    detector = StallDetector(storage := Storage(), lambda: 7)
    storage.works.set()
    for _ in range(HANGING_TICKS + 1):
        detector.tick()
        assert detector.fault == ""
        detector.probe()


def test_a_probe_that_gets_no_cpu_says_nothing_about_the_storage():
    detector = StallDetector(storage := Storage(), lambda: 7)
    storage.works.set()
    for _ in range(2):
        for _ in range(2 * HANGING_TICKS):
            detector.tick()
        assert detector.fault == ""
        detector.probe()


def test_a_device_that_completes_nothing_hangs():
    detector = StallDetector(storage := Storage(), lambda: 7)
    storage.works.set()
    storage.is_waiting = lambda: True
    for _ in range(HANGING_TICKS):
        detector.probe()
        detector.tick()
    assert detector.fault == "hangs"
