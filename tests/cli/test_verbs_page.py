"""docs/reference/commands.md is generated from the help texts. After changing one: pytest tests/cli --rewrite-verbs"""

import re
from collections import Counter
from functools import cache
from pathlib import Path

from picluster.cli.command_line import list_subcommands, load_verb
from picluster.cli.verbs import GROUPS, VERBS
from picluster.core.console.options import Arity
from picluster.core.console.parser import describe_value
from tests.cli.declared import declarations_of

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


def shown(declarations):
    return [option for option in declarations if option.names and option.help and not EVERYWHERE & {*option.names}]


def words_of(declarations):
    for word in declarations:
        if not word.names or word.also_word:
            text = describe_value(word) + (" ..." if word.arity is Arity.SEVERAL else "")
            yield text if word.is_required else f"[{text}]"


def commands(verb):
    """The verb and each of its subcommands: the line, a summary, and the options."""
    for name, subcommand in list_subcommands(verb).items():
        declarations = declarations_of(f"{verb} {name}".rstrip())
        yield " ".join([verb, name, *words_of(declarations)]), subcommand.summary, shown(declarations)


def row(option):
    value = "" if option.arity is Arity.NONE else f" {describe_value(option).strip('{}')}"
    return f"- `{', '.join(option.names)}{value}` {option.describe()}\n"


@cache
def shared_rows():
    rows = Counter(
        line
        for verb in VERBS
        for line in {row(option) for _, _, options in commands(verb) for option in options if option.names[-1] not in COMMON}
    )
    return sorted(line for line, count in rows.items() if count >= SHARED_BY)


def guides_of(verb):
    return list(dict.fromkeys(re.findall(r"(?:docs/)?((?:[a-z]+/)?[a-z-]+\.md)", load_verb(verb)[1])))


def described(verb):
    """Each option is explained once: by a guide of its verb, or else where it first appears."""
    text, explained = f"\n### {verb}\n\n{VERBS[verb][0].upper()}{VERBS[verb][1:]}.\n", set(shared_rows())
    pages = {page: "../../" if page == "hardware.md" else "../" for page in guides_of(verb)}
    guides = " ".join((PAGE.parent / folder / page).read_text(encoding="utf-8") for page, folder in pages.items())
    known = {*COMMON, *re.findall(r"--[a-z-]+", guides)}
    for line, summary, options in commands(verb):
        new = [option for option in options if option.names[-1] not in known and row(option) not in explained]
        explained.update(map(row, new))
        usage = " ".join([*line.split(), *(f"[{option.names[-1]}]" for option in options if option not in new)])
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
        assert [option for _, _, options in commands(verb) for option in options if option.names[-1] not in text] == []


def test_the_page_of_verbs_is_the_programs_own_help(request):
    if request.config.getoption("--rewrite-verbs", default=False):
        PAGE.write_text(page(), encoding="utf-8")
    assert PAGE.read_text(encoding="utf-8") == page()
