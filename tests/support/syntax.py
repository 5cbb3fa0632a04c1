"""For tests that read all of the source."""

import ast
from functools import cache
from typing import NamedTuple


class Outline(NamedTuple):
    """What several tests need of a module. The whole trees of all modules would take too much memory to keep."""

    has_docstring: bool
    imports: list[ast.stmt]
    top_level_imports: list[ast.stmt]
    imports_in_functions: list[ast.stmt]
    function_lengths: list[tuple[str, int]]


@cache
def read_outline(path):
    tree = ast.parse(path.read_text(encoding="utf-8"))
    nodes = list(statements(tree))
    functions = [node for node in nodes if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
    imports = [node for node in nodes if isinstance(node, ast.Import | ast.ImportFrom)]
    return Outline(
        bool(ast.get_docstring(tree)),
        imports,
        [node for node in imports if node in tree.body],
        [node for function in functions for node in imports if function.lineno <= node.lineno <= function.end_lineno],
        [(function.name, function.end_lineno - function.lineno) for function in functions],
    )


def statements(node):
    """Like `ast.walk`, without expressions: they are most of a tree, and hold no import and no `def`."""
    yield node
    for field in ("body", "handlers", "cases", "orelse", "finalbody"):
        for child in getattr(node, field, ()):
            yield from statements(child)
