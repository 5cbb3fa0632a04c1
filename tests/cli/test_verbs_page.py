"""docs/reference/commands.md is generated from the help texts. After changing one: make expected"""

import re
from collections import Counter
from functools import cache
from pathlib import Path

from picluster.cli.command_line import list_subcommands, load_verb
from picluster.cli.verbs import COMPOSE_WORDS, GROUPS, VERBS
from picluster.core.console.options import Arity
from picluster.core.console.parser import describe_value
from tests.cli.declared import COMMANDS, declarations_of

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/commands.md"
INTRODUCTION = f"""# Commands

This page lists each command's help. `picluster COMMAND --help` has more examples. As a rule, exit code 0 means done or
healthy, 1 partly done or degraded, and 2 not done or down.

Commands find the inventory if the current folder or `inventory/` has just one. Otherwise name it with `-i` or
`--inventory`, as in `-i home` or `-i ~/pis/home.toml`. That option is not repeated below.

These `services` subcommands also work without the `services` prefix: {", ".join(f"`{name}`" for name in COMPOSE_WORDS)}."""
COMMON_OPTIONS = """## Common options

A command's usage line shows which of these it accepts. Its other options are described below that line."""
COMMON_FROM = 3
"""An option is described only once if at least this many commands have the same help for it."""
PAGE_NAME = re.compile(r"docs/([a-z]+/[a-z-]+\.md)|hardware\.md")


def list_explained(command):
    """Return the command's arguments, then its options, without the hidden ones and `--inventory`."""
    declarations = [option for option in declarations_of(command) if option.help and "--inventory" not in option.names]
    return sorted(declarations, key=lambda option: bool(option.names))


def words_of(declarations):
    for word in declarations:
        if not word.names or word.also_word:
            text = describe_value(word) + (" ..." if word.arity is Arity.SEVERAL else "")
            yield text if word.is_required else f"[{text}]"


def repeats_the_page(line, command):
    """Return whether the line is an example that the command's summary, an option or a subcommand's section covers."""
    example = re.match(rf" *(?:sudo )?picluster {command}((?: \S+)*)  ", line)
    if not example:
        return False
    words = example[1].split()
    return all(word.startswith("-") for word in words) or f"{command} {words[0]}" in COMMANDS


def format_help(text, command=None):
    """Turn a help text into Markdown: its examples become code, and the names of pages become links."""
    paragraphs = []
    for paragraph in text.strip("\n").split("\n\n"):
        is_bare_example = re.match(r"(sudo )?picluster .*  ", paragraph)
        kept = "\n".join(line for line in paragraph.split("\n") if not (command and repeats_the_page(line, command)))
        if kept:
            paragraphs.append(re.sub(r"(?m)^", "    ", kept) if is_bare_example else kept)
    return PAGE_NAME.sub(lambda page: f"[{Path(page[0]).stem}](../{page[1] or '../hardware.md'})", "\n\n".join(paragraphs))


def spell_option(option, names):
    value = "" if option.arity is Arity.NONE else describe_value(option).strip("{}")
    return f"{', '.join(names)} {value}".strip()


def format_option(option):
    return f"- `{spell_option(option, option.names)}`: {format_help(option.describe())}"


@cache
def list_common_lines():
    """Return the lines of the common options. If an option has several meanings, only the most frequent one is common."""
    options = [option for command in COMMANDS for option in list_explained(command) if option.names]
    lines = {}
    for (name, line), count in Counter((option.names[-1], format_option(option)) for option in options).most_common():
        if count >= COMMON_FROM:
            lines.setdefault(name, line)
    return list(lines.values())


def format_command(command):
    usage, lines = ["picluster", command, *words_of(declarations_of(command))], []
    for option in list_explained(command):
        if format_option(option) in list_common_lines():
            usage.append(f"[{spell_option(option, option.names[-1:])}]")
        else:
            lines.append(format_option(option))
    return f"Usage: `{' '.join(usage)}`\n\n" + "\n".join(lines)


def format_verb(verb):
    yield f"### {verb}"
    yield format_help(load_verb(verb)[1], verb)
    if verb in COMMANDS:
        yield format_command(verb)
    for name, subcommand in list_subcommands(verb).items():
        if name:
            yield f"#### {verb} {name}"
            yield format_help(
                f"{subcommand.summary[0].upper()}{subcommand.summary[1:]}.\n\n{subcommand.details}", f"{verb} {name}"
            )
            yield format_command(f"{verb} {name}")


def page():
    parts = [INTRODUCTION, COMMON_OPTIONS, "\n".join(list_common_lines())]
    for verb in VERBS:
        if verb in GROUPS:
            parts.append(f"## {GROUPS[verb]}")
        parts.extend(format_verb(verb))
    return "\n\n".join(part.rstrip() for part in parts) + "\n"


def test_the_page_explains_every_option_under_its_command():
    sections = dict(re.findall(r"^###+ ([^\n]+)\n(.*?)(?=^#|\Z)", page(), re.MULTILINE | re.DOTALL))
    for command in COMMANDS:
        for option in list_explained(command):
            is_common = format_option(option) in list_common_lines()
            pattern = rf"^Usage: .*\[{option.names[-1]}[] ]" if is_common else rf"^- `{', '.join(option.names)}.*`: \S"
            assert re.search(pattern, sections[command], re.MULTILINE), (command, option)


def test_no_two_common_options_have_the_same_name():
    names = [re.search(r"--[\w-]+", line)[0] for line in list_common_lines()]
    assert len(set(names)) == len(names)


def test_the_page_of_verbs_is_the_programs_own_help(expect):
    expect(PAGE, page())
