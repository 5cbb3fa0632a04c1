"""The real ntfy server, as Debian 13 packages it. Fetching it takes a minute."""

import json
import socket
import subprocess
import urllib.request
from contextlib import suppress

import pytest

from picluster.notifications.settings import Kind
from tests.household import images
from tests.notifications.system.test_sending import MESSAGE, ODD, send
from tests.own_network import outside
from tests.patience import until

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("mmdebstrap", "root")]


@pytest.fixture
def ntfy(tmp_path):
    root = tmp_path / "root"
    with outside():
        extract = ["mmdebstrap", "--quiet", "--variant=extract", "--include=ntfy", images.RELEASE, root, *images._mirrors()]
        subprocess.run(["unshare", "--mount", *extract], check=True)
    return root / "usr/bin/ntfy"


def test_ntfy_shows_the_message_as_it_was_written_and_checks_the_token(ntfy, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    settings = tmp_path / "server.yml"
    settings.write_text(f"listen-http: 127.0.0.1:{port}\nauth-file: {tmp_path}/users.db\nauth-default-access: read-only\n")

    def published():
        with (
            suppress(OSError),
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                f"http://127.0.0.1:{port}/house/json?poll=1"
            ) as answer,
        ):
            return {"messages": [json.loads(line) for line in answer]}
        return None

    def manage(command, *words):
        line = [ntfy, command, "--config", settings, *words]
        done = subprocess.run(line, env={"NTFY_PASSWORD": "word"}, capture_output=True, text=True, check=True)
        return (done.stdout + done.stderr).split()

    with subprocess.Popen([ntfy, "serve", "--config", settings]) as server:
        try:
            until(published, "ntfy answers")
            manage("user", "add", "--role=admin", "me")
            [token] = [word for word in manage("token", "add", "me") if word.startswith("tk_")]
            url = f"http://127.0.0.1:{port}/house"
            assert " 403" in send(Kind.NTFY, url)
            assert send(Kind.NTFY, url, token) == ""
            assert send(Kind.NTFY, url.replace("//", "//me:word@")) == ""
            shown = [(said["title"], said["message"], said["priority"]) for said in published()["messages"]]
        finally:
            server.kill()
    assert shown == [(f"home: {MESSAGE.title}", ODD, 4)] * 2
