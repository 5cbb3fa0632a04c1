"""docs/reference/commands.md is generated from the help texts. After changing one: pytest tests/cli --rewrite-verbs"""

import argparse
import re
from collections import Counter
from functools import cache
from pathlib import Path

from picluster.cli.completion import actions_of
from picluster.cli.main import load, parser_of, parts_of
from picluster.cli.verbs import GROUPS, VERBS
from picluster.core.console.parts import options_of

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/commands.md"
TITLE = """# Commands

`picluster VERB --help` has examples, details and exit codes. As a rule, 0 means done or healthy, 1 partly done or degraded,
and 2 not done or down.

## Common options

"""
COMMON = {
    "--inventory": "`-i`: the inventory's name or file (default: the only one here or in inventory/); not listed below",
    "--limit": "`-l`: only these nodes, such as pi1,pi2",
    "--yes": "`-y`: do not ask",
    "--dry-run": "only show what would be done",
    "--json": "print JSON",
}
"""Described once, like the options whose help is the same for `SHARED_BY` commands."""
SHARED_BY = 3
EVERYWHERE = {"--help", "--inventory"}


def shown(actions):
    return [
        action
        for action in actions
        if action.option_strings and action.help != argparse.SUPPRESS and not EVERYWHERE & {*action.option_strings}
    ]


def words_of(parser):
    positional = argparse.ArgumentParser(prog="", add_help=False)
    positional._actions = [action for action in parser._actions if not action.option_strings]
    return " ".join(positional.format_usage().split()[1:])


def commands(verb):
    """The verb and each of its parts: the line, a summary, and the options."""
    parser, parts = parser_of(verb), parts_of(verb)
    for name, part in parts.items():
        yield f"{verb} {name} {part.words}", part.summary if name else "", shown(options_of(parser, part))
    inner = next((action for action in parser._actions if isinstance(action.choices, dict)), None)
    if not parts:
        yield f"{verb} {'' if inner else words_of(parser)}", "", shown(parser._actions)
    summaries = {action.dest: action.help for action in inner._choices_actions} if inner else {}
    for name, within in inner.choices.items() if inner else ():
        yield f"{verb} {name} {words_of(within)}", summaries.get(name, ""), shown(within._actions)


def row(action):
    value = "" if action.nargs == 0 else f" {action.metavar or ','.join(map(str, action.choices or [action.dest.upper()]))}"
    return f"- `{', '.join(action.option_strings)}{value}` {action.help % vars(action)}\n"


@cache
def shared_rows():
    rows = Counter(
        line
        for verb in VERBS
        for line in {
            row(action) for _, _, actions in commands(verb) for action in actions if action.option_strings[-1] not in COMMON
        }
    )
    return sorted(line for line, count in rows.items() if count >= SHARED_BY)


def guides_of(verb):
    return list(dict.fromkeys(re.findall(r"(?:docs/)?((?:[a-z]+/)?[a-z-]+\.md)", load(verb).__doc__)))


def described(verb):
    """Each option is explained once: by a guide of its verb, or else where it first appears."""
    text, explained = f"\n### {verb}\n\n{VERBS[verb][0].upper()}{VERBS[verb][1:]}.\n", set(shared_rows())
    pages = {page: "../../" if page == "hardware.md" else "../" for page in guides_of(verb)}
    guides = " ".join((PAGE.parent / folder / page).read_text(encoding="utf-8") for page, folder in pages.items())
    known = {*COMMON, *re.findall(r"--[a-z-]+", guides)}
    for line, summary, actions in commands(verb):
        new = [action for action in actions if action.option_strings[-1] not in known and row(action) not in explained]
        explained.update(map(row, new))
        usage = " ".join([*line.split(), *(f"[{action.option_strings[-1]}]" for action in actions if action not in new)])
        if usage != verb or new:
            text += f"\n`{usage}`{f': {summary}' if summary else ''}\n" + "".join(["\n" if new else "", *map(row, new)])
    links = ", ".join(f"[{Path(page).stem}]({folder}{page})" for page, folder in pages.items())
    return f"{text}\nMore: {links}\n" if pages else text


def page():
    parts = [TITLE, *(f"- `{option}` {text}\n" for option, text in COMMON.items()), *shared_rows()]
    for verb in VERBS:
        parts += [f"\n## {GROUPS[verb]}\n" if verb in GROUPS else "", described(verb)]
    return "".join(parts)


def test_the_page_has_every_option_of_every_verb():
    for verb in VERBS:
        text = described(verb)
        assert [action for action in shown(actions_of(parser_of(verb))) if action.option_strings[-1] not in text] == []


def test_the_page_of_verbs_is_the_programs_own_help(request):
    if request.config.getoption("--rewrite-verbs", default=False):
        PAGE.write_text(page(), encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == page()
