"""Whichever operation on one volume's storage hangs, on the holder or on its successor, the other volume is still copied."""

import threading
from contextlib import suppress
from functools import partial

import pytest

from picluster.errors import VolumeError
from tests.patience import PATIENCE_S
from tests.volumes.daemon.house import House, until

OPERATIONS = {
    "pi1": "prepare tidy limit_card_share has_damaged_spool space uncounted_bytes guess_change have_same_version snapshot "
    "snapshots send delete note_bases",
    "pi2": "prepare tidy limit_card_share has_damaged_spool space lineage turn position snapshots receive",
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("node", "operation"), [(node, name) for node, names in OPERATIONS.items() for name in names.split()]
)
def test_a_volume_that_hangs_holds_up_no_other(node, operation):
    nodes, is_hanging, is_over = House(), threading.Event(), threading.Event()
    work = getattr(nodes.albums[node], operation)

    def hang(*arguments):
        is_hanging.set()
        is_over.wait(2 * PATIENCE_S)
        return work(*arguments)

    def poll(replicator, volume):
        with suppress(VolumeError):
            replicator.poll_volume(volume)
        return None if is_over.is_set() else 0.05

    try:
        nodes.album_holder = "pi1"
        nodes.replicators["pi1"].open("album")
        until(lambda: nodes.albums["pi2"].copies)
        for replicator in (nodes.replicators["pi1"], nodes.replicators["pi2"]):
            for volume in nodes.volumes:
                replicator._node.scheduler.add(partial(poll, replicator, volume))
        setattr(nodes.albums[node], operation, hang)
        until(lambda: nodes.albums["pi1"].live.append("photo") or is_hanging.is_set())
        nodes.start("pi1").append("spring")
        until(lambda: ["spring"] in list(nodes.disks["pi2"].copies.values()))
        nodes.stop("pi1")
        assert nodes.start("pi2") == ["spring"]
    finally:
        is_over.set()
        nodes.up.clear()
