"""Makes lego's output fit for logs and notes."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import quote_plus

HARMLESS = ("_ALGORITHM", "_CERTIFICATES", "_INTERVAL", "_NAMESERVER", "_PATH", "_TIMEOUT", "_TTL")
"""Endings of variables that are no secrets, and help to understand an error."""
SHORTEST_SECRET = 4
TIME = re.compile(r"^\d{4}/\d\d/\d\d \d\d:\d\d:\d\d ")
NOISE = re.compile(
    r"^\[[^\]]*\] |acme: |error presenting token: |error: \d{3} :: |(POST|GET) :: \S+ :: |urn:ietf:params:acme:error:"
    r'|(Get|Post) "[^"]*": '
)
LONGEST_PROBLEM = 300


def without_secrets(output: str, credentials: Mapping[str, str]) -> str:
    """Providers such as Duck DNS have the token in the address that an error quotes. Some take lists of `NAME:TOKEN`."""
    values = [value for name, value in credentials.items() if not name.endswith(HARMLESS)]
    values += [pair.rpartition(":")[2] for value in values for pair in value.split(",") if ":" in pair]
    for value in sorted({*values, *map(quote_plus, values)}, key=len, reverse=True):
        if len(value) >= SHORTEST_SECRET:
            output = output.replace(value, "***")
    return output


def problem_in(output: str) -> str:
    """Its last line without the preamble, since a note has room for few words."""
    lines = [TIME.sub("", line).strip() for line in output.splitlines()]
    problem = next((line for line in reversed(lines) if line), "lego ended without a message")
    while (shorter := NOISE.sub("", problem)) != problem:
        problem = shorter
    if match := re.match(r"unrecognized DNS provider: (\S+)", problem):
        return f"this build of lego lacks the provider {match[1]}"
    if "Found CNAME entry" in output:
        problem = f"lego followed a CNAME record: {problem}"
    return "".join(filter(str.isprintable, problem.replace(" :: ", ": ")))[:LONGEST_PROBLEM]
