"""The executor has real-time priority, so what it takes while many apps start is missing for those starts."""

from dataclasses import replace

from picluster.core.model.executor_messages import Guard, Hold, Task
from picluster.services.daemon.daemon import Executor
from picluster.services.rules.lifecycle import KILL_NS
from tests.services.daemon.test_daemon import Board, S

MS = S // 1_000
CONTAINERS = tuple(Task(f"app{number}", f"app{number}.service", restart="always") for number in range(60))


class BusyBoard(Board):
    """Starts never end, systemd always has news, and each note takes a quarter of a millisecond to read."""

    def __init__(self, directory):
        super().__init__(directory)
        self.notes = []
        self.strays = set()
        self.killed_ns = {}
        self.world.processes.pids = lambda name: frozenset(
            {7} if f"{name}.service" in {*self.systemd.states, *self.strays} else ()
        )
        self.world.processes.kill = lambda name: self.killed_ns.setdefault(name, self.now_ns)
        self.starts_end_in("activating")
        self.executor = Executor(replace(self.world, own_note=self._read_note))
        self.waiting.append(Guard(CONTAINERS))

    def _read_note(self, name):
        self.notes.append(name)
        self.now_ns += MS // 4
        return ""

    def run(self, seconds):
        end_ns = self.now_ns + seconds * S
        while self.now_ns < end_ns:
            self.executor.turn()
            self.now_ns += 10 * MS


def test_sixty_starts_get_most_of_the_core_and_still_end_with_their_lease(tmp_path):
    board = BusyBoard(tmp_path)
    life_end_ns = board.now_ns + 5 * S
    board.waiting.append(Hold("home", life_end_ns + KILL_NS, CONTAINERS))
    board.run(4)
    assert len(board.systemd.states) == 60
    assert len(board.notes) * MS // 4 < 0.2 * 4 * S
    board.run(1.1)
    assert len(board.killed_ns) == 60
    assert all(0 <= killed_ns - life_end_ns <= 50 * MS for killed_ns in board.killed_ns.values())


def test_containers_that_run_elsewhere_are_read_rarely_but_a_stray_process_is_found(tmp_path):
    board = BusyBoard(tmp_path)
    board.waiting.append(Hold("home", board.now_ns + 9 * S, CONTAINERS[:1]))
    board.run(2)
    assert 0 < sum("app59" in name for name in board.notes) <= 5
    board.strays.add("app59.service")
    board.run(1.3)
    assert list(board.killed_ns) == ["app59"]
