"""Requests to receivers on this machine."""

import subprocess
from base64 import b64encode

import pytest

from picluster.core.model.events import Severity
from picluster.notifications.rules.ledger import Message
from picluster.notifications.rules.sender_choice import Action, Attempt
from picluster.notifications.settings import Kind, Receiver
from picluster.notifications.system import sending
from picluster.notifications.system.sending import Sender
from tests.notifications.receiver import receiving
from tests.support.web_server import CERTIFICATE

FUTURE_S = 4_000_000_000.0
ODD = '--help "ü" <b>$(id)</b> \\n %s 💥'
MESSAGE = Message("node:pi2#1", f"pi2 is down {ODD}", ODD, Severity.BAD, FUTURE_S, ("node:pi2",))


@pytest.fixture
def inbox():
    with receiving() as found:
        yield found


def send(kind, url, token="", sender=None, action=Action.SEND):
    attempt = Attempt(Receiver("phone", kind, "a", url, token), action, (MESSAGE,) * (action is Action.SEND))
    return (sender or Sender("home", {})).carry_out(attempt)


def test_a_webhook_gets_the_message_as_json_and_no_text_in_headers(inbox):
    assert send(Kind.WEBHOOK, f"{inbox.url}/hook?key=1".replace("//", "//me:p%40ss@", 1)) == ""
    [request] = inbox.requests
    assert (request.method, request.path) == ("POST", "/hook?key=1")
    assert request.headers["Authorization"] == f"Basic {b64encode(b'me:p@ss').decode()}"
    assert "pi2" not in str(request.headers)
    assert request.content == {
        "cluster": "home",
        "id": "node:pi2#1",
        "title": f"home: pi2 is down {ODD}",
        "message": ODD,
        "time": "2096-10-02T07:06:40+00:00",
        "severity": "bad",
        "about": ["node:pi2"],
        "resolved": False,
    }


def test_ntfy_gets_its_topic_in_the_body(inbox):
    assert send(Kind.NTFY, f"{inbox.url}/below/topic", "tk_secret") == ""
    [request] = inbox.requests
    assert (request.path, request.headers["Authorization"]) == ("/below/", "Bearer tk_secret")
    assert (request.content["topic"], request.content["message"], request.content["priority"]) == ("topic", ODD, 4)


def test_a_ping_is_a_get_and_a_connection_test_sends_nothing(inbox):
    assert send(Kind.PING, f"{inbox.url}/uuid", action=Action.PING) == ""
    assert send(Kind.WEBHOOK, inbox.url, action=Action.CONNECT) == ""
    assert [(request.method, request.path) for request in inbox.requests] == [("GET", "/uuid")]


@pytest.mark.parametrize(("status", "advice"), [(401, "token"), (404, "address"), (302, "redirects"), (500, "log")])
def test_a_refusal_is_an_error_without_the_secret(inbox, status, advice):
    inbox.status = status
    error = send(Kind.WEBHOOK, f"{inbox.url}/secret")
    assert f"HTTP status {status}" in error
    assert advice in error
    assert "secret" not in error


def test_an_answer_that_never_ends_is_cut_off(inbox):
    inbox.drips = True
    assert "127.0.0.1" in send(Kind.WEBHOOK, inbox.url, sender=Sender("home", {}, answer_s=0.2))


def test_the_last_known_address_is_used_while_no_dns_server_answers(inbox, monkeypatch):
    sender, url = Sender("home", {}), f"http://localhost:{inbox.port}/"
    sender.resolve_hosts([Receiver("phone", Kind.WEBHOOK, "a", url)])
    monkeypatch.setattr(sending, "resolve_host_names", lambda *_: {})
    assert send(Kind.WEBHOOK, url) == "cannot resolve localhost"
    assert send(Kind.WEBHOOK, url, sender=sender) == ""
    assert [request.headers["Host"] for request in inbox.requests] == [f"localhost:{inbox.port}"]


@pytest.mark.needs("openssl")
def test_https_needs_a_trusted_certificate(tmp_path, monkeypatch):
    pem, key = tmp_path / "both.pem", tmp_path / "key.pem"
    names = ["-subj", "/CN=test", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run([*CERTIFICATE, *names, "-keyout", key, "-out", pem], check=True, capture_output=True)
    pem.write_text(pem.read_text() + key.read_text())
    with receiving(certificate=pem) as inbox:
        assert "the certificate of 127.0.0.1 was rejected" in send(Kind.WEBHOOK, inbox.url)
        monkeypatch.setenv("SSL_CERT_FILE", str(pem))
        assert send(Kind.WEBHOOK, inbox.url) == ""
        assert len(inbox.requests) == 1


@pytest.mark.slow
@pytest.mark.needs("apprise")
def test_apprise_passes_the_text_on_and_its_failure_is_noticed(inbox):
    url = f"json://127.0.0.1:{inbox.port}/secret"
    assert send(Kind.APPRISE, url) == ""
    [request] = inbox.requests
    assert [request.content[field] for field in ("title", "message", "type")] == [f"home: {MESSAGE.title}", ODD, "failure"]
    inbox.status = 500
    assert send(Kind.APPRISE, url).startswith("apprise exited with 1")
