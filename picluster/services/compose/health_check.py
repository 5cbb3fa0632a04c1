"""The health check of a service. Compose runs a command in the container, picluster asks from the node: so a request to the
container itself can be carried over where its port is open on the node."""

from __future__ import annotations

import math
import re
import shlex
from urllib.parse import urlsplit

from picluster.services.compose.amounts import seconds
from picluster.services.compose.draft import Keys
from picluster.services.compose.section import Section

__all__ = ["read_health_check"]

HERE = ("localhost", "127.0.0.1", "::1", "0.0.0.0")  # noqa: S104  an address to ask, not to listen on
END = re.compile(r"\|\|\s*(?:exit\s+\d+|false|kill\s.*)\s*$|[12&]?>\s*(?:/dev/null|&[12])")
"""What scripts do with the answer."""
SHELL = re.compile(r"[|&;`$<>]")
FAILS = re.compile(r"-[a-zA-Z]*f[a-zA-Z]*|--fail(?:-with-body)?")
"""Options of curl by which it fails at 404 and the like. Without them any answer counts."""
PORTS = {"http": 80, "https": 443}
DEFAULT_S, DEFAULT_RETRIES = 30.0, 3
"""Docker's own (docs.docker.com/reference/dockerfile, HEALTHCHECK)."""
START_S = 300.0
"""The first start of many services takes minutes on a Pi. Docker only notes that a service is unhealthy, but picluster moves
its address, and starts it again."""


def read_health_check(section: Section, keys: Keys) -> None:
    if "healthcheck" not in section:
        return
    inner = section.section("healthcheck")
    inner.skip("start_interval", "disable")
    test = inner.texts("test")
    every_s, timeout_s, start_s = (seconds(inner.text(key) or "") for key in ("interval", "timeout", "start_period"))
    retries = inner.text("retries") or ""
    if not test or test[0] == "NONE" or inner.flag("disable"):
        return
    words = [*test[1:]] if test[0] in ("CMD", "CMD-SHELL") else [*test]
    found = _asked(_words(words[0]) if len(words) == 1 else words, keys)
    if found is None:
        name = (words[0].split() or [""])[0][:40] if words else ""
        wrong = f"{name} runs in the container, and picluster checks from the node"
        inner.notes.change(
            inner.at("test"),
            wrong,
            "It notices when the container ends. For more, open a port in ports, and add a check of it",
        )
        return
    every = min(3_600, max(5, round(every_s or DEFAULT_S)))
    failures = int(retries) if retries.isdecimal() and len(retries) < 4 else DEFAULT_RETRIES
    failures += math.ceil(max(START_S, start_s or 0) / every)
    timeout = min(60, max(1, round(timeout_s or DEFAULT_S)))
    keys.others["check"] = {**found, "every_s": every, "timeout_s": timeout, "failures": min(100, failures)}


def _words(line: str) -> list[str]:
    """Of a shell line that is one command; else none."""
    plain = END.sub("", END.sub("", line)).strip()
    try:
        return [] if SHELL.search(plain) else shlex.split(plain)
    except ValueError:
        return []


def _asked(words: list[str], keys: Keys) -> dict[str, str | int] | None:
    """The check that asks the same from the node."""
    program = words[0].rpartition("/")[2] if words else ""
    if program in ("nc", "ncat", "netcat") and len(words) > 2 and words[-2] in HERE and words[-1].isdecimal():
        return _port(int(words[-1]), keys)
    if program not in ("curl", "wget"):
        return None
    urls = [word for word in words[1:] if re.match(r"https?://|(?:localhost|127\.0\.0\.1)(?:[:/]|$)", word)]
    if len(urls) != 1:
        return None
    url = urls[0] if "://" in urls[0] else f"http://{urls[0]}"
    try:
        parts = urlsplit(url)
        port = parts.port or PORTS[parts.scheme]
    except (ValueError, KeyError):
        return None
    if parts.hostname not in HERE:
        return None
    plain = program == "curl" and not any(FAILS.fullmatch(word) for word in words[1:])
    if plain:
        return _port(port, keys)
    number = keys.published.get((port, "tcp"))
    rest = f"{parts.path or '/'}{f'?{parts.query}' if parts.query else ''}"
    return None if number is None else {"http": f"{parts.scheme}://127.0.0.1:{number}{rest}"}


def _port(inside: int, keys: Keys) -> dict[str, str | int] | None:
    number = keys.published.get((inside, "tcp"))
    return None if number is None else {"tcp": number}
