"""The forms in which a recipe can write an answer: `{members:list}`."""

from __future__ import annotations

import base64
import hashlib
import ipaddress
import json
from collections.abc import Callable, Mapping

ITERATIONS = 10_000
"""The rounds of PBKDF2; `mosquitto_passwd` has 101. More protect a short password better; the broker computes them at each
login, for a few milliseconds on a Pi."""


def hash_mosquitto_password(password: str, salt: bytes, iterations: int = ITERATIONS) -> str:
    """Hash a password as `mosquitto_passwd` does: type 7 (PBKDF2 with SHA-512), iterations, salt and hash.

    See man 1 mosquitto_passwd.
    """
    digest = hashlib.pbkdf2_hmac("sha512", password.encode(), salt, iterations)
    return f"$7${iterations}${base64.b64encode(salt).decode()}${base64.b64encode(digest).decode()}"


def format_subnet_match(address: str) -> str:
    """Return an nftables match for senders in the /24, or for IPv6 the /64, of this address."""
    if ":" in address:
        return f"ip6 saddr {ipaddress.ip_network(f'{address}/64', strict=False)}"
    return f"ip saddr {ipaddress.ip_network(f'{address}/24', strict=False)}"


FORMS: Mapping[str, Callable[[str, bytes], str]] = {
    "list": lambda answer, _: json.dumps(answer.replace(",", " ").split()),
    "commas": lambda answer, _: ",".join(answer.replace(",", " ").split()),
    "semicolons": lambda answer, _: ";".join(answer.replace(",", " ").split()),
    "quoted": lambda answer, _: json.dumps(answer),
    "neighbours": lambda answer, _: format_subnet_match(answer),
    "host": lambda answer, _: f"[{answer}]" if ":" in answer else answer,
    "version": lambda answer, _: "6" if ":" in answer else "4",
    "mosquitto": hash_mosquitto_password,
    "token": lambda answer, _: base64.b32encode(hashlib.sha256(answer.encode()).digest()[:15]).decode().lower(),
    "wireguard": lambda answer, _: base64.b64encode(hashlib.sha256(answer.encode()).digest()).decode(),
}
"""The functions that turn an answer and a salt into text, by the form's name. `list` gives a list of TOML, and `quoted` a
string of YAML, TOML and JSON."""
