"""Brings a service that was added earlier up to today's recipe, and keeps what its owner has changed.

The answers are read back from the inventory and the files. A recipe's `earlier` has a fingerprint of each file and key that
an earlier release wrote differently: those are replaced or removed. `tests/apps/recipes/marks.py` writes that list.
"""

from __future__ import annotations

import hashlib
import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from picluster.apps.recipes.question import ADDRESSES, NODES, PASSWORD
from picluster.apps.recipes.recipe import PLACEHOLDER, FilledRecipe, ServiceRecipe
from picluster.inventory.toml.editor import TomlEditor, format_toml_key
from picluster.inventory.toml.positions import KeyPath, scan_statements
from picluster.inventory.toml.syntax import normalize_toml_text

READABLE_FORMS = ("", "list", "commas", "semicolons", "quoted", "host")
OWNERS_KEYS = ("image", "nodes", "size_mb", "size", "path", "keep")
"""The keys that a renewal never changes: images have `services update`, and the others decide where data is, and how much of
it may be lost. The exception is in `find_unreplicated_volumes`."""


@dataclass(slots=True)
class Renewal:
    """The changes that bring a service up to its current recipe, and the owner's edits that stay."""

    inventory: str
    """The whole new text of the inventory."""
    files: dict[str, str] = field(default_factory=dict)
    """The texts of the files to write, by name."""
    kept_files: dict[str, str] = field(default_factory=dict)
    """The recipe's text of the files that the owner has changed."""
    kept_keys: dict[str, str] = field(default_factory=dict)
    """The recipe's value of the keys that the owner has changed."""


def compute_fingerprint(name: str, value: object, address: str) -> str:
    """Return a short hash of the name and content of a file or key. It is the same for every floating address.

    `value` is the file's text or the key's value. `address` is removed wherever it occurs before hashing.
    """
    text = json.dumps([name, value], sort_keys=True)
    return hashlib.sha256((text.replace(address, "") if address else text).encode()).hexdigest()[:8]


def flatten_table(table: Mapping[str, Any], parent_path: KeyPath = ()) -> Iterator[tuple[KeyPath, Any]]:
    """Yield the key path and the value of each entry of nested tables that is no table itself."""
    for key, value in table.items():
        if isinstance(value, dict):
            yield from flatten_table(value, (*parent_path, key))
        else:
            yield (*parent_path, key), value


def find_unreplicated_volumes(recipe: ServiceRecipe, inventory: str) -> dict[str, str]:
    """Return the node of each volume that is still on one node, as an earlier recipe wrote it. A renewal replicates these.

    `earlier` marks such a volume by the fingerprint of its section's name and its only key, `["nodes"]`.
    """
    return {
        name: section["nodes"][0]
        for name, section in tomllib.loads(normalize_toml_text(inventory)).get("volumes", {}).items()
        if compute_fingerprint(f"volumes.{name}", list(section), "") in recipe.earlier and len(section["nodes"]) == 1
    }


def recover_answers(recipe: ServiceRecipe, inventory: str, files: Mapping[str, str]) -> dict[str, str]:
    """Return the answers that were given to a recipe, as far as they can be read back from the inventory and the files."""
    current_values = dict(flatten_table(tomllib.loads(normalize_toml_text(inventory))))
    pairs = [
        (_convert_to_text(value), _convert_to_text(current_values[path]))
        for path, value in _list_key_templates(recipe.inventory)
        if path in current_values
    ]
    pairs += [(line, files[name]) for name, text in recipe.files.items() if name in files for line in text.splitlines()]
    answers: dict[str, str] = {}
    for question in recipe.questions:
        for template, text in pairs if question.kind != PASSWORD and question.is_applicable(answers) else ():
            if matches := _extract_answers(template, text, question.name):
                answer = " ".join(matches) if question.kind in (ADDRESSES, NODES) else matches[0]
                answer = re.sub(r"[,; ]+", " ", answer) if question.kind in (ADDRESSES, NODES) else answer
                if not question.find_answer_problem(answer, answer.split()):
                    answers[question.name] = answer
                    break
    return answers


def _list_key_templates(inventory: str) -> Iterator[tuple[KeyPath, Any]]:
    """Yield the path and the value, with its placeholders, of each key in a recipe's inventory template.

    The lines are parsed one by one, since a key may have one for each kind of answer.
    """
    header = ""
    for line in PLACEHOLDER.sub(_make_placeholder_valid_toml, inventory).splitlines():
        header = line if line.startswith("[") else header
        with suppress(tomllib.TOMLDecodeError):
            yield from flatten_table(tomllib.loads(f"{header}\n{line}"))


def _make_placeholder_valid_toml(match: re.Match[str]) -> str:
    """Return a replacement for a placeholder with which the template parses as TOML: itself as a string, or 0.

    `match` is the placeholder within the template. The forms `list` and `quoted` become strings, one within quotes stays,
    and any other becomes 0.
    """
    if match[2] in ("list", "quoted"):
        return f'"{{{match[1]}}}"'
    is_quoted = match.string[: match.start()].rpartition("\n")[2].count('"') % 2
    return match[0] if is_quoted else "0"


def _convert_to_text(value: object) -> str:
    """Return a TOML value as text, with blanks between the entries of a list."""
    return " ".join(map(str, value)) if isinstance(value, list) else str(value)


def _extract_answers(template: str, text: str, name: str) -> list[str]:
    """Return what stands for the placeholder `name` in each line of the text that matches a one-line template.

    The result is empty unless that is the template's only placeholder, and its form can be read back.
    """
    placeholders = list(PLACEHOLDER.finditer(template))
    if (
        len(placeholders) != 1
        or placeholders[0][1] != name
        or (placeholders[0][2] or "") not in READABLE_FORMS
        or template.startswith("#")
    ):
        return []
    prefix = re.escape(template[: placeholders[0].start()])
    suffix = re.escape(template[placeholders[0].end() :])
    return [
        answer.strip("[]" if placeholders[0][2] == "host" else '"')
        for answer in re.findall(f"(?m)^{prefix}(.+){suffix}$", text)
    ]


def plan_renewal(
    recipe: ServiceRecipe, filled: FilledRecipe, inventory: str, files: Mapping[str, str], address: str
) -> Renewal:
    """Work out which files and inventory keys change to match the current recipe, and which stay as the owner edited them.

    `inventory` is the inventory's text, and `files` has the texts of those of the recipe's files that exist. A file changes
    if it is missing, or is still as an earlier recipe wrote it. Nothing is written.
    """
    renewal = Renewal(inventory)
    for name, new_text in filled.files.items():
        old_text = files.get(name)
        if old_text is None or (old_text != new_text and compute_fingerprint(name, old_text, address) in recipe.earlier):
            renewal.files[name] = new_text
        elif not _has_all_recipe_lines(new_text, old_text):
            renewal.kept_files[name] = new_text
    _renew_keys(renewal, recipe, filled.inventory, address)
    return renewal


def _has_all_recipe_lines(recipe_text: str, owner_text: str) -> bool:
    """Return whether the owner's text has all lines of the recipe's in order, so that only additions and comments
    differ."""
    remaining_lines = iter(owner_text.splitlines())
    return all(line in remaining_lines for line in recipe_text.splitlines() if line.strip() and not line.startswith("#"))


def _renew_keys(renewal: Renewal, recipe: ServiceRecipe, new_text: str, address: str) -> None:
    """Add, replace and remove keys in `renewal.inventory` to match `new_text`, the recipe's sections.

    Only values that an earlier recipe wrote are replaced or removed. For a key that the owner has edited, or a deleted one
    with `--cap-add`, the recipe's value goes into `kept_keys`. The `OWNERS_KEYS` of existing sections are ignored.
    """
    editor = TomlEditor(renewal.inventory)
    current_values = dict(flatten_table(tomllib.loads(normalize_toml_text(editor.text))))
    recipe_values = dict(flatten_table(tomllib.loads(new_text)))
    outdated_paths = {
        path
        for path, value in current_values.items()
        if compute_fingerprint(format_toml_key(path), value, address) in recipe.earlier
    }
    sections = {path[:-1] for path in current_values}
    for name in find_unreplicated_volumes(recipe, editor.text):
        if len(recipe_values["volumes", name, "nodes"]) > 1:
            sections.remove(("volumes", name))
            outdated_paths.add(("volumes", name, "nodes"))
    for path in outdated_paths - recipe_values.keys():
        editor.remove_path(path)
    for path, value in recipe_values.items():
        if current_values.get(path) == value or (path[-1] in OWNERS_KEYS and path[:-1] in sections):
            continue
        # A container's rights never come back unasked after the owner has deleted them.
        is_due = path in outdated_paths or (path not in current_values and "--cap-add" not in _convert_to_text(value))
        if not (is_due and _try_setting_key(editor, path, value)):
            renewal.kept_keys[format_toml_key(path)] = _format_toml_value(value)
    renewal.inventory = editor.text


def _try_setting_key(editor: TomlEditor, path: KeyPath, value: object) -> bool:
    """Set a key in the inventory and return True; or change nothing and return False if the key does not fit its
    notation."""
    old_text = editor.text
    key = format_toml_key(path[-1:])
    keys = {statement.path for statement in scan_statements(normalize_toml_text(old_text)) if statement.header is not None}
    if path in keys:
        editor.set(path, _format_toml_value(value))
    elif path[:-1] in keys:
        editor.remove_item(path[:-1], path[-1])
        editor.add_item(path[:-1], f"{key} = {_format_toml_value(value)}")
    else:
        editor.set(path, _format_toml_value(value), path[:2])
    with suppress(tomllib.TOMLDecodeError):
        if dict(flatten_table(tomllib.loads(normalize_toml_text(editor.text)))).get(path) == value:
            return True
    editor.text = old_text
    return False


def _format_toml_value(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
