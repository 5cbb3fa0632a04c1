"""A new volume begins where other services use its address, but only if no node has anything of it."""

from contextlib import suppress
from dataclasses import replace

import pytest

from picluster.errors import VolumeError
from picluster.volumes.daemon import daemon
from picluster.volumes.daemon.daemon import Replicator
from picluster.volumes.rules import messages
from picluster.volumes.rules.record import Record
from tests.volumes.daemon import house as copies
from tests.volumes.daemon import test_mirrors as mirrors
from tests.volumes.daemon.house import VOTERS, until


class Shared:
    """pi2 runs a proxy at the address. The first node of the volume is pi1."""

    is_awaited = False
    neighbours = ("proxy",)
    with_files = ()
    with_layers = ()
    with_0_7_0 = ()

    def replicator(self, name):
        node = replace(
            super().replicator(name)._node,
            is_awaited=lambda _volume: self.is_awaited,
            running_at_address=lambda _volume: self.neighbours if name == "pi2" else (),
            has_layers=lambda _volume: name in self.with_layers,
            has_initial_data=lambda _volume: name in self.with_files,
        )
        return Replicator(node)

    def call(self, sender, to, request, *pieces):
        if to in self.with_0_7_0 and isinstance(request, messages.AskBlank):
            raise VolumeError("unknown request")
        return super().call(sender, to, request, *pieces)

    def poll(self):
        for name in ("pi1", "pi2", "pi1", "pi2"):
            if name in self.up:
                self.replicators[name].poll_volume("diary")
        return self.notes["pi2"]

    def open_on(self, name):
        self.holder = name
        self.replicators[name].open("diary")


class Copies(Shared, copies.House):
    pass


class Mirrors(Shared, mirrors.House):
    pass


@pytest.fixture(params=[Copies, Mirrors])
def house(request, monkeypatch):
    monkeypatch.setattr(daemon, "PATIENCE_S", 0)
    made = request.param()
    yield made
    made.holder = ""
    for replicator in made.replicators.values():
        with suppress(VolumeError):
            replicator.close("diary")


def test_it_begins_where_a_stopped_app_has_left_its_layer(house):
    house.neighbours, house.with_layers = (), ("pi2",)
    assert house.poll() == ""
    house.open_on("pi2")
    assert house.records["pi3"].read("diary").writer == "pi2"


def test_it_begins_on_the_holder_and_is_copied_to_the_first_node(house):
    assert house.poll() == ""
    house.open_on("pi2")
    until(lambda: house.poll() == house.notes["pi1"] == "" and house.records["pi3"].read("diary").current == ("pi1", "pi2"))
    assert house.records["pi3"].read("diary").writer == "pi2"


def test_a_first_start_that_comes_before_the_replicator_is_no_earlier_version(house):
    house.neighbours = house.running = {"diary"}
    house.is_awaited = True
    assert house.poll() == "its newest data is on pi1"


def test_an_app_that_pauses_for_the_update_which_brings_the_volume_stays(house):
    house.neighbours = house.running = {"diary"}
    house.poll()
    house.neighbours = house.running = set()
    assert house.poll() == ""
    house.open_on("pi2")


@pytest.mark.parametrize(
    ("key", "value", "note"),
    [
        ("neighbours", (), "its newest data is on pi1"),
        ("with_files", ("pi1",), "its newest data is on pi1"),
        ("with_files", ("pi2",), "its newest data is on pi1"),
        ("with_0_7_0", ("pi1",), "its data waits for all its nodes because this volume is new; not responding: pi1"),
        ("up", {"pi1", "pi2"}, "its data waits for all voters because this volume is new; silent: pi3"),
    ],
)
def test_it_does_not_begin_there_in_doubt_or_without_need(house, key, value, note):
    setattr(house, key, value)
    assert house.poll() == note
    with pytest.raises(VolumeError):
        house.open_on("pi2")
    assert not any(records.known for records in house.records.values())


@pytest.mark.parametrize("is_forgotten", [False, True], ids=["recorded", "all voters have lost their records"])
def test_a_volume_that_the_first_node_has_used_never_begins_again(house, is_forgotten):
    house.poll()
    house.refusing = {"pi2"}
    house.open_on("pi1")
    house.holder = ""
    house.replicators["pi1"].close("diary")
    house.refusing = set()
    for name in VOTERS:
        house.records[name].known = {} if is_forgotten else {"diary": Record(1, 2, "pi1", ("pi1",))}
    with pytest.raises(VolumeError, match="is on pi1"):
        house.open_on("pi2")


def test_the_first_node_does_not_begin_what_another_has_claimed(house):
    house.poll()
    house.records["pi3"].write("diary", Record(1, 0, "pi2", ("pi2",)))
    with pytest.raises(VolumeError, match="is on pi2"):
        house.open_on("pi1")
    house.open_on("pi2")
