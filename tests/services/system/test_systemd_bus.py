"""What is said to systemd, and how late, partial and missing answers are taken. tests/machines has a real one."""

import os
import select
import socket
import struct
import threading

import pytest

from picluster.services.system.systemd_bus import Systemd, encode_method_call, unit_path
from tests.patience import PATIENCE_S, until


@pytest.mark.parametrize(
    ("unit", "path"),
    [("dnsmasq.service", "dnsmasq_2eservice"), ("a-b@1.service", "a_2db_401_2eservice"), ("1.service", "_31_2eservice")],
)
def test_a_unit_is_an_object(unit, path):
    assert unit_path(unit) == f"/org/freedesktop/systemd1/unit/{path}"


def answer(serial, state, kind=2):
    """As systemd answers a question for a text: a reply that names the question, with a variant."""
    text = struct.pack("<I", len(state)) + state.encode() + b"\0"
    body = b"\x01s\0\0" + text
    fields = b"\x05\x01u\0" + struct.pack("<I", serial) + b"\x08\x01g\0\x01v\0\0"
    return struct.pack("<4BIII", ord("l"), kind, 1, 1, len(body), 9, 15) + fields + body


class Manager:
    """Greets as systemd does, and answers every question with the next of these, byte by byte where it is `slow`."""

    def __init__(self, path, states, *, slow=False):
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(path))
        self._listener.listen()
        self._states, self._slow = list(states), slow
        self.heard = []
        self.has_unit = True
        self._thread = threading.Thread(target=self._serve)
        self._thread.start()

    def _serve(self):
        connection, _ = self._listener.accept()
        with connection:
            assert (
                connection.recv(4_096) == b"\0AUTH EXTERNAL " + str(os.geteuid()).encode().hex().encode() + b"\r\nBEGIN\r\n"
            )
            connection.sendall(b"OK 1234\r\n")
            while data := connection.recv(65_536):
                self.heard.append(data)
                if b"GetUnit" in data:
                    connection.sendall(answer(struct.unpack_from("<I", data, 8)[0], "", 2 if self.has_unit else 3))
                if b"ActiveState" in data:
                    reply = answer(struct.unpack_from("<I", data, 8)[0], self._states.pop(0))
                    for piece in [reply[at : at + 1] for at in range(len(reply))] if self._slow else [reply]:
                        connection.sendall(piece)

    def close(self):
        self._thread.join(10)
        self._listener.close()


@pytest.mark.parametrize("slow", [False, True])
def test_states_are_asked_for_and_taken_in_when_they_come(tmp_path, slow):
    manager, systemd = Manager(tmp_path / "private", ["inactive", "active"], slow=slow), Systemd(tmp_path / "private")

    def is_now(state):
        systemd.read()
        return systemd.state("a.service") == state

    assert systemd.state("a.service") == ""
    systemd.request_states(["a.service"])
    systemd.request_states(["a.service"])  # one question at a time
    until(lambda: is_now("inactive"), "the first answer")
    systemd.request_states(["a.service"])
    until(lambda: is_now("active"), "the second")
    systemd.close()
    manager.close()
    assert [b"ActiveState" in call for call in manager.heard] == [True, False, True]


def test_a_unit_that_systemd_has_dropped_is_not_loaded_again_but_its_start_is_seen(tmp_path):
    manager = Manager(tmp_path / "private", ["inactive", *["active"] * 9])
    manager.has_unit = False
    systemd = Systemd(tmp_path / "private")

    def poll():
        systemd.request_states(["a.service"])
        systemd.read()

    try:
        until(lambda: len(manager.heard) >= 4, "four questions", meanwhile=poll)
        assert b"".join(manager.heard).count(b"ActiveState") == 1
        assert systemd.state("a.service") == "inactive"
        manager.has_unit = True
        until(lambda: systemd.state("a.service") == "active", "the start", meanwhile=poll)
    finally:
        systemd.close()
        manager.close()


def test_an_answer_that_is_under_way_is_forgotten_too(tmp_path):
    manager, systemd = Manager(tmp_path / "private", ["failed", "activating"]), Systemd(tmp_path / "private")
    systemd.request_states(["a.service"])
    select.select([systemd], [], [], PATIENCE_S)
    systemd.read()  # the greeting
    until(lambda: manager.heard, "the question")
    systemd.forget("a.service")
    systemd.request_states(["a.service"])
    until(systemd.read, "an answer that counts")
    assert systemd.state("a.service") == "activating"
    systemd.close()
    manager.close()


@pytest.mark.parametrize("what", ["start", "restart"])
def test_a_start_forgets_earlier_failures_first(tmp_path, what):
    manager, systemd = Manager(tmp_path / "private", []), Systemd(tmp_path / "private")
    getattr(systemd, what)("a.service")
    call = b"%sUnit" % what.capitalize().encode()
    until(lambda: call in b"".join(manager.heard), "the call", meanwhile=systemd.read)
    said = b"".join(manager.heard)
    assert said.index(b"ResetFailedUnit") < said.index(call)
    systemd.close()
    manager.close()


def test_calls_outlast_a_systemd_that_is_too_busy_to_greet(tmp_path):
    systemd = Systemd(tmp_path / "private")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(tmp_path / "private"))
        listener.listen()
        systemd.stop("a.service")
        with listener.accept()[0] as connection:
            connection.settimeout(PATIENCE_S)
            assert connection.recv(4_096).endswith(b"BEGIN\r\n")
            for piece in (b"OK 0123456789abcdef", b"0123456789abcdef\r\n"):
                connection.sendall(piece)
                systemd.read()
            assert b"StopUnit" in connection.recv(4_096)
    systemd.close()


def test_without_systemd_nothing_is_known_and_nothing_breaks(tmp_path):
    systemd = Systemd(tmp_path / "nobody")
    systemd.request_states(["a.service"])
    systemd.start("a.service")
    systemd.read()
    assert systemd.state("a.service") == ""
    assert systemd.fileno() == -1


def test_a_call_is_whole():
    message = encode_method_call(7, "/a", "b.c", "D", ("unit", "replace"))
    order, kind, _, version, body, serial, fields = struct.unpack_from("<4BIII", message)
    assert (order, kind, version, serial) == (ord("l"), 1, 1, 7)
    assert len(message) == 16 + -(-fields // 8) * 8 + body
    assert message.endswith(b"\x07\0\0\0replace\0")
