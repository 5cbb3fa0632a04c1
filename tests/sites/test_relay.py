"""A site answers at a Pi's own address as it does at the sites' address, through a real HAProxy."""

import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from ipaddress import ip_address

import pytest

from picluster.failover.system.address_probe import RequestProber
from picluster.inventory import load
from picluster.inventory.site_users import format_userlist
from picluster.sites import relay
from picluster.sites.settings import Sites
from tests.apps.routes.homes import FRIEND, HASH
from tests.sites.door import FLOATING, INVENTORY, Door, nodes, visit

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
KEY_FILE_TEXT = relay.format_key_file(b"a secret")


class Notes(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        headers = (self.headers[name] for name in ("X-Forwarded-For", "X-Forwarded-Proto", relay.HEADER))
        self.wfile.write(" ".join(filter(None, headers)).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def door(tmp_path):
    door = Door(tmp_path, APP + SITES)
    door.moved = {
        "192.168.1.50:80": f"{FLOATING}:{door.port}",
        "192.168.1.50": FLOATING,
        "192.168.1.60": "127.0.0.60",
        relay.KEY_FILE: f"{tmp_path}/key.map",
    }
    door.write()
    (tmp_path / "key.map").write_text(KEY_FILE_TEXT)
    (tmp_path / "users/family.cfg").write_text(format_userlist("family", {"anna": HASH}))
    request = "openssl req -x509 -newkey ed25519 -nodes -subj /CN=safe.home -keyout -"
    (tmp_path / "sites/safe.home.pem").write_bytes(subprocess.run(request.split(), capture_output=True, check=True).stdout)
    port = LOADED.services[1].tcp_port
    with nodes(), ThreadingHTTPServer(("127.0.0.60", port), Notes) as server, door.open():
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        door.program = server
        server.socket.listen(1_000)
        yield door
        server.shutdown()


def test_guards_and_programs_see_the_visitor_at_either_address(door):
    def count_relayed():
        return next(row.split(",")[7] for row in door.command("show stat").splitlines() if row.startswith("_relay,BACKEND"))

    for at, relayed in ((FLOATING, "0"), ("127.0.0.1", "3")):
        assert visit(door.port, "open.home", source="127.0.0.9", at=at) == "127.0.0.9 http"
        assert visit(door.port, "near.home", source=FRIEND, at=at) == f"{FRIEND} http"
        assert visit(door.port, "safe.home", "/feed", at=at) == "127.0.0.1 http"
        for key in ("", "key", "yes", "wrong"):
            claims = [(relay.HEADER, f"{key},{FRIEND},https"), ("X-Forwarded-Proto", "https")]
            assert visit(door.port, "near.home", headers=claims, at=at) == 403
            assert visit(door.port, "safe.home", headers=claims, at=at) == 307, "plain HTTP asks for no password"
        assert count_relayed() == relayed
    assert visit(door.port + 1, "safe.home", tls=True) == 401
    assert visit(door.port + 1, "safe.home", tls=True, login="anna:word", source=FRIEND) == f"{FRIEND} https"


@pytest.mark.parametrize("program", ["HTTP", "silent", "none"])
def test_a_drill_learns_whether_a_guarded_program_accepts_connections(door, program):
    site = next(site for site in LOADED.setting(Sites).sites if site.users)
    assert visit(door.port, "_probe", f"/{site.backend}") == 404, "it needs the key"
    if program != "HTTP":
        door.program.shutdown()
    if program == "none":
        door.program.server_close()
    request = relay.format_probe(site, KEY_FILE_TEXT)
    replies = (b"HTTP/1.1 503",) if program == "none" else relay.PROBE_ANSWERS
    with RequestProber(ip_address(FLOATING), door.port, 50_000_000, request, replies) as prober:
        door.until(lambda: any(probe.answered_ns for probe in prober.probes(0)), "the door says so")
