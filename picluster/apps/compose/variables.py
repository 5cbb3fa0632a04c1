"""Variables of compose files: `${NAME:-default}` in their text, and the files `.env` that have the values.

Docker's documentation calls it interpolation (docs.docker.com/reference/compose-file/interpolation).
"""

from __future__ import annotations

import re
from collections import ChainMap
from collections.abc import Mapping

NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
OPERATOR = re.compile(r":?[-?+]")
DEEPEST = 20
"""The deepest nesting of defaults within defaults."""
LONGEST = 1 << 17
"""The most characters of a value, which is what Linux allows for one variable. Values that use each other could grow without
bound."""
BLANKS = r"[ \t\v\f\r\x85\xa0]*+"
BLANKS_AND_COMMENTS = re.compile(r"(?:\s|#[^\n]*)*+")
ASSIGNMENT = re.compile(
    rf"""(?:export\s+)?(?P<name>[\w.\[\]-]+){BLANKS}
        (?:[=:]{BLANKS}(?:'(?P<literal>(?:[^'\\]|\\.)*+)'|"(?P<quoted>(?:[^"\\]|\\.)*+)"|(?!['"])(?P<bare>[^\n]*))|\n|\Z)""",
    re.VERBOSE | re.DOTALL,
)
ESCAPE = re.compile(r"\\(0\d{0,3}|.)", re.DOTALL)
ESCAPES = dict(zip('abfnrtv"\\$', (*'\a\b\f\n\r\t\v"\\', "$$"), strict=True))
"""The escapes that count within double quotes. Every other backslash stays."""


class RequiredError(ValueError):
    """A variable that is written as `${NAME:?…}` has no value."""

    def __init__(self, name: str) -> None:
        super().__init__(f"{name} has no value")
        self.name = name


def interpolate_variables(text: str, values: Mapping[str, str], missing: list[str], depth: int = 0) -> str:
    """Return the text with values in place of its variables. A `$` that begins no variable stays.

    Variables without value and default are added to `missing`. Raises ValueError, whose text says what is wrong. `depth`
    counts the expressions around this text, and more than `DEEPEST` is such an error.
    """
    if depth > DEEPEST:
        raise ValueError("variables are nested too deeply")
    parts = []
    position = 0
    length = 0
    while (dollar_position := text.find("$", position)) >= 0:
        parts.append(text[position:dollar_position])
        position = dollar_position + 1
        if text.startswith("$", position):
            parts.append("$")
            position += 1
        elif text.startswith("{", position):
            end = _find_closing_brace(text, position)
            parts.append(_evaluate_expression(text[position + 1 : end], values, missing, depth))
            position = end + 1
        elif name := NAME.match(text, position):
            parts.append(_look_up_variable(name[0], values, missing))
            position = name.end()
        else:
            parts.append("$")
        length += len(parts[-1])
        if length > LONGEST:
            raise ValueError(f"its variables make it longer than {LONGEST:,} characters")
    return "".join(parts) + text[position:]


def _find_closing_brace(text: str, begin: int) -> int:
    """Return the index of the brace that closes the one at `begin`. Raises ValueError if there is none."""
    depth = 0
    for position in range(begin, len(text)):
        depth += (text[position] == "{") - (text[position] == "}")
        if depth == 0:
            return position
    raise ValueError("a variable is missing its closing }")


def _evaluate_expression(expression: str, values: Mapping[str, str], missing: list[str], depth: int) -> str:
    """Return the value of the expression within `${…}`, such as `NAME:-default`, and add variables without value and default
    to `missing`. Raises RequiredError if `NAME:?` or `NAME?` lacks its value, and ValueError for wrong syntax."""
    name = NAME.match(expression)
    operator = OPERATOR.match(expression, name.end()) if name else None
    if name is None or (operator is None and name.end() < len(expression)):
        raise ValueError("a variable has an invalid name")
    if operator is None:
        return _look_up_variable(name[0], values, missing)
    operand = expression[operator.end() :]
    is_set = name[0] in values and (bool(values[name[0]]) or ":" not in operator[0])
    if operator[0].endswith("+"):
        return interpolate_variables(operand, values, missing, depth + 1) if is_set else ""
    if is_set:
        return values[name[0]]
    if operator[0].endswith("?"):
        raise RequiredError(name[0])
    return interpolate_variables(operand, values, missing, depth + 1)


def _look_up_variable(name: str, values: Mapping[str, str], missing: list[str]) -> str:
    if name not in values:
        missing.append(name)
    return values.get(name, "")


def parse_environment_file(
    text: str,
    outer_variables: Mapping[str, str],
    earlier: Mapping[str, str | None] | None = None,
    missing: list[str] | None = None,
) -> dict[str, str | None]:
    """Return the variables of a file such as `.env`, with None for those without a value. Variables that a value uses, and
    that have neither value nor default, are added to `missing`.

    Within values, `outer_variables` win over those of this file, and these over those of `earlier` files. Raises ValueError
    if Compose refuses the file; its text names the line, and never a value.
    """
    variables: dict[str, str | None] = {}
    file_values = {name: value for name, value in (earlier or {}).items() if value is not None}
    values = ChainMap(dict(outer_variables), file_values)
    position = 0
    while (position := _skip_blanks_and_comments(text, position)) < len(text):
        try:
            assignment = _match_assignment(text, position)
            value = _evaluate_assignment(assignment, values, [] if missing is None else missing)
        except ValueError as error:
            number = text.count("\n", 0, position) + 1
            raise ValueError(f"line {number}: {error}") from None
        if value is None:
            variables.setdefault(assignment["name"], None)
        else:
            variables[assignment["name"]] = value
            file_values[assignment["name"]] = value
        position = assignment.end()
    return variables


def parse_raw_file(text: str) -> dict[str, str | None]:
    """Return the variables of an `env_file` with `format: raw`, in which all after the first `=` is the value. A name
    without `=` has the value None. Raises ValueError for a name that is empty or has blanks."""
    variables: dict[str, str | None] = {}
    for number, line in enumerate(text.split("\n"), start=1):
        name, equals, value = line.lstrip().removesuffix("\r").partition("=")
        if name.startswith("#") or not (name or equals):
            continue
        if not name or set(name) & set(" \t"):
            raise ValueError(f"line {number}: expected NAME=value, without spaces in the name")
        variables[name] = value if equals else None
    return variables


def set_variables(text: str, values: Mapping[str, str]) -> str:
    """Return the text of a file such as `.env` with these values, each in its old line if it has one. Raises ValueError."""
    new_variables = dict(values)
    position = 0
    while (position := _skip_blanks_and_comments(text, position)) < len(text):
        assignment = _match_assignment(text, position)
        statement = assignment[0]
        if assignment["name"] in values:
            new_variables.pop(assignment["name"], None)
            statement = _format_assignment(assignment["name"], values[assignment["name"]]) + (
                "\n" if statement.endswith("\n") else ""
            )
            text = text[:position] + statement + text[assignment.end() :]
        position += len(statement)
    if text and not text.endswith("\n"):
        text += "\n"
    return text + "".join(f"{_format_assignment(name, value)}\n" for name, value in new_variables.items())


def _format_assignment(name: str, value: str) -> str:
    """Return `NAME=value` for a `.env` file, with the value quoted and escaped where needed."""
    if re.fullmatch(r"[\w.,:/@+=-]+", value):
        return f"{name}={value}"
    if value.isprintable() and not set(value) & set("'\\"):
        return f"{name}='{value}'"
    escaped = re.sub(r'["\\$]', r"\\\g<0>", value).replace("\n", "\\n").replace("\r", "\\r")
    return f'{name}="{escaped}"'


def _skip_blanks_and_comments(text: str, position: int) -> int:
    """Return the index at which the next statement begins, from `position` on."""
    skipped = BLANKS_AND_COMMENTS.match(text, position)
    return skipped.end() if skipped else position


def _match_assignment(text: str, position: int) -> re.Match[str]:
    """Return the match of the `NAME=value` at this position. Raises ValueError if there is none."""
    if assignment := ASSIGNMENT.match(text, position):
        return assignment
    raise ValueError("expected NAME=value, with every quote closed")


def _evaluate_assignment(assignment: re.Match[str], values: Mapping[str, str], missing: list[str]) -> str | None:
    """Return the value of a matched `NAME=value` with quotes, escapes and variables resolved, or None for a bare name.
    Variables without value and default are appended to `missing`. Raises ValueError if an expression cannot be evaluated."""
    if assignment["literal"] is not None:
        return re.sub(
            r"\\(.)", lambda escape: "'" if escape[1] == "'" else escape[0], assignment["literal"], flags=re.DOTALL
        )
    if assignment["quoted"] is not None:
        return interpolate_variables(ESCAPE.sub(_decode_escape, assignment["quoted"]), values, missing)
    return (
        None
        if assignment["bare"] is None
        else interpolate_variables(assignment["bare"].partition(" #")[0].rstrip(), values, missing)
    )


def _decode_escape(escape: re.Match[str]) -> str:
    if escape[1].startswith("0"):
        digits = escape[1][1:]
        return chr(int(digits, 8)) if re.fullmatch("[0-3][0-7]{2}", digits) else f"\\{digits}"
    return ESCAPES.get(escape[1], escape[0])
