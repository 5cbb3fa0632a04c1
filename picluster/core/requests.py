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

from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import PiclusterError

Answer = Mapping[str, Any]
LARGEST_INT = 1 << 31


@dataclass_transform(eq_default=False)
class Request(Mapping[str, str]):
    """The base of all requests. Define one as `class Move(Request, do="move")`, with the fields of a dataclass."""

    do: ClassVar[str]
    __dataclass_fields__: ClassVar[dict[str, Any]]

    def __init_subclass__(cls, do: str = "") -> None:
        """Make the subclass a dataclass, and store the action name under which it is sent."""
        cls.do = do
        dataclass(cls, eq=False, repr=False)

    def __getitem__(self, name: str) -> str:
        return self._encode_fields()[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._encode_fields())

    def __len__(self) -> int:
        return len(self._encode_fields())

    def __repr__(self) -> str:
        return repr(self._encode_fields())

    def _encode_fields(self) -> dict[str, str]:
        """Return the request as it is sent: its action under `do`, and as text each field that differs from its default."""
        values = ((field, getattr(self, field.name)) for field in fields(self))
        return {"do": self.do} | {field.name: _format_field(value) for field, value in values if value != field.default}


def read_fields(line: bytes) -> dict[str, str]:
    """Parse a request's line of JSON into its fields, each as text. Raises ValueError if the line is no JSON object."""
    with suppress(ValueError, RecursionError):
        match json.loads(line):
            case dict() as request:
                return {key: str(value) for key, value in request.items()}
    raise ValueError('a request must be a JSON object on one line, such as {"do": "status"}')


def read_request(texts: Mapping[str, str], kinds: Iterable[type[Request]]) -> Request:
    """Build the typed request that these fields describe. Raises ValueError if it is none of the `kinds`, or has a wrong
    field.

    `texts` maps field names to their values as text, and its `do` selects the kind. Unknown fields are ignored.
    """
    kinds_by_action = {kind.do: kind for kind in kinds}
    if (kind := kinds_by_action.get(texts.get("do", ""))) is None:
        raise ValueError(f"unsupported request {texts.get('do')!r}; available: {', '.join(kinds_by_action)}")
    if missing_fields := [field.name for field in fields(kind) if field.default is MISSING and field.name not in texts]:
        raise ValueError(f"{kind.do} needs {' and '.join(missing_fields)}")
    return kind(
        **{name: _parse_field(name, hint, texts[name]) for name, hint in _resolve_field_types(kind).items() if name in texts}
    )


def answer_request_line(line: bytes, kinds: Iterable[type[Request]], handle: Callable[[Request], Answer | None]) -> bytes:
    """Parse a request line, pass the request to `handle`, and return the JSON line with the result or the error. `handle`
    refuses a request by ValueError, OSError or PiclusterError."""
    try:
        return encode_answer_line({"ok": True, **(handle(read_request(read_fields(line), kinds)) or {})})
    except (ValueError, OSError, PiclusterError) as error:
        return encode_answer_line({"ok": False, "error": str(error)})


def encode_answer_line(answer: Answer) -> bytes:
    """Encode an answer as one line of JSON, without the line end."""
    # Escaped to ASCII: an answer may quote the request, and JSON allows unpaired surrogates, which UTF-8 cannot encode.
    return json.dumps(answer).encode()


@cache
def _resolve_field_types(kind: type[Request]) -> dict[str, Any]:
    hints = get_type_hints(kind)
    return {field.name: hints[field.name] for field in fields(kind)}


def _format_field(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, tuple):
        return " ".join(value)
    if is_dataclass(value):
        return json.dumps(to_plain(value))
    if isinstance(value, float):
        return str(value).removesuffix(".0")
    return "" if value is None else str(value)


def _parse_field(name: str, hint: Any, text: str) -> object:
    """Convert the text of a request's field to the type `hint`. Raises a ValueError that names the field."""
    if isinstance(hint, UnionType):
        return _parse_field(name, get_args(hint)[0], text) if text else None
    if get_origin(hint) is tuple:
        return tuple(text.split())
    if hint is bool:
        return text in ("yes", "True")
    with suppress(TypeError, ValueError, RecursionError):
        if get_origin(hint) is Literal:
            return get_args(hint)[get_args(hint).index(text)]
        value: Any = from_plain(hint, json.loads(text)) if isinstance(hint, type) and is_dataclass(hint) else hint(text)
        if hint is not int or 0 <= value <= LARGEST_INT:
            return value
    expectation = {int: f"a whole number from 0 to {LARGEST_INT}", float: "a number"}.get(hint)
    choices = " or ".join(map(repr, get_args(hint)))
    raise ValueError(f"{name} must be {expectation or choices or f'{hint.__name__} as JSON'}, not {text!r}")
