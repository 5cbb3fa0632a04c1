"""No decision reads a sentence. What is meant for people may change; programs decide by `Code` and `ConditionKind`.

This reads all of the source, so it holds for new code too.
"""

import ast
import re
from pathlib import Path

import pytest

import picluster
from picluster.core.conditions.reasons import SENTENCES
from picluster.core.conditions.sites import EVERY_SITE
from picluster.runtime.layer_places import REMOVAL
from picluster.services.rehearsals.records import SETUP_ERROR_CAUSE

ROOT = Path(picluster.__file__).parent
READS_OLD_NOTES = "core/conditions/previous_release.py"
WITHOUT_REPORTS = ("cards/", "jobs/", "provision/")
"""Their notes are no reports of the cluster. Sentences of reports are still refused there."""
FIELDS = {"note", "notice", "notices", "hindrance", "cure", "fix", "advice"}
TEXT_OF = {"event", "condition", "found", "problem", "alert", "finding"}
SEARCHES = {"startswith", "endswith", "partition", "rpartition", "split", "find", "index", "removeprefix", "removesuffix"}
FUNCTIONS = (ast.FunctionDef, ast.Lambda)
PATTERNS = {"search", "match", "fullmatch", "findall", "finditer"}


def is_sentence(node, names):
    match node:
        case ast.Attribute(value=ast.Name(id=owner), attr="text" | "title"):
            return owner in TEXT_OF
        case ast.Attribute(attr=name):
            return name in FIELDS
        case ast.Name(id=name):
            return name in names
        case ast.Call(func=ast.Name(id="str"), args=[ast.Name(id=name)]):
            return name in ("reason", "cause", "report", "condition")
        case ast.Call(func=ast.Name(id=name)):
            return name.startswith("describe_")
        case ast.Call(func=ast.Attribute(value=inner, attr="lower" | "strip")) | ast.NamedExpr(value=inner):
            return is_sentence(inner, names)
    return False


def sentence_names(function):
    """The variables that get a sentence."""
    names = {"notice"}
    for node in ast.walk(function):
        match node:
            case (
                ast.Assign(targets=[ast.Name(id=name)], value=value)
                | ast.NamedExpr(target=ast.Name(id=name), value=value)
                | ast.comprehension(target=ast.Name(id=name), iter=value)
                | ast.For(target=ast.Name(id=name), iter=value)
            ) if is_sentence(value, names):
                names.add(name)
    return names


def searches(function):
    """Each search: its line, the text, and what is looked for."""
    for node in ast.walk(function):
        match node:
            case ast.Compare(left=sought, ops=[ast.In() | ast.NotIn()], comparators=[text]):
                yield node.lineno, text, [sought]
            case ast.Compare(left=text, ops=[ast.Eq() | ast.NotEq()], comparators=[sought]) if is_fixed(sought):
                yield node.lineno, text, [sought]
            case ast.Call(func=ast.Attribute(value=text, attr=name), args=sought) if name in SEARCHES and sought:
                yield node.lineno, text, sought
            case ast.Call(func=ast.Attribute(attr=name), args=[*sought, text]) if name in PATTERNS:
                yield node.lineno, text, sought


def is_fixed(node):
    return (isinstance(node, ast.Constant) and bool(node.value)) or (isinstance(node, ast.Name) and node.id.isupper())


def quotes_a_sentence(node, constants):
    """Whether it has several words of the sentence of a reason."""
    parts = [found for part in ast.walk(node) for found in ast.walk(constants.get(getattr(part, "id", ""), part))]
    texts = (part.value.strip() for part in parts if isinstance(part, ast.Constant) and isinstance(part.value, str))
    return any(text in sentence for text in texts if re.search(r"\w \w", text) for sentence in SENTENCES.values())


def offences(source, *, has_reports=True):
    tree = ast.parse(source)
    constants = {getattr(node.targets[0], "id", "?"): node.value for node in tree.body if isinstance(node, ast.Assign)}
    lines = set()
    for function in (node for node in ast.walk(tree) if isinstance(node, FUNCTIONS)):
        found = list(searches(function))
        names = sentence_names(function) if found and has_reports else set()
        for line, text, sought in found:
            if (has_reports and is_sentence(text, names)) or any(quotes_a_sentence(part, constants) for part in sought):
                lines.add(line)
    return sorted(lines)


@pytest.mark.slow
def test_no_decision_reads_a_sentence():
    sources = {path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8") for path in ROOT.rglob("*.py")}
    del sources[READS_OLD_NOTES]
    found = [
        f"{name}:{line}"
        for name, source in sources.items()
        for line in offences(source, has_reports=not name.startswith(WITHOUT_REPORTS))
    ]
    assert not found, f"use report.find_reason(Code.…), or the kind of a condition: {', '.join(found)}"


@pytest.mark.parametrize(
    "decision",
    [
        'return "no /dev/" in report.note',
        "return DAMAGE_FOUND in report.note",
        "return report.note.startswith(LASTING)",
        'return re.search(r"is \\d+ % full", report.note)',
        'return describe_successor(cluster, service).startswith("nobody")',
        'said = describe_place(service); return "nowhere" in said',
        "return workload.hindrance == NO_MAJORITY",
        'return any("datagrams" in line for line in snapshot.notices)',
        'return "has failed" in event.text',
        "return ONE_COPY in anything",
    ],
)
def test_such_a_decision_is_noticed(decision):
    assert offences(f'ONE_COPY = "one copy of its data"\ndef decide():\n    {decision}\n') == [3]


NO_MESSAGES = {
    *("Host key verification", "add chain ", "policy drop", "no space left", "not found"),
    *("picluster doctor", ": picluster "),
}
"""Words of other programs, and command lines, that messages of ours have too."""


def find_copied_words(sources):
    """Each search for several words that another text of the sources has too, since rewording that one would break it.

    A search by the name of a constant is safe, since the message is built from the same constant.
    """
    sought, texts = [], []
    for name, source in sources.items():
        tree = ast.parse(source)
        parts = [(line, part) for line, _, parts in searches(tree) for part in parts if not isinstance(part, ast.Call)]
        found = [(line, node) for line, part in parts for node in list_literals(part)]
        sought += [(f"{name}:{line}", node.value) for line, node in found if re.search(r"\S [a-z]{2}", node.value)]
        skipped = {node for _, node in found} | {node.value for node in ast.walk(tree) if isinstance(node, ast.Expr)}
        texts += [node.value for node in list_literals(tree) if node not in skipped]
    everything = "\0".join(texts)
    pieces = [text for text in texts if re.search(r"[a-z]{2} [a-z]+ [a-z]{2}", text)]
    return {place: words for place, words in sought if words in everything or any(piece in words for piece in pieces)}


def list_literals(tree):
    return [node for node in ast.walk(tree) if isinstance(node, ast.Constant) and isinstance(node.value, str)]


@pytest.mark.slow
def test_no_search_has_a_copy_of_any_message():
    sources = {path.relative_to(ROOT).as_posix(): path.read_text(encoding="utf-8") for path in ROOT.rglob("*.py")}
    del sources[READS_OLD_NOTES]
    assert {place: words for place, words in find_copied_words(sources).items() if words not in NO_MESSAGES} == {}


@pytest.mark.parametrize(
    "decision",
    ['"is too hot" in str(error)', 'why.endswith(" too hot")', 'why == "pi1: it is too hot"', 're.search("too hot", why)'],
)
def test_such_a_copy_is_noticed(decision):
    assert list(find_copied_words({"one.py": 'raise Failure("it is too hot")', "other.py": decision})) == ["other.py:1"]
    assert not find_copied_words({"one.py": '"""it is too hot"""', "other.py": decision})


def test_words_that_are_stored_or_sent_and_then_compared_are_a_format():
    """Show other words in their place if they are to be reworded."""
    assert EVERY_SITE == "every site"
    assert REMOVAL == " is removed from its layer"
    assert SETUP_ERROR_CAUSE == "picluster could not set its rehearsal up; see journalctl --unit=picluster-rehearser there"
