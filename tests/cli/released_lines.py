"""Runs with release 0.5.0 on its path, and prints as JSON the lines that its parsers accept.

There is a line for each command, option, spelling, and place of the option among the positional words.
"""

import argparse
import io
import json
from contextlib import redirect_stderr

from picluster.errors import PiclusterError

VALUES = ("7", "home", "10.0.0.1", "agent", "2020-01-02", "/a=b", "pi1=card", "now,fail=1")
"""Each option and word gets the first of these that it accepts."""
WITHOUT_NAME = {"services", "notify", "notify test", "vpn", "volumes", "certificates", "certificates root", "key rotate"}
NAMES = {"notify add": "ntfy", "notify versions": "on"}


def choose_value(action):
    for value in action.choices or VALUES:
        try:
            (action.type or str)(value)
        except Exception:  # noqa: S112  each kind of value has its own error
            continue
        return str(value)
    raise LookupError(action)


def describe(value):
    """Return a form of the value in which lists equal tuples, and 60 equals 60.0."""
    if isinstance(value, list | tuple):
        return "=".join(map(describe, value))
    return str(value or "").removesuffix(".0")


def list_commands(verb, parser):
    """Yield each command's name, its words after the verb, and the parser that has its options."""
    words = [action for action in parser._actions if not action.option_strings]
    if words and isinstance(words[0].choices, dict):
        for name, inner in words[0].choices.items():
            [(_, line, _)] = list_commands("", inner)
            yield f"{verb} {name}", [name, *line], inner
    elif verb in (*WITHOUT_NAME, "key"):
        for name in ("", *(words[0].choices or ["rotate"])):
            command = f"{verb} {name}".rstrip()
            yield command, name.split() + ([] if command in WITHOUT_NAME else [NAMES.get(command, "photos")]), parser
    else:
        yield verb, [choose_value(word) for word in words if word.nargs != argparse.REMAINDER], parser


def list_spellings(action, parser):
    """Yield the names of the option, and the shortest abbreviation of each."""
    for name in action.option_strings:
        prefixes = (name[:length] for length in range(3, len(name)))
        unique = [
            prefix for prefix in prefixes if sum(other.startswith(prefix) for other in parser._option_string_actions) == 1
        ]
        yield from (name, *unique[:1])


def list_lines(verb):
    from picluster.cli.main import load, parser_of, parts_of  # noqa: PLC0415  only the release has these

    parser = parser_of(verb)
    parser.usage = verb  # or argparse would compose it for each line
    parse = parser.parse_intermixed_args if parts_of(verb) else parser.parse_args
    respell = getattr(load(verb), "respelled", list)
    for command, words, inner in list_commands(verb, parser):
        options = [action for action in inner._actions[1:] if action.option_strings]
        required = [f"{action.option_strings[-1]}={choose_value(action)}" for action in options if action.required]
        for action in options:
            value = [] if action.nargs == 0 else [choose_value(action)]
            for spelling in list_spellings(action, inner):
                for place in range(len(words) + 1):
                    line = [*words[:place], spelling, *value, *words[place:], *required]
                    try:
                        parsed = vars(parse(respell(line)))
                    except (SystemExit, PiclusterError):
                        continue
                    if command == "services exec" and (parsed["service"], parsed["command"]) != ("photos", []):
                        continue  # by Docker's syntax, the line has another meaning
                    values = {option.option_strings[-1]: describe(parsed[option.dest]) for option in options}
                    yield command, action.option_strings[-1], line, values


if __name__ == "__main__":
    from picluster.cli.verbs import VERBS

    with redirect_stderr(io.StringIO()):
        print(json.dumps([row for verb in VERBS for row in list_lines(verb)]))
