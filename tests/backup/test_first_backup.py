"""Nodes whose first backups begin at one moment, with the real restic."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest

from picluster.backup.repository import Repository
from picluster.backup.system.restic import Restic
from picluster.backup.system.tcp_probes import hold_port_lock
from picluster.errors import BackupError


def free_ports(count):
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


@pytest.mark.slow
@pytest.mark.needs("restic")
def test_they_create_one_repository_with_one_key(tmp_path):
    (tmp_path / "password").write_text("word\n")
    repository, ports = Repository("nas", {"RESTIC_REPOSITORY": str(tmp_path / "repository")}), free_ports(2)

    def first_backup(port):
        turn = partial(hold_port_lock, port, [("127.0.0.1", other) for other in ports if other != port])
        Restic(lambda: repository, str(tmp_path / "password"), str(tmp_path / "cache"), turn=turn).create_repository()

    with ThreadPoolExecutor() as pool:
        list(pool.map(first_backup, ports))
    assert len(list((tmp_path / "repository/keys").iterdir())) == 1


@pytest.mark.parametrize("whose", [0, 1], ids=["its own", "another node's"])
def test_a_port_that_stays_in_use_is_named(whose):
    own, other = ports = free_ports(2)
    with (
        hold_port_lock(ports[whose], []),
        pytest.raises(BackupError, match=f"port {ports[whose]} of"),
        hold_port_lock(own, [("127.0.0.1", other)], 0),
    ):
        pass
