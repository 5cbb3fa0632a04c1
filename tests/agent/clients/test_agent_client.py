"""Agents that are asked from afar, and what becomes of it where one does not answer, or answers something else."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from picluster.agent.clients.agent_client import GetAgentStatus
from picluster.agent.clients.health import AgentReport, build_agent_report
from picluster.errors import ControlError
from picluster.provision.nodes.calls import send
from tests.controller.shells import Answering, Status, inventory_of

PIS = inventory_of("pi1", "pi2", "pi3")


def test_an_agent_that_lets_only_root_in_is_asked_at_its_control_socket_by_root() -> None:
    status = Status(PIS, "pi2")
    shell = Answering(program=lambda _line, root: status.of("pi1") if root else (77, []))
    assert build_agent_report("pi1", send(shell, GetAgentStatus()).cluster) == AgentReport(
        "pi1", frozenset(PIS.node_names), {"web": "pi2"}
    )
    assert all("agent.sock" in line for line in shell.commands)


def test_modules_in_the_home_of_the_login_are_not_imported(tmp_path: Path) -> None:
    """The line runs there, and as root where the login may not ask."""
    status = Status(PIS, "pi2")
    shell = Answering(program=lambda *_: status.of("pi1"))
    send(shell, GetAgentStatus())
    (tmp_path / "socket.py").write_text("open('imported', 'w')")
    line = shell.commands[0].replace("/run/picluster/agent.sock", "nobody.sock").partition("; ")[2]
    line = line.replace("python3", shlex.quote(sys.executable), 1)
    done = subprocess.run(["sh", "-c", line], input="{}\n", cwd=tmp_path, capture_output=True, text=True, check=False)
    assert not (tmp_path / "imported").exists()
    assert json.loads(done.stdout)["error"] == "its agent does not answer: it is not running"


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        ((), "its agent does not answer: no output, exit code 1"),
        (("",), "its agent does not answer: "),
        (("ConnectionRefusedError: [Errno 111]",), "its agent does not answer: ConnectionRefusedError"),
        (("[]",), "its agent does not answer: []"),
        ((json.dumps({"ok": False, "error": "not while it stops"}),), "not while it stops"),
        ((json.dumps({"ok": True}),), "cannot read the agent's status: the agent's version differs"),
        (
            (json.dumps({"ok": True, "status": {"cluster": {"nodes": 7}}}),),
            "cannot read the agent's status: the agent's version differs",
        ),
    ],
)
def test_an_agent_that_does_not_tell_is_an_error_in_words(lines: tuple[str, ...], said: str) -> None:
    with pytest.raises(ControlError) as error:
        send(Answering(program=lambda *_: (1, lines)), GetAgentStatus())
    assert str(error.value).startswith(said)
