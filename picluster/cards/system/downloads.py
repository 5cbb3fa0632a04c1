"""Downloads files from web servers, and resumes interrupted downloads.

Received data is kept, with the server's mark for the file (ETag, or else its modification date). The next request asks for
the rest, provided that the file still has that mark (RFC 9110, sections 13.1.5 and 14.2). The server then sends the rest, or
all of it if the file has changed or the server does not support ranges. Without a mark, a download starts again.

Proxies and certificates come from the user's environment (`urllib`: https_proxy, SSL_CERT_FILE). This machine itself is
asked without a proxy. An https address is never redirected to http, so the file comes from the named server.
"""

from __future__ import annotations

import http.client
import re
import ssl
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import field
from email.message import Message
from email.utils import mktime_tz, parsedate_tz
from typing import Protocol, TypeVar
from urllib.parse import urljoin, urlsplit

from picluster import __version__
from picluster.cards.catalogue import check_address, is_plain_http
from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.amounts import format_duration
from picluster.errors import ImageError

Value = TypeVar("Value")

PATIENCE_S = 20.0
"""Seconds with fewer than `FEWEST_BYTES` bytes after which the connection counts as broken."""
FEWEST_BYTES = 4096
CHUNK_BYTES = 1 << 18
MOST_REDIRECTIONS = 5
PAUSES_S = (1.0, 3.0, 9.0)
TRIES = len(PAUSES_S) + 1
"""Attempts in a row without data; any received data resets the count."""
DOCUMENT_PAUSES_S = (0.2, 1.0)
LONGEST_WAIT_S = 15
LONGEST_DOWNLOAD_WAIT_S = 120
"""If a server asks for a longer wait than these, the request fails at once."""
NEXT_PAGE = re.compile(r'<([^>]+)>[^,]*;\s*rel="?next\b')
REDIRECTIONS = frozenset({301, 302, 303, 307, 308})
TEMPORARY_STATUSES = frozenset({408, 425, 429, 500, 502, 503, 504})
"""Temporary errors of a server."""
BROKEN_CONNECTION_ERRORS = (ConnectionResetError, ConnectionAbortedError, BrokenPipeError, ssl.SSLEOFError)
CERTIFICATE_ADVICE = {
    **dict.fromkeys((9, 10), "Check this machine's clock"),
    **dict.fromkeys(
        (18, 19, 20),
        "Set SSL_CERT_FILE to its root certificate. If you use Python from python.org on a Mac, run its "
        "`Install Certificates.command`",
    ),
}
"""The advice for each X509_V_ERR code of OpenSSL: not yet valid, or expired; self-signed, or of an unknown issuer."""
NO_TLS_REASONS = frozenset({"WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG", "UNKNOWN_PROTOCOL"})
"""What the releases of OpenSSL make of an answer in plain text."""
LONGEST_MARK = 200
CONTENT_RANGE = re.compile(r"bytes (\d{1,15})-(\d{1,15})/(\d{1,15}|\*)")


class Part(Protocol):
    """An incomplete file."""

    @property
    def size(self) -> int:
        """The number of bytes that are downloaded so far."""
        ...

    @property
    def mark(self) -> str:
        """The server's ETag or modification date for the downloaded bytes, or an empty string."""
        ...

    def restart(self, mark: str) -> None:
        """Empty the file, and store the server's ETag or date for the download that begins now.

        `mark` is that ETag or date, by which a later attempt tells whether it can resume.
        """
        ...

    def append(self, data: bytes) -> None:
        """Add downloaded bytes to the end of the file."""


class RefusedError(ImageError):
    """The server answered that it does not give this file."""

    def __init__(self, text: str, status: int, challenge: str, host: str = "") -> None:
        super().__init__(text)
        self.host = host
        """The host and port that refused, which after a redirection are not those of the request."""
        self.status = status
        self.challenge = challenge
        """How to identify (RFC 9110, section 11.6.1); empty where the server does not say it."""


class UnansweredError(ImageError):
    """The server was not reached, or did not answer in time."""


class NoTlsError(ImageError):
    """The server has answered a request for https without TLS."""


class _TemporaryError(Exception):
    """A failure after which the download can be resumed."""


class _SilenceError(_TemporaryError):
    """There is no connection to the server, or it sends too little."""


class _BusyError(_TemporaryError):
    """The server has answered that it cannot serve this now."""

    def __init__(self, text: str, wait_s: int) -> None:
        super().__init__(text)
        self.wait_s = wait_s


@frozen_dataclass
class Web:
    """Requests to web servers."""

    plain: bool = False
    """Whether http is allowed, because the user chose an http address; otherwise only https is."""
    patience_s: float = PATIENCE_S
    pause: Callable[[float], None] = time.sleep
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """More headers for each request. `Authorization` is only sent to the server that the address names."""
    now_s: Callable[[], float] = time.monotonic
    redirected_authorizations: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The `Authorization` for other servers to which a request may be redirected, by host and port."""
    on_response: Callable[[int], None] = lambda _status: None
    """Gets the status of every response, including redirections and refusals."""

    def get(self, url: str, most_bytes: int) -> bytes:
        """Download a short document. Raises ImageError if it is not available, or is longer than `most_bytes`."""
        return self.get_page(url, most_bytes)[0]

    def get_page(self, url: str, most_bytes: int) -> tuple[bytes, str]:
        """Like `get`, and also return the address of the next page, or an empty string (RFC 8288, section 3)."""

        def read(response: http.client.HTTPResponse) -> tuple[bytes, str]:
            data = self._read_body(response, most_bytes)
            if len(data) > most_bytes:
                raise ImageError(f"{url} is larger than the expected {most_bytes} bytes")
            if len(data) < (_read_content_length(response) or 0):
                raise _TemporaryError("the connection closed unexpectedly")
            link = NEXT_PAGE.search(response.getheader("Link") or "")
            return data, urljoin(url, link[1]) if link else ""

        return self._ask(url, "GET", read)

    def fetch_header(self, url: str, name: str) -> str:
        """Return one header of a document by a HEAD request, or an empty string if it has no such header. Raises
        ImageError."""
        return self._ask(url, "HEAD", lambda response: response.getheader(name) or "")

    def _ask(self, url: str, method: str, read: Callable[[http.client.HTTPResponse], Value]) -> Value:
        def attempt() -> Value:
            with self._open_response(url, {}, method) as response:
                return read(response)

        try:
            return self._retry(attempt)
        except _TemporaryError as error:
            kind = UnansweredError if isinstance(error, _SilenceError) else ImageError
            raise kind(f"cannot {'request' if method == 'HEAD' else 'download'} {url}: {error}") from None

    def _retry(self, attempt: Callable[[], Value], part: Part | None = None) -> Value:
        """Repeat an attempt after temporary errors, and wait at least as long as the server asks. Raises the last error.

        A download into `part` goes on while data arrives. Other requests have shorter pauses, and are not repeated if the
        server is silent, so that a machine without a network learns that at once.
        """
        pauses_s, longest_wait_s = (
            (DOCUMENT_PAUSES_S, LONGEST_WAIT_S) if part is None else (PAUSES_S, LONGEST_DOWNLOAD_WAIT_S)
        )
        failures = 0
        while True:
            previous_size = 0 if part is None else part.size
            try:
                return attempt()
            except _TemporaryError as error:
                failures = 1 if part is not None and part.size - previous_size >= FEWEST_BYTES else failures + 1
                wait_s = error.wait_s if isinstance(error, _BusyError) else 0
                if (
                    failures > len(pauses_s)
                    or wait_s > longest_wait_s
                    or (part is None and isinstance(error, _SilenceError))
                ):
                    raise
                self.pause(max(pauses_s[failures - 1], wait_s))

    def fetch(self, url: str, part: Part, size: int, emit: Callable[[int], None]) -> None:
        """Download a file of that size, or the rest of it. `emit` receives the number of bytes so far.

        Resumes after interruptions as long as data arrives. Raises ImageError if none does, or if the server has another
        file; received data stays in the part."""
        try:
            self._retry(lambda: self._fetch_once(url, part, size, emit) if part.size != size else None, part)
        except _TemporaryError as error:
            raise ImageError(f"cannot download {url}: {error}. {_describe_partial_download(part, size)}") from None
        except KeyboardInterrupt:
            emit(part.size)  # with the last piece, which it may not know yet
            raise

    def _fetch_once(self, url: str, part: Part, size: int, emit: Callable[[int], None]) -> None:
        """Make one request for the file, or for its rest if the server still has the same one, and append the data to
        `part`.

        The data in `part` is discarded if it cannot be continued, or if the server sends too much. `emit` receives the
        number of bytes so far. Raises `_TemporaryError` if another attempt may help, and ImageError if the file has another
        size.
        """
        resume_offset = part.size if part.mark and part.size < size else 0
        headers = {"Range": f"bytes={resume_offset}-", "If-Range": part.mark} if resume_offset else {}
        with self._open_response(url, headers) as response:
            if resume_offset and not _is_continuation(response, resume_offset, part.mark):
                part.restart("")
                if response.status != http.client.OK:
                    raise _TemporaryError("the file has changed on the server")
            total_size = _read_content_length(response) if response.status == http.client.OK else size
            if total_size not in (None, size):
                raise ImageError(f"size of {url} is {total_size} bytes, but the list says {size}. Try again later")
            if response.status == http.client.OK:
                part.restart(_read_validator(response.headers))
            emit(part.size)  # so that existing bytes do not count for the rate
            for piece in self._read_chunks(response):
                if part.size + len(piece) > size:
                    part.restart("")
                    raise ImageError(f"{url} is larger than its listed size of {size} bytes. Try again later")
                part.append(piece)
                emit(part.size)
        if part.size < size:
            raise _TemporaryError("the connection closed unexpectedly")

    # ── one request ─────────────────────────────────────────────────────────────────────────────────────────────────────

    @contextmanager
    def _open_response(
        self, url: str, headers: Mapping[str, str], method: str = "GET"
    ) -> Iterator[http.client.HTTPResponse]:
        """Send a request, follow its redirections, and yield the successful response.

        An Authorization header is dropped at a redirection to another host or port. Raises `_TemporaryError` for temporary
        errors, and ImageError for others. `headers` add to this client's own request headers, and override them.
        """
        request_headers = {
            "User-Agent": f"picluster/{__version__}",
            "Accept-Encoding": "identity",
            **self.headers,
            **headers,
        }
        current_url = url
        with _translate_download_errors(url):
            for _ in range(MOST_REDIRECTIONS + 1):
                check_address(current_url, plain=self.plain and is_plain_http(url))
                host = urlsplit(current_url).netloc
                if host != urlsplit(url).netloc:
                    request_headers.pop("Authorization", None)
                request = urllib.request.Request(current_url, headers=request_headers, method=method)  # noqa: S310  checked above
                if host in self.redirected_authorizations:
                    request.add_header("Authorization", self.redirected_authorizations[host])
                proxies = urllib.request.ProxyHandler({} if _is_localhost(current_url) else None)
                with urllib.request.build_opener(proxies, _AnyStatusProcessor).open(
                    request, timeout=self.patience_s
                ) as response:
                    self.on_response(response.status)
                    target = _find_redirect_target(response, current_url)
                    if target is None:
                        _raise_for_status(response, url, host, ranged="Range" in headers)
                        yield response
                        return
                current_url = target
        raise ImageError(f"{url} has more than {MOST_REDIRECTIONS} redirects. Try again later")

    def _read_body(self, response: http.client.HTTPResponse, most_bytes: int) -> bytes:
        """Return the body of a response, but stop reading as soon as it is longer than `most_bytes`."""
        body = bytearray()
        for piece in self._read_chunks(response):
            body += piece
            if len(body) > most_bytes:
                break
        return bytes(body)

    def _read_chunks(self, response: http.client.HTTPResponse) -> Iterator[bytes]:
        """Yield the body of a response as it arrives, one read at a time. Raises `_TemporaryError` if the server is too
        slow."""
        since_s = self.now_s()
        received_bytes = 0
        while piece := response.read1(CHUNK_BYTES):
            received_bytes += len(piece)
            now_s = self.now_s()
            if now_s - since_s > self.patience_s:
                if received_bytes < FEWEST_BYTES:
                    raise _SilenceError(f"only {received_bytes} bytes arrived in {self.patience_s:g} s")
                since_s = now_s
                received_bytes = 0
            yield piece


def _is_localhost(url: str) -> bool:
    """Return whether the URL names this machine, which must be asked without a proxy.

    A proxy would ask itself, and would read the login of a registry without TLS.
    """
    return bool(re.fullmatch(r"localhost|127(\.\d+){3}|::1", urlsplit(url).hostname or ""))


class _AnyStatusProcessor(urllib.request.HTTPErrorProcessor):
    """Returns answers with any status, so that this module can decide on them."""

    def http_response(self, request: urllib.request.Request, response: http.client.HTTPResponse) -> http.client.HTTPResponse:
        """Return the response unchanged, so that urllib neither raises for its status nor follows a redirection."""
        del request
        return response

    https_response = http_response


@contextmanager
def _translate_download_errors(url: str) -> Iterator[None]:
    """Turn network errors within the block into `_TemporaryError`, and missing or invalid TLS into ImageError."""
    try:
        yield
    except urllib.error.URLError as error:
        if isinstance(error.reason, ssl.SSLCertVerificationError):
            advice = CERTIFICATE_ADVICE.get(error.reason.verify_code, "Check the URL and your proxy")
            raise ImageError(f"{url}: invalid certificate ({error.reason.verify_message}). {advice}") from None
        reason = error.reason
        if isinstance(reason, ssl.SSLError) and reason.reason in NO_TLS_REASONS:
            raise NoTlsError(f"cannot download {url}: the server speaks plain HTTP, not HTTPS") from None
        kind = _TemporaryError if isinstance(reason, BROKEN_CONNECTION_ERRORS) else _SilenceError
        raise kind(reason.strerror or str(reason) if isinstance(reason, OSError) else str(reason)) from None
    except TimeoutError:
        raise _SilenceError("timed out") from None
    except http.client.HTTPException:
        raise _TemporaryError("the connection closed unexpectedly") from None
    except OSError as error:
        raise _TemporaryError(error.strerror or str(error)) from None


def _find_redirect_target(response: http.client.HTTPResponse, current_url: str) -> str | None:
    """Return the absolute URL to which the response redirects, or None if it is no redirection.

    A malformed one is returned as it is.
    """
    if response.status not in REDIRECTIONS or not (target := response.headers.get("Location")):
        return None
    try:
        return urljoin(current_url, target)
    except ValueError:
        return target  # it is refused as an address later


def _raise_for_status(response: http.client.HTTPResponse, url: str, host: str, *, ranged: bool) -> None:
    """Raise an error if the HTTP status brings no file: `_TemporaryError` if it is temporary, else RefusedError.

    With `ranged`, the answers to a request for a range are accepted too.
    """
    accepted_statuses = (
        {http.client.OK, http.client.PARTIAL_CONTENT, http.client.REQUESTED_RANGE_NOT_SATISFIABLE}
        if ranged
        else {http.client.OK}
    )
    if response.status in accepted_statuses:
        return
    message = (
        f"the server responded with HTTP status {response.status} ({http.client.responses.get(response.status, 'unknown')})"
    )
    wait_s = _read_wait_s(response.headers)
    if response.status == http.client.TOO_MANY_REQUESTS:
        when = f"in {format_duration(wait_s)}" if wait_s else "later"
        raise _BusyError(f"{message}. Try again {when}; a registry allows more downloads after `docker login`", wait_s)
    if response.status in TEMPORARY_STATUSES:
        raise _BusyError(f"{message}. Try again in {format_duration(wait_s)}" if wait_s else message, wait_s)
    challenge = response.headers.get("WWW-Authenticate", "")
    raise RefusedError(f"cannot download {url}: {message}", response.status, challenge, host)


def _read_wait_s(headers: Message) -> int:
    """Retry-After has seconds or a date (RFC 9110, section 10.2.3). The server's own Date excludes a wrong clock here."""
    value = headers.get("Retry-After", "").strip()
    if re.fullmatch(r"\d{1,7}", value):
        return int(value)
    until = parsedate_tz(value)
    now = parsedate_tz(headers.get("Date", ""))
    try:
        return max(0, mktime_tz(until) - (mktime_tz(now) if now else int(time.time()))) if until else 0
    except (ValueError, OverflowError):
        return 0


def _is_continuation(response: http.client.HTTPResponse, resume_offset: int, mark: str) -> bool:
    """Return whether the response continues the same file at `resume_offset`. Some servers ignore If-Range.

    `mark` is the ETag or date of the part that is here. The response must have the same, or none.
    """
    if response.status != http.client.PARTIAL_CONTENT or _read_validator(response.headers) not in (mark, ""):
        return False
    match = CONTENT_RANGE.fullmatch(response.headers.get("Content-Range", ""))
    return match is not None and int(match[1]) == resume_offset


def _read_validator(headers: Message) -> str:
    """Return the value for a later If-Range: a strong ETag, else the modification date; or an empty string if it is
    unusable."""
    tag = headers.get("ETag", "")
    mark = tag if tag.startswith('"') else headers.get("Last-Modified", "")
    return mark if mark.isascii() and mark.isprintable() and len(mark) <= LONGEST_MARK else ""


def _read_content_length(response: http.client.HTTPResponse) -> int | None:
    length = response.headers.get("Content-Length", "")
    return int(length) if re.fullmatch(r"\d{1,15}", length) else None


def _describe_partial_download(part: Part, size: int) -> str:
    return f"{part.size} of {size} bytes downloaded; run the command again to resume"
