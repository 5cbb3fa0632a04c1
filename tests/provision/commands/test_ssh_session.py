"""Verbs that work on nodes over SSH, as far as they come without one: choosing nodes, lines for logs, refusals.

What they do on nodes is tried where there is a real sshd.
"""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest

from picluster.cli.command_line import parse_line
from picluster.core.console.dialogue import ask_at_terminal, colour_status_signs
from picluster.core.model.inventory import Access, Node
from picluster.errors import AccessError, PiclusterError
from picluster.failover.wire import Keyring
from picluster.lab.processes import build_lab_environment
from picluster.provision.commands.chosen_nodes import build_ssh_target, select_nodes, split_names
from picluster.provision.commands.console import LogWatcher, PrefixedOutput
from picluster.provision.commands.run import build_json_report, build_shell_line, describe_exit_codes
from picluster.provision.commands.ssh_session import NodeConnector, describe_outcomes, exit_code_of_outcomes
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.secrets import Secrets
from picluster.provision.ssh.credentials import PasswordAttempts
from picluster.provision.ssh.keys import make_key_pair
from tests.cli.test_verbs import PICLUSTER
from tests.controller.shells import inventory_of, nodes_of
from tests.machines.support.terminal import typed

pytestmark = pytest.mark.slow


def test_all_is_an_answer_to_several_new_host_keys(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    class Person:
        def __init__(self) -> None:
            self.asked: list[str] = []

        def ask(self, question: str, *, secret: bool) -> str:
            assert not secret
            self.asked.append(question)
            return ["y", "All"][len(self.asked) - 1]

    person = Person()
    way = NodeConnector(inventory_of("pi1", "pi2", "pi3", "pi4"), Secrets(tmp_path), cast("Prompts", person))
    assert all(way.trust._confirm(f"pi{number}", f"SHA256:{number}") for number in range(1, 5))
    assert len(person.asked) == 2
    shown = [f"pi{number} is a new host. Its host key is SHA256:{number}" for number in (3, 4)]
    assert capsys.readouterr().err.splitlines() == shown


def test_a_command_that_logs_in_twice_asks_for_the_password_once(tmp_path: Path) -> None:
    asked: list[str] = []
    person = cast("Prompts", SimpleNamespace(ask=lambda question: asked.append(question) or "raspberry"))
    for place in ("home", "home", "another cluster"):
        way = NodeConnector(inventory_of("pi1"), Secrets(tmp_path / place), person)
        assert PasswordAttempts(way.credentials, place).choose().reveal() == "raspberry"
    assert asked == ["Password for home: ", "Password for another cluster: "]


def test_what_is_wrong_is_in_colour_on_a_terminal() -> None:
    assert colour_status_signs("✓ pi1   done") == "\x1b[32m✓\x1b[0m pi1   done"
    assert colour_status_signs("10:00  pi1  ✗ web lost\nfine") == "10:00  pi1  \x1b[31m✗ web lost\x1b[0m\nfine"
    assert colour_status_signs("  software  0.2.0 → 0.1.0: OLDER") == "  software  0.2.0 → 0.1.0: \x1b[31mOLDER\x1b[0m"


# ── which nodes ─────────────────────────────────────────────────────────────────────────────────────────────────────


def in_directory(place: Path, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*PICLUSTER, *words],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=place,
        stdin=subprocess.DEVNULL,
        env={**build_lab_environment(), **variables},
    )


def test_nodes_are_chosen_by_name_and_typing_errors_are_explained() -> None:
    inventory = inventory_of("pi1", "pi2", "pi3")
    assert select_nodes(inventory, split_names("pi3, pi1,")) == list(nodes_of("pi1", "pi3"))
    assert select_nodes(inventory, ()) == list(inventory.nodes)
    with pytest.raises(PiclusterError, match="no node pi4"):
        select_nodes(inventory, ("pi4",))


def test_what_the_inventory_does_not_say_is_left_to_the_user_s_own_configuration() -> None:
    [node] = nodes_of("pi1")
    assert (build_ssh_target(node).user, build_ssh_target(node).port, build_ssh_target(node).hosts) == (None, None, ())
    special = build_ssh_target(Node("pi1", access=Access("anna", 2222)))
    assert (special.user, special.port) == ("anna", 2222)


# ── commands ────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_one_word_is_a_line_of_shell_and_several_are_taken_as_they_are() -> None:
    assert build_shell_line(parse_line("run", ["--", "df -h | tail -1"])[1].command) == "df -h | tail -1"
    assert build_shell_line(parse_line("run", ["ls", "my file"])[1].command) == "ls 'my file'"


def test_what_commands_said_and_how_they_ended_is_json() -> None:
    outcomes = {
        "pi1": Outcome("pi1", 0.123, value=0),
        "pi2": Outcome("pi2", 0.5, value=3),
        "pi3": Outcome[int]("pi3", 6.0, failure=AccessError("no answer")),
    }
    assert build_json_report(outcomes, {"pi1": ["up 3 days"]}) == {
        "nodes": [
            {"node": "pi1", "exit_code": 0, "error": None, "took_s": 0.12, "lines": ["up 3 days"]},
            {"node": "pi2", "exit_code": 3, "error": None, "took_s": 0.5, "lines": []},
            {"node": "pi3", "exit_code": None, "error": "no answer", "took_s": 6.0, "lines": []},
        ]
    }
    assert describe_exit_codes(outcomes) == ["pi2: exit code 3"]


def test_results_are_a_line_for_each_node_and_an_exit_code_for_all() -> None:
    good, bad = Outcome[None]("pi1", 31.0), Outcome[None]("pi10", 6.0, failure=AccessError("no answer"))
    assert describe_outcomes({"pi1": good, "pi10": bad}, "is back") == [
        "✓ pi1   31.0 s  is back",
        "✗ pi10   6.0 s  no answer",
    ]
    assert (exit_code_of_outcomes([good]), exit_code_of_outcomes([good, bad]), exit_code_of_outcomes([bad])) == (0, 1, 2)


# ── watchers ────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_log_gets_a_few_lines_for_a_hundred_steps(capsys):
    second = 0
    watcher = LogWatcher(nodes_of("pi1"), now_s=lambda: second)
    for second in range(100):
        watcher.handle_progress(Progress("pi1", ProgressKind.STAGE, "applying"))
        watcher.handle_progress(Progress("pi1", ProgressKind.STEP, f"file{second}", second, 100))
    steps = [f"pi1: {number + 1}/100 file{number}" for number in (30, 60, 90)]
    assert capsys.readouterr().err.splitlines() == ["pi1: applying", *steps]


def test_lines_for_logs_say_each_thing_once(capsys: pytest.CaptureFixture[str]) -> None:
    lines = LogWatcher(nodes_of("pi1"), verbose=True)
    for progress in (
        Progress("pi1", ProgressKind.STAGE, "connecting"),
        Progress("pi1", ProgressKind.STAGE, "connecting"),
        Progress("pi1", ProgressKind.STEP, "package nftables", 2, 20),
        Progress("pi1", ProgressKind.OUTPUT, "Unpacking …"),
        Progress("pi1", ProgressKind.WAIT, "apt has the lock"),
        Progress("pi1", ProgressKind.FAILED, "no space left"),
    ):
        lines.handle_progress(progress)
    said = capsys.readouterr()
    assert said.out == ""
    assert said.err.splitlines() == [
        "pi1: connecting",
        "pi1: 3/20 package nftables",
        "pi1: apt has the lock",
        "pi1: ✗ no space left",
    ]


def test_what_commands_say_has_the_node_s_name_before_it(capsys: pytest.CaptureFixture[str]) -> None:
    prefixed = PrefixedOutput(nodes_of("pi1", "pi10"))
    prefixed.handle_progress(Progress("pi1", ProgressKind.OUTPUT, "hello"))
    prefixed.handle_progress(Progress("pi10", ProgressKind.FAILED, "no answer"))
    said = capsys.readouterr()
    assert (said.out, said.err) == ("pi1  │ hello\n", "pi10 ✗ no answer\n")


def test_without_a_terminal_nobody_is_asked() -> None:
    ask = "from picluster.provision.commands.console import ask_at_terminal; ask_at_terminal('password? ', secret=True)"
    done = subprocess.run(
        [sys.executable, "-c", ask], capture_output=True, text=True, timeout=60, check=False, stdin=subprocess.DEVNULL
    )
    assert "there is no terminal to prompt on: password?" in done.stderr
    assert ask_at_terminal.__doc__


# ── whole verbs, with nobody at the other end ───────────────────────────────────────────────────────────────────────


@pytest.fixture
def nowhere(tmp_path: Path) -> Path:
    """A cluster of one node, at a port of this machine where nobody listens."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = probe.getsockname()[1]
    secrets = tmp_path / "home.secrets"
    (secrets / "hosts").mkdir(parents=True)
    secrets.chmod(0o700)
    written = {"cluster.key": Keyring.fresh()}
    for name in ("controller", "hosts/pi1"):
        written[name], written[f"{name}.pub"] = make_key_pair(name)
    for name, text in written.items():
        (secrets / name).touch(mode=0o600)
        (secrets / name).write_text(text)
    (tmp_path / "home.toml").write_text(INVENTORY.format(port=port))
    return tmp_path


INVENTORY = """
[cluster]
name = "home"
[nodes.pi1]
address = "127.0.0.1"
ssh_port = {port}
"""
WEB = """
[addresses.web]
address = "192.0.2.10"
[services.web]
address = "web"
unit = "web.service"
"""


def test_a_node_that_is_not_there_is_a_result_and_no_traceback(nowhere: Path) -> None:
    done = in_directory(nowhere, "up", "--dry-run", "--json", "home.toml")
    assert done.returncode == 2
    [node] = json.loads(done.stdout)["plan"]["nodes"]
    assert node["node"] == "pi1"
    assert node["problem"]
    assert "Traceback" not in done.stderr
    ran = in_directory(nowhere, "run", "-i", "home.toml", "--json", "--", "uptime")
    assert ran.returncode == 2
    assert json.loads(ran.stdout)["nodes"][0]["error"]


@pytest.mark.parametrize("line", ["stop web", "maintenance on", "availability --json", "run -- uptime"])
def test_a_command_names_the_node_that_keeps_it_waiting(nowhere, line):
    def hang_up(_words):
        server.close()
        return ""

    with socket.create_server(("127.0.0.1", 0)) as server:
        (nowhere / "home.toml").write_text(INVENTORY.format(port=server.getsockname()[1]) + WEB)
        command = ["sh", "-c", 'stty -echo && exec "$@"', "sh", *PICLUSTER, *line.split()]
        said = typed(command, [("connecting to pi1 …", hang_up)], directory=nowhere, environment=build_lab_environment())
        assert server.fileno() == -1, said.text
    assert "connecting to" not in said.screen


def test_up_tells_once_why_a_node_cannot_be_changed(nowhere: Path) -> None:
    done = in_directory(nowhere, "up", "home.toml", "--yes")
    assert done.returncode == 2
    result, _, advice = done.stdout.splitlines()
    assert result.startswith("✗ pi1  failed: 127.0.0.1")
    assert advice.endswith("picluster up")


def test_up_tells_once_of_a_country_and_a_time_zone_that_do_not_exist(nowhere: Path) -> None:
    """In the words of `check`. Agents live with such an inventory, so it is no reason to refuse."""
    with (nowhere / "home.toml").open("a") as file:
        file.write('[system]\ntime_zone = "Europe/Munich"\nwifi_country = "UK"\n')
    said = in_directory(nowhere, "up", "--dry-run", "home.toml").stderr
    found = in_directory(nowhere, "check", "home.toml").stderr.removeprefix("picluster check: ")
    assert [line for line in said.splitlines() if "home.toml:" in line] == found.splitlines()
    assert [words in found for words in ("Europe/Berlin", '"GB"')] == [True, True]


def test_nothing_is_done_that_nobody_has_agreed_to(nowhere: Path) -> None:
    for words in (["shutdown"], ["reboot"]):
        done = in_directory(nowhere, *words, "-i", "home.toml")
        assert done.returncode == 2
        assert "Confirm with --yes" in done.stderr


def test_two_controllers_exclude_each_other(nowhere: Path) -> None:
    held = (
        "import sys, subprocess; from pathlib import Path; from picluster.provision.lock import hold_cluster_lock\n"
        "with hold_cluster_lock(Path('home.secrets/lock'), 'anna@laptop', 'up'):\n"
        "    sys.exit(subprocess.run(sys.argv[1:]).returncode)"
    )
    command = [sys.executable, "-c", held, *PICLUSTER, "up", "home.toml", "--yes"]
    done = subprocess.run(
        command,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=nowhere,
        env={**os.environ, **build_lab_environment()},
    )
    assert done.returncode == 2
    assert "anna@laptop (picluster up) has been running here since" in done.stderr


def test_a_brief_log_has_only_notes_and_the_stages_that_last(capsys):
    second = 0
    watcher = LogWatcher(nodes_of("pi1"), is_brief=True, now_s=lambda: second)
    for second, text in enumerate(("asking", "applying", "rehearsing", "rehearsing", "rehearsing")):  # noqa: B007  it is the clock
        watcher.handle_progress(Progress("pi1", ProgressKind.STAGE, text))
        watcher.tick()
    watcher.handle_progress(Progress("pi1", ProgressKind.NOTE, "wiki is live"))
    watcher.handle_progress(Progress("pi1", ProgressKind.STAGE, "watching", farewell="the Pis go on"))
    watcher.report_interruption(["pi1"])
    assert capsys.readouterr().err.splitlines() == ["pi1: rehearsing", "wiki is live", "", "the Pis go on"]
