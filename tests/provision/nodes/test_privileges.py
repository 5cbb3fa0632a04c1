"""Commands as the login, where that is enough, and as root only where it is not."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

import pytest

from picluster.agent.clients.agent_client import AskAgent
from picluster.agent.requests import Activate
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from tests.controller.shells import Answering


def bash(line: str, root: bool) -> tuple[int, Sequence[str]]:
    """What a real shell makes of it; root is told by a word of its own."""
    done = subprocess.run(["sh", "-c", line], capture_output=True, text=True, check=False, env={"ROOT": str(root)})
    return done.returncode, done.stdout.splitlines()


@pytest.mark.parametrize(
    ("needed", "groups", "as_root"),
    [
        (Rights.LOGIN, "pi", False),
        (Rights.JOURNAL, "pi adm picluster", False),
        (Rights.JOURNAL, "pi adm", True),
        (Rights.JOURNAL, "pi picluster", True),
        (Rights.ROOT, "pi adm picluster", True),
    ],
)
def test_root_is_asked_only_where_the_login_may_not(needed: Rights, groups: str, as_root: bool) -> None:
    class WhoRuns(CommandRequest[Reply]):
        rights = needed

        def command(self) -> str:
            return "echo $ROOT; exit 3"

        def read(self, reply: Reply) -> Reply:
            return reply

    shell = Answering(program=lambda line, root: bash(f"id() {{ echo {groups}; }}; {line}", root))
    assert send(shell, WhoRuns()) == Reply(3, lines=(str(as_root),))


def test_an_agent_that_lets_the_login_in_needs_no_sudo() -> None:
    as_root: list[bool] = []

    def program(_line: str, root: bool) -> tuple[int, Sequence[str]]:
        as_root.append(root)
        return 0, ['{"ok": true}']

    assert send(Answering(program=program), AskAgent(Activate())) == {"ok": True}
    assert as_root == [False]
