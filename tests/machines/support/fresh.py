"""Plays on Pis with fresh cards: `picluster` is typed on the controller, as a new user would, and everything else is real:
sshd, sudo, apt, systemd, and the network between them.

    @fresh(3)
    def test_a_dry_run_changes_nothing(stage: FreshStage) -> None: ...

Each has Pis of its own, that have booted and can be reached over SSH when it begins. Where a test is about what comes after
`picluster up`, `tests.machines.support.founded` has a shorter way there.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from types import FrameType
from typing import TypeVar

import pytest

from picluster.agent.system.control import fetch_local_status
from picluster.core.conditions.cluster import list_unsettled_conditions
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.successors import predict_service_succession
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import ControlError
from picluster.lab.booted.control_groups import list_group_pids
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.hardware import DEFAULT_HARDWARE, Hardware
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.software import wheel_directories
from picluster.lab.booted.stock_system import Card, read_card_from_secrets
from picluster.lab.processes import build_lab_environment
from tests.machines.support.journals import excerpts, find_mistakes
from tests.machines.support.prepared_cards import PreparedWorld
from tests.machines.support.snapshots import Snapshot, snapshot
from tests.machines.support.stage import refused
from tests.machines.support.terminal import COLUMNS, Answer, Said, typed
from tests.own_network import outside
from tests.scenarios.stage import Setting, reported
from tests.support.package_copy import copy_picluster

WEB = "10.77.0.100"
PROMPT = r"Password for pi\b.*: $"
YES = r"\[y/N\] $"
WHOLE_S = 120.0
PATIENCE_S = 20.0
COMMAND_S = 60.0
SETTLING_S = 90.0
STEP_S = 0.05
WAKING_S = 2.0
"""A client that has rested may have to ask by ARP first."""
HOLD_LOCK = (
    "import fcntl, time; f = open('/var/lib/dpkg/lock-frontend', 'w'); fcntl.lockf(f, fcntl.LOCK_EX); time.sleep(600)"
)
LOCK_HOLDER = "unattended-upgrades-stand-in"
"""The unit that holds dpkg's lock, and the name of its process."""
ASK_PASSWORD = "#!/bin/sh\nexec cat {file}\n"


class FreshStage:
    """A stack of Pis with fresh cards, and the controller's desk: a directory of its own, and the person's home."""

    def __init__(self, world: FreshWorld) -> None:
        self.world = world
        self.is_asking = False
        """Whether the client runs for `holder`. It takes a third of a core, so it rests while a command is typed."""
        self.columns = COLUMNS
        self._began_s = time.monotonic()
        self.desk = world.directory / "desk"
        self.desk.mkdir(mode=0o700)
        # Of its own, so that nobody's edits are new software in the midst of a test.
        program = world.directory / "program"
        copy_picluster(program / "picluster")
        # As on a controller that has had the internet before.
        for directory in wheel_directories(world.hardware.systems):
            shutil.copytree(directory, self.desk / ".cache/picluster/wheels" / directory.name)
        self.environment: Mapping[str, str] = {
            **build_lab_environment(),
            "PYTHONPATH": str(program),
            "HOME": str(self.desk),
            "XDG_CACHE_HOME": str(self.desk / ".cache"),
            "USER": "somebody",
            "LOGNAME": "somebody",
        }

    @property
    def names(self) -> tuple[str, ...]:
        return self.world.stack.names

    def pi(self, name: str) -> Machine:
        return self.world.pi(name)

    # ── the controller ──────────────────────────────────────────────────────────────────────────────────────────────────

    def picluster(
        self, *words: str, answers: Sequence[tuple[str, Answer]] = (), code: int | None = 0, most_s: float = COMMAND_S
    ) -> Said:
        """Type `picluster …` at a terminal of the controller; `code` is what it has to end with, None: anything."""
        if self.is_asking:
            self.is_asking = False
            self.world.set_client_running(going=False)
        command = [sys.executable, "-m", "picluster.cli.main", *words]
        with self.world.controller.enter():
            said = typed(
                command, answers, directory=self.desk, environment=self.environment, most_s=most_s, columns=self.columns
            )
        started_s = time.monotonic() - said.took_s - self._began_s
        print(f"at {started_s:.0f} s, for {said.took_s:.1f} s, code {said.code}: picluster {' '.join(words)}", flush=True)
        assert code in (None, said.code), f"picluster {' '.join(words)} ended with {said.code}. It showed:\n{said.screen}"
        return said

    @contextmanager
    def begun(self, *words: str) -> Iterator[subprocess.Popen[str]]:
        """`picluster …` without a terminal, while the block lasts."""
        command = [sys.executable, "-m", "picluster.cli.main", *words]
        with self.world.controller.enter():
            process = subprocess.Popen(
                command,
                cwd=self.desk,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
                errors="replace",
            )
        try:
            yield process
        finally:
            process.kill()
            process.communicate()

    @contextmanager
    def elsewhere(self, desk: Path, person: str) -> Iterator[None]:
        """Within the block somebody else types, at another machine's desk in the same place of the network."""
        before = self.desk, self.environment
        self.desk = desk
        self.environment = {**self.environment, "HOME": str(desk), "USER": person, "LOGNAME": person}
        try:
            yield
        finally:
            self.desk, self.environment = before

    def says(self, process: subprocess.Popen[str], pattern: str) -> bool:
        """Wait for a line in which the pattern is found; False where it ended without one."""
        assert process.stdout is not None
        return any(re.search(pattern, line) for line in process.stdout)

    def ended(self, process: subprocess.Popen[str], most_s: float = COMMAND_S) -> int:
        """Wait for its end, while the world goes on."""
        self.until(lambda: process.poll() is not None, "it ends", most_s)
        return process.returncode

    @contextmanager
    def watched_command_lines(self) -> Iterator[set[str]]:
        """The command lines and environments that are seen within the block, of the Pis' processes and of those that the
        test has started; complete when it has ended."""
        seen: set[str] = set()
        over = threading.Event()
        groups = [self.pi(name).group for name in self.names]

        def look() -> None:
            while not over.wait(0.002):
                for pid in _list_descendants().union(*map(list_group_pids, groups)):
                    for what in ("cmdline", "environ"):
                        with suppress(OSError):
                            seen.add(Path(f"/proc/{pid}/{what}").read_bytes().replace(b"\0", b" ").decode(errors="replace"))

        watcher = threading.Thread(target=look)
        watcher.start()
        try:
            yield seen
        finally:
            over.set()
            watcher.join()

    def ssh(self, name: str, *words: str, told: str = "", known: str = "known") -> subprocess.CompletedProcess[str]:
        """Run a command on a Pi with the OpenSSH client, and the card's password where no key opens it. Its host key is
        believed the first time, and has to be the same for ever after; `known` is the file on the desk where it stands."""
        card = self.world.card(name)
        options = [f"UserKnownHostsFile={self.desk / known}", "StrictHostKeyChecking=accept-new", "LogLevel=ERROR"]
        flags = [word for option in options for word in ("-o", option)]
        asked = {"SSH_ASKPASS": str(self._password(card)), "SSH_ASKPASS_REQUIRE": "force", "DISPLAY": ":0"}
        with self.world.controller.enter():
            return subprocess.run(
                ["ssh", *flags, f"{card.user}@{self.world.address(name)}", *words],
                cwd=self.desk,
                env={**self.environment, **asked},
                input=told,
                capture_output=True,
                text=True,
                timeout=PATIENCE_S,
                check=False,
            )

    def _password(self, card: Card) -> Path:
        file, program = self.desk / ".password", self.desk / ".ask-password"
        file.write_text(f"{card.password}\n")
        program.write_text(ASK_PASSWORD.format(file=file))
        program.chmod(0o700)
        return program

    def host_key(self, name: str) -> str:
        """A Pi's ed25519 key, as it shows it to whoever asks."""
        return self.host_key_at(self.world.address(name))

    def host_key_at(self, address: str) -> str:
        with self.world.controller.enter():
            command = ["ssh-keyscan", "-t", "ed25519", address]
            found = subprocess.run(command, capture_output=True, text=True, check=True, timeout=PATIENCE_S).stdout
        return found.split()[2]

    def until(self, condition: Callable[[], object], what: str, most_s: float = PATIENCE_S) -> None:
        deadline = time.monotonic() + most_s
        while not condition():
            assert time.monotonic() < deadline, f"{what}: not within {most_s:.0f} s"
            self.world.handle_shutdowns()
            time.sleep(STEP_S)

    def settled(self, *movable: str, nodes: Sequence[str] = (), most_s: float = SETTLING_S) -> ClusterSnapshot:
        """Wait until all Pis, or these `nodes`, report nothing that waiting could change, and until the `movable`
        services have a successor. It asks the agents' sockets, so no command line is started."""
        deadline = time.monotonic() + most_s
        while True:
            try:
                seen = [fetch_local_status(self.world.run_dir(name)).cluster for name in nodes or self.names]
                left = [text for cluster in seen for text in _unsettled(cluster, movable)]
            except ControlError as error:
                left = [str(error)]
            if not left:
                return seen[0]
            assert time.monotonic() < deadline, f"not settled within {most_s:.0f} s: {'; '.join(dict.fromkeys(left))}"
            self.world.handle_shutdowns()
            time.sleep(4 * STEP_S)

    # ── what is on the Pis ──────────────────────────────────────────────────────────────────────────────────────────────

    def snapshots(self) -> dict[str, Snapshot]:
        return {name: snapshot(self.world, name) for name in self.names}

    def sessions(self, name: str) -> list[int]:
        """The processes of SSH servers that serve somebody on a Pi, by the numbers that they have here."""
        return sorted(
            pid for pid in set(list_group_pids(self.pi(name).group)) if re.match(r"sshd(-session)?: .*@", _command_line(pid))
        )

    # ── what goes wrong ─────────────────────────────────────────────────────────────────────────────────────────────────

    def cut_sessions(self, name: str) -> int:
        """Whoever is connected to the Pi loses the connection, in one blow; returns how many there were."""
        sessions = self.sessions(name)
        for pid in sessions:
            os.kill(pid, signal.SIGKILL)
        return len(sessions)

    @contextmanager
    def unplugged(self, name: str) -> Iterator[None]:
        """Its network cable is out while the block lasts: nobody says goodbye."""
        self.world.set_carrier(name, up=False)
        try:
            yield
        finally:
            self.world.set_carrier(name, up=True)

    @contextmanager
    def hung_server(self, name: str) -> Iterator[None]:
        """Its SSH server takes connections, and says nothing, while the block lasts."""
        pid = int(self.pi(name).run("systemctl", "show", "--value", "--property=MainPID", "ssh"))
        self.pi(name).run("kill", "-STOP", str(pid))
        try:
            yield
        finally:
            self.pi(name).run("kill", "-CONT", str(pid))

    @contextmanager
    def full(self, name: str, left_bytes: int = 0) -> Iterator[None]:
        self.world.fill_card(name, left_bytes)
        try:
            yield
        finally:
            self.world.remove_card_filler(name)

    @contextmanager
    def read_only(self, name: str) -> Iterator[None]:
        self.pi(name).run("mount", "-o", "remount,bind,ro", "/")
        try:
            yield
        finally:
            self.pi(name).run("mount", "-o", "remount,bind,rw", "/")

    @contextmanager
    def package_lock(self, name: str) -> Iterator[None]:
        """Somebody has dpkg's lock, as unattended-upgrades would, while the block lasts."""
        pi = self.pi(name)
        program = f"open('/proc/self/comm', 'w').write('unattended-upgr'); {HOLD_LOCK}"
        pi.run("systemd-run", f"--unit={LOCK_HOLDER}", "--collect", "python3", "-c", program)
        self.until(lambda: _is_locked(pi), "the lock is taken")
        try:
            yield
        finally:
            pi.run("systemctl", "stop", LOCK_HOLDER)

    def clone(self, original: str, copy: str) -> None:
        """Two cards with one host key, as when one is made from an image of the other."""
        for file in Path(self.pi(original).root / "etc/ssh").glob("ssh_host_*"):
            shutil.copy2(file, self.pi(copy).root / "etc/ssh" / file.name)
        self.pi(copy).run("systemctl", "restart", "ssh")
        self.world.wait_for_ssh(copy)


def _unsettled(cluster: ClusterSnapshot, movable: Sequence[str]) -> Iterator[str]:
    lasting = (Code.NO_DEVICE, Code.NO_IMAGE, Code.LOW_MEMORY, Code.DATA_ONLY_ON, Code.PORTS_LEFT, Code.CARD_DAMAGED)
    for found in list_unsettled_conditions(cluster):
        is_by_design = found.kind is ConditionKind.NODE_NOT_READY and (
            found.find_reason(*lasting) or _is_no_candidate(found, cluster)
        )
        if not is_by_design:
            yield found.text
    views = {view.name: view for view in cluster.services}
    for name in movable:
        if name not in views or not predict_service_succession(cluster, views[name]).successor:
            yield f"{name} has no successor"


def _is_no_candidate(found: Condition, cluster: ClusterSnapshot) -> bool:
    addresses = [cluster.find_address(view.address) for view in cluster.services if view.name in found.services]
    return all(floating and found.nodes[0] not in floating.candidates for floating in addresses)


def _list_descendants() -> set[int]:
    """Return this process and all that descend from it."""
    children: dict[int, list[int]] = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            parent = int((process / "stat").read_bytes().rpartition(b") ")[2].split()[1])
            children.setdefault(parent, []).append(int(process.name))
    found = [int(Path("/proc/self").readlink().name)]
    for pid in found:
        found.extend(children.pop(pid, ()))
    return set(found)


def _command_line(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().decode(errors="replace")
    except OSError:
        return ""


def _is_locked(pi: Machine) -> bool:
    ask = "import fcntl; fcntl.lockf(open('/var/lib/dpkg/lock-frontend', 'w'), fcntl.LOCK_EX | fcntl.LOCK_NB)"
    return "BlockingIOError" in pi.run("sh", "-c", 'python3 -c "$0" 2>&1', ask, check=False)


Body = Callable[[FreshStage], None]
AnyWorld = TypeVar("AnyWorld", bound=FreshWorld)
AnyStage = TypeVar("AnyStage", bound=FreshStage)


def fresh(
    size: int,
    *,
    cards: Mapping[str, Card] | None = None,
    powered: bool = True,
    prepared: bool = False,
    world_type: type[FreshWorld] = FreshWorld,
    hardware: Hardware = DEFAULT_HARDWARE,
    most_s: float = WHOLE_S,
) -> Callable[[Body], Callable[[], None]]:
    """Decorates a test. `cards`: what is different from the ordinary fresh card, by Pi; `powered`: whether the Pis have
    booted when it begins, which is of no use where other cards are put in first; `prepared`: whether all cards have the
    packages of `prepared_cards`; `most_s`: how long it may take."""

    def make(place: Path, built: Hardware) -> FreshWorld:
        return (PreparedWorld if prepared else world_type)(Setting(size), place, built, cards or {})

    def decorate(body: Body) -> Callable[[], None]:
        def act(world: FreshWorld) -> None:
            if powered:
                world.boot_all()
            body(FreshStage(world))

        return as_test(
            body,
            lambda: play(lambda inside: run_world(make, inside, print, hardware), act, most_s),
            most_s,
            hardware,
        )

    return decorate


def as_test(
    body: Callable[[AnyStage], None], played: Callable[[], None], most_s: float, hardware: Hardware = DEFAULT_HARDWARE
) -> Callable[[], None]:
    """The play of that body, for pytest. Those that may take long begin first (`tests.tiers.plugin`)."""

    def test() -> None:
        if refused(memory=False):
            pytest.skip(refused(memory=False))
        with outside():
            hardware.prepare(print)  # once and for all; it is not to count as a test's time
        played()

    test.__name__, test.__qualname__, test.__doc__ = body.__name__, body.__qualname__, body.__doc__
    test.__module__ = body.__module__
    vars(test)["most_s"] = most_s
    return pytest.mark.machine(test)


def play(run: Callable[[Callable[[AnyWorld], int]], int], act: Callable[[AnyWorld], None], most_s: float) -> None:
    """What `run` makes a world for, and what is done in it; fails with the reason where that fails."""
    code, words = reported(lambda told: run(lambda world: _guarded(world, act, told, most_s)))
    failure = json.loads(words) if words else f"the test ended with code {code}, and said nothing"
    if failure:
        pytest.fail(failure, pytrace=False)


def _guarded(world: AnyWorld, act: Callable[[AnyWorld], None], told: int, most_s: float) -> int:
    def too_long(_number: int, _frame: FrameType | None) -> None:
        raise TimeoutError(f"the test took more than {most_s:.0f} s")

    signal.signal(signal.SIGALRM, too_long)
    signal.setitimer(signal.ITIMER_REAL, most_s)
    failure = ""
    try:
        act(world)
        mistakes = find_mistakes(world.logs)
        assert not mistakes, "\n".join(mistakes)
    except BaseException:  # an assertion as well as an error belongs into the report of the process outside
        failure = f"{traceback.format_exc()}\n{excerpts(world.logs)}"
    signal.setitimer(signal.ITIMER_REAL, 0)
    os.write(told, json.dumps(failure).encode())
    return 0


# ── what most plays begin with ──────────────────────────────────────────────────────────────────────────────────────────


def new(stage: FreshStage, *words: str, names: Sequence[str] = ()) -> None:
    """`picluster new home` with these Pis, all where none is named, and a floating address."""
    nodes = [word for name in names or stage.names for word in ("--node", f"{name}={stage.world.address(name)}")]
    stage.picluster("new", "home", "--yes", "--no-look", *nodes, "--address", f"web={WEB}", *words)


def until_named(stage: FreshStage) -> None:
    """New cards all have the same name, and mDNS finds a Pi only when it has got one that is free. avahi shows that in the
    title of its process."""

    def names() -> set[str]:
        show = "cat /proc/$(cat /run/avahi-daemon/pid)/cmdline"
        titles = (stage.pi(name).run("sh", "-c", show, check=False) for name in stage.names)
        return {name for title in titles for name in re.findall(r"running \[(\S+)\]", title)}

    stage.until(lambda: len(names()) == len(stage.names), "each Pi has a name of its own")


def time_takeover(stage: FreshStage, holder: str, await_answer: Callable[[], float]) -> float:
    """Cuts the holder's power, and returns the seconds until the time of day that `await_answer` returns.

    The lab takes seconds to mount the card again, so the client asks meanwhile.
    """
    with ThreadPoolExecutor(1) as client:
        cut_s = time.time()
        stage.world.set_carrier(holder, up=False)  # a cut begins with this, and the client must not reach the holder
        answer = client.submit(await_answer)
        stage.world.cut(holder)
        return answer.result() - cut_s


def put_cards_in(stage: FreshStage, *names: str) -> None:
    """Cards as picluster makes them, into these Pis: they carry the host keys that were made for them, and let the
    controller in; and nobody is asked for a password."""
    for name in names:
        stage.world.flash(name, card_of(stage, name))
    stage.world.boot_all()


def card_of(stage: FreshStage, name: str) -> Card:
    return replace(read_card_from_secrets(stage.desk / "home.secrets", name), sudo_asks=False)


def count(stage: FreshStage) -> None:
    """The client asks from now on, and is answered."""
    holding(stage)
    stage.is_asking = False


def holding(stage: FreshStage) -> str:
    """Who answers for the floating address, as soon as somebody does."""
    found: list[str] = []

    def look() -> str:
        found.append(holder(stage))
        return found[-1]

    stage.until(look, "the floating address is answered")
    return found[-1]


def holder(stage: FreshStage) -> str:
    """Who answers for the floating address now; empty: nobody."""
    if not stage.world.is_counting:
        stage.is_asking = True
        stage.world.set_client_running(going=True)
        deadline = time.monotonic() + WAKING_S
        while not stage.world.client.answering_node(0.02) and time.monotonic() < deadline:
            pass
    return stage.world.client.answering_node(0.02)
