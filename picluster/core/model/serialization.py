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
_SIMPLE_TYPES = frozenset({type(None), bool, int, float, str})
"""Most fields have one of these types, and a call for each would double the time."""


def to_plain(value: object) -> Plain:
    """Convert a value to the types that JSON has: enums to their values, dataclasses to dictionaries of their fields, tuples
    and sets to lists, and IP addresses to text. Raises TypeError for an unknown type."""
    if value is None or isinstance(value, (str, int, float)):
        return value
    if (names := _list_field_names(cast("Any", type(value)))) is not None:
        return {name: item if type(item := getattr(value, name)) in _SIMPLE_TYPES else to_plain(item) for name in names}
    if isinstance(value, (tuple, list, set, frozenset)):
        return [to_plain(item) for item in value]
    if isinstance(value, enum.Enum):
        return to_plain(value.value)
    if isinstance(value, ipaddress.IPv4Address | ipaddress.IPv6Address | ipaddress.IPv4Network | ipaddress.IPv6Network):
        return str(value)
    if isinstance(value, Mapping):
        return {str(key): to_plain(item) for key, item in value.items()}
    raise TypeError(f"{type(value).__name__} has no plain form")


def from_plain(kind: type[Value], data: Plain) -> Value:
    """Rebuild a value of the type `kind` from JSON data. This is the inverse of `to_plain`.

    Supports dataclasses, enums, tuples, optional values, and the types of JSON. Raises TypeError or ValueError
    where the data does not fit, as with an agent of another version.
    """
    return cast("Value", _build_reader(cast("Any", kind))(data))


@cache
def _list_field_names(kind: Any) -> tuple[str, ...] | None:
    """Return the names of a dataclass's fields, or None if `kind` is no dataclass."""
    return tuple(field.name for field in dataclasses.fields(kind)) if dataclasses.is_dataclass(kind) else None


@cache
def _build_field_readers(kind: Any) -> tuple[tuple[str, Any, Reader], ...]:
    """Return, for each field of a dataclass, its name, its type, and the function that rebuilds it from JSON data."""
    field_types = get_type_hints(kind)
    return tuple((name, field_types[name], _build_reader(field_types[name])) for name in _list_field_names(kind) or ())


@cache
def _build_reader(kind: Any) -> Reader:
    """Return a function that rebuilds a value of this type from JSON data.

    It is cached: examining a type takes far longer than reading a value, and daemons read a snapshot every few seconds.
    """
    if isinstance(kind, types.UnionType) or get_origin(kind) is Union:
        read = _build_reader(next(argument for argument in get_args(kind) if argument is not type(None)))
        return lambda data: None if data is None else read(data)
    if get_origin(kind) is tuple:
        if ... not in get_args(kind):
            return partial(_read_mixed_tuple, kind, tuple(map(_build_reader, get_args(kind))))
        return partial(_read_tuple, kind, _build_reader(get_args(kind)[0]))
    if isinstance(kind, type) and issubclass(kind, enum.Enum):
        return kind
    accepted_types = (float, int) if kind is float else kind if isinstance(kind, type) else ()
    return partial(_read_dataclass if dataclasses.is_dataclass(kind) else _require_type, kind, accepted_types)


def _read_tuple(kind: Any, read: Reader, data: Plain) -> object:
    """Convert a JSON list to a tuple, each element by `read`. Raises TypeError if the data is no list.

    `kind` is the tuple's type, and is only named in that error.
    """
    return tuple(map(read, data)) if isinstance(data, list) else _require_type(kind, (), data)


def _read_mixed_tuple(kind: Any, readers: tuple[Reader, ...], data: Plain) -> object:
    if not isinstance(data, list):
        return _require_type(kind, (), data)
    return tuple(read(item) for read, item in zip(readers, data, strict=True))


def _read_dataclass(kind: Any, accepted_types: Any, data: Plain) -> object:
    """Build the dataclass `kind` from a JSON object, ignoring unknown keys. Other data has to have an accepted type.

    Such data is returned unchanged if it is an instance of `accepted_types`, and raises TypeError if not.
    """
    if not isinstance(data, dict):
        return _require_type(kind, accepted_types, data)
    fields = {
        name: item if type(item := data[name]) is field_kind else read(item)
        for name, field_kind, read in _build_field_readers(kind)
        if name in data
    }
    return kind(**fields)


def _require_type(kind: Any, accepted_types: Any, data: Plain) -> object:
    """Return the data unchanged if it has an accepted type. Otherwise raise a TypeError that names `kind`."""
    if isinstance(data, accepted_types):
        return data
    raise TypeError(f"{data!r} is not a valid {kind}")
