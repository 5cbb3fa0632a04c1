"""No message shows a Python exception, unless it reports a bug. This reads all of the source."""

import ast
import errno
from pathlib import Path

import pytest

import picluster
from picluster.errors import ControlError, KernelError, PiclusterError, ProvisionError

ROOT = Path(picluster.__file__).parent
FOR_DEVELOPERS = {
    "agent/companion/workers.py": "a bug has ended a part of the companion",
    "provision/remote/program.py": "a bug, which the message asks to report",
    "failover/wire/body.py": "the detail of a dropped datagram",
    "failover/wire/fragments.py": "the detail of a dropped datagram",
}


def shows_the_class(node, name):
    if isinstance(node, ast.FormattedValue):
        value = ast.unparse(node.value)
        return (value, node.conversion) == (name, ord("r")) or value.startswith((f"type({name})", f"{name}.__class__"))
    return isinstance(node, ast.Call) and ast.unparse(node) == f"repr({name})"


def test_no_caught_exception_is_shown_with_its_class():
    found = {
        file.relative_to(ROOT).as_posix()
        for file in ROOT.rglob("*.py")
        for handler in ast.walk(ast.parse(file.read_bytes()))
        if isinstance(handler, ast.ExceptHandler) and any(shows_the_class(node, handler.name) for node in ast.walk(handler))
    }
    assert found == FOR_DEVELOPERS.keys()


@pytest.mark.parametrize("kind", [PiclusterError, ControlError, KernelError, ProvisionError])
def test_a_quoted_error_of_the_system_loses_its_number(kind):
    cause = OSError(errno.ENOSPC, "No space left on device", "wheels")
    assert str(kind(f"cannot save: {cause}")) == "cannot save: No space left on device: 'wheels'"
