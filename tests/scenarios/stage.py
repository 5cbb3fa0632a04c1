"""Plays a scenario: real agents on virtual Pis, something happens to them, and a client and an auditor count who answers.

    @scenario()
    def test_the_holders_power_is_cut(stage: Stage) -> None:
        stage.play("power cut of the holder", lambda: stage.world.cut(stage.holder), moves=True)

Each scenario has a stack of its own, in namespaces of its own. It begins when all Pis know each other and the address is
answered. At its end, when all is calm, the address has to be answered, and two nodes must never have answered at once. No
agent is asked who holds the address, and no scenario rests on a number of milliseconds: what was measured is printed at the
end of the whole run.
"""

from __future__ import annotations

import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from types import FrameType

import pytest

from picluster.agent.system.control import ask
from picluster.core.system.network.namespaces import run_isolated
from picluster.errors import ControlError
from picluster.lab.backend import mount_memory_directory
from picluster.lab.client_log import RATE, STALE_NS, Outage
from picluster.lab.cluster_files import Stack, agent_command
from picluster.lab.demo import report as demo_report
from picluster.lab.demo.script import Director
from picluster.lab.namespaces import NamespaceWorld
from picluster.lab.processes import start_program
from tests.hooks import ROWS
from tests.lab.stand_ins import filters_refused
from tests.patience import PATIENCE_S
from tests.scenarios.core_pauses import CorePauses
from tests.support.isolation import reason_to_skip
from tests.support.real_time import promised

WHOLE_S = 180.0
"""How long a scenario may take."""
LONGEST_OUTAGE_MS = 5_000.0
OVER_S = min(promised(LONGEST_OUTAGE_MS / 1e3), PATIENCE_S)
WINDOW_S = 1.1
AFTERMATH_S = 0.4
"""How long it is watched, after all is calm, whether two answer."""
LOG_LINES = 40
PAUSE_MS = 80.0
"""Half a default lease. A machine or a core that pauses for longer, as virtual ones do, may cost a holder its address, and
rightly so. Then the address is handed back, and the table says so. Two nodes that answer at once are a failure anyway."""
RIPPLE_NS = 300_000_000
"""So long after such a pause the client may still find the earlier holder."""
AGENT_PRIORITY = 5
"""Above the responder. Below the client, whose pauses are to be those of the machine."""
WEB = "10.77.0.100"

Row = tuple[str, str, str, float, int, float]


@dataclass(frozen=True)
class Setting(Stack):
    """A stack for a scenario: any number of Pis, and whatever its inventory is to say."""

    members: tuple[str, ...] = ()
    """Who is in the inventory; empty: all."""
    also: Mapping[str, str] = field(default_factory=dict)
    """More floating addresses."""
    quorum: str = ""
    """The section `[quorum]`, where all members are not to vote."""
    more: str = ""
    """More lines for the inventory."""
    nodes: Mapping[str, str] = field(default_factory=dict)
    """What stands in a node's section."""
    busy: bool = False
    """Whether its agents work for as long as `PAUSE_MS` at a time. They then get no real-time priority, with which they
    would keep the agents of other stacks from running, and no pause would be measured. Such a stack needs long leases."""

    def __post_init__(self) -> None:
        """Scenarios may be smaller than the demo."""

    @property
    def floating(self) -> Mapping[str, str]:
        return {"web": WEB, **self.also}

    def format_inventory(self, ports: Mapping[str, int] | None = None) -> str:
        assert ports is None
        members = self.members or self.names
        voters = ", ".join(f'"{name}"' for name in members)
        parts = [
            '[cluster]\nname = "lab"\n[network]\nsubnet = "10.77.0.0/24"\ngateway = "10.77.0.254"',
            f"[quorum]\n{self.quorum or f'voters = [{voters}]'}",
            *(f'[addresses.{name}]\naddress = "{address}"' for name, address in self.floating.items()),
            *(f"[nodes.{name}]\n{self.nodes.get(name, '')}" for name in members),
            self.more,
        ]
        return "\n".join(parts) + "\n"


class SceneWorld(NamespaceWorld):
    """Agents may be of another make."""

    def __init__(self, stack: Stack) -> None:
        self.changes: dict[str, str] = {}
        """Python that is run in a Pi's agent before it starts."""
        self._prioritised: set[int] = set()
        super().__init__(stack, mount_memory_directory())

    def accompany(self, name: str) -> None:
        """Start a companion beside a Pi's agent. It goes when the power goes."""
        command = [
            sys.executable,
            "-m",
            "picluster.cli.main",
            "companion",
            "--config",
            str(self.run_dir(name) / "agent.toml"),
        ]
        with self.machine(name).enter():
            self._powered[name].insert(0, start_program(command, self.log(name)))

    def prioritise_agents(self) -> None:
        """Give them real-time priority, as on a board; only root may. An agent that is still loading its modules is left for
        a later call, since it would keep the agents of other stacks from running."""
        if isinstance(self.stack, Setting) and self.stack.busy:
            return
        for pid in {self._powered[name][-1].pid for name in self.running} - self._prioritised:
            if not _has_socket(pid):
                continue
            self._prioritised.add(pid)
            for thread in Path(f"/proc/{pid}/task").glob("*"):
                with suppress(PermissionError, ProcessLookupError):
                    os.sched_setscheduler(int(thread.name), os.SCHED_RR, os.sched_param(AGENT_PRIORITY))

    def signal_agent(self, name: str, number: signal.Signals) -> None:
        self._powered[name][-1].send_signal(number)

    def _start_agent(self, name: str, group: int = 0) -> subprocess.Popen[bytes]:
        if name not in self.changes:
            return super()._start_agent(name, group)
        words = agent_command(self.directory, name)[3:]
        program = f"import sys\n{self.changes[name]}\nfrom picluster.cli.main import main\nsys.exit(main({words!r}))"
        return start_program([sys.executable, "-c", program], self.log(name), group=group)


def _has_socket(pid: int) -> bool:
    for descriptor in Path(f"/proc/{pid}/fd").glob("*"):
        with suppress(OSError):
            if int(descriptor.name) > 2 and descriptor.readlink().name.startswith("socket:"):
                return True
    return False


class Stage:
    """A stack in full view."""

    def __init__(self, world: SceneWorld) -> None:
        self.world = world
        self.director = Director(world)
        self.ledger = world.client.ledger
        self.cores = CorePauses()
        self.rows: list[Row] = []
        self.path: tuple[str, ...] = ()
        """Who has answered since the last action began, in their order."""
        self._expected = ("", 0)
        """Who the scenario takes for the holder, and since when."""

    @property
    def holder(self) -> str:
        """Who answers the client now; empty: nobody."""
        return self.director.holder

    def awaited_holder(self) -> str:
        """For acting on the holder: on a busy machine a single look may find none."""
        held = self.director.wait_for_holder(PATIENCE_S)
        assert held, f"nobody answers within {PATIENCE_S:.0f} s"
        self._expected = (held, time.monotonic_ns())
        return held

    def others(self, *besides: str) -> list[str]:
        """The Pis that run, the holder and these aside, in their order."""
        self._expected = (self.director.wait_for_holder(WINDOW_S), time.monotonic_ns())
        aside = (self._expected[0], *besides)
        return [name for name in self.world.stack.names if name in self.world.running and name not in aside]

    def everywhere(self, action: Callable[[str], object]) -> None:
        """Do something to each Pi, one right after the other."""
        for name in self.world.stack.names:
            action(name)

    def go_on(self, seconds: float) -> None:
        """Count on."""
        self._wait(lambda: False, seconds)

    def until(self, condition: Callable[[], bool], what: str, most_s: float = PATIENCE_S) -> None:
        assert self._wait(condition, most_s), f"{what}: not within {most_s:.0f} s"

    def _wait(self, condition: Callable[[], bool], most_s: float) -> bool:
        def poll() -> bool:
            if isinstance(self.world, SceneWorld):
                self.world.prioritise_agents()
            return condition()

        return self.director.wait(poll, most_s)

    def all_well(self) -> None:
        """Until all agents that run are well in each other's eyes, and the address is answered."""
        self.until(self.director.is_cluster_healthy, "all agents are well")
        self.until(lambda: bool(self.holder), "the address is answered")

    def request(self, name: str, **request: str) -> None:
        """As `picluster standby`, `move` and so on do."""
        ask(self.world.run_dir(name), dict(request), timeout_s=PATIENCE_S)

    def said(self, name: str, words: str) -> bool:
        """Whether these words stand in a Pi's log."""
        return words in self.world.log(name).read_text(encoding="utf-8", errors="replace")

    def play(
        self, title: str, action: Callable[[], object], *, moves: bool | None, for_s: float = WINDOW_S, row: bool = True
    ) -> Outage:
        """Do something to the stack, and count until the address is answered again: by another Pi if it `moves`, by nobody
        but the same one if it does not; None where the rules promise neither."""
        self._undo_pause()
        held = self.awaited_holder()
        since_ns, double_ms = time.monotonic_ns(), self.ledger.double_ms
        action()
        self.go_on(for_s)
        self.until(lambda: self._is_over(since_ns, held, moves), f"{title}: answered again", OVER_S)
        outage = self.ledger.measure_outage(since_ns, time.monotonic_ns())
        self.path = path = self.ledger.list_answering_nodes(since_ns)
        double_ms = self.ledger.double_ms - double_ms
        if row:
            self.rows.append((title, held, " ".join(_new(path, held)) or "stays", outage.outage_ms, outage.lost, double_ms))
        assert double_ms == 0, f"{title}: two nodes answered for {double_ms:.0f} ms"
        may_move = moves is not False or self._pause_ms(since_ns) >= PAUSE_MS
        assert may_move or set(path) <= {held}, f"{title}: it moved though it need not, {held} → {path}"
        assert outage.outage_ms < promised(LONGEST_OUTAGE_MS), f"{title}: dark for {outage.outage_ms:.0f} ms"
        self._expected = ({True: next(iter(_new(path, held)), ""), False: held, None: ""}[moves], since_ns)
        self._undo_pause()
        return outage

    def goes_dark(self, title: str, action: Callable[[], object], for_s: float = 1.0) -> None:
        """Do something that leaves nobody entitled to the address: then nobody may answer."""
        self._undo_pause()
        held, double_ms, self._expected = self.holder, self.ledger.double_ms, ("", 0)
        action()
        self.until(self._is_dark, f"{title}: nobody answers")
        dark_ns = time.monotonic_ns()
        self.go_on(for_s)
        assert self.ledger.list_answering_nodes(dark_ns) == (), f"{title}: somebody answers without a majority"
        dark_ms = (time.monotonic_ns() - dark_ns) / 1e6
        self.rows.append((title, held, "nobody, rightly", dark_ms, 0, self.ledger.double_ms - double_ms))

    def summary(self, title: str, outages: Sequence[Outage]) -> None:
        """One row for many."""
        times = [outage.outage_ms for outage in outages]
        title = f"{title}: {len(times)} times, median (worst {max(times):.0f} ms)"
        lost = sum(outage.lost for outage in outages)
        self.rows.append((title, "", "moves", statistics.median(times), lost, self.ledger.double_ms))

    def _pause_ms(self, since_ns: int) -> float:
        return max(self.ledger.longest_pause_ms(since_ns - RIPPLE_NS), self.cores.longest_ms(since_ns - RIPPLE_NS))

    def _undo_pause(self) -> None:
        """If a pause of this machine has moved the address, hand it back, as far as the scenario's faults allow."""
        expected, since_ns = self._expected
        # The records show a pause only once the client has reported again.
        if not expected or self.director.wait_for_holder(WINDOW_S) == expected:
            return
        if (pause_ms := self._pause_ms(since_ns)) < PAUSE_MS:
            return

        def is_back() -> bool:
            if (holder := self.holder) not in ("", expected):
                with suppress(ControlError):
                    self.request(holder, do="move", address="web", to=expected)
            return holder == expected

        self.director.wait(is_back, LONGEST_OUTAGE_MS / 1e3)
        self.rows.append(("this machine paused", expected, self.awaited_holder(), pause_ms, 0, 0.0))

    def _is_dark(self) -> bool:
        """While the client pauses, nobody answers it either."""
        now_ns = time.monotonic_ns()
        return not self.holder and self.ledger.measure_outage(now_ns - 2 * STALE_NS, now_ns).lost > RATE // 20

    def _is_over(self, since_ns: int, held: str, moves: bool | None) -> bool:
        outage = self.ledger.measure_outage(since_ns, time.monotonic_ns())
        return outage.over and (not moves or bool(_new(self.ledger.list_answering_nodes(since_ns), held)))


def both_ways(ones: Sequence[str], others: Sequence[str]) -> list[tuple[str, str]]:
    """Every way from the ones to the others, and back."""
    pairs = [(one, other) for one in ones for other in others]
    return pairs + [(other, one) for one, other in pairs]


def _new(path: Sequence[str], held: str) -> Sequence[str]:
    return path[1:] if path[:1] == (held,) else path


Body = Callable[[Stage], None]


def scenario(
    setting: Stack | None = None, *, begins: bool = True, ends_well: bool = True, covered: bool = True
) -> Callable[[Body], Callable[[Callable[[str, object], None]], None]]:
    """Decorates a scenario. `begins`: whether all Pis are under power and well when it begins; `ends_well`: whether they are
    when it ends; `covered`: whether the rules promise that no two answer."""

    def decorate(body: Body) -> Callable[[Callable[[str, object], None]], None]:
        def test(record_property: Callable[[str, object], None]) -> None:
            if reason_to_skip() or filters_refused():
                pytest.skip(reason_to_skip() or filters_refused())

            def steps(stage: Stage) -> None:
                if begins:
                    stage.director.start()
                    stage.world.prioritise_agents()
                body(stage)
                if ends_well:
                    stage.all_well()
                stage.go_on(AFTERMATH_S)
                assert stage.ledger.double_ms == 0 or not covered, f"two nodes answered for {stage.ledger.double_ms:.0f} ms"

            def inside(told: int) -> int:
                with SceneWorld(setting or Setting(3)) as world:
                    return act(Stage(world), steps, told, WHOLE_S, lambda logs: demo_report.read_log_tails(logs, LOG_LINES))

            # Root needs no user namespace. Without one, agents are granted the real-time priority that they have on a board,
            # and stacks can be played side by side.
            conclude(lambda told: run_isolated(lambda: inside(told), users=os.getuid() != 0), record_property)

        test.__name__, test.__qualname__, test.__doc__ = body.__name__, body.__qualname__, body.__doc__
        test.__module__ = body.__module__
        return pytest.mark.scenario(test)

    return decorate


def reported(run: Callable[[int], int]) -> tuple[int, str]:
    """The exit code of a play in a child process, and what it wrote to the descriptor that `run` gets."""
    with tempfile.TemporaryFile("r+", encoding="utf-8") as told:
        code = run(told.fileno())
        told.seek(0)
        return code, told.read()


def conclude(run: Callable[[int], int], record_property: Callable[[str, object], None]) -> None:
    """`run` calls `act` in a child process."""
    code, words = reported(run)
    rows, failure = json.loads(words) if words else ([], f"the test ended with code {code}, and said nothing")
    record_property(ROWS, json.dumps(rows))
    if failure:
        pytest.fail(failure, pytrace=False)


def act(stage: Stage, steps: Body, told: int, most_s: float, excerpts: Callable[[Sequence[Path]], str]) -> int:
    def too_long(_number: int, _frame: FrameType | None) -> None:
        raise TimeoutError(f"the test took more than {most_s:.0f} s")

    signal.signal(signal.SIGALRM, too_long)
    signal.setitimer(signal.ITIMER_REAL, most_s)
    failure = ""
    try:
        steps(stage)
    except BaseException:  # an assertion as well as an error belongs into the report of the process outside
        failure = f"{traceback.format_exc()}\n{excerpts(stage.world.logs)}"
    signal.setitimer(signal.ITIMER_REAL, 0)
    os.write(told, json.dumps([stage.rows, failure]).encode())
    return 0
