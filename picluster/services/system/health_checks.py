"""Checks a service on this node with a request, like its clients: systemd only knows whether it runs."""

from __future__ import annotations

import random
import re
import socket
import string
import struct
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from urllib.parse import quote, urlsplit

from picluster.core.model.containers import health_file
from picluster.core.model.services import Check, CheckKind, StartingPage
from picluster.services.health.answers import SILENCE, Answer
from picluster.services.health.home_pages import HomePage

LOOPBACK = "127.0.0.1"
DNS_PORT = 53
DNS_HEADER = struct.Struct("!6H")
"""RFC 1035 section 4.1.1: id, flags, and the numbers of questions, answers, authority and additional records."""
RECURSION_DESIRED = 0x0100
CODES = 0x000F
TYPE_A = 1
CLASS_IN = 1
LONGEST_NOTE = 90
SEPARATORS = re.compile(r"""[\s=:@/?&;,'"]+""")
SHORTEST_SECRET = 4
PAGE_BYTES = 16_384


def run_health_check(check: Check, *, quotes_output: bool = True) -> str:
    """Run the health check, and return what is wrong as a short sentence, or an empty string if it passes. Everybody on the
    network can read that sentence.

    With `quotes_output`, the sentence ends with the last line that the command of the check has printed.
    """
    if isinstance(check, StartingPage):
        return _look_for_starting_page(check)
    if isinstance(check, HomePage):
        return check.find_problem(visit_home_page(check))
    command = partial(_check_command, quotes_output=quotes_output)
    checkers: dict[CheckKind, Callable[[Check], str]] = {
        CheckKind.TCP: _check_tcp,
        CheckKind.HTTP: _check_http,
        CheckKind.DNS: _check_dns,
        CheckKind.COMMAND: command,
    }
    try:
        return checkers[check.kind](check)[:LONGEST_NOTE]
    except TimeoutError:
        return f"no response within {check.timeout_s} s: {_describe_target(check)}"[:LONGEST_NOTE]
    except (OSError, UnicodeError) as error:
        return f"{getattr(error, 'strerror', None) or error}: {_describe_target(check)}"[:LONGEST_NOTE]


def visit_home_page(page: HomePage) -> Answer:
    """Return what a visitor gets. Without a valid answer in time, that is `SILENCE`."""
    from http.client import HTTPException  # noqa: PLC0415  saves memory where no check needs it

    from picluster.services.system.page_requests import visit_page  # noqa: PLC0415  as above

    url = urlsplit(page.target[0])
    with suppress(OSError, HTTPException, ValueError):
        return visit_page(url.geturl(), str(url.hostname), url.port or 0, connect_s=page.timeout_s, page_s=page.timeout_s)
    return SILENCE


def _describe_target(check: Check) -> str:
    """Return the check's target for messages, without arguments, login, path and query: each may have a password or
    token."""
    if check.kind is not CheckKind.HTTP:
        return check.target[0]
    url = urlsplit(check.target[0])
    return f"{url.scheme}://{url.netloc.rpartition('@')[2]}"


def _redact_arguments(output: str, arguments: Sequence[str]) -> str:
    """Return a command's output with its arguments, and parts of them, replaced by an ellipsis.

    Programs repeat their input in errors, also parts of it: the password of a URL, or what follows `-p`.
    """
    secrets = {
        part
        for argument in arguments
        for part in (argument, argument[2:] if argument.startswith("-") else "", *SEPARATORS.split(argument))
    }
    for secret in sorted((secret for secret in secrets if len(secret) >= SHORTEST_SECRET), key=len, reverse=True):
        output = output.replace(secret, "…")
    return output


def _check_tcp(check: Check) -> str:
    """Connect to the check's TCP port, and return an empty string. Raises OSError if that fails."""
    socket.create_connection((check.at or LOOPBACK, int(check.target[0])), check.timeout_s).close()
    return ""


def _check_http(check: Check) -> str:
    """Request the check's URL, and return the problem, or an empty string for a status below 400. Raises OSError."""
    status, _ = _request_page(check)
    return "" if status < 400 else f"{_describe_target(check)} answers {status}"


def _look_for_starting_page(page: StartingPage) -> str:
    with suppress(OSError):  # the service's own check judges that
        if match := re.search(page.text, _request_page(page, PAGE_BYTES)[1].decode(errors="replace")):
            return f"its page {urlsplit(page.target[0]).path} says {match[0]}"
    return ""


def _request_page(check: Check, most_bytes: int = 0) -> tuple[int, bytes]:
    """Return the status of the check's URL, and the beginning of its page. Raises OSError.

    The connection goes to `check.at` if that is set. Certificates are not verified, and redirects are not followed.
    """
    import http.client  # noqa: PLC0415  saves memory where no check needs it
    import ssl  # noqa: PLC0415  as above

    url = urlsplit(check.target[0])
    host = check.at or url.hostname or LOOPBACK
    if url.scheme == "https":
        # The request goes to this machine, under any name, so the certificate is not checked.
        tls_context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls_context.check_hostname = False
        tls_context.verify_mode = ssl.CERT_NONE
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            host, url.port, timeout=check.timeout_s, context=tls_context
        )
    else:
        connection = http.client.HTTPConnection(host, url.port, timeout=check.timeout_s)
    headers = {"Connection": "close", **({"Host": url.netloc.rpartition("@")[2]} if check.at else {})}
    with closing(connection):
        page = f"{url.path or '/'}{'?' if url.query else ''}{url.query}"
        try:
            connection.request("GET", quote(page, safe=string.punctuation), headers=headers)
            response = connection.getresponse()
            return response.status, response.read(most_bytes) if most_bytes else b""
        except http.client.HTTPException as error:
            raise OSError("no valid HTTP response") from error  # its text may quote the request


def _check_dns(check: Check) -> str:
    """Ask this node's DNS server for the check's name, and return the problem, or an empty string. Raises OSError.

    The query goes to `check.at` if that is set.
    """
    (name,) = check.target
    query_id = random.getrandbits(16)
    labels = b"".join(bytes([len(label)]) + label for label in name.rstrip(".").encode("idna").split(b"."))
    question = (
        DNS_HEADER.pack(query_id, RECURSION_DESIRED, 1, 0, 0, 0) + labels + b"\0" + struct.pack("!2H", TYPE_A, CLASS_IN)
    )
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as connection:
        connection.settimeout(check.timeout_s)
        connection.connect((check.at or LOOPBACK, DNS_PORT))
        connection.send(question)
        while True:
            answer = connection.recv(1_500)
            if len(answer) >= DNS_HEADER.size and DNS_HEADER.unpack_from(answer)[0] == query_id:
                break
    _, flags, _, answer_count, _, _ = DNS_HEADER.unpack_from(answer)
    if flags & CODES:
        return f"the name server refuses {name} (code {flags & CODES})"
    return "" if answer_count else f"the name server has no address for {name}"


def _check_command(check: Check, *, quotes_output: bool) -> str:
    """Run the check's command, and return the problem, or an empty string if it exits with 0.

    For a check inside a container, the result that its unit has noted is read instead. With `quotes_output`, the problem of
    a failed command ends with its last line of output, in which its arguments are redacted.
    """
    if check.target[-1].startswith(health_file("")):  # the command would only read what the container's unit has noted
        try:
            return Path(check.target[-1]).read_text(encoding="utf-8", errors="replace").strip()
        except FileNotFoundError:
            if _has_health_loop(check.target[-2]):
                return "its health check has not run yet"
    from picluster.core.portable.processes import capture  # noqa: PLC0415  as above

    completed = capture(check.target, check.timeout_s)
    if completed.code == 0:
        return ""
    output_lines = _redact_arguments(completed.errors or completed.output, check.target[1:]).strip().splitlines()
    detail = f": {output_lines[-1]}" if output_lines and quotes_output else ""
    return f"{check.target[0]} exited with code {completed.code}{detail}"


def _has_health_loop(unit_file: str) -> bool:
    with suppress(OSError):
        return health_file("") in Path(unit_file).read_text(encoding="utf-8")
    return False
