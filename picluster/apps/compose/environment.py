"""The variables of a service, and which of its settings have a value from `.env` or an `env_file`.

No secret of an app depends on its name: `picluster.core.private_values` hides all of these. What looks like a password still
goes into a separate file, since the digests of versions and layers rest on that division. A change of `is_secret` would
update such apps, and empty their layers. For an import, it also keeps passwords out of the owner's inventory.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, cast

from picluster.apps.compose.document import PROJECT_VARIABLE
from picluster.apps.compose.draft import ServiceDraft, Stack
from picluster.apps.compose.merging import convert_to_mapping
from picluster.apps.compose.section import HOME_FOLDERS, Section
from picluster.apps.compose.variables import parse_environment_file, parse_raw_file
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    mounted_file_path,
)
from picluster.core.unit_steps import SECRET_WORD
from picluster.services.containers.inventory import VARIABLE

SECRET_NAME = re.compile(
    r"PASSW|PASSPHRASE|WEBHOOK$|TOKEN|SECRET|CREDENTIAL|(?:API|AUTH|PRIVATE)_?KEY|(?:^|[_.-])(?:KEYS?|PASS|PW|PWD|PSK|SALT|DSN)\d*(?:$|[_.-])|PASS$",
    re.IGNORECASE,
)
LOGIN = re.compile(
    r"://[^/\s:@]*+:[^\s@]{1,999}+@|:[^\s:@]++@(?:tcp|unix)\("
    r"|[?&;\s](?:pass(?:word)?|pwd|token|secret|api_?key)=[^\s&;$]"
    r"|://[^/\s]++/(?:[\w.-]{1,40}/){0,3}(?:web)?hooks?/[^\s/]|://hooks\.[^/\s]++/[^\s/]",
    re.IGNORECASE,
)
"""A password in a URL, or in the connection string of a database; or the address of a webhook."""
SYSTEMD_VARIABLE = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
UNREADABLE_FILE_ADVICE = "Save it as a readable UTF-8 text file of at most 64 kB"
UNSET_VARIABLE_PROBLEM = "uses an unset variable, which Compose replaces with an empty string"
UNSET_VARIABLE_ADVICE = "If a $ is part of a password, put the password in single quotes"
"""The advice does not name the variable, since that name may be a part of a password."""
SWITCH_VALUES = ("", "0", "1", "true", "false", "yes", "no", "on", "off")
MENTION = re.compile(r"\$\$|\$\{?(\w+)")
SHORTEST_VALUE = 6
"""A text that contains a shorter value, such as `true`, may do so by chance."""


def is_secret(name: str, value: str) -> bool:
    """Return whether a variable looks like a password or token, by its name or by a login in its value."""
    if value.lower() in SWITCH_VALUES:
        return False  # MYSQL_RANDOM_ROOT_PASSWORD=yes
    return bool(LOGIN.search(value) or (SECRET_NAME.search(name) and not re.search(r"_FILE$|_PATH$", name, re.IGNORECASE)))


def has_password(command: Sequence[str]) -> bool:
    """Return whether a command has a password, as in `--token=VALUE`, `--requirepass VALUE` or a URL, also within a script.

    A variable such as `$NAME` does not count.
    """
    parts = [part for argument in command for part in argument.split()]
    pairs = [part.partition("=")[::2] for part in parts if part.startswith("-")]
    pairs += [pair for pair in pairwise(parts) if pair[0].startswith("-") and not pair[1].startswith("-")]
    pairs += [("", part) for part in parts]
    return any(is_secret(name.strip("-"), value) for name, value in pairs if "$" not in value)


def has_secret(text: str, variables: Mapping[str, str]) -> bool:
    """Return whether the text contains a login, or the value of any of these variables that is a secret."""
    secrets = (value for name, value in variables.items() if name not in HOME_FOLDERS and is_secret(name, value))
    return bool(LOGIN.search(text)) or any(value in text for value in secrets)


def read_environment(section: Section, draft: ServiceDraft, stack: Stack) -> None:
    """Read the service's `env_file` and `environment` into the draft, with the passwords in a secret file."""
    _store_variables(section, draft, stack, collect_variables(section, stack))


def collect_variables(section: Section, stack: Stack) -> dict[str, str | None]:
    """Return the variables of `env_file`, and over them those of `environment`.

    A name without a value gets that of the project's variables, or else None, which stands for a value from the shell. A
    missing required file, or an unreadable one, is recorded as a mistake.
    """
    variables: dict[str, str | None] = {}
    for entry in section.read_entries("env_file"):
        path = entry if isinstance(entry, str) else entry.read_text("path") or ""
        is_required = isinstance(entry, str) or (entry.read_text("required") or "true").lower() != "false"
        raw = not isinstance(entry, str) and entry.read_text("format") == "raw"
        if stack.files.is_file(path):
            variables |= _read_env_file(section, stack, path, variables, raw=raw)
        elif is_required:
            fix = f"Put it next to {stack.notes.document.source}"
            if path.startswith(("/", "~", "..")):
                fix = f"Copy it into the folder of {stack.notes.document.source} and use only its file name here"
            stack.notes.add_mistake(section.path_of("env_file"), f"the file {path} does not exist", fix)
    for name, value in section.read_pairs("environment").items():
        # Compose looks into the .env of an included file only for the names in a list.
        variables[name] = section.variables.get(name) if value is None and section.is_list("environment") else value
    return {name: stack.notes.variables.get(name) if value is None else value for name, value in variables.items()}


def _read_env_file(
    section: Section, stack: Stack, path: str, earlier_variables: Mapping[str, str | None], *, raw: bool
) -> dict[str, str | None]:
    """Return the variables of one `env_file`. If it cannot be read or parsed, record a mistake and return none.

    With `raw`, values are taken literally. `earlier_variables` are those of the previous files. Values may refer to them,
    and they fill in a bare name that the project's variables lack.
    """
    text = stack.files.read_text(path)
    place = section.path_of("env_file")
    if text is None:
        stack.notes.add_mistake(place, f"{path} cannot be read", UNREADABLE_FILE_ADVICE)
        return {}
    unset_names: list[str] = []
    try:
        variables = (
            parse_raw_file(text)
            if raw
            else parse_environment_file(text, stack.notes.variables, earlier_variables, unset_names)
        )
    except ValueError as error:
        stack.notes.add_mistake(place, f"{path}, {error}", "Correct that line")
        return {}
    stack.notes.count_towards_limits(
        place, sum(len(value or "") for value in variables.values()) + len(text), len(variables)
    )
    if unset_names:
        stack.notes.add_difference(place, f"{path} {UNSET_VARIABLE_PROBLEM}", UNSET_VARIABLE_ADVICE)
    return {
        name: earlier_variables.get(name) if value is None and name not in stack.notes.variables else value
        for name, value in variables.items()
    }


def _store_variables(section: Section, draft: ServiceDraft, stack: Stack, variables: Mapping[str, str | None]) -> None:
    """Put ordinary variables into the draft's environment and passwords into a secret file, and report unusable ones.

    The file is only planned, in `stack.secret_files`, and becomes the container's environment file. Fixed container
    addresses in the environment and the file are changed to the new ones. Podman's file cannot hold a secret of several
    lines, so that is only in `draft.passwords`.
    """
    secrets: dict[str, str] = {}
    long_secrets: dict[str, str] = {}
    from_files = FileValues(section, {name: value or "" for name, value in variables.items()})
    for name, value in variables.items():
        path = (*section.path_of("environment"), name)
        if value is None:
            fix = f"Add a line {name}=… to .env, or to the service's environment"
            stack.notes.add_unsupported(path, "Compose takes its value from your shell", fix)
        elif not VARIABLE.fullmatch(name):
            stack.notes.add_unsupported(path, "this is not a variable name", "Use letters, digits and underscores")
        elif set(value) & set("\r\0"):
            stack.notes.add_mistake(
                path, "its value contains control characters", "Put it in a file, if the program can read one"
            )
        elif not _is_kept_apart(name, value, section, stack, from_files):
            draft.environment[name] = replace_fixed_addresses(value, stack.new_addresses)
        elif "\n" not in value.removesuffix("\n"):
            secrets[name] = value.removesuffix("\n")
            if secrets[name] != value:
                stack.notes.add_difference(
                    path, "this secret loses its trailing newline", "Use >- for a value without a trailing newline"
                )
        elif stack.target.is_app and SYSTEMD_VARIABLE.fullmatch(name):
            long_secrets[name] = replace_fixed_addresses(value, stack.new_addresses)
        else:
            stack.notes.add_mistake(
                path, "this secret spans multiple lines", "Put it in a file, if the program can read one"
            )
    draft.passwords = secrets | long_secrets
    if secrets:
        file = f"{draft.name}.env"
        stack.secret_files[file] = "".join(
            f"{name}={replace_fixed_addresses(value, stack.new_addresses)}\n" for name, value in secrets.items()
        )
        draft.secrets[f"/run/secrets/{file}"] = file
        draft.container = replace(
            draft.container, environment_files=(mounted_file_path(draft.name, f"/run/secrets/{file}"),)
        )


def _is_kept_apart(name: str, value: str, section: Section, stack: Stack, from_files: FileValues) -> bool:
    """An import writes its other variables into the owner's inventory."""
    if stack.target.is_app:
        return is_secret(name, value) or has_secret(value, section.variables)
    return is_secret(name, value) or (bool(value) and "\n" not in value and from_files.are_in_variable(name, value))


def replace_fixed_addresses(text: str, new_addresses: Mapping[str, str]) -> str:
    for old, new in new_addresses.items():
        text = re.sub(rf"(?<![\d.]){re.escape(old)}(?![\d.]*\d)", new, text)
    return text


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


def list_env_files(service: Mapping[str, Any]) -> list[str]:
    """Return the paths in the key `env_file` of a service, as the Compose file has them."""
    written = service.get("env_file") or []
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
    yield from (f"--env {name}" for name, value in draft.environment.items() if values.are_in_variable(name, value))
    content = stack.notes.document.content
    env_files = {posixpath.basename(path) for path in (".env", *list_env_files(_get_definition(content, section.path)))}
    for path, source in draft.files.items():
        name = posixpath.basename(source)
        config = _get_definition(content, ("configs", name))
        text = stack.copies.get(source) or stack.file_texts.get(source, "")
        if name in env_files or "environment" in config or values.are_in(config.get("content"), [text]):
            yield path


def _get_definition(content: Mapping[object, object], path: Sequence[str]) -> Mapping[str, Any]:
    definitions = content.get(path[0])
    named = {str(name): keys for name, keys in definitions.items()} if isinstance(definitions, dict) else {}
    return cast("Mapping[str, Any]", named[path[1]]) if isinstance(named.get(path[1]), dict) else {}
