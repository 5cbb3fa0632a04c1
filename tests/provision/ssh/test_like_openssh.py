"""picluster logs in wherever OpenSSH's client does, and says what it has not tried."""

import os
import subprocess

import paramiko
import pytest

from picluster.errors import AccessError
from picluster.provision.ssh.keys import make_key_pair
from picluster.provision.ssh.transport import SshTimeouts
from picluster.provision.ssh.user_config import UserSshConfig
from picluster.provision.trust.host_key import HostKey
from tests.patience import PATIENCE_S
from tests.provision.ssh.agent import agent_with
from tests.provision.ssh.scene import ALONE, Controller, admitted, within
from tests.provision.ssh.server import Server
from tests.provision.ssh.sshd import PI, running

pytestmark = pytest.mark.needs("ssh")
KEYS_OR_PASSWORD = ("publickey", "password")


def openssh_logs_in(place, configuration, port, answers=()):
    (place / "config").write_text(configuration)
    (place / "answers").write_text("".join(f"{answer}\n" for answer in answers))
    (place / "ask").write_text('#!/bin/sh\ncd "${0%/*}" && head -n 1 answers && sed -i 1d answers\n')
    (place / "ask").chmod(0o755)
    options = ["-oStrictHostKeyChecking=no", "-oUserKnownHostsFile=/dev/null", "-F", str(place / "config"), f"-p{port}"]
    result = subprocess.run(
        ["ssh", "-nv", *options, f"{PI}@127.0.0.1", "true"],
        env={**os.environ, "SSH_ASKPASS": str(place / "ask"), "SSH_ASKPASS_REQUIRE": "force"},
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE_S,
    )
    return "Authenticated to" in result.stderr


def picluster_logs_in(controller, port, node="pi1"):
    try:
        within(PATIENCE_S, lambda: controller.connect(port, node)).close()
    except AccessError:
        return False
    return True


@pytest.mark.parametrize(
    ("most_tries", "in_agent", "refused_by_agent", "right", "by_openssh"),
    [
        (6, 9, (), 4, True),
        (6, 9, (), 5, True),
        (6, 9, (), 8, False),
        (6, 4, (), "file", True),
        (6, 9, (), "file", False),
        (20, 12, (), 11, True),
        (2, 3, (), 1, True),
        (1, 1, (), 0, True),
        (6, 3, (0,), 1, True),
    ],
)
def test_every_key_is_tried(tmp_path, most_tries, in_agent, refused_by_agent, right, by_openssh):
    private, public = make_key_pair("owner")
    (tmp_path / "mine").touch(mode=0o600)
    (tmp_path / "mine").write_text(private)
    with (
        agent_with(in_agent, refused_by_agent) as (agent, keys),
        running(public if right == "file" else keys[right], more=f"MaxAuthTries {most_tries}\n") as sshd,
    ):
        text = f"IdentityAgent {agent}\nIdentityFile {tmp_path}/mine\n"
        assert openssh_logs_in(tmp_path, text, sshd.port) == by_openssh
        assert picluster_logs_in(Controller(tmp_path, configuration=UserSshConfig(text)), sshd.port)


@pytest.mark.parametrize("typos", range(4))
@pytest.mark.parametrize("other_nodes", [0, 5])
def test_each_password_gets_its_own_attempts(tmp_path, other_nodes, typos):
    answers = [*(f"typo {number}" for number in range(typos)), "right"]
    controller = Controller(tmp_path, passwords=[*(f"other {number}" for number in range(other_nodes)), *answers])
    for number in range(other_nodes):
        with Server(KEYS_OR_PASSWORD, f"other {number}") as server:
            assert picluster_logs_in(controller, server.port, f"other{number}")
    with Server(KEYS_OR_PASSWORD, "right") as server:
        assert (
            picluster_logs_in(controller, server.port)
            == openssh_logs_in(tmp_path, ALONE, server.port, answers)
            == (typos < 3)
        )
        assert controller.questions[other_nodes] == f"Password for {PI} on pi1: "
        assert max(tries.count("password") for tries in server.tries) <= 6, "what OpenSSH's server allows"


def test_a_node_gets_its_own_password_first_and_no_typo_of_another(tmp_path):
    controller = Controller(tmp_path, passwords=["typo", "first", "second"])
    with Server(KEYS_OR_PASSWORD, "first") as first, Server(KEYS_OR_PASSWORD, "second") as second:
        for server, node in ((first, "pi1"), (second, "pi2"), (first, "pi1")):
            assert picluster_logs_in(controller, server.port, node)
    assert second.tries[-1] == ["none", "password", "password"]
    assert first.tries[-1] == ["none", "password"]


@pytest.mark.parametrize("typos", range(4))
def test_passwords_of_other_nodes_do_not_use_up_those_for_sudo(tmp_path, typos):
    controller = Controller(tmp_path, passwords=["a", "b", *(f"typo {number}" for number in range(typos)), "right"])
    for password in "ab":
        with Server(KEYS_OR_PASSWORD, password) as server:
            assert picluster_logs_in(controller, server.port, password)
    with running() as sshd:
        sshd.rule(password="right")
        shell = admitted(controller, sshd).connect(sshd.port)
        if typos < 3:
            assert shell.run("true", print, root=True) == 0
        else:
            with pytest.raises(AccessError, match="sudo rejected the password"):
                shell.run("true", print, root=True)
        shell.close()
    assert len(controller.questions) == 2 + min(typos + 1, 3)


@pytest.mark.parametrize("typos", range(4))
def test_a_passphrase_may_be_mistyped(tmp_path, typos):
    key = paramiko.ECDSAKey.generate()
    key.write_private_key_file(str(tmp_path / "mine"), password="open sesame")
    text, answers = f"IdentityAgent none\nIdentityFile {tmp_path}/mine\n", [*["typo"] * typos, "open sesame"]
    controller = Controller(tmp_path, configuration=UserSshConfig(text), passwords=answers)
    with Server(["publickey"], keys=[HostKey(key.get_name(), key.asbytes())]) as server:
        assert (
            picluster_logs_in(controller, server.port)
            == openssh_logs_in(tmp_path, text, server.port, answers)
            == (typos < 3)
        )
        if typos == 3:
            assert f"not tried, because it could not be used: {tmp_path}/mine" in controller.why_not(server.port)


@pytest.mark.parametrize("is_lifted", [True, False])
def test_a_server_that_blocks_after_many_failures(tmp_path, is_lifted):
    with agent_with(12) as (agent, keys), Server(["publickey"], keys=[HostKey.parse(keys[-1])]) as server:
        blocks = iter([False, True, not is_lifted])
        server.is_blocking = lambda: next(blocks)
        controller = Controller(tmp_path, configuration=UserSshConfig(f"IdentityAgent {agent}\nIdentityFile none\n"))
        if is_lifted:
            assert picluster_logs_in(controller, server.port)
        else:
            said = controller.why_not(server.port, SshTimeouts(penalty_s=1))
            assert "not all of your keys were tried: name the right one with IdentityFile" in said
