"""The votes of many volumes share their syncs, and none is confirmed before it is on the card."""

import errno
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from picluster.volumes.rules.record import Record
from picluster.volumes.system.record_file import RecordFile
from tests.patience import PATIENCE_S, until


@pytest.mark.parametrize("failing_store", [0, 1, 2])
def test_writes_that_wait_together_are_stored_together(tmp_path, failing_store):
    file, stores, card_is_free = RecordFile(tmp_path / "records.json"), [], threading.Event()
    store, stored = file._store, {}

    def store_slowly(records):
        stores.append(records)
        assert card_is_free.wait(PATIENCE_S)
        if len(stores) == failing_store:
            raise OSError(errno.EIO, "the card has failed")
        store(records)
        stored.update(records)

    def vote(volume, record):
        file.write(volume, record)
        assert stored[volume] >= record

    file._store = store_slowly
    votes = [(f"app{number}", Record(turn, 1, "pi2", ("pi2",))) for number in range(15) for turn in (3, 2)]
    with ThreadPoolExecutor(len(votes)) as pool:
        writes = [pool.submit(vote, *votes[0])]
        until(lambda: stores, "the first write has begun")
        writes += [pool.submit(vote, *later) for later in votes[1:]]
        until(lambda: len(file._waiting) == len(votes), "all others wait")
        card_is_free.set()
    assert [type(write.exception()) for write in writes if write.exception()] == [OSError] * bool(failing_store)
    assert len(stores) <= 3
    reloaded = RecordFile(tmp_path / "records.json")
    for (volume, record), write in zip(votes, writes, strict=True):
        assert write.exception() or reloaded.read(volume) >= record
