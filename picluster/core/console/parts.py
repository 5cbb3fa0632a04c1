"""The parts of a verb, such as `add` in `picluster services add`.

A verb with parts names them in its `VERB_PARTS`; the part "" is the verb by itself. One parser takes the options of all
parts, so options may stand anywhere on the line. The help of a part shows only its own.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from dataclasses import dataclass

COMMON_OPTIONS = ("--help", "--inventory")


@dataclass(frozen=True, slots=True)
class Part:
    words: str
    """What follows its name, such as `NAME` or `[KIND]`."""
    summary: str
    options: str = ""
    """Its long options, separated by spaces."""
    function: str = ""
    """`module.function` in the verb's package, if the verb runs its parts by this table."""
    details: str = ""


def described(verb: str, description: str, parts: Mapping[str, Part]) -> str:
    """The verb's description, with a line for each part after its first paragraph."""
    if not parts:
        return description
    lines = {" ".join(filter(None, ("picluster", verb, name, part.words))): part.summary for name, part in parts.items()}
    width = max(map(len, lines))
    table = "\n".join(f"    {line:<{width}}  {summary}" for line, summary in lines.items())
    first, _, rest = description.partition("\n\n")
    return f"{first}\n\n{table}\n\nEach part has its own help: picluster {verb} PART --help\n{rest}"


def options_of(parser: argparse.ArgumentParser, part: Part) -> list[argparse.Action]:
    own = {*COMMON_OPTIONS, *part.options.split()}
    return [action for action in parser._actions if own.intersection(action.option_strings)]


def part_help(parser: argparse.ArgumentParser, name: str, part: Part) -> str:
    """`parser` is that of the verb."""
    shown = argparse.ArgumentParser(
        usage=" ".join(filter(None, (parser.prog, name or "[PART]", "[OPTIONS]", part.words))),
        description=f"{part.summary[0].upper()}{part.summary[1:]}.\n\n{part.details}" if name else parser.description,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        add_help=False,
    )
    for action in options_of(parser, part):
        shown._add_action(action)
    return shown.format_help()
