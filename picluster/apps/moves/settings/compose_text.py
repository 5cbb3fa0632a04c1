"""Writes the content of a Compose file as YAML. Comments and layout of an earlier text are kept where that is possible."""

from __future__ import annotations

import re
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Any

import yaml

from picluster.apps.compose.document import parse_document
from picluster.errors import InventoryError

TYPED_KEYS = {
    *(
        "privileged",
        "read_only",
        "init",
        "tty",
        "stdin_open",
        "external",
        "internal",
        "attachable",
        "enable_ipv6",
        "disable",
    ),
    *(
        "required",
        "restart",
        "create_host_path",
        "nocopy",
        "attach",
        "oom_kill_disable",
        "retries",
        "target",
        "soft",
        "hard",
    ),
    *("oom_score_adj", "replicas", "scale", "priority", "max_attempts", "pids", "mem_swappiness", "count"),
}
"""The reader takes all values for text, but older versions of Compose want numbers and switches for these keys."""
FREE_MAPPINGS = ("environment", "labels", "annotations", "args", "options", "driver_opts")


class _Dumper(yaml.SafeDumper):
    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:  # noqa: ARG002  lists are indented too
        """Indent the next level, also for lists, which PyYAML would leave level with their key."""
        super().increase_indent(flow, False)

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002  PyYAML's interface
        """Return True, so that repeated values are written out instead of as YAML anchors."""
        return True


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.Node:
    """Compose takes more texts for numbers than PyYAML does, such as `1e3` and `0o7`."""
    needs_quotes = re.match(r"[-+.]*\d", text) or not text.isprintable()
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"' if needs_quotes else None)


_Dumper.add_representer(str, _represent_text)


def format_compose_text(content: Mapping[str, Any], earlier_text: str = "") -> str:
    """Return the content as YAML: an edit of `earlier_text` that keeps its comments and layout if possible, else a new
    text."""
    whole_text = _dump_yaml(content)
    with suppress(InventoryError):  # there is no earlier text, or an edit has removed an anchor
        wanted_content = parse_document(whole_text, "").content
        earlier_document = parse_document(earlier_text, "")
        lines = [f"{line}\n" for line in earlier_text.removesuffix("\n").split("\n")]
        for start, end, text in reversed(
            list(_list_edits(earlier_document.root, earlier_document.content, content, lines, 2))
        ):
            lines[start:end] = [text]
        if parse_document("".join(lines), "").content == wanted_content:
            return "".join(lines)
    return whole_text


def _list_edits(
    node: yaml.Node, old_content: Mapping[Any, Any], new_content: Mapping[str, Any], lines: list[str], depth: int
) -> Iterator[tuple[int, int, str]]:
    """Yield the edits that turn a YAML mapping's old content into the new, as (start line, end line, new text) from the top.

    `depth` more levels are edited key by key. A key that `new_content` lacks is deleted, and one that only it has is
    appended.
    """
    column = node.value[0][0].start_mark.column
    end = 0
    for key_node, value_node in node.value:
        key = key_node.value
        start = key_node.start_mark.line
        if start < node.start_mark.line or key_node.start_mark.column != column:
            continue  # it was merged in from an anchor
        end = _find_value_end(lines, start, column)
        if old_content.get(key) == new_content.get(key):
            continue
        is_block = isinstance(value_node, yaml.MappingNode) and not value_node.flow_style
        if depth and is_block and new_content.get(key):
            yield from _list_edits(value_node, old_content[key], new_content[key], lines, depth - 1)
        else:
            yield (
                start,
                end,
                textwrap.indent(_dump_yaml({key: new_content[key]}), " " * column) if key in new_content else "",
            )
    if added := {key: value for key, value in new_content.items() if key not in old_content}:
        yield end, end, textwrap.indent(_dump_yaml(added), " " * column)


def _find_value_end(lines: list[str], start: int, column: int) -> int:
    """Return the number of the line after the value of a key. Comments that follow belong to the next key.

    The key stands in `lines[start]`, indented by `column` spaces. Lines count from 0.
    """
    end = start + 1
    for number in range(end, len(lines)):
        if lines[number].strip()[:1] in ("", "#"):
            continue
        if not lines[number].startswith((" " * (column + 1), " " * column + "- ")):
            break
        end = number + 1
    return end


def _dump_yaml(content: Mapping[str, Any]) -> str:
    """Return Compose content as YAML text, with its keys in their order, and numbers and booleans where Compose needs
    them."""
    return yaml.dump(_restore_types(content, ""), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 20)


def _restore_types(value: Any, key: str) -> Any:
    """Return the value with strings turned back into numbers and booleans, recursively, under the keys in `TYPED_KEYS`."""
    if isinstance(value, dict) and key not in FREE_MAPPINGS:
        return {name: _restore_types(child, name) for name, child in value.items()}
    if isinstance(value, list):
        return [_restore_types(child, "") for child in value]
    is_typed = key in TYPED_KEYS and isinstance(value, str) and re.fullmatch(r"true|false|0|-?[1-9]\d*", value)
    return yaml.safe_load(value) if is_typed else value
