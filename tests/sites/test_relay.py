"""A site answers at a Pi's own address as it does at the sites' address, through a real HAProxy."""

import socket
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address
from unittest.mock import patch

import pytest

from picluster.failover.system.address_probe import RequestProber
from picluster.inventory import load
from picluster.inventory.site_users import format_userlist
from picluster.sites import relay
from picluster.sites.settings import Sites
from picluster.sites.system.backend_probes import probe_backends
from picluster.volumes.system.certificate import make_certificate
from tests.apps.routes.homes import FRIEND, HASH
from tests.sites.reverse_proxy import FLOATING, INVENTORY, ReverseProxy, nodes, visit

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "haproxy", "openssl")]

APP = """[addresses.notes]
address = "192.168.1.60"
[services.notes]
image = "docker.io/library/notes:1"
run = "once"
address = "notes"
door_ports = ["80"]
"""
SITES = f"""[sites]
"open.home" = {{ service = "notes", visitor_address = true }}
"near.home" = {{ service = "notes", visitor_address = true, allow = ["{FRIEND}"] }}
"safe.home" = {{ service = "notes", visitor_address = true, users = "family", https_only = true }}
"safe.home/feed" = {{ service = "notes", visitor_address = true, users = "everyone" }}
"""
LOADED = load(f"{INVENTORY}{APP}{SITES}[nodes.pi1]\n", "home.toml")
KEY = b"a secret"
KEY_FILE_TEXT = relay.format_key_file(KEY)
KEY_FILE_OF_0_9_0 = f"key {KEY.hex()}\n{KEY.hex()} yes\nuntil 4000000000\n"


class Notes(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        headers = (self.headers[name] for name in ("X-Forwarded-For", "X-Forwarded-Proto", relay.HEADER))
        self.wfile.write(" ".join(filter(None, headers)).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def reverse_proxy(tmp_path, request):
    """The parameter has the text of the key file."""
    reverse_proxy = ReverseProxy(tmp_path, APP + SITES)
    tls_port = reverse_proxy.port + 1
    reverse_proxy.moved = {
        "192.168.1.50:443": f"{FLOATING}:{tls_port}",
        f"bind 127.0.0.1:{tls_port} ": f"bind 127.0.0.1:{tls_port},{FLOATING}:{tls_port} ",
        relay.CERTIFICATE_FILE: f"{tmp_path}/relay.pem",
        relay.CERTIFICATE_LIST: f"{tmp_path}/relay.list",
        "192.168.1.50": FLOATING,
        "192.168.1.60": "127.0.0.60",
        relay.KEY_FILE: f"{tmp_path}/key.map",
    }
    reverse_proxy.write()
    (tmp_path / "key.map").write_text(getattr(request, "param", KEY_FILE_TEXT))
    (tmp_path / "relay.pem").write_text(make_certificate(relay.SERVER_NAME))
    (tmp_path / "relay.list").write_text(
        relay.CERTIFICATE_LIST_TEXT.replace(relay.CERTIFICATE_FILE, f"{tmp_path}/relay.pem")
    )
    (tmp_path / "users/family.cfg").write_text(format_userlist("family", {"anna": HASH}))
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=safe.home -keyout -"
    (tmp_path / "sites/safe.home.pem").write_bytes(subprocess.run(request.split(), capture_output=True, check=True).stdout)
    port = LOADED.services[1].tcp_port
    with nodes(), ThreadingHTTPServer(("127.0.0.60", port), Notes) as server, reverse_proxy.open():
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        reverse_proxy.program = server
        server.socket.listen(1_000)
        yield reverse_proxy
        server.shutdown()


def test_guards_and_programs_see_the_visitor_at_either_address(reverse_proxy):
    def count_relayed():
        return next(
            row.split(",")[7] for row in reverse_proxy.command("show stat").splitlines() if row.startswith("_relay,BACKEND")
        )

    for at, relayed in ((FLOATING, "0"), ("127.0.0.1", "3")):
        assert visit(reverse_proxy.port, "open.home", source="127.0.0.9", at=at) == "127.0.0.9 http"
        assert visit(reverse_proxy.port, "near.home", source=FRIEND, at=at) == f"{FRIEND} http"
        assert visit(reverse_proxy.port, "safe.home", "/feed", at=at) == "127.0.0.1 http"
        for key in ("", "key", "yes", "wrong"):
            claims = [(relay.HEADER, f"{key},{FRIEND},https"), ("X-Forwarded-Proto", "https")]
            assert visit(reverse_proxy.port, "near.home", headers=claims, at=at) == 403
            assert visit(reverse_proxy.port, "safe.home", headers=claims, at=at) == 307, "plain HTTP asks for no password"
        assert count_relayed() == relayed
    assert visit(reverse_proxy.port + 1, "safe.home", tls=True) == 401
    assert visit(reverse_proxy.port + 1, "safe.home", tls=True, login="anna:word", source=FRIEND) == f"{FRIEND} https"


@pytest.mark.parametrize("reverse_proxy", [KEY_FILE_TEXT, KEY_FILE_OF_0_9_0], ids=["new", "0.9.0"], indirect=True)
def test_the_key_names_no_visitor(reverse_proxy):
    assert visit(reverse_proxy.port, "near.home", headers=[(relay.HEADER, f"{KEY.hex()},{FRIEND},http")], at=FLOATING) == 503


def test_only_the_certificate_of_the_cluster_may_name_a_visitor(reverse_proxy):
    def ask(certificate, server_name=relay.SERVER_NAME):
        context = ssl._create_unverified_context()  # noqa: S323
        if certificate:
            context.load_cert_chain(reverse_proxy.directory / certificate)
        try:
            with context.wrap_socket(
                socket.create_connection((FLOATING, reverse_proxy.port + 1), 30), server_hostname=server_name
            ) as link:
                link.sendall(f"GET / HTTP/1.0\r\nHost: near.home\r\n{relay.HEADER}: -,{FRIEND},http\r\n\r\n".encode())
                return link.recv(12)[9:]
        except OSError:
            return b""

    (reverse_proxy.directory / "other.pem").write_text(make_certificate(relay.SERVER_NAME))
    assert [ask("relay.pem"), ask("other.pem"), ask(""), ask("other.pem", "safe.home")] == [b"200", b"", b"", b"403"]


@pytest.mark.parametrize("program", ["HTTP", "silent", "none"])
def test_a_drill_learns_whether_a_guarded_program_accepts_connections(reverse_proxy, program):
    site = next(site for site in LOADED.setting(Sites).sites if site.users)
    assert visit(reverse_proxy.port, "_probe", f"/{site.backend}") == 404, "it needs the key"
    if program != "HTTP":
        reverse_proxy.program.shutdown()
    if program == "none":
        reverse_proxy.program.server_close()
    request = relay.format_probe(site, KEY_FILE_TEXT)
    replies = (b"HTTP/1.1 503",) if program == "none" else relay.PROBE_ANSWERS
    with RequestProber(ip_address(FLOATING), reverse_proxy.port, 50_000_000, request, replies) as prober:
        reverse_proxy.until(lambda: any(probe.answered_ns for probe in prober.probes(0)), "the door says so")


def test_a_port_that_haproxy_does_not_check_is_tried_from_the_sites_address(reverse_proxy):
    text = f"{INVENTORY}{APP}{SITES}[nodes.pi1]\n".replace("192.168.1.50", FLOATING).replace("192.168.1.60", "127.0.0.60")
    with patch("ipaddress.IPv4Address.is_loopback", new=False):  # an inventory refuses such addresses
        inventory = load(text, "home.toml")

    def list_down_sites():
        return {
            url
            for url, is_up in probe_backends(inventory, inventory.setting(Sites), reverse_proxy.port).items()
            if not is_up
        }

    assert list_down_sites() == set()
    reverse_proxy.program.shutdown()
    reverse_proxy.program.server_close()
    assert list_down_sites() == {site.url for site in inventory.setting(Sites).sites if site.service == "notes"}
