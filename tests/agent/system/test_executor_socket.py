"""Agent and executor talk over real sockets, and neither minds that the other is gone."""

import os
import sys

import pytest

from picluster.agent.system.executor_socket import AgentEnd, ExecutorEnd, is_agent_or_root
from picluster.core.model.executor_messages import (
    Extend,
    Guard,
    Hold,
    Leave,
    Left,
    Status,
    Task,
    decode_executor_message,
    encode_executor_message,
)
from picluster.core.model.services import ServiceReport, ServiceState

TASK = Task("home", "home.service", ("database",), ("/dev/ttyUSB0",))
MESSAGES = (
    Guard((TASK,)),
    Hold("web", 1 << 40, (TASK,)),
    Extend("web", 1 << 41),
    Leave("web", 3, 1 << 41, (TASK,)),
    Left("web", 3),
    Status((ServiceReport("home", ServiceState.FAILED, 5, "no such unit"),)),
)


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_every_message_arrives_as_it_was(message):
    assert decode_executor_message(encode_executor_message(message)) == message


@pytest.mark.parametrize(
    "datagram", [b"", b"[]", b'["Hold",{}]', b'["Nothing",{}]', b"\xff", b'["Hold",{"address":1}]', b"[" * 9_000]
)
def test_whatever_is_no_message_is_refused(datagram):
    with pytest.raises(ValueError, match="not a valid agent or executor message"):
        decode_executor_message(datagram)


def test_they_hear_each_other(tmp_path):
    executor, agent = ExecutorEnd(tmp_path / "socket"), AgentEnd(tmp_path, tmp_path / "socket")
    executor.say(MESSAGES[4])  # nobody has spoken yet
    assert agent.ask(MESSAGES[1])
    assert executor.requests() == [MESSAGES[1]]
    executor.say(MESSAGES[4])
    assert agent.answers() == [MESSAGES[4]]
    assert agent.answers() == []
    executor.close()
    assert not agent.ask(MESSAGES[1])
    again = ExecutorEnd(tmp_path / "socket")
    assert agent.ask(MESSAGES[1]), "an executor that began anew"
    agent.close()
    again.requests()
    again.say(MESSAGES[4])
    again.close()


@pytest.mark.parametrize("is_allowed", [False, True])
def test_the_kernel_tells_who_has_sent_a_request(tmp_path, is_allowed):
    senders = []
    executor = ExecutorEnd(tmp_path / "socket", lambda *sender: senders.append(sender) or is_allowed)
    agent = AgentEnd(tmp_path, tmp_path / "socket")
    agent.ask(MESSAGES[1])
    on_linux = sys.platform == "linux"
    assert executor.requests() == ([MESSAGES[1]] if is_allowed and on_linux else [])
    assert senders == ([(os.getpid(), os.getuid())] if on_linux else [])
    agent.close()
    executor.close()


@pytest.mark.parametrize(
    ("groups", "accepted"),
    [
        ("0::/system.slice/picluster.service\n", True),
        ("2:cpu:/\n1:name=systemd:/payload/system.slice/picluster.service\n0::/\n", True),
        ("0::/system.slice/picluster-companion.service\n", False),
        ("0::/system.slice/picluster-notifier.service\n", False),
    ],
)
def test_only_the_agents_unit_and_root_may_ask(tmp_path, groups, accepted):
    (tmp_path / "7").mkdir()
    (tmp_path / "7/cgroup").write_text(groups)
    assert is_agent_or_root(7, 999, str(tmp_path)) is accepted
    assert not is_agent_or_root(8, 999, str(tmp_path)), "a process that has ended"
    assert is_agent_or_root(7, 0, str(tmp_path))
