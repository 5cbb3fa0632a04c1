"""Print a tab completion script for your shell. It completes commands, options, inventories, nodes, services and
addresses.

    picluster completion bash    print the script for bash

To install the script, save it where your shell looks for it:

    picluster completion bash > ~/.local/share/bash-completion/completions/picluster
    picluster completion zsh > ~/.zfunc/_picluster
    picluster completion fish > ~/.config/fish/completions/picluster.fish

Generate the script again after you upgrade picluster.
"""

from __future__ import annotations

import gc
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from picluster.cli.command_line import list_subcommands
from picluster.cli.docs import find_manual_pages
from picluster.cli.main import explain_unsupported_verb
from picluster.cli.verbs import COMPOSE_WORDS, VERBS
from picluster.core.console.command import Command
from picluster.core.console.options import Arity, Completion, Declaration, Options, list_declarations, word

FILES = "find . inventory -maxdepth 1 -name '[!.]*.toml' -exec grep -ls '^[^!-~]*\\[cluster\\]' '{}' + 2>/dev/null"
INVENTORIES = f"{FILES} | sed 's|.*/||; s|\\.toml$||' | sort -u"
"""A pipeline for any of the shells that lists the inventories' names. Starting Python at each key would take too long."""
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
NAMES = "$(_picluster_inventories)"
NODE_NAMES = "$(_picluster_nodes)"
ADDRESS_NAMES = "$(_picluster_addresses)"
SERVICE_NAMES = "$(_picluster_services)"
NAME_OFFERS = {
    Completion.INVENTORIES: NAMES,
    Completion.NODES: NODE_NAMES,
    Completion.ADDRESSES: ADDRESS_NAMES,
    Completion.SERVICES: SERVICE_NAMES,
}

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
        {takers}) COMPREPLY=($([ -z "$word" ] || compgen -f -- "$word") $(compgen -W "{names}" -- "$word")) ;;
        {service_takers}) COMPREPLY=() ;;
    esac
    case "$command" in {service_takers}) COMPREPLY+=($(compgen -W "{services}" -- "$word")) ;; esac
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
case "$command" in {service_takers}) compadd -- {services} ;; esac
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
    shell: str = word("bash|zsh|fish", choices=("bash", "zsh", "fish"), help="the shell to print the script for")


def run(options: CompletionOptions) -> int:
    """Print the completion script for the chosen shell."""
    gc.set_threshold(100_000)  # importing all verbs makes many objects, and almost no garbage
    print({"bash": build_bash_script, "zsh": build_zsh_script, "fish": build_fish_script}[options.shell](collect_offers()))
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
    return {**VERBS, **COMPOSE_WORDS}


def collect_offers() -> dict[str, Offers]:
    """Return what the shell can complete after each command that works on this system, such as `up` and `node add`."""
    commands: dict[str, Offers] = {}
    for verb in VERBS:
        subcommands = {} if explain_unsupported_verb(verb) else list_subcommands(verb)
        commands[verb] = Offers()
        for name, subcommand in subcommands.items():
            commands[f"{verb} {name}".rstrip()] = _derive_offers(subcommand.load().options)
        if names := " ".join(filter(None, subcommands)):
            commands[verb].positions.setdefault(0, names)
    return commands | {name: commands[f"services {name}"] for name in COMPOSE_WORDS}


def _derive_offers(options: type[Options]) -> Offers:
    """Return what the shell can complete for a command, from the declarations in its class of options."""
    offers = Offers()
    for position, declaration in enumerate(list_declarations(options).values()):
        offer = _find_offer(declaration)
        for name in declaration.names if declaration.help else ():
            offers.options[name] = declaration.describe()
            if offer:
                offers.values[name] = offer
        if declaration.names and not declaration.also_word:
            continue
        kinds = [NAME_OFFERS[kind] for kind in declaration.completes or () if kind in NAME_OFFERS]
        if kinds and (kinds != [SERVICE_NAMES] or declaration.arity is Arity.SEVERAL):
            offers.anywhere.update(kinds)
        elif offer or declaration.parse is Path:
            offers.positions[position] = offer
    return offers


def _find_offer(declaration: Declaration) -> str:
    """Return the completions for an argument's value, as words or a shell function call; empty if only files can be
    proposed."""
    if declaration.completes is None:
        return " ".join(declaration.choices or ())
    if declaration.completes is Completion.PAGES:
        return " ".join(find_manual_pages())
    return " ".join(NAME_OFFERS[kind] for kind in declaration.completes)


# ── scripts ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _fill_script(script: str, commands: Mapping[str, Offers], verbs: str, write_reply: Callable[[str], str]) -> str:
    """Fill the script of bash or zsh. `write_reply` returns the shell's statement that proposes an offer.

    `commands` maps each command to what can be completed after it. `verbs` lists the first words in the shell's syntax.
    """

    def build_case_pattern(offer: str) -> str:
        """Return a shell `case` pattern for the commands that take this offer as a positional argument."""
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
        takers=build_case_pattern(NAMES),
        names=NAMES,
        node_takers=build_case_pattern(NODE_NAMES),
        nodes=NODE_NAMES,
        address_takers=build_case_pattern(ADDRESS_NAMES),
        addresses=ADDRESS_NAMES,
        service_takers=build_case_pattern(SERVICE_NAMES),
        services=SERVICE_NAMES,
    )


def build_bash_script(commands: Mapping[str, Offers]) -> str:
    """Return the completion script for bash.

    `commands` maps each command, such as `image flash`, to what can be completed after it.
    """
    return _fill_script(BASH, commands, " ".join(first_words()), lambda offer: f"COMPREPLY=({bash_offer(offer)})")


def bash_offer(offer: str) -> str:
    """Return the bash expression that lists the completions of an offer. Files are listed for an empty one, and for
    inventories."""
    if not offer:
        return '$(compgen -f -- "$word")'
    if offer == NODE_NAMES:
        return f'$(_picluster_some "$word" "{offer}")'
    files = ' $(compgen -f -- "$word")' if offer == NAMES else ""
    return f'$(compgen -W "{offer}" -- "$word"){files}'


def build_zsh_script(commands: Mapping[str, Offers]) -> str:
    """Return the completion script for zsh.

    `commands` maps each command, such as `image flash`, to what can be completed after it.
    """
    verbs = " ".join(shlex.quote(f"{verb}:{text.replace(':', ' -')}") for verb, text in first_words().items())
    return _fill_script(ZSH, commands, verbs, zsh_reply)


def zsh_reply(offer: str) -> str:
    """Return the zsh statement that proposes the completions of an offer, or files if the offer is empty."""
    reply = f"compadd -- {offer}"
    return {"": "_files", NODE_NAMES: f"compset -P '*,'; {reply}", NAMES: f"{reply}; _files"}.get(offer, reply)


def build_fish_script(commands: Mapping[str, Offers]) -> str:
    """Return the completion script for fish.

    `commands` maps each command, such as `image flash`, to what can be completed after it.
    """
    lines = [f"function {name}; {command}; end" for name, command in FUNCTIONS.items()]
    lines += [
        f"complete -c picluster -n __fish_use_subcommand -f -a {verb} -d {quote_for_fish(text)}"
        for verb, text in first_words().items()
    ]
    lines.append(FISH.format(subcommands=" ".join(f'"{command}"' for command in commands if " " in command)))
    for command, offers in commands.items():
        condition = f'_picluster_at "{command}"'
        prefix = f"complete -c picluster -n '{condition}'"
        for number, offer in offers.positions.items():
            if offer:
                lines.append(
                    f"complete -c picluster -n '{condition} {number}' -f -a {quote_for_fish(offer.removeprefix('$'))}"
                )
        if NAMES in offers.anywhere:
            lines.append(f"{prefix} -a '(_picluster_inventories)' -d inventory")
        if NODE_NAMES in offers.anywhere:
            lines.append(f"{prefix} -f -a '(__fish_complete_list , _picluster_nodes)' -d node")
        if ADDRESS_NAMES in offers.anywhere:
            lines.append(f"{prefix} -f -a '(_picluster_addresses)' -d address")
        if SERVICE_NAMES in offers.anywhere:
            lines.append(f"{prefix}{' -f' * (NAMES not in offers.anywhere)} -a '(_picluster_services)' -d service")
        for option, text in offers.options.items():
            name = f"-l {option[2:]}" if option.startswith("--") else f"-s {option[1:]}"
            value = fish_offer(offers.values.get(option))
            lines.append(f"{prefix} {name}{value} -d {quote_for_fish(text.partition(' (')[0])}")
    return "\n".join(lines)


def fish_offer(offer: str | None) -> str:
    """Return the arguments of fish's `complete` that propose an option's values, or an empty string for None.

    fish also proposes files, unless it is told not to by `-x`. `offer` is a list of words, or a constant such as
    `NODE_NAMES` for names that are looked up during completion.
    """
    if offer is None:
        return ""
    dynamic_offers = {
        NAMES: " -r -a '(_picluster_inventories)'",
        NODE_NAMES: " -x -a '(__fish_complete_list , _picluster_nodes)'",
        SERVICE_NAMES: " -x -a '(_picluster_services)'",
        ADDRESS_NAMES: " -x -a '(_picluster_addresses)'",
    }
    return dynamic_offers.get(offer, f" -x -a {quote_for_fish(offer)}")


def quote_for_fish(text: str) -> str:
    """Put the text in single quotes for fish, escaping backslashes and quotes (fish-doc, "Quotes")."""
    return "'" + text.replace("\\", "\\\\").replace("'", "\\'") + "'"


COMMAND = Command(CompletionOptions, run)
