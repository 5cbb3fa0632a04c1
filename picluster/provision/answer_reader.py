"""Reads typed values from a node's JSON answer, which may come from an old, broken or hostile machine."""

from __future__ import annotations

import base64
import binascii
from collections.abc import Iterator, Mapping, Sequence

from picluster.errors import ProvisionError


class AnswerReader:
    """Reads the members of one JSON object of the answer. Each method raises ProvisionError if a type is wrong."""

    def __init__(self, values: Mapping[str, object], path_prefix: str) -> None:
        """Wrap a JSON object. `path_prefix` is its path in the answer, such as `agent.`, for error messages."""
        self._values = values
        self._path_prefix = path_prefix

    def read_text(self, name: str) -> str:
        """Return the string member with this name, or an empty string if it is missing."""
        member = self._values.get(name)
        return "" if member is None else self._require_text(name, member)

    def read_float(self, name: str) -> float:
        """Return the numeric member with this name, or 0.0 if it is missing or null. Raises ProvisionError for any other
        type, including a boolean."""
        member = self._values.get(name)
        if member is None:
            return 0.0
        if isinstance(member, bool) or not isinstance(member, int | float):
            raise self._build_type_error(name, "a number", member)
        return float(member)

    def read_integer(self, name: str) -> int:
        """Return the integer member with this name, or 0 if it is missing or null. Raises ProvisionError for any other type,
        including a boolean."""
        member = self._values.get(name)
        if member is None:
            return 0
        if isinstance(member, bool) or not isinstance(member, int):
            raise self._build_type_error(name, "a whole number", member)
        return member

    def read_boolean(self, name: str) -> bool:
        """Return the boolean member with this name, or False if it is missing."""
        member = self._values.get(name)
        if member is not None and not isinstance(member, bool):
            raise self._build_type_error(name, "true or false", member)
        return bool(member)

    def read_base64(self, name: str) -> bytes | None:
        """Return the decoded bytes of a base64 member, or None if it is missing or null. Raises ProvisionError if it is not
        base64."""
        member = self._values.get(name)
        if member is None:
            return None
        try:
            return base64.b64decode(self._require_text(name, member), validate=True)
        except (binascii.Error, ValueError):
            raise self._build_type_error(name, "base64", member) from None

    def read_texts(self, name: str) -> tuple[str, ...]:
        """Return the member that is a list of strings, or an empty tuple if it is missing."""
        return self.require_texts(name, self._values.get(name))

    def require_texts(self, name: str, member: object) -> tuple[str, ...]:
        """Check that `member` is a list of strings, and return it as a tuple. None counts as empty."""
        return tuple(self._require_text(name, entry) for entry in self._require_list(name, member))

    def read_mapping(self, name: str) -> Mapping[str, object]:
        """Return the member that is a JSON object, or an empty mapping if it is missing or null. Raises ProvisionError for
        any other type."""
        member = self._values.get(name)
        if member is None:
            return {}
        if not isinstance(member, Mapping):
            raise self._build_type_error(name, "an object", member)
        return member

    def read_texts_by_name(self, name: str) -> dict[str, str]:
        """Return the member that is a JSON object whose values are strings."""
        return {key: self._require_text(f"{name}.{key}", value) for key, value in self.read_mapping(name).items()}

    def read_integers_by_name(self, name: str) -> dict[str, int]:
        """Return the member that is a JSON object whose values are integers."""
        reader = self.require_object(name, self.read_mapping(name))
        return {key: reader.read_integer(key) for key in self.read_mapping(name)}

    def read_objects(self, name: str) -> Iterator[AnswerReader]:
        """Yield a reader for each JSON object in the list with this name."""
        for index, entry in enumerate(self._require_list(name, self._values.get(name))):
            yield self.require_object(f"{name}[{index}]", entry)

    def read_objects_by_name(self, name: str) -> dict[str, AnswerReader]:
        """Return a reader for each JSON object nested in the member with this name, by its key."""
        return {key: self.require_object(f"{name}.{key}", value) for key, value in self.read_mapping(name).items()}

    def require_object(self, name: str, member: object) -> AnswerReader:
        """Check that `member` is a JSON object, and return a reader for it."""
        if not isinstance(member, Mapping):
            raise self._build_type_error(name, "an object", member)
        return AnswerReader(member, f"{self._path_prefix}{name}.")

    def _require_list(self, name: str, member: object) -> Sequence[object]:
        """Check that `member` is a list, and return it. None counts as empty."""
        if member is None:
            return ()
        if not isinstance(member, list | tuple):
            raise self._build_type_error(name, "a list", member)
        return member

    def _require_text(self, name: str, member: object) -> str:
        """Check that `member` is a string, and return it."""
        if not isinstance(member, str):
            raise self._build_type_error(name, "text", member)
        return member

    def _build_type_error(self, name: str, expected_type: str, member: object) -> ProvisionError:
        """Return the error for a member of the wrong type. It names the type and not the value, which may be long or
        hostile."""
        fix = "Check that the node's python3 comes from its distribution"
        problem = f"{self._path_prefix}{name} is {type(member).__name__}, expected {expected_type}"
        return ProvisionError(f"invalid response from the node: {problem}. {fix}")
