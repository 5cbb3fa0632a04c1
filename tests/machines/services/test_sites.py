"""One reverse proxy: a person adds a site and opens it by its name, while Pis go on standby and lose their power."""

import base64
import http.client
import os
import socket
import ssl
import subprocess
import threading
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

from tests.machines.support.founded import founded
from tests.machines.support.fresh import WEB, holding
from tests.machines.support.versions import newer
from tests.monitoring.web.browser import browser
from tests.patience import until

PHOTOS = """
[services.photos]
unit = "photos.service"
run = "everywhere"
files = { "/etc/systemd/system/photos.service" = "photos/unit", "/usr/local/bin/photos" = "photos/run" }

"""
MANUAL = (Path(__file__).parents[3] / "docs/guides/sites.md").read_text(encoding="utf-8")
SITES = MANUAL.split("```toml\n")[1].split("```")[0]
"""The first example of the manual: photos.home, and a machine outside the cluster."""
LOGIN = """
[sites."photos.home/admin"]
service = "photos"
port = 2342
users = "family"
"""
UNIT = "[Service]\nExecStart=/usr/local/bin/photos\n[Install]\nWantedBy=multi-user.target\n"
RUN = """#!/usr/bin/python3
import http.server, socket, time
class Page(http.server.BaseHTTPRequestHandler):
    wbufsize = -1  # one write: a proxy cannot repeat a request that was answered in part
    def do_GET(self):
        time.sleep(0.2)
        self.send_response(200)
        self.send_header("Content-Length", len(socket.gethostname()))
        self.end_headers()
        self.wfile.write(socket.gethostname().encode())
http.server.ThreadingHTTPServer(("", 2342), Page).serve_forever()
"""
EVERY_S = 0.1


def opened(stage, name="photos.home", path="/", root=""):
    """What this name answers; None: nobody does. With a root certificate by HTTPS."""
    try:
        with closing(connected(stage, name, root)) as connection:
            return answered(connection, path)
    except OSError:
        return None


def connected(stage, name="photos.home", root=""):
    connection, plain = http.client.HTTPConnection(name), None
    try:
        with stage.world.controller.enter():
            plain = socket.create_connection((WEB, 443 if root else 80), timeout=10)
        connection.sock = ssl.create_default_context(cadata=root).wrap_socket(plain, server_hostname=name) if root else plain
    except OSError:
        if plain is not None:
            plain.close()
        raise
    return connection


def answered(connection, path="/"):
    connection.request("GET", path)
    answer = connection.getresponse()
    return answer.read().decode() if answer.status == 200 else None


def log_in(stage, password):
    with closing(connected(stage, root=opened(stage, WEB, "/home-root.crt"))) as connection:
        credentials = base64.b64encode(f"anna:{password}".encode()).decode()
        connection.request("GET", "/admin", headers={"Authorization": f"Basic {credentials}"})
        with connection.getresponse() as response:
            return response.status


def is_port_open(stage, address):
    try:
        with stage.world.controller.enter(), socket.create_connection((address, 2342), timeout=10):
            return True
    except ConnectionRefusedError:
        return False


def set_password(stage):
    said = stage.picluster("services", "password", "anna@photos.home/admin", "--yes", most_s=150.0).text
    password = (stage.desk / "home.secrets/anna@family.password").read_text().strip()
    assert password not in said
    assert "$2b$" not in said
    stage.until(lambda: [log_in(stage, word) for word in ("wrong", password)] == [401, 200], "the password counts")
    return password


def shown(stage, root):
    """What a browser shows that has this root certificate; its error where it shows none."""
    store = stage.desk / "user/.pki/nssdb"
    store.mkdir(parents=True)
    certutil = ["certutil", "-d", f"sql:{store}"]
    subprocess.run([*certutil, "-N", "--empty-password"], check=True, timeout=60)
    subprocess.run([*certutil, "-A", "-t", "C,,", "-n", "home"], input=root, text=True, check=True, timeout=60)
    rules = f"--host-resolver-rules=MAP photos.home {WEB}"
    with patch.dict(os.environ, HOME=str(stage.desk / "user")), browser(stage.world.controller.enter, [rules]) as window:
        if error := window.do("Page.navigate", url="https://photos.home/").get("errorText"):
            return error
        text = "document.documentElement.textContent"
        until(lambda: window.value(text), "the page has a text")
        return window.value(text)


@contextmanager
def visited(stage):
    """Two visitors open the site all the time; the list has the answers. One keeps its connection, as browsers do."""
    answers, over = [], threading.Event()

    def visit():
        while not over.wait(EVERY_S):
            try:
                with closing(connected(stage)) as connection:
                    answers.append(answered(connection))
            except OSError as error:
                answers.append(f"{time.strftime('%T')} {error!r}")

    def stay():
        connection = http.client.HTTPConnection("")
        while not over.wait(EVERY_S):
            try:
                if connection.sock is not None:
                    with suppress(ConnectionError):  # closed while it was idle: RFC 9112, section 9.3.1
                        answers.append(answered(connection))
                        continue
                connection.close()
                connection = connected(stage)
                answers.append(answered(connection))
            except OSError as error:
                answers.append(f"{time.strftime('%T')} {error!r}, connection kept")
        connection.close()

    threads = [threading.Thread(target=run) for run in (visit, stay)]
    for thread in threads:
        thread.start()
    try:
        yield answers
    finally:
        over.set()
        for thread in threads:
            thread.join()


@founded("pi1", "pi2", "pi3", most_s=480.0)
def test_a_site_answers_by_name_whichever_pi_leaves(stage):
    inventory = stage.desk / "home.toml"
    # Here the address stays where it is, also while this machine is busy.
    address = f'address = "{WEB}"\n'
    assert address in inventory.read_text()
    inventory.write_text(inventory.read_text().replace(address, f"{address}lease_ms = 4_000\n") + PHOTOS + SITES)
    (stage.desk / "photos").mkdir()
    (stage.desk / "photos/unit").write_text(UNIT)
    (stage.desk / "photos/run").write_text(RUN)
    (stage.desk / "photos/run").chmod(0o755)
    said = stage.picluster("up", "--yes", most_s=150.0).text
    assert "http://photos.local/" in said
    stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names), "all Pis answer")
    assert "3 of 3" in opened(stage, WEB)
    root = opened(stage, WEB, "/home-root.crt")
    assert opened(stage, root=root) in stage.names
    assert shown(stage, root) in stage.names
    first = next(name for name in stage.names if name != holding(stage))
    assert is_port_open(stage, WEB)
    with visited(stage) as answers:
        inventory.write_text(inventory.read_text() + LOGIN)
        old_password = set_password(stage)
        password = set_password(stage)
        stage.picluster("up", "--yes", most_s=150.0)
        stage.until(lambda: not is_port_open(stage, WEB), "the login cannot be skipped")
        stage.picluster("standby", first)
        stage.until(lambda: first not in {opened(stage) for _ in range(6)}, "nobody is sent to a node on standby")
        stage.picluster("active", first)
        stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names), "it answers again")
        stage.picluster("move", "web", "--to", first)
        with stage.begun("reboot", "--rolling", "--yes") as rolling:
            stage.until(lambda: rolling.poll() is not None, "all have booted", 150.0)
            assert rolling.returncode == 0, rolling.stdout.read()
        newer(stage, "newer")
        with stage.begun("upgrade", "--yes") as rolling:
            stage.until(lambda: rolling.poll() is not None, "all have the new version", 150.0)
            assert rolling.returncode == 0, rolling.stdout.read()
        stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names), "all are back", 40.0)
        other = next(name for name in stage.names if name != holding(stage))
        stage.world.cut(other)
        stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names) - {other}, "nobody asks it any more")
        stage.world.plug(other)
        stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names), "it is back", 40.0)
    assert set(answers) == set(stage.names)
    held = holding(stage)
    stage.world.cut(held)
    stage.until(lambda: {opened(stage) for _ in range(9)} == set(stage.names) - {held}, "the others go on")
    assert [log_in(stage, word) for word in (old_password, password)] == [401, 200]
    assert not is_port_open(stage, WEB)
