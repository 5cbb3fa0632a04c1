"""Frozen values as plain dictionaries and lists, for JSON, and back."""

from __future__ import annotations

import binascii
import dataclasses
import enum
import ipaddress
import types
from collections.abc import Callable, Collection, Iterable, KeysView, Mapping, Sequence
from functools import cache, partial
from typing import Any, Literal, TypeAlias, TypeVar, Union, cast, get_args, get_origin, get_type_hints

Value = TypeVar("Value")

Plain: TypeAlias = "None | bool | int | float | str | list[Plain] | dict[str, Plain]"
Reader = Callable[[Any], object]
_SIMPLE_TYPES = frozenset({type(None), bool, int, float, str})
"""Most fields have one of these types, and a call for each would double the time."""
COLLECTIONS: dict[object, Callable[[Iterable[object]], object]] = {
    tuple: tuple,
    list: list,
    set: set,
    frozenset: frozenset,
    Sequence: tuple,
    Collection: tuple,
}
LOCAL = {"is_local": True}
"""The metadata of a dataclass's field that is neither written nor read."""


class Variant:
    """A class that inherits directly from this is the type of a choice among its own direct subclasses, which are
    dataclasses with different names. The reader must have imported them."""

    __slots__ = ()

    @property
    def variant(self) -> str:
        return self.find_variant_class().__name__

    @classmethod
    def find_variant_class(cls) -> type:
        """Return the class as which the value is read: a subclass of one of the choices is read as that choice."""
        return cls.__mro__[cls.__mro__.index(Variant) - 2]


class MismatchError(TypeError, ValueError):
    """Data does not fit its type. The message names the place and the types, and never a value or a key of a mapping, which
    may be long, secret or hostile."""

    def __init__(self, expected: str, data: object) -> None:
        super().__init__()
        self.place = ""
        self._problem = f"{'null' if data is None else type(data).__name__}, expected {expected}"

    def __str__(self) -> str:
        return f"{self.place or 'the value'} is {self._problem}"


def to_plain(value: object) -> Plain:
    """Convert a value to the types that JSON has: enums to their values, dataclasses to dictionaries of their fields, tuples
    and sets to lists, bytes to base64, and IP addresses to text. Raises TypeError for an unknown type."""
    if value is None or isinstance(value, (str, int, float)):
        return value
    if (names := _list_field_names(cast("Any", type(value)))) is not None:
        return {name: item if type(item := getattr(value, name)) in _SIMPLE_TYPES else to_plain(item) for name in names}
    if isinstance(value, (tuple, list, set, frozenset, KeysView)):
        return [to_plain(item) for item in value]
    if isinstance(value, Mapping):
        return {str(key): to_plain(item) for key, item in value.items()}
    if isinstance(value, bytes):
        return binascii.b2a_base64(value, newline=False).decode()
    if isinstance(value, enum.Enum):
        return to_plain(value.value)
    if isinstance(value, ipaddress.IPv4Address | ipaddress.IPv6Address | ipaddress.IPv4Network | ipaddress.IPv6Network):
        return str(value)
    raise TypeError(f"{type(value).__name__} has no plain form")


def from_plain(kind: type[Value], data: Plain) -> Value:
    """Rebuild a value of the type `kind` from JSON data. This is the inverse of `to_plain`, except for IP addresses.

    Mappings have text as keys, and the only union is an optional value. Unknown fields are ignored, since they may come from
    a newer version. Raises TypeError or ValueError where the data does not fit.
    """
    return cast("Value", _build_reader(cast("Any", kind))(data))


@cache
def _list_field_names(kind: Any) -> tuple[str, ...] | None:
    if not dataclasses.is_dataclass(kind):
        return None
    names = tuple(field.name for field in dataclasses.fields(kind) if field.metadata != LOCAL)
    return ("variant", *names) if Variant in cast("type", kind).__mro__ else names


@cache
def _build_field_readers(kind: Any) -> tuple[tuple[str, Any, Reader], ...]:
    field_types = get_type_hints(kind)
    names = (name for name in _list_field_names(kind) or () if name in field_types)
    return tuple((name, field_types[name], _build_reader(field_types[name])) for name in names)


@cache
def _build_reader(kind: Any) -> Reader:
    """Examining a type takes far longer than reading a value, and daemons read a snapshot every few seconds."""
    origin, parts = get_origin(kind), get_args(kind)
    if origin in (types.UnionType, Union):
        read = _build_reader(next(part for part in parts if part is not type(None)))
        return lambda data: None if data is None else read(data)
    if origin is tuple and ... not in parts:
        return partial(_read_fixed_tuple, tuple(map(_build_reader, parts)))
    if origin in COLLECTIONS:
        read = _build_reader(parts[0])
        return lambda data: COLLECTIONS[origin](map(read, _require_type(list, data)))
    if origin in (dict, Mapping):
        read = _build_reader(parts[1])
        return lambda data: {key: read(item) for key, item in _require_type(dict, data).items()}
    if origin is Literal:
        return partial(_read_choice, parts)
    return _build_class_reader(kind if isinstance(kind, type) else origin or object)


def _build_class_reader(kind: type) -> Reader:
    if issubclass(kind, enum.Enum):
        return partial(_read_enum, kind)
    if Variant in kind.__bases__:
        return partial(_read_variant, kind)
    if dataclasses.is_dataclass(kind):
        return partial(_read_dataclass, kind)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        readers = tuple(map(_build_reader, get_type_hints(kind).values()))
        return lambda data: cast("Any", kind)(*_read_fixed_tuple(readers, data))
    if kind is bytes:
        return _read_bytes
    return partial(_require_type, object if kind is Any else kind)


def _read_fixed_tuple(readers: tuple[Reader, ...], data: Plain) -> tuple[object, ...]:
    items = _require_type(list, data)
    if len(items) != len(readers):
        raise MismatchError(f"{len(readers)} items", data)
    return tuple(read(item) for read, item in zip(readers, items, strict=True))


def _read_choice(choices: tuple[object, ...], data: Plain) -> object:
    if data not in choices:
        raise MismatchError(f"one of {', '.join(map(str, choices))}", data)
    return data


def _read_enum(kind: type[enum.Enum], data: Plain) -> object:
    try:
        return kind(data)
    except ValueError:
        raise MismatchError(f"a valid {kind.__name__}", data) from None


def _read_bytes(data: Plain) -> bytes:
    try:
        return binascii.a2b_base64(_require_type(str, data), strict_mode=True)
    except ValueError:
        raise MismatchError("base64", data) from None


def _read_variant(base: type, data: Plain) -> object:
    """Adding slots replaces a class, and the first one may still be listed. So the last one counts."""
    name = _require_type(dict, data).get("variant")
    choices: list[type] = base.__subclasses__()
    for kind in reversed(choices):
        if kind.__name__ == name:
            return _read_dataclass(kind, data)
    raise MismatchError(f"a known {base.__name__}", data)


def _read_dataclass(kind: Any, data: Plain) -> object:
    if not isinstance(data, dict):
        return _require_type(kind, data)
    fields = {}
    for name, field_kind, read in _build_field_readers(kind):
        if name in data:
            try:
                fields[name] = item if type(item := data[name]) is field_kind else read(item)
            except MismatchError as error:
                error.place = f"{name}.{error.place}".rstrip(".")
                raise
    return kind(**fields)


def _require_type(kind: type[Value], data: object) -> Value:
    if isinstance(data, kind) or (kind is float and isinstance(data, int)):
        return cast("Value", data)
    raise MismatchError(kind.__name__, data)
