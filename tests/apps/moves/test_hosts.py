"""How a machine with Docker is recognised as a node, and entered."""

import os
import socket

import pytest

from picluster.apps.moves.commands import host_login
from picluster.apps.moves.system import docker_host
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.secrets import Secrets
from picluster.provision.ssh.keys import make_key_pair
from picluster.provision.ssh.user_config import UserSshConfig
from tests.provision.ssh.scene import ALONE
from tests.provision.ssh.sshd import PI, reason_to_skip, running

CLUSTER = '[cluster]\nname = "home"\n[addresses.web]\naddress = "192.168.1.50"\n'


@pytest.fixture(autouse=True)
def ssh_configuration(monkeypatch):
    text = f"{ALONE}Host old\n HostName 127.0.0.11\nHost guest\n HostName 127.0.0.11\n Port 2222\n"
    monkeypatch.setattr(UserSshConfig, "load", lambda: UserSshConfig(text))


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        *((name, "pi1") for name in ("pi1", "pi@pi1", "pi1.local", "pi@127.0.0.11", "me@old", "me@dns-name")),
        ("pi@127.0.0.12", "pi2"),
        *((name, None) for name in ("pi@127.0.0.13", "guest", "unknown")),
    ],
)
def test_each_name_of_a_node_leads_to_it(name, expected, monkeypatch):
    names = {"dns-name": "127.0.0.11", "pi2.local": "127.0.0.12"}
    monkeypatch.setattr(host_login, "resolve_host_names", lambda asked: {host: (names.get(host, host),) for host in asked})
    inventory = load(f'{CLUSTER}[nodes.pi1]\naddress = "127.0.0.11"\n[nodes.pi2]\n[nodes.pi3]\n', "home.toml")
    assert host_login.find_node(name, inventory) == inventory.node(expected)


def write_program(file, script):
    file.write_text(f"#!/bin/sh\n{script}\n")
    file.chmod(0o755)


@pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip())
def test_a_node_costs_one_login_and_one_password_also_before_the_first_up(tmp_path, monkeypatch):
    questions = []

    def answer(_watcher, question, *, secret):
        questions.append(question.split()[0])
        return "right" if secret else "yes"

    monkeypatch.setattr(QuietWatcher, "answer", answer)
    path = tmp_path / "home.toml"
    secrets = Secrets(tmp_path / "home.secrets")
    secrets.directory.mkdir(0o700)
    private, public = make_key_pair("controller")
    for file in (secrets.controller_key_path, secrets.cluster_key_path):
        file.touch(0o600)
        file.write_text(private)
    with running() as sshd:
        (sshd.place / "authorized_keys").write_text(public)
        write_program(sshd.place / "bin/docker", "")
        sshd.rule(password="right")
        inventory = load(
            f'{CLUSTER}[access]\nuser = "{PI}"\nport = {sshd.port}\n[nodes.pi1]\naddress = "127.0.0.1"\n', "home"
        )
        with (
            open_session(path, inventory, QuietWatcher(inventory.nodes)) as session,
            host_login.log_in_to_docker_host(f"{PI}@127.0.0.1", inventory, path, session) as host,
        ):
            assert (host.name, host.node) == ("pi1", "pi1")
            shell = session.pool.get_shell(inventory.nodes[0])
            lines = []
            shell.run("echo $SSH_CONNECTION $SUDO_USER", lines.append, root=True)
            assert host.run_script("echo $SSH_CONNECTION $SUDO_USER").splitlines() == lines
            assert host.run_script('echo "$1$SUDO_USER"', "a 'b'", as_login=True) == "a 'b'\n"
            data = os.urandom(5 << 20)
            assert b"".join(host.stream("cat", fed=data)) == data
            with pytest.raises(PiclusterError, match=r"on pi1: full$"), host.pipe_into_script("cat >&2; exit 1") as write:
                write(b"full")
            session.pool.close()
            assert host.run_script("echo undone") == "undone\n"
    assert questions == ["pi1", "Password"]


def test_docker_and_compose_are_found_or_said_to_be_lacking(tmp_path, monkeypatch):
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/sh").symlink_to("/bin/sh")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    monkeypatch.setenv("XDG_RUNTIME_DIR", ".")
    monkeypatch.setattr(docker_host, "PROGRAM_FOLDERS", ".")
    host = docker_host.DockerHost("nas", ())
    with pytest.raises(PiclusterError, match="nas has no docker command"):
        host.check_docker()
    write_program(tmp_path / "docker", "")
    host.check_docker()
    assert host.find_compose() == ("docker", "compose")
    write_program(tmp_path / "docker", '[ "$2" = unix://./docker.sock ] && echo 0a1b')
    with pytest.raises(PiclusterError, match="apt install docker-compose"):
        host.find_compose()
    write_program(tmp_path / "docker-compose", "")
    assert host.find_compose() == ("docker-compose",)
    with socket.socket(socket.AF_UNIX) as rootless:
        rootless.bind("docker.sock")
        with pytest.raises(PiclusterError, match="is rootless"):
            host.check_docker()
