"""One real app, set up and used in the same way on the cluster and under Docker."""

from __future__ import annotations

import http.client
import shutil
import socket
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from urllib.parse import urlsplit

from benchmarks.apps import counters
from benchmarks.apps.failover.timeline import read_timeline
from benchmarks.apps.installation import FIRST_ADDRESS
from benchmarks.apps.world import DOCKER, HOLDER, SUCCESSOR, ClusterStage, run_beside_docker
from benchmarks.programs.outages import drop_cached_files
from picluster.errors import LabError
from tests.household.images import Registry
from tests.machines.support.image_server import serving
from tests.zoo.apps import APPS, App
from tests.zoo.story import put_files

KEEP_S = 10
PATIENCE_S = 600.0
STEP_S = 0.05
"""The pause between two attempts of the client, and the longest wait for its connection."""
REQUEST_S = 5.0
"""A request that reaches an app in the middle of its start may never be answered."""
WARM_STARTS = 3
READ_AHEAD_S = 40
"""A replicator that has just started needs so long to read a start's files, and to spool again."""


@dataclass(frozen=True, slots=True)
class Failover:
    downtime_s: float
    read_bytes: int
    cached_since: Counter[str]
    """The bytes of each file in the successor's /var/lib that have entered the page cache since the cut."""
    timeline: list[tuple[float, str]]


class Comparison:
    def __init__(self, stage: ClusterStage, name: str, number: int) -> None:
        self.name = name
        self._stage = stage
        self._address = f"10.77.0.{FIRST_ADDRESS + number}"
        self._own = APPS[name](self._address)
        self._dockers = APPS[name](stage.world.address(DOCKER))

    def install(self, registry: Registry) -> None:
        """This happens at full speed, also on Pis that are slowed down."""
        stage = self._stage
        stage.world.speed_up()
        put_files(APPS[self.name], stage.desk / self.name)
        shutil.copytree(stage.desk / self.name, stage.pi(DOCKER).root / "srv" / self.name)
        with serving(registry, stage.world.machine(DOCKER)):
            self._compose("up", "--detach")
        settings = {"name": self.name, "address": self._address, "nodes": f"{HOLDER},{SUCCESSOR}", "keep": f"{KEEP_S}s"}
        with serving(registry, stage.world.controller):
            options = (f"--set={key}={text}" for key, text in settings.items())
            stage.picluster("services", "add", f"./{self.name}", "--yes", *options)
            stage.picluster("up", "--yes", most_s=PATIENCE_S)
        for app in (self._dockers, self._own):
            self.until(lambda app=app: app.ask(app.ready) is not None)  # type: ignore[misc]
            with stage.world.controller.enter():
                app.prepare(self)
                app.write("spring")  # type: ignore[attr-defined]  # each app of the zoo has it
        if stage.world.hardware.like:
            stage.world.slow_down()

    def stop(self) -> None:
        self._stage.picluster("services", "stop", self.name, most_s=PATIENCE_S)

    def time_docker_starts(self) -> tuple[list[float], float]:
        """Return the seconds from `docker start` to the first answer: of the starts with a warm cache, and of a cold one."""
        warm_s = [self._time_docker_start(is_cold=False) for _ in range(WARM_STARTS)]
        cold_s = self._time_docker_start(is_cold=True)
        self._compose("kill")
        return warm_s, cold_s

    def _time_docker_start(self, *, is_cold: bool) -> float:
        pi = self._stage.pi(DOCKER)
        self._write(self._dockers)
        containers = self._compose("ps", "--quiet").split()
        pi.run("docker", "kill", *containers)
        if is_cold:
            drop_cached_files(pi.root / "var/lib/docker", pi.root / "srv")
        with ThreadPoolExecutor(len(containers)) as pool:
            began_s = time.time()
            starts = [pool.submit(pi.run, "docker", "start", container) for container in containers]
            answered_s = self._await_record(self._dockers)
            for start in starts:
                start.result()
        return answered_s - began_s

    def time_failover(self) -> Failover:
        """The successor has only those of the app's files in its cache that it has read ahead by itself.

        The holder is frozen and unplugged first. Ending it takes the lab seconds of CPU time, so that waits for the answer.
        """
        stage = self._stage
        world = stage.world
        holder = self._await_holder()
        successor = stage.pi(SUCCESSOR if holder == HOLDER else HOLDER)
        drop_cached_files(successor.root / "var/lib/containers", successor.root / "var/lib/picluster-volumes")
        successor.run("systemctl", "restart", "picluster-volumes")
        time.sleep(READ_AHEAD_S - KEEP_S)
        self._write(self._own)
        time.sleep(KEEP_S)
        if self._await_holder() != holder:
            raise LabError(f"{self.name} has left {holder}. Run this on a quiet machine")
        cached_before = counters.count_cached_bytes(successor.root)
        read_before = counters.count_read_bytes(world.card_device(successor.name))
        cut_s = time.time()
        world.set_carrier(holder, up=False)
        world.freeze(holder, whole=True)
        answered_s = self._await_record(self._own)
        read_bytes = counters.count_read_bytes(world.card_device(successor.name)) - read_before
        cached_since = counters.count_cached_bytes(successor.root) - cached_before
        timeline = [*read_timeline(successor, cut_s, answered_s), (answered_s - cut_s, "the first answer")]
        world.cut(holder)
        world.plug(holder)
        world.wait_for_ssh(holder)
        return Failover(answered_s - cut_s, read_bytes, cached_since, timeline)

    def until(self, function: Callable[[], object]) -> object:
        """Return the first true result of a request from the controller. Raises LabError."""
        deadline_s = time.monotonic() + PATIENCE_S
        last_error: Exception | None = None
        with self._stage.world.controller.enter():
            while time.monotonic() < deadline_s:
                try:
                    if result := function():
                        return result
                except (OSError, ValueError, http.client.HTTPException) as error:
                    last_error = error
                time.sleep(STEP_S)
        raise LabError(f"{self.name} does not answer: {last_error}")

    def _await_record(self, app: App) -> float:
        def has_record() -> bool:
            socket.create_connection((urlsplit(app.url).hostname, app.port), STEP_S).close()
            return b"spring" in app.records()  # type: ignore[attr-defined]  # each app of the zoo has it

        usual_timeout_s, app.timeout_s = app.timeout_s, REQUEST_S
        self.until(has_record)
        app.timeout_s = usual_timeout_s
        return time.time()

    def _write(self, app: App) -> None:
        """Give the next start something to recover."""
        with self._stage.world.controller.enter():
            app.write(f"note{time.time_ns()}")  # type: ignore[attr-defined]  # each app of the zoo has it

    def _await_holder(self) -> str:
        """Return the Pi that runs the app, when it has a successor."""
        names = [view.name for view in self._stage.settled(most_s=PATIENCE_S).services if view.app == self.name]
        views = self._stage.settled(*names, most_s=PATIENCE_S).services
        return next(view.runs_on[0] for view in views if view.name in names)

    def _compose(self, *words: str) -> str:
        return run_beside_docker(self._stage.world, "docker", "compose", f"--project-directory=/srv/{self.name}", *words)
