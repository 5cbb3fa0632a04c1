"""What a client without a login notes of real servers on the loopback."""

import itertools
import socketserver
import threading
import time
from contextlib import contextmanager

from picluster.apps.moves.proof.observation import Endpoint, Entrance, Observation
from picluster.apps.moves.system import visitor
from picluster.apps.moves.system.visitor import OutageClient
from picluster.services.health.answers import ANY_PATH, SILENCE, Answer
from tests.patience import PATIENCE_S, until
from tests.support.tables import cases


@contextmanager
def serving(talk):
    handler = type("Handler", (socketserver.StreamRequestHandler,), {"handle": talk})
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield Endpoint(*server.server_address)
        finally:
            server.shutdown()


def serving_pages(choose):
    """`choose` gets a path, and returns a status or the location of a redirect."""
    numbers = itertools.count()

    def talk(client):
        words = b"".join(itertools.takewhile(bytes.strip, client.rfile)).decode().split()
        if words:
            page = choose(words[1])
            head = f"{page} X" if isinstance(page, int) else f"302 X\r\nLocation: {page}"
            head = head.format(host=words[words.index("Host:") + 1], number=next(numbers))
            client.wfile.write(f"HTTP/1.0 {head}\r\n\r\n".encode())

    return serving(talk)


@cases(
    "name, page, expected",
    {
        "a login": ("a.home", 401, Answer(True, 401)),
        "its own name": ("a.home", "http://{host}/login?token={number}", Answer(True, 200, "/login")),
        "its own address": ("", "http://{host}/login", Answer(True, 200, "/login")),
        "its other port": ("", "https://127.0.0.1/", Answer(True, 302, leaves_for="its port 443")),
        "a random path": ("a.home", "pad/{number}", Answer(True, 200, ANY_PATH)),
        "another host": ("a.home", "https://me:word@auth.invalid/?a={number}", Answer(True, 302, leaves_for="auth.invalid")),
        "a circle": ("a.home", "/", Answer(True, 302, leaves_for="itself")),
    },
)
def test_redirects_are_followed_within_the_place(name, page, expected):
    with serving_pages(lambda path: page if path == "/" else 200) as place:
        assert visitor.probe_first_time(Entrance("a", "", place, place, "http", name), place) == expected


def test_a_connection_that_is_only_accepted_is_no_answer(monkeypatch):
    monkeypatch.setattr(visitor, "GREETING_S", PATIENCE_S)
    with serving(lambda _client: None) as place:
        assert visitor.probe_first_time(Entrance("a", "", place, place, "http"), place) == SILENCE
        assert visitor.probe_entrance(Entrance("a", "", place, place), place) == SILENCE


def test_a_program_that_hangs_up_on_a_request_has_answered():
    with serving(lambda client: client.rfile.read(1)) as place:
        assert visitor.probe_first_time(Entrance("a", "", place, place, "http"), place) == Answer(is_given=True)


def test_the_outage_lasts_while_both_places_give_error_pages():
    asked_s = []

    def start_slowly(_path):
        asked_s.append(time.monotonic())
        return 503 if len(asked_s) < 3 else 200

    with serving_pages(lambda _path: 404) as old, serving_pages(start_slowly) as new:
        entrance = Entrance("a", "", old, new, "http", "a.home")
        began_s = time.monotonic()
        client = OutageClient({entrance: Answer(True, 200)})
        try:
            until(lambda: len(asked_s) > 3, "the client keeps asking")
            outages_s = client.measure_outages_s(Observation(answers={entrance: Answer(True, 200)}))
        finally:
            client.stop()
    assert asked_s[2] - asked_s[0] <= outages_s["a"] <= max(asked_s[3] - began_s, time.monotonic() - asked_s[2])
    assert client.measure_outages_s(Observation(answers={entrance: Answer(True, 503)})) == {}
