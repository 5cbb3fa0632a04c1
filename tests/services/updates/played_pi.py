"""A Pi on which the real program for updates runs, with real files, locks and copies of data.

systemd, the journal, the agent and the services are played in virtual time. The version of a service is the text of its
file /etc/NAME.conf when it starts. Each start appends that version to the data, as a migration would.
"""

import io
import json
import os
from contextlib import redirect_stdout, suppress
from dataclasses import dataclass, replace
from functools import partial
from math import inf
from types import SimpleNamespace
from urllib.parse import urlsplit

from picluster.agent.requests import CheckResult, RestartService, UpdateEnded, Updating
from picluster.core.model.service_notes import note_path
from picluster.core.model.services import RunMode, Service
from picluster.core.portable import processes
from picluster.core.portable.processes import ProgramResult, capture
from picluster.errors import ControlError
from picluster.inventory.stored import load_installed
from picluster.provision.nodes.requests import Reply
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import INVENTORY
from picluster.provision.versions import PartKind, Version, VersionPart, stamp_name
from picluster.runtime.places import log_path
from picluster.services.health.answers import SILENCE, Answer
from picluster.services.health.home_pages import HomePage
from picluster.services.updates.items import FileItem
from picluster.services.updates.node_paths import PROGRAM, RECORDS, RUN, run_path
from picluster.services.updates.record import TrialOptions, UpdateRecord, UpdateVolume, offer_stamp_name
from picluster.services.updates.requests import StageUpdate, TryUpdate
from picluster.services.updates.system import actions, agent_calls, data, program, trial_unit, units, updater
from picluster.services.updates.system.data import CopiedFiles
from tests.core.conditions.snapshots import FAILED, RUNNING, STOPPED, cluster, once
from tests.support.virtual_time import VirtualTime

HOME = '[cluster]\nname = "home"\n[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n[addresses.web]\naddress = "192.0.2.50"\n'
PORTS = {"wiki": 8001, "db": 8002, "jobs": 8003}
WIKI = '[services.wiki]\nunit = "wiki.service"\naddress = "web"\nrun = "once"\ncheck = { tcp = 8001 }\nstart_s = 20\n'
UNHEALTHY_S = 10
"""The agent gives the address away if a main service is silent for this long, unless a trial holds it."""
NEXT_CHECK_S = 30


def app(*names):
    section = '[services.{}]\nimage = "notes:1"\naddress = "web"\nrun = "once"\napp = "shop"\ncheck = {{ tcp = {} }}\n'
    return "".join(section.format(name, PORTS[name]) + "start_s = 15\nstop_s = 5\n" for name in names)


class Killed(BaseException):
    """Ends the process of a trial."""


@dataclass(frozen=True)
class Behaviour:
    """What a version of a service does, in seconds from its start."""

    answers_s: float = 1
    crashes_s: float = inf
    stops_in_s: float = 0.3
    logs: object = None
    """Gives the line that it logs at this age."""
    works: object = lambda: True
    ports: object = None
    """The node's ports at which it answers, if not the one in `PORTS`."""
    status: object = lambda _age_s: 200
    """Gives the status of its home page at this age."""


@dataclass
class Unit:
    service: Service
    state: str = "active running"
    version: str = "old"
    since_s: float = -100
    invocation: int = 1
    answered_s: float = 0
    unhealthy_until_s: float = 0
    held_until_s: float = 0


class PlayedPi:
    def __init__(self, root, monkeypatch, services=WIKI):
        self.node = Node(str(root), SimpleNamespace(run=self._run, ask=self._run))
        self.clock = VirtualTime(self._advance)
        self.folder = root / "srv/wiki"
        self.copies = root / "copies"
        self.behaviours = {}
        """By service and version."""
        self.starts = []
        """The service, its version, and the data that it found."""
        self.events = []
        self.follower = None
        """The arguments of the program that would follow the holder in the background."""
        self.journal = []
        self.backups = {}
        self.tags = set()
        self.stopped = set()
        self.side_parts = set()
        self.broken_programs = set()
        self.has_address = True
        self.has_agent = True
        self.can_reload = False
        self.is_trying = False
        self.follows_in_s = 0.5
        self.executor_follows_in_s = 0
        """How much later than the agent the executor learns of a new container."""
        self._monkeypatch = monkeypatch
        self._planned = []
        self._hooks = {}
        self._last_number = 1
        self.units = {service.name: Unit(service) for service in load_installed(HOME + services).services}
        self.put("/etc/passwd", f"root:x:{os.geteuid()}:{os.getegid()}:::\n")
        self.put("/etc/group", f"root:x:{os.getegid()}:\n")
        self.put(INVENTORY, HOME + services)
        self.put("/srv/wiki/pages", "old")
        self.node.locate("/run").mkdir()
        self.stamp(stamp_name("wiki"), self._make_version("old").to_stamp_text())
        for name in self.units:
            self.put(f"/etc/{name}.conf", "old")
        self._connect()

    # What a test does.

    def put(self, path, text):
        self.node.locate(path).parent.mkdir(parents=True, exist_ok=True)
        self.node.locate(path).write_text(text)

    def stamp(self, name, text):
        self.put(f"/var/lib/picluster/stamps/{name}", text)

    def make_offer(self, version="new", names=("wiki",), services="", with_data=True, more=(), **fields):
        before = self.node.locate(INVENTORY).read_text()
        after = HOME + services if services else before
        unit_of = {service.name: service.unit for text in (before, after) for service in load_installed(text).services}
        self._last_number += 1
        offer = UpdateRecord(
            "wiki",
            version,
            tuple(unit_of[name] for name in names),
            names,
            (UpdateVolume("wiki", str(self.folder)),) if with_data else (),
            (*(FileItem(f"/etc/{name}.conf", version.encode()) for name in names), *more),
            inventory=after,
            inventory_before=before,
            version=self._make_version(version),
            version_before=self.installed,
        )
        return replace(offer, **fields)

    def hand_over(self, version="new", **fields):
        self.stamp(offer_stamp_name("wiki"), self.make_offer(version, **fields).serialize())

    def stage(self, version="new", **fields):
        self.hand_over(version, **fields)
        self.send(StageUpdate("wiki"))

    def attempt(self, update_id="new", **options):
        return self.send(TryUpdate("wiki", update_id, TrialOptions(**{"first": True, **options})))

    def update(self, version="new", **fields):
        self.stage(version, **fields)
        return self.attempt(version)

    def send(self, request):
        code, lines = self.run_program(*request.arguments())
        *progress, last = map(json.loads, lines)
        self.progress = [message["say"] for message in progress]
        assert code == 0 or "error" in last
        assert code or "result" in last or isinstance(request, TryUpdate)
        return request.read(Reply(code, last))

    def run_program(self, *arguments):
        self._connect()
        sent = io.BytesIO()  # as through a pipe, the controller gets only what is flushed
        output = io.TextIOWrapper(sent)
        with redirect_stdout(output):
            code = program.main(*arguments)
        assert isinstance(code, int)
        return code, sent.getvalue().decode().splitlines()

    def after(self, time_s, action):
        self._planned.append((self.clock.passed_s + time_s, action))

    def wait(self, time_s):
        for _ in range(time_s):
            self.clock.sleep(1)

    def restart(self, name):
        self._enter(self.units[name], "deactivating stop")

    def lose_address(self):
        self.has_address = False
        for unit in self.units.values():
            self._enter(unit, "inactive dead")

    def regain_address(self):
        self.has_address = True
        for name, unit in self.units.items():
            unit.answered_s = self.clock.passed_s
            self.restart(name)
        self.wait(3)

    def kill_trial(self):
        raise Killed

    # What a test sees.

    @property
    def serving(self):
        """The version that a client gets from each service that answers."""
        return {name: unit.version for name, unit in self.units.items() if self._answers(unit)}

    @property
    def data(self):
        return (self.folder / "pages").read_text()

    @property
    def kept_data(self):
        return sorted(file.read_text() for file in self.copies.glob("wiki/*/pages"))

    @property
    def installed(self):
        return Version.from_stamp_text(self.node.state_path(f"stamps/{stamp_name('wiki')}").read_text())

    @property
    def remains(self):
        """What only an open update may have on the node."""
        patterns = ("updates/*/open.json", "*/*.next", "images/*.old", f"stamps/{offer_stamp_name('*')}")
        files = [file.name for pattern in patterns for file in self.node.state_path("").glob(pattern)]
        holds = [name for name, unit in self.units.items() if unit.held_until_s > self.clock.passed_s]
        return [*files, *self._hooks, *holds]

    # The other programs on the Pi.

    def _connect(self):
        def below_root(find_path):
            return lambda *names: str(self.node.locate(find_path(*names)))

        for name, value, *modules in (
            ("time", self.clock, actions, agent_calls, data, program, trial_unit, units, updater),
            ("capture", self._capture, processes),
            ("ask", self._ask_agent, agent_calls, updater),
            ("fetch_local_status", self._report_status, agent_calls),
            ("lease_end_ns", lambda _service: inf if self.has_address else 0, agent_calls),
            ("run_health_check", self._check, units),
            ("visit_home_page", self._visit, units),
            ("renew_health", lambda _container, _most_age_s: 0.0, units),
            ("Node", lambda: self.node, actions),
            ("CopiedFiles", partial(CopiedFiles, place=self.copies), data),
            ("note_path", below_root(note_path), units, updater),
            ("log_path", below_root(log_path), units),
            ("run_path", below_root(run_path), program, trial_unit),
            ("RECORDS", self.node.locate(RECORDS), program),
            ("RUN", self.node.locate(RUN), trial_unit),
        ):
            for module in modules:
                self._monkeypatch.setattr(module, name, value)

    def _make_version(self, digest):
        return Version(self._last_number, digest, digest, ("wiki",), (), (VersionPart("wiki", digest, PartKind.IMAGE),))

    def _behaviour_of(self, unit):
        return self.behaviours.get((unit.service.name, unit.version), Behaviour())

    def _answers(self, unit):
        behaviour = self._behaviour_of(unit)
        is_up = unit.state == "active running" and self.clock.passed_s >= unit.since_s + behaviour.answers_s
        return is_up and behaviour.works()

    def _find_listener(self, address, port):
        """Containers start at the address that the node's inventory has."""
        floating = load_installed(self.node.read_text(INVENTORY)).configuration.find_address("web")
        for name in self.serving if address in ("", "127.0.0.1", str(floating.address)) else ():
            ports = self._behaviour_of(self.units[name]).ports
            if port in ((PORTS[name],) if ports is None else ports):
                return self.units[name]
        return None

    def _check(self, check):
        if isinstance(check, HomePage):
            return check.find_problem(self._visit(check))
        return "" if self._find_listener(check.at, int(check.target[0])) else "refused"

    def _visit(self, page):
        url = urlsplit(page.target[0])
        unit = self._find_listener(url.hostname, url.port)
        return Answer(True, self._behaviour_of(unit).status(self.clock.passed_s - unit.since_s)) if unit else SILENCE

    def _enter(self, unit, state):
        unit.state = state
        unit.since_s = self.clock.passed_s

    def _advance(self):
        now_s = self.clock.passed_s
        for entry in [entry for entry in self._planned if entry[0] <= now_s]:
            self._planned.remove(entry)
            entry[1]()
        for unit in list(self.units.values()):
            behaviour = self._behaviour_of(unit)
            age_s = now_s - unit.since_s
            if unit.state == "deactivating stop" and age_s >= behaviour.stops_in_s:
                self._start(unit)
            elif unit.state == "active running" and age_s >= behaviour.crashes_s:
                self._enter(unit, "failed failed")
            elif unit.state == "active running" and behaviour.logs:
                line = behaviour.logs(age_s)
                if not self.journal or self.journal[-1][1:] != (unit.service.unit, line):
                    self.journal.append((self.clock.time(), unit.service.unit, line))
            self._guard_address(unit)

    def _guard_address(self, unit):
        now_s = self.clock.passed_s
        if self._answers(unit) or unit.service.name in self.stopped | self.side_parts:
            unit.answered_s = now_s
        elif now_s > unit.answered_s + UNHEALTHY_S:
            unit.unhealthy_until_s = now_s + NEXT_CHECK_S
        if unit.service.run is RunMode.ONCE and unit.held_until_s < now_s < unit.unhealthy_until_s:
            self.lose_address()

    def _start(self, unit):
        name = unit.service.name
        unit.invocation += 1
        self._enter(unit, "activating condition")
        hook = self._hooks.get(unit.service.unit)
        if not self.has_address or (hook and self.run_program(*hook)[0]):
            self._enter(unit, "inactive dead")
            return
        unit.version = self.node.read_text(f"/etc/{name}.conf")
        self.starts.append((name, unit.version, self.data))
        if not self.data.endswith(unit.version):
            self.put("/srv/wiki/pages", f"{self.data} {unit.version}")
            os.utime(self.folder / "pages", (self.clock.time(),) * 2)
        self._enter(unit, "active running")

    def _ask_agent(self, _place, request):
        if not self.has_agent or request.service not in self.units:
            raise ControlError("refused")
        unit = self.units[request.service]
        match request:
            case RestartService():
                self.restart(request.service)
            case Updating():
                unit.held_until_s = self.clock.passed_s + request.seconds
            case CheckResult(problem=""):
                unit.unhealthy_until_s = 0
            case UpdateEnded():
                self.events.append("seen" if request.is_seen else "undone" if request.undone else "updated")

    def _report_status(self, _place):
        if not self.has_agent:
            raise ControlError("refused")
        views = (
            once(
                RUNNING if self._answers(unit) else STOPPED if unit.since_s > self.clock.passed_s else FAILED,
                name=name,
                unit=unit.service.unit,
                app=unit.service.app,
                stopped=name in self.stopped,
                is_side_part=name in self.side_parts,
            )
            for name, unit in self.units.items()
        )
        return SimpleNamespace(cluster=cluster(*views))

    def _follow_inventory(self):
        now_s = self.clock.passed_s + self.executor_follows_in_s
        self.units = {
            service.name: self.units.get(service.name)
            or Unit(service, "deactivating stop", since_s=now_s, invocation=round(now_s * 100), answered_s=now_s)
            for service in load_installed(self.node.locate(INVENTORY).read_text()).services
        }

    def _run(self, *command, most_s=None):
        return self._capture(command, most_s).output

    def _capture(self, command, most_s, text=None):
        name = command[0].rpartition("/")[2]
        words = [word for word in command[1:] if not word.startswith("--")]
        options = dict(word[2:].partition("=")[::2] for word in command if word.startswith("--"))
        if name in self.broken_programs:
            return ProgramResult(1, "", f"{name} is broken")
        if name in ("cp", "rm", "find"):
            return capture(command, most_s, text=text)
        played = {
            "systemctl": lambda: self._systemctl(*words),
            "systemd-run": lambda: self._run_unit(words, options.get("property", "").removeprefix("ExecStopPost=").split()),
            "journalctl": lambda: self._read_journal(options),
            "picluster": lambda: self.backups.update(dict.fromkeys(words[1:], self.data)),
            "podman": lambda: self.tags.add(words[1]),
            "sync": lambda: None,
        }
        return ProgramResult(0, played[name]() or "", "")

    def _run_unit(self, command, afterwards):
        if "follow" in command:
            self.follower = command[len(PROGRAM) :]
            return
        with suppress(Killed):
            self.run_program(*command[len(PROGRAM) :])
        assert self.run_program(*afterwards[len(PROGRAM) :])[0] == 0

    def _read_journal(self, options):
        since_s = float(options.get("since", "@0")[1:])
        until_s = float(options.get("until", "@inf")[1:])
        entries = (entry for entry in self.journal if entry[1] == options.get("unit") and since_s <= entry[0] <= until_s)
        return "".join(f"{time_s:.6f} program[7]: {line}\n" for time_s, _, line in entries)

    def _systemctl(self, verb, name=""):
        unit = next((unit for unit in self.units.values() if unit.service.unit == name), None)
        match verb:
            case "show" if name.startswith("picluster-update-"):
                return "active\n" if self.is_trying else "inactive\n"
            case "show" if unit:
                active, sub = unit.state.split()
                reloads = "yes" if self.can_reload else "no"
                return f"ActiveState={active}\nSubState={sub}\nInvocationID={unit.invocation}\nCanReload={reloads}\n"
            case "show":
                return "ActiveState=inactive\n"
            case "daemon-reload":
                self._hooks = {
                    file.parent.stem: line.replace("%n", file.parent.stem).split()[len(PROGRAM) :]
                    for file in self.node.locate("/etc/systemd/system").glob("*.d/*.conf")
                    for line in file.read_text().splitlines()
                    if line.startswith("ExecCondition=")
                }
            case "reload" if name == "picluster.service":
                self.after(self.follows_in_s, self._follow_inventory)
            case "reload":
                unit.version = self.node.read_text(f"/etc/{unit.service.name}.conf")
            case "reset-failed" if unit.state == "failed failed":
                self._enter(unit, "inactive dead")
            case "restart" if unit.state != "failed failed":  # one that has failed is at its limit of starts
                self.restart(unit.service.name)
        return ""
