"""A soak: clients write numbered records while rounds of faults are played. After each round the cluster has to recover."""

from __future__ import annotations

import itertools
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from random import Random
from threading import Event

from tests.household import clients
from tests.household.faults import Player
from tests.household.history import Fault, History, Recovery, Report, Write
from tests.household.home import DNS, SERVICES, SITE, Home, Task, pause, successor_in, until
from tests.household.judge import has_leaked
from tests.household.observer import Observer
from tests.household.phone import Phone
from tests.household.plan import BROKEN_UPDATES, MIGRATIONS, Round, format_round
from tests.household.verdict import format_note
from tests.machines.support.fresh import WEB

WRITE_EVERY_S = 0.5
REPORT_EVERY_S = 10.0


class Soak:
    def __init__(
        self, home: Home, *, keep_s: int, patience_s: float, seed: int, live: bool = False, phone: Phone | None = None
    ) -> None:
        """`patience_s` is how long a recovery may take. With `live` the timeline is printed as it grows."""
        self.history = History({name: keep_s + service.in_memory_s for name, service in SERVICES.items()})
        self._home, self._patience_s, self._live = home, patience_s, live
        self._warm_up_s = keep_s + max(service.in_memory_s for service in SERVICES.values()) + 5
        self._start_s = time.monotonic()
        self._observer = Observer(home.world, self.history, self.now, self.log)
        self._player = Player(home, self._observer, self.history, self.now, Random(seed), patience_s)
        self._numbers = {name: itertools.count(1) for name in SERVICES}
        self._answered_s = dict.fromkeys((*SERVICES, "dns", "front-door"), -1.0)
        """By service, when the last request that it answered was sent."""
        self._failing: set[str] = set()
        home.log, self._phone = self.log, phone
        if phone is not None:
            phone.now, phone.log = self.now, self.log

    def now(self) -> float:
        return time.monotonic() - self._start_s

    def log(self, text: str) -> None:
        note = (self.now(), text)
        self.history.notes.append(note)
        if self._live:
            print(format_note(*note), flush=True)

    def play(self, rounds: Iterable[Round], length_s: float = float("inf")) -> History:
        """Only the first round may begin after `length_s`. None begins if the cluster fails to recover even with help."""
        requests = {name: partial(self._write, name) for name in SERVICES}
        requests["dns"] = partial(clients.resolve, DNS, SITE)
        requests["front-door"] = partial(clients.request, WEB, 80, "GET", "/ok", headers={"Host": SITE})
        if self._home.has_news:
            requests["news"] = partial(clients.request, SERVICES["postgres"].address, 8080, "GET", "/healthcheck")
            self._answered_s["news"] = -1.0
        with self._repeated([self._observer.look]):
            with self._repeated([partial(self._request, name, request) for name, request in requests.items()]):
                self._home.run(self._rounds(rounds, length_s))
            self._read_records()
            self._home.run(self._measure_space())
        return self.history

    def _rounds(self, rounds: Iterable[Round], length_s: float) -> Task[None]:
        healthy = yield from self._recovery()
        # A first fault may cost what was written within `keep`, and the clients need the accounts that were just made.
        yield from pause(self._warm_up_s)
        for number, steps in enumerate(rounds, start=1):
            if not healthy or (number > 1 and self.now() > length_s):
                return
            self.log(f"── round {number}: {format_round(steps)}")
            reporter, start_s = self._reports(), self.now()
            for _ in self._player.play(steps):
                yield next(reporter)
            reporter.close()
            self.history.faults += [
                Fault(step.kind, (), start_s, self.now()) for step in steps if step.kind in (*BROKEN_UPDATES, *MIGRATIONS)
            ]
            if healthy := (yield from self._recovery()):
                yield from self._player.restore_backups()
                yield from self._player.check_schema()
                self._observer.count_amounts()
            if self._phone is not None:
                yield from self._phone.settled(self._patience_s)

    # ── clients ─────────────────────────────────────────────────────────────────────────────────────────────────────────

    @contextmanager
    def _repeated(self, actions: list[Callable[[], None]]) -> Iterator[None]:
        """Each action runs again and again in a thread on the owner's computer. An error in one is raised at the end."""
        ended = Event()

        def repeat(action: Callable[[], None]) -> None:
            while not ended.is_set():
                action()

        with ThreadPoolExecutor(len(actions)) as pool:
            with self._home.world.controller.enter():
                futures = [pool.submit(repeat, action) for action in actions]
            try:
                yield
            finally:
                ended.set()
        for future in futures:
            future.result()

    def _request(self, service: str, request: Callable[[], object]) -> None:
        sent_s = self.now()
        try:
            request()
        except clients.ERRORS as error:
            if service not in self._failing:
                self._failing.add(service)
                self.log(f"{service} fails its client: {error!r:.100}")
        else:
            self._answered_s[service] = sent_s
            if service in self._failing:
                self._failing.remove(service)
                self.log(f"{service} answers again")
        time.sleep(WRITE_EVERY_S)

    def _write(self, service: str) -> int:
        number = next(self._numbers[service])
        self._home.stores[service].write(number)
        self.history.writes.append(Write(service, number, self.now()))
        return number

    def _read_records(self) -> None:
        """Home Assistant records with a delay, but in order: a reading is complete if it has one last record."""
        for name, store in self._home.stores.items():
            try:
                last = self._home.ask(partial(self._write, name), f"{name} takes a last record", self._patience_s / 4)
                self.history.stored[name] = self._home.ask(
                    lambda store=store, last=last: found if last in (found := store.read()) else None,
                    f"{name} has its last record",
                    self._patience_s / 4,
                )
            except AssertionError as error:
                self.log(str(error))

    # ── what picluster says, and what is true ───────────────────────────────────────────────────────────────────────────

    def _reports(self) -> Task[None]:
        while True:
            yield from pause(REPORT_EVERY_S)
            yield from self._report()

    def _report(self) -> Task[dict[str, dict]]:
        start_s = self.now()
        said = yield from self._home.services()
        self.history.reports += [
            Report(name, start_s, self.now(), tuple(said[name]["runs_on"])) for name in SERVICES if name in said
        ]
        return said

    def _recovery(self) -> Task[bool]:
        """Whether the soak can continue. If the cluster does not recover unaided, the owner restarts what is wrong."""
        recovery = yield from self._until_healthy()
        self.history.recoveries.append(recovery)
        if wrong := dict.fromkeys(recovery.silent + recovery.without_successor):
            self.log("not recovered")
            yield from self._home.picluster("services")
            for name in wrong:
                yield from self._home.picluster("services", "restart", name)
            recovery = yield from self._until_healthy()
        healthy = not recovery.silent and not recovery.without_successor
        self.log("all answer, and have a successor" if healthy else "not recovered with the owner's help either")
        return healthy

    def _until_healthy(self) -> Task[Recovery]:
        deadline_s = self.now() + self._patience_s
        while True:
            since_s = self.now()

            def silent(since_s: float = since_s) -> tuple[str, ...]:
                return tuple(name for name, sent_s in self._answered_s.items() if sent_s < since_s)

            yield from until(lambda: not silent(), max(deadline_s - since_s, 2 * clients.TIMEOUT_S))
            said = yield from self._report()
            alone = tuple(name for name in self._answered_s if not successor_in(said.get(name, {})))
            if not (silent() or alone) or self.now() > deadline_s:
                return Recovery(self.now(), silent(), alone)
            yield from pause(2)

    def _measure_space(self) -> Task[None]:
        """btrfs frees the space of deleted snapshots some time later."""
        deadline_s = self.now() + self._patience_s
        while True:
            spaces = []
            for name in self.history.stored:
                with suppress(FileNotFoundError):  # a volume that is not mounted has no successor, which is judged
                    spaces += self._observer.spaces(name)
            if not any(has_leaked(space.used_mb, space.data_mb) for space in spaces) or self.now() > deadline_s:
                self.history.spaces = spaces
                self.log(", ".join(f"{space.service} uses {space.used_mb} MB on {space.node}" for space in spaces))
                return
            yield from pause(3)
