"""Frozen values as plain dictionaries and lists, for JSON, and back."""

from __future__ import annotations

import dataclasses
import enum
import ipaddress
import types
from collections.abc import Callable, Mapping
from functools import cache, partial
from typing import Any, TypeAlias, TypeVar, Union, cast, get_args, get_origin, get_type_hints

Value = TypeVar("Value")

Plain: TypeAlias = "None | bool | int | float | str | list[Plain] | dict[str, Plain]"
Reader = Callable[[Plain], object]
_SIMPLE = frozenset({type(None), bool, int, float, str})
"""Most fields have one of these types, and a call for each would double the time."""


def plain(value: object) -> Plain:
    """The value in types that JSON has: enums by their values, dataclasses by their fields."""
    if value is None or isinstance(value, (str, int, float)):
        return value
    if (names := _field_names(cast("Any", type(value)))) is not None:
        return {name: item if type(item := getattr(value, name)) in _SIMPLE else plain(item) for name in names}
    if isinstance(value, (tuple, list, set, frozenset)):
        return [plain(item) for item in value]
    if isinstance(value, enum.Enum):
        return plain(value.value)
    if isinstance(value, ipaddress.IPv4Address | ipaddress.IPv6Address | ipaddress.IPv4Network | ipaddress.IPv6Network):
        return str(value)
    if isinstance(value, Mapping):
        return {str(key): plain(item) for key, item in value.items()}
    raise TypeError(f"{type(value).__name__} has no plain form")


def rebuilt(kind: type[Value], data: Plain) -> Value:
    """The inverse of `plain`: the frozen value of this kind.

    Supports dataclasses, enums, tuples of one kind, optional values, and the types of JSON. Raises TypeError or ValueError
    where the data does not fit, as with an agent of another version.
    """
    return cast("Value", _reader(cast("Any", kind))(data))


@cache
def _field_names(kind: Any) -> tuple[str, ...] | None:
    """None if it is no dataclass."""
    return tuple(field.name for field in dataclasses.fields(kind)) if dataclasses.is_dataclass(kind) else None


@cache
def _field_readers(kind: Any) -> tuple[tuple[str, Any, Reader], ...]:
    kinds = get_type_hints(kind)
    return tuple((name, kinds[name], _reader(kinds[name])) for name in _field_names(kind) or ())


@cache
def _reader(kind: Any) -> Reader:
    """Examining a type takes far longer than reading a value of it, and daemons read a snapshot every few seconds."""
    if isinstance(kind, types.UnionType) or get_origin(kind) is Union:
        read = _reader(next(argument for argument in get_args(kind) if argument is not type(None)))
        return lambda words: None if words is None else read(words)
    if get_origin(kind) is tuple:
        return partial(_tuple, kind, _reader(get_args(kind)[0]))
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return kind
    fitting = (float, int) if kind is float else kind if isinstance(kind, type) else ()
    return partial(_dataclass if dataclasses.is_dataclass(kind) else _checked, kind, fitting)


def _tuple(kind: Any, read: Reader, data: Plain) -> object:
    return tuple(map(read, data)) if isinstance(data, list) else _checked(kind, (), data)


def _dataclass(kind: Any, fitting: Any, data: Plain) -> object:
    if not isinstance(data, dict):
        return _checked(kind, fitting, data)
    fields = {
        name: item if type(item := data[name]) is field_kind else read(item)
        for name, field_kind, read in _field_readers(kind)
        if name in data
    }
    return kind(**fields)


def _checked(kind: Any, fitting: Any, data: Plain) -> object:
    if isinstance(data, fitting):
        return data
    raise TypeError(f"{data!r} is no {kind}")
