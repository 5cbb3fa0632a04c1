"""What the companion of a node tells HAProxy, by the sockets on which it is asked."""

import socket
import struct
import threading
from dataclasses import replace

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.configuration import Mode, NodeSettings
from picluster.core.model.inventory import Role
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView, ServiceNodeView, ServiceView
from picluster.errors import ControlError
from picluster.inventory import load
from picluster.sites.haproxy import NAMES_PORT
from picluster.sites.system import haproxy_responder
from picluster.sites.worker import PART
from tests.patience import PATIENCE_S
from tests.sites.reverse_proxy import INVENTORY, alone

NODES = "[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n"
PI1 = NodeView("pi1", Role.MEMBER, True, NodeState.READY)
PI2 = NodeView("pi2", Role.MEMBER, True, NodeState.READY, "192.168.1.12:7654")


def picture(state=NodeState.READY, service=ServiceState.RUNNING):
    view = ServiceView("photos", "photos.service", RunMode.EVERYWHERE, None, (ServiceNodeView("pi1", service),))
    return ClusterSnapshot("home", "12:00", (replace(PI1, state=state), PI2), (), QuorumView((), (), 1), services=(view,))


class Companion:
    def __init__(self, directory):
        self.seen = picture()
        inventory = load(INVENTORY + NODES, "home.toml")
        place = NodeSettings(inventory.nodes[0], inventory, directory / "home.toml", directory, Mode.KERNEL)
        self.watch = AgentClient(self._ask, lambda _request: iter(()))
        part = next(part for part in PART.threads(place, self.watch) if part.name == "sites")
        self.thread = threading.Thread(target=part.work)
        self.thread.start()

    def _ask(self, _request):
        if self.seen is None:
            raise ControlError("no agent answers")
        return {"status": {"cluster": to_plain(self.seen)}}

    def tells(self, seen, service="photos"):
        """What it says of the service, with a new view of the cluster."""
        self.seen, self.watch._cached_snapshot = seen, None
        for _ in range(100):
            try:
                with socket.create_connection(("127.0.0.1", 7656), timeout=PATIENCE_S) as link:
                    link.sendall(f"{service}\n".encode())
                    return link.makefile().readline().strip()
            except ConnectionRefusedError:
                self.watch.rest(0.05)
        raise AssertionError("it does not listen")


@pytest.fixture(autouse=True)
def _alone():
    with alone():
        yield


@pytest.fixture
def companion(tmp_path, monkeypatch):
    monkeypatch.setattr(haproxy_responder, "DRAINING_DIR", str(tmp_path))
    found = Companion(tmp_path)
    yield found
    found.watch.end()
    found.thread.join()


def test_it_tells_whether_a_service_wants_requests(companion, tmp_path):
    assert companion.tells(picture()) == "ready up"
    assert companion.tells(picture(NodeState.STANDBY)) == "drain"
    assert companion.tells(picture(service=ServiceState.UNHEALTHY)) == "maint"
    assert companion.tells(None) == "ready up", "the agent restarts, and the service goes on"
    (tmp_path / "photos").touch()
    assert companion.tells(picture()) == "maint", "it is about to stop"
    assert companion.tells(picture(), "../photos") == "ready up"


def asked(name, kind=1):
    """The answer's code, and its address."""
    labels = b"".join(bytes([len(label)]) + label.encode() for label in name.split("."))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as link:
        link.settimeout(PATIENCE_S)
        link.connect(("127.0.0.1", NAMES_PORT))
        link.send(b"x" * 5)  # no question: it has no answer
        link.send(struct.pack("!6H", 7, 0x100, 1, 0, 0, 0) + labels + b"\0" + struct.pack("!2H", kind, 1))
        found = link.recv(512)
    number, flags, _, answers, *_ = struct.unpack_from("!6H", found)
    assert number == 7
    return flags & 15, ".".join(map(str, found[-4:])) if answers else ""


def test_it_knows_where_the_other_nodes_are(companion):
    companion.tells(picture())
    assert asked("pi2.picluster") == (0, "192.168.1.12")
    assert asked("PI1.picluster") == (0, "127.0.0.1")
    assert asked("pi2.picluster", kind=28) == (0, ""), "it has no IPv6 address"
    assert asked("pi9.picluster") == (3, "")
