"""Power devices that are played: HTTP servers on the loopback that answer as the makers' documents say, and a fence agent.

Each can be told to misbehave: to take an order and stay as it is, to want a password, to say nothing.
"""

from __future__ import annotations

import hashlib
import json
import re
import socket
import stat
import threading
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from tests.support.python import SHEBANG

Reply = tuple[int, dict[str, str], bytes]
"""Status, headers, body."""
NOTHING: Reply = (0, {}, b"")
"""It hangs up."""
NOT_FOUND: Reply = (404, {}, b"Not Found")


@dataclass(frozen=True)
class Request:
    target: str
    path: str
    query: Mapping[str, str]
    authorization: str
    referer: str


class Played:
    """A device with some outlets."""

    first = 0

    def __init__(self, *, outlets: int = 2, password: str = "") -> None:
        self.on = dict.fromkeys(range(self.first, self.first + outlets), True)
        self.password = password
        self.obeys = True
        self.requests: list[str] = []

    def answer(self, target: str, headers: Mapping[str, str]) -> Reply:
        self.requests.append(target)
        split = urlsplit(target)
        query = {name: values[-1] for name, values in parse_qs(split.query).items()}
        return self._answer(Request(target, split.path, query, headers.get("Authorization", ""), headers.get("Referer", "")))

    def _answer(self, request: Request) -> Reply:
        raise NotImplementedError

    def _turn(self, outlet: int, on: bool) -> None:
        if self.obeys:
            self.on[outlet] = on


def told(words: object, status: int = 200) -> Reply:
    return status, {"Content-Type": "application/json"}, json.dumps(words).encode()


class FirstShelly(Played):
    """shelly-api-docs.shelly.cloud/gen1: `/relay/N`, basic authentication, `/shelly` for everybody."""

    def _answer(self, request: Request) -> Reply:
        if request.path == "/shelly":
            return told({"type": "SHPLG-S", "mac": "5ECF7F1632E8", "auth": bool(self.password), "fw": "v1.14.0"})
        given = request.authorization.partition("Basic ")[2]
        if self.password and b64decode(given).decode() != f"admin:{self.password}":
            return 401, {"WWW-Authenticate": 'Basic realm="shellyplug-s"'}, b"401 Unauthorized"
        found = re.fullmatch(r"/relay/(\d+)", request.path)
        if not found or int(found[1]) not in self.on:
            return NOT_FOUND
        if "turn" in request.query:
            self._turn(int(found[1]), request.query["turn"] == "on")
        return told({"ison": self.on[int(found[1])], "has_timer": False, "source": "http"})


class LaterShelly(Played):
    """shelly-api-docs.shelly.cloud/gen2: RPC over HTTP, digest authentication by RFC 7616, as firmware 2.0 does it: a
    challenge that is used for the first time has the count one."""

    realm = "shellyplusplugs-a8032abe54dc"

    def __init__(self, *, outlets: int = 2, password: str = "") -> None:
        super().__init__(outlets=outlets, password=password)
        self._challenges: set[str] = set()

    def _answer(self, request: Request) -> Reply:
        if request.path == "/shelly":
            return told({"id": self.realm, "gen": 2, "auth_en": bool(self.password), "app": "PlusPlugS"})
        if self.password and not self._opened(request.target, request.authorization):
            challenge = b64encode(f"challenge {len(self.requests)}".encode()).decode() + "=="
            self._challenges.add(challenge)
            asked = f'Digest qop="auth", realm="{self.realm}", nonce="{challenge}", algorithm=SHA-256, opaque=""'
            return 401, {"WWW-Authenticate": asked}, b""
        number = int(request.query.get("id", "-1"))
        if number not in self.on:
            return told({"code": -105, "message": f"Argument 'id', value {number} not found!"}, 500)
        if request.path == "/rpc/Switch.Set":
            was_on = self.on[number]
            self._turn(number, request.query["on"] == "true")
            return told({"was_on": was_on})
        if request.path == "/rpc/Switch.GetStatus":
            return told({"id": number, "source": "http", "output": self.on[number], "apower": 0.0})
        return NOT_FOUND

    def _opened(self, target: str, header: str) -> bool:
        scheme, _, rest = header.partition(" ")
        given = {name: value.strip('"') for name, value in re.findall(r'(\w+)=("[^"]*"|[^",\s]+)', rest)}
        if scheme != "Digest" or given.get("nonce") not in self._challenges or given["nc"] != "00000001":
            return False
        self._challenges.remove(given["nonce"])

        def hashed(text: str) -> str:
            return hashlib.sha256(text.encode()).hexdigest()

        own, asked = hashed(f"admin:{self.realm}:{self.password}"), hashed(f"GET:{target}")
        wanted = hashed(f"{own}:{given['nonce']}:00000001:{given['cnonce']}:auth:{asked}")
        return (given["uri"], given["response"], "opaque" in given) == (target, wanted, True)


class PlayedTasmota(Played):
    """tasmota.github.io/docs/Commands: `/cm`, with user and password in the request; a wrong one is told with status 200.
    As from version 15.5 on, whoever does not ask as one of its own pages gets no answer."""

    first = 1
    address = "127.0.0.1"

    def _answer(self, request: Request) -> Reply:
        if request.path != "/cm":
            return NOT_FOUND
        if not request.referer.startswith(f"http://{self.address}/"):
            return NOTHING
        if self.password and (request.query.get("user"), request.query.get("password")) != ("admin", self.password):
            return told({"WARNING": "Need user=<username>&password=<password>"})
        command = request.query.get("cmnd", "")
        if command.startswith("Backlog "):
            self._command(command.removeprefix("Backlog ").split("; ")[0])
            return told({"WARNING": "Enable weblog 2 if response expected"})
        return self._command(command)

    def _command(self, command: str) -> Reply:
        found = re.fullmatch(r"Power(\d+)(?: (on|off))?", command, re.IGNORECASE)
        if not found or int(found[1]) not in self.on:
            return told({"Command": "Unknown"})
        number = int(found[1])
        if found[2]:
            self._turn(number, found[2].lower() == "on")
        name = "POWER" if len(self.on) == 1 else f"POWER{number}"
        return told({name: "ON" if self.on[number] else "OFF"})


@contextmanager
def served(answer: Callable[[str, Mapping[str, str]], Reply], place: tuple[str, int] = ("127.0.0.1", 0)) -> Iterator[int]:
    """Answers every GET so, while the block lasts; the port."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            status, headers, body = answer(self.path, {name: str(value) for name, value in self.headers.items()})
            if not status:
                return
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            """Nobody reads it."""

    server = ThreadingHTTPServer(place, Handler)
    thread = threading.Thread(target=server.serve_forever, args=(0.02,))
    thread.start()
    try:
        yield server.server_address[1]
    finally:
        server.shutdown()
        thread.join()
        server.server_close()


@contextmanager
def listening(drip: bytes = b"") -> Iterator[int]:
    """Takes connections, and says nothing; or one byte of these now and then."""
    over = threading.Event()
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(0.02)

        def serve() -> None:
            callers: list[socket.socket] = []
            at = 0
            while not over.is_set():
                with suppress(TimeoutError):
                    callers.append(server.accept()[0])
                for caller in callers if at < len(drip) else ():
                    try:
                        caller.sendall(drip[at : at + 1])
                    except OSError:
                        callers.remove(caller)
                        break
                at += bool(callers)
            for caller in callers:
                caller.close()

        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield server.getsockname()[1]
        finally:
            over.set()
            thread.join()


FENCE_AGENT = """\
{shebang}
import pathlib, sys, time
given = dict(line.strip().partition("=")[::2] for line in sys.stdin if line.strip() and not line.startswith("#"))
with open("{place}/told", "a") as file:
    print(sorted(given.items()), file=file)
for name in set(given) - set("action ip login password plug username".split()):
    print(f"Parse error: Ignoring unknown option '{{name}}={{given[name]}}'", file=sys.stderr)
if given.get("password") != "sesame":
    sys.exit("Unable to connect/login to fencing device with password " + given.get("password", ""))
state = pathlib.Path("{place}") / given["plug"]
if given["action"] == "status":
    print("Status:", state.read_text().upper())
    sys.exit(0 if state.read_text() == "on" else 2)
if not (pathlib.Path("{place}") / "sticks").exists():
    state.write_text(given["action"])
print("Success: Powered", given["action"].upper())
"""


def fence_agent(place: Path) -> Path:
    """A program that speaks the FenceAgentAPI; outlet 3 is on. Its password is sesame."""
    (place / "3").write_text("on")
    program = place / "fence_played"
    program.write_text(FENCE_AGENT.format(shebang=SHEBANG, place=place))
    program.chmod(program.stat().st_mode | stat.S_IXUSR)
    return program
