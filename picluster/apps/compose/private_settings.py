"""Finds the settings of a container that have a value from `.env` or an `env_file`, whatever its name."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, cast

from picluster.apps.compose.document import PROJECT_VARIABLE
from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.merging import convert_to_mapping
from picluster.apps.compose.section import HOME_FOLDERS, Section
from picluster.core.private_values import VARIABLE
from picluster.core.unit_steps import SECRET_WORD

MENTION = re.compile(r"\$\$|\$\{?(\w+)")
SHORTEST_VALUE = 6
"""A text that contains a shorter value, such as `true`, may do so by chance."""


class FileValues:
    """What one service gets from files of variables. `variables` are all of its own, wherever they come from."""

    def __init__(self, section: Section, variables: Mapping[str, str]) -> None:
        document = section.notes.document
        self._keys = _get_definition(document.content, section.path)
        self._project = {
            name: value for name, value in section.variables.items() if name not in (*HOME_FOLDERS, PROJECT_VARIABLE)
        }
        written = convert_to_mapping(self._keys.get("environment"))
        self._written = written if isinstance(written, dict) else {}
        self._values = [*self._project.values(), *(value for name, value in variables.items() if name not in self._written)]
        # The variables of an included file were filled in when it was read.
        self._shortest = 1 if section.path[:2] in document.included_variables else SHORTEST_VALUE

    def are_in(self, written: object, texts: Sequence[str]) -> bool:
        """Tell whether a setting has such a value. It is given as the Compose file has it, and as the container gets it."""
        is_mentioned = any(self._project.get(name) for name in MENTION.findall(str(written)))
        return is_mentioned or any(value in text for value in self._values if len(value) >= self._shortest for text in texts)

    def are_in_key(self, key: str, texts: Sequence[str]) -> bool:
        return self.are_in(self._keys.get(key), texts)

    def are_in_variable(self, name: str, value: str) -> bool:
        return self._written.get(name) is None or self.are_in(self._written[name], [value])

    def list_env_files(self) -> list[str]:
        written = self._keys.get("env_file") or []
        entries = written if isinstance(written, list) else [written]
        return [str(entry.get("path") if isinstance(entry, dict) else entry) for entry in entries]


def list_private_settings(section: Section, draft: ServiceDraft, stack: Stack) -> Iterator[str]:
    """Yield the entries of `Container.private_settings`. Call this when all keys of the service have been read."""
    values = FileValues(section, draft.environment | draft.passwords)
    container = draft.container
    settings = (
        ("command", "command", [word for word in container.command if not SECRET_WORD.fullmatch(word)]),
        ("ready", "healthcheck", container.ready),
        ("check", "healthcheck", container.health),
        ("--entrypoint", "entrypoint", container.entrypoint or ()),
        ("--label", "labels", [value for _, value in container.labels]),
        ("--annotation", "annotations", [value for _, value in container.annotations]),
    )
    yield from (setting for setting, key, texts in settings if texts and values.are_in_key(key, texts))
    yield from (f"{VARIABLE} {name}" for name, value in draft.environment.items() if values.are_in_variable(name, value))
    env_files = {posixpath.basename(path) for path in (".env", *values.list_env_files())}
    for path, source in draft.files.items():
        name = posixpath.basename(source)
        config = _get_definition(stack.notes.document.content, ("configs", name))
        text = stack.copies.get(source) or stack.file_texts.get(source, "")
        if name in env_files or "environment" in config or values.are_in(config.get("content"), [text]):
            yield path


def _get_definition(content: Mapping[object, object], path: Sequence[str]) -> Mapping[str, Any]:
    definitions = content.get(path[0])
    named = {str(name): keys for name, keys in definitions.items()} if isinstance(definitions, dict) else {}
    return cast("Mapping[str, Any]", named[path[1]]) if isinstance(named.get(path[1]), dict) else {}
