"""Three apps that store numbered records, and clients that check every answer against what was confirmed before."""

import io
import json
import tarfile
import threading
import time
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException

from tests.docker_judge import images
from tests.machines.support.image_server import PORT, Images

KEEP_S = 60.0
"""The default of `keep`."""
MOUNTS = {"db": ["./data:/data"], "blog": ["./data:/data"], "notes": []}
FOLDERS = ("data", "scratch", "tmp")
"""Only /data is ever a mount."""
HEADER = "printf 'Content-Type: text/plain\\r\\n\\r\\n'"
SCRIPTS = {
    # Like many servers, it takes its own pid file for another running copy, and exits while its database is away.
    "bin/server": """
        has_database() {
            test ! -e /etc/database || timeout 5 wget -qO /dev/null "http://$(cat /etc/database):8080/cgi-bin/ready"
        }
        has_database || exit 1
        test ! -e /run/server.pid || exit 1
        echo $$ >/run/server.pid
        trap 'rm /run/server.pid; exit 0' TERM
        trap 'exit 1' USR2
        httpd -p 8080 -h /www
        while has_database; do sleep 2 & wait $!; done
        rm /run/server.pid
        exit 1
    """,
    "www/cgi-bin/ready": f"{HEADER} && echo end",
    "www/cgi-bin/write": f"""
        file=/${{QUERY_STRING%-*}}/records
        echo "${{QUERY_STRING#*-}}" >>$file && sync $file && {HEADER} && cat $file && echo end
    """,
    "www/cgi-bin/set-up": f'echo "$QUERY_STRING" >/etc/database && {HEADER} && echo end',
    "www/cgi-bin/crash": "kill -USR2 1",
}


def build_registry():
    buffer = io.BytesIO(images.layer())
    with tarfile.open(fileobj=buffer, mode="a") as archive:
        for name, text in SCRIPTS.items():
            content = f"#!/bin/sh\n{text}\n".encode()
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mode = 0o755
            archive.addfile(entry, io.BytesIO(content))
    registry = Images()
    registry.put("records:1", buffer.getvalue(), {"Env": ["PATH=/bin"], "Cmd": ["server"]})
    return registry


def write_compose_file(desk, app, port=8080):
    service = {"image": f"127.0.0.1:{PORT}/records:1", "restart": "always", "ports": [f"{port}:{port}"]}
    (desk / app).mkdir(exist_ok=True)
    (desk / app / "compose.yml").write_text(json.dumps({"services": {app: service | {"volumes": MOUNTS[app]}}}))


class Client:
    """Each write is answered with all records of its folder, so data that is hidden only for a moment is noticed too."""

    def __init__(self, network, address):
        self.network = network
        self.address = address
        self.confirmed = {folder: {} for folder in FOLDERS}
        """When each record was confirmed."""
        self.cuts_s = []
        """The spans of time in which the Pi that ran this app lost its power."""
        self.faults = []
        self.served_s = 0.0
        """When the last round began in which all folders were served."""
        self.failed_s = 0.0
        self.turn = threading.Lock()
        """Hold it to pause the client."""
        self._count = 0

    def call(self, script, query=""):
        """Return the words of a complete answer, or None."""
        connection = HTTPConnection(self.address, 8080, timeout=5)
        with self.network.enter(), suppress(OSError, HTTPException), closing(connection):
            connection.request("GET", f"/cgi-bin/{script}?{query}")
            words = connection.getresponse().read().decode(errors="replace").split()
            if words[-1:] == ["end"]:
                return words[:-1]
        return None

    def write(self, folder):
        self._count += 1
        served = self.call("write", f"{folder}-{self._count}")
        if served is None:
            self.failed_s = time.monotonic()
            return False
        confirmed = self.confirmed[folder]
        confirmed[str(self._count)] = time.monotonic()
        missing = {record: confirmed.pop(record) for record in confirmed.keys() - set(served)}
        if lost := [int(record) for record, confirmed_s in missing.items() if not self._may_be_lost(confirmed_s)]:
            self.faults.append(f"{len(lost)} records are missing from /{folder}, from number {min(lost)} on")
        return True

    def _may_be_lost(self, confirmed_s):
        return any(began_s - KEEP_S <= confirmed_s <= ended_s for began_s, ended_s in self.cuts_s)

    @contextmanager
    def writing(self):
        is_over = threading.Event()

        def write_rounds():
            while not is_over.wait(1.0):
                with self.turn:
                    began_s = time.monotonic()
                    if all(map(self.write, FOLDERS)):
                        self.served_s = began_s

        thread = threading.Thread(target=write_rounds)
        thread.start()
        try:
            yield
        finally:
            is_over.set()
            thread.join()
