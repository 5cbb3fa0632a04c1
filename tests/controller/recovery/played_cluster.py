"""Three Pis with a diary, on which the real `recover` acts with a real inventory file, in virtual time.

Agents, replicators, `up` and restic are played. The diary starts as soon as nothing prevents it, so a step that is missing
or out of order shows as a start on the wrong data.
"""

from contextlib import nullcontext
from dataclasses import dataclass, field, replace
from functools import partial
from types import SimpleNamespace

from picluster.agent.clients.agents import Agents
from picluster.agent.clients.waiting import Wait
from picluster.agent.requests import Move, StartService, StopService
from picluster.backup.commands import chosen_version
from picluster.backup.requests import BackupListing
from picluster.controller.commands import recover
from picluster.controller.edits.holdings import Holdings, UnfinishedEdit
from picluster.controller.recovery.commands import node_actions, survey
from picluster.core.console import dialogue
from picluster.core.model.services import OrderStorage
from picluster.core.model.snapshot import QuorumView
from picluster.errors import AccessError, BackupError, ProvisionError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import load_installed
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.pool import Outcome
from picluster.provision.plan import NodePlan
from picluster.volumes.rules.data_marks import DataStamp
from tests.controller.recovery.test_decision import BOTH, NOW_S
from tests.core.conditions.snapshots import NAMES, RUNNING, SILENT, STARTING, STOPPED, cluster, once
from tests.support.calls import answer_with
from tests.support.virtual_time import VirtualTime

LEASE_S = 3
"""Until then a survivor may hold an address by the votes of the dead."""
NOTICING_S = 1
"""How long a replicator takes to learn that its node has the address."""
START_S = 2
LOGIN_S = 60
"""How long a question to a dead Pi takes."""


class Interrupted(BaseException):
    """Ends the controller."""


@dataclass
class Pi:
    """It is also the shell on that Pi. A new card has no `text`."""

    home: "PlayedCluster"
    name: str
    text: str = ""
    copy: DataStamp | None = None
    data: str = ""
    has_services: bool = False
    held: set = field(default_factory=set)
    journal: UnfinishedEdit | None = None

    def report(self, _request):
        if not self.text:
            return Holdings()
        return Holdings(
            load_installed(self.text),
            records={"diary": self.home.record},
            copies={"diary": self.copy} if self.copy else {},
            awaited=tuple(self.held),
            journal=self.journal,
            text=self.text,
        )

    def talk(self, request, _blobs):
        arguments = request["arguments"]
        self.held = (self.held | {service["name"] for service in arguments["held"]}) - set(arguments["released"])
        self.home.finish_step()
        yield from answer_with(None)

    def run(self, command, _emit, **_options):
        if not self.home.can_write(self.name) or "replicator" in self.home.broken:
            return 1
        self.home.make_current(self, self.data if " accept " in command and self.data else "nothing")
        return 0


class PlayedCluster(Agents):
    """`copies` has the stamp of each Pi that answers, None if it has no copy, or "new" for a new card."""

    def __init__(self, folder, monkeypatch, text, record=BOTH, backups=(), **copies):
        self.clock = VirtualTime(self._advance, NOW_S)
        super().__init__(self._obey, self.clock.sleep, self.clock.monotonic)
        self.path = folder / "home.toml"
        self.path.write_text(text)
        self.pis = {
            name: Pi(self, name) if copy == "new" else Pi(self, name, text, copy, f"copy of {name}" if copy else "", True)
            for name, copy in copies.items()
        }
        self.record = record
        self.backups = {False: (), True: tuple(backups)}
        """By whether they are in the second place."""
        self.starts = []
        """The Pi, and the data that the diary found."""
        self.questions = []
        self.broken = set()
        self.heard = set(copies)
        self.login_failure = AccessError("no answer")
        self.agrees = True
        self.steps_left = -1
        self.holder = None
        self.is_stopped = False
        self.is_stop_lasting = False
        self.order_storage = OrderStorage()
        self.absence = None
        self.has_listed_backups = False
        self.installations = 0
        """How often a Pi has got its services, which needs their registries."""
        self.saved_text = text
        """The inventory in the archive that goes into backups."""
        self._skipped = set()
        self._held_s = 0
        self._started_s = None
        for module, name, value in (
            (recover, "lock_cluster", lambda *_: nullcontext()),
            (recover, "open_session", self._open_session),
            (dialogue, "ask_yes_or_no", self._ask_owner),
            (chosen_version, "time", self.clock),
            (survey, "time", self.clock),
            (survey, "send", Pi.report),
            (survey, "open_data_nodes", self._open_backups),
            (node_actions, "open_data_nodes", self._open_backups),
            (node_actions, "time", self.clock),
            (node_actions, "Wait", partial(Wait, pause=self.pause, now_s=self.now_s)),
            (node_actions, "Cluster", lambda *_: self),
            (node_actions, "ConfigPusher", lambda *_: self),
            (node_actions, "UpRun", lambda _session, settings: SimpleNamespace(plan_and_apply=partial(self._up, settings))),
            (node_actions, "restore_on_node", self._restore),
            (node_actions, "relist_backups", lambda *_: setattr(self, "has_listed_backups", True)),
        ):
            monkeypatch.setattr(module, name, value)
        self._advance()

    def recover(self, **settings):
        return recover.recover_cluster(self.path, node_actions.RecoverySettings(**settings))

    @property
    def is_serving(self):
        return self._started_s is not None and self.clock.passed_s >= self._started_s + START_S

    @property
    def inventory(self):
        return load_installed(self.path.read_text())

    def finish_step(self):
        self._advance()
        self.steps_left -= 1
        if self.steps_left == 0:
            raise Interrupted

    def _advance(self):
        installed = {name: load_installed(pi.text).configuration for name, pi in self.pis.items() if pi.text}
        for name, own in installed.items():
            voters = [voter for voter in own.voters if voter in installed and installed[voter].epoch == own.epoch]
            if not self.holder and own.has_quorum(voters) and name in own.addresses[0].candidate_names:
                self._give_address(name)
        pi = self.pis.get(self.holder)
        if not (pi and pi.has_services and pi.data and pi.name in self.record.current) or self.is_stopped:
            self._started_s = None
        elif self._started_s is None and "diary" not in pi.held and self.broken.isdisjoint(("diary", "image")):
            self._started_s = self.clock.passed_s
            self.starts.append((pi.name, pi.data))

    # The logins.

    def _open_session(self, path, inventory, _watcher):
        secrets = SimpleNamespace(read_cluster_key=lambda: b"key", directory=path.with_suffix(".secrets"))
        return nullcontext(Session(path, inventory, secrets, self, QuietWatcher(inventory.nodes)))

    def run_on_each(self, nodes, task, *_limits, **_options):
        return {node.name: self._run_on(node, task) for node in nodes}

    def _run_on(self, node, task):
        if node.name not in self.pis:
            return Outcome(node.name, 0, failure=self.login_failure)
        try:
            return Outcome(node.name, 0, task(node, self.pis[node.name]))
        except ProvisionError as error:
            return Outcome(node.name, 0, failure=error)

    def _ask_owner(self, question):
        self.questions.append(question)
        return self.agrees

    # The agents.

    def skip_nodes(self, names):
        self._skipped |= set(names)

    def fetch_statuses(self):
        self.clock.passed_s += LOGIN_S * len(set(NAMES) - self.pis.keys() - self._skipped)
        return {name: self.fetch_status(name) for name, pi in self.pis.items() if pi.text}

    def fetch_status(self, _node=None):
        installed = {name: load_installed(pi.text).configuration for name, pi in self.pis.items() if pi.text}
        newest = max(installed.values(), key=lambda configuration: configuration.epoch)
        states = {name: STOPPED if name in installed else None for name in NAMES}
        if self._started_s is not None:
            states[self.holder] = RUNNING if self.is_serving else STARTING
        stored_on = tuple(installed) if self.is_stop_lasting and self.order_storage == OrderStorage() else ()
        snapshot = cluster(
            once(**states, name="diary", stopped=self.is_stopped, absence=self.absence, order_stored_on=stored_on),
            holder=self.holder,
            quorum=QuorumView(newest.voters, tuple(installed.keys() & newest.voters), len(newest.voters) // 2 + 1),
            **{
                name: {"epoch": configuration.epoch, "order_storage": self.order_storage}
                for name, configuration in installed.items()
            },
            **dict.fromkeys(set(NAMES) - self.heard, SILENT),
        )
        return SimpleNamespace(cluster=snapshot)

    def wait_until_held(self, _address, node):
        return self.holder == node

    def _obey(self, _node, request):
        match request:
            case StopService() | StartService():
                self.is_stopped = isinstance(request, StopService)
                self.is_stop_lasting = self.is_stopped and (self.is_stop_lasting or request.lasting)
            case Move():
                self._give_address(request.to)
        self.finish_step()

    def _give_address(self, name):
        self.holder = name
        self._held_s = self.clock.passed_s
        self._started_s = None

    def push_files(self, files, nodes, _doing):
        assert self.clock.passed_s >= LEASE_S
        if "push" in self.broken:
            return {node.name: Outcome(node.name, 0, failure=ProvisionError("its card is full")) for node in nodes}
        for pi in (self.pis[node.name] for node in nodes):
            pi.text = pi.text and files.text.decode()
            self.finish_step()
        return {node.name: Outcome(node.name, 0) for node in nodes}

    def _up(self, settings, names):
        assert (settings.yes, settings.json, settings.expects_data) == (True, True, True), "it would ask, or begin empty"
        report = SimpleNamespace(failed=[], troubles=["a Pi is silent"], is_unfinished="edit" in self.broken)
        for pi in map(self.pis.get, names):
            if "up" in self.broken:
                report.failed.append(SimpleNamespace(node=pi.name, text="its card is full"))
                continue
            if not settings.only or "agent" in settings.only:
                pi.text = settings.installed.merge_into(*read_for_nodes(self.path))[1].decode()
                self.saved_text = self.path.read_text()
            if not settings.only or "services" in settings.only:
                pi.has_services = True
                self.installations += 1
                self.has_kept_versions = settings.keeps_versions
            if settings.lost >= set(NAMES) - set(names):
                pi.journal = None
            self.finish_step()
        unable = (("diary", "its image is gone"),) if "image" in self.broken else ()
        plans = [NodePlan(name, unable=unable) for name in names]
        return SimpleNamespace(plan=SimpleNamespace(refusals=(), nodes=plans), report=report)

    # The data.

    def can_write(self, name):
        return self.holder == name and self.pis[name].has_services and self.clock.passed_s >= self._held_s + NOTICING_S

    def make_current(self, pi, data):
        pi.copy = pi.copy if data == pi.data else DataStamp("id", "4-1", self.clock.time())
        pi.data = data
        self.record = replace(self.record, writer=pi.name, current=(pi.name,), floor=pi.copy.position)
        self.finish_step()

    def _open_backups(self, _path, _inventory):
        return nullcontext(SimpleNamespace(select_nodes=list, ask=self._list_backups))

    def _list_backups(self, request, names):
        if "listing" in self.broken or not (request.also or "pi3" in self.pis):
            return {}, dict.fromkeys(names, "no answer")
        versions = self.backups[request.also]
        able = [name for name in names if self.pis[name].has_services]
        return {name: BackupListing(able=("diary",) * self.can_write(name), versions=versions) for name in able}, {}

    def _restore(self, _backups, _service, name, request, _listing):
        assert self.is_stopped
        if "restore" in self.broken or not self.can_write(name) or request.version not in self.backups[request.also]:
            raise BackupError("restic has failed")
        self.pis[name].held.clear()
        if not request.into:
            self.make_current(self.pis[name], "backup")
        return SimpleNamespace(text="restic has restored it")
