"""Requests between nodes over real TLS: with data, without, refused, and from somebody without the key."""

import contextlib
import socket
import time

import pytest

from picluster.errors import VolumeError
from picluster.volumes.system import replication_channel
from picluster.volumes.system.certificate import make_certificate
from picluster.volumes.system.replication_channel import ReplicationServer, call


@pytest.fixture
def key(tmp_path):
    path = tmp_path / "volumes.pem"
    path.write_text(make_certificate("home"))
    return path


@contextlib.contextmanager
def serving(key, handle, node=""):
    server = ReplicationServer(0, key, handle, node)
    try:
        yield "127.0.0.1", server.port
    finally:
        server.close()


def test_every_request_is_answered_whether_its_data_is_read_or_not(key):
    def handle(request, pieces):
        return {"size": sum(map(len, pieces))} if request["read"] else {"size": None}

    with serving(key, handle) as place:
        for number in range(30):
            assert call(place, key, {"read": False}, [b"x" * 1_000] * number) == {"size": None}
        assert call(place, key, {"read": True}, [b"x" * 300_000] * 20) == {"size": 6_000_000}


def test_a_node_that_is_slow_to_shake_hands_is_not_taken_for_dead(key, monkeypatch):
    serve = ReplicationServer._serve_connection
    monkeypatch.setattr(replication_channel, "CONNECT_S", 0.1)
    monkeypatch.setattr(ReplicationServer, "_serve_connection", lambda *arguments: time.sleep(0.3) or serve(*arguments))
    with serving(key, lambda request, _pieces: request) as place:
        assert call(place, key, {"do": "read"}) == {"do": "read"}


def test_a_kernel_without_ipv6_is_served_too(key, monkeypatch):
    monkeypatch.setattr(socket, "has_dualstack_ipv6", lambda: False)
    with serving(key, lambda request, _pieces: request) as place:
        assert call(place, key, {"do": "read"}) == {"do": "read"}


def test_a_node_does_not_answer_for_another_whose_address_it_has_got(key):
    handled = []
    with serving(key, lambda request, _pieces: handled.append(request) or {}, "pi2") as place:
        with pytest.raises(VolumeError, match="expected pi3 at this address, but reached pi2"):
            call(place, key, {"do": "vote"}, [b"x" * 100_000], node="pi3")
        call(place, key, {"do": "named"}, node="pi2")
        call(place, key, {"do": "of an earlier release"})
    assert handled == [{"do": "named"}, {"do": "of an earlier release"}]


def test_a_refusal_comes_as_an_error(key):
    def handle(_request, _pieces):
        raise VolumeError("pi2 has newer data")

    with serving(key, handle) as place, pytest.raises(VolumeError, match="pi2 has newer data"):
        call(place, key, {}, [b"x" * 100_000])


def test_who_does_not_have_the_key_is_told_nothing(key, tmp_path):
    asked = []
    other = tmp_path / "other.pem"
    other.write_text(make_certificate("home"))
    served = serving(key, lambda request, _pieces: asked.append(request) or {})
    with served as place, pytest.raises(VolumeError, match="is not responding"):
        call(place, other, {})
    assert not asked


def test_data_that_ends_too_early_is_no_data(key):
    def broken():
        yield b"half"
        raise OSError("cable")

    whole = []
    served = serving(key, lambda _request, pieces: whole.append(list(pieces)) or {})
    with served as place, pytest.raises(VolumeError):
        call(place, key, {}, broken())
    assert not whole
