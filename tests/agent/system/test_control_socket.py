"""The control socket: who may call, who is hung up on, and what a caller is told where nobody answers well."""

from __future__ import annotations

import os
import resource
import select
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from picluster.agent.system.control import SOCKET_NAME, ControlSocket, ask
from picluster.core.system.request_socket import LARGEST_BACKLOG, LONGEST_REQUEST, MOST_CALLERS
from picluster.errors import ControlError
from tests.agent.support.file_modes import file_modes_bind
from tests.agent.support.served import ServedAgent, happening, read_line
from tests.patience import PATIENCE_S

# ── callers that misbehave ──────────────────────────────────────────────────────────────────────────────────────────


def test_a_line_without_end_costs_the_connection(served: ServedAgent) -> None:
    caller = served.call()
    caller.sendall(b"x" * LONGEST_REQUEST)
    assert served.hung_up(caller)


def test_no_more_callers_than_can_be_served(served: ServedAgent) -> None:
    callers = [served.call() for _ in range(MOST_CALLERS)]
    assert served.hung_up(served.call())
    assert all(served.asked({"do": "active"}, caller) == {"ok": True} for caller in callers)
    callers[0].close()
    served.turn()
    assert served.asked({"do": "active"}) == {"ok": True}, "a place is free again"


@contextmanager
def no_descriptors_left() -> Iterator[None]:
    most = resource.getrlimit(resource.RLIMIT_NOFILE)
    with ExitStack() as taken:
        highest = taken.enter_context(Path(os.devnull).open("rb")).fileno()
        resource.setrlimit(resource.RLIMIT_NOFILE, (highest + 1, most[1]))
        taken.callback(resource.setrlimit, resource.RLIMIT_NOFILE, most)
        with suppress(OSError):
            while True:
                taken.enter_context(Path(os.devnull).open("rb"))
        yield


def test_a_caller_for_whom_there_is_no_descriptor_is_hung_up_on_and_wakes_nobody_again(served: ServedAgent) -> None:
    waiting = [socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) for _ in range(2)]
    served.calls += waiting
    for caller in waiting:
        caller.connect(str(served.run_dir / SOCKET_NAME))
    with no_descriptors_left():
        for _ in waiting:
            served.turn()
        assert select.select(served.socket.filenos(), [], [], 0)[0] == []
    assert all(served.hung_up(caller) for caller in waiting)
    assert served.asked({"do": "active"}) == {"ok": True}


def test_who_does_not_read_is_dropped_and_slows_nobody_down(served: ServedAgent) -> None:
    lazy, listener = served.call(), served.call()
    for caller in (lazy, listener):
        served.asked({"do": "events"}, caller)
    told = 0
    while len(served.socket.filenos()) == 3:
        assert told < 20 * LARGEST_BACKLOG, "it was never dropped"
        served.bench.agent.emit(happening("x" * 10_000))
        told += 10_000
        served.turn()
        read_line_of_any_length(listener)
    assert served.asked({"do": "active"}, listener) == {"ok": True}


def read_line_of_any_length(connection: socket.socket) -> None:
    while not connection.recv(1 << 16).endswith(b"\n"):
        pass


def test_what_did_not_fit_at_once_comes_when_there_is_room(served: ServedAgent) -> None:
    caller = served.call()
    served.asked({"do": "events"}, caller)
    for _ in range(40):
        served.bench.agent.emit(happening("x" * 10_000))
    served.turn()
    assert served.socket.filenos_to_write(), "the loop has to wait for it to become writable"
    received = 0
    while served.socket.filenos_to_write():
        received += caller.recv(1 << 20).count(b"\n")
        served.turn()
    caller.setblocking(False)
    while received < 40:
        received += caller.recv(1 << 20).count(b"\n")
    assert received == 40


def test_who_hangs_up_in_the_midst_of_everything_does_no_harm(served: ServedAgent) -> None:
    """A command tells an event; telling it finds a listener gone, while its connection is about to be read."""
    commander, listener = served.call(), served.call()
    served.asked({"do": "events"}, listener)
    listener.sendall(b'{"do": "status"}\n')
    commander.sendall(b'{"do": "standby"}\n')
    listener.close()
    served.turn()
    served.bench.agent.emit(happening())
    served.turn()
    assert read_line(commander) == {"ok": True}
    assert len(served.socket.filenos()) == 2


# ── the socket and the lock ─────────────────────────────────────────────────────────────────────────────────────────


def test_nobody_else_may_open_it(served: ServedAgent) -> None:
    assert stat.S_IMODE((served.run_dir / SOCKET_NAME).stat().st_mode) & 0o117 == 0


def test_a_second_agent_is_refused_and_the_first_goes_on(served: ServedAgent) -> None:
    with pytest.raises(ControlError, match="another agent is using"):
        ControlSocket(served.run_dir)
    assert served.asked({"do": "active"}) == {"ok": True}


def test_nothing_is_left_of_it_and_another_may_follow(run_dir: Path) -> None:
    for _ in range(2):
        control = ControlSocket(run_dir)
        control.close()
        control.close()
    assert list(run_dir.iterdir()) == []


def test_a_socket_that_a_killed_run_left_is_taken_over(run_dir: Path) -> None:
    program = (
        "import os, signal, sys; from pathlib import Path; from picluster.agent.system.control import ControlSocket; "
        "ControlSocket(Path(sys.argv[1])); os.kill(os.getpid(), signal.SIGKILL)"
    )
    subprocess.run([sys.executable, "-c", program, str(run_dir)], check=False, timeout=60)
    assert (run_dir / SOCKET_NAME).is_socket()
    ControlSocket(run_dir).close()


def test_a_file_in_the_way_is_not_removed(run_dir: Path) -> None:
    run_dir.mkdir()
    (run_dir / SOCKET_NAME).write_text("dear")
    with pytest.raises(ControlError, match="is not a socket"):
        ControlSocket(run_dir)
    assert (run_dir / SOCKET_NAME).read_text() == "dear"
    (run_dir / SOCKET_NAME).unlink()
    ControlSocket(run_dir).close()  # the lock was not kept


def test_a_run_directory_that_cannot_be_had_is_explained(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    with pytest.raises(ControlError, match="cannot be used as the run directory"):
        ControlSocket(tmp_path / "file")
    with pytest.raises(ControlError, match="cannot listen on"):
        ControlSocket(tmp_path / ("long" * 50))


# ── asking ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def answering(path: Path, answer: bytes) -> threading.Thread:
    """Something that listens there and says this to the first who asks."""
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    listener.bind(str(path))
    listener.listen()

    def serve() -> None:
        with listener, listener.accept()[0] as connection:
            connection.recv(4_096)
            connection.sendall(answer)

    thread = threading.Thread(target=serve)
    thread.start()
    return thread


@pytest.mark.parametrize(
    ("answer", "says"),
    [
        (b"", "the agent closed the connection"),
        (b"220 mail.example ESMTP\n", "is not the agent"),
        (b"[]\n", "is not the agent"),
        (b"\xff\n", "is not the agent"),
        (b'{"ok": false, "error": "cannot do that"}\n', "cannot do that"),
        (b"{}\n", "is not the agent"),
    ],
)
def test_what_is_no_good_answer_is_a_control_error(run_dir: Path, answer: bytes, says: str) -> None:
    run_dir.mkdir()
    thread = answering(run_dir / SOCKET_NAME, answer)
    with pytest.raises(ControlError, match=says):
        ask(run_dir, {"do": "status"})
    thread.join(PATIENCE_S)


def test_nobody_there_says_how_to_find_out(run_dir: Path) -> None:
    with pytest.raises(ControlError, match="check that it is running"):
        ask(run_dir, {"do": "status"})


def test_a_socket_of_somebody_else_is_explained(served: ServedAgent) -> None:
    (served.run_dir / SOCKET_NAME).chmod(0)
    with file_modes_bind(), pytest.raises(ControlError, match=r"no permission to open .*\. Run: sudo '?/"):
        ask(served.run_dir, {"do": "status"})
