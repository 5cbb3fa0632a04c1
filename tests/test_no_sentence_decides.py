"""No decision reads a sentence. What is meant for people may change; programs decide by `Code` and `ConditionKind`.

This reads all of the source, so it holds for new code too.
"""

import ast
import re
from pathlib import Path

import pytest

import picluster
from picluster.core.conditions.reasons import SENTENCES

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
