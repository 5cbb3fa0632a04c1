"""Gives Podman the values that a unit hides (`picluster.core.private_values`), and keeps them off its command line."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

from picluster.core.private_values import NO_EVENTS, is_hidden, parse_values
from picluster.runtime.unit_settings import Pair, UnitSettings, replace_in_settings

LABEL_NAME = re.compile(r"\w[\w./-]*")
LONGEST_LINE_BYTES = 60_000
"""Podman reads no line of more than 64 KiB."""


def reveal_settings(settings: UnitSettings) -> UnitSettings:
    """Raises OSError if a value is missing: a program must not start with a placeholder for its password."""
    if not settings.values_file:
        return settings
    try:
        values = parse_values(Path(settings.values_file).read_bytes())

        def reveal(key: str, words: Sequence[str]) -> Sequence[str]:
            return words if not is_hidden(words) else values[key][-1:] if key.startswith("-") else values[key]

        return replace_in_settings(settings, reveal)
    except (OSError, ValueError, KeyError):
        raise OSError(f"{settings.values_file} is missing or damaged. Run picluster up") from None


def list_event_options() -> list[str]:
    """Return the options for each call of Podman that starts, stops or removes the container of this unit."""
    return ["--events-backend=none"] if NO_EVENTS in os.environ else []


@contextmanager
def pass_privately(settings: UnitSettings) -> Iterator[UnitSettings]:
    """Yield the settings with their variables and labels in files, which exist during the block.

    Every user can read a command line. A variable that fits no line of a file comes from Podman's own environment.
    """
    variables = dict(settings.variables)
    lines = {name: value for name, value in variables.items() if _fits_line(name, value)}
    labels = [pair for pair in settings.labels if LABEL_NAME.fullmatch(pair.name) and _fits_line(*pair)]
    settings = settings._replace(
        variables=[Pair(name, None) for name in variables if name not in lines],
        labels=[pair for pair in settings.labels if pair not in labels],
        options=[*list_event_options(), *settings.options],
    )
    with ExitStack() as stack:
        for field, pairs in (("environment_files", lines), ("label_files", dict(labels))):
            if pairs:
                file = stack.enter_context(open(os.memfd_create("podman"), "wb"))
                file.writelines(os.fsencode(f"{name}={value}\n") for name, value in pairs.items())
                file.flush()
                settings = settings.extend_field(field, f"/proc/{os.readlink('/proc/self')}/fd/{file.fileno()}")
        for name, _ in settings.variables:
            if (long_value := variables[name]) is not None:
                stack.callback(_set_variable, name, os.environ.get(name))
                _set_variable(name, long_value)
        yield settings


def _fits_line(name: str, value: str | None) -> bool:
    """Podman skips comments and leading blanks (man 1 podman-run, ENVIRONMENT)."""
    pair = f"{name}={value}"
    return value is not None and not re.search(r"^[\s#]|[\r\n]", pair) and len(os.fsencode(pair)) <= LONGEST_LINE_BYTES


def _set_variable(name: str, value: str | None) -> None:
    if value is None:
        del os.environ[name]
    else:
        os.environ[name] = value
