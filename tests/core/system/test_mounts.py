"""Threads that ask for mounts together share the work, and none gets an answer from before its question."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from picluster.core.system import mounts
from picluster.core.system.mounts import MountTable
from tests.patience import PATIENCE_S

THREADS = 8


class CountingLock:
    """A lock that tells when a thread has arrived at it."""

    def __init__(self):
        self.arrivals = threading.Semaphore(0)
        self._lock = threading.Lock()

    def __enter__(self):
        self.arrivals.release()
        self._lock.acquire()

    def __exit__(self, *_error):
        self._lock.release()


@pytest.mark.parametrize("failures", [0, 1])
def test_waiting_threads_share_the_next_complete_check(tmp_path, monkeypatch, failures):
    monkeypatch.setattr(mounts, "NAMESPACE", tmp_path)
    (file := tmp_path / "mountinfo").write_text("")
    table = MountTable(str(file))
    assert table.find("/data") is None
    monkeypatch.setattr(table, "_lock", lock := CountingLock())
    checked_files = []
    answers = []

    def has_changed(open_file):
        checked_files.append(open_file)
        if len(checked_files) == 1:  # the mount and the other threads come just after this check
            file.write_text("1 1 0:1 / /data rw - tmpfs none rw\n")
            answers.extend(pool.submit(table.find, "/data") for _ in range(THREADS))
            assert all(lock.arrivals.acquire(timeout=PATIENCE_S) for _ in range(THREADS + 1))
            return False
        if len(checked_files) <= 1 + failures:
            raise OSError("no memory")
        return True

    monkeypatch.setattr(mounts, "_has_changed", has_changed)
    with ThreadPoolExecutor(THREADS) as pool:
        assert table.find("/data") is None
    vars(table)["_file"].close()
    assert [answer.result().point for answer in answers if not answer.exception()] == ["/data"] * (THREADS - failures)
    assert len(checked_files) == 2 + failures


@pytest.mark.parametrize(
    ("point", "written"),
    [
        ("/my data", rb"/my\040data"),
        ("/a\tb\nc\rd", b"/a\\011b\\012c\rd"),
        (r"/a\040", rb"/a\134040"),
        ("/caf\udce9", b"/caf\xe9"),
    ],
)
def test_the_uppermost_mount_is_found_whatever_its_name(tmp_path, point, written):
    lines = (b"%d 1 0:%d / %s rw - tmpfs none rw\n" % (number, number, written) for number in (7, 8))
    (tmp_path / "mountinfo").write_bytes(b"".join(lines))
    table = MountTable(str(tmp_path / "mountinfo"))
    assert (table.find(point).device, table.find("/")) == ("0:8", None)
    vars(table)["_file"].close()
