"""During an upgrade, the units of the neighbouring release call today's steps."""

import ast
import inspect

import pytest

from picluster.core.unit_steps import UnitStep
from picluster.provision.migrations import NEIGHBOUR
from picluster.runtime.system.steps import STEPS
from tests.support.releases import RELEASES, unpack_release


def list_calls(package):
    """Yields each step that this source writes into a unit, its number of fixed arguments, and whether a list adds more."""
    names = ast.walk(ast.parse((package / "core/unit_steps.py").read_bytes()))
    values = {one.targets[0].id: one.value for one in names if isinstance(one, ast.Assign)}
    for text in (text for file in package.rglob("*.py") if "format_step(" in (text := file.read_text(encoding="utf-8"))):
        for call in ast.walk(ast.parse(text)):
            match call:
                case ast.Call(ast.Name("format_step"), [ast.Attribute(attr=name), *arguments]):
                    fixed = sum(not isinstance(one, ast.Starred) for one in arguments)
                    has_unit = ")} %n" in text.splitlines()[call.end_lineno - 1]
                    yield UnitStep(ast.literal_eval(values[name])), fixed + has_unit, fixed < len(arguments)


@pytest.mark.slow
def test_each_step_takes_the_arguments_that_a_release_gave_it(tmp_path):
    unpack_release(RELEASES[NEIGHBOUR], tmp_path)
    calls, refused = set(list_calls(tmp_path / "picluster")), []
    for step, count, has_more in calls:
        signature = inspect.signature(STEPS[step])
        try:
            (signature.bind_partial if has_more else signature.bind)(*["word"] * (count + has_more))
        except TypeError as error:
            refused.append(f"{step}: {error}")
    assert (UnitStep.CHECK_ORDERS, 1, False) in calls
    assert refused == []
