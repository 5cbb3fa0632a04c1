"""No verb of the controller loads a module that needs Linux. Options for nodes import those inside a function."""

import ast
from functools import cache
from pathlib import Path

import pytest

import picluster
from picluster.cli.main import LIMITED
from picluster.cli.verbs import VERBS, module_of
from picluster.features import FEATURES
from tests.portable.node_modules import LEFT_OUT, is_left_out
from tests.support.syntax import read_outline

PACKAGE = Path(picluster.__file__).parent
FILES = {
    ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"): path
    for path in PACKAGE.rglob("*.py")
}
LACKING = {"darwin": set(), "win32": {"fcntl", "grp", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty"}}
PARTS = ("inventory", "install", "checks", "evidence")
"""The parts of features that the controller loads by name."""


@cache
def imports(module):
    """Those at its top level and outside of an `if`, with its package; and those inside its functions."""
    outline = read_outline(FILES[module])
    return [module.rpartition(".")[0], *named(outline.top_level_imports)], list(named(outline.imports_in_functions))


def named(nodes):
    for node in nodes:
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield from (node.module, *(f"{node.module}.{alias.name}" for alias in node.names))


def forbidden_imports(roots, platform):
    """Each as the chain of modules that leads to it."""
    chains = {root: [root] for root in roots}
    waiting = list(chains)
    while waiting:
        module = waiting.pop(0)
        at_once, later = imports(module)
        for name in (*at_once, *(name for name in later if name in FILES and not is_left_out(name, platform))):
            if name in LACKING[platform] or (name in FILES and is_left_out(name, platform)):
                yield " > ".join([*chains[module], name])
            elif name in FILES and name not in chains:
                chains[name] = [*chains[module], name]
                waiting.append(name)


@pytest.mark.slow
@pytest.mark.parametrize("platform", LEFT_OUT)
def test_the_controller_imports_nothing_that_needs_linux(platform):
    verbs = [module_of(verb) for verb in VERBS if verb not in LIMITED]
    parts = [name for feature in FEATURES for part in PARTS if (name := f"{feature}.{part}") in FILES]
    assert list(forbidden_imports(["picluster.cli.main", *verbs, *parts], platform)) == []


def test_the_agent_would_be_noticed():
    assert "picluster.core.system.request_socket > fcntl" in forbidden_imports(
        ["picluster.core.system.request_socket"], "win32"
    )
    assert any("agent.entry" in chain for chain in forbidden_imports([module_of("agent")], "win32"))
