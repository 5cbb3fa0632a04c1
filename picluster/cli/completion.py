"""Print a tab completion script for your shell. It completes commands, options, inventories, nodes, services and
addresses.

    picluster completion bash > ~/.local/share/bash-completion/completions/picluster
    picluster completion zsh > ~/.zfunc/_picluster
    picluster completion fish > ~/.config/fish/completions/picluster.fish

Generate the script again after you upgrade picluster.
"""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Iterator

from picluster.cli.docs import pages
from picluster.cli.main import parser_of, parts_of
from picluster.cli.verbs import COMPOSE_WORDS, VERBS
from picluster.core.console import parts

FILES = "find . inventory -maxdepth 1 -name '[!.]*.toml' -exec grep -ls '^[^!-~]*\\[cluster\\]' '{}' + 2>/dev/null"
INVENTORIES = f"{FILES} | sed 's|.*/||; s|\\.toml$||' | sort -u"
"""The names of the inventories that are there, for any of the shells: to start Python at each key would take too long."""
SECTIONS = f"{FILES} | xargs -r sed -n 's/^ *\\[ *%s *\\. *\"\\{{0,1\\}}\\([A-Za-z0-9_-]*\\).*/\\1/p' | sort -u"
NODES = SECTIONS % "nodes"
ADDRESSES = SECTIONS % "addresses"
SERVICES = "; ".join(SECTIONS % kind for kind in ("services", "apps"))
FUNCTIONS = {
    "_picluster_inventories": INVENTORIES,
    "_picluster_nodes": NODES,
    "_picluster_addresses": ADDRESSES,
    "_picluster_services": SERVICES,
}
NAMES, NODE_NAMES, ADDRESS_NAMES, SERVICE_NAMES = (f"$({function})" for function in FUNCTIONS)
NEW = ("new", "lab")
"""Verbs whose Pis are not those of an inventory."""

BASH = """{functions}
_picluster_some() {{
    local word="$1" before=""
    [[ "$word" == *,* ]] && before="${{word%,*}},"
    compgen -P "$before" -W "$2" -- "${{word##*,}}"
}}
_picluster() {{
    local word="${{COMP_WORDS[COMP_CWORD]}}"
    if [ "$COMP_CWORD" -eq 1 ]; then COMPREPLY=($(compgen -W "{verbs}" -- "$word")); return; fi
    [[ "$word" == -* ]] || case "${{COMP_WORDS[1]}} ${{COMP_WORDS[COMP_CWORD-1]}}" in
{values}
    esac
    [[ "$word" == -* ]] || case "$COMP_CWORD ${{COMP_WORDS[1]}}" in
{positions}
    esac
    case "${{COMP_WORDS[1]}}" in
{cases}
    esac
    [[ "$word" == -* ]] && return
    case "${{COMP_WORDS[1]}}" in
        {node_takers}) COMPREPLY=($(_picluster_some "$word" "{nodes}")) ;;
        {address_takers}) COMPREPLY=($(compgen -W "{addresses}" -- "$word")) ;;
        {takers}) [ -n "$word" ] || COMPREPLY=($(compgen -W "{names}")) ;;
    esac
    [ "${{#COMPREPLY[@]}}" -gt 0 ] && return
    COMPREPLY=($(compgen -f -- "$word"))
    case "${{COMP_WORDS[1]}}" in {takers}) COMPREPLY+=($(compgen -W "{names}" -- "$word")) ;; esac
}}
complete -o filenames -F _picluster picluster"""

ZSH = """#compdef picluster
{functions}
local -a verbs=({verbs})
if (( CURRENT == 2 )); then _describe verb verbs; return; fi
[[ "$PREFIX" == -* ]] || case "$words[2] ${{words[CURRENT-1]}}" in
{values}
esac
[[ "$PREFIX" == -* ]] || case "$CURRENT $words[2]" in
{positions}
esac
case "$words[2]" in
{cases}
esac
case "$words[2]" in
    {node_takers}) compset -P '*,'; compadd -- {nodes} ;;
    {address_takers}) compadd -- {addresses} ;;
esac
case "$words[2]" in {takers}) compadd -- {names} ;; esac
_files"""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh", "fish"))


def run(arguments: argparse.Namespace) -> int:
    print({"bash": bash, "zsh": zsh, "fish": fish}[arguments.shell]())
    return 0


# ── what there is to complete ───────────────────────────────────────────────────────────────────────────────────────────


def first_words() -> dict[str, str]:
    """With their help lines."""
    return {**VERBS, **{word: parts_of("services")[word].summary for word in COMPOSE_WORDS}}


def actions_of(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    """All that a parser and those within it take."""
    for action in parser._actions:
        yield action
        if isinstance(action.choices, dict):
            for within in action.choices.values():
                yield from actions_of(within)


def options_of(verb: str) -> dict[str, str]:
    """Every option of a verb and its help."""
    actions = (
        parts.options_of(parser_of("services"), parts_of("services")[verb])
        if verb in COMPOSE_WORDS
        else actions_of(parser_of(verb))
    )
    return {option: action.help or "" for action in actions for option in action.option_strings}


def choices_of(verb: str) -> dict[str, str]:
    """What may stand after an option, one space between two."""
    if verb in COMPOSE_WORDS:
        return dict.fromkeys(("-i", "--inventory"), NAMES)
    choices: dict[str, str] = {}
    for action in actions_of(parser_of(verb)):
        for option in action.option_strings:
            if action.choices:
                choices.setdefault(option, " ".join(map(str, action.choices)))
            elif action.dest == "inventory":
                choices.setdefault(option, NAMES)
            elif verb not in NEW and action.dest in ("limit", "to"):
                choices.setdefault(option, NODE_NAMES)
            elif verb in ("availability", "drill") and action.dest == "address":
                choices.setdefault(option, ADDRESS_NAMES)
    return choices


def positions(verb: str) -> Iterator[tuple[int, str]]:
    """Where a choice stands for itself, counted from 0 after the verb, and its words."""
    if verb in COMPOSE_WORDS:
        yield 0, SERVICE_NAMES
        return
    words = [action for action in parser_of(verb)._actions if not action.option_strings]
    yield from ((number, " ".join(map(str, action.choices))) for number, action in enumerate(words) if action.choices)
    if verb == "docs":
        yield 0, " ".join(pages())
    yield from ((number, SERVICE_NAMES) for number, action in enumerate(words) if action.dest in ("service", "services"))


IMPORT = "services import"
"""A file follows it, and no service."""
EITHER = ("drill", "up")
"""Their word is an inventory or a service."""


def takers() -> list[str]:
    """The verbs that take an inventory as a word of its own."""
    return [
        verb
        for verb in VERBS
        if verb in EITHER
        or any(action.dest == "inventory" and not action.option_strings for action in actions_of(parser_of(verb)))
    ]


def takers_of(*names: str) -> list[str]:
    """The verbs that take such a word for itself, of what an inventory has."""
    return [
        verb
        for verb in VERBS
        if verb not in NEW
        and any(action.dest in names and not action.option_strings for action in actions_of(parser_of(verb)))
    ]


def shared() -> dict[str, str]:
    """What the scripts of bash and zsh are filled with."""
    return {
        "functions": "\n".join(f"{name}() {{ {command}; }}" for name, command in FUNCTIONS.items()),
        "takers": "|".join(takers()),
        "names": NAMES,
        "node_takers": "|".join(takers_of("node", "nodes")),
        "nodes": NODE_NAMES,
        "address_takers": "|".join(takers_of("address")),
        "addresses": ADDRESS_NAMES,
    }


def values() -> list[tuple[str, str]]:
    """For bash and zsh: the verb and the word before, in quotes, and what to offer after these; nothing: files."""
    found = [(f'"{verb} {option}"', words) for verb in first_words() for option, words in choices_of(verb).items()]
    return [(f'"{IMPORT}"', ""), *found]


# ── scripts ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def bash() -> str:
    offers = [f"        {before}) COMPREPLY=({bash_offer(words)}); return ;;" for before, words in values()]
    places = [
        f'        "{2 + number} {verb}") COMPREPLY=({bash_offer(words)}); return ;;'
        for verb in first_words()
        for number, words in positions(verb)
    ]
    cases = [
        f'        {verb}) COMPREPLY=($(compgen -W "{" ".join(options_of(verb))}" -- "$word")) ;;' for verb in first_words()
    ]
    return BASH.format(
        verbs=" ".join(first_words()),
        values="\n".join(offers),
        positions="\n".join(places),
        cases="\n".join(cases),
        **shared(),
    )


def bash_offer(words: str) -> str:
    """A file may stand for an inventory, too."""
    if not words:
        return '$(compgen -f -- "$word")'
    if words == NODE_NAMES:
        return f'$(_picluster_some "$word" "{words}")'
    files = ' $(compgen -f -- "$word")' if words == NAMES else ""
    return f'$(compgen -W "{words}" -- "$word"){files}'


def zsh() -> str:
    verbs = " ".join(shlex.quote(f"{verb}:{text.replace(':', ' -')}") for verb, text in first_words().items())
    before_words, after_words = {NODE_NAMES: "compset -P '*,'; "}, {NAMES: " _files;"}
    offers = [
        f"    {before}) {before_words.get(words, '')}compadd -- {words};{after_words.get(words, '')} return ;;"
        if words
        else f"    {before}) _files; return ;;"
        for before, words in values()
    ]
    places = [
        f'    "{3 + number} {verb}") compadd -- {words}; return ;;'
        for verb in first_words()
        for number, words in positions(verb)
    ]
    cases = [f"    {verb}) compadd -- {' '.join(options_of(verb))} ;;" for verb in first_words()]
    return ZSH.format(
        verbs=verbs,
        values="\n".join(offers),
        positions="\n".join(places),
        cases="\n".join(cases),
        **shared(),
    )


def fish() -> str:
    lines = [f"function {name}; {command}; end" for name, command in FUNCTIONS.items()]
    lines += [
        f"complete -c picluster -n __fish_use_subcommand -f -a {verb} -d {fish_quoted(text)}"
        for verb, text in first_words().items()
    ]
    taking, taking_nodes, taking_addresses = takers(), takers_of("node", "nodes"), takers_of("address")
    for verb in first_words():
        seen = f"complete -c picluster -n '__fish_seen_subcommand_from {verb}'"
        choices = choices_of(verb)
        for number, words in positions(verb):
            there = f"__fish_seen_subcommand_from {verb}; and test (count (commandline -opc)) -eq {2 + number}"
            if words == SERVICE_NAMES:
                there += "; and not __fish_seen_subcommand_from import"
            lines.append(f"complete -c picluster -n '{there}' -f -a {fish_quoted(words.removeprefix('$'))}")
        if verb in taking:
            lines.append(f"{seen} -a '(_picluster_inventories)' -d inventory")
        if verb in taking_nodes:
            lines.append(f"{seen} -f -a '(__fish_complete_list , _picluster_nodes)' -d node")
        if verb in taking_addresses:
            lines.append(f"{seen} -f -a '(_picluster_addresses)' -d address")
        for option, text in options_of(verb).items():
            name = f"-l {option[2:]}" if option.startswith("--") else f"-s {option[1:]}"
            lines.append(f"{seen} {name}{fish_offer(choices.get(option))} -d {fish_quoted(text.partition(' (')[0])}")
    return "\n".join(lines)


def fish_offer(words: str | None) -> str:
    """Files are offered, too, unless it is told not to."""
    if words is None:
        return ""
    listed = {
        NAMES: " -r -a '(_picluster_inventories)'",
        NODE_NAMES: " -x -a '(__fish_complete_list , _picluster_nodes)'",
        ADDRESS_NAMES: " -x -a '(_picluster_addresses)'",
    }
    return listed.get(words, f" -x -a {fish_quoted(words)}")


def fish_quoted(text: str) -> str:
    """Within single quotes fish knows two escapes (fish-doc, "Quotes")."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'").replace("%(default)s", "") + "'"
