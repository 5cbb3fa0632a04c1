"""Turns declared options into a parser, and a command line into their typed value. No other module uses argparse."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import wraps
from typing import Any, TypeVar

from picluster.core.console.options import Arity, Declaration, InvalidValueError, Options, list_declarations
from picluster.errors import PiclusterError

Declared = TypeVar("Declared", bound=Options)

DOCKER_OPTIONS = {
    ("picluster run", "--rm"): "this runs a command on the Pis. For a container: picluster services run APP COMMAND"
}
"""What to tell someone who has taken a command for Docker's command of the same name."""


def parse_options(
    options: type[Declared], line: Sequence[str], program: str, description: str = "", ignored: Sequence[str] = ()
) -> Declared:
    """Parse the words after the command's name.

    Raises SystemExit after it has printed the help or a usage error, and PiclusterError. `program` is the command's name in
    usage and errors, such as `picluster up`, and `description` is the text that opens its help. The `ignored` options only
    cause a warning. Each is written as `-y --yes`, or as `--to=` if it takes a value.
    """
    parser = _build_parser(options, program, description)
    for spelling in ignored:
        action = "store" if spelling.endswith("=") else "store_true"
        parser.add_argument(*spelling.removesuffix("=").split(), action=action, help="has no effect on this command")
    namespace, unknown_arguments = parser.parse_known_args(line)
    if unknown_arguments and _takes_words_between_options(options):
        namespace, unknown_arguments = parser.parse_known_intermixed_args(line)
    if "--dry-run" in unknown_arguments:
        command = program.removeprefix("picluster ")
        raise PiclusterError(f"{command} does not support --dry-run, so nothing was done. To run it, omit that option")
    if unknown_arguments and (advice := DOCKER_OPTIONS.get((program, unknown_arguments[0]))):
        parser.error(advice)
    if unknown_arguments:
        parser.error(f"unrecognized arguments: {' '.join(unknown_arguments)}")
    for name in (spelling.removesuffix("=").split()[-1] for spelling in ignored):
        if getattr(namespace, name.lstrip("-").replace("-", "_")):
            print(f"warning: {name} has no effect on {program}", file=sys.stderr)
    values = {}
    for name, declaration in list_declarations(options).items():
        value = getattr(namespace, name)
        if declaration.arity is Arity.REMAINDER and value[:1] == ["--"]:
            value = value[1:]
        if value is not None and value != []:
            values[name] = tuple(value) if isinstance(value, list) else value
        elif declaration.is_required:
            raise PiclusterError(f"{declaration.if_missing} Specify one: {program} {declaration.metavar}".lstrip())
    return options(**values)


def _takes_words_between_options(options: type[Options]) -> bool:
    """Tell whether argparse can read a line such as `stop photos -i home wiki` for these options."""
    words = [declaration for declaration in list_declarations(options).values() if not declaration.names]
    return bool(words) and not any(word.exclusive or word.arity is Arity.REMAINDER for word in words)


def _build_parser(options: type[Options], program: str, description: str) -> argparse.ArgumentParser:
    """Build an argparse parser with an argument for each declared option and positional word.

    `program` is the command's name in usage and errors, such as `picluster up`, and `description` is the text that opens its
    help.
    """
    parser = argparse.ArgumentParser(program, description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    declarations = list_declarations(options)
    labels = {declaration.exclusive for declaration in declarations.values()} - {""}
    groups = {label: parser.add_mutually_exclusive_group() for label in sorted(labels)}
    for name, declaration in declarations.items():
        forms = [declaration]
        if declaration.also_word:
            option_help = declaration.help and f"{declaration.help}; may also be given as the last argument"
            forms = [replace(declaration, names=()), replace(declaration, help=option_help)]
        for form in forms:
            action = groups.get(form.exclusive, parser).add_argument(
                *form.names, dest=name, **_build_argparse_settings(form)
            )
            if form.if_missing:
                action.required = False  # `parse_options` reports it
    return parser


def _build_argparse_settings(declaration: Declaration) -> dict[str, Any]:
    """Return the keyword arguments for `add_argument`. Defaults are left to the class of the options."""
    settings: dict[str, Any] = {"default": None, "help": declaration.describe().replace("%", "%%") or argparse.SUPPRESS}
    if declaration.arity is Arity.NONE:
        return settings | {"action": "store_true"}
    settings["type"] = _report_invalid_values(declaration.parse)
    settings["choices"] = declaration.choices
    settings["metavar"] = describe_value(declaration)
    settings["nargs"] = _choose_nargs(declaration)
    if declaration.names:
        settings["required"] = declaration.is_required
        settings["const"] = declaration.bare
    if declaration.arity is Arity.REPEATED:
        settings["action"] = "append"
    elif declaration.if_conflicting:
        settings["action"] = _make_store_once_action(declaration.if_conflicting)
    return settings


def describe_value(declaration: Declaration) -> str:
    """Return the placeholder that the help shows for the value. A positional word always shows its choices."""
    if declaration.choices and not (declaration.names and declaration.metavar):
        return f"{{{','.join(declaration.choices)}}}"
    return declaration.metavar or declaration.names[-1].lstrip("-").replace("-", "_").upper()


def _choose_nargs(declaration: Declaration) -> str | None:
    """Return argparse's `nargs` for the declaration. None means exactly one value."""
    is_optional_word = not declaration.names and not declaration.is_required
    if declaration.arity is Arity.REMAINDER:
        return argparse.REMAINDER
    if declaration.arity is Arity.SEVERAL:
        return "*" if is_optional_word else "+"
    return "?" if is_optional_word or declaration.bare is not None else None


def _report_invalid_values(parse: Callable[[str], object]) -> Callable[[str], object]:
    """Wrap a parsing function so that argparse shows the message of its `InvalidValueError`."""

    @wraps(parse, updated=())  # argparse names the function in its message for a plain ValueError
    def parse_value(text: str) -> object:
        """Parse an argument, and turn `InvalidValueError` into the error whose message argparse shows."""
        try:
            return parse(text)
        except InvalidValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from error

    return parse_value


def _make_store_once_action(conflict_message: str) -> type[argparse.Action]:
    """Return an argparse action that stores a value, and fails with this message if a different one was given before."""

    class StoreOnce(argparse.Action):
        def __call__(
            self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, value: object, _name: str | None = None
        ) -> None:
            """Store the value, or report a usage error if a different one is stored already."""
            if value is None:
                return  # the word is left out, but the option may be given
            if getattr(namespace, self.dest) not in (None, value):
                parser.error(conflict_message)
            setattr(namespace, self.dest, value)

    return StoreOnce
