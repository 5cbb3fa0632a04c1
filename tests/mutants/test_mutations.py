"""Which mistakes are made, and that each leaves a module that can be read."""

import ast

import pytest

from tests.mutants.mutations import mutations, with_probes
from tests.mutants.targets import ROOT, list_modules, list_packages


def made(line):
    """The line with each mistake that is made in it."""
    text = line.encode()
    return {one.apply(text).decode() for one in mutations(text)}


@pytest.mark.parametrize(
    ("line", "wrong"),
    [
        ("a < b", {"(a <= b)"}),
        ("a < b == c", {"(a <= b == c)", "(a < b != c)"}),
        ("a not in b", {"(a in b)"}),
        ("a + b * c", {"(a - b * c)", "a + (b // c)"}),
        ("a and not b", {"(a or not b)", "a and (b)"}),
        ("größe = 5", {"größe = (6)"}),
        ("largest = 300_000", {"largest = (600000)"}),
        ("on = True", {"on = (False)"}),
        ("card.confirm()", {"pass"}),
        (
            "def f(a: 'x[1]' = 2) -> 'y[3]': return a",
            {"def f(a: 'x[1]' = (3)) -> 'y[3]': return a", "def f(a: 'x[1]' = 2) -> 'y[3]': return None"},
        ),
        ("f'{a + 1}'", set()),
        ("assert a < b", set()),
        ("'words'", set()),
        ("return_value = None", set()),
    ],
)
def test_mistakes_of_each_kind(line, wrong):
    assert made(line) == wrong


@pytest.mark.slow
@pytest.mark.parametrize("target", list_packages())
def test_the_mutants_and_probes_of_every_target_can_be_read(target):
    for path in list_modules(target)[::4]:
        text = (ROOT / path).read_bytes()
        sample = mutations(text)[::40]  # all would take a minute
        ast.parse(with_probes(text, dict(enumerate(sample)), "/a 'folder'"))
        for one in sample:
            mutated = one.apply(text)
            assert mutated != text
            ast.parse(mutated)
