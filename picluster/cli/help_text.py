"""The lists of verbs that `picluster help` prints."""

from __future__ import annotations

from collections.abc import Mapping
from itertools import islice

from picluster.cli.verbs import COMPOSE_WORDS, EVERYDAY, GROUPS, VERBS
from picluster.core.texts.layout import format_table

USAGE = "usage: picluster COMMAND …   (picluster COMMAND --help)"
PURPOSE = "picluster keeps your Docker Compose apps running when a Raspberry Pi dies."


def format_sections(sections: Mapping[str, Mapping[str, str]]) -> list[str]:
    """Return a paragraph for each heading, with a line for each of its commands and what that does."""
    rows = iter(format_table((row for commands in sections.values() for row in commands.items()), indent="  "))
    return ["\n".join([f"{heading}:", *islice(rows, len(commands))]) for heading, commands in sections.items()]


def format_short_help() -> str:
    """Return the short help with the everyday verbs, which fits a terminal of 80 columns and 24 lines.

    A pipe gets all verbs instead, since scripts read them from there.
    """
    further_help = "All commands: picluster help all      The manual: picluster docs"
    return "\n".join([USAGE, PURPOSE, "", *format_sections(EVERYDAY), "", further_help])


def format_all_verbs() -> str:
    """Return the help that lists every verb with its summary, in groups."""
    sections: dict[str, dict[str, str]] = {}
    heading = ""
    for verb, text in VERBS.items():
        if verb == "services":
            sections["Every day (short for `picluster services COMMAND`)"] = COMPOSE_WORDS
        heading = GROUPS.get(verb, heading)
        sections.setdefault(heading, {})[verb] = text
    return "\n\n".join([USAGE, *format_sections(sections)])
