"""Talking with the program on a node and running commands there, through a real sshd."""

from __future__ import annotations

import hashlib
import itertools
import os
import shutil
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from picluster.errors import AccessError, ProvisionError
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.node_client import ask_facts
from picluster.provision.remote import BOOT
from picluster.provision.ssh.shell import SshShell
from picluster.provision.steps import Blob
from tests.needs import need
from tests.patience import PATIENCE_S, until
from tests.provision.ssh.scene import Controller, log_of, within
from tests.provision.ssh.sshd import PI, Sshd, reason_to_skip

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip())]

AT_ONCE = 8
"""sshd drops some of more than ten whom it does not know yet (man 5 sshd_config: MaxStartups)."""


@pytest.fixture(scope="module")
def place() -> Iterator[Path]:
    """Where another account may enter, unlike pytest's own."""
    with tempfile.TemporaryDirectory() as name:
        Path(name).chmod(0o755)
        yield Path(name)


@pytest.fixture(scope="module")
def controller(tmp_path_factory: pytest.TempPathFactory) -> Controller:
    return Controller(tmp_path_factory.mktemp("controller"))


@pytest.fixture(scope="module")
def sshd(place: Path, controller: Controller) -> Iterator[Sshd]:
    with Sshd(place, [controller.public]) as server:
        yield server


@pytest.fixture
def shell(sshd: Sshd, controller: Controller) -> Iterator[SshShell]:
    sshd.rule()
    shell = controller.connect(sshd.port)
    yield shell
    shell.close()


def lines(shell: SshShell, command: str, *, root: bool = False) -> tuple[list[str], int]:
    said: list[str] = []
    code = within(PATIENCE_S, lambda: shell.run(command, said.append, root=root))
    return said, code


def test_a_command_says_what_it_says_and_ends_as_it_ends(shell: SshShell) -> None:
    said, code = lines(shell, "echo one; echo two >&2; printf three; exit 7")
    assert sorted(said) == ["one", "three", "two"]
    assert code == 7


def test_a_command_has_no_input(shell: SshShell) -> None:
    assert lines(shell, "cat; echo over") == (["over"], 0)
    assert lines(shell, "cat; echo over", root=True) == (["over"], 0)


def test_a_command_of_root_is_fed_more_than_a_window_of_input(shell: SshShell) -> None:
    pieces, lines = [bytes([number]) * 100_000 for number in range(50)], list[str]()
    assert shell.feed(str(shutil.which("sha256sum")), pieces, lines.append) == 0
    assert lines == [f"{hashlib.sha256(b''.join(pieces)).hexdigest()}  -"]


def test_feeding_ends_with_the_command(shell: SshShell) -> None:
    lines: list[str] = []
    assert shell.feed("echo full; exit 3", itertools.repeat(b"x" * 100_000), lines.append) == 3
    assert lines == ["full"]


def test_output_comes_while_the_command_runs(shell: SshShell, place: Path) -> None:
    """It goes on only once its first line has arrived here."""
    flag = place / "flag"
    said: list[str] = []

    def emit(line: str) -> None:
        said.append(line)
        flag.touch()

    within(PATIENCE_S, lambda: shell.run(f"echo first; while [ ! -e {flag} ]; do sleep 0.01; done; echo second", emit))
    assert said == ["first", "second"]


def test_much_output_comes_whole(shell: SshShell) -> None:
    said, code = lines(shell, "seq 1 200000; seq 1 200000 >&2")
    assert code == 0
    assert len(said) == 400_000
    assert said.count("200000") == 2


def test_what_a_signal_ends_has_the_code_255(shell: SshShell) -> None:
    assert lines(shell, "kill -9 $$") == ([], 255)
    assert lines(shell, "true") == ([], 0), "the connection has nothing to do with it"


def test_a_command_that_takes_too_long_is_left(shell: SshShell) -> None:
    with pytest.raises(AccessError, match=r"longer than 0.2 s: sleep 60"):
        within(PATIENCE_S, lambda: shell.run("sleep 60", print, timeout_s=0.2))
    assert lines(shell, "echo still there") == (["still there"], 0)


def test_an_error_of_who_listens_is_its_own(shell: SshShell) -> None:
    def emit(_: str) -> None:
        raise BrokenPipeError("the pager is gone")

    with pytest.raises(BrokenPipeError, match="pager"):
        within(PATIENCE_S, lambda: shell.run("echo one; sleep 60", emit))


def test_closing_a_command_while_its_output_arrives_keeps_the_connection(
    shell: SshShell, monkeypatch: pytest.MonkeyPatch
) -> None:
    close = os.close

    def close_on_a_busy_machine(descriptor: int) -> None:
        close(descriptor)
        time.sleep(0.1)

    def emit(_: str) -> None:
        raise BrokenPipeError

    monkeypatch.setattr(os, "close", close_on_a_busy_machine)
    with pytest.raises(BrokenPipeError):
        within(PATIENCE_S, lambda: shell.run("while echo more; do sleep 0.03; done", emit))
    monkeypatch.undo()
    assert lines(shell, "echo still there") == (["still there"], 0)


def test_the_program_answers_one_request_after_another_in_one_session(shell: SshShell) -> None:
    first, second = (list(shell.talk({"do": "facts", "question": {"files": ["/ä"]}})) for _ in range(2))
    assert first == second
    assert first[0]["facts"]["question"] == {"files": ["/ä"]}
    assert first[0]["facts"]["sudo"] == "someone", "it is root that runs it"


def test_root_needs_no_sudo(sshd: Sshd, controller: Controller) -> None:
    need("root")
    shell = controller.connect(sshd.port, user="root")
    assert next(shell.talk({"do": "facts"}))["facts"]["sudo"] == ""
    assert lines(shell, "echo $SUDO_USER,$USER", root=True) == ([",root"], 0)
    shell.close()


def test_big_blobs_arrive_intact(shell: SshShell) -> None:
    blobs = [Blob(os.urandom(8 << 20), "a wheel"), Blob(b"", "nothing"), Blob(b"{}\n")]
    request = {"do": "apply", "blobs": {blob.digest: len(blob.data) for blob in blobs}}
    answers = within(PATIENCE_S, lambda: list(shell.talk(request, blobs)))
    assert [(answer["digest"], answer["size"], answer["same"]) for answer in answers] == [
        (hashlib.sha256(blob.data).hexdigest(), len(blob.data), True) for blob in blobs
    ]


def test_an_apply_without_blobs_ends_too(shell: SshShell) -> None:
    assert within(PATIENCE_S, lambda: list(shell.talk({"do": "apply", "blobs": {}}))) == []


def test_a_program_that_stops_reading_is_heard_out(shell: SshShell) -> None:
    blob = Blob(bytes(16 << 20))
    answers = within(PATIENCE_S, lambda: list(shell.talk({"do": "apply", "full": True}, [blob])))
    assert answers == [{"kind": "failed", "error": "disk full"}]
    assert within(PATIENCE_S, lambda: next(shell.talk({"do": "facts"})))["kind"] == "facts", "and is started again"


def test_what_is_no_answer_is_passed_over_and_long_answers_come_whole(shell: SshShell) -> None:
    answers = within(PATIENCE_S, lambda: list(shell.talk({"do": "noise", "length": 300_000})))
    assert answers == [{"kind": "output", "text": "ä" * 300_000}]


def test_a_program_that_dies_tells_why(shell: SshShell) -> None:
    with pytest.raises(AccessError, match=r"exited early \(exit code 1\): Killed: out of memory"):
        within(PATIENCE_S, lambda: list(shell.talk({"do": "die"})))


def test_whoever_stops_listening_ends_the_program(shell: SshShell, place: Path) -> None:
    noticed = place / "noticed"
    place.chmod(0o777)
    answers = shell.talk({"do": "hang", "file": str(noticed)})
    assert next(answers)["kind"] == "begin"
    answers.close()
    until(noticed.exists, "the program did not notice")
    assert next(shell.talk({"do": "facts"}))["kind"] == "facts"


def test_sudo_with_a_password_asks_once_for_all(sshd: Sshd, tmp_path: Path, controller: Controller) -> None:
    sshd.rule(password="correct horse")
    other = another(controller, tmp_path, ["correct horse"])
    first, second = other.connect(sshd.port), other.connect(sshd.port)
    assert next(first.talk({"do": "facts"}))["facts"]["sudo"] == "someone"
    assert next(second.talk({"do": "facts"}))["facts"]["sudo"] == "someone"
    assert lines(second, "echo $SUDO_USER; exit 3", root=True) == (["someone"], 3)
    assert other.questions == [f"Password for {PI} on pi1, for sudo: "]
    first.close()
    second.close()


def another(controller: Controller, place: Path, passwords: list[str]) -> Controller:
    """The same controller, with another person at the keyboard."""
    other = Controller(place, passwords=passwords)
    shutil.copy(controller.credentials.key_file or "", place / "controller")
    return other


@pytest.mark.scenario
def test_a_person_may_take_longer_for_a_password_than_the_command_may(
    sshd: Sshd, tmp_path: Path, controller: Controller
) -> None:
    sshd.rule(password="right")
    other = another(controller, tmp_path, ["right"])
    other.meanwhile = lambda: time.sleep(10.5)
    shell = other.connect(sshd.port)
    assert shell.run("true", print, root=True, timeout_s=10.0) == 0
    assert len(other.questions) == 1
    shell.close()


def test_a_wrong_sudo_password_is_asked_for_again(sshd: Sshd, tmp_path: Path, controller: Controller) -> None:
    sshd.rule(password="right")
    other = another(controller, tmp_path, ["wrong", "right"])
    shell = other.connect(sshd.port)
    assert lines(shell, "echo done", root=True) == (["done"], 0)
    first, second = other.questions
    assert first.startswith(f"Password for {PI}")
    assert second.startswith("Permission denied")
    assert lines(shell, "echo again", root=True) == (["again"], 0), "the right one is tried first now"
    assert len(other.questions) == 2
    shell.close()


@pytest.mark.parametrize("talks", [True, False], ids=["talk", "run"])
def test_a_sudo_password_that_stays_wrong_is_an_error(
    sshd: Sshd, tmp_path: Path, controller: Controller, talks: bool
) -> None:
    sshd.rule(password="right")
    # Nowhere in one piece, so that a traceback shows it only where the program does.
    other = another(controller, tmp_path, [f"sword{'fish'}-{number}" for number in range(1, 4)])
    shell = other.connect(sshd.port)
    with log_of() as log, pytest.raises(AccessError, match=f"sudo rejected the password for {PI} on pi1") as refusal:
        within(PATIENCE_S, lambda: list(shell.talk({"do": "facts"})) if talks else lines(shell, "true", root=True))
    shell.close()
    assert "".join(("sword", "fish")) not in f"{log()}{refusal.getrepr(showlocals=True)}{sshd.log()}"


def test_nobody_there_to_type_the_sudo_password(sshd: Sshd, shell: SshShell) -> None:
    sshd.rule(password="right")
    with pytest.raises(AccessError, match="nobody is there to type"):
        lines(shell, "true", root=True)


def test_sudo_may_refuse_the_user(sshd: Sshd, shell: SshShell) -> None:
    sshd.rule(refuses=f"{PI} is not in the sudoers file.")
    with pytest.raises(AccessError, match=f"exit code 1.*{PI} is not in the sudoers file"):
        list(shell.talk({"do": "facts"}))


def test_a_python_that_is_too_old_is_named(sshd: Sshd, shell: SshShell) -> None:
    """The real boot line, which ends before it reads the request."""
    program = sshd.place / "program.py"
    stand_in = program.read_text()
    program.write_text(f"import sys; sys.version_info = (3, 9, 2); {BOOT}")
    try:
        with pytest.raises(ProvisionError, match=r"its Python is 3\.9, but picluster needs 3\.11 or newer\. Install"):
            within(PATIENCE_S, lambda: ask_facts(shell, FactsQuery()))
    finally:
        program.write_text(stand_in)


@pytest.mark.parametrize(("missing", "told"), [("sudo", "sudo is missing"), ("python3", "python3 is missing")])
def test_what_is_missing_on_the_node_is_named(sshd: Sshd, shell: SshShell, missing: str, told: str) -> None:
    program = sshd.place / "bin" / missing
    program.rename(program.with_suffix(".away"))
    try:
        with pytest.raises(AccessError, match=told):
            within(PATIENCE_S, lambda: list(shell.talk({"do": "facts"})))
    finally:
        program.with_suffix(".away").rename(program)


def test_a_shell_that_was_closed_says_so(sshd: Sshd, controller: Controller) -> None:
    shell = controller.connect(sshd.port)
    shell.close()
    shell.close()
    with pytest.raises(AccessError, match="was lost"):
        shell.run("true", print)


def test_many_log_in_at_once(sshd: Sshd, controller: Controller) -> None:
    sshd.rule()
    codes: list[int] = []

    def call() -> None:
        shell = controller.connect(sshd.port)
        codes.append(shell.run("true", lambda _line: None))
        shell.close()

    callers = [threading.Thread(target=call) for _ in range(AT_ONCE)]
    for caller in callers:
        caller.start()
    for caller in callers:
        caller.join(30)
    assert codes == [0] * AT_ONCE


@pytest.mark.parametrize("root", [False, True])
def test_a_command_stays_for_the_next_exchange_until_it_ends(shell: SshShell, root: bool) -> None:
    command = """echo welcome; while read word; do test $word = end && exit 3; echo '{"'$word'": '$$'}'; done"""

    def exchange(word: str) -> tuple[int, list[str]]:
        said: list[str] = []
        return within(PATIENCE_S, lambda: shell.exchange(command, word, said.append, root=root)), said

    code, (greeting, first) = exchange("pid")
    assert (code, greeting) == (0, "welcome")
    assert lines(shell, "echo between") == (["between"], 0)
    assert exchange("pid") == (0, [first]), "the same process"
    assert exchange("end") == (3, [])
    assert exchange("pid")[1][0] == "welcome"


def test_a_late_answer_is_not_taken_for_that_of_the_next_exchange(shell: SshShell) -> None:
    command, said = """while read seconds; do sleep $seconds; echo '{"slept": '$seconds'}'; done""", list[str]()
    with pytest.raises(AccessError, match="no response within"):
        shell.exchange(command, "60", said.append, timeout_s=0.2)
    assert (within(PATIENCE_S, lambda: shell.exchange(command, "0", said.append)), said) == (0, ['{"slept": 0}'])


@pytest.mark.parametrize("send", [lambda command: command.close_input(), lambda command: command.write(b"late")])
def test_input_that_is_overtaken_by_the_end_of_its_command_leaves_the_login_open(shell, monkeypatch, place, send):
    """A busy computer can stall a thread between paramiko's check of the channel and its write."""
    signal = place / f"end-{time.monotonic_ns()}"
    command = shell.open(f"until [ -e {signal} ]; do sleep 0.05; done", root=False)
    transport, stalled = shell._login.transport, threading.current_thread()
    send_now = transport._send_user_message

    def send_late(message):
        if threading.current_thread() is stalled:
            monkeypatch.undo()
            signal.touch()
            until(lambda: not transport._channels, "the command's channel is closed")
            transport.global_request("keepalive@openssh.com")  # when it is answered, sshd has forgotten the channel
        send_now(message)

    monkeypatch.setattr(transport, "_send_user_message", send_late)
    send(command)
    assert signal.exists(), "no packet was held back"
    assert lines(shell, "echo still here") == (["still here"], 0)
