"""Through jump hosts, each a real sshd, and through programs of the user's; and what is said where that leads nowhere."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from signal import SIGKILL

import pytest

from picluster.errors import AccessError, TrustError
from picluster.provision.ssh.user_config import UserSshConfig
from picluster.provision.steps import Blob
from tests.patience import PATIENCE_S, until
from tests.provision.ssh.scene import ALONE, HASTE, IMPATIENCE, Controller, admitted, within
from tests.provision.ssh.sshd import PI, Sshd, free_port, reason_to_skip, running
from tests.support.python import PYTHON_WORD

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip())]

RELAY = """\
import os, select, socket, sys
there = socket.create_connection(("127.0.0.1", int(sys.argv[2])))
print("relay to", sys.argv[1], file=sys.stderr, flush=True)
while True:
    for ready in select.select([0, there], [], [])[0]:
        data = os.read(0, 65536) if ready == 0 else there.recv(65536)
        if not data:
            sys.exit()
        there.sendall(data) if ready == 0 else os.write(1, data)
"""


@pytest.fixture
def jump_host() -> Iterator[Sshd]:
    with running() as server:
        yield server


def through(tmp_path: Path, sshd: Sshd, jump_host: Sshd, known: str, jumps: str = "door") -> Controller:
    """A controller whose ~/.ssh/config leads through a jump host, with a key of the user's own for that."""
    user = Controller(tmp_path)
    (tmp_path / "config").write_text(
        f"Host door\n  HostName 127.0.0.1\n  Port {jump_host.port}\n  User {PI}\n  IdentityFile {tmp_path}/controller\n"
        f"Host pi*\n  ProxyJump {jumps}\n{ALONE}"
    )
    (tmp_path / "known_hosts").write_text(known)
    (jump_host.place / "authorized_keys").write_text(user.public)
    own = tmp_path / "own"
    own.mkdir()
    return admitted(Controller(own, configuration=UserSshConfig.load(tmp_path / "config", tmp_path / "none")), sshd)


def known_as_proxy(jump_host: Sshd) -> str:
    """A line of ~/.ssh/known_hosts."""
    return f"[127.0.0.1]:{jump_host.port} {jump_host.host_keys['ssh-ed25519'].text}\n"


def test_a_jump_host_of_the_users(tmp_path: Path, sshd: Sshd, jump_host: Sshd) -> None:
    controller = through(tmp_path, sshd, jump_host, known_as_proxy(jump_host))
    shell = controller.connect(sshd.port, patience=HASTE)
    said: list[str] = []
    blob = Blob(bytes(range(256)) * 4096)
    assert within(PATIENCE_S, lambda: shell.run("echo inside", said.append)) == 0
    assert within(PATIENCE_S, lambda: list(shell.talk({"do": "apply", "blobs": {blob.digest: blob.size}}, [blob])))[0][
        "same"
    ]
    assert said == ["inside"]
    assert shell.host_key == sshd.host_keys["ssh-ed25519"]
    jump_host.send(SIGKILL)
    with pytest.raises(AccessError, match="was lost"):
        within(PATIENCE_S, lambda: shell.run("true", said.append))
    shell.close()


def test_a_jump_host_that_finds_nobody(tmp_path: Path, sshd: Sshd, jump_host: Sshd) -> None:
    controller, port = through(tmp_path, sshd, jump_host, known_as_proxy(jump_host)), free_port()
    told = rf"the jump host door found no SSH server at 127\.0\.0\.1 port {port}; check that it is powered on"
    assert re.search(told, controller.why_not(port))


@pytest.mark.timed
def test_a_jump_host_that_gets_no_answer(tmp_path: Path, sshd: Sshd, jump_host: Sshd) -> None:
    controller = through(tmp_path, sshd, jump_host, known_as_proxy(jump_host))
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, ExitStack() as waiting:
        for _ in range(4):  # more than wait in line: the kernel drops who comes then, as if nobody were there
            caller = waiting.enter_context(socket.socket())
            caller.setblocking(False)
            caller.connect_ex(full.getsockname())
        said = controller.why_not(full.getsockname()[1], replace(HASTE, silence_s=3.0))
    assert re.search(r"the jump host door got no response from 127\.0\.0\.1 port \d+ within 3 s", said)


def test_a_jump_host_that_may_not_lead_on(tmp_path: Path, sshd: Sshd) -> None:
    with running(more="AllowTcpForwarding no\n") as jump_host:
        controller = through(tmp_path, sshd, jump_host, known_as_proxy(jump_host))
        said = controller.why_not(sshd.port)
    assert re.search("the jump host door does not forward to .*: see AllowTcpForwarding", said)


def test_a_jump_host_that_is_not_there(tmp_path: Path, sshd: Sshd) -> None:
    with running() as jump_host:
        controller = through(tmp_path, sshd, jump_host, known_as_proxy(jump_host))
    until(lambda: not jump_host.answers(), lambda: "its port is open")  # A child that was just forked has its socket too.
    said = controller.why_not(sshd.port)
    assert re.search("cannot log in to the jump host: .* refused the connection: the machine is up", said)


def test_two_jump_hosts_are_passed_in_their_order(tmp_path: Path, sshd: Sshd, jump_host: Sshd) -> None:
    """The node's server is the second of them too: only there does a connection from the first come from."""
    keys = ((server.port, server.host_keys["ssh-ed25519"].text) for server in (sshd, jump_host))
    known = "".join(f"[127.0.0.1]:{port} {key}\n" for port, key in keys)
    controller = through(tmp_path, sshd, jump_host, known, f"door,{PI}@127.0.0.1:{sshd.port}")
    with (tmp_path / "config").open("a") as config:
        config.write(f"Host 127.0.0.1\n  IdentityFile {tmp_path}/controller\n")
    with (sshd.place / "authorized_keys").open("a") as file:
        file.write((jump_host.place / "authorized_keys").read_text())
    controller.configuration = UserSshConfig.load(tmp_path / "config", tmp_path / "none")
    before = len(logins(sshd))
    shell = within(PATIENCE_S, lambda: controller.connect(sshd.port, patience=HASTE))
    shell.close()
    assert len(logins(jump_host)) == 1
    assert len(logins(sshd)) == before + 2


def logins(server: Sshd) -> list[str]:
    return [line for line in server.log().splitlines() if "Accepted publickey" in line]


def test_jump_hosts_that_lead_in_a_circle(tmp_path: Path, sshd: Sshd) -> None:
    text = "Host pi1\n  ProxyJump one\nHost one\n  ProxyJump two\nHost two\n  ProxyJump one\n"
    controller = Controller(tmp_path, configuration=UserSshConfig(text + ALONE))
    with pytest.raises(AccessError, match=r"~/.ssh/config: the jump hosts .* form a loop"):
        within(PATIENCE_S, lambda: controller.connect(sshd.port))


@pytest.mark.parametrize(
    ("known", "told"),
    [
        (False, r"the jump host \[127.0.0.1\]:\d+ is not in .*known_hosts"),
        (True, "the jump host door presents a different host key"),
    ],
)
def test_a_jump_host_that_the_user_does_not_know(
    tmp_path: Path, sshd: Sshd, jump_host: Sshd, known: bool, told: str
) -> None:
    line = f"[127.0.0.1]:{jump_host.port} {sshd.host_keys['ssh-ed25519'].text}\n" if known else ""
    controller = through(tmp_path, sshd, jump_host, line)
    with pytest.raises(TrustError, match=told):
        within(PATIENCE_S, lambda: controller.connect(sshd.port))
    assert "Accepted" not in jump_host.log()


def test_a_jump_host_that_is_known_by_another_name_in_another_file(tmp_path: Path, sshd: Sshd, jump_host: Sshd) -> None:
    """Beside lines with markers."""
    key, other = jump_host.host_keys["ssh-ed25519"].text, sshd.host_keys["ssh-ed25519"].text
    lines = f"@cert-authority *.lan {other}\n@revoked * {other}\n*.lan,!attic.lan {key}\n"
    (tmp_path / "of the lab").write_text(lines)
    (tmp_path / "config").write_text("")
    controller = through(tmp_path, sshd, jump_host, "")
    config = (tmp_path / "config").read_text()
    more = f'Host door\n  HostKeyAlias door.lan\n  UserKnownHostsFile "{tmp_path}/of the lab"\n'
    controller.configuration = UserSshConfig(more + config)
    within(PATIENCE_S, lambda: controller.connect(sshd.port)).close()
    controller.configuration = UserSshConfig(more.replace("door.lan", "attic.lan") + config)
    with pytest.raises(TrustError, match=r"the jump host attic\.lan is not in .*of the lab"):
        within(PATIENCE_S, lambda: controller.connect(sshd.port))
    (tmp_path / "of the lab").write_text(f"{lines}@revoked door.lan {key}\n")
    controller.configuration = UserSshConfig(more + config)
    with pytest.raises(TrustError, match="the jump host door presents a host key that is marked as revoked"):
        within(PATIENCE_S, lambda: controller.connect(sshd.port))


def test_a_proxy_command_of_the_users(tmp_path: Path, sshd: Sshd) -> None:
    (tmp_path / "relay.py").write_text(RELAY)
    text = f"Host pi1\n  ProxyCommand {PYTHON_WORD} {tmp_path}/relay.py %h %p\n{ALONE}"
    controller = admitted(Controller(tmp_path, configuration=UserSshConfig(text)), sshd)
    shell = controller.connect(sshd.port, hosts=["192.0.2.7"], patience=HASTE)
    said: list[str] = []
    assert within(PATIENCE_S, lambda: shell.run("echo inside", said.append)) == 0
    assert said == ["inside"]
    shell.close()


@pytest.mark.parametrize("earlier_output", ["", "seq 2000 >&2; "], ids=["short", "long"])
def test_a_proxy_command_that_fails_says_why(tmp_path: Path, earlier_output: str) -> None:
    text = f"Host *\n  ProxyCommand sh -c '{earlier_output}echo the tunnel is shut >&2; exit 1'\n{ALONE}"
    said = Controller(tmp_path, configuration=UserSshConfig(text)).why_not(22)
    assert re.search("through the ProxyCommand in .* before it ended; the ProxyCommand reported: the tunnel is shut", said)


def test_a_proxy_command_that_leads_to_nobody(tmp_path: Path) -> None:
    text = f"Host *\n  ProxyCommand cat >/dev/null\n{ALONE}"
    said = Controller(tmp_path, configuration=UserSshConfig(text)).why_not(22, IMPATIENCE)
    assert said == "no SSH server responded through the ProxyCommand in ~/.ssh/config within 1 s"
