"""Times commands on booted Pis, in turns with Compose on a Pi of its own, or with plain `ssh`."""

import http.client
import random
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from timeit import timeit

from benchmarks.apps.edit import APP, run_measurement, time_edit
from benchmarks.apps.installation import FIRST_ADDRESS, FIRST_DOCKER_ADDRESS, copy_to_docker
from benchmarks.apps.rows import MET, NOT_MEASURED
from benchmarks.apps.world import DOCKER, HOLDER, SUCCESSOR, ClusterStage, WorldWithDocker, run_beside_docker, run_compose
from benchmarks.commands.inputs import Size, draw_app_names, draw_variables
from benchmarks.commands.report import Samples, Timing
from picluster.core.model.inventory import DEFAULT_PORT
from picluster.errors import LabError
from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from picluster.lab.booted.stock_system import Card
from tests.machines.support import many_apps
from tests.machines.support.fresh import YES, new, put_cards_in
from tests.machines.support.image_server import PORT, serving
from tests.ordinary_days.twin import SYSTEM
from tests.scenarios.stage import Setting

MOST_APPS = FIRST_DOCKER_ADDRESS - FIRST_ADDRESS
"""Each needs an address on the cluster, and one under Docker."""
PATIENCE_S = 1_800.0
DEGRADED = 1
SILENT_S = 2.0
BESIDE_COMPOSE = {
    "ps": ("ps", "ps"),
    "logs": (f"logs {APP}", "logs"),
    "exec": (f"exec -T {APP}/web busybox true", "exec -T web busybox true"),
    "cp": (f"cp {APP}/web:/files/lines lines", "cp web:/files/lines /tmp/lines"),
    "restart": (f"restart {APP}", "restart"),
    "stop": (f"stop {APP}", "stop"),
    "start": (f"start {APP}", "start"),
}
"""The words of picluster and of Compose, in an order that leaves the app running."""
REPORTS = ("status", "events", "volumes", "doctor", "update")


class Bench:
    """The lab has two more Pis than the cluster: Docker's, and the one for `node add`."""

    def __init__(self, stage: ClusterStage, size: Size, samples: Samples) -> None:
        self._stage = stage
        self._size = size
        self._samples = samples
        *self._members, self._spare = (name for name in stage.world.stack.names if name != DOCKER)
        self.has_failed = False

    def boot(self) -> None:
        new(self._stage, names=self._members)
        key = (self._stage.desk / "home.secrets/controller.pub").read_text()
        self._stage.world.flash(self._spare, Card(sudo_asks=False, lets_in=key))
        put_cards_in(self._stage, *self._members)

    def install(self, chance: random.Random) -> None:
        stage = self._stage
        for number, name in enumerate([APP, *draw_app_names(chance, self._size.apps - 1)]):
            (stage.desk / name).mkdir()
            text = many_apps.COMPOSE.format(registry=f"127.0.0.1:{PORT}")
            (stage.desk / name / "compose.yml").write_text(f"{text}    environment: [{draw_variables(chance)}]\n")
            copy_to_docker(stage, name, f"10.77.0.{FIRST_DOCKER_ADDRESS + number}")
            settings = (f"--set=address=10.77.0.{FIRST_ADDRESS + number}", f"--set=nodes={HOLDER},{SUCCESSOR}")
            stage.picluster("services", "add", f"./{name}", "--yes", *settings, most_s=PATIENCE_S)
        peer_s = timeit(partial(run_compose, stage.world, "up --detach"), number=1)
        self._samples.add(Timing("the first up", self._size, self._type("up --yes"), "compose up, all apps", peer_s))

    def time_round(self, turn: int) -> None:
        self._settle()
        for report in REPORTS:
            self._compare(report, partial(self._type, report, worst_code=DEGRADED))
        self._compare("the dashboard's first frame", self._time_first_frame)
        self._compare("the status page", lambda: timeit(self._fetch_status_page, number=1))
        self._compare("ssh", partial(self._type, f"ssh {HOLDER} -- true"), "ssh", partial(self._run_ssh, HOLDER))
        self._compare("run", partial(self._type, "run -- true"), "ssh, all Pis", self._run_ssh_everywhere)
        for name, own_words, words in (("check", "check", "config"), ("up, nothing to do", "up --yes", "up --detach")):
            peer = partial(run_compose, self._stage.world, words)
            self._compare(name, partial(self._type, own_words), f"compose {words.split()[0]}, all apps", peer)
        for name, (own_words, words) in BESIDE_COMPOSE.items():
            self._compare(name, partial(self._type, own_words), f"compose {name}", partial(self._run_compose, words))
        self._settle()
        self._time_edit(turn)

    def time_changes(self) -> None:
        """These leave another cluster behind, so each runs once."""
        self._settle()
        self._compare("move", partial(self._type, f"move {APP} --to {SUCCESSOR} --yes"))
        self._settle()
        address = self._stage.world.address(self._spare)
        self._compare("node add", partial(self._type, f"node add {self._spare} --address {address} --yes"))
        self._settle()
        self._compare("rollback", partial(self._type, f"rollback {APP} --yes"))

    def _compare(
        self, name: str, measure: Callable[[], float], peer: str = "", run_peer: Callable[[], object] | None = None
    ) -> None:
        """A command that fails gets no sample, and the others go on."""
        try:
            peer_s = timeit(run_peer, number=1) if run_peer else 0.0
            self._samples.add(Timing(name, self._size, measure(), peer, peer_s))
        except (LabError, AssertionError, OSError) as error:
            print(f"{name} was not measured: {error}", file=sys.stderr, flush=True)
            self.has_failed = True

    def _type(self, line: str, worst_code: int = 0) -> float:
        """Return the command's seconds. Raises LabError."""
        said = self._stage.picluster(*line.split(), answers=[(YES, "y")] * 3, code=None, most_s=PATIENCE_S)
        if not 0 <= said.code <= worst_code:
            raise LabError(f"picluster {line} ended with {said.code}. It showed:\n{said.screen}")
        if said.silent_s > SILENT_S:
            print(f"picluster {line} showed no progress for {said.silent_s:.1f} s", flush=True)
        return said.took_s

    def _settle(self) -> None:
        settled = partial(self._stage.settled, nodes=self._members, most_s=PATIENCE_S)
        settled(*(service.name for service in settled().services))

    def _time_edit(self, turn: int) -> None:
        stage = self._stage
        run_peer = partial(self._run_compose, "up --detach")
        peer = time_edit(stage, stage.pi(DOCKER).root / "srv", FIRST_DOCKER_ADDRESS, turn, run_peer)
        own = time_edit(stage, stage.desk, FIRST_ADDRESS, turn, partial(self._type, "up --yes"))
        self._samples.add(Timing("a changed variable answers", self._size, own.answer_s, "compose up", peer.answer_s))
        self._samples.add(Timing("up, a changed variable", self._size, own.command_s, "compose up", peer.command_s))

    def _time_first_frame(self) -> float:
        """Only a frame counts that shows all Pis."""
        shown_s = []

        def quit_dashboard(_: str) -> str:
            shown_s.append(time.monotonic())
            return "q"

        began_s = time.monotonic()
        self._stage.picluster("watch", answers=[(rf"{self._size.pis} of {self._size.pis} Pis up", quit_dashboard)])
        return shown_s[0] - began_s

    def _fetch_status_page(self) -> None:
        world = self._stage.world
        with world.controller.enter(), closing(http.client.HTTPConnection(world.address(HOLDER), DEFAULT_PORT, 60)) as page:
            page.request("GET", "/")
            response = page.getresponse()
            if APP.encode() not in response.read():
                raise LabError(f"the status page does not show {APP}. Its status is {response.status}")

    def _run_compose(self, words: str) -> None:
        run_beside_docker(self._stage.world, "docker", "compose", f"--project-directory=/srv/{APP}", *words.split())

    def _run_ssh(self, name: str) -> None:
        result = self._stage.ssh(name, "-i", "home.secrets/controller", "-o", "BatchMode=yes", "true")
        if result.returncode:
            raise LabError(f"ssh to {name} has failed: {result.stderr}")

    def _run_ssh_everywhere(self) -> None:
        with ThreadPoolExecutor(len(self._members)) as pool:
            list(pool.map(self._run_ssh, self._members))


def measure_with_pis(
    size: Size, chance: random.Random, runs: int, samples: Samples, hardware: Hardware, release: str
) -> int:
    """Return the exit code. Raises LabError."""

    def measure(stage: ClusterStage) -> int:
        stage.use_release(release)
        bench = Bench(stage, size, samples)
        bench.boot()
        registry = many_apps.registry()
        with serving(registry, stage.world.controller), serving(registry, stage.world.machine(DOCKER)):
            bench.install(chance)
            for turn in range(1, runs + 1):
                bench.time_round(turn)
            bench.time_changes()
        return NOT_MEASURED if bench.has_failed else MET

    ensure_root_system(print, SYSTEM)
    return run_world(
        lambda place, prepared: WorldWithDocker(Setting(size.pis + 2), place, prepared, {}),
        partial(run_measurement, measure),
        print,
        hardware,
    )
