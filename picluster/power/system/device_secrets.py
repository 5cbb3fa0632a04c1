"""Reads the passwords of power devices, and removes them from messages.

Devices and fence agents repeat their input in errors: Tasmota lists a request's arguments, and the library of the fence
agents prints each invalid line. So their texts pass through `redact_device_secrets` before they are shortened and shown.
"""

from __future__ import annotations

import html
import json
import re
from collections.abc import Iterable
from urllib.parse import quote, quote_plus

from picluster.core.secret_files import list_significant_lines, unquote_secret_value
from picluster.errors import PowerError

OPTION = re.compile(r"(?P<name>[A-Za-z][A-Za-z0-9_-]*)\s*=(?P<value>.*)")
SHORT_SECRET_LENGTH = 4
"""A shorter value, such as that of `ssl=1`, is only removed where it is a separate word."""


def parse_secret_options(secret: str, source: str) -> tuple[str, ...]:
    """Return the lines `name=value` of a fence agent's secret, without blanks around the `=`.

    Raises PowerError for any other line, without showing it.
    """
    options = []
    for number, line in list_significant_lines(secret):
        match = OPTION.fullmatch(line)
        if match is None:
            raise PowerError(f"{source}, line {number}: expected name=value, such as password=…")
        options.append(f"{match['name']}={unquote_secret_value(match['value'])}")
    return tuple(options)


def redact_device_secrets(text: str, secrets: Iterable[str]) -> str:
    """Return the text with `…` in place of these secrets, even if they are escaped for a URL, HTML or JSON.

    For a secret `name=value`, the value alone is replaced as well.
    """
    forms: set[str] = set()
    for secret in secrets:
        value = secret.partition("=")[2]
        for variant in (secret, value, value.strip("\"'")):
            forms |= {variant, quote(variant, safe=""), quote_plus(variant), html.escape(variant), json.dumps(variant)[1:-1]}
    for form in sorted(forms - {""}, key=len, reverse=True):
        pattern = re.escape(form)
        text = re.sub(rf"(?<!\w){pattern}(?!\w)" if len(form) < SHORT_SECRET_LENGTH else pattern, "…", text)
    return text
