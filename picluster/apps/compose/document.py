"""The text of a compose file as values, with the lines of its keys.

Plain values keep the letters in which they are written. YAML 1.1, which PyYAML reads, would take the port `22:22` for a
number to the base 60, drop the nought of the version `3.10`, and turn the answer `on` into `true`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import field
from functools import lru_cache
from typing import Any

import yaml

from picluster.core.frozen import frozen_dataclass
from picluster.errors import InventoryError, Mistake
from picluster.inventory.toml.positions import KeyPath

PROJECT_VARIABLE = "COMPOSE_PROJECT_NAME"
LONGEST_DOCUMENT = 1 << 18
"""The most characters that a Compose file may have. Longer files take PyYAML seconds."""
IMPLICIT_TAGS = ("tag:yaml.org,2002:null", "tag:yaml.org,2002:merge")
"""The only YAML types that a plain value may have besides text."""
REPLACEMENT_TAGS = ("!reset", "!override")
END_OF_LINE = re.compile(r"[ \t]*[#\r\n\0]")
ANCHOR_NAME = re.compile(r"[^\s\0,:\[\]{}]+")
SYNTAX_ADVICE = "Check this line and the one above: indent with spaces, not tabs, and put a space after each colon"


class _Loader(yaml.SafeLoader):
    """A YAML loader that accepts what Compose accepts, and keeps plain values as text."""

    yaml_implicit_resolvers = {  # noqa: RUF012  PyYAML declares it this way
        first: [(tag, pattern) for tag, pattern in resolvers if tag in IMPLICIT_TAGS]
        for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()
    }
    _hides_question_marks = False

    def peek(self, index: int = 0) -> str:
        """Return an upcoming character, but a letter in place of a question mark while a plain value is scanned."""
        character: str = super().peek(index)
        return "x" if character == "?" and self._hides_question_marks else character

    def compose_node(self, parent: yaml.Node | None, index: yaml.Node | int | None) -> yaml.Node:
        """Build the next YAML node, allowing an anchor to be set again. An alias means the latest (YAML 1.2, section
        3.2.2.2)."""
        event = self.peek_event()  # type: ignore[no-untyped-call]
        if not isinstance(event, yaml.AliasEvent):
            self.anchors.pop(event.anchor, None)
        return super().compose_node(parent, index)

    def scan_anchor(self, token_class: Any) -> Any:
        """Scan an anchor or alias, whose name may have more than the letters, digits, hyphens and underscores that PyYAML
        allows."""
        name = ANCHOR_NAME.match(self.buffer, self.pointer + 1)
        if name is None:
            return super().scan_anchor(token_class)  # type: ignore[no-untyped-call]
        start = self.get_mark()
        self.forward(1 + len(name[0]))
        return token_class(name[0], start, self.get_mark())

    def scan_plain(self) -> yaml.ScalarToken:
        """Scan an unquoted value, taking a question mark within `[…]` for a letter, as Compose does."""
        self._hides_question_marks = True
        try:
            return super().scan_plain()
        finally:
            self._hides_question_marks = False

    def scan_to_next_token(self) -> None:
        """Skip blanks and comments, and also tabs wherever they do not indent, as Compose does."""
        super().scan_to_next_token()
        while self.peek() == "\t":
            line_start = self.buffer[self.pointer - self.column : self.pointer]
            if not (line_start.strip() or self.flow_level or END_OF_LINE.match(self.buffer, self.pointer)):
                return
            self.forward()
            super().scan_to_next_token()


@frozen_dataclass
class Replacement:
    """A value with the tag `!override`, or None for `!reset`: it is not merged with that of an earlier file."""

    value: object


def _construct_replacement(loader: yaml.SafeLoader, node: yaml.Node) -> Replacement:
    """Construct the value of a YAML node that has the tag `!reset` or `!override`."""
    if node.tag == "!reset":
        return Replacement(None)
    if isinstance(node, yaml.MappingNode):
        return Replacement(loader.construct_mapping(node, deep=True))
    return Replacement(loader.construct_sequence(node, deep=True) if isinstance(node, yaml.SequenceNode) else node.value)


for _tag in REPLACEMENT_TAGS:
    _Loader.add_constructor(_tag, _construct_replacement)
for _tag in ("bool", "int", "float", "timestamp"):
    _Loader.add_constructor(f"tag:yaml.org,2002:{_tag}", lambda _, node: node.value)
_Loader.add_implicit_resolver("!switch", re.compile(r"(?:True|TRUE|False|FALSE)\Z"), "TF")
_Loader.add_constructor("!switch", lambda _, node: node.value.lower())


@frozen_dataclass
class Document:
    """A parsed Compose file, with the YAML nodes that tell the lines of its keys."""

    source: str
    """The file's name, for messages."""
    content: Mapping[object, object]
    root: yaml.Node
    has_tags: bool = False
    """Whether the content may have a `Replacement`."""
    others: tuple[Document, ...] = ()
    """The files that were merged into its content."""
    included_variables: Mapping[KeyPath, Mapping[str, str]] = field(default_factory=dict, repr=False)
    """The variables of an included file, by each service, config and secret of that file."""
    project_name: str = ""
    """The name that Compose gives the project; empty unless the files were merged."""

    def locate_key(self, path: KeyPath) -> tuple[str, int | None]:
        """Return the file name and the line of a key. Among merged files, the one that has most of the key's path
        counts."""
        best_document = max(
            reversed((self, *self.others)),
            key=lambda document: (document.follow_path(path)[0], document is self and len(path) < 3),
        )
        return best_document.source, best_document.line_of(path)

    def line_of(self, path: KeyPath) -> int | None:
        """Return the line of a key, or of its nearest parent that the file has; None if it has none of them."""
        return self.follow_path(path)[1]

    def follow_path(self, path: KeyPath) -> tuple[int, int | None]:
        """Return how many parts of the key path the file has, and the line of the last of these, or None."""
        node = self.root
        line = None
        depth = 0
        for part in path:
            entry = None
            if isinstance(node, yaml.MappingNode):
                entry = next((pair for pair in reversed(node.value) if pair[0].value == part), None)
            elif isinstance(node, yaml.SequenceNode) and part.isdecimal() and int(part) < len(node.value):
                entry = (node.value[int(part)], node.value[int(part)])
            if entry is None:
                break
            line = entry[0].start_mark.line + 1
            node = entry[1]
            depth += 1
        return depth, line


@lru_cache(maxsize=256)
def parse_document(text: str, source: str, *, is_part: bool = False) -> Document:
    """Parse the text of a Compose file, which `source` names in errors. Raises InventoryError if it is too long, is no YAML
    mapping, or has a key twice; and, unless `is_part`, if it has neither services nor `include`.

    One command reads the inventory several times. So the result is shared, and must not be changed.
    """
    if len(text) > LONGEST_DOCUMENT:
        raise _make_error(source, None, f"it has more than {LONGEST_DOCUMENT:,} characters", "Specify a Compose file")
    loader = None
    try:
        loader = _Loader(text)
        root = loader.get_single_node()
        _refuse_duplicate_keys(root)
        content = None if root is None else loader.construct_document(root)
    except yaml.MarkedYAMLError as error:
        mark = error.problem_mark or error.context_mark
        raise _make_error(
            source, mark.line + 1 if mark else None, f"this is not valid YAML: {error.problem}", SYNTAX_ADVICE
        ) from None
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, int(error.position)) + 1
        raise _make_error(source, line, "this line contains a character that YAML does not allow", "Remove it") from None
    except (RecursionError, ValueError, yaml.YAMLError):
        raise _make_error(source, None, "this is not valid YAML", "Specify a Compose file") from None
    finally:
        if loader is not None:
            loader.dispose()
    if root is None and is_part:
        return Document(source, {}, yaml.MappingNode("", []))
    if root is None or not isinstance(content, dict):
        raise _make_error(
            source, None, "this is not a Compose file: it has no services", "Specify the file that `docker compose` reads"
        )
    if not (is_part or content.get("include") or (isinstance(content.get("services"), dict) and content["services"])):
        raise _make_no_services_error(source, content)
    return Document(source, content, root, any(tag in text for tag in REPLACEMENT_TAGS))


def _make_no_services_error(source: str, content: Mapping[object, object]) -> InventoryError:
    if any(isinstance(value, dict) and ("image" in value or "build" in value) for value in content.values()):
        fix = 'Add a "services:" line above them and indent them by two spaces'
        return _make_error(source, None, "its services are at the top level, as in Compose format 1", fix)
    if "services" in content and not content["services"]:
        return _make_error(source, None, "it has no services", "Add one under services:")
    first_keys = ", ".join(str(key)[:20] for key in [*content][:5])
    problem = f"this is not a Compose file: expected services, found {first_keys or 'nothing'}"
    return _make_error(source, None, problem, "Specify the file that `docker compose` reads")


def _refuse_duplicate_keys(root: yaml.Node | None) -> None:
    """Raise MarkedYAMLError if a mapping has a key twice. PyYAML would silently keep the last."""
    visited_ids = set()
    pending_nodes = [root]
    while pending_nodes:
        node = pending_nodes.pop()
        if id(node) in visited_ids:
            continue
        visited_ids.add(id(node))
        if isinstance(node, yaml.SequenceNode):
            pending_nodes += node.value
        elif isinstance(node, yaml.MappingNode):
            keys: set[object] = set()
            for key, value in node.value:
                if isinstance(key, yaml.ScalarNode) and key.value in keys and key.tag not in IMPLICIT_TAGS:
                    raise yaml.MarkedYAMLError(
                        problem=f"the key {key.value[:40]} appears twice", problem_mark=key.start_mark
                    )
                keys.add(key.value if isinstance(key, yaml.ScalarNode) else id(key))
                pending_nodes += (key, value)


def _make_error(source: str, line: int | None, problem: str, fix: str) -> InventoryError:
    return InventoryError([Mistake(source, line, "", problem, fix)])
