"""However a login does not come to be, whoever waits for it is told what was seen and what to do, and soon.

Most of those who answer here are no SSH servers, or stop in the middle; what they say is RFC 4253.
"""

from __future__ import annotations

import re
import socket
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.errors import AccessError
from tests.patience import PATIENCE_S, until
from tests.provision.ssh.impostor import GREETING, KEYS, Manner, goodbye, impostor, saying, trickling
from tests.provision.ssh.scene import HASTE, IMPATIENCE, Controller, within
from tests.provision.ssh.server import Server
from tests.provision.ssh.sshd import PI, free_port, reason_to_skip, running

pytestmark = pytest.mark.slow

NEEDS_SSHD = pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip())

SERVER_HANGS = r"its SSH server or the whole machine has hung\. .* power-cycle it"
HUNG_UP = "closed the connection during the key exchange"
TIMED = pytest.mark.timed
"""For a server that has to speak within the short timeout, which then ends the wait."""
NO_RULES = "violated the SSH protocol .* check for a network device that alters the traffic"

HTTP = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n"
FULL = b"Exceeded MaxStartups\r\n"
TINY_PACKET = bytes([0, 0, 0, 3, 0, 0, 0, 0])
"""Shorter than any may be."""


@pytest.fixture
def controller(tmp_path: Path) -> Controller:
    return Controller(tmp_path)


@pytest.mark.parametrize(
    ("manner", "told"),
    [
        pytest.param(saying(b""), f"accepted the connection but sent nothing for 1 s: {SERVER_HANGS}", id="silent"),
        pytest.param(saying(b"", hangs_up=True), "connection, then closed it; if it is booting, try again", id="hangs up"),
        pytest.param(saying(HTTP, hangs_up=True), '"HTTP/1.1 400 Bad Request", so it is not an SSH server', id="HTTP"),
        pytest.param(saying(b"220 mail\r\n"), '"220 mail", .*; check the port', id="mail, and waits", marks=TIMED),
        pytest.param(saying(b"\xff\x1b[2J\n"), '"\ufffd \\[2J", so it', id="no text, and no control characters"),
        pytest.param(trickling, '"x{20,}", so it is not an SSH server', id="never ends a line", marks=TIMED),
        pytest.param(saying(b"x\n" * 9_000), '"x", so it is not an SSH server', id="never ends its greeting"),
        pytest.param(saying(FULL, hangs_up=True), r"too many connections.*\(Exceeded MaxStartups\); try again", id="full"),
        pytest.param(saying(GREETING[:12]), f"sent nothing for 1 s: {SERVER_HANGS}", id="half a name"),
        pytest.param(saying(b"SSH-1.5-old\r\n"), r"no secure SSH algorithms .*\(1\.5 instead of 2\.0\)", id="SSH 1"),
        pytest.param(saying(b"SSH-2.0\r\n"), NO_RULES, id="no name"),
        pytest.param(
            saying(GREETING), f"did not complete the key exchange within 1 s: {SERVER_HANGS}", id="a name", marks=TIMED
        ),
        pytest.param(
            saying(GREETING + KEYS),
            f"did not complete the key exchange within 1 s: {SERVER_HANGS}",
            id="a name, and no end",
            marks=TIMED,
        ),
        pytest.param(saying(GREETING, hangs_up=True), HUNG_UP, id="a name, and hangs up"),
        pytest.param(saying(GREETING + KEYS, hangs_up=True), HUNG_UP, id="half of the keys"),
        pytest.param(saying(GREETING + goodbye("no host keys")), rf"{HUNG_UP} \(no host keys\)", id="says goodbye"),
        pytest.param(saying(GREETING + TINY_PACKET), NO_RULES, id="breaks the rules"),
        pytest.param(saying(GREETING + KEYS.replace(b"ecdh", b"\xff" * 4)), NO_RULES, id="names that are no text"),
    ],
)
def test_somebody_who_is_no_ssh_server_or_stops_in_the_middle(
    controller: Controller, manner: Manner, told: str, request: pytest.FixtureRequest
) -> None:
    times_out = SERVER_HANGS in told or request.node.get_closest_marker("timed")
    with impostor(manner) as port:
        said = controller.why_not(port, IMPATIENCE if times_out else HASTE)
    assert re.search(rf"^127\.0\.0\.1 port {port} .*{told}", said), said
    assert (controller.shown, controller.questions) == ([], []), "nobody was asked anything"


def test_a_port_where_nobody_listens(controller: Controller) -> None:
    port = free_port()
    assert re.search(rf"127\.0\.0\.1 port {port} refused the connection: .* enable SSH", controller.why_not(port))


def test_a_name_that_nobody_knows(controller: Controller) -> None:
    with pytest.raises(AccessError, match=r"cannot resolve pi1\.invalid"):
        within(PATIENCE_S, lambda: controller.connect(22, hosts=["pi1.invalid"], patience=HASTE))


@NEEDS_SSHD
def test_a_server_that_knows_only_what_is_broken(controller: Controller) -> None:
    with running(controller.public, more="Ciphers aes128-cbc\n") as sshd:
        assert re.search(r"no secure SSH algorithms \(no acceptable ciphers\)", controller.why_not(sshd.port))


@NEEDS_SSHD
def test_a_server_that_has_too_many_callers(controller: Controller) -> None:
    with running(controller.public, more="MaxStartups 1\n") as sshd:
        held: list[socket.socket] = []

        def is_let_in() -> bool:
            held.append(socket.create_connection(("127.0.0.1", sshd.port), timeout=10))
            return held[-1].recv(8) == b"SSH-2.0-"

        until(is_let_in, sshd.log)  # who asked whether it runs may be in there still
        said = controller.why_not(sshd.port)
        for connection in held:
            connection.close()
    assert "try again in a minute" in said


@NEEDS_SSHD
def test_a_server_that_hangs_up_in_the_middle_of_a_login(controller: Controller) -> None:
    with Server(["publickey"], ponders=lambda: server.say_goodbye("Going down")) as server:
        said = controller.why_not(server.port)
    assert re.search(rf"during the login as {PI} \(Going down\); see journalctl -u ssh on that machine", said)


def test_a_server_that_never_judges_a_key(controller: Controller) -> None:
    over = threading.Event()
    with Server(["publickey"], ponders=lambda: over.wait(20)) as server:
        with pytest.raises(AccessError, match=f"did not respond to the login as {PI} within 0.5 s; it may be busy"):
            within(PATIENCE_S, lambda: controller.connect(server.port, patience=replace(HASTE, login_s=0.5)))
        over.set()


def test_no_thread_outlives_a_call_that_failed(controller: Controller) -> None:
    """paramiko's timer for the handshake would hold up the end of the program."""
    before = set(threading.enumerate())
    with impostor(saying(GREETING, hangs_up=True)) as port, pytest.raises(AccessError):
        controller.connect(port)
    until(lambda: set(threading.enumerate()) <= before, threading.enumerate)
