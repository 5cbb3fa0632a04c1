"""The list of the files of a start gets from the node that started a service to its successor, which reads them."""

import threading
import time
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.core.measures import NS_PER_S
from picluster.errors import VolumeError
from picluster.volumes.daemon.warm_starts import LONGEST_BYTES, READ_S, SEND_AGAIN_S, TAKEOVER_S, WarmStarts
from picluster.volumes.rules import messages
from picluster.volumes.system.start_lists import StartListFiles
from tests.patience import PATIENCE_S, until
from tests.volumes.daemon import house


class Lists(StartListFiles):
    """Real files, without the two programs."""

    def __init__(self, directory):
        super().__init__(directory, {"home": "data"})
        self.recorded, self.read = b"/bin/home\0", []

    def record(self, _service):
        if not self.recorded:
            raise OSError("Function not implemented")
        return self.recorded

    def read_ahead(self, services):
        self.read += filter(None, map(self.load, services))


class Pair:
    """The service runs on pi1."""

    def __init__(self, directory):
        self.now_s, self.calls, self.is_off, self.running, self.log = 0, 0, False, ["home"], []
        self.lists = {name: Lists(directory / name) for name in ("pi1", "pi2")}
        self.holder, self.successor = (WarmStarts(self._node(name), lists) for name, lists in self.lists.items())

    def start(self):
        self.holder.begin_recording("home", {})
        until(lambda: not self.holder._recording["home"].locked(), "the start is over")
        self.turns()

    def turns(self, after_s=0):
        self.now_s += after_s
        self.holder.send_and_read_ahead()
        self.successor.send_and_read_ahead()

    def _node(self, name):
        return SimpleNamespace(
            name=name,
            volumes=lambda: {"data": SimpleNamespace(nodes=("pi1", "pi2"))},
            users=lambda _volume: self.running if name == "pi1" else (),
            now_ns=lambda: int(self.now_s * NS_PER_S),
            call=self._call,
            log=self.log.append,
        )

    def _call(self, _node, request, pieces):
        self.calls += 1
        if self.is_off:
            raise VolumeError("pi2 does not answer")
        answer = self.successor.receive(messages.read_request(messages.encode(request)), pieces)
        return messages.read_answer(request, messages.encode(answer))


def test_the_successor_reads_the_files_at_once_and_now_and_then(tmp_path):
    pair = Pair(tmp_path)
    pair.turns()
    pair.start()
    pair.turns(after_s=30)
    assert (pair.calls, pair.lists["pi2"].read) == (1, [b"/bin/home\0"])
    pair.turns(after_s=READ_S)
    assert (pair.calls, len(pair.lists["pi2"].read), pair.lists["pi1"].read) == (1, 2, [])
    pair.lists["pi1"].recorded = b"/bin/newer\0"
    pair.start()
    assert pair.lists["pi2"].read[-1] == b"/bin/newer\0"


def test_a_node_that_was_off_or_has_a_new_card_gets_the_list_later(tmp_path):
    pair = Pair(tmp_path)
    pair.is_off = True
    pair.start()
    pair.is_off = False
    pair.turns(after_s=30)
    (tmp_path / "pi2/home").unlink()
    pair.turns(after_s=SEND_AGAIN_S)
    assert pair.lists["pi2"].read == [b"/bin/home\0"] * 2


def test_a_start_that_has_failed_and_a_kernel_that_cannot_record_leave_the_list_as_it_is(tmp_path):
    pair = Pair(tmp_path)
    pair.start()
    pair.running, pair.lists["pi1"].recorded = [], b"/bin/sh\0"
    pair.start()
    pair.running, pair.lists["pi1"].recorded = ["home"], b""
    pair.start()
    assert [lists.load("home") for lists in pair.lists.values()] == [b"/bin/home\0"] * 2
    assert pair.log == ["the files that home reads at startup cannot be recorded: Function not implemented"]


@pytest.mark.parametrize(("service", "size"), [("../records.json", 1), ("home", LONGEST_BYTES + 1)])
def test_a_list_of_an_unknown_service_or_without_an_end_is_refused(tmp_path, service, size):
    with pytest.raises(VolumeError):
        Pair(tmp_path).successor.receive(messages.TakeStartList("data", service), iter([bytes(size)]))
    assert not list(tmp_path.iterdir())


class Recordings(house.House):
    """The real replicators open the volumes. `recorded` has the node and the service of each recorded start."""

    def __init__(self, directory):
        super().__init__()
        self.volumes["album"] = replace(house.ALBUM, nodes=("pi2", "pi1"))
        self.recorded, self.skipped_s = [], 0
        for name, replicator in self.replicators.items():
            lists = Lists(directory / name)
            lists.volumes = {"web": "diary", "db": "diary", "photos": "album"}
            lists.record = lambda service, name=name: self.recorded.append((name, service, self.disks[name].mounted))
            node = replace(replicator._node, now_ns=lambda: time.monotonic_ns() + self.skipped_s * NS_PER_S)
            replicator._starts = WarmStarts(node, lists)

    def start_services(self, name, *services):
        """Return which of them were recorded."""
        self.recorded.clear()
        starts = self.replicators[name]._starts
        for service in services:
            self.replicators[name].open(starts._lists.volumes[service], service)
        until(lambda: not any(lock.locked() for lock in starts._recording.values()), "the starts are over")
        assert all(node == name and is_mounted for node, _, is_mounted in self.recorded)
        return sorted(service for _, service, _ in self.recorded)


@pytest.mark.parametrize("has_lists", [False, True])
def test_no_start_of_a_takeover_is_recorded_but_first_starts_and_later_restarts_are(tmp_path, has_lists):
    nodes = Recordings(tmp_path)
    for service in ("web", "db", "photos") if has_lists else ():
        nodes.replicators["pi2"]._starts._lists.save(service, b"/bin/sh\0")
    try:
        nodes.holder = "pi1"
        assert nodes.start_services("pi1", "db", "web") == ["db", "web"]
        until(lambda: nodes.disks["pi2"].copies, "the successor has a copy")
        nodes.until_current("pi1", "pi2")
        nodes.cut("pi1")
        nodes.holder = "pi2"
        assert nodes.start_services("pi2", "db", "web", "web") == []
        nodes.boot("pi1")
        nodes.album_holder = "pi2"
        assert nodes.start_services("pi2", "photos") == ([] if has_lists else ["photos"])
        nodes.skipped_s = TAKEOVER_S
        assert nodes.start_services("pi2", "web", "photos") == ["photos", "web"]
    finally:
        nodes.up.clear()


def test_each_of_sixty_services_that_start_at_once_gets_its_list(tmp_path):
    services = [f"app{number}" for number in range(60)]
    pair, all_started = Pair(tmp_path), threading.Barrier(len(services), timeout=PATIENCE_S)
    pair.running = services
    pair.lists["pi1"].record = lambda service: (all_started.wait(), service.encode())[1]
    for starts in (pair.holder, pair.successor):
        starts.follow_services(dict.fromkeys(services, "data"))
    for service in services:
        pair.holder.begin_recording(service, {})
    until(lambda: not any(lock.locked() for lock in pair.holder._recording.values()), "the starts are over")
    pair.turns()
    assert pair.lists["pi2"].read == [service.encode() for service in services]
