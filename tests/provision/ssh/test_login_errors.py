"""However a login ends that was there, or is of no use: whoever waits for it gets an error that says so, and soon."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from signal import SIGKILL, SIGSTOP, Signals

import pytest

from picluster.errors import AccessError
from picluster.provision.ssh.shell import SshShell
from picluster.provision.steps import Blob
from picluster.provision.trust.host_key import HostKey
from tests.patience import PATIENCE_S, until
from tests.provision.ssh.scene import HASTE, Controller, admitted, within
from tests.provision.ssh.server import Server
from tests.provision.ssh.sshd import PI, Sshd, reason_to_skip, running

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip())]

ENDS = pytest.mark.parametrize(
    ("end", "told", "shell"),
    [
        (SIGKILL, "the server closed it", PATIENCE_S),
        pytest.param(SIGSTOP, r"nothing was received for \d s", 3.0, marks=pytest.mark.timed),
    ],
    ids=["cut", "silent"],
    indirect=["shell"],
)


@pytest.fixture
def shell(sshd: Sshd, controller: Controller, request: pytest.FixtureRequest) -> Iterator[SshShell]:
    """Its parameter is the silence after which a node counts as dead, in seconds."""
    shell = controller.connect(sshd.port, patience=replace(HASTE, silence_s=getattr(request, "param", PATIENCE_S)))
    yield shell
    shell.close()


@ENDS
def test_a_connection_that_ends_in_the_middle_of_a_talk(
    sshd: Sshd, shell: SshShell, tmp_path: Path, end: Signals, told: str
) -> None:
    answers = shell.talk({"do": "hang", "file": str(tmp_path / "never")})
    assert next(answers)["kind"] == "begin"
    sshd.send(end)
    with pytest.raises(AccessError, match=rf"the connection to 127\.0\.0\.1 was lost: {told}"):
        within(PATIENCE_S, lambda: list(answers))
    with pytest.raises(AccessError, match=told):
        within(PATIENCE_S, lambda: list(shell.talk({"do": "facts"})))


@ENDS
def test_a_connection_that_ends_in_the_middle_of_a_command(sshd: Sshd, shell: SshShell, end: Signals, told: str) -> None:
    with pytest.raises(AccessError, match=f"was lost: {told}"):
        within(PATIENCE_S, lambda: shell.run("echo; sleep 600", lambda _: sshd.send(end)))


@pytest.mark.parametrize("shell", [10.0], indirect=True)
def test_a_connection_that_ends_while_blobs_are_sent(sshd: Sshd, shell: SshShell) -> None:
    """Into a node that no longer reads: what is on its way fills every buffer."""
    assert next(shell.talk({"do": "facts"}))["kind"] == "facts"
    sshd.send(SIGSTOP)
    with pytest.raises(AccessError, match="was lost"):
        within(PATIENCE_S, lambda: list(shell.talk({"do": "apply", "blobs": {"any": 32 << 20}}, [Blob(bytes(32 << 20))])))


@pytest.mark.scenario
@pytest.mark.parametrize("shell", [10.0], indirect=True)
def test_a_node_that_says_nothing_for_long_is_not_dead(shell: SshShell) -> None:
    """It is asked for signs of life, and gives them."""
    said: list[str] = []
    assert within(PATIENCE_S, lambda: shell.run("sleep 13; echo awake", said.append)) == 0
    assert said == ["awake"]


def test_whoever_waits_is_told_when_the_shell_is_closed(shell: SshShell) -> None:
    began = threading.Event()

    def hang_up() -> None:
        began.wait(10)
        shell.close()

    threading.Thread(target=hang_up, daemon=True).start()
    with pytest.raises(AccessError, match="was lost: it was closed from this side"):
        within(PATIENCE_S, lambda: shell.run("echo; while sleep 1; do printf .; done", lambda _: began.set()))


def test_a_server_that_says_goodbye_is_quoted(tmp_path: Path) -> None:
    controller = Controller(tmp_path)
    with Server(["publickey"], keys=[HostKey.parse(controller.public)]) as server:
        shell = controller.connect(server.port, patience=HASTE)
        server.say_goodbye("the power\x1b[2J goes")
        with pytest.raises(AccessError, match=r"was lost: the server closed it \(the power \[2J goes\)"):
            within(PATIENCE_S, lambda: shell.run("true", print))
        shell.close()


def test_a_server_that_opens_no_session(tmp_path: Path) -> None:
    controller = Controller(tmp_path)
    with running(controller.public, more="MaxSessions 0\n") as sshd:
        shell = controller.connect(sshd.port, patience=HASTE)
        with pytest.raises(AccessError, match=rf"127\.0\.0\.1 refused to open a session for {PI}; check MaxSessions"):
            within(PATIENCE_S, lambda: shell.run("true", print))
        shell.close()


def test_a_server_that_runs_no_command(tmp_path: Path) -> None:
    controller = Controller(tmp_path)
    with Server(["publickey"], keys=[HostKey.parse(controller.public)], runs=False) as server:
        shell = controller.connect(server.port, patience=HASTE)
        with pytest.raises(AccessError, match=f"refused to run a command for {PI}; check ForceCommand"):
            within(PATIENCE_S, lambda: shell.run("true", print))
        shell.close()


def test_a_command_that_ends_while_a_person_types_the_password_for_it(tmp_path: Path, sshd: Sshd) -> None:
    pre_made = {"pi1": sshd.host_keys["ssh-ed25519"]}
    controller = admitted(Controller(tmp_path, pre_made=pre_made, passwords=["too late"]), sshd)
    (sshd.place / "rule").write_text('printf %s "$prompt" >&2; echo gone >&2; exit 1\n')
    before = sshd.log().count("Close session")
    controller.meanwhile = lambda: until(lambda: sshd.log().count("Close session") > before, sshd.log)
    shell = controller.connect(sshd.port, patience=HASTE)
    with pytest.raises(AccessError, match=rf"sudo refused {PI} on pi1 .*exit code 1.*gone"):
        within(PATIENCE_S, lambda: shell.run("true", print, root=True))
    shell.close()
    sshd.rule()
