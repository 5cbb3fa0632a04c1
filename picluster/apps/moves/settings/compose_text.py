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
        super().increase_indent(flow, False)

    def ignore_aliases(self, data: Any) -> bool:  # noqa: ARG002  PyYAML's interface
        return True


def _represent_text(dumper: yaml.SafeDumper, text: str) -> yaml.Node:
    """Compose takes more texts for numbers than PyYAML does, such as `1e3` and `0o7`."""
    needs_quotes = re.match(r"[-+.]*\d", text) or not text.isprintable()
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style='"' if needs_quotes else None)


_Dumper.add_representer(str, _represent_text)


def write_compose_text(content: Mapping[str, Any], earlier_text: str = "") -> str:
    whole_text = _dump(content)
    with suppress(InventoryError):  # there is no earlier text, or an edit has removed an anchor
        wanted = parse_document(whole_text, "").content
        earlier = parse_document(earlier_text, "")
        lines = [f"{line}\n" for line in earlier_text.removesuffix("\n").split("\n")]
        for start, end, text in reversed(list(_list_edits(earlier.root, earlier.content, content, lines, 2))):
            lines[start:end] = [text]
        if parse_document("".join(lines), "").content == wanted:
            return "".join(lines)
    return whole_text


def _list_edits(
    node: yaml.Node, earlier: Mapping[Any, Any], wanted: Mapping[str, Any], lines: list[str], depth: int
) -> Iterator[tuple[int, int, str]]:
    """Yield ranges of lines with their new text, from top to bottom. `depth` more levels are edited key by key."""
    column = node.value[0][0].start_mark.column
    end = 0
    for key_node, value_node in node.value:
        key = key_node.value
        start = key_node.start_mark.line
        if start < node.start_mark.line or key_node.start_mark.column != column:
            continue  # it was merged in from an anchor
        end = _find_end(lines, start, column)
        if earlier.get(key) == wanted.get(key):
            continue
        is_block = isinstance(value_node, yaml.MappingNode) and not value_node.flow_style
        if depth and is_block and wanted.get(key):
            yield from _list_edits(value_node, earlier[key], wanted[key], lines, depth - 1)
        else:
            yield start, end, textwrap.indent(_dump({key: wanted[key]}), " " * column) if key in wanted else ""
    if added := {key: value for key, value in wanted.items() if key not in earlier}:
        yield end, end, textwrap.indent(_dump(added), " " * column)


def _find_end(lines: list[str], start: int, column: int) -> int:
    """Return the number of the line after the value of a key. Comments that follow belong to the next key."""
    end = start + 1
    for number in range(end, len(lines)):
        if lines[number].strip()[:1] in ("", "#"):
            continue
        if not lines[number].startswith((" " * (column + 1), " " * column + "- ")):
            break
        end = number + 1
    return end


def _dump(content: Mapping[str, Any]) -> str:
    return yaml.dump(_restore_types(content, ""), Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 20)


def _restore_types(value: Any, key: str) -> Any:
    if isinstance(value, dict) and key not in FREE_MAPPINGS:
        return {name: _restore_types(item, name) for name, item in value.items()}
    if isinstance(value, list):
        return [_restore_types(item, "") for item in value]
    is_typed = key in TYPED_KEYS and isinstance(value, str) and re.fullmatch(r"true|false|0|-?[1-9]\d*", value)
    return yaml.safe_load(value) if is_typed else value
