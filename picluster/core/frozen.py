"""Frozen dataclasses that are quick to define.

`dataclass(frozen=True)` compiles six methods for each class at every start of a program, which is half of the time of
picluster's imports. Here only the constructor is compiled, and only when it is first needed.
"""

from __future__ import annotations

import dataclasses
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import MISSING, FrozenInstanceError, dataclass, field, fields, is_dataclass
from functools import cache, wraps
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar, cast, dataclass_transform

Value = TypeVar("Value")
Result = TypeVar("Result")


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def frozen_dataclass(kind: type[Value]) -> type[Value]:
    """Do what `dataclass(frozen=True, slots=True)` does. `InitVar` is not supported."""
    if is_dataclass(kind):  # it inherits from a frozen one, which `dataclass` allows only with `frozen`
        return dataclass(frozen=True, slots=True)(kind)
    frozen = freeze_class(kind, slots=True)
    cast("Any", frozen).__dataclass_params__.frozen = True
    return frozen


def freeze_class(kind: type[Value], *, slots: bool = False, kw_only: bool = False) -> type[Value]:
    """Without `slots`, the class is changed in place, as `__init_subclass__` needs it."""
    kind.__doc__ = kind.__doc__ or kind.__name__  # or `dataclass` would inspect the constructor to write one
    if "__init__" not in vars(kind):  # Python 3.14.1 adds no slots unless the constructor is a Python function
        cast("Any", kind).__init__ = _refuse_change
    kind = dataclass(init=False, repr=False, eq=False, slots=slots, kw_only=kw_only)(kind)
    members = fields(cast("Any", kind))
    get_compared = _make_tuple_getter([member.name for member in members if member.compare])
    get_hashed = _make_tuple_getter([member.name for member in members if member.compare and member.hash is not False])
    methods = {
        "__init__": _DeferredConstructor(kind),
        "__eq__": lambda one, other: (
            get_compared(one) == get_compared(other) if type(one) is type(other) else NotImplemented
        ),
        "__hash__": lambda value: hash(get_hashed(value)),
        "__repr__": _represent,
        "__setattr__": _refuse_change,
        "__delattr__": _refuse_change,
        "__getstate__": _get_state,
        "__setstate__": _set_state,
    }
    for name, method in methods.items():
        if vars(kind).get(name) in (None, _refuse_change):
            setattr(kind, name, method)
    return kind


if TYPE_CHECKING:  # mypy checks the names and types of the changes only for the original
    from dataclasses import replace as replace  # noqa: PLC0414
else:

    def replace(value: Value, /, **changes: object) -> Value:
        """Do what `dataclasses.replace` does, without its inspection of each field. This is for code that runs often."""
        get_contents, places, keywords = _inspect_constructor(type(value))
        if not places or not changes.keys() <= places.keys():
            return dataclasses.replace(value, **changes)
        contents = list(get_contents(value))
        for name, content in changes.items():
            contents[places[name]] = content
        if not keywords:
            return type(value)(*contents)
        by_keyword = {name: contents.pop() for name in reversed(keywords)}
        return type(value)(*contents, **by_keyword)


def cache_by_identity(derive: Callable[[Value], Result]) -> Callable[[Value], Result]:
    """Remember the results for the last few objects, which must be immutable. `functools.cache` would hash the argument,
    which for an inventory takes longer than most functions of it."""
    recent: deque[tuple[Value, Result]] = deque(maxlen=4)

    @wraps(derive)
    def look_up(value: Value) -> Result:
        for known, result in tuple(recent):
            if known is value:
                return result
        result = derive(value)
        recent.append((value, result))
        return result

    return look_up


@cache
def _inspect_constructor(kind: Any) -> tuple[Callable[[object], tuple[object, ...]], dict[str, int], tuple[str, ...]]:
    """Return a getter for its arguments, the place of each, and the names of those that need a keyword. All are empty unless
    it takes exactly the fields."""
    expected_names = {member.name for member in fields(kind) if member.init}
    code = kind.__init__.__code__
    names = code.co_varnames[1 : code.co_argcount + code.co_kwonlyargcount]
    names = names if set(names) == expected_names else ()
    return _make_tuple_getter(names), {name: place for place, name in enumerate(names)}, names[code.co_argcount - 1 :]


class _DeferredConstructor:
    def __init__(self, kind: Any) -> None:
        self._kind = kind

    def __get__(self, value: object, kind: type | None = None) -> Any:
        constructor = _compile_constructor(self._kind)
        self._kind.__init__ = constructor
        return constructor.__get__(value, kind)


def _compile_constructor(kind: Any) -> Any:
    scope: dict[str, Any] = {"__name__": kind.__module__, "_set": object.__setattr__, "_MISSING": MISSING}
    positional = ["_self"]
    by_keyword: list[str] = []
    lines = []
    for member in fields(kind):
        name = member.name
        has_factory = member.default_factory is not MISSING
        has_default = has_factory or member.default is not MISSING
        scope |= {f"_default_{name}": member.default, f"_make_{name}": member.default_factory}
        if member.init:
            (by_keyword if member.kw_only else positional).append(f"{name}=_default_{name}" if has_default else name)
        elif not has_default:
            continue
        given = name if member.init else f"_default_{name}"
        content = f"_make_{name}() if {given} is _MISSING else {given}" if has_factory else given
        if name in vars(kind).get("__slots__", ()):  # this spares the lookup by name
            scope[f"_set_{name}"] = vars(kind)[name].__set__
            lines.append(f"_set_{name}(_self, {content})")
        else:
            lines.append(f"_set(_self, {name!r}, {content})")
    lines.append("_self.__post_init__()" if hasattr(kind, "__post_init__") else "pass")
    parameters = [*positional, "*", *by_keyword] if by_keyword else positional
    exec(f"def __init__({', '.join(parameters)}): {'; '.join(lines)}", scope)  # noqa: S102  only names of fields
    constructor = scope["__init__"]
    constructor.__qualname__ = f"{kind.__qualname__}.__init__"
    return constructor


def _make_tuple_getter(names: Sequence[str]) -> Callable[[object], tuple[object, ...]]:
    return attrgetter(*names) if len(names) > 1 else lambda value: tuple(getattr(value, name) for name in names)


def _represent(value: Any) -> str:
    shown = (f"{member.name}={getattr(value, member.name)!r}" for member in fields(value) if member.repr)
    return f"{type(value).__qualname__}({', '.join(shown)})"


def _refuse_change(_value: object, name: str, _content: object = None) -> NoReturn:
    raise FrozenInstanceError(f"cannot change the field {name!r}")


def _get_state(value: Any) -> list[object]:
    return [getattr(value, member.name) for member in fields(value)]


def _set_state(value: Any, state: Sequence[object]) -> None:
    for member, content in zip(fields(value), state, strict=True):
        object.__setattr__(value, member.name, content)
