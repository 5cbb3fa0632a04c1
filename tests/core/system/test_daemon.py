"""The frame of the daemons, with real signals, sockets, threads and files."""

import os
import signal
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from picluster.agent.system.agent_followers import watch_file_changes
from picluster.core.model.volume_notes import SOCKET
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon, Job
from picluster.core.system.request_socket import RequestSocket
from picluster.errors import VolumeError
from picluster.volumes import requests
from picluster.volumes.system.replicator_socket import ask_replicator
from tests.patience import PATIENCE_S


@pytest.fixture
def daemon():
    with closing(Daemon()) as made:
        made.call_later(PATIENCE_S, lambda: pytest.fail("it did not stop"))
        yield made


def beside(daemon, work):
    """The result of the work, which runs in a thread while the daemon does."""
    with ThreadPoolExecutor() as others:
        result = others.submit(work)
        result.add_done_callback(lambda _: daemon.stop())
        daemon.run()
        return result.result()


@pytest.mark.parametrize(("number", "order"), [(signal.SIGTERM, Order.STOP), (signal.SIGHUP, Order.RELOAD)])
def test_a_signal_is_an_order(daemon, number, order):
    daemon.call_soon(lambda: os.kill(os.getpid(), number))
    assert daemon.run() is order


def test_it_wakes_only_for_what_happens(daemon):
    turns, (near, far) = [], socket.socketpair()
    with near, far:
        daemon.watch(near, lambda: (near.recv(1), daemon.stop()))
        daemon.call_later(0.3, lambda: far.send(b"."))
        daemon.run(lambda: turns.append(1))
    assert len(turns) <= 3


def test_a_job_that_hangs_is_not_started_again_and_delays_no_timer(daemon):
    starts, ticks, released = [], [], threading.Event()
    daemon.call_every(0.01, daemon.create_job(lambda: (starts.append(1), released.wait(PATIENCE_S))))
    daemon.call_every(0.01, lambda: daemon.stop() if len(ticks) == 10 else ticks.append(1))
    daemon.run()
    released.set()
    assert starts == [1]


def test_an_error_of_a_job_ends_the_daemon(daemon):
    daemon.create_job(lambda: 1 / 0)()
    with pytest.raises(ZeroDivisionError):
        daemon.run()


def test_requests_are_answered_side_by_side_and_each_failure_reaches_its_caller(daemon, tmp_path):
    all_there = threading.Barrier(45)

    def handle(request):
        match request:
            case requests.OpenVolume(volume):
                all_there.wait(PATIENCE_S)
                return {"data": volume}
            case requests.GrowVolume():
                raise VolumeError("the card is full")
        raise KeyError("a bug")

    def call():
        with ThreadPoolExecutor(all_there.parties) as services:
            opened = services.map(lambda name: ask_replicator(requests.OpenVolume(name), tmp_path), map(str, range(45)))
            assert list(opened) == [{"data": str(number)} for number in range(45)]
        with pytest.raises(VolumeError, match="the card is full"):
            ask_replicator(requests.GrowVolume("home"), tmp_path)
        with pytest.raises(VolumeError, match="an internal error"):
            ask_replicator(requests.GetVolumes(), tmp_path)

    with closing(RequestSocket(tmp_path / SOCKET, "replicator", most_callers=64)) as callers:
        assert (tmp_path / SOCKET).stat().st_mode & 0o777 == 0o600
        daemon.serve(callers, requests.KINDS, handle)
        beside(daemon, call)


def test_a_replicator_of_the_last_release_is_understood(tmp_path):
    """Its answers have no `ok`."""

    def answer():
        for line in (b"{}\n", b'{"error": "no copy"}\n'):
            with listener.accept()[0] as connection:
                connection.recv(4_096)
                connection.sendall(line)

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / SOCKET))
        listener.listen()
        Job(answer)()
        assert ask_replicator(requests.CloseVolume("home"), tmp_path) == {}
        with pytest.raises(VolumeError, match=r"^no copy$"):
            ask_replicator(requests.CloseVolume("home"), tmp_path)


def test_a_file_that_is_replaced_is_noticed(daemon, tmp_path):
    file, seen = tmp_path / "cluster.toml", []
    file.write_text("old")

    def look():
        seen.append(file.read_text())
        if seen[-1] == "new":
            daemon.stop()
        else:
            (tmp_path / "beside").write_text("new")
            (tmp_path / "beside").replace(file)

    with watch_file_changes(daemon, [file], look):
        daemon.run()
    assert seen == ["old", "new"]
