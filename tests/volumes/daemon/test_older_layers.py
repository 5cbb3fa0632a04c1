"""An app without mounts waits for the node with its newest layers, as for any other data."""

import time
from dataclasses import replace

import pytest

from picluster.errors import DataElsewhereError
from picluster.services.layers.places import LAYER_VOLUMES
from tests.volumes.daemon.house import DIARY, House, until


class OutdatedCopy(House):
    """pi2 has missed changes, and pi1 is down."""

    def __init__(self):
        self.later_ns = 0
        super().__init__(replace(DIARY, path=f"{LAYER_VOLUMES}/diary"))
        self.start("pi1").append("a")
        until(lambda: ["a"] in self.disks["pi2"].copies.values())
        self.until_current("pi1", "pi2")  # or the record from before its first copy would end the next wait
        self.cut("pi2")
        self.until_current("pi1")
        self.disks["pi1"].live.append("b")
        self.cut("pi1")
        self.boot("pi2")

    def fit(self, node):
        def lease_ns(volume):
            return node.lease_ns(volume) and node.lease_ns(volume) + self.later_ns

        return replace(node, now_ns=lambda: time.monotonic_ns() + self.later_ns, lease_ns=lease_ns)

    def wait(self, seconds):
        """Returns why pi2 cannot run the app."""
        for _ in range(seconds // 10):
            self.later_ns += 10 * 10**9
            self.replicators["pi2"].poll_volume("diary")
        return self.notes["pi2"]


def test_it_waits_however_long_that_node_is_down():
    house = OutdatedCopy()
    assert house.wait(600)
    with pytest.raises(DataElsewhereError):
        house.start("pi2")
    house.boot("pi1")
    assert house.start("pi1") == ["a", "b"]
