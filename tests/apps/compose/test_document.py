"""The text of a compose file: its plain values, and what is said of each mistake."""

import pytest

from picluster.apps.compose.document import LONGEST_DOCUMENT, parse_document
from picluster.errors import InventoryError


def test_plain_values_keep_their_letters():
    text = "services:\n  a:\n    ports: [22:22]\n    environment: {V: 3.10, ON: on, NONE: , N: 010, D: 2026-12-01}\n"
    service = parse_document(text, "compose.yml").content["services"]["a"]
    assert service["ports"] == ["22:22"]
    assert service["environment"] == {"V": "3.10", "ON": "on", "NONE": None, "N": "010", "D": "2026-12-01"}


def test_parts_are_reused_and_each_key_has_its_line():
    text = (
        "x-all: &all\n  restart: always\nservices:\n  a:\n    <<: *all\n    image: a\n    ports:\n      - 1:1\n      - 2:2\n"
    )
    document = parse_document(text, "compose.yml")
    assert document.content["services"]["a"] == {"restart": "always", "image": "a", "ports": ["1:1", "2:2"]}
    lines = {
        path: document.line_of(("services", "a", *path)) for path in ((), ("image",), ("ports", "1"), ("restart",), ("x",))
    }
    assert lines == {(): 4, ("image",): 6, ("ports", "1"): 9, ("restart",): 2, ("x",): 4}


@pytest.mark.parametrize(
    ("text", "line", "says"),
    [
        ("services:\n\ta: b", 2, "cannot start any token"),
        ("services:\n  a: b: c", 2, "mapping values"),
        ("services:\n  a:\n    image: a\n    image: b", 4, "the key image appears twice"),
        ("services: !other null", 1, "could not determine a constructor"),
        ("services:\n  a: \x01", 2, "a character that YAML does not allow"),
        ("[" * 5_000, None, "not valid YAML"),
        ("a" * (LONGEST_DOCUMENT + 1), None, "more than"),
        ("", None, "not a Compose file"),
        ("just words", None, "not a Compose file"),
        ("apiVersion: v1\nkind: Pod", None, "found apiVersion, kind"),
        ("services:", None, "it has no services"),
        ("web:\n  image: a", None, "its services are at the top level"),
    ],
)
def test_what_is_no_compose_file_is_refused_with_line_cause_and_fix(text, line, says):
    with pytest.raises(InventoryError) as caught:
        parse_document(text, "compose.yml")
    [mistake] = caught.value.mistakes
    assert mistake.line == line
    assert says in mistake.wrong
    assert mistake.fix
