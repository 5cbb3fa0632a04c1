"""Makes lego's output fit for logs and notes."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import quote_plus

PUBLIC_VARIABLE_SUFFIXES = ("_ALGORITHM", "_CERTIFICATES", "_INTERVAL", "_NAMESERVER", "_PATH", "_TIMEOUT", "_TTL")
"""Endings of variables that are no secrets, and help to understand an error."""
SHORTEST_SECRET = 4
TIMESTAMP = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ")
NOISE = re.compile(
    r"^\[[^\]]*\] |acme: |error presenting token: |error: \d{3} :: |(POST|GET) :: \S+ :: |urn:ietf:params:acme:error:"
    r'|(Get|Post) "[^"]*": '
)
LONGEST_PROBLEM = 300


def redact_credentials(output: str, credentials: Mapping[str, str]) -> str:
    """Return lego's output with each secret from the credentials replaced by `***`, also in its URL-encoded form. Values
    that are shorter than `SHORTEST_SECRET`, and those of public variables, stay.

    Providers such as Duck DNS have the token in the URL that an error quotes. Some providers take lists of `NAME:TOKEN`.
    """
    secrets = [value for name, value in credentials.items() if not name.endswith(PUBLIC_VARIABLE_SUFFIXES)]
    secrets += [pair.rpartition(":")[2] for value in secrets for pair in value.split(",") if ":" in pair]
    for value in sorted({*secrets, *map(quote_plus, secrets)}, key=len, reverse=True):
        if len(value) >= SHORTEST_SECRET:
            output = output.replace(value, "***")
    return output


def summarize_lego_error(output: str) -> str:
    """Return lego's last line of output, shortened and without boilerplate, since a note has room for few words."""
    lines = [TIMESTAMP.sub("", line).strip() for line in output.splitlines()]
    problem = next((line for line in reversed(lines) if line), "lego exited without a message")
    while (shorter := NOISE.sub("", problem)) != problem:
        problem = shorter
    if match := re.match(r"unrecognized DNS provider: (\S+)", problem):
        return f"this build of lego does not include the provider {match[1]}"
    if "Found CNAME entry" in output:
        problem = f"lego followed a CNAME record: {problem}"
    return "".join(filter(str.isprintable, problem.replace(" :: ", ": ")))[:LONGEST_PROBLEM]
