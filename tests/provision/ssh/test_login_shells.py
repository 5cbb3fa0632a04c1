"""Whatever a real login shell prints, every way to another machine brings the command's own bytes."""

import io
import random
import signal
import subprocess
import sys
import tarfile

import pytest

from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.node_host import NodeHost
from picluster.apps.moves.system.old_data import OldMachine
from picluster.core.login_shell import MARK, skip_greeting
from picluster.errors import AccessError
from picluster.provision.ssh.openssh import build_openssh_command
from picluster.provision.ssh.user_config import SshTarget
from tests.jobs.cluster import cluster
from tests.needs import need, program
from tests.patience import PATIENCE_S
from tests.provision.ssh.scene import Controller, admitted
from tests.provision.ssh.sshd import PI

pytestmark = pytest.mark.slow

DATA = MARK + random.Random(1).randbytes(300_000) + MARK
WORD = "a\\\\b \\' \" $HOME\n\\"


@pytest.fixture(scope="module", params=["bash", "fish", "zsh"])
def pis(request, tmp_path_factory):
    """The greeting has no final newline, and shows the command line as a process list would."""
    need("ssh", "sshd", request.param)
    greeting = 'printf "Welcome\\n%s" "$SSH_ORIGINAL_COMMAND"; echo Hello >&2'
    login = f'ForceCommand {greeting}; PATH=$PATH:/usr/bin exec {program(request.param)} -c "$SSH_ORIGINAL_COMMAND"\n'
    with cluster(tmp_path_factory.mktemp("home"), size=1, more=login) as made:
        made.file = made.servers["pi1"].place / "disk/data"
        made.file.write_bytes(DATA)
        made.file.chmod(0o644)
        yield made


@pytest.fixture
def logins(pis, tmp_path):
    server = pis.servers["pi1"]
    controller = admitted(Controller(tmp_path), server)
    shell = controller.connect(server.port)
    target = SshTarget("pi1", ("127.0.0.1",), server.port, PI)
    yield shell, build_openssh_command(target, controller.credentials.key_file, controller.trust, controller.configuration)
    shell.close()


def start_ssh(pis, *words, **pipes):
    command = [sys.executable, "-m", "picluster.cli.main", "ssh", "pi1", "--", *words]
    return subprocess.Popen(command, env=pis.environment, **{"stdout": subprocess.PIPE, **pipes})


def test_requests_get_only_their_own_lines(logins):
    lines = []
    assert logins[0].run("echo mine; exit 3", lines.append) == 3
    assert lines == ["mine"]


@pytest.mark.parametrize("kind", ["docker host", "node", "node as login"])
def test_scripts_get_and_bring_their_bytes(pis, logins, kind):
    shell, ssh = logins
    host = DockerHost("old", ssh) if kind == "docker host" else NodeHost("pi1", lambda: shell)
    output = host.stream('printf %s "$1"; cat "$2" -', WORD, str(pis.file), fed=b"fed", as_login=kind == "node as login")
    assert b"".join(output) == WORD.encode() + DATA + b"fed"


def test_copy_finds_the_home_folder_and_brings_an_archive(pis, logins):
    machine = OldMachine("old", logins[1], "~")
    [found] = machine.measure_paths(["~/disk/data"], [])
    assert found.path == str(pis.file)
    with tarfile.open(fileobj=io.BytesIO(b"".join(machine.stream_archive(found.path)))) as archive:
        assert archive.extractfile("data").read() == DATA


def test_a_pipe_gets_the_output_and_the_exit_code(pis):
    with start_ssh(pis, "sh", "-c", 'printf %s "$0"; cat; exit 7', WORD, stdin=subprocess.PIPE) as process:
        assert (process.communicate(DATA, PATIENCE_S)[0], process.returncode) == (WORD.encode() + DATA, 7)


def test_output_that_cannot_be_stored_is_a_failure(pis):
    with open("/dev/full", "wb") as full, start_ssh(pis, "cat", str(pis.file), stdout=full) as process:  # noqa: PTH123
        assert process.wait(PATIENCE_S) == 2


def test_output_arrives_at_once_and_a_signal_ends_the_command(pis):
    with start_ssh(pis, "sh", "-c", "printf x; cat", stdin=subprocess.PIPE) as process:
        assert process.stdout.read(1) == b"x"
        process.send_signal(signal.SIGTERM)
        assert process.wait(PATIENCE_S) != 0


@pytest.mark.needs("parallel")
def test_spread_runs_its_pieces(pis):
    assert pis.spread("--", "echo", ":::", "a")[0].splitlines()[0] == "a"


@pytest.mark.parametrize("size", [1, 5, 1_000])
def test_the_mark_may_arrive_in_pieces(size):
    stream = b"PICLUSTER-hello" + MARK + b"data" + MARK
    assert b"".join(skip_greeting(stream[at : at + size] for at in range(0, len(stream), size))) == b"data" + MARK


def test_what_a_shell_prints_instead_of_running_the_command_is_not_data():
    with pytest.raises(AccessError, match="This account is currently not available"):
        list(skip_greeting([b"This account is currently not available.\n"]))
