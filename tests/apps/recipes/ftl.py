"""A stand-in for Pi-hole's API, since no registry of the tests has Pi-hole.

It follows FTL 6.4 (src/api, src/timers.c, src/zip/teleporter.c) and gravity.sh, also where they surprise:

- The timer of "disable for 5 minutes" is only in memory, while the switch is saved. Each import restarts it.
- Gravity answers 200 although lists have failed, and ends by putting back the tables of its start.
- An import brings the status of the lists, but not their domains.
- Each export loses memory.
"""

import copy
import email
import io
import json
import sqlite3
import threading
import zipfile
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

PASSWORD = "geheim"
GRAVITY = "etc/pihole/gravity.db"
COLUMNS = {
    "group": "id, name",
    "adlist": "address, enabled, comment, status",
    "domainlist": "domain, date_added",
    **dict.fromkeys(("client", "adlist_by_group", "domainlist_by_group", "client_by_group"), "id"),
}
LISTED = {"groups": "group", "lists": "adlist", "domains": "domainlist", "clients": "client"}
"""Their rows name their groups."""
DEFAULTS = {
    "dns.hosts": [],
    "dns.upstreams": [],
    "dns.cnameRecords": [],
    "dns.blocking.active": True,
    "dhcp.start": "",
    "dhcp.hosts": [],
    "resolver.resolveIPv4": True,
    "database.maxDBdays": 91,
    "misc.privacylevel": 0,
    "webserver.interface.theme": "default-auto",
    "webserver.api.app_pwhash": "",
    "webserver.api.pwhash": "",
}
BY_VARIABLE, RESTARTING = {"dns.upstreams"}, {"dns.upstreams", "dns.cnameRecords", "dhcp.start", "dhcp.hosts"}


class Ftl(ThreadingHTTPServer):
    def __init__(self, name, clock):
        super().__init__(("127.0.0.1", 0), Api)
        self.name, self.clock, self.sessions = name, clock, []
        self.restarts = self.downloads = self.exports = 0
        self.started_s = clock()
        self.unreachable_lists, self.other_files = set(), []
        self.may_end_download, self.has_begun_download = threading.Event(), threading.Event()
        self.may_end_download.set()
        self.empty_volume()

    def empty_volume(self):
        self.tables = {table: [] for table in COLUMNS}
        self.tables["group"] = [(0, "Default")]
        self.tables["adlist"] = [("https://example.org/first", 1, "Migrated from /etc/pihole/adlists.list", 1)]
        self.config = {**DEFAULTS, "dns.upstreams": [self.name], "webserver.api.pwhash": f"salted by {self.name}"}
        self.downloaded, self.until_s = {"https://example.org/first"}, None

    def restart(self):
        self.restarts, self.until_s, self.started_s = self.restarts + 1, None, self.clock()

    def set_blocking(self, blocking, timer=None):
        self.config["dns.blocking.active"], self.until_s = blocking, timer and self.clock() + timer

    @property
    def is_blocking(self):
        if self.until_s and self.until_s <= self.clock():
            self.set_blocking(not self.config["dns.blocking.active"])
        return self.config["dns.blocking.active"]

    def archive(self):
        with closing(sqlite3.connect(":memory:")) as database, io.BytesIO() as buffer:
            for table, rows in self.tables.items():
                database.execute(f'CREATE TABLE "{table}" ({COLUMNS[table]})')
                for row in rows:
                    database.execute(f'INSERT INTO "{table}" VALUES ({",".join("?" for _ in row)})', row)  # noqa: S608
            database.commit()
            with zipfile.ZipFile(buffer, "w") as files:
                files.writestr(GRAVITY, database.serialize())
                for name in self.other_files:
                    files.writestr(name, "")
            return buffer.getvalue()

    def restore(self, kind, body):
        form = email.message_from_bytes(f"Content-Type: {kind}\r\n\r\n".encode() + body).get_payload()
        fields = {part.get_param("name", header="Content-Disposition"): part for part in form}
        chosen = json.loads(fields["import"].get_payload())
        assert fields["file"].get_filename().endswith(".zip")
        assert not chosen["config"]
        tables = tables_in(fields["file"].get_payload(decode=True))
        self.tables |= {table: tables[table] for table in chosen["gravity"]}
        self.restart()

    def gravity(self):
        tables = copy.deepcopy(self.tables)
        self.has_begun_download.set()
        assert self.may_end_download.wait(60)
        self.downloaded = {row[0] for row in tables["adlist"]} - self.unreachable_lists
        tables["adlist"] = [(*row[:3], 1 if row[0] in self.downloaded else 4) for row in tables["adlist"]]
        self.tables, self.downloads = tables, self.downloads + 1

    def described(self):
        tree = {}
        for name, value in self.config.items():
            *path, key = name.split(".")
            branch = tree
            for step in path:
                branch = branch.setdefault(step, {})
            flags = {"env_var": name in BY_VARIABLE, "restart_dnsmasq": name in RESTARTING}
            branch[key] = {"value": value, "modified": value != DEFAULTS[name], "flags": flags}
        return tree

    def patch(self, tree):
        changes = dict(flat(tree))
        if changes.keys() & BY_VARIABLE:
            return 400, {"error": {"message": "Config items set via environment variables cannot be changed via the API"}}
        self.config |= changes
        if "webserver.api.app_pwhash" in changes:
            self.sessions.clear()
        if changes.keys() & RESTARTING:
            self.restart()
        return 200, {}


def tables_in(archive):
    with zipfile.ZipFile(io.BytesIO(archive)) as files, closing(sqlite3.connect(":memory:")) as database:
        database.deserialize(files.read(GRAVITY))
        return {table: database.execute(f'SELECT * FROM "{table}"').fetchall() for table in COLUMNS}  # noqa: S608


def flat(tree, above=""):
    for key, value in tree.items():
        yield from flat(value, f"{above}{key}.") if isinstance(value, dict) else [(above + key, value)]


class Api(BaseHTTPRequestHandler):
    def answer(self):
        ftl, body = self.server, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path == "/api/auth":
            if json.loads(body)["password"] != PASSWORD:
                return 401, {"session": {"valid": False}}
            ftl.sessions.append(f"sid{len(ftl.sessions)}")
            return 200, {"session": {"sid": ftl.sessions[-1]}}
        if self.headers.get("X-FTL-SID") not in ftl.sessions:
            return 401, {"error": {"key": "unauthorized"}}
        return self.serve(ftl, body)

    def serve(self, ftl, body):
        match self.command, self.path.removeprefix("/api/"):
            case "GET", "teleporter":
                ftl.exports += 1
                return 200, ftl.archive()
            case "GET", "groups" | "lists" | "domains" | "clients" as name:
                rows = [rows for table, rows in ftl.tables.items() if table.startswith(LISTED[name])]
                return 200, {name: rows, "took": ftl.clock()}
            case "GET", "info/ftl":
                return 200, {"ftl": {"uptime": (ftl.clock() - ftl.started_s) * 1_000}}
            case "POST", "teleporter":
                ftl.restore(self.headers["Content-Type"], body)
            case "GET", "config?detailed=true":
                return 200, {"config": ftl.described()}
            case "PATCH", "config":
                return ftl.patch(json.loads(body)["config"])
            case "POST", "action/gravity":
                ftl.gravity()
            case "POST", "dns/blocking":
                ftl.set_blocking(**json.loads(body))
            case "GET", "dns/blocking":
                switch = "enabled" if ftl.is_blocking else "disabled"
                return 200, {"blocking": switch, "timer": ftl.until_s and ftl.until_s - ftl.clock()}
            case _:
                return 404, {}
        return 200, {}

    def do_GET(self):
        status, content = self.answer()
        self.send_response(status)
        self.end_headers()
        self.wfile.write(content if isinstance(content, bytes) else json.dumps(content).encode())

    do_POST = do_PATCH = do_GET  # noqa: N815

    def log_message(self, *_words):
        pass
