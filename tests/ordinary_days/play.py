"""Plays events on a cluster or on its twin. One ends when all is well again, so whatever is seen belongs to one event."""

from __future__ import annotations

import shutil
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager
from typing import Protocol

from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.machine import build_nsenter_prefix
from tests.ordinary_days.apps import CONTAINERS
from tests.ordinary_days.outcome import Outcome
from tests.ordinary_days.plan import ROLES, Event
from tests.ordinary_days.witness import Witness

STEP_S = 0.05
AFTERMATH_S = 8.0
"""Longer than a lease, and than the watchdogs of the daemons that guard it."""
PATIENCE_S = 240.0
TASK_S = 600.0
LOOK_S = 3.0
LOG_ROOM_BYTES = 100_000_000
RECORDER_CARD_BYTES = 400_000_000
RECORDER_ROOM_BYTES = 150_000_000
"""What the recorder has free. Its clips would not fit into that a second time."""


class House(Protocol):
    """What differs between the two. Methods that act return their complaints."""

    world: FreshWorld
    addresses: Mapping[str, str]

    def disturb_daemon(self, node: str, event: Event) -> list[str]: ...

    def back_up(self) -> list[str]: ...

    def edit(self, app: str, edition: int) -> list[str]: ...

    def settle(self) -> list[str]: ...

    def has_logged(self, app: str, text: str) -> bool: ...

    def find_unprotected(self) -> list[str]: ...

    def has_copy(self, app: str, since_s: float) -> bool: ...

    def without_successor(self, holder: str) -> AbstractContextManager[None]: ...


class Days:
    def __init__(self, house: House, log: Callable[[str], None]) -> None:
        self._house = house
        self._world = house.world
        self._log = log
        self._witness = Witness(house.world, log)

    def play(self, events: Sequence[Event]) -> Iterator[Outcome]:
        """It ends early if an app stays away."""
        with self._witness.watching(self._house.addresses):
            complaints = self._await_apps() or self._house.settle()
            assert not complaints, f"before the first event: {complaints}"
            self._world.slow_down()
            self._witness.take_seen()
            for number, event in enumerate(events, 1):
                self._announce(f"event {number} of {len(events)}: {event}")
                began_s = time.monotonic()
                # The third Pi has no apps, and so no executor.
                is_executor = event.kind in ("restart", "standstill") and event.daemon == "executor"
                node = self._node("successor" if is_executor and event.role == "third" else event.role)
                hit = [name for name in CONTAINERS if self._witness.latest[name].node == node]
                complaints = self._cause(event, number, node)
                pause(self._world, AFTERMATH_S)
                absent = self._await_apps()
                complaints += self._house.settle()
                complaints += absent or self._await_apps() or self._count_losses(began_s)
                yield Outcome(self._witness.take_seen(), complaints, hit)
                if absent:
                    return

    def _announce(self, text: str) -> None:
        self._log(f"── {text}")
        for name in self._world.stack.names:
            with self._world.log(name).open("a") as journal:
                journal.write(f"── {text}\n")

    def _cause(self, event: Event, number: int, node: str) -> list[str]:
        match event.kind:
            case "switch":
                self._world.switch_off()
                self._return_one_by_one(event, node, self._world.switch_on)
            case "power":
                self._world.cut_all()
                self._return_one_by_one(event, node, self._world.plug)
            case "card":
                self._log(f"the card of {node} pauses")
                self._world.stall(node, event.seconds)
                pause(self._world, event.seconds)
            case "restart" | "standstill":
                return self._house.disturb_daemon(node, event)
            case "backup":
                return self._house.back_up()
            case "edit":
                before = self._witness.latest["edited"]
                complaints = self._house.edit("edited", number)
                return complaints or self._await(lambda: self._witness.latest["edited"] is not before, "the edit arrives")
            case "large-file" | "download":
                return self._store_large_file(event.kind)
            case "recorder":
                return self._record_while_a_pi_is_off()
            case "full-card":
                with self._card_filled(LOG_ROOM_BYTES):
                    return self._run_task("fill-card") + self._run_task("tidy")
            case "logs":
                return self._run_task("logs") or self._find_lost_lines()
            case task:
                return self._run_task(task)
        return []

    def _run_task(self, task: str, meanwhile: Callable[[], None] = lambda: None) -> list[str]:
        """Let the busy app run one of its programs."""
        run = self._witness.latest["busy"]
        done = run.tasks_done

        def has_ended() -> bool:
            meanwhile()
            return not run.root.exists() or (task != "leak" and run.tasks_done > done)

        self._log(f"busy on {run.node} begins: {task}")
        try:
            (run.root / "witness/task").write_text(task)
        except OSError as error:
            return [f"busy cannot begin {task}: {error.strerror}"]
        return [] if wait(self._world, has_ended, TASK_S) else [f"not within {TASK_S:.0f} s: {task} ends"]

    def _find_lost_lines(self) -> list[str]:
        def has_last_line() -> bool:
            return self._house.has_logged("busy", "chatter 39999")

        complaints = self._await(has_last_line, "the log of busy has its last line")
        quiet_apps = (app for app in ("diary", "edited") if not self._house.has_logged(app, f"{app} has started"))
        return complaints + [f"the log of {app} has lost its lines" for app in quiet_apps]

    def _store_large_file(self, task: str) -> list[str]:
        """The other apps keep their failover all the time, until the file has been copied too."""
        unprotected: set[str] = set()

        def look() -> None:
            pause(self._world, LOOK_S)
            unprotected.update(self._house.find_unprotected())

        complaints = self._run_task(task, look) + self._await_copy(look) + self._run_task("tidy")
        return complaints + [f"{app} lost its failover to a file of another app" for app in sorted(unprotected - {"busy"})]

    def _await_copy(self, meanwhile: Callable[[], None]) -> list[str]:
        written_s = time.monotonic()

        def is_copied() -> bool:
            meanwhile()
            return self._house.has_copy("busy", written_s)

        return self._await(is_copied, "the successor has the files of busy")

    def _record_while_a_pi_is_off(self) -> list[str]:
        """All clips are replaced, with little room left. The twin has no second Pi that could be off."""
        complaints = self._run_task("record") + self._await_copy(lambda: pause(self._world, LOOK_S))
        with self._house.without_successor(self._witness.latest["busy"].node), self._card_filled(RECORDER_CARD_BYTES):
            pause(self._world, AFTERMATH_S)
            return complaints + self._crowd_volume() + self._run_task("record") + self._run_task("tidy")

    def _crowd_volume(self) -> list[str]:
        """Take the busy app's spare room. Only space beyond the end of a file stays reserved without being written."""
        ballast = self._witness.latest["busy"].root / "files/large"
        free_bytes = shutil.disk_usage(ballast.parent).free
        self._log(f"busy has {free_bytes // 1_000_000} MB free")
        if free_bytes <= RECORDER_ROOM_BYTES:
            return []
        ballast.touch()
        command = ["fallocate", "--keep-size", f"--length={free_bytes - RECORDER_ROOM_BYTES}", str(ballast)]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        return [f"busy cannot take the space that df shows: {result.stderr.strip()}"] if result.returncode else []

    @contextmanager
    def _card_filled(self, left_bytes: int) -> Iterator[None]:
        """Other files take all but so much of the busy app's card."""
        node = self._witness.latest["busy"].node
        self._world.fill_card(node, left_bytes)
        try:
            yield
        finally:
            self._world.remove_card_filler(node)

    def _node(self, role: str) -> str:
        """The twin has all roles."""
        holder = self._witness.latest["diary"].node
        nodes = sorted(self._world.stack.names, key=lambda name: name != holder)
        return nodes[ROLES.index(role) % len(nodes)]

    def _return_one_by_one(self, event: Event, last: str, bring_back: Callable[[str], None]) -> None:
        """The twin returns when the cluster's last Pi does."""
        nodes = sorted(self._world.stack.names, key=lambda name: name == last)
        pause(self._world, event.seconds + event.gap_s * (len(ROLES) - len(nodes)))
        for node in nodes:
            bring_back(node)
            self._log(f"{node} has its {'link' if event.kind == 'switch' else 'power'} again")
            if node != last:
                pause(self._world, event.gap_s)

    def _await(self, condition: Callable[[], bool], what: str) -> list[str]:
        return [] if wait(self._world, condition, PATIENCE_S) else [f"not within {PATIENCE_S:.0f} s: {what}"]

    def _await_apps(self) -> list[str]:
        since_s = time.monotonic()
        wait(self._world, lambda: not self._witness.silent_since(since_s), PATIENCE_S)
        return [f"{name} does not work within {PATIENCE_S:.0f} s" for name in self._witness.silent_since(since_s)]

    def _count_losses(self, began_s: float) -> list[str]:
        complaints = []
        for name in CONTAINERS:
            try:
                self._witness.count_losses(name, began_s)
            except OSError as error:
                complaints.append(f"the records of {name} cannot be read: {error.strerror}")
        return complaints


def wait(world: FreshWorld, condition: Callable[[], bool], most_s: float) -> bool:
    """Whether the condition came true in time. Pis that reset themselves boot meanwhile."""
    deadline_s = time.monotonic() + most_s
    while not condition():
        if time.monotonic() > deadline_s:
            return False
        world.handle_shutdowns()
        time.sleep(STEP_S)
    return True


def pause(world: FreshWorld, seconds: float) -> None:
    wait(world, lambda: False, seconds)


def run_on(world: FreshWorld, node: str, *words: str) -> list[str]:
    """Run a command that may take long; returns a complaint if it fails. Its output goes to the Pi's journal."""
    command = [*build_nsenter_prefix(world.pi(node).find_init_pid()), *words]
    with (
        world.log(node).open("a") as journal,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=journal, stderr=journal) as process,
    ):
        wait(world, lambda: process.poll() is not None, PATIENCE_S)
        process.kill()
    return [f"on {node}, this ended with {process.returncode}: {' '.join(words)}"] if process.returncode else []
