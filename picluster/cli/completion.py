"""Print a tab completion script for your shell. It completes commands, options, inventories, nodes, services and
addresses.

    picluster completion bash > ~/.local/share/bash-completion/completions/picluster
    picluster completion zsh > ~/.zfunc/_picluster
    picluster completion fish > ~/.config/fish/completions/picluster.fish

Generate the script again after you upgrade picluster.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from picluster.cli.command_line import list_subcommands
from picluster.cli.docs import pages
from picluster.cli.main import refusal
from picluster.cli.verbs import COMPOSE_WORDS, VERBS
from picluster.core.console.command import Command
from picluster.core.console.options import Completion, Declaration, Options, list_declarations, word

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

BASH = """{functions}
_picluster_some() {{
    local word="$1" before=""
    [[ "$word" == *,* ]] && before="${{word%,*}},"
    compgen -P "$before" -W "$2" -- "${{word##*,}}"
}}
_picluster() {{
    local word="${{COMP_WORDS[COMP_CWORD]}}"
    if [ "$COMP_CWORD" -eq 1 ]; then COMPREPLY=($(compgen -W "{verbs}" -- "$word")); return; fi
    local command="${{COMP_WORDS[1]}}" position=$((COMP_CWORD - 2))
    [ "$position" -gt 0 ] && case "$command ${{COMP_WORDS[2]}}" in
        {subcommands}) command="$command ${{COMP_WORDS[2]}}" position=$((position - 1)) ;;
    esac
    [[ "$word" == -* ]] || case "$command ${{COMP_WORDS[COMP_CWORD-1]}}" in
{values}
    esac
    [[ "$word" == -* ]] || case "$position $command" in
{positions}
    esac
    case "$command" in
{cases}
    esac
    [[ "$word" == -* ]] && return
    case "$command" in
        {node_takers}) COMPREPLY=($(_picluster_some "$word" "{nodes}")) ;;
        {address_takers}) COMPREPLY=($(compgen -W "{addresses}" -- "$word")) ;;
        {takers}) [ -n "$word" ] || COMPREPLY=($(compgen -W "{names}")) ;;
    esac
    [ "${{#COMPREPLY[@]}}" -gt 0 ] && return
    COMPREPLY=($(compgen -f -- "$word"))
    case "$command" in {takers}) COMPREPLY+=($(compgen -W "{names}" -- "$word")) ;; esac
}}
complete -o filenames -F _picluster picluster"""

ZSH = """#compdef picluster
{functions}
local -a verbs=({verbs})
if (( CURRENT == 2 )); then _describe verb verbs; return; fi
local command="$words[2]" position=$((CURRENT - 3))
(( position > 0 )) && case "$command $words[3]" in
    {subcommands}) command="$command $words[3]" position=$((position - 1)) ;;
esac
[[ "$PREFIX" == -* ]] || case "$command ${{words[CURRENT-1]}}" in
{values}
esac
[[ "$PREFIX" == -* ]] || case "$position $command" in
{positions}
esac
case "$command" in
{cases}
esac
case "$command" in
    {node_takers}) compset -P '*,'; compadd -- {nodes} ;;
    {address_takers}) compadd -- {addresses} ;;
esac
case "$command" in {takers}) compadd -- {names} ;; esac
_files"""

FISH = """function _picluster_at --argument-names wanted position
    set -l typed (commandline -opc)
    set -l length 2
    contains -- "$typed[2] $typed[3]" {subcommands}; and set length 3
    test "$typed[2..$length]" = "$wanted"; or return 1
    test -z "$position"; or test (math (count $typed) - $length) -eq "$position"
end"""


class CompletionOptions(Options):
    shell: str = word("bash|zsh|fish", choices=("bash", "zsh", "fish"), help="your shell")


def run(options: CompletionOptions) -> int:
    print({"bash": bash, "zsh": zsh, "fish": fish}[options.shell](collect_offers()))
    return 0


# ── what there is to complete ───────────────────────────────────────────────────────────────────────────────────────────


@dataclass
class Offers:
    """What the shell offers after one command. An offer is a list of words, or a call of one of `FUNCTIONS`."""

    options: dict[str, str] = field(default_factory=lambda: dict.fromkeys(("-h", "--help"), "show the help"))
    """The help text of each option."""
    values: dict[str, str] = field(default_factory=dict)
    """The offer after each option that has one."""
    positions: dict[int, str] = field(default_factory=dict)
    """The offers for positional words, counted from 0."""
    anywhere: set[str] = field(default_factory=set)
    """The offers for positional words that may follow options, too."""


def first_words() -> dict[str, str]:
    """Return the words that may follow `picluster`, with their help lines."""
    return {**VERBS, **{name: list_subcommands("services")[name].summary for name in COMPOSE_WORDS}}


def collect_offers() -> dict[str, Offers]:
    """Return the offers for all commands of this system, such as `up` and `node add`."""
    commands: dict[str, Offers] = {}
    for verb in VERBS:
        subcommands = {} if refusal(verb) else list_subcommands(verb)
        commands[verb] = Offers()
        for name, subcommand in subcommands.items():
            commands[f"{verb} {name}".rstrip()] = _derive_offers(subcommand.load().options)
        if names := " ".join(filter(None, subcommands)):
            commands[verb].positions.setdefault(0, names)
    return commands | {name: commands[f"services {name}"] for name in COMPOSE_WORDS}


def _derive_offers(options: type[Options]) -> Offers:
    offers = Offers()
    for position, declaration in enumerate(list_declarations(options).values()):
        offer = _find_offer(declaration)
        for name in declaration.names if declaration.help else ():
            offers.options[name] = declaration.describe()
            if offer:
                offers.values[name] = offer
        if declaration.names and not declaration.also_word:
            continue
        if offer in (NAMES, NODE_NAMES, ADDRESS_NAMES):
            offers.anywhere.add(offer)
        elif offer or declaration.parse is Path:
            offers.positions[position] = offer
    return offers


def _find_offer(declaration: Declaration) -> str:
    """Return an empty offer if only files can be proposed."""
    if declaration.completes is None:
        return " ".join(declaration.choices or ())
    if declaration.completes is Completion.PAGES:
        return " ".join(pages())
    return {
        Completion.INVENTORIES: NAMES,
        Completion.NODES: NODE_NAMES,
        Completion.ADDRESSES: ADDRESS_NAMES,
        Completion.SERVICES: SERVICE_NAMES,
    }[declaration.completes]


# ── scripts ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _fill_script(script: str, commands: Mapping[str, Offers], verbs: str, write_reply: Callable[[str], str]) -> str:
    """Fill the script of bash or zsh. `write_reply` returns the shell's statement that proposes an offer."""

    def match_takers(offer: str) -> str:
        return "|".join(f'"{command}"' for command, offers in commands.items() if offer in offers.anywhere)

    values: list[str] = []
    positions: list[str] = []
    cases: list[str] = []
    for command, offers in commands.items():
        values += (f'        "{command} {name}") {write_reply(offer)}; return ;;' for name, offer in offers.values.items())
        positions += (
            f'        "{number} {command}") {write_reply(offer)}; return ;;' for number, offer in offers.positions.items()
        )
        cases.append(f'        "{command}") {write_reply(" ".join(offers.options))} ;;')
    return script.format(
        functions="\n".join(f"{name}() {{ {command}; }}" for name, command in FUNCTIONS.items()),
        verbs=verbs,
        subcommands="|".join(f'"{command}"' for command in commands if " " in command),
        values="\n".join(values),
        positions="\n".join(positions),
        cases="\n".join(cases),
        takers=match_takers(NAMES),
        names=NAMES,
        node_takers=match_takers(NODE_NAMES),
        nodes=NODE_NAMES,
        address_takers=match_takers(ADDRESS_NAMES),
        addresses=ADDRESS_NAMES,
    )


def bash(commands: Mapping[str, Offers]) -> str:
    return _fill_script(BASH, commands, " ".join(first_words()), lambda offer: f"COMPREPLY=({bash_offer(offer)})")


def bash_offer(words: str) -> str:
    """A file may stand for an inventory, too."""
    if not words:
        return '$(compgen -f -- "$word")'
    if words == NODE_NAMES:
        return f'$(_picluster_some "$word" "{words}")'
    files = ' $(compgen -f -- "$word")' if words == NAMES else ""
    return f'$(compgen -W "{words}" -- "$word"){files}'


def zsh(commands: Mapping[str, Offers]) -> str:
    verbs = " ".join(shlex.quote(f"{verb}:{text.replace(':', ' -')}") for verb, text in first_words().items())
    return _fill_script(ZSH, commands, verbs, zsh_reply)


def zsh_reply(offer: str) -> str:
    reply = f"compadd -- {offer}"
    return {"": "_files", NODE_NAMES: f"compset -P '*,'; {reply}", NAMES: f"{reply}; _files"}.get(offer, reply)


def fish(commands: Mapping[str, Offers]) -> str:
    lines = [f"function {name}; {command}; end" for name, command in FUNCTIONS.items()]
    lines += [
        f"complete -c picluster -n __fish_use_subcommand -f -a {verb} -d {fish_quoted(text)}"
        for verb, text in first_words().items()
    ]
    lines.append(FISH.format(subcommands=" ".join(f'"{command}"' for command in commands if " " in command)))
    for command, offers in commands.items():
        condition = f'_picluster_at "{command}"'
        seen = f"complete -c picluster -n '{condition}'"
        for number, offer in offers.positions.items():
            if offer:
                lines.append(f"complete -c picluster -n '{condition} {number}' -f -a {fish_quoted(offer.removeprefix('$'))}")
        if NAMES in offers.anywhere:
            lines.append(f"{seen} -a '(_picluster_inventories)' -d inventory")
        if NODE_NAMES in offers.anywhere:
            lines.append(f"{seen} -f -a '(__fish_complete_list , _picluster_nodes)' -d node")
        if ADDRESS_NAMES in offers.anywhere:
            lines.append(f"{seen} -f -a '(_picluster_addresses)' -d address")
        for option, text in offers.options.items():
            name = f"-l {option[2:]}" if option.startswith("--") else f"-s {option[1:]}"
            value = fish_offer(offers.values.get(option))
            lines.append(f"{seen} {name}{value} -d {fish_quoted(text.partition(' (')[0])}")
    return "\n".join(lines)


def fish_offer(words: str | None) -> str:
    """Files are offered, too, unless it is told not to."""
    if words is None:
        return ""
    listed = {
        NAMES: " -r -a '(_picluster_inventories)'",
        NODE_NAMES: " -x -a '(__fish_complete_list , _picluster_nodes)'",
        SERVICE_NAMES: " -x -a '(_picluster_services)'",
        ADDRESS_NAMES: " -x -a '(_picluster_addresses)'",
    }
    return listed.get(words, f" -x -a {fish_quoted(words)}")


def fish_quoted(text: str) -> str:
    """Within single quotes fish knows two escapes (fish-doc, "Quotes")."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


COMMAND = Command(CompletionOptions, run)
