"""Three Pis as directories, with one app that counts in a file. `up` uses the real guard and the real steps of the nodes.

The rest plays agents, executors and replicators, and knows nothing of edits: each Pi follows its own inventory, and a
running program keeps the directory that it has opened. Whenever the app runs, it must find the number that it wrote last,
and no other copy of it may run.
"""

import json
import os
import shutil
import threading
from dataclasses import dataclass, replace
from functools import cache, cached_property

from picluster.backup.places import REPOSITORY
from picluster.controller.edits.guard import EditGuard
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, QuorumView, ServiceNodeView, ServiceView
from picluster.errors import AccessError, ProvisionError
from picluster.inventory import load
from picluster.provision.nodes.pool import NodePool
from picluster.provision.plan import NodePlan, Plan
from picluster.provision.remote.node import Node
from picluster.volumes.remote import holdings
from tests.controller.shells import Heard, agents_of
from tests.support.calls import answer_directly, answer_with, name_called
from tests.support.local_shell import LocalShell

NAMES = ("pi1", "pi2", "pi3")
STEPS = {
    "hold_units": "hold",
    "copy_volume_data": "copy",
    "switch_volumes": "switch",
    "release_units": "release",
    "record_applied_settings": "applied",
}
PLACE = "/var/lib/picluster-volumes"
parsed = cache(lambda text: load(text, "home.toml"))


@dataclass(frozen=True)
class App:
    """What the owner has written."""

    service: str = "app"
    unit: str = ""
    """Empty: a container."""
    run: str = "once"
    address: str = "web"
    addresses: tuple = ("web", "other")
    candidates: tuple = NAMES
    volume: str = "data"
    folder: str = ""
    path: str = ""
    nodes: tuple = ("pi1", "pi2")
    keep: str = "10 s"
    size_mb: int = 300
    disks: tuple = ()
    memory_mb: int = 0
    ports: tuple = ()
    is_removed: bool = False
    more: str = ""
    was: str | None = None
    held: bool = False

    @property
    def text(self):
        lines = ['[cluster]\nname = "home"', *(f"[nodes.{name}]" for name in NAMES)]
        for number, name in enumerate(self.addresses):
            lines += [f'[addresses.{name}]\naddress = "192.0.2.{50 + number}"\ncandidates = {json.dumps(self.candidates)}']
        if not self.is_removed:
            mount = self.volume if self.unit else f"{self.volume}{self.folder}:/data"
            lines += [f"[services.{self.service}]", f'unit = "{self.unit}"' if self.unit else 'image = "example/app:1"']
            lines += [f'run = "{self.run}"\naddress = "{self.address}"\nvolumes = ["{mount}"]\nmemory_mb = {self.memory_mb}']
            lines += ["held = true"] * self.held
            lines += [f"ports = {json.dumps(self.ports)}"] * bool(self.ports)
            lines += [f"[volumes.{self.volume}]\nnodes = {json.dumps(self.nodes)}"]
            lines += [f'was = "{self.was}"'] * (self.was is not None)
            lines += [f'path = "{self.path}"'] * bool(self.path)
            lines += [f'keep = "{self.keep}"'] * bool(self.keep)
            lines += [f"size_mb = {self.size_mb}"] * bool(self.keep and self.size_mb)
            disks = ", ".join(f'{node} = "{serial}"' for node, serial in self.disks)
            lines += [f"disks = {{ {disks} }}"] * bool(disks)
        return "\n".join([*lines, self.more])


class Pi:
    """Also its programs, and the shell that leads to it."""

    def __init__(self, house, name, directory):
        self.house, self.name, self.root = house, name, directory
        self.node = Node(str(directory), self)
        self.is_on, self.free_bytes = True, 10**10
        self.running = None
        """The service as it was started, and the directory that it has opened."""
        self._mounted, self.awaited_copies, self.enabled = {}, 0, []
        for folder in ("/run", "/etc/picluster", "/disks/A", "/disks/B", PLACE):
            self.at(folder).mkdir(parents=True)

    @cached_property
    def shell(self):
        return LocalShell(self.root)

    def at(self, path):
        return self.node.locate(path)

    @property
    def inventory(self):
        return parsed(text) if (text := self.node.read_text(holdings.INVENTORY)) else None

    @property
    def service(self):
        inventory = self.is_on and self.inventory
        return inventory.services[0] if inventory and inventory.services else None

    def top(self, volume):
        """What its file system has. The file itself is empty."""
        kind, serial = "drbd" if volume.mirrored else "btrfs", volume.disk_on(self.name)
        place = self.at(PLACE)
        if serial and not (place / f"{volume.name}.{kind}").exists():
            place = self.at(f"/disks/{serial}")
        file, top = place / f"{volume.name}.{kind}", place / f"{volume.name}{'.inside' * volume.mirrored}"
        top.mkdir(parents=True, exist_ok=True)
        if not file.exists() and (volume.mirrored or place == self.at(PLACE)):
            file.touch()
            os.truncate(file, volume.size_mb * 1_000_000)
        return top

    def data(self, volume):
        return self.top(volume) / ("" if volume.mirrored else "live")

    def is_blocked(self, unit):
        drop_ins = self.at(f"/etc/systemd/system/{unit}.d").glob("*.conf")
        return any(self.at(file.read_text().partition("ConditionPathExists=!")[2].strip()).exists() for file in drop_ins)

    def ask(self, *words, **_):
        return {"findfs": str(self.at(f"/disks/{words[1].rpartition('-')[2]}"))}[words[0]]

    def feed(self, *arguments):
        return self.shell.feed(*arguments)

    def run(self, *words, **_):
        match words:
            case (line, emit) if REPOSITORY in line and callable(emit):
                return self.shell.run(line, emit)
            case ("du", *_):
                return ["4\t."]
            case ("systemctl", "stop", unit) if self.running and self.running[0].unit == unit:
                self.running = None
            case ("systemctl", "enable", *_, unit):
                self.enabled.append(unit)
            case (line, _) if line.startswith("while grep"):
                self.awaited_copies += 1
            case ("cp", _, source, target):
                shutil.copytree(source, target, dirs_exist_ok=True)
            case ("losetup", *_, file):
                return [file]
            case ("mount", *_, device, place):
                self._mounted[place] = device.replace(".drbd", ".inside").removesuffix(".btrfs")
                _move_all(self._mounted[place], place)
            case ("umount", place):
                _move_all(place, self._mounted.pop(place))
        return []

    def talk(self, request, _blobs=()):
        with self.house.lock:
            if name_called(request) == "report_holdings":
                report = holdings.report_holdings(self.node, request["arguments"]["paths"])
                found = replace(report.found, free=dict.fromkeys(report.found.free, self.free_bytes))
                return answer_with(replace(report, found=found))
            step = STEPS.get(name_called(request))
            if self.house.cut == (self.name, step):
                raise AccessError("the connection was cut")
            if self.house.failing == (self.name, step):
                return [{"kind": "failed", "error": "the card is read-only"}]
            [answer] = answer_directly(self.node, request)
            if answer["kind"] == "result":
                self.house.live()
        return [answer]

    def close(self):
        pass


def _move_all(source, target):
    for name in os.listdir(source):  # noqa: PTH208
        shutil.move(f"{source}/{name}", target)


class House:
    def __init__(self, directory, app):
        self.pis = {name: Pi(self, name, directory / name) for name in NAMES}
        self.holders, self.stopped, self.count, self.faults = {}, set(), 0, []
        self.cut, self.lock = None, threading.RLock()
        """`cut` is the node and the step at which its connection breaks."""
        self.failing = None
        """The node and the step that it reports as failed."""
        self.commands = ()
        """The nodes on which `services run` has a command for the stopped service."""
        self.notices = []
        """What the plans that were carried out have said."""
        self.app = app
        assert self.up(app).notices == ()
        assert self.runs_on

    @property
    def runs_on(self):
        return next((pi.name for pi in self.pis.values() if pi.running), "")

    def up(self, app, *, limit=NAMES, only=(), is_guarded=True, folder=None):
        """Returns the plan. Raises ProvisionError."""
        inventory, reached = parsed(app.text), [name for name in limit if self.pis[name].is_on]
        unable = tuple((one.name, "it has 900 MB of memory") for one in inventory.services if one.memory_mb > 900)
        plan = Plan(tuple(NodePlan(name, problem="" if name in reached else "no answer", unable=unable) for name in limit))
        with NodePool(self._open, Heard().prompts()) as pool:
            guard = EditGuard(
                inventory, app.text, pool, "me", folder=folder, pause=lambda _s: None, cluster=lambda *_: agents_of(self)
            )
            plan = guard.review(plan, reached, only) if is_guarded else plan
            if not plan.refusals:
                self.notices += plan.notices
                guard.begin()
                ready = [name for name in reached if self.cut != (name, "apply")]
                for name in ready[::-1]:
                    self.pis[name].at(holdings.INVENTORY).write_text(app.text)
                    self.live()
                if troubles := guard.end(ready):
                    raise ProvisionError(troubles[0])
                self.app = app
        self.live()
        return plan

    def edit(self, **keys):
        return self.up(replace(self.app, **keys))

    def move(self, name):
        self.holders[self.app.address] = name
        self.live()

    def power(self, name, *, on):
        self.pis[name].is_on = on
        self.live()

    def _open(self, node):
        if not self.pis[node.name].is_on:
            raise AccessError("no answer")
        return self.pis[node.name]

    def snapshot(self):
        names = {pi.service.name for pi in self.pis.values() if pi.service}
        there = tuple(ServiceNodeView(name, ServiceState.RUNNING) for name in NAMES)
        ending = tuple(ServiceNodeView(name, ServiceState.STOPPING) for name in self.commands)
        views = (
            ServiceView(
                name, "", RunMode.ONCE, None, ending if name in self.stopped else there, stopped=name in self.stopped
            )
            for name in names
        )
        return ClusterSnapshot("home", "12:00", (), (), QuorumView((), (), 0), services=tuple(views))

    def ask(self, _node, request):
        (self.stopped.add if request["do"] == "stop-service" else self.stopped.discard)(request["service"])
        self.live()

    def live(self):
        """Some time passes."""
        for address in {pi.service.address for pi in self.pis.values() if pi.service}:
            able = [pi.name for pi in self.pis.values() if pi.service and pi.service.address == address and self._can(pi)]
            if self.holders.get(address) not in able:
                self.holders[address] = able[0] if able else None
        for pi in self.pis.values():
            self._supervise(pi)
        running = [pi for pi in self.pis.values() if pi.running]
        if len(running) > 1:
            self.faults.append("two copies")
        for pi in running:
            self._write(pi)

    def _record(self, volume):
        voters = [pi for pi in self.pis.values() if pi.is_on]
        records = [holdings.read_json_note(pi.node, holdings.RECORDS).get(volume.name) for pi in voters]
        if any(records) or len(voters) == len(NAMES):
            return max(filter(None, records), default=[0, 0, "", volume.nodes[:1]])
        return [0, 0, "", ()]

    def _can(self, pi):
        service = pi.service
        [volume] = service.volumes
        is_candidate = pi.name in pi.inventory.configuration.find_address(service.address).candidate_names
        voters = [one for one in self.pis.values() if one.is_on and one.inventory]
        has_majority = sum(one.inventory.configuration.find_address(service.address) is not None for one in voters) >= 2
        has_data = pi.name in volume.nodes and (not volume.is_copied or pi.name in self._record(volume)[3])
        return is_candidate and has_data and has_majority and service.memory_mb <= 900

    def _supervise(self, pi):
        service = pi.service
        is_due = service and service.name not in self.stopped and self._can(pi)
        if not is_due or (service.run is RunMode.ONCE and self.holders.get(service.address) != pi.name):
            pi.running = None
        elif not (pi.running and _unit_text(pi.running[0]) == _unit_text(service)):
            pi.running = None if pi.is_blocked(service.unit) else (service, self._opened(pi, service))

    def _opened(self, pi, service):
        [volume] = service.volumes
        folder = service.container.mounts[0].source.removeprefix(volume.path).lstrip("/") if service.container else ""
        data = pi.at(volume.path)
        data.mkdir(parents=True, exist_ok=True)
        if volume.is_copied:
            if not holdings.has_files(pi.data(volume)):
                shutil.copytree(data, pi.data(volume), dirs_exist_ok=True)
            data = pi.data(volume)
        (data / folder).mkdir(exist_ok=True)
        return data / folder

    def _write(self, pi):
        file, [volume] = pi.running[1] / "count", pi.service.volumes
        if (found := int(file.read_text()) if file.exists() else 0) != self.count:
            self.faults.append(f"{pi.name} found {found} instead of {self.count}")
        self.count += 1
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(str(self.count))
        if not volume.is_copied:
            return
        pi.data(volume).mkdir(exist_ok=True)
        current = [pi.name]
        for other in (self.pis[name] for name in volume.nodes if name != pi.name and self.pis[name].service):
            [theirs] = other.service.volumes
            if (theirs.name, theirs.mirrored, theirs.is_copied) == (volume.name, volume.mirrored, True):
                shutil.copytree(pi.data(volume), other.data(theirs), dirs_exist_ok=True)
                current.append(other.name)
        record = [self._record(volume)[0] + 1, 0, pi.name, current]
        for voter in (one for one in self.pis.values() if one.is_on):
            records = {**holdings.read_json_note(voter.node, holdings.RECORDS), volume.name: record}
            voter.at(holdings.RECORDS).write_text(json.dumps(records))


def _unit_text(service):
    """A program is restarted if this changes."""
    [volume] = service.volumes
    return service.name, service.unit, service.container, volume.is_copied and volume.name
