"""Commands as the login, where that is enough, and as root only where it is not."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

import pytest

from picluster.agent.clients.agent_client import ask_agent
from picluster.provision.nodes.privileges import run_with_rights
from tests.controller.shells import Answering


def bash(line: str, root: bool) -> tuple[int, Sequence[str]]:
    """What a real shell makes of it; root is told by a word of its own."""
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=False, env={"ROOT": str(root)})
    return done.returncode, done.stdout.splitlines()


@pytest.mark.parametrize(("enough", "asked"), [("true", ["False"]), ("false", ["True"]), ("false || true", ["False"])])
def test_root_is_asked_only_where_the_login_may_not(enough: str, asked: list[str]) -> None:
    lines: list[str] = []
    assert run_with_rights(Answering(program=bash), "echo $ROOT; exit 3", lines.append, enough) == 3
    assert lines == asked


def test_an_agent_that_lets_the_login_in_needs_no_sudo() -> None:
    as_root: list[bool] = []

    def program(_line: str, root: bool) -> tuple[int, Sequence[str]]:
        as_root.append(root)
        return 0, ['{"ok": true}']

    assert ask_agent(Answering(program=program), do="active") == {"ok": True}
    assert as_root == [False]
