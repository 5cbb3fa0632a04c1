"""The replicators of three nodes in one process, with disks and records in memory."""

import json
import time
from contextlib import suppress
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from picluster.core.model.containers import Volume
from picluster.core.model.volume_space import Space
from picluster.errors import VolumeError
from picluster.volumes.daemon.daemon import Replicator
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.snapshot_sender import Sender
from picluster.volumes.rules import messages
from picluster.volumes.rules.damage import UnknownTurnError
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.rules.record import Record
from picluster.volumes.rules.snapshots import next_snapshot_name, sort_snapshot_names, turn_of
from tests.patience import PATIENCE_S
from tests.support.notes import sentences

VOTERS = ("pi1", "pi2", "pi3")
DIARY = Volume("diary", "/srv/diary", ("pi1", "pi2"), copy_s=1, size_mb=150)
ALBUM = replace(DIARY, name="album")


class Disk:
    """What `picluster.volumes.system.btrfs` does, with lists."""

    def __init__(self):
        self.live, self.live_turn, self.kept, self.copies = None, 0, [], {}
        self.kept_prefixes = []
        self.is_turn_readable = True
        self.trial_s = None
        self.mounted, self.used_percent, self.noted = False, 0, Lineage()
        self.in_spool = ""
        """The one of `copies` that is not applied."""
        self.is_rotten = self.is_damaged = False
        self.records = self.applications = self.whole_copies = 0
        self.noted_bases = set()

    def prepare(self, _volume):
        pass

    grow = release = tidy = flush = prepare

    def delete_history(self, _volume, _wanted_for):
        pass

    def limit_card_share(self, _volume, is_limited):
        self.is_limited = is_limited

    def get_spooled_snapshot(self, _volume):
        return self.in_spool

    def apply_spool(self, volume):
        if self.in_spool and self.is_rotten:
            self.discard_spool(volume)
            self.is_damaged = True
        if self.is_damaged:
            raise VolumeError("its record is damaged")
        self.applications += bool(self.in_spool)
        self.in_spool = ""

    def has_damaged_spool(self, _volume):
        return self.is_damaged

    def discard_spool(self, _volume):
        self.copies.pop(self.in_spool, None)
        self.in_spool = ""
        self.is_rotten = self.is_damaged = False

    def list_spool_bases(self, _volume):
        return sort_snapshot_names(self.noted_bases & set(self.copies))

    def note_bases(self, _volume, names):
        self.noted_bases |= set(names)

    def copied_at(self, _volume):
        return None

    def guess_change(self, volume, name):
        return self.has_changes_since(volume, name)

    def uncounted_bytes(self, _volume):
        return 0

    def have_same_version(self, _volume, name, other):
        return self.copies[name].count("update") == ((self.live or []) if other == "live" else self.copies[other]).count(
            "update"
        )

    def measure_trial_s(self, _volume):
        return self.trial_s

    def lacks_data_before_trial(self, volume, name):
        return self.trial_s is not None and self.has_changes_since(volume, name)

    def size_mb(self, _volume):
        return 150

    def space(self, _volume):
        return Space(self.used_percent * 1_500_000, (100 - self.used_percent) * 1_500_000)

    def is_mounted(self, _volume):
        return self.mounted

    def drop_live(self, _volume):
        self.live, self.live_turn = None, 0

    def note_turn(self, _volume, turn):
        self.live_turn, self.is_turn_readable = turn, True

    def turn(self, volume):
        if not self.is_turn_readable:
            raise UnknownTurnError("its age cannot be read")
        return max([self.live_turn, *map(turn_of, self.snapshots(volume))])

    def position(self, volume):
        names = self.snapshots(volume)
        is_live = self.live_turn and self.live_turn == self.turn(volume)
        return next_snapshot_name(names, self.live_turn) if is_live else "".join(names[-1:])

    def lineage(self, _volume):
        return self.noted

    def note_lineage(self, _volume, lineage):
        self.noted = lineage

    def snapshots(self, _volume):
        return sort_snapshot_names(list(self.copies))

    def open(self, volume, turn):
        self.apply_spool(volume)
        names = self.snapshots(volume)
        if names and turn_of(names[-1]) > self.live_turn:
            self.set_aside(volume)
            self.live = list(self.copies[names[-1]])
        self.live, self.live_turn, self.mounted = self.live or [], turn, True
        return "data"

    def close(self, _volume):
        self.mounted = False

    def has_changes_since(self, _volume, name):
        return self.live is not None and self.live != self.copies.get(name)

    def set_aside(self, _volume, prefix=""):
        if self.live is not None:
            self.kept.append(self.live)
            self.kept_prefixes.append(prefix)
            self.live, self.live_turn = None, 0
            return "kept"
        return ""

    def keep_snapshot(self, _volume, name, prefix=""):
        self.kept_prefixes.append(prefix)
        self.kept.append(self.copies[name])
        return "kept"

    def begin_empty(self, _volume, lineage):
        self.live, self.live_turn, self.noted = [], lineage.replaces_turn, lineage

    def snapshot(self, volume, turn):
        names = self.snapshots(volume)
        if not (names and turn_of(names[-1]) == turn and self.copies[names[-1]] == self.live):
            self.copies[next_snapshot_name(names, turn)] = list(self.live)
        return self.snapshots(volume)[-1]

    def send(self, _volume, name, parent):
        assert parent is None or parent in self.copies
        self.whole_copies += parent is None
        yield repr(self.copies[name]).encode()

    def estimate_send_bytes(self, _volume, name, _parent):
        return 2 * len(repr(self.copies[name]))

    def receive(self, volume, name, pieces, base=""):
        """Every seventh record would cost more than applying."""
        data = eval(b"".join(pieces))  # noqa: S307  a list that this test wrote
        applied = [other for other in self.snapshots(volume) if other != self.in_spool]
        assert not base or base in applied
        is_spooled = applied[-1:] == [base] and self.records < 6 and not self.is_damaged
        self.copies[name] = data
        self.discard_spool(volume)
        self.in_spool = name if is_spooled else ""
        self.records = self.records + 1 if is_spooled else 0
        self.applications += not is_spooled

    def delete(self, volume, names):
        for name in names:
            self.copies.pop(name, None)
            self.noted_bases.discard(name)
        assert not self.in_spool or list(self.copies) != [self.in_spool], "the spool has lost its base"
        if not self.copies:
            self.discard_spool(volume)


class Disks:
    """A disk for each volume."""

    def __init__(self, **by_volume):
        self.by_volume = by_volume

    def __getattr__(self, method):
        return lambda volume, *arguments: getattr(self.by_volume[volume.name], method)(volume, *arguments)


class Records:
    def __init__(self):
        self.known = {}

    def read(self, volume):
        return self.known.get(volume, Record())

    def write(self, volume, record):
        self.known[volume] = max(record, self.read(volume))


class PatientSender(Sender):
    """With a `keep` of a second, any pause of this machine would strike a copy out. So a copy expires in time only if a test
    waits for that. `test_schedule.py` holds the moment, in virtual time."""

    def __init__(self, house, *arguments):
        super().__init__(*arguments)
        self._house = house
        self._compute_strict_expiry_ns = self._turn.compute_expiry_ns
        self._turn.compute_expiry_ns = self._compute_patient_expiry_ns

    def _compute_patient_expiry_ns(self, copy):
        is_spared = copy.confirmed_ns > self._house.strict_until_ns
        return self._compute_strict_expiry_ns(copy) + is_spared * 600 * 10**9


class House:
    failed_ns = None
    """When the storage of pi1 last worked, if it has failed."""
    strict_until_ns = 0

    def __init__(self, diary=DIARY):
        self.volumes = {"diary": diary, "album": ALBUM}
        self.albums, self.album_holder = {name: Disk() for name in VOTERS}, ""
        self.uses = {}
        self.other_notes, self.warnings = {}, []
        self.refusing = set()
        """The nodes that take no snapshots, though they vote."""
        self.disks = {name: Disk() for name in VOTERS}
        self.records = {name: Records() for name in VOTERS}
        self.notes, self.up, self.holder = {}, set(VOTERS), ""
        self.kept, self.last_seconds = [], []
        """The nodes that have told users of data that they have set aside."""
        self.running = set()
        """The services that have processes."""
        self._processes = {}
        self.replicators = {name: self.replicator(name) for name in VOTERS}

    def replicator(self, name):
        """The threads of the node's earlier one go on here, but reach no voter: a real process would have ended."""
        process = self._processes[name] = object()

        def if_alive(function):
            def guarded(*arguments):
                if self._processes[name] is not process:
                    raise VolumeError("this process has ended")
                return function(*arguments)

            return guarded

        node = LocalNode(
            name,
            lambda: VOTERS,
            lambda: self.volumes,
            Disks(diary=self.disks[name], album=self.albums[name]),
            None,
            SimpleNamespace(read=self.records[name].read, write=if_alive(self.records[name].write)),
            if_alive(lambda to, request, pieces=(): self.call(name, to, request, pieces)),
            lambda volume: time.monotonic_ns() + 10**9 if self.holds(name, volume) else 0,
            time.monotonic_ns,
            lambda _text: None,
            lambda note, text: (
                self.notes.update({name: sentences(text)})
                if note == "diary"
                else self.other_notes.update({(name, note): sentences(text)})
            ),
            lambda _volume: None,
            pytest.fail,
            lambda _volume: {*self.running},
            lambda _volume, _place: self.kept.append(name),
            self.warnings.append,
            lambda volume, *use: self.uses.update({volume: use}),
            report_last_seconds=lambda _volume, _place: self.last_seconds.append(name),
            kill=lambda service: setattr(self, "running", self.running - {service}),
            failed_since_ns=lambda _volume: self.failed_ns if name == "pi1" else None,
        )
        made = Replicator(self.fit(node))
        made._copies.sender_kind = partial(PatientSender, self)
        return made

    def fit(self, node):
        """A subclass may change the node."""
        return node

    def holds(self, name, volume):
        return name in self.up and name == (self.holder if volume == "diary" else self.album_holder)

    def call(self, sender, to, request, pieces):
        is_vote = isinstance(request, messages.ReadRecord | messages.WriteRecord)
        if not {sender, to} <= self.up or (to in self.refusing and not is_vote):
            raise VolumeError(f"{to} does not answer")
        answer = self.replicators[to].answer(messages.read_request(by_wire(request)), iter(pieces))
        return messages.read_answer(request, by_wire(answer))

    def stop(self, name):
        """As the executor does: it keeps the lease while the last changes are sent."""
        self.replicators[name].close("diary")
        until(lambda: not self.other_notes.get((name, "diary.closing")))

    def cut(self, name):
        """Its power goes, and its lease ends."""
        self.up.discard(name)
        self.holder = "" if self.holder == name else self.holder
        with suppress(VolumeError):
            self.replicators[name].close("diary")

    def boot(self, name):
        self.replicators[name] = self.replicator(name)
        self.up.add(name)

    def start(self, name):
        self.holder = name
        self.replicators[name].open("diary")
        return self.disks[name].live

    def until_current(self, *names):
        """Until a majority has it, as after a power cut only that counts."""

        def is_recorded():
            if len(names) < len(self.volumes["diary"].nodes):
                self.strict_until_ns = time.monotonic_ns()
            return sum(set(one.read("diary").current) == set(names) for one in self.records.values()) >= 2

        until(is_recorded)


def by_wire(message):
    return json.loads(json.dumps(messages.encode(message)))


def until(condition, most_s=PATIENCE_S):
    deadline = time.monotonic() + most_s
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.01)
