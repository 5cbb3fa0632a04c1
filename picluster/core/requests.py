"""Requests to a daemon of this machine, and their form on its socket: a line with one JSON object each way.

    {"do": "move", "address": "web", "to": "pi3"}  →  {"ok": true, …} or {"ok": false, "error": "…"}

A request is a class with typed fields, such as `Move("web", "pi3")`. It is also the mapping that is sent. All values are
sent as text, which every release reads; a field that has its default is left out, and unknown fields are ignored.

| field | text |
|---|---|
| `bool` | "yes" or "no" |
| `int`, `float` | the number; an `int` is not negative |
| `X | None` | empty for None |
| `tuple[str, ...]` | words |
| a dataclass | JSON |

`picluster.core.system.request_socket` is the daemon's side of the socket, and `request_client` the caller's.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import MISSING, dataclass, fields, is_dataclass
from functools import cache
from types import UnionType
from typing import Any, ClassVar, Literal, dataclass_transform, get_args, get_origin, get_type_hints

from picluster.core.model.serialization import plain, rebuilt
from picluster.errors import PiclusterError

Answer = Mapping[str, Any]
LARGEST_INT = 1 << 31


@dataclass_transform(eq_default=False)
class Request(Mapping[str, str]):
    """Define one as `class Move(Request, do="move")`, with the fields of a dataclass."""

    do: ClassVar[str]
    __dataclass_fields__: ClassVar[dict[str, Any]]

    def __init_subclass__(cls, do: str = "") -> None:
        cls.do = do
        dataclass(cls, eq=False, repr=False)

    def __getitem__(self, name: str) -> str:
        return self._sent()[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._sent())

    def __len__(self) -> int:
        return len(self._sent())

    def __repr__(self) -> str:
        return repr(self._sent())

    def _sent(self) -> dict[str, str]:
        values = ((field, getattr(self, field.name)) for field in fields(self))
        return {"do": self.do} | {field.name: _text(value) for field, value in values if value != field.default}


def read_fields(line: bytes) -> dict[str, str]:
    """Raises ValueError if the line is not a request."""
    with suppress(ValueError, RecursionError):
        match json.loads(line):
            case dict() as request:
                return {key: str(value) for key, value in request.items()}
    raise ValueError('a request is a JSON object in one line, such as {"do": "status"}')


def read_request(texts: Mapping[str, str], kinds: Iterable[type[Request]]) -> Request:
    """Raises ValueError if it is none of these kinds, or has a wrong field."""
    known = {kind.do: kind for kind in kinds}
    if (kind := known.get(texts.get("do", ""))) is None:
        raise ValueError(f"cannot do {texts.get('do')!r}; there are: {', '.join(known)}")
    if missing := [field.name for field in fields(kind) if field.default is MISSING and field.name not in texts]:
        raise ValueError(f"{kind.do} needs {' and '.join(missing)}")
    return kind(**{name: _value(name, hint, texts[name]) for name, hint in _hints(kind).items() if name in texts})


def answer_to(line: bytes, kinds: Iterable[type[Request]], handle: Callable[[Request], Answer | None]) -> bytes:
    """The line that answers this one. `handle` refuses a request by ValueError, OSError or PiclusterError."""
    try:
        return as_line({"ok": True, **(handle(read_request(read_fields(line), kinds)) or {})})
    except (ValueError, OSError, PiclusterError) as error:
        return as_line({"ok": False, "error": str(error)})


def as_line(answer: Answer) -> bytes:
    # Escaped to ASCII: an answer may quote the request, and JSON allows unpaired surrogates, which UTF-8 cannot encode.
    return json.dumps(answer).encode()


@cache
def _hints(kind: type[Request]) -> dict[str, Any]:
    hints = get_type_hints(kind)
    return {field.name: hints[field.name] for field in fields(kind)}


def _text(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return " ".join(value)
    if is_dataclass(value):
        return json.dumps(plain(value))
    if isinstance(value, float):
        return str(value).removesuffix(".0")
    return "" if value is None else str(value)


def _value(name: str, hint: Any, text: str) -> object:
    if isinstance(hint, UnionType):
        return _value(name, get_args(hint)[0], text) if text else None
    if get_origin(hint) is tuple:
        return tuple(text.split())
    if hint is bool:
        return text in ("yes", "True")
    with suppress(TypeError, ValueError, RecursionError):
        if get_origin(hint) is Literal:
            return get_args(hint)[get_args(hint).index(text)]
        value: Any = rebuilt(hint, json.loads(text)) if isinstance(hint, type) and is_dataclass(hint) else hint(text)
        if hint is not int or 0 <= value <= LARGEST_INT:
            return value
    wanted = {int: f"a whole number from 0 to {LARGEST_INT}", float: "a number"}.get(hint)
    choices = " or ".join(map(repr, get_args(hint)))
    raise ValueError(f"{name} must be {wanted or choices or f'{hint.__name__} as JSON'}, not {text!r}")
