"""The app of the guide to deploying one's own code: its files as the guide has them, and the images that they name."""

import io
import re
import textwrap
import zipfile
from pathlib import Path

from tests.machines.support.image_server import PORT
from tests.zoo.images import image

GUIDE = Path(__file__).parents[3] / "docs/guides/own-code.md"
APP = """\
import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2
from numerals import spell

GREETING = "hello"


class Page(BaseHTTPRequestHandler):
    def do_GET(self):
        database = psycopg2.connect(os.environ["DATABASE_URL"])
        with database, database.cursor() as cursor:
            cursor.execute("create table if not exists guests (name text)")
            if self.path == "/sign":
                cursor.execute("insert into guests values ('a guest')")
            cursor.execute("select count(*) from guests")
            [count] = cursor.fetchone()
        database.close()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"{GREETING} {spell(count)}".encode())


ThreadingHTTPServer(("", 8000), Page).serve_forever()
"""
WHEEL = "numerals-1-py3-none-any.whl"


def _install_python(root):
    (root / "usr/lib/python3.13/EXTERNALLY-MANAGED").unlink()
    (root / "usr/bin/python").symlink_to("python3")
    (root / "usr/bin/env").symlink_to("busybox")
    authority = min((root / "usr/share/ca-certificates").rglob("*.crt"))  # pip does not start without one
    (root / "etc/ssl/certs/ca-certificates.crt").write_bytes(authority.read_bytes())


PYTHON = image("python:3.15-slim", ("python3", "python3-pip", "python3-psycopg2"), _install_python, Entrypoint=[])
"""Under the guide's name, with Debian's Python."""


def make_wheel():
    """The lab has no internet, so pip gets one library from the controller. The base image has the database's driver."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as wheel:
        wheel.writestr("numerals.py", "def spell(number):\n    return 'I' * number\n")
        wheel.writestr("numerals-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: numerals\nVersion: 1\n")
        wheel.writestr("numerals-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("numerals-1.dist-info/RECORD", "")
    return buffer.getvalue()


def read_block(beginning):
    """Return the guide's indented block that begins so."""
    [block] = re.findall(rf"\n\n((?=    {re.escape(beginning)})(?:    .*\n)+)", GUIDE.read_text())
    return textwrap.dedent(block)


def write_app(folder, wheel_url):
    folder.mkdir()
    for name, beginning in (("compose.yaml", "services:"), ("Dockerfile", "FROM")):
        text = re.sub(r"\b(?=python:3|postgres:1)", f"127.0.0.1:{PORT}/", read_block(beginning))
        (folder / name).write_text(text)
    (folder / ".env").write_text("DB_PASSWORD=open-sesame\n")
    (folder / "requirements.txt").write_text(f"--no-index\n{wheel_url}\n")
    (folder / "app.py").write_text(APP)
