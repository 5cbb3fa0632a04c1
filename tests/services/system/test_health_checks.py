"""Services are asked as their clients ask them: real sockets, a real name server, real commands."""

import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from picluster.core.model.services import Check, CheckKind
from picluster.services.system.health_checks import run_health_check
from tests.patience import until

pytestmark = pytest.mark.slow


def check(kind, *target, timeout_s=60):
    return run_health_check(Check(kind, tuple(map(str, target)), timeout_s=timeout_s))


@pytest.fixture
def listener():
    with socket.socket() as listening:
        listening.bind(("127.0.0.1", 0))
        listening.listen()
        yield listening


def test_a_port_that_accepts_is_well(listener):
    port = listener.getsockname()[1]
    assert check(CheckKind.TCP, port) == ""
    listener.close()
    assert "refused" in check(CheckKind.TCP, port)


@pytest.mark.parametrize(("status", "problem"), [(200, ""), (302, ""), (404, "answers 404"), (503, "answers 503")])
def test_a_page_is_well_below_400(status, problem):
    class Page(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(status)
            self.end_headers()

        def log_message(self, *_words): ...

    with HTTPServer(("127.0.0.1", 0), Page) as server:
        serving = threading.Thread(target=server.handle_request)
        serving.start()
        said = check(CheckKind.HTTP, f"http://localhost:{server.server_port}/a?b")
        serving.join()
    assert said.endswith(problem)
    assert bool(said) == bool(problem)


def test_blanks_and_umlauts_of_a_page_are_percent_encoded():
    asked = []

    class Page(BaseHTTPRequestHandler):
        def do_GET(self):
            asked.append(self.path)
            self.send_response(200)
            self.end_headers()

        def log_message(self, *_words): ...

    with HTTPServer(("127.0.0.1", 0), Page) as server:
        server.timeout = 30
        serving = threading.Thread(target=server.handle_request)
        serving.start()
        said = check(CheckKind.HTTP, f"http://localhost:{server.server_port}/bücher?a=b c&d=%2F", timeout_s=30)
        serving.join()
    assert (said, asked) == ("", ["/b%C3%BCcher?a=b%20c&d=%2F"])


def test_who_accepts_and_says_nothing_is_unhealthy(listener):
    """As a service does whose disk hangs."""
    assert "no response within 1 s" in check(CheckKind.HTTP, f"http://127.0.0.1:{listener.getsockname()[1]}/", timeout_s=1)


@pytest.mark.needs("dnsmasq", "root")
def test_a_name_server_is_asked_for_a_name():
    assert "refused" in check(CheckKind.DNS, "router.lan").lower()
    command = ["dnsmasq", "--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--user=root"]
    served = ["--address=/router.lan/192.0.2.1", "--local=/lan/", "--listen-address=127.0.0.1", "--bind-interfaces"]
    with subprocess.Popen([*command, *served, "--pid-file"]) as server:
        until(lambda: check(CheckKind.DNS, "router.lan") == "", "an answer")
        assert "refuses" in check(CheckKind.DNS, "nobody.lan")
        server.terminate()


def test_the_output_of_a_command_can_be_left_out():
    failing = Check(CheckKind.COMMAND, (sys.executable, "-c", "import sys; sys.exit('nekot'[::-1])"), timeout_s=60)
    assert run_health_check(failing, quotes_output=False).endswith("exited with code 1")


def test_a_command_is_well_when_it_ends_with_0():
    assert check(CheckKind.COMMAND, sys.executable, "-c", "") == ""
    said = check(CheckKind.COMMAND, sys.executable, "-c", "import sys; sys.exit('elbat hcus on'[::-1])")
    assert said.endswith("exited with code 1: no such table")
    assert "no response within 1 s" in check(
        CheckKind.COMMAND, sys.executable, "-c", "import threading; threading.Event().wait()", timeout_s=1
    )
    assert "No such file" in check(CheckKind.COMMAND, "/nowhere/program")


def test_no_failure_of_a_page_quotes_its_login_path_or_query(listener):
    url = f"http://me:s3cret@127.0.0.1:{listener.getsockname()[1]}/s3cret?apikey=s3cret"

    def answer(reply):
        with listener.accept()[0] as connection:
            request = connection.recv(4_096)
            connection.sendall(reply or request)

    said = []
    for reply in (b"HTTP/1.0 401 No\r\n\r\n", b""):  # the second one repeats the request
        serving = threading.Thread(target=answer, args=(reply,))
        serving.start()
        said.append(check(CheckKind.HTTP, url, timeout_s=30))
        serving.join()
    said.append(check(CheckKind.HTTP, url, timeout_s=1))
    listener.close()
    said.append(check(CheckKind.HTTP, url))
    assert all("http://127.0.0.1:" in note and "s3cret" not in note for note in said), said


@pytest.mark.parametrize(
    "command",
    [
        ("/nowhere/redis-cli", "-a", "s3cret"),
        ("sh", "-c", "exec sleep 60", "s3cret"),
        ("sh", "-c", 'echo "unknown option $0"; exit 2', "--password=s3cret"),
        ("sh", "-c", 'echo "${0#-p} is wrong"; exit 2', "-ps3cret"),
        ("sh", "-c", "echo cannot log in with s3cret; exit 1"),
    ],
)
def test_no_failure_of_a_command_quotes_its_arguments(command):
    said = check(CheckKind.COMMAND, *command, timeout_s=1)
    assert command[0] in said
    assert "s3cret" not in said


def test_a_name_server_is_asked_at_the_address_of_the_check(monkeypatch):
    with socket.socket(type=socket.SOCK_DGRAM) as loopback, socket.socket(type=socket.SOCK_DGRAM) as server:
        loopback.bind(("127.0.0.1", 0))
        port = loopback.getsockname()[1]
        server.bind(("127.0.0.2", port))
        monkeypatch.setattr("picluster.services.system.health_checks.DNS_PORT", port)  # Port 53 needs root.
        run_health_check(Check(CheckKind.DNS, ("router.lan",), timeout_s=1, at="127.0.0.2"))
        assert b"router" in server.recv(512, socket.MSG_DONTWAIT)
