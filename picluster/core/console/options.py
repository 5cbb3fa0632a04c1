"""Declares the options of a command as the fields of a frozen class.

    class GreetOptions(YesOption):
        name: str = word("NAME", help="whom to greet")
        times: int = option("-n", "--times", parse=int, default=1, help="how often (default: %(default)s)")

Options that several commands share are base classes. The parser, the help, shell completion and the reference page are
all derived from these declarations.

A function given as `parse` raises ValueError for a wrong value, or `InvalidValueError` to give its own message.
"""

# ruff: noqa: A002  `help` is the name that argparse has taught everybody

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import MISSING, dataclass, field, fields
from enum import Enum, Flag, auto
from typing import Any, TypedDict, TypeVar, Unpack, dataclass_transform, overload

from picluster.core.frozen import freeze_class

Value = TypeVar("Value")
Default = TypeVar("Default")


class InvalidValueError(ValueError):
    """A value on the command line is wrong. The message is shown to the user."""


class Arity(Enum):
    """How many values an option or a positional word takes."""

    NONE = auto()
    ONE = auto()
    REPEATED = auto()
    SEVERAL = auto()
    REMAINDER = auto()


class Completion(Flag):
    """Names that the shell offers as a value."""

    INVENTORIES = auto()
    NODES = auto()
    ADDRESSES = auto()
    SERVICES = auto()
    PAGES = auto()


@dataclass(frozen=True, eq=False)
class Declaration:
    """One option, or one positional word if it has no `names`."""

    names: tuple[str, ...]
    arity: Arity
    default: object
    help: str
    """An option without a help text is hidden."""
    metavar: str | None = None
    parse: Callable[[str], object] = str
    choices: Collection[str] | None = None
    completes: Completion | None = None
    exclusive: str = ""
    """Declarations with the same label exclude each other."""
    bare: object = None
    """The value of an option that is given without one, if that is allowed."""
    also_word: bool = False
    """Whether the option's value may instead be given as the last positional word."""
    if_conflicting: str = ""
    """The error if two different values are given. Without it, the last one counts."""
    if_missing: str = ""
    """The question with which the error for a missing word begins, such as `which service?`."""

    @property
    def is_required(self) -> bool:
        return self.default is MISSING

    def describe(self) -> str:
        """Return the help text with the default filled in."""
        return self.help.replace("%(default)s", str(self.default))


class _ValueSettings(TypedDict, total=False):
    choices: Collection[str]
    completes: Completion
    exclusive: str


class _WordSettings(_ValueSettings, total=False):
    if_missing: str


class _OptionSettings(_ValueSettings, total=False):
    metavar: str
    bare: object
    also_word: bool
    if_conflicting: str


@dataclass_transform(frozen_default=True, kw_only_default=True)
class Options:
    """The base of all options. Each subclass is a frozen dataclass."""

    def __init_subclass__(cls) -> None:
        freeze_class(cls, kw_only=True)


def list_declarations(options: type[Options]) -> dict[str, Declaration]:
    """Return the declarations by field: the positional words in their order, the class's options, and the inherited ones."""
    if options is Options:
        return {}
    declarations = {entry.name: entry.metadata["declaration"] for entry in fields(options)}  # type: ignore[arg-type]
    word_fields = [name for name, declaration in declarations.items() if not declaration.names]
    nearest_first = [name for base in options.__mro__ for name in getattr(base, "__annotations__", ())]
    return {name: declarations[name] for name in (*word_fields, *nearest_first)}


def _declare_field(names: tuple[str, ...], arity: Arity, default: object, **settings: Any) -> Any:
    """Return a dataclass field that carries the declaration of a command-line argument in its metadata.

    `default` is the value if the argument is left out, or `MISSING` if it is required.
    """
    return field(default=default, metadata={"declaration": Declaration(names, arity, default, **settings)})


def flag(*names: str, help: str, exclusive: str = "", completes: Completion | None = None) -> bool:
    """Declare an option without a value.

    Its field is True if it is given. Options with the same label in `exclusive` cannot be given together.
    `completes` is for the word that follows it.
    """
    declared: bool = _declare_field(names, Arity.NONE, False, help=help, exclusive=exclusive, completes=completes)
    return declared


@overload
def option(*names: str, help: str, **settings: Unpack[_OptionSettings]) -> str | None: ...
@overload
def option(*names: str, help: str, default: str, **settings: Unpack[_OptionSettings]) -> str: ...
@overload
def option(*names: str, help: str, parse: Callable[[str], Value], **settings: Unpack[_OptionSettings]) -> Value | None: ...
@overload
def option(
    *names: str, help: str, parse: Callable[[str], Value], default: Default, **settings: Unpack[_OptionSettings]
) -> Value | Default: ...
def option(*names: str, default: object = None, **settings: Any) -> Any:
    """Declare an option with one value."""
    return _declare_field(names, Arity.ONE, default, **settings)


def required_option(*names: str, help: str, parse: Callable[[str], Value], **settings: Unpack[_OptionSettings]) -> Value:
    """Declare an option with one value that has to be given.

    `parse` converts the given text to the field's value.
    """
    declared: Value = _declare_field(names, Arity.ONE, MISSING, help=help, parse=parse, **settings)
    return declared


@overload
def repeated(*names: str, help: str, **settings: Unpack[_OptionSettings]) -> tuple[str, ...]: ...
@overload
def repeated(
    *names: str, help: str, parse: Callable[[str], Value], **settings: Unpack[_OptionSettings]
) -> tuple[Value, ...]: ...
def repeated(*names: str, **settings: Any) -> Any:
    """Declare an option that may be given several times, each time with one value."""
    return _declare_field(names, Arity.REPEATED, (), **settings)


def several(*names: str, help: str, parse: Callable[[str], Value], **settings: Unpack[_OptionSettings]) -> tuple[Value, ...]:
    """Declare an option that is followed by one value or more.

    `parse` converts each of them. Without the option, the field is an empty tuple.
    """
    declared: tuple[Value, ...] = _declare_field(names, Arity.SEVERAL, (), help=help, parse=parse, **settings)
    return declared


@overload
def word(metavar: str, *, help: str, **settings: Unpack[_WordSettings]) -> str: ...
@overload
def word(metavar: str, *, help: str, default: Default, **settings: Unpack[_WordSettings]) -> str | Default: ...
@overload
def word(metavar: str, *, help: str, parse: Callable[[str], Value], **settings: Unpack[_WordSettings]) -> Value: ...
@overload
def word(
    metavar: str, *, help: str, parse: Callable[[str], Value], default: Default, **settings: Unpack[_WordSettings]
) -> Value | Default: ...
def word(metavar: str, *, default: object = MISSING, **settings: Any) -> Any:
    """Declare a positional word. It is optional if it has a default.

    `metavar` is the argument's name in the help.
    """
    return _declare_field((), Arity.ONE, default, metavar=metavar, **settings)


@overload
def words(metavar: str, *, help: str, required: bool = False, **settings: Unpack[_WordSettings]) -> tuple[str, ...]: ...
@overload
def words(
    metavar: str, *, help: str, parse: Callable[[str], Value], required: bool = False, **settings: Unpack[_WordSettings]
) -> tuple[Value, ...]: ...
def words(metavar: str, *, required: bool = False, **settings: Any) -> Any:
    """Declare any number of positional words, or at least one if they are `required`.

    `metavar` is their name in the help.
    """
    return _declare_field((), Arity.SEVERAL, MISSING if required else (), metavar=metavar, **settings)


def remainder(metavar: str, *, help: str) -> tuple[str, ...]:
    """Declare the rest of the line, including words that look like options. A leading `--` is dropped.

    `metavar` is the argument's name in the help.
    """
    declared: tuple[str, ...] = _declare_field((), Arity.REMAINDER, (), metavar=metavar, help=help)
    return declared


class YesOption(Options):
    yes: bool = flag("-y", "--yes", help="do not ask for confirmation")


class JsonOption(Options):
    json: bool = flag("--json", help="print the result as JSON")


class VerboseOption(Options):
    verbose: bool = flag("-v", "--verbose", help="also show informational details")


class DryRunOption(Options):
    dry_run: bool = flag("--dry-run", help="show what would be done without changing anything")
