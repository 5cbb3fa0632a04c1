"""Reads typed values from parsed TOML and collects all mistakes, so that one run reports them all.

A `Table` is one section. Each of its methods takes a key and returns its value, or the default where the key is missing or
not valid; then the mistake was noted with its line and how to fix it. So callers need no error handling, but must not use a
value before `Findings.raise_if_any`.
"""

from __future__ import annotations

import datetime
import difflib
import ipaddress
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cached_property
from typing import Any, TypeVar

from picluster.core.model.inventory import IPAddress
from picluster.errors import InventoryError, Mistake
from picluster.inventory.toml.positions import KeyLines, KeyPath

Value = TypeVar("Value")
Schema = Mapping[str, Sequence[str]]
"""The keys of each section: `nodes.*` stands for every section `[nodes.NAME]`, the empty name for the whole file."""

NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A label of RFC 1123 in lower case, of at most 32 characters: it becomes a host name and an mDNS instance name."""
DOMAIN = re.compile(r"(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)*[a-z](?:[a-z0-9-]{0,61}[a-z0-9])?")
"""Labels of RFC 1123 in lower case. The last one begins with a letter, so that no IP address is a name."""
LONGEST_DOMAIN = 253
BARE_KEY = re.compile(r"[A-Za-z0-9_-]+")
LONGEST_QUOTE = 60
MOST_LISTED = 10

TYPE_NAMES: Mapping[type, str] = {
    bool: "true or false",
    int: "a whole number",
    float: "a decimal number",
    str: "text in quotes",
    list: "a list",
    dict: "a section",
    datetime.datetime: "a date",
    datetime.date: "a date",
    datetime.time: "a time",
}


def _is_word(text: str) -> bool:
    return bool(text) and text.isprintable()


class Findings:
    """The mistakes found in one file."""

    def __init__(self, source: str, text: str, schema: Schema, origins: Mapping[KeyPath, KeyPath] | None = None) -> None:
        """Begin with no mistakes. `origins` maps generated sections and keys to those in the text that they came from."""
        self.source = source
        self._origins = origins or {}
        self.schema = schema
        self._text = text
        self._mistakes: dict[Mistake, None] = {}
        self._warnings: dict[tuple[KeyPath, str, str], None] = {}

    @cached_property
    def _lines(self) -> KeyLines:
        """The index from keys to line numbers, which is computed only when a mistake or warning needs it."""
        return KeyLines(self._text)

    def add(self, path: KeyPath, problem: str, fix: str) -> None:
        """Record a mistake, once even if several features read its section. Neither `problem` nor `fix` ends with a full
        stop."""
        self._mistakes[self._locate_mistake(path, problem, fix)] = None

    def include(self, mistakes: Iterable[Mistake]) -> None:
        """Record the mistakes of another file that this one names, such as a Compose file."""
        self._mistakes.update(dict.fromkeys(mistakes))

    def warn(self, path: KeyPath, problem: str, fix: str) -> None:
        """Record a warning about a setting that has no effect or cannot work. It is no mistake: a running cluster may have
        it."""
        self._warnings[path, problem, fix] = None

    def _locate_mistake(self, path: KeyPath, problem: str, fix: str) -> Mistake:
        """Return a mistake with its line, naming the keys that the owner wrote in place of generated ones."""
        if length := next((length for length in (3, 2) if path[:length] in self._origins), 0):
            written_path = self._origins[path[:length]]
            for key in path[2:length]:  # the owner has written this key under another name
                fix = fix.replace(f"{key} = ", f"{written_path[-1]} = ")
            path = (*written_path, *path[length:])
        for generated, origin in self._origins.items() if "[" in fix else ():
            fix = fix.replace(f"[{'.'.join(generated)}]", f"[{'.'.join(origin)}]")
        return Mistake(self.source, self._lines.line_of(path), format_key_path(path), problem, fix)

    @property
    def warnings(self) -> list[Mistake]:
        return sorted((self._locate_mistake(*warning) for warning in self._warnings), key=lambda warning: warning.line or 0)

    @property
    def mistakes(self) -> list[Mistake]:
        """The recorded mistakes, sorted by line; those of the whole file come first."""
        return sorted(self._mistakes, key=lambda mistake: mistake.line or 0)

    def raise_if_any(self) -> None:
        if self._mistakes:
            raise InventoryError(self.mistakes)


class Table:
    """One section that is being read. `pattern` is its name in the schema."""

    def __init__(self, findings: Findings, content: Mapping[str, Any], path: KeyPath = (), pattern: str = "") -> None:
        """Wrap the parsed content of a section, and record a mistake for each key that the schema does not know."""
        self.findings = findings
        self.path = path
        self._content = content
        self._pattern = pattern
        known_keys = findings.schema[pattern]
        for key in content:
            if key not in known_keys:
                self._report_unknown(key, known_keys)

    def __contains__(self, key: str) -> bool:
        return key in self._content

    def add(self, key: str, problem: str, fix: str) -> None:
        self.findings.add((*self.path, key), problem, fix)

    def warn(self, key: str, problem: str, fix: str) -> None:
        self.findings.warn((*self.path, key), problem, fix)

    def _report_unknown(self, key: str, known_keys: Sequence[str]) -> None:
        """Record an unknown key as a mistake, and suggest its right section, a similar key, or the known keys."""
        other_sections = [
            section for section, keys in self.findings.schema.items() if key in keys and section != self._pattern
        ]
        if other_sections:
            fix = (
                f"It belongs in [{other_sections[0].replace('*', 'NAME')}]"
                if other_sections[0]
                else "It belongs at the top of the file"
            )
        elif similar_key := find_closest_match(key, known_keys):
            fix = f"Perhaps you mean {similar_key}"
        else:
            fix = f"Valid keys: {', '.join(known_keys)}"
        self.add(key, "unknown section" if isinstance(self._content[key], dict) else "unknown key", fix)

    def _read_typed(self, key: str, kind: type[Value], fix: str) -> Value | None:
        """Return the value of a key, or None if it is missing or has another type, which is recorded as a mistake.

        The type has to match exactly: in TOML, `true` is not a number, and 1.0 is no whole number.
        """
        if key not in self._content:
            return None
        value = self._content[key]
        if type(value) is kind:
            return value
        self.add(key, f"expected {TYPE_NAMES[kind]}, found {TYPE_NAMES.get(type(value), 'something else')}", fix)
        return None

    def report_missing(self, key: str, example: str) -> None:
        self.add(key, "missing", f"Add a line such as {key} = {example}")

    def read_string(self, key: str, example: str, *, required: bool = False) -> str | None:
        """Return the string at a key, or None. Another type, or a missing `required` key, is recorded as a mistake.
        `example` is a valid value that a mistake suggests, not a default."""
        if required and key not in self._content:
            self.report_missing(key, example)
        return self._read_typed(key, str, f"Use the form {key} = {example}")

    def read_choice(self, key: str, options: Sequence[str], default: str) -> str:
        """Return the string at a key if it is one of the options, or else the default. Another value is recorded as a
        mistake."""
        value = self.read_string(key, quote_value(default))
        if value is None or value in options:
            return default if value is None else value
        self.add(key, f"{quote_value(value)} is not a valid value", suggest_option(value, options))
        return default

    def read_integer(self, key: str, low: int, high: int, default: int) -> int:
        """Return the integer at a key, or the default if it is missing or invalid. Valid are `low` to `high`, both included;
        anything else is recorded as a mistake."""
        value = self._read_typed(key, int, f"Use a whole number without quotes, such as {key} = {default}")
        if value is None:
            return default
        if low <= value <= high:
            return value
        self.add(key, *describe_out_of_range(value, low, high))
        return default

    def read_flag(self, key: str, *, default: bool) -> bool:
        """Return the boolean at a key, or `default` if it is missing or invalid. An invalid value is recorded as a
        mistake."""
        value = self._read_typed(key, bool, f"Set {key} = true or {key} = false, without quotes")
        return default if value is None else value

    def read_names(self, key: str, example: str = '["pi1", "pi2", "pi3"]') -> tuple[str, ...] | None:
        """Return the list of strings at a key, or None if it is missing or invalid. Duplicates are mistakes, and are
        dropped. `example` is a valid value that a mistake suggests, not a default."""
        fix = f"Use a list of quoted strings, such as {key} = {example}"
        value = self._read_typed(key, list, fix)
        if value is None:
            return None
        if not all(isinstance(name, str) for name in value):
            self.add(key, "the list contains something other than text in quotes", fix)
            return None
        unique = tuple(dict.fromkeys(value))
        for name in unique:
            if value.count(name) > 1:
                self.add(key, f"{quote_value(name)} is listed {value.count(name)} times", "List it once")
        return unique

    def read_ip_address(self, key: str, example: str, *, required: bool = False) -> IPAddress | None:
        """Return the IP address at a key, or None if it is missing or invalid. A prefix length or a zone is a mistake. So is
        any other invalid value and, with `required`, a missing key. `example` is a valid value that a mistake suggests, not
        a default."""
        value = self.read_string(key, quote_value(example), required=required)
        if value is None:
            return None
        bare, slash, _ = value.partition("/")
        try:
            address = ipaddress.ip_address(bare)
        except ValueError:
            self.add(key, f"{quote_value(value)} is not an IP address", f"Use an address such as {quote_value(example)}")
            return None
        if slash:
            self.add(
                key, f"{quote_value(value)} has a prefix length", f"Use {quote_value(bare)}: only network.subnet has one"
            )
            return None
        return self._reject_zone(key, address)

    def _reject_zone(self, key: str, address: IPAddress) -> IPAddress | None:
        """Return the address, or None with a mistake recorded if it has an IPv6 zone such as `%eth0`."""
        zone = address.scope_id if isinstance(address, ipaddress.IPv6Address) else None
        if zone is None:
            return address
        problem = f"{quote_value(str(address))} has the zone {quote_value(zone)}, which is only valid on one machine"
        self.add(key, problem, "Use an address that is valid across the network, without the % suffix")
        return None

    def find_section(self, key: str) -> Table | None:
        """Return the subsection named `key`, or None if there is none. A value of another type is recorded as a mistake."""
        pattern = f"{self._pattern}.{key}".lstrip(".")
        path = (*self.path, key)
        content = self._read_typed(key, dict, f"Start it with a line [{format_key_path(path)}], and put its keys below")
        return None if content is None else Table(self.findings, content, path, pattern)

    def section(self, key: str) -> Table:
        """Return the subsection with that name. If it is missing, return an empty one, whose keys have their defaults."""
        pattern = f"{self._pattern}.{key}".lstrip(".")
        return self.find_section(key) or Table(self.findings, {}, (*self.path, key), pattern)

    def named_sections(self, key: str, example: str) -> dict[str, Table]:
        """Return the sections `[KEY.NAME]` by name. An invalid name is recorded as a mistake, but its section is still
        returned; a value that is no section is a mistake, and left out. `example` is a name to show in the fix."""
        fix = f"Give each its own section, [{'.'.join((*self.path, key, example))}]"
        content = self._read_typed(key, dict, fix) or {}
        sections: dict[str, Table] = {}
        for name, keys in content.items():
            path = (*self.path, key, name)
            if not isinstance(keys, dict):
                self.findings.add(path, f"expected a section, found {TYPE_NAMES.get(type(keys), 'something else')}", fix)
                continue
            check_name(self.findings, path, name, content)
            sections[name] = Table(self.findings, keys, path, f"{self._pattern}.{key}.*".lstrip("."))
        return sections

    def domain_sections(self, key: str, example: str, *, with_paths: bool = False) -> tuple[Table, dict[str, Table]]:
        """Return the section `[KEY]` with only its plain keys, and its subsections `[KEY."NAME.DOMAIN"]` by name. `example`
        is a valid name for a mistake to suggest.

        An invalid name is recorded as a mistake, and left out. With `with_paths`, a path may follow the name.
        """
        content = self._read_typed(key, dict, f'Give each its own section, [{key}."{example}"]') or {}
        plain_keys = self.findings.schema[key]
        sections = {}
        for name, keys in content.items():
            path = (*self.path, key, name)
            if name in plain_keys:
                continue
            if not isinstance(keys, dict):
                hint = f"Valid keys: {', '.join(plain_keys)}; and a section for each name, [{key}.{quote_value(example)}]"
                self.findings.add(
                    path,
                    "unknown key",
                    f"Perhaps you mean {similar_key}" if (similar_key := find_closest_match(name, plain_keys)) else hint,
                )
            elif keys and all(isinstance(value, dict) for value in keys.values()):
                dotted_name = name
                deeper = keys
                while deeper and all(isinstance(value, dict) for value in deeper.values()):
                    dotted_name = f"{dotted_name}.{next(iter(deeper))}"
                    deeper = next(iter(deeper.values()))
                self.findings.add(path, "a name with dots needs quotes", f"Use [{key}.{quote_value(dotted_name)}]")
            elif check_domain(self.findings, path, name.partition("/")[0] if with_paths else name, example):
                sections[name] = Table(self.findings, keys, path, f"{key}.*")
        return Table(
            self.findings, {name: content[name] for name in plain_keys if name in content}, (*self.path, key), key
        ), sections

    def read_strings(
        self, key: str, example: str, valid: Callable[[str], bool] = _is_word, *, may_be_empty: bool = False
    ) -> tuple[str, ...]:
        """Return the required list of `valid` strings at a key. If it is missing or invalid, record a mistake and return ().
        An empty list is a mistake too, unless `may_be_empty` is set. `example` is a valid value that a mistake suggests, not
        a default."""
        if key not in self._content:
            self.report_missing(key, example)
        fix = f"Use a list of quoted strings, such as {key} = {example}"
        value = self._read_typed(key, list, fix)
        if value is None:
            return ()
        if (value or may_be_empty) and all(isinstance(word, str) and valid(word) for word in value):
            return tuple(value)
        self.add(key, "the list is empty, or contains something other than text in quotes", fix)
        return ()

    def read_table(self, key: str, fix: str) -> dict[str, Any]:
        """Return the unchecked content of a table whose keys the owner chooses. It is empty if the key is missing."""
        return self._read_typed(key, dict, fix) or {}

    def read_string_table(self, key: str, example: str) -> dict[str, str]:
        """Return the inline table of strings at a key. Other values are recorded as mistakes, and left out. A missing key
        gives an empty table. `example` is a valid value that a mistake suggests, not a default."""
        fix = f"Put each value in quotes, such as {key} = {example}"
        content = self._read_typed(key, dict, fix) or {}
        strings: dict[str, str] = {}
        for name, value in content.items():
            if isinstance(value, str):
                strings[name] = value
            else:
                problem = f"expected text in quotes, found {TYPE_NAMES.get(type(value), 'something else')}"
                self.findings.add((*self.path, key, name), problem, fix)
        return strings

    def read_integer_table(self, key: str, low: int, high: int, example: str) -> dict[str, int]:
        """Return the inline table of integers from `low` to `high` at a key. Other values are mistakes, and are left out. A
        missing key gives an empty table. `example` is a valid value that a mistake suggests, not a default."""
        fix = f"Use the form {key} = {example}"
        content = self._read_typed(key, dict, fix) or {}
        integers: dict[str, int] = {}
        for name, number in content.items():
            path = (*self.path, key, name)
            if type(number) is not int:
                self.findings.add(
                    path, f"expected a whole number, found {TYPE_NAMES.get(type(number), 'something else')}", fix
                )
            elif not low <= number <= high:
                self.findings.add(path, *describe_out_of_range(number, low, high))
            else:
                integers[name] = number
        return integers

    def read_integers(self, key: str, low: int, high: int, example: str) -> tuple[int, ...]:
        """Return the list of integers from `low` to `high` at a key, or () if it is missing or invalid. An invalid or empty
        list is recorded as a mistake, whose fix may show `example`."""
        fix = f"Use a list of numbers, such as {key} = {example}"
        value = self._read_typed(key, list, fix)
        if value is None:
            return ()
        if not value or not all(type(number) is int for number in value):
            self.add(key, "the list is empty, or contains something other than whole numbers", fix)
            return ()
        for number in value:
            if not low <= number <= high:
                self.add(key, *describe_out_of_range(number, low, high))
                return ()
        return tuple(value)


def check_name(findings: Findings, path: KeyPath, name: str, others: Iterable[str] = ()) -> None:
    """Record a mistake if a name is no lower-case RFC 1123 label, or differs from one of `others` only in its case."""
    if NAME.fullmatch(name):
        return
    lower = name.lower()
    if lower != name and lower in others:
        findings.add(path, f"differs from {lower} only in case", "Names are lower-case: rename one, or delete it")
        return
    problem = f"{quote_value(name)} is not a valid name"
    rule = "1 to 32 lower-case letters, digits and hyphens, with no hyphen at either end"
    findings.add(path, problem, f"Use {lower}" if NAME.fullmatch(lower) else f"Use {rule}")


def check_domain(findings: Findings, path: KeyPath, name: str, example: str) -> bool:
    """Return whether a name is a valid DNS name outside `.local`. If not, record a mistake. `example` is a valid name for a
    mistake to suggest."""
    if not DOMAIN.fullmatch(name) or len(name) > LONGEST_DOMAIN:
        lower = name.lower()
        suggestion = quote_value(lower if DOMAIN.fullmatch(lower) else example)
        fix = f"Use {suggestion}: lower-case letters, digits, hyphens and dots"
        findings.add(path, f"{quote_value(name)} is not a valid name", fix)
    elif name.endswith(".local"):
        fix = f"Use another suffix, such as {quote_value(example)}"
        findings.add(path, "devices resolve .local names by mDNS, not by DNS", fix)
    else:
        return True
    return False


def find_closest_match(word: str, options: Iterable[str]) -> str | None:
    """Return the option that the word probably misspells, or None."""
    matches = difflib.get_close_matches(word[:LONGEST_QUOTE].lower(), list(options), n=1, cutoff=0.6)
    return matches[0] if matches else None


def suggest_option(word: str, options: Sequence[str]) -> str:
    """Return advice for a word that is none of the options: the closest option, or else a list of them."""
    if closest := find_closest_match(word, options):
        return f"Perhaps you mean {quote_value(closest)}"
    choices = ", ".join(quote_value(option) for option in options[:MOST_LISTED])
    return f"Use one of: {choices}{', …' if len(options) > MOST_LISTED else ''}"


def describe_out_of_range(number: int, low: int, high: int) -> tuple[str, str]:
    """Return (problem, fix) for a number outside `low` to `high`.

    Numbers are written as in TOML, 5_000. Python refuses to print numbers of thousands of digits, so no such number is
    printed.
    """
    number_text = f"{number:_}" if abs(number) < 10**15 else "the number"
    return f"{number_text} is out of range", f"Use a number from {low:_} to {high:_}"


def shorten_for_message(text: str) -> str:
    return text if len(text) <= LONGEST_QUOTE else f"{text[:LONGEST_QUOTE]}…"


def quote_value(text: str) -> str:
    """Return the text in double quotes for a message: shortened, and without control characters."""
    visible = "".join(
        character if character.isprintable() else "\N{REPLACEMENT CHARACTER}" for character in shorten_for_message(text)
    )
    return f'"{visible}"'


def format_key_path(path: KeyPath) -> str:
    """Return a path as one dotted key for a message, with unusual parts quoted and shortened."""
    return ".".join(part if BARE_KEY.fullmatch(part) and len(part) <= LONGEST_QUOTE else quote_value(part) for part in path)
