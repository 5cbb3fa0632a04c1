"""A volume across the pause of its services, and the last changes of a writer that has only lost its lease."""

import errno
import time
from dataclasses import replace

import pytest

from picluster.core.model.volume_notes import kill_note_name, parse_kill_note
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.volumes.rules import messages
from tests.volumes.daemon.house import DIARY, Disk, House, until

pytestmark = pytest.mark.slow


class PausingHouse(House):
    """pi1 has written a line that pi2 lacks."""

    frozen = False
    unbroken = True
    has_booted = False
    later_ns = 0

    def __init__(self):
        self.calls = []
        self.pauses = []
        self.kills = []
        """Whether the note said, at the moment of each kill, that another node has taken over."""
        super().__init__(replace(DIARY, copy_s=3_600))
        live = self.start("pi1")
        self.until_current("pi1", "pi2")
        until(lambda: "pi2" in self.replicators["pi1"].state()["diary"]["current"])
        self.running = {"app"}
        live.append("last")

    def fit(self, node):
        def now_ns():
            return time.monotonic_ns() + self.later_ns

        notes = {}

        def write_note(name, text):
            notes[name] = text
            node.write_note(name, text)

        def kill(service):
            _, is_taken = parse_kill_note(notes[kill_note_name(service)])
            self.kills.append(is_taken)
            node.kill(service)

        return replace(
            node,
            write_note=write_note,
            kill=kill,
            now_ns=now_ns,
            lease_ns=lambda volume: now_ns() + 10**9 if self.holds(node.name, volume) else 1,
            may_pause=lambda _volume: True,
            is_frozen=lambda _volume: self.frozen,
            is_unbroken=lambda _volume, _end_ns: self.unbroken,
            report_pause=lambda holder: self.pauses.append((node.name, holder)),
            has_booted=self.has_booted,
        )

    def call(self, sender, to, request, pieces):
        try:
            return super().call(sender, to, request, pieces)
        finally:
            self.calls.append((to, type(request)))

    def lose_lease(self, *, frozen):
        self.frozen = frozen
        self.holder = ""
        until(lambda: ("pi2", messages.NoteLastChanges) in self.calls)

    def lose_power(self):
        self.up.clear()
        self.cut("pi1")
        self.has_booted = True
        self.boot("pi2")
        self.boot("pi3")


@pytest.fixture
def house():
    made = PausingHouse()
    yield made
    made.frozen = False
    made.up.clear()


def test_it_stays_open_in_a_pause_and_is_copied_right_after(house):
    house.lose_lease(frozen=True)
    house.later_ns += 10**10
    house.replicators["pi1"].poll_volume("diary")
    house.holder = "pi1"
    until(lambda: ["last"] in list(house.disks["pi2"].copies.values()))
    assert (house.running, house.disks["pi1"].mounted) == ({"app"}, True)


def test_services_that_nobody_freezes_are_killed(house):
    house.lose_lease(frozen=False)
    until(lambda: not house.disks["pi1"].mounted)
    assert house.running == set()


def test_a_new_lease_after_another_holder_does_not_continue_the_turn(house):
    house.lose_lease(frozen=True)
    house.unbroken = False
    house.holder = "pi1"
    until(lambda: not house.disks["pi1"].mounted)
    assert (house.running, house.kills) == (set(), [False])


@pytest.mark.parametrize("frozen", [False, True])
def test_a_successor_gets_the_last_changes_of_a_writer_that_is_still_there(house, frozen):
    house.lose_lease(frozen=frozen)
    assert house.start("pi2") == ["last"]
    assert house.running == set()
    assert house.kills == [True] or not frozen
    until(lambda: house.disks["pi1"].live is None)
    assert house.kept == house.last_seconds == []


def test_a_paused_service_is_killed_before_the_data_of_its_successor_arrives(house):
    house.frozen = True
    house.up.discard("pi1")
    assert house.start("pi2") == []
    house.up.add("pi1")
    until(lambda: house.last_seconds == ["pi1"])
    assert (house.running, house.disks["pi1"].mounted) == (set(), False)
    assert house.kills == [True]


def test_services_are_killed_even_if_the_cause_cannot_be_recorded(house):
    def fail(_name, _text):
        raise OSError(errno.ENOSPC, "No space left on device")

    killed = []
    node = replace(house.replicators["pi1"]._node, write_note=fail, kill=killed.append)
    node.close_by_force(DIARY, lambda _volume: killed.append("unmounted"))
    assert killed == ["app", "unmounted"]


def test_a_late_request_does_not_end_a_writer_that_has_its_lease(house):
    with pytest.raises(VolumeError, match="has the lease"):
        house.call("pi2", "pi1", messages.SendLastChanges("diary", "pi2"), ())
    assert house.running == {"app"}


def test_a_takeover_after_a_power_cut_does_not_ask_the_dead(house):
    house.cut("pi1")
    house.replicators["pi2"]._copies._last_changes.fetch = lambda *_: pytest.fail("that would take seconds")
    assert house.start("pi2") == []


@pytest.mark.parametrize(("writer", "lines"), [("boots late", ["last"]), ("stays dark", []), ("has a new card", [])])
def test_after_a_power_cut_of_all_the_last_writer_is_waited_for(house, writer, lines):
    house.lose_power()
    house.holder = "pi2"
    with pytest.raises(VolumeWaitsError, match="waits up to 30 s for pi1, which wrote last"):
        house.replicators["pi2"]._copies.open(house.volumes["diary"])
    if writer == "has a new card":
        house.disks["pi1"] = Disk()
    if writer == "stays dark":
        house.later_ns += 30 * 10**9
    else:
        house.boot("pi1")
    assert house.start("pi2") == lines


@pytest.mark.parametrize("frozen", [False, True])
def test_a_new_replicator_never_unmounts_under_a_program(house, frozen):
    house.replicators["pi1"]._copies._senders["diary"].end()
    house.frozen = frozen
    house.holder = ""
    house.boot("pi1")
    house.replicators["pi1"].resume("diary")
    assert house.disks["pi1"].mounted is bool(house.running) is frozen


def test_the_agents_of_all_other_nodes_hear_of_a_pause(house):
    house.lose_lease(frozen=True)
    until(lambda: sorted(house.pauses) == [("pi2", "pi1"), ("pi3", "pi1")])


def test_a_replicator_that_starts_in_a_pause_does_not_doubt_the_copy_in_use(house):
    house.frozen = True
    house.holder = ""
    house.up.clear()
    house.boot("pi1")
    house.replicators["pi1"].poll_volume("diary")
    assert house.notes["pi1"] == ""


def test_changes_that_arrive_after_the_successor_has_started_are_set_aside(house):
    diary = house.volumes["diary"]
    house.up.discard("pi1")
    house.start("pi2")
    late = house.disks["pi1"].snapshot(diary, 1)
    house.disks["pi2"].delete = lambda *_: None
    house.disks["pi2"].copies[late] = ["last"]
    house.up.add("pi1")
    until(lambda: house.disks["pi1"].live is None)
    assert house.disks["pi1"].kept == [["last"]]


def test_the_successor_waits_while_slow_changes_keep_arriving(house):
    diary = house.volumes["diary"]
    copies = house.replicators["pi2"]._copies

    def send_slowly(*_):
        house.later_ns += 30 * 10**9
        list(copies._last_changes.track_arrival(diary, [b"a piece"]))
        raise VolumeError("timed out")

    house.lose_lease(frozen=True)
    house.disks["pi1"].send = send_slowly
    house.holder = "pi2"
    for _ in range(2):
        with pytest.raises(VolumeWaitsError, match="waits for the last changes of pi1"):
            copies.open(diary)
    house.later_ns += 30 * 10**9
    assert house.start("pi2") == []


def test_a_writer_whose_replicator_has_restarted_still_offers_its_last_changes(house):
    house.boot("pi1")
    house.frozen = True
    house.holder = ""
    house.replicators["pi1"].poll_volume("diary")
    assert house.start("pi2") == ["last"]


def test_a_successor_that_has_seen_the_writer_at_work_since_its_boot_does_not_wait(house):
    house.has_booted = True
    house.boot("pi2")
    house.replicators["pi2"].poll_volume("diary")
    house.cut("pi1")
    house.holder = "pi2"
    assert house.replicators["pi2"]._copies.open(house.volumes["diary"]).startswith("turn 2")
