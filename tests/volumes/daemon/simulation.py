"""The replicators of three or five nodes in one thread, with disks in memory and faults by a seed.

The data is a list of writes, so the checks need to know nothing of records and snapshots. Each raises `Breach`:

    a service starts with less than was promised: every write that is older than `keep`, unless a user has given it up
    a node loses writes by a transfer that it has not set aside, and that no two running nodes have
    data that is set aside to expire has a write that is older than `keep`, and that no lasting copy has
    a node without the lease sends a record
    when all nodes are on and a user has helped, no node can start the service
"""

import copy
import random
from contextlib import suppress
from functools import partial

from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.errors import DataElsewhereError, VolumeError
from picluster.volumes.daemon.first_copy import FirstCopy
from picluster.volumes.daemon.majority_record import MajorityRecord
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.snapshot_copies import SnapshotCopies
from picluster.volumes.daemon.snapshot_sender import Sender
from picluster.volumes.rules.messages import AskBlank, OfferSnapshot, WriteRecord
from picluster.volumes.rules.record import Record
from tests.volumes.daemon.house import Disk, Records

KEEP_S = 10
FAULTS = ("power", "lost_votes", "failing_starts", "stalled_start", "stalled_start_of_0_3_0", "old_card", "rot", "accept")


class Breach(AssertionError):  # noqa: N818  as in the simulation of failover
    pass


class SteppedSender(Sender):
    """The world does the work of its threads."""

    def start(self, _on_lease_end):
        pass

    def send(self, peer):
        self._turn.copies[peer].started_ns = self._node.now_ns()
        problem = ""
        try:
            self._rounds._run_round(peer, self._turn.copies[peer])
        except VolumeError as error:
            problem = str(error)
        self._rounds._finish_round(self._turn.copies[peer], problem)
        self._rounds._delete_obsolete_snapshots()

    def due_ns(self, peer):
        return self._turn.copies[peer].due_ns

    def record(self):
        return self._current_copies.write_record(self._current_copies.judge_copies()[0])


class SteppedCopies(SnapshotCopies):
    sender_kind = SteppedSender


class SteppedRecord(MajorityRecord):
    def _ask_voters(self, request, enough):
        return self.ask(request, enough)


class World:
    record_kind, copies_kind = SteppedRecord, SteppedCopies

    def __init__(self, seed, faults=FAULTS):
        self.chance, self.faults = random.Random(seed), faults
        self.voters = ("pi1", "pi2", "pi3", "pi4", "pi5")[: self.chance.choice((3, 3, 5))]
        self.volume = Volume("diary", "/srv/diary", self.voters[: self.chance.choice((2, 2, 3))], KEEP_S)
        self.disks = {name: Disk() for name in self.voters}
        self.records = {name: Records() for name in self.voters}
        self.notes = {name: {} for name in self.voters}
        self.copies, self.majorities, self.up = {}, {}, set()
        self.first_copies, self.is_address_shared = {}, seed % 2 == 1
        self.holder = self.stalled = ""
        self.sender, self.promised, self.on_the_way = None, [], []
        self.now_ns = self.writes = self.openings = 0
        self.loss, self.stalls = 0.0, False
        self.during_transfer = lambda: None
        self.last_seconds = set()
        for name in self.voters:
            self.boot(name)

    def run(self, steps=120):
        for _ in range(steps):
            self.step()
        self.recover()
        return self

    def step(self):
        if self.chance.random() < 0.4:
            getattr(self, self.chance.choice(self.faults))()
        elif self.sender:
            self.work()
        elif not self.stalled and self.chance.random() < 0.05:
            self.recover()
        else:
            self.start(self.chance.choice(self.volume.nodes))

    # ── nodes ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def boot(self, name):
        node = LocalNode(
            name,
            lambda: self.voters,
            lambda: {"diary": self.volume},
            self.disks[name],
            None,
            self.records[name],
            partial(self.call, name),
            lambda _volume: self.now_ns + 1 if self.holder == name else 0,
            lambda: self.now_ns,
            lambda _text: None,
            self.notes[name].__setitem__,
            *[lambda *_arguments: None] * 2,
            running_at_address=lambda _volume: ["proxy"] if self.is_address_shared and self.holder == name else [],
            has_initial_data=lambda _volume: False,
            read_note=self.notes[name].get,
        )
        self.majorities[name] = self.record_kind(node)
        self.majorities[name].ask = partial(self.ask_voters, name)
        self.copies[name] = self.copies_kind(node, self.majorities[name])
        self.first_copies[name] = FirstCopy(node, self.majorities[name])
        self.up.add(name)

    def cut(self, name):
        self.up.discard(name)
        self.notes[name].clear()
        if name == self.holder or not self.has_majority():
            self.end_lease()

    def has_majority(self):
        return 2 * len(self.up) > len(self.voters)

    def end_lease(self):
        holder, self.holder, self.sender = self.holder, "", None
        if holder:
            self.copies[holder].close(self.volume)

    def ask_voters(self, name, request, enough):
        """All get it, and the quickest ones are heard."""
        is_write, answers = isinstance(request, WriteRecord), {}
        if is_write and self.holder != name:
            self.sent_without_lease(name)
        if not is_write:
            self.maybe_stall(name)
        for voter in self.chance.sample(sorted(self.up), len(self.up)):
            if is_write and voter != name and self.chance.random() < self.loss:
                self.on_the_way.append((voter, request))
                continue
            answer = self.majorities[voter].answer(request).record
            if not answers or not enough(answers):
                answers[voter] = answer
        if not is_write:
            self.maybe_stall(name)
        return answers

    def sent_without_lease(self, name):
        raise Breach(f"{name} sends a record without the lease")

    def call(self, sender, to, request, pieces=()):
        if to not in self.up or to == self.stalled:
            raise VolumeError(f"{to} does not answer")
        if isinstance(request, AskBlank):
            return self.first_copies[to].answer(self.volume)
        if not isinstance(request, OfferSnapshot):
            return self.copies[to].list_snapshots(self.volume)
        if pieces:
            self.during_transfer()
        disk, before = self.disks[to], self.data_of(to)
        kept_count = len(disk.kept)
        answer = self.copies[to].receive(self.volume, request, iter(pieces))
        for data, prefix in list(zip(disk.kept, disk.kept_prefixes, strict=True))[kept_count:]:
            if prefix and self.find_only_old_writes(data, sender):
                raise Breach(f"{to} lets writes expire that are older than keep")
        others = [name for name in self.volume.nodes if name in self.up - {to} and _begins_with(self.data_of(name), before)]
        if len(others) < 2 and not any(_begins_with(data, before) for data in (self.data_of(to), *disk.kept)):
            raise Breach(f"{to} has lost writes by a transfer")
        return answer

    def find_only_old_writes(self, data, holder):
        """Another node's own writes will be judged when it returns."""
        disks = self.disks.values()
        kept = [data for disk in disks for data, prefix in zip(disk.kept, disk.kept_prefixes, strict=True) if not prefix]
        lasting = (self.data_of(holder), *kept, *(disk.live or () for disk in disks))
        return set(data).difference(self.last_seconds, *lasting)

    def data_of(self, name):
        disk = self.disks[name]
        if disk.live_turn == disk.turn(self.volume):
            return list(disk.live or ())
        return disk.copies[disk.snapshots(self.volume)[-1]]

    # ── the service ─────────────────────────────────────────────────────────────────────────────────────────────────

    def start(self, name):
        if self.holder or name not in self.up or name == self.stalled or not self.has_majority():
            return
        self.holder = name
        try:
            self.open(name)
        except VolumeError:
            if self.holder == name:
                self.end_lease()
            return
        if not _begins_with(self.disks[name].live, self.promised):
            raise Breach(f"{name} starts with {len(self.disks[name].live)} writes, and {len(self.promised)} were promised")
        self.sender, self.openings = self.copies[name]._senders["diary"], self.openings + 1

    def open(self, name):
        try:
            self.copies[name].open(self.volume)
        except DataElsewhereError:
            if not self.first_copies[name].claim(self.volume):
                raise
            self.copies[name].open(self.volume)

    def work(self, *, is_calm=False):
        """A write, and more than `keep` passes. The service goes on, whatever becomes of the record."""
        self.writes += 1
        self.disks[self.holder].live.append(self.writes)
        self.now_ns += KEEP_S * NS_PER_S * 6 // 10
        for peer in self.volume.nodes:
            if peer != self.holder and (is_calm or self.chance.random() < 0.8):
                self.sender.send(peer)
        self.now_ns += KEEP_S * NS_PER_S * 6 // 10
        if self.chance.random() < 0.2:
            self.majorities[self.holder].compare(self.volume, self.sender.writer)
        if self.sender.record() or not self.loss:
            self.promised = list(self.disks[self.holder].live)

    def recover(self):
        """All nodes are on, and a user helps where the newest data is gone."""
        self.loss = 0.0
        for name in sorted(set(self.voters) - self.up):
            self.boot(name)
        for name in self.volume.nodes:
            self.start(name)
        if not self.sender:
            best = max(self.volume.nodes, key=lambda name: self.data_of(name)[-1:])
            if "rot" not in self.faults:
                raise Breach("no node starts the service")
            self.accept(next((name for name in (best, *self.volume.nodes) if self.disks[name].turn(self.volume)), ""))
        if not self.sender:
            self.copies["pi1"].start_empty(self.volume, f"anew{self.writes}x{self.openings}")
            self.promised = []
            self.start("pi1")
        if not self.sender:
            raise Breach("no node starts the service, though a user has helped")
        self.work(is_calm=True)

    # ── faults ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def power(self):
        name = self.chance.choice(self.voters)
        if name != self.stalled:
            (self.cut if name in self.up else self.boot)(name)

    def pulled_plug(self):
        """The holder dies just after a write, of which one copy may know."""
        if self.sender and not self.stalled:
            self.writes += 1
            self.last_seconds.add(self.writes)
            self.disks[self.holder].live.append(self.writes)
            self.now_ns += 1
            if (peer := self.chance.choice(self.volume.nodes)) != self.holder:
                self.sender.send(peer)
            self.cut(self.holder)

    def lost_votes(self):
        """For a while records get lost, or arrive much later."""
        self.loss = 0.0 if self.loss else self.chance.choice((0.3, 1.0))
        for voter, request in self.on_the_way:
            if voter in self.up and self.chance.random() < 0.2:
                self.majorities[voter].answer(request)
        self.on_the_way = []

    def failing_starts(self):
        """A node tries again and again, only its own voter records that, and then it loses its power."""
        name, loss = self.chance.choice(self.volume.nodes), self.loss
        if not self.stalled:
            self.end_lease()
            self.loss = 1.0
            for _ in range(self.chance.randrange(1, 4)):
                self.start(name)
            self.loss = loss
            self.cut(name)

    def stalled_start(self):
        if not self.stalled:
            self.end_lease()
            self.stalls = True
            self.start(self.chance.choice(self.volume.nodes))
            self.stalls = False

    def maybe_stall(self, name):
        """The lease ends, and the others go on, before or after the start has read the record."""
        if self.stalls and self.chance.random() < 0.5:
            self.stalls, self.stalled, self.holder = False, name, ""
            self.start(self.chance.choice(self.volume.nodes))
            for _ in range(self.chance.choice((0, 0, 2, 7))):
                self.step()
            self.stalled = ""

    def stalled_start_of_0_3_0(self):
        """That version wrote without the lease."""
        if self.sender and not self.loss:
            before = max(self.records[voter].read("diary") for voter in self.up)
            for voter in self.up:
                self.records[voter].write("diary", Record(before.turn + 1, 1, "pi2", before.current))
            self.work()

    def old_card(self):
        """All are switched off, and one gets an image of its card. It is found out by the record if the image is older than
        ten minutes, and otherwise by the other copies, which must be on for that."""
        if self.stalled:
            return
        self.recover()
        name, is_aged = self.chance.choice(self.volume.nodes), self.chance.random() < 0.5
        image = copy.deepcopy((self.disks[name], self.records[name]))
        for _ in range(4):
            self.now_ns += 601 * NS_PER_S * is_aged
            self.work(is_calm=True)
        for voter in self.voters:
            self.cut(voter)
        self.disks[name], self.records[name] = image
        for voter in self.voters:
            if voter == name or not is_aged or self.chance.random() < 0.6:
                self.boot(voter)
        self.start(name)
        if not is_aged:
            self.recover()

    def rot(self):
        """A waiting copy is found damaged, and deleted. The holder strikes it out at its next round, if it lives so long."""
        name = self.chance.choice(self.volume.nodes)
        if name in self.up and name not in (self.holder, self.stalled):
            self.disks[name].drop_live(self.volume)
            self.disks[name].delete(self.volume, list(self.disks[name].copies))

    def accept(self, name=None):
        """A user gives up whatever that node lacks."""
        name = self.chance.choice(self.volume.nodes) if name is None else name
        if self.holder or self.stalled or self.loss or name not in self.up or not self.has_majority():
            return
        self.holder = name
        with suppress(VolumeError):
            self.copies[name].accept(self.volume)
            self.promised = []
        self.holder = ""
        self.start(name)


def _begins_with(data, part):
    return data[: len(part)] == part
