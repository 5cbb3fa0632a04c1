"""Reads the passwords of power devices, and removes them from messages.

Devices and fence agents repeat their input in errors: Tasmota lists a request's arguments, and the library of the fence
agents prints each invalid line. So their texts pass through `withheld` before they are shortened and shown.
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable
from urllib.parse import quote, quote_plus

from picluster.core.secret_files import lines_of, value_of
from picluster.errors import PowerError

OPTION = re.compile(r"(?P<name>[A-Za-z][A-Za-z0-9_-]*)\s*=(?P<value>.*)")
SHORT = 4
"""A shorter value, such as that of `ssl=1`, is only removed where it is a separate word."""


def options_of(secret: str, source: str) -> tuple[str, ...]:
    """The lines `name=value` of a file for a fence agent, without blanks around the `=`. Raises PowerError for another line,
    without showing it."""
    options = []
    for number, line in lines_of(secret):
        match = OPTION.fullmatch(line)
        if match is None:
            raise PowerError(f"{source}, line {number}: expected name=value, such as password=…")
        options.append(f"{match['name']}={value_of(match['value'])}")
    return tuple(options)


def withheld(words: str, secrets: Iterable[str]) -> str:
    """The text with `…` in place of these secrets; for a line `name=value`, its value alone is replaced as well."""
    forms: set[str] = set()
    for secret in secrets:
        value = secret.partition("=")[2]
        for variant in (secret, value, value.strip("\"'")):
            forms |= {variant, quote(variant, safe=""), quote_plus(variant), html.escape(variant), json.dumps(variant)[1:-1]}
    for form in sorted(forms - {""}, key=len, reverse=True):
        pattern = re.escape(form)
        words = re.sub(rf"(?<!\w){pattern}(?!\w)" if len(form) < SHORT else pattern, "…", words)
    return words
