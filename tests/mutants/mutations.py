"""The small mistakes that can be made in a module's text. This module is pure."""

import ast
import copy
from dataclasses import dataclass

OPERATORS = {
    ast.Lt: ast.LtE,
    ast.LtE: ast.Lt,
    ast.Gt: ast.GtE,
    ast.GtE: ast.Gt,
    ast.Eq: ast.NotEq,
    ast.NotEq: ast.Eq,
    ast.In: ast.NotIn,
    ast.NotIn: ast.In,
    ast.Is: ast.IsNot,
    ast.IsNot: ast.Is,
    ast.Add: ast.Sub,
    ast.Sub: ast.Add,
    ast.Mult: ast.FloorDiv,
    ast.Div: ast.Mult,
    ast.FloorDiv: ast.Mult,
    ast.Mod: ast.Mult,
    ast.LShift: ast.RShift,
    ast.RShift: ast.LShift,
    ast.BitAnd: ast.BitOr,
    ast.BitOr: ast.BitAnd,
    ast.And: ast.Or,
    ast.Or: ast.And,
}
"""Each operator, and what is written in its place."""
LEFT_ALONE = (ast.JoinedStr, ast.Assert, ast.Import, ast.ImportFrom, ast.MatchValue, ast.MatchMapping)
"""Where a change would change nothing that runs, or only words for people. Before Python 3.12 the places of what is in an
f-string are wrong, too."""
PROBE = "mutant_reached"
"""The attribute of `sys` that a probe calls with its number, in a process that has it."""
TRACE = "try: open({path!r}, 'a').close()\nexcept OSError: pass"
"""What a probe runs in any other program. It needs no variable, descriptor or module, which a program may not inherit."""


@dataclass(frozen=True)
class Mutation:
    line: int
    start: int
    """In bytes, from the beginning of the text."""
    end: int
    old: str
    new: str
    at_import: bool
    """Whether it changes what runs when the module is imported, and not when a function is called."""

    def apply(self, text: bytes) -> bytes:
        return text[: self.start] + self.new.encode() + text[self.end :]

    def __str__(self) -> str:
        return f"{self.old}  →  {self.new}"


def mutations(text: bytes) -> list[Mutation]:
    """All mistakes that this module knows to make in the text of another one."""
    finder = _Finder(text)
    finder.visit(ast.parse(text))
    return finder.found


def with_probes(text: bytes, places: dict[int, Mutation], traces: str) -> bytes:
    """A text that does the same, and tells when it comes to the place of a mutation. That is far cheaper than tracing.

    In a child program it tells by creating a file in the folder `traces`, with the mutation's number as its name.
    """
    insertions = []
    for number, place in places.items():
        trace = TRACE.format(path=f"{traces}/{number}")
        probe = f"getattr(__import__('sys'), '{PROBE}', lambda _: exec({trace!r}, {{}}))({number})"
        if place.new.startswith("("):
            insertions += [(place.start, -place.end, f"({probe}, "), (place.end, 0, ")[1]")]
        else:
            insertions.append((place.start, -place.end - 1, f"{probe}; "))
    for offset, _, words in sorted(insertions, reverse=True):  # of two that begin together, the outer one ends up first
        text = text[:offset] + words.encode() + text[offset:]
    return text


class _Finder(ast.NodeVisitor):
    def __init__(self, text):
        self.found = []
        self._at_import = True
        self._lines = [0]
        for line in text.splitlines(keepends=True):
            self._lines.append(self._lines[-1] + len(line))

    def visit(self, node):
        if not isinstance(node, LEFT_ALONE):
            super().visit(node)

    def visit_FunctionDef(self, node):
        for default in (*node.args.defaults, *filter(None, node.args.kw_defaults)):
            self.visit(default)
        outside, self._at_import = self._at_import, False
        for statement in node.body:
            self.visit(statement)
        self._at_import = outside

    def visit_ClassDef(self, node):
        for statement in node.body:
            self.visit(statement)

    def visit_AnnAssign(self, node):
        if node.value is not None:
            self.visit(node.value)

    def visit_Compare(self, node):
        for number, operator in enumerate(node.ops):
            new = copy.copy(node)
            new.ops = [*node.ops[:number], OPERATORS[type(operator)](), *node.ops[number + 1 :]]
            self._replace(node, new)
        self.generic_visit(node)

    def visit_BinOp(self, node):
        self._change_operator(node)

    def visit_BoolOp(self, node):
        self._change_operator(node)

    def visit_UnaryOp(self, node):
        if isinstance(node.op, ast.Not):
            self._replace(node, node.operand)
        self.generic_visit(node)

    def visit_Constant(self, node):
        if isinstance(node.value, bool):
            self._replace(node, ast.Constant(not node.value))
        elif isinstance(node.value, int | float):
            # The next number is a mistake where something is counted, and no difference where much is measured.
            self._replace(node, ast.Constant(node.value + 1 if abs(node.value) < 10 else node.value * 2))

    def visit_Return(self, node):
        if node.value is not None and not (isinstance(node.value, ast.Constant) and node.value.value is None):
            self._replace(node, ast.Return(ast.Constant(None)))
        self.generic_visit(node)

    def visit_Expr(self, node):
        """A call whose value nobody wants is there for what it does."""
        if isinstance(node.value, ast.Call):
            self._replace(node, ast.Pass())
        self.generic_visit(node)

    def _change_operator(self, node):
        if other := OPERATORS.get(type(node.op)):
            new = copy.copy(node)
            new.op = other()
            self._replace(node, new)
        self.generic_visit(node)

    def _replace(self, old, new):
        start = self._lines[old.lineno - 1] + old.col_offset
        end = self._lines[old.end_lineno - 1] + old.end_col_offset
        words = ast.unparse(new) if isinstance(new, ast.stmt) else f"({ast.unparse(new)})"
        self.found.append(Mutation(old.lineno, start, end, ast.unparse(old), words, self._at_import))
