"""The dashboard's everyday words for the names that JSON, commands and the inventory use."""

from __future__ import annotations

import re

REVERSE_PROXY = "front-door"
OUTSIDE_COMMANDS = re.compile(rf"(picluster(?: [\w/=-]+)+)|(?<![\w/.-]){REVERSE_PROXY}(?![\w/-])")


def name_service(name: str) -> str:
    return "reverse proxy" if name == REVERSE_PROXY else name


def name_services_in(sentence: str) -> str:
    """Apply `name_service` to a sentence, except to the commands in it, which have to work as they are shown."""
    return OUTSIDE_COMMANDS.sub(lambda match: match[1] or name_service(match[0]), sentence)
