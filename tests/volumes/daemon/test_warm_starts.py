"""The list of the files of a start gets from the node that started a service to its successor, which reads them."""

import threading
from types import SimpleNamespace

import pytest

from picluster.core.measures import NS_PER_S
from picluster.errors import VolumeError
from picluster.volumes.daemon.warm_starts import LONGEST_BYTES, READ_S, SEND_AGAIN_S, WarmStarts
from picluster.volumes.rules import messages
from picluster.volumes.system.start_lists import StartListFiles
from tests.patience import until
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
        self.holder.begin_recording("home")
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


def test_a_start_is_recorded_only_when_its_volume_is_open():
    nodes = house.House(house.DIARY)
    was_open = []
    nodes.replicators["pi1"]._starts = SimpleNamespace(begin_recording=lambda _: was_open.append(nodes.disks["pi1"].mounted))
    try:
        nodes.start("pi1")
    finally:
        nodes.up.clear()
    assert was_open == [True]


def test_a_takeover_is_not_slowed_by_a_recording_but_the_next_restart_is_recorded(tmp_path):
    pair, recorded = Pair(tmp_path), []
    pair.start()
    pair.turns(READ_S)
    pair.lists["pi2"].record = recorded.append
    for expected in ([], ["home"]):
        pair.successor.begin_recording("home")
        until(lambda: not pair.successor._recording["home"].locked(), "the start is over")
        assert recorded == expected


def test_the_first_starts_of_many_apps_are_not_all_recorded_at_once(tmp_path):
    pair, is_over = Pair(tmp_path), threading.Event()
    pair.lists["pi1"].record = lambda _service: is_over.wait() and b""
    services = [f"app{number}" for number in range(60)]
    pair.holder.follow_services(dict.fromkeys(services, "data"))
    for service in services:
        pair.holder.begin_recording(service)
    count = sum(lock.locked() for lock in pair.holder._recording.values())
    is_over.set()
    assert count == 20
