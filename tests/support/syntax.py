"""For tests that read all of the source."""


def statements(node):
    """Like `ast.walk`, without expressions: they are most of a tree, and hold no import and no `def`."""
    yield node
    for field in ("body", "handlers", "cases", "orelse", "finalbody"):
        for child in getattr(node, field, ()):
            yield from statements(child)
