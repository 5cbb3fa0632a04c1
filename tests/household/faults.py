"""Plays the steps of one round, and notes in the history what was done and what picluster promised."""

from __future__ import annotations

import fcntl
import mmap
import os
import secrets
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from random import Random

from picluster.errors import LabError
from tests.household import broken_versions, clients, images, news
from tests.household.history import Backup, BrokenUpdate, Fault, Handover, History, Outage
from tests.household.home import DATABASE_PASSWORD, DNS, SERVICES, SITE, Home, Result, Task, pause, successor_in, until
from tests.household.observer import VOLUMES, Observer
from tests.household.plan import OUTAGES, Round, Step
from tests.machines.support.package_updates import ADD_SOURCE, publish

UNITS = {
    "agent": "picluster.service",
    "executor": "picluster-executor.service",
    "volumes": "picluster-volumes.service",
    "companion": "picluster-companion.service",
}
CONTAINERS = {"home-assistant": images.HOME_ASSISTANT, "postgres": images.POSTGRESQL}
SETTINGS = {"folder": "folder.service", "mosquitto": "mosquitto/mosquitto.conf"}
HARMLESS = {"burst", "slow-link", "kill-companion", "stop-companion"}
"""Beside these, a successor that picluster has named has to take over."""
PIS = "10.77.0.11-10.77.0.13"
SLOW_LINK = (
    f"input ip saddr {PIS} meta l4proto tcp limit rate over 1 mbytes/second drop",
    f"output ip daddr {PIS} meta l4proto tcp limit rate over 1 mbytes/second drop",
)
REFUSE_COPIES = (f"input ip saddr {PIS} tcp dport 7655 reject with tcp reset",)
FREEZE, THAW = 0xC004_5877, 0xC004_5878
"""FIFREEZE and FITHAW of linux/fs.h."""
FILE_BYTES = 25_000_000
RESTORED = "/var/tmp/restored"  # noqa: S108  on a virtual Pi


class Player:
    def __init__(
        self, home: Home, observer: Observer, history: History, now: Callable[[], float], random: Random, patience_s: float
    ) -> None:
        self._home, self._world, self._observer, self._history = home, home.world, observer, history
        self._now, self._random, self._patience_s = now, random, patience_s
        self._all = tuple(home.stage.names)
        self._kinds: set[str] = set()
        self._afterwards: list[Task[None]] = []
        """What the owner does when the round's faults have ended, such as repeating an interrupted `up`."""
        self._backups: list[float] = []
        self._system_updates = 0
        self._news_version = 0
        self._database = clients.Database(SERVICES["postgres"].address, DATABASE_PASSWORD)

    def play(self, steps: Round) -> Task[None]:
        """Each step begins a moment after the one before it."""
        self._kinds = {step.kind for step in steps}
        tasks, delay_s = [], 0.0
        for step in steps:
            tasks.append(self._step(step, self._node(step), delay_s, self._random.uniform(8, 25)))
            delay_s += self._random.uniform(4, 8) if step.kind == "burst" else self._random.uniform(1, 3)
        while tasks := [task for task in tasks if next(task, "ended") != "ended"]:
            yield
        while self._afterwards:
            yield from self._afterwards.pop(0)

    def _node(self, step: Step) -> str:
        nodes = SERVICES[step.service].nodes
        holder = next(iter(self._observer.nodes_of(step.service)), nodes[0])
        others = sorted((name for name in self._all if name != holder), key=lambda name: name not in nodes)
        return dict(zip(("holder", "successor", "third"), (holder, *others), strict=True))[step.role]

    def _step(self, step: Step, node: str, delay_s: float, length_s: float) -> Task[None]:
        yield from pause(delay_s)
        signal, _, daemon = step.kind.partition("-")
        if daemon in UNITS:
            yield from self._signal(step, node, length_s, UNITS[daemon], stop=signal == "stop")
        else:
            yield from getattr(self, f"_{step.kind.replace('-', '_')}")(step, node, length_s)

    @contextmanager
    def _noted(self, step: Step, *nodes: str, abrupt: bool = False, service: str = "") -> Iterator[None]:
        start_s = self._now()
        self._home.log(f"{step.kind} begins: {', '.join(nodes) or service}")
        yield
        self._home.log(f"{step.kind} ends")
        # An outage during a rolling reboot may take the majority, and with it every lease.
        hit = self._all if abrupt and self._kinds & {"reboot", "system-update"} else nodes
        self._history.faults.append(Fault(step.kind, hit, start_s, self._now(), abrupt, service))

    # ── outages ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _power(self, step: Step, node: str, length_s: float) -> Task[None]:
        promises = yield from self._successors(step, node)
        with self._noted(step, node, abrupt=True), self._observer.halted(node):
            self._world.cut(node)
            yield from self._outage(promises, node, length_s)
        self._world.plug(node)

    def _power_all(self, step: Step, _node: str, length_s: float) -> Task[None]:
        with self._noted(step, *self._all, abrupt=True), self._observer.halted(*self._all):
            self._world.cut_all()
            yield from pause(length_s / 4)
        for name in self._random.sample(self._all, len(self._all)):
            self._home.log(f"{name} gets power")
            self._world.plug(name)
            yield from pause(self._random.uniform(0, 5))

    def _cable(self, step: Step, node: str, length_s: float) -> Task[None]:
        promises = yield from self._successors(step, node)
        with self._noted(step, node, abrupt=True), self._home.stage.unplugged(node):
            yield from self._outage(promises, node, length_s)

    def _freeze(self, step: Step, node: str, length_s: float) -> Task[None]:
        promises = yield from self._successors(step, node)
        with self._noted(step, node, abrupt=True), self._observer.halted(node):
            try:
                self._world.pi(node).freeze()
            except LabError:
                self._home.log(f"a process of {node} waits for its card, and freezes after that")
            yield from self._outage(promises, node, length_s)
            self._world.pi(node).thaw()

    def _successors(self, step: Step, node: str) -> Task[dict[str, str]]:
        """By service on this node, the successor that picluster names now. None counts if another step may disable it."""
        if self._kinds - HARMLESS - {step.kind}:
            return {}
        reports = yield from self._home.services()
        steady = [name for name in SERVICES if name in reports and not (name == "folder" and "burst" in self._kinds)]
        here = [name for name in steady if reports[name]["runs_on"] == [node]]
        return {name: successor for name in here if (successor := successor_in(reports[name]))}

    def _outage(self, successors: dict[str, str], node: str, length_s: float) -> Task[None]:
        start_s = self._now()
        yield from pause(length_s / 2)
        yield from self._handovers(
            {name: (to, f"{to} was to take over from {node}") for name, to in successors.items()}, start_s
        )
        yield from pause(length_s / 2)

    def _handovers(self, promises: dict[str, tuple[str, str]], start_s: float) -> Task[None]:
        """Wait until these services run on the promised nodes."""
        yield from until(
            lambda: all(to in self._observer.nodes_of(name) for name, (to, _) in promises.items()), self._patience_s / 4
        )
        self._history.handovers += [Handover(name, text, start_s, to, self._now()) for name, (to, text) in promises.items()]

    def _signal(self, step: Step, node: str, length_s: float, unit: str, *, stop: bool) -> Task[None]:
        """A stopped daemon continues after a while, unless its watchdog has replaced it."""
        with self._noted(step, node, abrupt=step.kind in OUTAGES):
            self._shell(node, f"systemctl kill --kill-whom=main --signal={'STOP' if stop else 'KILL'} {unit}")
            yield from pause(length_s if stop else 2)
        if stop:
            yield from self._undo(node, f"systemctl kill --kill-whom=main --signal=CONT {unit}")

    # ── burdens ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _burst(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        with self._noted(step, service="folder"):
            yield from self._upload(4)
        self._afterwards.append(self._delete_uploads())

    def _full_volume(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        with self._noted(step, *SERVICES["folder"].nodes, abrupt=True, service="folder"):
            yield from self._upload(SERVICES["folder"].size_mb * 1_000_000 // FILE_BYTES + 1)
            yield from pause(10)
            yield from self._delete_uploads()

    def _upload(self, files: int) -> Task[None]:
        """Until the folder refuses one. Random bytes cannot be compressed."""
        for number in range(files):
            name, content = secrets.token_hex(4), secrets.token_bytes(FILE_BYTES)
            if error := (
                yield from self._client(lambda name=name, content=content: self._home.folder.upload(name, content))
            ):
                self._home.log(f"the folder does not take large file {number + 1}: {error!r:.80}")
                return

    def _delete_uploads(self) -> Task[None]:
        deadline_s = self._now() + self._patience_s
        while (error := (yield from self._client(self._home.folder.delete_uploads))) and self._now() < deadline_s:
            yield from pause(1)
        self._home.log(f"the large files cannot be deleted: {error!r:.80}" if error else "the large files are deleted")

    def _slow_link(self, step: Step, node: str, length_s: float) -> Task[None]:
        """TCP to and from other Pis gets 1 MB/s. Heartbeats and clients are spared."""
        yield from self._filter(step, node, length_s * 3, SLOW_LINK)

    def _refuse_copies(self, step: Step, node: str, length_s: float) -> Task[None]:
        yield from self._filter(step, node, length_s, REFUSE_COPIES)

    def _filter(self, step: Step, node: str, length_s: float, rules: tuple[str, ...]) -> Task[None]:
        table = f"inet {step.kind}"
        chains = [f"add chain {table} {hook} {{ type filter hook {hook} priority 0; }}" for hook in ("input", "output")]
        with self._noted(step, node):
            self._shell(
                node, f"nft '{'; '.join([f'add table {table}', *chains, *(f'add rule {table} {rule}' for rule in rules)])}'"
            )
            yield from pause(length_s)
            yield from self._undo(node, f"nft 'add table {table}; delete table {table}'")

    def _full_card(self, step: Step, node: str, length_s: float) -> Task[None]:
        with self._noted(step, node, abrupt=True), self._home.stage.full(node):
            yield from pause(length_s)

    # ── cards that wear out ─────────────────────────────────────────────────────────────────────────────────────────────

    def _rot(self, step: Step, node: str, _length_s: float) -> Task[None]:
        """One bit of a file turns on the card. The file is too large for the spool. The weekly check is made at once."""
        name, content, nodes = f"keepsake-{secrets.token_hex(4)}", secrets.token_bytes(600_000), SERVICES[step.service].nodes
        [holder] = self._observer.nodes_of(step.service)
        self._world.pi(holder).host_path_of(f"{VOLUMES}/{step.service}/live/{name}").write_bytes(content)

        def lacking() -> list[str]:
            return [node for node in nodes if self._copy_of(step.service, node, name) != content]

        assert (yield from until(lambda: not lacking(), self._patience_s)), f"{lacking()} got no copy of {name}"
        with self._noted(step, node):
            image = self._world.pi(node).host_path_of(f"{VOLUMES}/{step.service}.btrfs")
            with image.open("r+b") as file, mmap.mmap(file.fileno(), 0) as view:
                at = -1
                while (at := view.find(content[100_000:100_032], at + 1)) >= 0:
                    view[at] ^= 1
                view.flush()
            assert lacking() == [node], "the block has rotted"
            self._shell(node, f"systemd-run --quiet --collect picluster volumes check {step.service}")
            deadline_s = self._now() + self._patience_s
            while lacking() and self._now() < deadline_s:
                yield from pause(5)
        self._history.damaged_copies += [(self._now(), step.service, node) for node in lacking()]

    def _copy_of(self, service: str, node: str, name: str) -> bytes:
        """A file as the node's snapshots have it; empty if none can be read."""
        for done in self._world.pi(node).host_path_of(f"{VOLUMES}/{service}").glob("*.done"):
            with suppress(OSError), Path(done.with_suffix(""), name).open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                return file.read()
        return b""

    def _hung_disk(self, step: Step, node: str, _length_s: float) -> Task[None]:
        """Every write to the volume waits, until its service runs elsewhere; on a successor, for 40 s."""
        successors = yield from self._successors(step, node)
        volume = os.open(self._world.pi(node).host_path_of(f"{VOLUMES}/{step.service}"), os.O_RDONLY)
        with self._noted(step, node, abrupt=True):
            fcntl.ioctl(volume, FREEZE, 0)
            try:
                start_s = self._now()
                yield from pause(40)
                if to := successors.get(step.service):
                    yield from self._handovers({step.service: (to, f"{to} was to take over from a hung disk")}, start_s)
            finally:
                fcntl.ioctl(volume, THAW, 0)
                os.close(volume)

    # ── the owner's commands ────────────────────────────────────────────────────────────────────────────────────────────

    def _move(self, step: Step, node: str, _length_s: float) -> Task[None]:
        """To the successor; or to the third node, which has no copy of the data."""
        to = node if step.role == "third" else self._node(Step(step.kind, step.service, "successor"))
        start_s = self._now()
        result = yield from self._home.picluster("move", step.service, "--to", to)
        if result.code == 0 and not self._kinds & {*OUTAGES, "full-card", "full-volume"}:
            yield from self._handovers({step.service: (to, "`move` succeeded")}, start_s)

    def _standby(self, _step: Step, node: str, length_s: float) -> Task[None]:
        yield from self._home.picluster("standby", node)
        yield from pause(length_s)
        self._afterwards.append(self._insist("active", node))

    def _reboot(self, _step: Step, _node: str, _length_s: float) -> Task[None]:
        yield from self._home.picluster("reboot", "--rolling", "--yes")

    def _system_update(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        """The package of dnsmasq's program does not restart it, so each Pi reboots."""
        self._system_updates += 1
        publish(self._world, self._system_updates, "dnsmasq-base", "mosquitto")
        for name in self._all:
            yield from self._undo(name, ADD_SOURCE)
        update = self._home.picluster("system-update", "--yes")
        if (yield from self._asking_dns(step, update) if self._kinds - HARMLESS == {step.kind} else update).code:
            self._afterwards.append(self._insist("system-update", "--yes"))

    def _asking_dns(self, step: Step, command: Task[Result]) -> Task[Result]:
        """Asks all the time while the command runs. Like a resolver, it repeats a question once."""
        ended = threading.Event()

        def ask() -> None:
            failures = 0
            while not ended.wait(0.05):
                try:
                    clients.resolve(DNS, SITE, timeout_s=1.0)
                    failures = 0
                except clients.ERRORS:
                    failures += 1
                    if failures == 2:
                        self._history.outages.append(Outage("dns", step.kind, self._now()))

        with ThreadPoolExecutor(1) as pool:
            with self._world.controller.enter():
                asking = pool.submit(ask)
            try:
                return (yield from command)
            finally:
                ended.set()
                asking.result()

    def _change(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        """New settings for a unit, or a new version of an image."""
        comment = f"\n# changed after {self._now():.0f} s\n"
        if program := CONTAINERS.get(step.service):
            self._home.registry.publish(program, program.start + comment)
            yield from self._home.picluster("services", "update")
        else:
            file = self._home.stage.desk / SETTINGS[step.service]
            file.write_text(file.read_text() + comment)
        start_s = self._now()
        if (yield from self._home.picluster("up", "--yes")).code:
            if self._kinds - HARMLESS != {step.kind}:  # an interrupted trial sets aside what was written in it
                self._history.faults.append(Fault(step.kind, self._all, start_s, self._now(), True, step.service))
            self._afterwards.append(self._insist("up", "--yes"))

    def _broken_image(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        """A version that fails. If nothing else disturbs, the owner has the old one back without typing more."""
        program = CONTAINERS.get(step.service, images.POSTGRESQL)
        self._home.registry.publish(program, broken_versions.BY_KIND[step.kind](program))
        yield from self._home.picluster("services", "update")
        start_s = self._now()
        result = yield from self._home.picluster("up", "--yes")
        self._home.registry.publish(program)
        if self._kinds - HARMLESS == {step.kind}:
            told = (result.code, broken_versions.ERROR in result.output, broken_versions.CAUGHT in result.output)
            self._history.broken_updates.append(BrokenUpdate(program.name, start_s, self._now(), *told))
        else:  # the update may have been interrupted, and would be repeated
            self._afterwards += [self._insist("services", "update"), self._insist("up", "--yes")]

    _hanging_image = _rewriting_image = _broken_image

    def _update_news(self, start: str) -> Task[Result]:
        self._home.registry.publish(news.NEWS, start)
        yield from self._home.picluster("services", "update")
        return (yield from self._home.picluster("up", "--yes"))

    def _crashing_migration(self, step: Step, _node: str, _length_s: float) -> Task[None]:
        """The rehearsal has to find it, unless it hides from that."""
        start_s = self._now()
        result = yield from self._update_news(news.BROKEN[step.kind])
        self._home.registry.publish(news.NEWS, news.version(self._news_version))
        is_harmless = step.kind != "hidden-migration"
        told = (result.code, broken_versions.ERROR in result.output, is_harmless)
        self._history.broken_updates.append(BrokenUpdate("postgres", start_s, self._now(), *told))
        self._history.faults += [] if is_harmless else [Fault(step.kind, self._all, start_s, self._now(), True, "postgres")]

    _wrong_migration = _hidden_migration = _crashing_migration

    def _slow_migration(self, _step: Step, _node: str, _length_s: float) -> Task[None]:
        self._news_version += 1
        if (yield from self._update_news(news.version(self._news_version))).code:
            self._history.failures.append((self._now(), "bad update", "a slow migration that works was not kept"))
            self._news_version -= 1

    def _interrupted_migration(self, step: Step, _node: str, length_s: float) -> Task[None]:
        """Its Pi loses power at some moment of the rehearsal or the trial. The writes of a trial stay on that Pi."""
        self._news_version += 1
        start_s, power = self._now(), Step("power", "postgres", "holder")
        tasks = [self._update_news(news.version(self._news_version))]
        tasks += [self._step(power, self._node(power), self._random.uniform(10, 5 * news.START_S), length_s)]
        while tasks := [task for task in tasks if next(task, "ended") != "ended"]:
            yield
        self._history.faults.append(Fault(step.kind, self._all, start_s, self._now(), True, "postgres"))
        self._afterwards.append(self._insist("up", "--yes"))

    def _rollback(self, step: Step, node: str, length_s: float) -> Task[None]:
        """After an update and a takeover, while the Pi of the update is off. It sets the writes since then aside."""
        start_s, power = self._now(), Step("power", "postgres", "holder")
        yield from self._slow_migration(step, node, length_s)
        yield from pause(2 * self._history.may_lose_s["postgres"])
        with self._noted(power, node := self._node(power), abrupt=True), self._observer.halted(node):
            self._world.cut(node)
            yield from until(lambda: set(self._observer.nodes_of("postgres")) - {node}, self._patience_s)
            yield from pause(length_s)
            if (yield from self._home.picluster("services", "rollback", "news", "--yes")).code:
                self._history.failures.append((self._now(), "bad update", "a rollback after a takeover failed"))
            else:
                self._news_version -= 1
        self._home.registry.publish(news.NEWS, news.version(self._news_version))
        self._history.faults.append(Fault(step.kind, self._all, start_s, self._now(), True, "postgres"))
        self._world.plug(node)
        self._afterwards.append(self._insist("up", "--yes"))

    def check_schema(self) -> Task[None]:
        """It has to be that of the app's version. The cluster has to be healthy."""
        found: set[str] = set()
        for _ in range(2 if self._home.has_news else 0):  # the first attempt may use a connection to a dead Pi
            if not (yield from self._client(lambda: found.update(self._database.column(news.SCHEMA)))):
                wanted = {"sessions", "user_sessions", *map(news.table, range(1, self._news_version + 1))}
                if wrong := sorted(found ^ wanted):
                    self._history.failures.append((self._now(), "wrong schema", f"these tables differ: {', '.join(wrong)}"))
                return

    def _backup(self, _step: Step, _node: str, _length_s: float) -> Task[None]:
        start_s = self._now()
        if (yield from self._home.picluster("backup")).code == 0:
            self._backups.append(start_s)
        elif self._kinds - HARMLESS == {"backup"}:
            self._history.failures.append((start_s, "bad backup", "a backup failed, although nothing else was wrong"))

    def restore_backups(self) -> Task[None]:
        """Extract the folder from the round's backup. The cluster has to be healthy."""
        while self._backups:
            result = yield from self._home.picluster("restore", "folder", "--to", RESTORED, "--yes")
            listing = " ".join(self._shell(name, f"find {RESTORED} -printf '%f '; rm -rf {RESTORED}") for name in self._all)
            self._history.backups.append(
                Backup("folder", self._backups.pop(), None if result.code else clients.records_in(listing))
            )

    def _insist(self, *words: str) -> Task[None]:
        """Repeat a command until it succeeds, since a Pi may still be booting."""
        deadline_s = self._now() + self._patience_s / 2
        while (yield from self._home.picluster(*words)).code and self._now() < deadline_s:
            yield from pause(5)

    # ── helpers ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _shell(self, node: str, line: str) -> str:
        """On a Pi, as root. A Pi without power has nothing to break."""
        if node not in self._world.powered:
            return ""
        try:
            return self._world.pi(node).run("sh", "-c", line)
        except LabError as error:
            self._home.log(str(error))
            return ""

    def _undo(self, node: str, line: str) -> Task[None]:
        """A Pi that is off forgets the fault by itself; a frozen one is waited for."""
        yield from until(lambda: node not in self._world.powered or not self._observer.is_halted(node), self._patience_s)
        self._shell(node, line)

    def _client(self, action: Callable[[], None]) -> Task[Exception | None]:
        """Runs a slow request in a thread; returns its error."""
        with ThreadPoolExecutor(1) as pool:
            with self._world.controller.enter():
                future = pool.submit(action)
            yield from until(future.done, float("inf"))
        try:
            return future.result()
        except clients.ERRORS as error:
            return error
