"""Reads and writes the settings of this Pi's Pi-hole (ftl.pi-hole.net/master/docs). It is a part of pihole-sync."""

import hashlib
import http.client
import io
import json
import os
import sqlite3
import zipfile
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from typing import Any

TABLE_NAMES = ("group", "adlist", "adlist_by_group", "domainlist", "domainlist_by_group", "client", "client_by_group")
LISTINGS = ("groups", "lists", "domains", "clients")
"""The paths of the API that show these tables."""
OWN_COLUMNS = {"date_added", "date_modified", "date_updated", "number", "invalid_domains", "status", "abp_entries"}
"""The columns in which each Pi-hole has its own values."""
SECTIONS = ("dns", "dhcp", "resolver", "database", "webserver", "misc")
OWN_KEYS = {"dns.blocking.active", "dhcp.active", "misc.readOnly"}
OWN_KEYS |= {f"webserver.api.{key}" for key in ("password", "pwhash", "totp_secret")}
GRAVITY = "etc/pihole/gravity.db"
"""The database in Teleporter's archive."""
FIRST_LIST = "Migrated from /etc/pihole/adlists.list"
DOWNLOAD_FAILED = 4
"""The status of a list of which gravity.sh has no copy either."""


class RefusedError(Exception):
    """A Pi-hole or another Pi has answered with an error."""


FAILURES = (RefusedError, OSError, http.client.HTTPException, ValueError, LookupError, TypeError, zipfile.BadZipFile)


@dataclass
class Setting:
    """A part of the settings, as a Pi-hole has it now."""

    value: Any
    digest: str
    is_default: bool
    restarts: bool = False
    """Whether Pi-hole restarts when it is written."""


def compute_digest(value: object) -> str:
    """Return a short SHA-256 digest of the value's JSON form."""
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


class Pihole:
    """A client for the API of this Pi's own Pi-hole."""

    def __init__(self, port: int, password: str) -> None:
        self._port = port
        self._password = password
        self._session = ""
        self._exported = ("", b"")
        self._uptime_ms = 0.0

    def ask(self, method: str, path: str, body: object = None, kind: str = "application/json", most_s: int = 30) -> bytes:
        """Send a request to Pi-hole's API, log in if needed, and return the answer's body. Raises RefusedError.

        The session is kept, since Pi-hole allows only a few.
        """
        status, answer = self._send(method, path, body, kind, most_s)
        if status == 401:
            status, answer = self._send("POST", "auth", {"password": self._password}, "application/json", 30)
            if status == 200:
                self._session = json.loads(answer)["session"]["sid"] or ""
                status, answer = self._send(method, path, body, kind, most_s)
        if status == 401 or (status == 400 and b"2FA" in answer):
            raise RefusedError("no login. Switch 2FA off, or run: picluster services password pihole")
        if status >= 300:
            raise RefusedError(f"Pi-hole answers {status} to {path}: {answer[:300].decode(errors='replace')}")
        return answer

    def _send(self, method: str, path: str, body: object, content_type: str, timeout_s: int) -> tuple[int, bytes]:
        """Send one HTTP request to Pi-hole's API with the present session, and return the status and the body."""
        content = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        with closing(http.client.HTTPConnection("127.0.0.1", self._port, timeout=timeout_s)) as connection:
            connection.request(method, f"/api/{path}", content, {"Content-Type": content_type, "X-FTL-SID": self._session})
            response = connection.getresponse()
            return response.status, response.read()

    def keys(self) -> dict[str, Setting]:
        """Fetch the configuration keys that are synchronized, by dotted name. Those that a variable fixes are left out."""

        def flatten_keys(name: str, tree: dict[str, Any]) -> Iterator[tuple[str, Setting]]:
            """Yield the dotted name and the setting of each synchronized key in this branch of the configuration."""
            if "flags" not in tree:
                for key, branch in tree.items():
                    yield from flatten_keys(f"{name}.{key}", branch)
            elif name not in OWN_KEYS and not tree["flags"]["env_var"]:
                value = tree["value"]
                yield name, Setting(value, compute_digest(value), not tree["modified"], tree["flags"]["restart_dnsmasq"])

        sections = json.loads(self.ask("GET", "config?detailed=true"))["config"]
        return dict(pair for name in SECTIONS for pair in flatten_keys(name, sections[name]))

    def export_archive(self, keys: dict[str, Setting]) -> bytes:
        """Return Pi-hole's Teleporter archive, which is cached until the settings change or Pi-hole restarts.

        FTL before its pull request 3091 never frees an archive. A restart may bring other files.
        """
        listings = [json.loads(self.ask("GET", name))[name] for name in LISTINGS]
        state = compute_digest([listings, {name: setting.digest for name, setting in keys.items()}])
        uptime_ms = json.loads(self.ask("GET", "info/ftl"))["ftl"]["uptime"]
        if state != self._exported[0] or uptime_ms <= self._uptime_ms:
            self._exported = state, self.ask("GET", "teleporter")
        self._uptime_ms = uptime_ms
        return self._exported[1]

    def set_keys(self, values: dict[str, Any]) -> None:
        """Write these configuration keys, given by dotted name, into Pi-hole."""
        tree: dict[str, Any] = {}
        for name, value in values.items():
            *path, key = name.split(".")
            branch = tree
            for step in path:
                branch = branch.setdefault(step, {})
            branch[key] = value
        self.ask("PATCH", "config", {"config": tree})

    def import_tables(self, database: bytes) -> None:
        """Replace Pi-hole's lists, domains, groups and clients by those in this gravity database, through Teleporter."""
        with io.BytesIO() as buffer:
            with zipfile.ZipFile(buffer, "w") as files:
                files.writestr(GRAVITY, database)
            archive = buffer.getvalue()
        boundary = os.urandom(16).hex()
        selection = json.dumps({"config": False, "dhcp_leases": False, "gravity": dict.fromkeys(TABLE_NAMES, True)})
        head = f"--{boundary}\r\nContent-Disposition: form-data; name="
        preamble = f'{head}"import"\r\n\r\n{selection}\r\n{head}"file"; filename="sync.zip"\r\n\r\n'
        body = preamble.encode() + archive + f"\r\n--{boundary}--\r\n".encode()
        self.ask("POST", "teleporter", body, f"multipart/form-data; boundary={boundary}")


class Tables:
    """The rows of the synchronized tables in a gravity database."""

    def __init__(self, database: bytes) -> None:
        """Load the rows from the bytes of an SQLite database. Raises ValueError if they cannot be read."""
        try:
            with closing(sqlite3.connect(":memory:")) as connection:
                connection.deserialize(database)
                connection.row_factory = sqlite3.Row
                self._rows = {name: list(map(dict, connection.execute(f'SELECT * FROM "{name}"'))) for name in TABLE_NAMES}  # noqa: S608
        except sqlite3.Error as error:
            raise ValueError(f"the tables cannot be read: {error}") from error

    def digest(self, *names: str) -> str:
        """Return a digest of the named tables, without the columns in which each Pi-hole has its own values."""
        shared = ([name, *(row[key] for key in row if key not in OWN_COLUMNS)] for name in names for row in self._rows[name])
        return compute_digest(sorted(map(json.dumps, shared)))

    @property
    def is_default(self) -> bool:
        """Whether the tables are those of a new Pi-hole: only its first list and group, and no domains or clients."""
        lists = [row["comment"] for row in self._rows["adlist"]]
        return lists == [FIRST_LIST] and not (self._rows["domainlist"] or self._rows["client"] or self._rows["group"][1:])

    @property
    def failed_lists(self) -> int:
        """The number of enabled lists whose download has failed."""
        return sum(bool(row["enabled"]) and row["status"] == DOWNLOAD_FAILED for row in self._rows["adlist"])
