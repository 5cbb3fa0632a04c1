"""Three Pis, their disks and a NAS as directories, with agents, replicators and programs that follow each Pi's own files.

Copies arrive at once. Which copy may be opened is decided by the replicator's real rules; the steps of edits, and what a
node reports, are the real programs for nodes. Programs start happily on nothing, and do not look at what they find.
"""

import errno
import json
import os
import shutil
import threading
import time
from contextlib import contextmanager
from dataclasses import replace
from functools import lru_cache
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, QuorumView, ServiceNodeView, ServiceView
from picluster.errors import AccessError, DataLostError, VolumeError
from picluster.inventory import load
from picluster.provision.remote.node import Node
from picluster.provision.versions import Version, stamp_name
from picluster.volumes.daemon.copy_checks import CopyChecks
from picluster.volumes.remote import holdings
from picluster.volumes.rules.lineage import Holding
from picluster.volumes.rules.record import Record, choose_newest_record, first_turn, read_record
from picluster.volumes.system.btrfs import LINEAGE, VolumeFiles
from picluster.volumes.system.data_versions import check_version
from tests.data_safety import oracle
from tests.data_safety.oracle import Data, Fault, Oracle, app_of
from tests.support.calls import answer_directly, name_called

NAMES = ("pi1", "pi2", "pi3")
PLACE, SSD = "/var/lib/picluster-volumes", "/mnt/ssd"
ATTRIBUTES = ".attributes"
FULL_SIZE = 8_000_000
parsed = lru_cache(256)(lambda text: load(text, "home.toml"))


@contextmanager
def attributes_in_files():
    """Extended attributes need root or a certain file system. These are in a file of their folder, and travel with it."""

    def known(folder):
        os.stat(folder)  # noqa: PTH116  it raises
        file = Path(folder, ATTRIBUTES)
        return json.loads(file.read_text()) if file.exists() else {}

    def get(folder, name, **_):
        if name not in (found := known(folder)):
            raise OSError(errno.ENODATA, "No data available")
        return found[name].encode()

    def put(folder, name, value, *_flags, **_):
        Path(folder, ATTRIBUTES).write_text(json.dumps({**known(folder), name: value.decode()}))

    def visible(folder):
        return (folder / name for name in os.listdir(folder) if name != ATTRIBUTES)  # noqa: PTH208  this is `iterdir`

    with (
        patch.multiple(os, getxattr=get, setxattr=put, fsync=lambda _file: None, create=True),
        patch.object(Path, "iterdir", visible),
    ):
        yield


def copy_folder(source, target):
    shutil.rmtree(target, ignore_errors=True)
    shutil.copytree(source, target)


class Pi:
    """Also the shell that leads to it, and the commands that its programs for nodes run."""

    def __init__(self, home, name):
        self.home, self.name, self.root = home, name, home.directory / name
        self.node = Node(str(self.root), self)
        self.disk, self.ssd = home.directory / f"disk-{name}", home.directory / f"ssd-{name}"
        """The disk that `disks` names, and one that the owner mounts. Both outlive the card."""
        self.disk.mkdir()
        self.ssd.mkdir()
        self.is_plugged, self.is_dead = True, False
        self.new_card()
        self.mount(True)

    def new_card(self):
        shutil.rmtree(self.root, ignore_errors=True)
        for folder in ("/run", "/etc/picluster", "/proc/self", "/var/lib/picluster/stamps", SSD, PLACE):
            self.at(folder).mkdir(parents=True)
        self.is_on, self.is_dead, self.is_full = True, False, False
        self.running, self.tags, self.previous, self.offers = {}, {}, {}, {}
        """By service: as it was started; the tag of its image; what a rollback needs; a staged update."""
        self.written = {}
        """By volume, the record that it wrote last."""

    def mount(self, is_mounted):
        place = self.at(SSD)
        if is_mounted != place.is_symlink():
            self.running = {}
            place.unlink() if place.is_symlink() else shutil.rmtree(place)
            place.symlink_to(self.ssd) if is_mounted else place.mkdir()
        lines = ["1 0 8:2 / / rw - ext4 /dev/card rw", *[f"2 1 8:9 / {SSD} rw - ext4 /dev/sdb rw"] * is_mounted]
        self.at("/proc/self/mountinfo").write_text("\n".join(lines))

    def at(self, path):
        return self.root / path.lstrip("/")

    @property
    def text(self):
        return self.node.read_text(holdings.INVENTORY)

    @property
    def inventory(self):
        return parsed(text) if (text := self.text) else None

    @property
    def stamps(self):
        return self.node.state_path("stamps")

    def version(self, service):
        return Version.from_stamp_text(self.node.read_text(f"/var/lib/picluster/stamps/{stamp_name(service)}"))

    def install(self, service, tag, version):
        self.tags[service] = tag
        (self.stamps / stamp_name(service)).unlink(missing_ok=True)
        (self.stamps / stamp_name(service)).write_text(version.to_stamp_text())

    def top(self, volume):
        """As the replicator prepares it. Raises VolumeError."""
        top, file = self.at(f"{PLACE}/{volume.name}"), self.at(f"{PLACE}/{volume.name}.btrfs")
        if volume.disk_on(self.name) and not file.exists():
            if not self.is_plugged:
                raise VolumeError("its disk is not connected")
            (self.disk / volume.name).mkdir(exist_ok=True)
            if not top.is_symlink():
                top.symlink_to(self.disk / volume.name)
        elif not file.exists():
            top.mkdir(exist_ok=True)
            file.touch()
            os.truncate(file, volume.size_mb * 1_000_000)
        return top

    def plug(self, is_plugged):
        self.is_plugged, self.running = is_plugged, {}
        for top in self.at(PLACE).iterdir():
            if top.is_symlink():
                top.unlink()

    def data(self, volume):
        """What a program sees at its path."""
        return self.top(volume) / "live" if volume.is_copied else self.at(volume.path)

    def holding(self, volume):
        files = VolumeFiles(self.top(volume).parent)
        return Holding(tuple(files.snapshots(volume)), files.position(volume), files.lineage(volume))

    def is_held(self, unit):
        """By a drop-in that names a file."""
        for file in self.at(f"/etc/systemd/system/{unit}.d").glob("*.conf"):
            words = file.read_text().replace("=!", " ").replace('"', " ").split()
            if any(word.startswith("/var/lib/picluster/") and self.at(word).exists() for word in words):
                return True
        return False

    def ask(self, *words, **_):
        return {"findfs": str(self.disk) if self.is_plugged else None, "du": "4\t."}[words[0]]

    def run(self, *words, **_):
        match words:
            case ("du", *_):
                return ["4\t."]
            case ("systemctl", "stop", unit):
                self.running = {name: service for name, service in self.running.items() if service.unit != unit}
            case ("cp", *_, source, target):
                shutil.copytree(source, target, dirs_exist_ok=True)
            case ("mount", *_, device, place):
                Path(place).rmdir()
                Path(place).symlink_to(device.removesuffix(".btrfs"))
            case ("umount", place):
                Path(place).unlink()
                Path(place).mkdir()
        return []

    def talk(self, request, _blobs=()):
        with self.home.lock:
            self.home.tick(self)
            [answer] = answer_directly(self.node, request)
        if name_called(request) == "report_holdings" and "value" in answer:
            found = answer["value"]["found"]
            found["free"] = dict.fromkeys(found["free"], 10**11)
        return [answer]

    def close(self):
        pass


class Home:
    def __init__(self, directory):
        self.directory, self.lock, self.oracle = directory, threading.RLock(), Oracle()
        self.pis = {name: Pi(self, name) for name in NAMES}
        self.now_s = time.time() - 1_000_000
        self.stopped, self.holders, self.shrunk = set(), {}, set()
        self.versions, self.stored, self.has_nas = [], {}, True
        """The backups, and by their ID a folder for each path."""
        self.has_set_aside = False
        self.fuse = None
        """After so many more requests to nodes, the named Pi dies; or the connection breaks, if none is named."""
        self.admits = lambda _pi, _service: True
        """The last condition of a start."""

    def tick(self, pi):
        """Raises AccessError."""
        if self.fuse is not None:
            count, victim = self.fuse = (self.fuse[0] - 1, self.fuse[1])
            if count < 0 and victim:
                self.kill(victim)
            elif count < 0:
                raise AccessError("the connection was cut")
        if not pi.is_on:
            raise AccessError("no answer")

    def kill(self, name):
        pi = self.pis[name]
        pi.is_on, pi.is_dead, pi.running = False, True, {}

    def open(self, node):
        if not self.pis[node.name].is_on:
            raise AccessError("no answer")
        return self.pis[node.name]

    # ── agents ──────────────────────────────────────────────────────────────────────────────────────────────────────

    @property
    def agents(self):
        return [pi for pi in self.pis.values() if pi.is_on and pi.inventory]

    @property
    def members(self):
        """The Pis of the newest epoch, if they have a majority."""
        known = {pi: inventory.configuration for pi in self.pis.values() if pi.is_on and (inventory := pi.inventory)}
        newest_one = max(known.values(), key=lambda some: some.epoch, default=None)
        members = [pi for pi, configuration in known.items() if configuration.epoch == newest_one.epoch]
        return members if members and sum(pi.name in newest_one.voters for pi in members) >= newest_one.majority else []

    def runs_on(self, name):
        return next((pi for pi in self.pis.values() if name in pi.running), None)

    def snapshot(self):
        services = {service.name: service for pi in self.agents for service in pi.inventory.services}
        views = []
        for name, service in services.items():
            pi = self.runs_on(name)
            there = (ServiceNodeView(pi.name, ServiceState.RUNNING),) if pi else ()
            views.append(ServiceView(name, service.unit, RunMode.ONCE, service.address, there, stopped=name in self.stopped))
        held = tuple(FloatingView(address, "192.0.2.50", NAMES, holder) for address, holder in self.holders.items())
        return ClusterSnapshot("home", "12:00", (), held, QuorumView((), (), 0), services=tuple(views))

    def ask(self, _node, request):
        (self.stopped.add if request["do"] == "stop-service" else self.stopped.discard)(request["service"])
        self.live()

    def live(self):
        """Some time passes. Raises Fault."""
        self.now_s += 60
        members = self.members
        for pi in self.pis.values():
            due = pi.inventory.services if pi in members else ()
            pi.running = {
                name: service
                for name, service in pi.running.items()
                if name not in self.stopped and any(_is_same_unit(service, other) for other in due)
            }
        self.holders = {service.address: pi.name for pi in members for service in pi.running.values()}
        for pi in members:
            for service in pi.inventory.services:
                if self.holders.get(service.address, pi.name) == pi.name and service.name not in pi.running:
                    self._start(pi, service)
        running = [(pi, service) for pi in members for service in pi.running.values()]
        if len({app_of(service.name) for _, service in running}) < len(running):
            raise Fault("two copies", "an app runs twice")
        for pi, service in running:
            self.write(pi, service)

    def _start(self, pi, service):
        if service.name in self.stopped or service.name not in pi.tags or service.describe_missing_data(pi.name):
            return
        if pi.is_held(service.unit):
            return
        try:
            for volume in (volume for volume in service.volumes if volume.is_copied):
                self.check(pi, volume)
                check_version(pi.top(volume), volume, is_open=False, stamps=pi.stamps)
            for volume in (volume for volume in service.volumes if volume.is_copied):
                self.open_volume(pi, volume)
                check_version(pi.top(volume), replace(volume, path=str(pi.data(volume))), is_open=True, stamps=pi.stamps)
        except VolumeError:
            return
        if self.admits(pi, service):
            self.oracle.sees(app_of(service.name), pi.tags[service.name], map(oracle.read, self.folders(pi, service)))
            pi.running[service.name], self.holders[service.address] = service, pi.name

    def folders(self, pi, service):
        volumes = sorted(service.volumes, key=lambda volume: -len(volume.path))
        for mount in service.container.mounts:
            volume = next(volume for volume in volumes if f"{mount.source}/".startswith(f"{volume.path}/"))
            yield pi.data(volume) / mount.source.removeprefix(volume.path).lstrip("/")

    def write(self, pi, service):
        app = app_of(service.name)
        tag, number, size = pi.tags[service.name], self.oracle.wrote(app), 1_000 if app in self.shrunk else FULL_SIZE
        for folder in self.folders(pi, service):
            before = oracle.read(folder)
            oracle.write(folder, Data(app, tag, number, size, sorted({tag, *(before.tags if before else ())})))
        for volume in (volume for volume in service.volumes if volume.is_copied):
            self.send(pi, volume)

    # ── replicators ─────────────────────────────────────────────────────────────────────────────────────────────────

    def record(self, pi, volume):
        """Raises VolumeError."""
        voters = pi.inventory.configuration.voters
        stored = {one.name: holdings.read_json_note(one.node, holdings.RECORDS).get(volume.name) for one in self.members}
        return choose_newest_record(
            {name: read_record(some) if some else Record() for name, some in stored.items()}, voters, volume.nodes
        )

    def note(self, pi, volume, record):
        pi.written[volume.name] = record
        voters = pi.inventory.configuration.voters
        for voter in (one for one in self.members if one.name in voters):
            records = {**holdings.read_json_note(voter.node, holdings.RECORDS), volume.name: record.plain()}
            voter.at(holdings.RECORDS).write_text(json.dumps(records))

    def _peer(self, name, volume):
        """That node and its form of the volume. Raises VolumeError."""
        pi = self.pis[name]
        inventory = pi.is_on and pi.inventory
        known = (own for service in inventory.services for own in service.volumes) if inventory else ()
        own = next((own for own in known if own.name == volume.name and own.is_copied and name in own.nodes), None)
        if own is None:
            raise VolumeError("no answer")
        pi.top(own)
        return pi, own

    def check(self, pi, volume):
        """Raises VolumeError."""

        def call(other, _request):
            peer, own = self._peer(other, volume)
            return peer.holding(own)

        configuration, files = pi.inventory.configuration, VolumeFiles(pi.top(volume).parent)
        node = SimpleNamespace(
            name=pi.name,
            files=files,
            call=call,
            voters=lambda: configuration.voters,
            epoch=lambda: configuration.epoch,
            wall_s=lambda: 0.0,
        )
        return CopyChecks(node).check(volume, self.record(pi, volume), is_urgent=False)

    def is_lost(self, pi, volume):
        try:
            self.check(pi, volume)
        except VolumeError as error:
            return isinstance(error, DataLostError)
        return False

    def open_volume(self, pi, volume, *, accepts=False, identity=""):
        """With `identity` it begins empty. Raises VolumeError."""
        record, top, own = self.record(pi, volume), pi.top(volume), pi.holding(volume)
        if not (accepts or identity):
            self.check(pi, volume)
        own_turn = int((top / "turn").read_text()) if (top / "turn").exists() else 0
        if identity:
            shutil.rmtree(top / "live", ignore_errors=True)
            (top / "live").mkdir()
        elif own.have and int(own.have[-1].partition("-")[0]) > own_turn:
            copy_folder(top / own.have[-1], top / "live")
        elif not (top / "live").exists():
            pi.at(volume.path).mkdir(parents=True, exist_ok=True)
            copy_folder(pi.at(volume.path), top / "live")
        turn = max(record.turn, own_turn, first_turn(pi.inventory.configuration.epoch)) + 1
        identity = (
            identity or own.lineage.identity or record.identity or f"id{self.oracle.number}{volume.name}".replace("-", "")
        )
        (top / "turn").write_text(str(turn))
        os.setxattr(top, LINEAGE, json.dumps({"identity": identity}).encode())
        self.note(pi, volume, Record(turn, 2, pi.name, (pi.name,), identity))
        self.send(pi, volume)

    def send(self, pi, volume):
        top, record, current = pi.top(volume), pi.written[volume.name], [pi.name]
        name = pi.holding(volume).position
        self._store(top, name, top / "live")
        for other in (other for other in volume.nodes if other != pi.name):
            try:
                peer, own = self._peer(other, volume)
            except VolumeError:
                continue
            if peer in self.members:
                self._store(peer.top(own), name, top / "live")
                os.setxattr(peer.top(own), LINEAGE, os.getxattr(top, LINEAGE))
                shutil.rmtree(peer.top(own) / "live", ignore_errors=True)
                (peer.top(own) / "turn").unlink(missing_ok=True)
                current.append(other)
        if set(current) != set(record.current) or not record.floor:
            record = replace(record, count=record.count + 1, current=tuple(current), floor=name)
        self.note(pi, volume, record)

    def _store(self, top, name, source):
        for done in top.glob("*.done"):
            shutil.rmtree(done.with_suffix(""))
            done.unlink()
        copy_folder(source, top / name)
        (top / f"{name}.done").touch()
        os.utime(top / f"{name}.done", (self.now_s, self.now_s))

    # ── for the oracle ──────────────────────────────────────────────────────────────────────────────────────────────

    def newest_left(self, app, *, of_files=False):
        """The last write to its database or its files that is left, and where. A disk or the NAS may be away just now."""
        found = []
        for pi in (pi for pi in self.pis.values() if pi.is_on):
            places = {pi.at(PLACE): "a copy", pi.at("/srv"): "a copy", pi.disk: "a disk", pi.ssd: "a disk"}
            found += [(file, kind) for place, kind in places.items() for file in place.rglob(oracle.FILE)]
        found += [(file, "a backup") for file in (self.directory / "nas").rglob(oracle.FILE)]
        written = (
            (oracle.read(file.parent), kind)
            for file, kind in found
            if (file.parent.name != "db") == of_files and "_set-aside" not in file.parts
        )
        return max(((data.number, kind) for data, kind in written if data.app == app), default=(0, ""))


def _is_same_unit(service, other):
    def unit(one):
        return one.name, one.container.mounts, [volume.name for volume in one.volumes if volume.is_copied]

    return unit(service) == unit(other)
