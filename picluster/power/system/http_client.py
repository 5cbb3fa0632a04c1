"""Sends one HTTP request to a power device, with limited time and size, and with its password if required.

It uses the standard library's `http.client`, since proxies and redirections are not wanted. The digest authentication of
`urllib` only supports MD5 and SHA-1, while plugs require SHA-256 (RFC 7616).

Each request gets a new challenge, so its count is always one. Shelly's firmware 2.0 refuses any other count for a new
challenge (its changelog, 2026-07); older versions did not check it.
"""

from __future__ import annotations

import hashlib
import http.client
import json
import secrets
import socket
import threading
from base64 import b64encode
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, Self
from urllib.request import parse_http_list, parse_keqv_list

from picluster.errors import PowerError
from picluster.power.system.device_secrets import redact_device_secrets

REQUEST_TIMEOUT_S = 5.0
"""Timeout of a request: devices need a tenth of a second, more while their Wi-Fi sleeps."""
MOST_BYTES = 64 * 1024
LONGEST_EXCERPT = 120
FIRST_NONCE_COUNT = "00000001"
UNAUTHORIZED = 401


class SilentError(PowerError):
    """A device that accepts connections, but does not answer."""


class HttpDevice:
    """The HTTP client for one power device, with its address and login."""

    def __init__(
        self, host: str, port: int = 80, user: str = "", password: str = "", longest_s: float = REQUEST_TIMEOUT_S
    ) -> None:
        self.user = user
        self.password = password
        self._host = host
        self._port = port
        self._longest_s = longest_s

    def get_json(self, path: str, purpose: str, *, as_own_page: bool = False) -> dict[str, Any]:
        """Send a GET request, log in if the device demands it, and return the JSON object in the answer.

        Messages contain `purpose` in place of the path, which may include a password. `as_own_page` sends the request as if
        from the device's own web page. Raises PowerError.
        """
        status, challenge, body = self._send_request(path, purpose, {}, as_own_page=as_own_page)
        if status == UNAUTHORIZED and self.password and challenge:
            authorization = {"Authorization": self._build_authorization(challenge, path, purpose)}
            status, _, body = self._send_request(path, purpose, authorization, as_own_page=as_own_page)
        if status == UNAUTHORIZED:
            raise self.build_login_error(purpose)
        if status != http.client.OK:
            raise PowerError(f"{self} responded with HTTP status {status} when asked {purpose}: {self.format_excerpt(body)}")
        return self._parse_json(body, purpose)

    def build_login_error(self, purpose: str) -> PowerError:
        """Return the error for a missing or wrong password. `purpose` says what the device was asked."""
        if self.password:
            return PowerError(
                f"{self} rejected the login of {self.user} with the password from the cluster's secrets when asked {purpose}"
            )
        return PowerError(
            f"{self} requires a password when asked {purpose}; "
            "set `secret` in the inventory to the password's file name (docs/guides/power.md)"
        )

    def _parse_json(self, body: bytes, purpose: str) -> dict[str, Any]:
        """Return the JSON object in the body of a response. Raises PowerError for anything else."""
        try:
            answer = json.loads(body)
        except ValueError:
            answer = None
        if not isinstance(answer, dict):
            raise PowerError(f"{self} sent an unexpected response when asked {purpose}: {self.format_excerpt(body)}")
        return answer

    def _send_request(
        self, path: str, purpose: str, headers: Mapping[str, str], *, as_own_page: bool = False
    ) -> tuple[int, str, bytes]:
        """Send one GET request, and return (status, the header WWW-Authenticate, body). Raises PowerError. `purpose`
        completes "when asked …" in that error, which is a SilentError if no answer came. `as_own_page` adds a Referer with
        the device's address to `headers`, as if its own web page asked."""
        connection = http.client.HTTPConnection(self._host, self._port, timeout=self._longest_s)
        try:
            connection.connect()
            with _SocketDeadline(connection.sock, self._longest_s):
                referer = {"Referer": f"http://{connection.sock.getpeername()[0]}/"} if as_own_page else {}
                connection.request("GET", path, headers={"Connection": "close", **referer, **headers})
                response = connection.getresponse()
                body = response.read(MOST_BYTES)
        except TimeoutError as error:
            raise SilentError(f"{self} did not respond within {self._longest_s:g} s when asked {purpose}") from error
        except http.client.RemoteDisconnected as error:
            raise SilentError(f"{self} closed the connection without responding when asked {purpose}") from error
        except OSError as error:
            raise PowerError(f"{self} was unreachable when asked {purpose}: {error.strerror or error}") from error
        except http.client.HTTPException as error:
            raise PowerError(f"{self} sent an invalid HTTP response when asked {purpose}") from error
        finally:
            connection.close()
        return response.status, response.headers.get("WWW-Authenticate", ""), body

    def _build_authorization(self, challenge: str, path: str, purpose: str) -> str:
        """Return the header `Authorization` for a Basic or Digest challenge. Raises PowerError for any other."""
        scheme = challenge.partition(" ")[0].lower()
        if scheme == "basic":
            return f"Basic {self._encode_basic_credentials()}"
        try:
            return build_digest_header(challenge, self.user, self.password, path, secrets.token_urlsafe(24))
        except ValueError as error:
            raise PowerError(f"{self} requires unsupported authentication when asked {purpose}: {error}") from None

    def format_excerpt(self, body: bytes) -> str:
        """Return the beginning of a response for a message: printable, and without the password, which some devices
        repeat."""
        text = self.redact_password(body.decode(errors="replace"))[: LONGEST_EXCERPT * 4]
        visible = " ".join("".join(character if character.isprintable() else " " for character in text).split())
        return (visible if len(visible) <= LONGEST_EXCERPT else f"{visible[:LONGEST_EXCERPT]}…") or "nothing"

    def redact_password(self, text: str) -> str:
        """Return the text with this device's password hidden, also in its Basic encoding."""
        return redact_device_secrets(text, [self.password, self._encode_basic_credentials()])

    def _encode_basic_credentials(self) -> str:
        return b64encode(f"{self.user}:{self.password}".encode()).decode("ascii")

    def __str__(self) -> str:
        return self._host if self._port == http.client.HTTP_PORT else f"{self._host} port {self._port}"


def build_digest_header(challenge: str, user: str, password: str, path: str, client_nonce: str) -> str:
    """Return the header `Authorization` for a GET, from the header `WWW-Authenticate` (RFC 7616 section 3.4). `challenge` is
    the latter's value, and `client_nonce` a fresh random text that enters the hash.

    Raises ValueError for other schemes than Digest, other algorithms than SHA-256, and a protection that includes the body.
    """
    scheme, _, rest = challenge.partition(" ")
    if scheme.lower() != "digest":
        raise ValueError(f"scheme {scheme[:20]}")
    parameters = {name.lower(): value for name, value in parse_keqv_list(parse_http_list(rest)).items()}
    if parameters.get("algorithm", "MD5").upper() != "SHA-256":
        raise ValueError(f"algorithm {parameters.get('algorithm', 'MD5')[:20]}")
    if "auth" not in [word.strip() for word in parameters.get("qop", "").split(",")]:
        raise ValueError("no quality of protection `auth`")
    realm = parameters.get("realm", "")
    nonce = parameters.get("nonce", "")
    credentials_hash = _hash_fields(user, realm, password)
    request_hash = _hash_fields("GET", path)
    fields = {
        "username": user,
        "realm": realm,
        "nonce": nonce,
        "uri": path,
        "cnonce": client_nonce,
        "response": _hash_fields(credentials_hash, nonce, FIRST_NONCE_COUNT, client_nonce, "auth", request_hash),
        # An empty one must be returned as well, since some devices require it.
        **({"opaque": parameters["opaque"]} if "opaque" in parameters else {}),
    }
    quoted = ", ".join(f'{name}="{value}"' for name, value in fields.items())
    return f"Digest {quoted}, algorithm=SHA-256, qop=auth, nc={FIRST_NONCE_COUNT}"


def _hash_fields(*parts: str) -> str:
    return hashlib.sha256(":".join(parts).encode()).hexdigest()


class _SocketDeadline:
    """Closes a connection after the timeout. A socket's own timeout restarts with each piece of data, so it is not
    enough."""

    def __init__(self, connected: socket.socket, longest_s: float) -> None:
        self.ran_out = False
        self._connected = connected
        self._timer = threading.Timer(longest_s, self._expire)
        self._timer.daemon = True

    def __enter__(self) -> Self:
        self._timer.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._timer.cancel()
        if self.ran_out:
            raise TimeoutError

    def _expire(self) -> None:
        """Note that the time has run out, and shut the socket down to end any waiting read."""
        self.ran_out = True
        with suppress(OSError):
            self._connected.shutdown(socket.SHUT_RDWR)
