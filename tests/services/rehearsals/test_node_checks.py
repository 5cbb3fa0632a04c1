"""What a copy does not get is checked on the node: real sockets on the loopback, and real files."""

import os
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from picluster.core.model.containers import Container, Mount, Network, Port, PortRange
from picluster.core.model.services import RunMode, Service
from picluster.services.rehearsals.system.node_checks import check_paths, check_ports, list_published_ports
from picluster.services.rehearsals.system.node_ports import KINDS, _parse_socket_address, bind_port, list_listeners
from picluster.services.rehearsals.system.stand_ins import StandIns


def service_with(ports=(), **settings):
    return Service(
        "home", "container-home.service", RunMode.ONCE, "web", ports=ports, container=Container("image", **settings)
    )


@pytest.fixture
def folder():
    """Its path is short enough for a socket."""
    with tempfile.TemporaryDirectory(dir="/tmp") as path:
        yield Path(path)


@pytest.mark.parametrize("protocol", KINDS)
@pytest.mark.parametrize(("address", "is_taken"), [("127.0.0.1", True), ("", True), ("127.0.0.77", False)])
def test_a_port_that_another_program_has(protocol, address, is_taken):
    with socket.socket(type=KINDS[protocol]) as server:
        server.bind(("127.0.0.1", 0))
        if protocol == "tcp":
            server.listen()
        number = server.getsockname()[1]
        assert Port(number, number, protocol, "127.0.0.1") in list_listeners()
        assert bool(list(check_ports(service_with((Port(number, 80, protocol, address),))))) is is_taken


def test_each_port_of_a_range_counts():
    service = service_with(network=Network(unmanaged_ports=(PortRange(90, 80, 2, "udp"), PortRange(0, 70))))
    assert list(map(str, list_published_ports(service))) == ["90/udp", "91/udp"]


def test_a_path_that_is_missing(folder):
    service = service_with(mounts=(Mount(str(folder), "/a"), Mount(f"{folder}/gone", "/b")))
    assert [lack.cause for lack in check_paths(service)] == [f"{folder}/gone is missing there"]


@pytest.mark.parametrize(
    ("name", "is_given", "is_gap"),
    [("file", True, False), ("live", False, False), ("link", False, False), ("stale", False, True), ("pipe", False, True)],
)
def test_of_single_files_a_copy_gets_only_plain_ones_and_cannot_write_them(folder, name, is_given, is_gap):
    (folder / "file").touch()
    (folder / "link").symlink_to("live")
    os.mkfifo(folder / "pipe")
    with socket.socket(socket.AF_UNIX) as stale:
        stale.bind(f"{folder}/stale")
    with socket.socket(socket.AF_UNIX) as live:
        live.bind(f"{folder}/live")
        stand_ins = StandIns(folder)
        stand_ins.add(f"{folder}/{name}", is_written=True)
    assert [mount.read_only for mount in stand_ins.mounts.values()] == [True] * is_given
    assert bool(stand_ins.gaps) is is_gap


COVER = """
import os, pathlib, socket, sys
from picluster.services.rehearsals.system.stand_ins import StandIns
server = socket.socket(socket.AF_UNIX)
server.bind("node/socket")
server.listen()
assert os.system(sys.argv[2]) == 0
stand_ins = StandIns(pathlib.Path("scratch").absolute())
stand_ins.add("node", is_written=sys.argv[1] == "written")
[mount] = stand_ins.mounts.values()
pathlib.Path(mount.source, "new").touch()
is_reached = socket.socket(socket.AF_UNIX).connect_ex(f"{mount.source}/socket") == 0
print(is_reached, os.path.exists("node/new"), mount.read_only, len(stand_ins.gaps))
"""


@pytest.mark.slow
@pytest.mark.needs("root", "unshare")
@pytest.mark.parametrize(
    ("use", "more", "expected"),
    [
        ("written", ":", "False 0"),
        ("read", ":", "True 0"),
        ("read", "mkdir node/disk; mount -t tmpfs tmpfs node/disk", "True 1"),
        ("written", "mount -o remount,ro node", "True 0"),
        ("written", "mount -o remount,bind,ro node", "False 0"),
    ],
)
def test_nothing_reaches_the_node_through_a_folder(folder, use, more, expected):
    line = 'for path in node scratch; do mkdir $path; mount -t tmpfs tmpfs $path; done; exec "$@"'
    command = ["unshare", "--mount", "sh", "-ec", line, "-", sys.executable, "-c", COVER, use, more]
    assert subprocess.check_output(command, cwd=folder, text=True) == f"False False {expected}\n"


@pytest.mark.parametrize("address", ["fe80::1", "ff02::fb", "::", "::ffff:127.0.0.1"])
def test_each_kind_of_address_that_a_copy_listens_at_can_be_tried_on_the_node(address):
    """Home Assistant's mDNS binds the link-local address of each interface."""
    words = memoryview(socket.inet_pton(socket.AF_INET6, address)).cast("I")
    port = _parse_socket_address("".join(f"{word:08X}" for word in words) + ":0000", "udp", socket.AF_INET6)
    with bind_port(port, is_shared=True) as holder:
        assert holder.getsockname()[1] > 0
