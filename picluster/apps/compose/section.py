"""Reads the keys of a compose file, and remembers which were read: whatever is left over is named, with its line.

A `Section` is one mapping of the file. Its methods return a key's value with variables filled in, or nothing where the key
is missing or of the wrong kind; a wrong kind is noted as a mistake or a warning.

Times and modes are written as `1m30s` and `0755` (docs.docker.com/reference/compose-file/extension).
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping

from picluster.apps.compose.differences import Difference
from picluster.apps.compose.document import PROJECT_VARIABLE, Document
from picluster.apps.compose.variables import RequiredError, interpolate_variables
from picluster.core.frozen import replace
from picluster.errors import InventoryError, Mistake
from picluster.inventory.apps import Weight
from picluster.inventory.toml.positions import KeyPath
from picluster.inventory.value_reader import find_closest_match, format_key_path, quote_value

DURATION_PART = re.compile(r"(\d{1,18}+(?!\d)(?:\.\d{1,18}+(?!\d))?+)(us|ms|s|m|h|d)?")
SECONDS_PER_UNIT = {"us": 1e-6, "ms": 1e-3, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, None: 1.0}


def parse_compose_duration(text: str) -> float | None:
    """Return the seconds of a duration such as `1m30s`, or None if the text is no duration."""
    text = text.strip()
    if not re.fullmatch(rf"(?:{DURATION_PART.pattern})+", text):
        return None
    return sum(float(number) * SECONDS_PER_UNIT[unit or None] for number, unit in DURATION_PART.findall(text))


def parse_file_mode(text: str) -> int | None:
    """Return the number of a file mode, or None if the text is no number. As in YAML, it is octal only after `0` or
    `0o`."""
    if re.fullmatch(r"0o?[0-7]{1,5}", text):
        return int(text.replace("o", ""), 8)
    return int(text) if re.fullmatch(r"[0-9]{1,4}", text) else None


Reasons = Mapping[str, tuple[str, str]]
"""The reason and the advice for each key that is not carried over."""
TRUE = ("true", "yes", "on", "y")
PLAIN_VARIABLE = re.compile(r"\$(?:\{(?=\w+\}))?(\w+)")
MOST_VALUES = 10_000
MOST_CHARACTERS = 2_000_000
HOME_FOLDERS = {"PWD": ".", "HOME": "~"}
"""Variables that each shell has, as paths beside the compose file."""


class ConversionNotes:
    """Collects the mistakes and remarks that come up while a Compose file is converted, and fills in its variables."""

    def __init__(self, document: Document, variables: Mapping[str, str], *, is_app: bool = False) -> None:
        """The variables of an app may vanish later, with their file. So for an app, each `up` warns of those without a
        value."""
        self._note_unset = self.add_unsupported if is_app else self.add_difference
        self.document = document
        self.variables = {**HOME_FOLDERS, **variables}
        if document.project_name:
            self.variables[PROJECT_VARIABLE] = variables.get(PROJECT_VARIABLE) or document.project_name
        self.mistakes: list[Mistake] = []
        """The errors that have to be repaired before anything is imported."""
        self.unsupported: list[Mistake] = []
        """The notes on settings that are not carried over."""
        self.differences: list[Mistake] = []
        """The notes on settings that are carried over, but work differently."""
        self.verdict_warnings: list[tuple[Weight, str]] = []
        """The severity and text of the notes that affect the verdict on whether the app can fail over."""
        self.unneeded_keys: dict[str, None] = {}
        """Keys that need no place in an inventory."""
        self.inactive: dict[str, str] = {}
        """Why a service is skipped and how to change that, by its name in the Compose file."""
        self._value_count = 0
        self._character_count = 0
        self._required_errors: set[str] = set()
        """The mistakes which say that a required variable has no value."""
        self._unset_variables: dict[str, str] = {}
        """The name of a variable without a value, by the key that uses it."""

    def add_mistake(self, path: KeyPath, problem: str, fix: str) -> None:
        """Record an error at this key, which prevents the conversion. Nothing is raised here."""
        self.mistakes.append(self._make_note(path, problem, fix))

    def add_unsupported(self, path: KeyPath, problem: str, fix: str, weight: Weight | None = None) -> Mistake:
        """Record and return a note that a setting is not carried over. A `weight` makes it count for the app's verdict."""
        self.unsupported.append(self._make_note(path, problem, fix))
        self.verdict_warnings += [(weight, f"{problem}. {fix}")] if weight else []
        return self.unsupported[-1]

    def add_difference(self, path: KeyPath, problem: str, fix: str, weight: Weight | None = None) -> Mistake:
        """Record and return a note that a setting works differently here. A `weight` makes it count for the app's
        verdict."""
        self.differences.append(self._make_note(path, problem, fix))
        self.verdict_warnings += [(weight, f"{problem}. {fix}")] if weight else []
        return self.differences[-1]

    def add_documented_difference(self, path: KeyPath, difference: Difference, fix: str = "") -> None:
        """Record that one of the deliberate differences from Docker applies at this key. `fix` replaces its usual
        advice."""
        self.add_difference(path, difference.description, fix or difference.fix)

    def _make_note(self, path: KeyPath, problem: str, fix: str) -> Mistake:
        return Mistake(*self.document.locate_key(path), format_key_path(path), problem, fix)

    def interpolate(self, text: str, path: KeyPath) -> str:
        """Return the text with its variables filled in, and note unset ones. After recording a mistake, return ""."""
        unset_names: list[str] = []
        try:
            interpolated = interpolate_variables(text, self.variables, unset_names)
        except RequiredError as error:
            self.add_mistake(path, str(error), self._advise_on_unset_variable(error.name))
            self._required_errors.add(str(error))
            return ""
        except ValueError as error:
            self.add_mistake(path, "its variables cannot be read", str(error))
            return ""
        self.count_towards_limits(path, len(interpolated))
        if path[2:3] in (("environment",), ("command",), ("working_dir",)) and (
            name := self._find_shell_folder_variable(text)
        ):
            self.add_difference(
                path,
                f"{name} is a folder on the machine that runs Compose",
                f"Use the literal path, or set {name}=… in .env",
            )
        for name in unset_names:
            self._note_unset(path, f"{name} has no value, so it is empty", self._advise_on_unset_variable(name))
            self._unset_variables.setdefault(format_key_path(path), name)
        if interpolated.startswith(":") and (first := PLAIN_VARIABLE.match(text)) and self.variables.get(first[1]) == "":
            self._unset_variables.setdefault(format_key_path(path), first[1])
        return interpolated

    def _find_shell_folder_variable(self, text: str) -> str:
        """Return "PWD" or "HOME" if the text uses that variable and `.env` does not set it; otherwise ""."""
        names = re.findall(r"\$\{?(PWD|HOME)\b", text.replace("$$", ""))
        return next((name for name in names if self.variables[name] == HOME_FOLDERS[name]), "")

    def count_towards_limits(self, path: KeyPath, characters: int, values: int = 1) -> None:
        """Add to the totals of values and characters that were read, and raise InventoryError if one exceeds its limit.

        Anchors, variables and shared files can multiply a short file.
        """
        self._value_count += values
        self._character_count += characters
        if self._value_count > MOST_VALUES or self._character_count > MOST_CHARACTERS:
            problem = f"when expanded, the file has more than {MOST_VALUES:,} values or {MOST_CHARACTERS:,} characters"
            raise InventoryError([self._make_note(path, problem, "Split it into several files")])

    def _advise_on_unset_variable(self, name: str) -> str:
        return f"Add a line {name}=… to the .env file next to {self.document.source}"

    def raise_if_any(self) -> None:
        """Raise InventoryError with all recorded mistakes, if there are any. An unset variable is named as the cause at its
        key."""
        distinct_mistakes: dict[tuple[str, str], Mistake] = {}
        for mistake in self.mistakes:
            if name := self._unset_variables.get(mistake.key):
                distinct_mistakes[mistake.key, ""] = replace(
                    mistake, wrong=f"{name} has no value", fix=self._advise_on_unset_variable(name)
                )
            elif (mistake.key, "") not in distinct_mistakes:
                distinct_mistakes[mistake.key, "" if mistake.wrong in self._required_errors else mistake.wrong] = mistake
        if distinct_mistakes:
            raise InventoryError(sorted(distinct_mistakes.values(), key=lambda mistake: mistake.line or 0))


class Section:
    """One mapping of a Compose file, which remembers the keys that were read."""

    def __init__(self, notes: ConversionNotes, content: Mapping[object, object], path: KeyPath = ()) -> None:
        self.notes = notes
        self.path = path
        self._content = {"" if key is None else str(key): value for key, value in content.items()}
        notes.count_towards_limits(path, sum(map(len, self._content)), len(self._content))
        self._read_keys: set[str] = set()
        self._sections: list[Section] = []

    def __contains__(self, key: str) -> bool:
        """Return whether the section has this key with a value other than null."""
        return self._content.get(key) is not None

    @property
    def keys(self) -> tuple[str, ...]:
        return tuple(self._content)

    @property
    def variables(self) -> Mapping[str, str]:
        """The variables of the file that has this section. An included file has a `.env` of its own."""
        return self.notes.document.included_variables.get(self.path[:2], self.notes.variables)

    def is_list(self, key: str) -> bool:
        return isinstance(self._content.get(key), list)

    def is_section(self, key: str) -> bool:
        return isinstance(self._content.get(key), dict)

    def path_of(self, key: str | int) -> KeyPath:
        return (*self.path, str(key))

    def read_text(self, key: str) -> str | None:
        """Return the key's single value with variables filled in, or None if it is missing, null, a list or a mapping."""
        value = self._read_raw_value(key)
        return None if value is None else self._convert_to_text(value, self.path_of(key))

    def read_flag(self, key: str) -> bool:
        return (self.read_text(key) or "").lower() in TRUE

    def read_texts(self, key: str) -> tuple[str, ...]:
        """Return the key's list of values with variables filled in. A single value counts as a list of one."""
        value = self._read_raw_value(key)
        if value is None:
            return ()
        entries = value if isinstance(value, list) else [value]
        texts = [
            self._convert_to_text(entry, (*self.path_of(key), str(number)))
            for number, entry in enumerate(entries)
            if entry is not None
        ]
        return tuple(entry for entry in texts if entry is not None)

    def read_pairs(self, key: str, separators: str = "=") -> dict[str, str | None]:
        """Return the key's mapping, or its list of `NAME=VALUE`, as a dict. A name without a value maps to None.

        A list entry is split at its first character that is in `separators`. A missing key gives an empty dict.
        """
        content = self._read_raw_value(key)
        pairs: dict[str, str | None] = {}
        if content is None:
            return pairs
        for number, entry in enumerate(content if isinstance(content, list) else [content]):
            if isinstance(entry, dict):
                for name, value in entry.items():
                    path = (*self.path_of(key), str(name))
                    self.notes.count_towards_limits(path, len(str(name)))
                    pairs[str(name)] = None if value is None else self._convert_to_text(value, path)
            elif text := self._convert_to_text(entry, (*self.path_of(key), str(number))):
                position = min((text.find(separator) for separator in separators if separator in text), default=-1)
                pairs[text if position < 0 else text[:position].strip()] = None if position < 0 else text[position + 1 :]
        return pairs

    def read_entries(self, key: str) -> Iterator[str | Section]:
        """Yield each entry of the key's list, as a text or, for a mapping, as a section."""
        value = self._read_raw_value(key)
        for number, entry in enumerate(value if isinstance(value, list) else [value]):
            path = (*self.path_of(key), str(number))
            if isinstance(entry, dict):
                yield self._add_subsection(entry, path)
            elif entry is not None and (text := self._convert_to_text(entry, path)):
                yield text

    def read_section(self, key: str) -> Section:
        """Return the mapping at this key as a section, which is empty if the key is missing. Any other kind of value gives
        an empty section too, and is recorded as a mistake."""
        value = self._read_raw_value(key)
        if value is not None and not isinstance(value, dict):
            self.notes.add_mistake(self.path_of(key), "expected keys with values", "Indent them below this key")
        return self._add_subsection(value if isinstance(value, dict) else {}, self.path_of(key))

    def peek(self) -> Section:
        """Return a copy whose reading records nothing, for keys that earlier releases passed over without a mistake."""
        return Section(ConversionNotes(self.notes.document, self.notes.variables), dict(self._content.items()), self.path)

    def read_sections(self, key: str) -> dict[str, Section]:
        """Return the sections below the key, by name. A list of names gives empty sections, and a single value a warning."""
        value = self._read_raw_value(key)
        if isinstance(value, list):
            names = [self._convert_to_text(name, (*self.path_of(key), str(number))) for number, name in enumerate(value)]
            return {name: self._add_subsection({}, (*self.path_of(key), name)) for name in names if name}
        self._warn_unless_mapping(key)
        parent = Section(self.notes, value if isinstance(value, dict) else {}, self.path_of(key))
        self._sections.append(parent)
        return {name: parent.read_section(name) for name in parent.keys}

    def read_named_entries(self, key: str) -> dict[str, str | Section]:
        """Return the entries of the key's mapping by name, each as a text or as a section. Other values give a warning."""
        self._warn_unless_mapping(key)
        content = self._read_raw_value(key)
        entries: dict[str, str | Section] = {}
        for name, value in content.items() if isinstance(content, dict) else ():
            path = (*self.path_of(key), str(name))
            entries[str(name)] = (
                self._add_subsection(value, path)
                if isinstance(value, dict)
                else self._convert_to_text(value or "", path) or ""
            )
        return entries

    def skip(self, *keys: str) -> None:
        """Mark these keys as read, so that they are not reported as unknown."""
        self._read_keys.update(keys)

    def mark_unneeded(self, *keys: str) -> None:
        """Mark these keys as read, and list those that are present as not needed with picluster."""
        self.notes.unneeded_keys.update(dict.fromkeys(key for key in keys if key in self))
        self._read_keys.update(keys)

    def report_unread_keys(self, reasons: Reasons) -> None:
        """Note each unread key of this section and its subsections as not carried over, once, unless it begins with `x-`.
        `reasons` explains the known keys of this section."""
        for key in [key for key in self._content if key not in self._read_keys and not key.startswith("x-")]:
            problem, fix = reasons.get(key) or _explain_unknown_key(key, (*self._read_keys, *reasons))
            self.notes.add_unsupported(self.path_of(key), problem, fix)
        self._read_keys.update(self._content)
        for subsection in self._sections:
            subsection.report_unread_keys({})

    def _warn_unless_mapping(self, key: str) -> None:
        """Note the key as not carried over if it has a value other than a mapping.

        Compose refuses such a file. Here it is no mistake, since inventories of earlier releases have to keep loading.
        """
        if self._content.get(key) and not self.is_section(key):
            fix = "Put each name on its own line, indented and followed by a colon"
            self.notes.add_unsupported(self.path_of(key), "this value has the wrong type, so it is ignored", fix)

    def _add_subsection(self, content: Mapping[object, object], path: KeyPath) -> Section:
        """Return a new section for a nested mapping, and remember it so that its unread keys are reported."""
        subsection = Section(self.notes, content, path)
        self._sections.append(subsection)
        return subsection

    def _read_raw_value(self, key: str) -> object:
        self._read_keys.add(key)
        return self._content.get(key)

    def _convert_to_text(self, value: object, path: KeyPath) -> str | None:
        """Return a single value as text with variables filled in. For a list or mapping, record a mistake and return
        None."""
        if isinstance(value, dict | list):
            self.notes.add_mistake(path, "expected a single value", "Quote it if it contains a colon")
            return None
        return self.notes.interpolate(str(value), path)


def _explain_unknown_key(key: str, known_keys: tuple[str, ...]) -> tuple[str, str]:
    """Return the problem and the advice for an unknown key, suggesting a similar known one if there is any."""
    similar_key = find_closest_match(key, known_keys)
    fix = (
        f"Perhaps you mean {similar_key}"
        if similar_key
        else "If podman run has an equivalent option, add it to the service's options"
    )
    return f"picluster does not recognise {quote_value(key)}", fix
