"""Keeps the variables of containers, and whatever else has a value from `.env`, out of what every user of a node can read.

A node's inventory and its units have `HIDDEN` in the place of each such value. The values are in one file for each
container, which only root can read, and which only the nodes that may run the container have. `picluster.runtime` imports
this module, so it stays light.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

HIDDEN = "<hidden>"
VALUES_FILE = "/var/lib/picluster/mounts/{}/.picluster-values.json"
VARIABLE = "--env"
LAYER = "layer"
"""The key of the digest of a container's settings, against which a guess at a value could be tested."""
PRIVATE_SETTINGS = "private"
"""The key that lists what is private besides the variables."""
NO_EVENTS = "PICLUSTER_NO_EVENTS"
"""A unit sets this variable if its container has private labels. Podman's events would put them into the journal."""
OPTION = re.compile(
    r"(?:(?P<pairs>--env|--label|--annotation)=|(?P<short>-[el])=?)(?P<name>(?!picluster\.)[^=]+)=(?P<value>.*)"
    r"|--entrypoint=(?P<program>.*)",
    re.DOTALL,
)
LONG_OPTIONS = {"-e": "--env", "-l": "--label"}
OPTIONS_WITH_VALUE = ("--env", "--label", "--annotation", "--entrypoint", *LONG_OPTIONS)

Values = Mapping[str, Sequence[str]]
"""The words of `command`, `ready` and `check`; and all values of each option, such as `--env TZ`, in their order."""
Replacement = Callable[[str, Sequence[str]], Sequence[str]]
"""Gets a key of `Values` with the words of a command or with one value of an option, and returns what takes their place."""


def is_hidden(words: Sequence[str]) -> bool:
    return tuple(words) in ((HIDDEN,), (json.dumps([HIDDEN]),))  # an entry point is written as JSON


class Hider:
    """A `Replacement` that hides all variables and the `settings`, such as `command`, and keeps their values."""

    def __init__(self, settings: Collection[str] = ()) -> None:
        self._settings = {VARIABLE, *settings}
        self.values: dict[str, list[str]] = {}
        self.has_met_hidden = False

    def __call__(self, key: str, words: Sequence[str]) -> Sequence[str]:
        self.has_met_hidden |= is_hidden(words)
        if key.partition(" ")[0] not in self._settings or not any(words) or is_hidden(words):
            return words
        self.values.setdefault(key, []).extend(words)
        return [HIDDEN]


def hide_keys(keys: Collection[str]) -> Replacement:
    return lambda key, words: [HIDDEN] if key in keys and any(words) else words


def reveal_in_order(values: Values) -> Replacement:
    """For settings as the owner has written them, which may repeat an option. What `values` lacks stays hidden."""
    remaining = {key: list(words) for key, words in values.items()}

    def reveal(key: str, words: Sequence[str]) -> Sequence[str]:
        if not (is_hidden(words) and (found := remaining.get(key))):
            return words
        return [found.pop(0)] if key.startswith("-") and len(found) > 1 else found

    return reveal


def replace_in_options(words: Sequence[str], replace: Replacement) -> list[str]:
    """Return options of `podman run` with other values of variables, labels, annotations and the entry point."""
    result = []
    for previous, word in zip(("", *words), words, strict=False):
        if match := OPTION.fullmatch(f"{previous}={word}" if previous in OPTIONS_WITH_VALUE else word):
            key = f"{match['pairs'] or LONG_OPTIONS[match['short']]} {match['name']}" if match["name"] else "--entrypoint"
            value = match["value"] if match["name"] else match["program"]
            result.append(word.removesuffix(value) + replace(key, [value])[0])
        else:
            result.append(word)
    return result


def replace_in_variables(variables: Mapping[str, str], replace: Replacement) -> dict[str, str]:
    return {name: replace(f"{VARIABLE} {name}", [str(value)])[0] for name, value in variables.items()}


def replace_in_section(section: Mapping[str, Any], replace: Replacement) -> dict[str, Any]:
    """Return the keys of a valid `[services.NAME]` with other private values."""
    keys = dict(section)
    if keys.get("environment"):
        keys["environment"] = replace_in_variables(keys["environment"], replace)
    if keys.get("options"):
        keys["options"] = replace_in_options(keys["options"], replace)
    if keys.get("container"):
        keys["container"] = _replace_in_description(keys["container"], replace)
    for key in ("command", "ready"):
        if keys.get(key):
            keys[key] = replace(key, keys[key])
    if (keys.get("check") or {}).get("inside"):
        keys["check"] = {**keys["check"], "inside": replace("check", keys["check"]["inside"])}
    return keys


def _replace_in_description(description: Mapping[str, Any], replace: Replacement) -> dict[str, Any]:
    """The values have the same keys and forms as if they were options."""
    fields = dict(description)
    if entrypoint := fields.get("entrypoint"):
        [text] = replace("--entrypoint", [json.dumps(entrypoint)])
        fields["entrypoint"] = json.loads(text) if text.startswith("[") else [text]
    for field, option in (("labels", "--label"), ("annotations", "--annotation")):
        if field in fields:
            fields[field] = [
                [name, value if name.startswith("picluster.") else replace(f"{option} {name}", [value])[0]]
                for name, value in fields[field]
            ]
    return fields


def format_values(values: Values) -> bytes:
    return json.dumps(values, sort_keys=True).encode() + b"\n"


def parse_values(content: str | bytes) -> Values:
    """Raises ValueError if the file is damaged."""
    values = json.loads(content)
    if not isinstance(values, dict) or not all(isinstance(words, list) for words in values.values()):
        raise ValueError("it has no lists of values")
    return values
