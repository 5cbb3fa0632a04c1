"""Clients of the household's programs. Each speaks its program's own protocol, and raises one of `ERRORS` if that fails.

A `Store` takes numbered records: `write` returns when the program has confirmed one, and `read` returns those that it has.
"""

from __future__ import annotations

import http.client
import json
import secrets
import socket
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Protocol
from urllib.parse import urlencode

import dns.exception
import dns.message
import dns.query
import paho.mqtt.client as mqtt
import pg8000.exceptions
import pg8000.native

TIMEOUT_S = 5.0
READING_S = 60.0
ERRORS = (OSError, http.client.HTTPException, pg8000.exceptions.Error, dns.exception.DNSException)


class Store(Protocol):
    def write(self, number: int) -> None: ...

    def read(self) -> frozenset[int]: ...


def request(host: str, port: int, method: str, path: str, body=None, headers=None, timeout_s: float = TIMEOUT_S) -> bytes:
    with closing(http.client.HTTPConnection(host, port, timeout=timeout_s)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        content = response.read()
    if response.status >= 300:
        raise ConnectionError(f"{method} {path}: {response.status} {content[:200].decode(errors='replace')}")
    return content


def resolve(server: str, name: str, timeout_s: float = TIMEOUT_S) -> str:
    answer = dns.query.udp(dns.message.make_query(name, "A"), server, timeout=timeout_s).answer
    if not answer:
        raise ConnectionError(f"{server} does not know {name}")
    return answer[-1][0].address


class HomeAssistant:
    """By its REST API (developers.home-assistant.io/docs/api/rest, /docs/auth_api). Records are states of one sensor."""

    PORT = 8123
    SENSOR = "sensor.household"

    def __init__(self, address: str, secrets_folder: Path) -> None:
        self._address, self._token = address, ""
        self._password = (secrets_folder / "home-assistant-first-password").read_text().strip()
        self._client = {"client_id": f"http://{address}:{self.PORT}/"}

    def onboarding(self) -> dict[str, bool]:
        """Whether each step is done."""
        return {step["step"]: step["done"] for step in self._call("GET", "/api/onboarding")}

    def onboard(self) -> None:
        """The steps of the first page, as a browser takes them."""
        assert self.onboarding()["user"], "any visitor could create the owner's account"
        self.log_in()
        for step in ("core_config", "analytics"):
            self._call("POST", f"/api/onboarding/{step}", {}, READING_S)
        self._call("POST", "/api/onboarding/integration", {**self._client, "redirect_uri": self._client["client_id"]})

    def log_in(self) -> None:
        """Get a new token by user name and password."""
        start = {**self._client, "handler": ["homeassistant", None], "redirect_uri": self._client["client_id"]}
        flow = self._call("POST", "/auth/login_flow", start)["flow_id"]
        login = {**self._client, "username": "owner", "password": self._password}
        answer = self._call("POST", f"/auth/login_flow/{flow}", login, READING_S)
        if answer["type"] != "create_entry":
            raise PermissionError(f"Home Assistant refuses the login: {answer.get('errors')}")
        self._redeem(answer["result"])

    def configuration(self) -> dict:
        return self._call("GET", "/api/config")

    def count(self) -> int:
        """Increments a counter, and returns its value; 0 while there is none."""
        changed = self._call("POST", "/api/services/counter/increment", {"entity_id": "counter.visits"})
        return sum(int(state["state"]) for state in changed if state["entity_id"] == "counter.visits")

    def write(self, number: int) -> None:
        if time.monotonic() > self._expires_s:
            self._fetch_token({"grant_type": "refresh_token", "refresh_token": self._refresh_token})
        # It accepts states before its recorder has started, and does not record those.
        if self._call("GET", "/api/core/state")["state"] != "RUNNING":
            raise ConnectionError("Home Assistant is starting or stopping")
        self._call("POST", f"/api/states/{self.SENSOR}", {"state": str(number)})

    def read(self) -> frozenset[int]:
        query = urlencode({"filter_entity_id": self.SENSOR, "end_time": "2100-01-01T00:00:00Z", "minimal_response": ""})
        found = self._call("GET", f"/api/history/period/2020-01-01T00:00:00Z?{query}", None, READING_S)
        return frozenset(int(state["state"]) for states in found for state in states if state["state"].isdecimal())

    @contextmanager
    def subscribed(self, hear: Callable[[int], None]) -> Iterator[None]:
        """A websocket that only listens, as that of an open page. It connects again a second after an error.
        `hear` is called after each login."""
        over = threading.Event()

        def listen() -> None:
            while not over.is_set():
                with suppress(OSError), socket.create_connection((self._address, self.PORT)) as connection:
                    self._listen(connection, hear, over)
                over.wait(1)

        threading.Thread(target=listen, daemon=True).start()
        try:
            yield
        finally:
            over.set()

    def _listen(self, connection: socket.socket, hear: Callable[[int], None], over: threading.Event) -> None:
        """RFC 6455, for the short frames of a login and of pings. A mask of zeros leaves the text as it is."""
        upgrade = "Upgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: "
        connection.sendall(f"GET /api/websocket HTTP/1.1\r\nHost: {self._address}\r\n{upgrade}{'A' * 22}==\r\n\r\n".encode())
        login = json.dumps({"type": "auth", "access_token": self._token}).encode()
        while not over.is_set() and (received := connection.recv(4_096)):
            if b"auth_required" in received:
                connection.sendall(b"\x81\xfe" + len(login).to_bytes(2) + bytes(4) + login)
            elif b"auth_ok" in received:
                hear(0)
            elif received == b"\x89\x00":
                connection.sendall(b"\x8a\x80" + bytes(4))
            elif received.startswith(b"HTTP/1.1 4"):
                return

    def _redeem(self, code: str) -> None:
        self._refresh_token = self._fetch_token({"grant_type": "authorization_code", "code": code})["refresh_token"]

    def _fetch_token(self, grant: dict[str, str]) -> dict:
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        answer = json.loads(request(self._address, self.PORT, "POST", "/auth/token", urlencode(self._client | grant), form))
        self._token, self._expires_s = answer["access_token"], time.monotonic() + answer["expires_in"] / 2
        return answer

    def _call(self, method: str, path: str, body=None, timeout_s: float = TIMEOUT_S):
        headers = {"Authorization": f"Bearer {self._token}"} if self._token else {}
        text = None if body is None else json.dumps(body)
        return json.loads(request(self._address, self.PORT, method, path, text, headers, timeout_s))


class Broker:
    """By MQTT. Records are retained messages, confirmed by PUBACK."""

    PORT = 1883
    PER_TOPIC = 500
    """Mosquitto drops messages if more than 1,000 wait for one subscriber, so records are read in groups."""

    def __init__(self, address: str, password: str) -> None:
        self._address, self._password, self._highest = address, password, 0

    def write(self, number: int) -> None:
        self._highest = max(self._highest, number)
        with self._connected() as client:
            message = client.publish(f"household/{number // self.PER_TOPIC}/{number}", str(number), qos=1, retain=True)
            self._loop(client, message.is_published)

    def read(self) -> frozenset[int]:
        groups = range(self._highest // self.PER_TOPIC + 1)
        return frozenset(int(text) for group in groups for text in self.retained(f"household/{group}/#").values())

    def retained(self, pattern: str) -> dict[str, str]:
        """The retained messages by topic. They are complete when a message that was published afterwards has come back."""
        found, end = {}, f"end/{secrets.token_hex(8)}"
        with self._connected() as client:
            client.on_message = lambda _client, _data, message: found.update({message.topic: message.payload.decode()})
            client.subscribe([(pattern, 0), (end, 0)])
            client.publish(end, "end")
            self._loop(client, lambda: end in found)
        del found[end]
        return found

    @contextmanager
    def subscribed(self, hear: Callable[[int], None]) -> Iterator[None]:
        """A client that only listens, with the library's defaults: a keepalive of a minute, and a second before it connects
        again. `hear` gets each record that is written."""
        client = self._client()
        client.on_connect = lambda *_: client.subscribe("household/#")
        client.on_message = lambda _client, _data, message: hear(int(message.payload))
        client.connect(self._address, self.PORT)
        client.loop_start()
        try:
            yield
        finally:
            client.disconnect()
            client.loop_stop()

    def _client(self) -> mqtt.Client:
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
        client.username_pw_set("home", self._password)
        return client

    @contextmanager
    def _connected(self) -> Iterator[mqtt.Client]:
        client = self._client()
        client.connect(self._address, self.PORT)
        try:
            self._loop(client, client.is_connected)
            yield client
        finally:
            client.disconnect()

    @staticmethod
    def _loop(client: mqtt.Client, done: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        try:
            while not done():
                if code := client.loop(0.2):
                    raise ConnectionError(mqtt.error_string(code))
                if time.monotonic() > deadline:
                    raise TimeoutError("the broker does not answer")
        except RuntimeError as error:  # of `is_published`, if the message could not be sent
            raise ConnectionError(error) from error


class Database:
    """By PostgreSQL's protocol. Records are rows, confirmed by their commit."""

    PORT = 5432

    def __init__(self, address: str, password: str) -> None:
        self._address, self._password, self._connection = address, password, None

    def write(self, number: int) -> None:
        self._run("INSERT INTO records VALUES (:number)", number=number)

    def read(self) -> frozenset[int]:
        return frozenset(number for (number,) in self._run("SELECT number FROM records"))

    def column(self, query: str) -> set[str]:
        return {value for (value,) in self._run(query)}

    def _run(self, statement: str, **values: int) -> list:
        """Keeps its connection until that fails, as applications do."""
        connection, self._connection = self._connection, None
        if connection is None:
            login = {"password": self._password, "timeout": TIMEOUT_S, "ssl_context": False}
            connection = pg8000.native.Connection("postgres", self._address, port=self.PORT, **login)
            connection.run("CREATE TABLE IF NOT EXISTS records (number integer)")
        rows = connection.run(statement, **values)
        self._connection = connection
        return rows


class Folder:
    """By HTTP, at `folder_server.py`. Records are files, confirmed after fsync."""

    PORT = 8090

    def __init__(self, address: str) -> None:
        self._address = address

    def write(self, number: int) -> None:
        request(self._address, self.PORT, "PUT", f"/record-{number}", str(number))

    def read(self) -> frozenset[int]:
        return records_in(request(self._address, self.PORT, "GET", "/", timeout_s=READING_S).decode())

    def upload(self, name: str, content: bytes) -> None:
        request(self._address, self.PORT, "PUT", f"/large-{name}", content, timeout_s=READING_S)

    def delete_uploads(self) -> None:
        request(self._address, self.PORT, "DELETE", "/large-", timeout_s=READING_S)


def records_in(listing: str) -> frozenset[int]:
    """The records among these file names."""
    return frozenset(int(name.removeprefix("record-")) for name in listing.split() if name.startswith("record-"))
