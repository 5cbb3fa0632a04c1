"""Checks a service on this node with a request, like its clients: systemd only knows whether it runs."""

from __future__ import annotations

import random
import socket
import string
import struct
from contextlib import closing
from urllib.parse import quote, urlsplit

from picluster.core.model.services import Check, CheckKind

__all__ = ["problem_of"]

HERE = "127.0.0.1"
DNS_PORT = 53
DNS_HEADER = struct.Struct("!6H")
"""RFC 1035 section 4.1.1: id, flags, and the numbers of questions, answers, authority and additional records."""
RECURSION_DESIRED, CODES = 0x0100, 0x000F
TYPE_A, CLASS_IN = 1, 1
LONGEST_NOTE = 90


def problem_of(check: Check) -> str:
    """What is wrong, as a short sentence; empty if the service answers correctly."""
    ask = {CheckKind.TCP: _tcp, CheckKind.HTTP: _http, CheckKind.DNS: _dns, CheckKind.COMMAND: _command}[check.kind]
    try:
        return ask(check)[:LONGEST_NOTE]
    except TimeoutError:
        return f"no answer within {check.timeout_s} s: {' '.join(check.target)}"[:LONGEST_NOTE]
    except (OSError, UnicodeError) as error:
        return f"{getattr(error, 'strerror', None) or error}: {' '.join(check.target)}"[:LONGEST_NOTE]


def _tcp(check: Check) -> str:
    socket.create_connection((check.at or HERE, int(check.target[0])), check.timeout_s).close()
    return ""


def _http(check: Check) -> str:
    import http.client  # noqa: PLC0415  saves memory where no check needs it
    import ssl  # noqa: PLC0415  as above

    url = urlsplit(check.target[0])
    host = check.at or url.hostname or HERE
    if url.scheme == "https":
        # The request goes to this machine, under any name, so the certificate is not checked.
        unchecked = ssl.create_default_context()
        unchecked.check_hostname, unchecked.verify_mode = False, ssl.CERT_NONE
        connection: http.client.HTTPConnection = http.client.HTTPSConnection(
            host, url.port, timeout=check.timeout_s, context=unchecked
        )
    else:
        connection = http.client.HTTPConnection(host, url.port, timeout=check.timeout_s)
    headers = {"Connection": "close", **({"Host": url.netloc.rpartition("@")[2]} if check.at else {})}
    with closing(connection):
        page = f"{url.path or '/'}{'?' if url.query else ''}{url.query}"
        try:
            connection.request("GET", quote(page, safe=string.punctuation), headers=headers)
            status = connection.getresponse().status
        except http.client.HTTPException as error:
            raise OSError(str(error)) from error
    return "" if status < 400 else f"{check.target[0]} answers {status}"


def _dns(check: Check) -> str:
    (name,) = check.target
    number = random.getrandbits(16)
    labels = b"".join(bytes([len(label)]) + label for label in name.rstrip(".").encode("idna").split(b"."))
    question = DNS_HEADER.pack(number, RECURSION_DESIRED, 1, 0, 0, 0) + labels + b"\0" + struct.pack("!2H", TYPE_A, CLASS_IN)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.settimeout(check.timeout_s)
        asking.connect((HERE, DNS_PORT))
        asking.send(question)
        while True:
            answer = asking.recv(1_500)
            if len(answer) >= DNS_HEADER.size and DNS_HEADER.unpack_from(answer)[0] == number:
                break
    _, flags, _, answers, _, _ = DNS_HEADER.unpack_from(answer)
    if flags & CODES:
        return f"the name server refuses {name} (code {flags & CODES})"
    return "" if answers else f"the name server has no address for {name}"


def _command(check: Check) -> str:
    import subprocess  # noqa: PLC0415  as above

    try:
        done = subprocess.run(
            check.target, capture_output=True, text=True, errors="replace", timeout=check.timeout_s, check=False
        )
    except subprocess.TimeoutExpired:
        raise TimeoutError from None
    if done.returncode == 0:
        return ""
    said = (done.stderr or done.stdout).strip().splitlines()
    return f"{check.target[0]} exits with {done.returncode}{f': {said[-1]}' if said else ''}"
