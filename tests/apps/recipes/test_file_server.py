"""The recipe for a shared folder, with the real Samba and NFS-Ganesha: who gets in, by which way, and as whom."""

import json
import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import tempfile
import threading
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from itertools import chain, repeat
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.cli.main import main
from picluster.core.model.serialization import to_plain
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from tests.monitoring.doctor.scene import HEALTHY
from tests.needs import need_ipv6
from tests.patience import until
from tests.support.python import NODE_PYTHON

PROGRAMS = "/usr/sbin:/usr/bin:/sbin:/bin"
SERVER, NODE, STRANGER = "192.0.2.7", "192.0.2.11", "192.0.2.66"
NODE_BY_IPV6 = "2001:db8::11"
OWNER = 1
"""A user that every system has; a Pi's first one has the number 1000."""
HOME = """\
[cluster]
name = "home"
[network]
subnet = "192.0.2.0/24"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
"""

pytestmark = pytest.mark.needs("root", "smbd", "smbclient", "ganesha.nfsd", "nfs-ls", "systemd-analyze")


class Lan:
    """A server, a node of its cluster, and a stranger, each with a network of its own."""

    def __init__(self, stack):
        need_ipv6()
        self.server, self.node, self.stranger = (stack.enter_context(NetworkNamespace.create()) for _ in range(3))
        with Links(self.server) as links:
            links.up("lo")
            links.add_bridge("eth0")
            for name, other in (("node", self.node), ("stranger", self.stranger)):
                links.add_veth(name, "eth0", peer_namespace=other)
                links.attach(name, "eth0")
            for address in (f"{SERVER}/24", "2001:db8::7/64"):
                links.add_address("eth0", address)
        for namespace, addresses in ((self.node, (NODE, NODE_BY_IPV6)), (self.stranger, (STRANGER,))):
            with Links(namespace) as links:
                links.up("eth0")
                for address in addresses:
                    links.add_address("eth0", f"{address}/{64 if ':' in address else 24}")


def typed(namespace, *words, **more):
    """A command there: its exit code, and what it said."""
    with namespace.enter():
        done = subprocess.run(words, capture_output=True, text=True, timeout=30, env={"PATH": PROGRAMS}, check=False, **more)
    return done.returncode, done.stdout + done.stderr


@contextmanager
def agent(path, endpoint):
    """Answers as an agent does, which hears the other node there; at first as one that has just begun."""
    snapshot = HEALTHY.patients[0].snapshot
    nodes = (replace(snapshot.nodes[0], endpoint=""), replace(snapshot.nodes[1], endpoint=endpoint))
    answer = json.dumps({"ok": True, "status": {"cluster": to_plain(replace(snapshot, nodes=nodes))}}).encode()

    answers = chain([b"{}", b'{"ok": true, "status": {"cluster": null}}', b""], repeat(answer))

    def serve():
        while True:
            try:
                caller, _ = listener.accept()
            except OSError:
                return
            with caller:
                assert json.loads(caller.makefile().readline()) == {"do": "status"}
                caller.sendall(next(answers) + b"\n")

    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


@pytest.fixture(scope="module")
def place():
    """The recipe, filled, and its files where they can be used beside those of this machine: in memory, where files have
    handles whatever the disk is. Others may enter, as on a Pi."""
    path = Path(tempfile.mkdtemp(dir="/dev/shm"))
    path.chmod(0o755)
    fill(path)
    yield path
    shutil.rmtree(path)


def fill(place):
    home = place / "home.toml"
    home.write_text(HOME)
    assert main(["services", "add", "file-server", "-i", str(home), "--yes", "--set", f"address={SERVER}"]) == 0
    (place / "etc").mkdir()
    for name in ("run", "data"):
        (place / name).mkdir()
    for file in (place / "file-server").iterdir():
        text = file.read_text().replace("/etc/file-server", f"{place}/etc").replace("/run/file-server", f"{place}/run")
        text = text.replace("/var/lib/file-server", f"{place}/data").replace("/run/picluster", str(place))
        text = re.sub(r"\b1000(?=;|$)", str(OWNER), text, flags=re.MULTILINE).replace("LOOK_S = 10", "LOOK_S = 0.2")
        (place / "etc" / file.name).write_text(text)
    shutil.copy(place / "home.secrets/file-server-password", place / "etc/password")


@pytest.fixture(scope="module")
def password(place):
    return (place / "etc/password").read_text().strip()


@pytest.fixture(scope="module")
def lan(place):
    """While the server runs, which knows its node by IPv6 only."""
    with ExitStack() as stack:
        lan = Lan(stack)
        stack.enter_context(agent(place / "agent.sock", f"[{NODE_BY_IPV6}]:7654"))
        with lan.server.enter():
            with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as other:
                other.sendto(b"", (NODE_BY_IPV6, 7654))
            log = stack.enter_context((place / "log").open("w+"))
            server = subprocess.Popen(
                [NODE_PYTHON, place / "etc/serve.py"],
                stdout=log,
                stderr=log,
                env={"PATH": PROGRAMS},
                start_new_session=True,
            )
        try:
            until(lambda: typed(lan.server, "ss", "-ltnH")[1].count(SERVER) == 2, (place / "log").read_text)
            yield lan
        finally:
            os.killpg(server.pid, signal.SIGKILL)
            server.wait()


def nfs(namespace, path, tool="nfs-ls", *words):
    return typed(namespace, tool, *words, f"nfs://{SERVER}{path}?version=4")


def samba(namespace, login, command):
    return typed(namespace, "smbclient", f"//{SERVER}/shared", *login, "-c", command)


def test_who_has_the_password_and_who_is_a_node_share_the_folder(lan, place, password):
    (place / "photo").write_text("from a laptop")
    code, said = samba(lan.stranger, ("-U", f"home%{password}"), f"put {place}/photo photo")
    assert code == 0, said
    until(lambda: nfs(lan.node, "/shared")[0] == 0, "the node gets in")
    assert nfs(lan.node, "/shared/photo", "nfs-cat") == (0, "from a laptop")
    (place / "result").write_text("from a job")
    code, said = nfs(lan.node, "/shared/result", "nfs-cp", str(place / "result"))
    assert code == 0, said
    assert samba(lan.stranger, ("-U", f"home%{password}"), "get result -")[1].startswith("from a job")
    # Root of the node, who wrote it, is the owner of the folder here, and no more.
    assert {file.owner() for file in (place / "data/shared").iterdir()} == {pwd.getpwuid(OWNER).pw_name}


def test_a_file_can_have_a_named_stream_as_iphones_need(lan, place, password):
    (place / "note").write_text("from a phone")
    login = ("-U", f"home%{password}")
    code, said = samba(lan.stranger, login, f"put {place}/note note; put {place}/note note:com.apple.lastuseddate")
    assert code == 0, said
    assert samba(lan.stranger, login, "get note:com.apple.lastuseddate -")[1].startswith("from a phone")


def test_nobody_else_gets_in(lan):
    assert "NFS4ERR_NOENT" in nfs(lan.stranger, "/shared")[1]
    assert "LOGON_FAILURE" in samba(lan.stranger, ("-U", "home%wrong"), "ls")[1]
    assert "ACCESS_DENIED" in samba(lan.stranger, ("-N",), "ls")[1]


@pytest.mark.usefixtures("lan")
def test_the_password_is_in_no_file_of_the_folder_and_in_no_log(place, password):
    found = [file for file in place.rglob("*") if file.is_file() and password.encode() in file.read_bytes()]
    assert {file.relative_to(place) for file in found} == {Path("home.secrets/file-server-password"), Path("etc/password")}


@pytest.mark.parametrize("endpoint", [f"{NODE}:7654", f"[{NODE_BY_IPV6}]:7654", ""])
def test_a_floating_address_of_a_node_is_no_client(place, endpoint):
    """VPN devices come from one. An earlier release has saved it among those of a node, which may be silent now."""
    vpn = "192.0.2.51"
    neighbours = [{"dst": address, "lladdr": "dc:a6:32:00:00:02"} for address in (NODE, NODE_BY_IPV6, vpn)]
    program = {}
    exec((place / "etc/serve.py").read_text().replace("\nmain()\n", "\n"), program)  # noqa: S102
    program["snapshot"] = lambda: {"nodes": [{"name": "pi2", "endpoint": endpoint}], "addresses": [{"address": vpn}]}
    program["subprocess"] = SimpleNamespace(check_output=lambda _: json.dumps(neighbours))
    assert program["known"]({"pi2": [NODE, vpn]}) == {"pi2": [NODE]}


def test_systemd_accepts_the_units(place):
    units = [str(place / "file-server" / name) for name in ("file-server.service", "shared-folder.service")]
    done = subprocess.run(["systemd-analyze", "verify", "--man=no", *units], capture_output=True, text=True, check=False)
    assert (done.returncode, [line for line in done.stderr.splitlines() if "file-server" in line]) == (0, [])
