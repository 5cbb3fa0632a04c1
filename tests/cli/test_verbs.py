"""The command line: every verb explains itself, and nothing that a person types ends in a traceback."""

from __future__ import annotations

import json
import os
import re
import select
import shutil
import stat
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import chdir
from pathlib import Path

import pytest

from picluster.agent.system.control import ControlSocket
from picluster.cli.command_line import load_verb, parse_line
from picluster.cli.main import main, replace_page_paths
from picluster.cli.verbs import COMPOSE_WORDS, EVERYDAY, GROUPS, VERBS, module_of
from picluster.failover.wire import Keyring
from picluster.lab.processes import build_lab_environment
from tests.machines.support.terminal import typed
from tests.support.verbs import call

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
EXAMPLES = sorted((ROOT / "inventory").glob("*.toml"))
PICLUSTER = [sys.executable, "-m", "picluster.cli.main"]
BROKEN = """
[cluster]
name = "Broken CandidacyContext"
[failover]
lease_ms = 1
[nodes.pi1]
adress = "192.168.1.11"
[nodes.pi2]
"""


def picluster(*words: str, cwd: Path = ROOT) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*PICLUSTER, *words],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        cwd=cwd,
        stdin=subprocess.DEVNULL,
        env=build_lab_environment(),
    )


# ── every verb ──────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("verb", VERBS)
def test_every_verb_explains_itself(verb: str) -> None:
    shown = call(verb, "--help")
    assert (shown.returncode, shown.stderr) == (0, "")
    assert shown.stdout.startswith(f"usage: picluster {verb}")
    assert replace_page_paths(load_verb(verb)[1].splitlines()[0]) in shown.stdout, (
        "the module's docstring is the description"
    )


def test_every_module_of_the_command_line_is_a_verb() -> None:
    modules = {path.stem for path in (ROOT / "picluster" / "cli").glob("*.py")} - {"__init__"}
    assert modules - {verb.replace("-", "_") for verb in VERBS} == {
        "command_line",
        "first_screen",
        "inspection",
        "main",
        "verbs",
    }


def test_help_is_on_the_output_and_complaints_are_not() -> None:
    shown = picluster("--help")
    assert (shown.returncode, shown.stderr) == (0, "")
    assert all(f"  {verb} " in shown.stdout for verb in VERBS)
    nothing = picluster()
    assert (nothing.returncode, nothing.stdout) == (2, shown.stdout)
    unknown = picluster("dance")
    assert (unknown.returncode, unknown.stdout) == (2, "")
    assert "there is no command 'dance'" in unknown.stderr
    assert picluster("--version").stdout.startswith("picluster ")


@pytest.mark.parametrize(
    ("typed", "meant"),
    [("stauts", "status"), ("deploy", "up"), ("sta", "status or picluster standby"), ("forget", "forget-host")],
)
def test_a_verb_that_there_is_not_is_answered_with_the_one_that_is_meant(
    typed: str, meant: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main([typed]) == 2
    said = capsys.readouterr()
    assert (said.out, said.err.count("\n")) == ("", 1)
    assert f"Did you mean picluster {meant}?" in said.err


def test_a_word_like_no_verb_does_not_scroll_its_error_away(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["xyzzy"]) == 2
    [line] = capsys.readouterr().err.splitlines()
    assert line.endswith("picluster help all")


def test_the_first_help_fits_one_screen_and_leads_to_all_verbs_on_a_terminal() -> None:
    shown = typed([*PICLUSTER, "--help"], directory=ROOT, environment=build_lab_environment()).text
    assert len(shown.splitlines()) < 24
    assert max(map(len, shown.splitlines())) < 80
    assert all(word in shown for word in ("container", "Compose", "picluster help all"))
    described = {verb for section in EVERYDAY.values() for verbs in section for verb in verbs.split(", ")}
    assert described - set(VERBS) == set(COMPOSE_WORDS)


def test_the_help_has_each_verb_once_in_a_group(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["help", "all"]) == 0
    lines = capsys.readouterr().out.splitlines()
    listed = [line.split()[0] for line in lines if line.startswith("  ")]
    assert [verb for verb in listed if verb not in COMPOSE_WORDS] == list(VERBS)
    assert [verb for verb in listed if verb not in VERBS] == list(COMPOSE_WORDS)
    assert listed[-6:] == ["agent", "companion", "executor", "replicator", "notifier", "reload"]
    assert [line for line in lines if len(line) > 80] == []
    assert set(GROUPS) <= set(VERBS)
    assert next(iter(VERBS)) in GROUPS
    assert main(["help", "up"]) == 0
    assert "picluster up --dry-run" in capsys.readouterr().out


def test_a_page_that_a_message_names_can_be_read_wherever_picluster_is_installed(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    shutil.copy(EXAMPLES[0], tmp_path / "home.toml")
    with chdir(tmp_path):
        assert main(["check", "--help"]) == 0
        capsys.readouterr()
        assert main(["docs"]) == 0
        names = [line.split()[0] for line in capsys.readouterr().out.splitlines() if line.startswith(" ")]
        assert {"power", "hardware", "up", "changelog"} <= set(names)
        for word in ("power", "docs/power.md", "docs/guides/power.md", "power.md#shelly"):
            assert main(["docs", word]) == 0
            assert capsys.readouterr().out.startswith("# ")
        for word in ("architecture", "benchmarks", "docs/project/lab.md", "releasing", "tested", "docs/reference/wire.md"):
            assert Path(word).stem not in names
            assert main(["docs", word]) == 0
            [path] = re.findall(r"docs/project/\S+", capsys.readouterr().out)
            assert (Path(__file__).parents[2] / path).is_file()
        assert main(["docs", "pwer"]) == 2
        assert 'Perhaps you mean "power"' in capsys.readouterr().err
    assert replace_page_paths("see docs/guides/power.md, Plugs") == "see `picluster docs power`, Plugs"
    assert replace_page_paths("see docs/project/lab.md") == "see docs/project/lab.md"


# ── wrong input ─────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.fixture
def place(tmp_path: Path) -> Path:
    """A directory full of files that are not what is wanted."""
    (tmp_path / "empty.toml").touch()
    (tmp_path / "directory.toml").mkdir()
    (tmp_path / "binary.toml").write_bytes(bytes(range(256)))
    (tmp_path / "broken.toml").write_text(BROKEN)
    shutil.copy(EXAMPLES[-1], tmp_path / "good.toml")
    (tmp_path / "bad.key").write_text("secret")
    (tmp_path / "bad.key").chmod(0o600)
    (tmp_path / "file").touch()
    return tmp_path


WRONG = [
    *(["check", name] for name in ("missing.toml", "empty.toml", "directory.toml", "binary.toml", "broken.toml", "file/x")),
    *(["agent", "--config", name] for name in ("missing.toml", "empty.toml", "directory.toml", "binary.toml", "good.toml")),
    *(["status", name] for name in ("missing.toml", "directory.toml", "binary.toml", "good.toml")),
    ["status", "good.toml", "--key-file", "bad.key"],
    ["status", "--run-dir", "."],
    ["status", "--run-dir", "missing"],
    ["status", "--run-dir", "file"],
    ["status", "--run-dir", "x" * 300],
    ["status", "--wait", "nan"],
    ["status", "--wait", "-1"],
    ["status", "--wait", "soon"],
    ["watch"],
    ["watch", "missing.toml"],
    ["watch", "good.toml", "--host", "eth0"],
    ["standby", "--run-dir", "missing"],
    ["active", "--run-dir", "missing"],
    ["reload", "--run-dir", "missing"],
    ["identify", "--seconds", "soon"],
    ["lights", "missing.toml", "--show"],
    ["move"],
    ["move", "web"],
    ["move", "web", "--to", "pi2", "--run-dir", "missing"],
    ["key"],
    ["key", "directory.toml"],
    ["key", "missing/cluster.key"],
    ["key", "bad.key"],
    ["key", "bad.key", "--rotate", "add"],
    ["key", "missing.key", "--rotate", "add"],
    ["key", "bad.key", "--rotate"],
    ["key", "bad.key", "--rotate", "twice"],
    ["simulate", "--seeds", "0"],
    ["simulate", "--seeds", "-3"],
    ["simulate", "--jobs", "-1"],
    ["simulate", "--transcript"],
    ["completion"],
    ["completion", "tcsh"],
    ["check", "good.toml", "--colour"],
    ["up"],
    ["up", "missing.toml"],
    ["up", "good.toml", "--limit", "pi99"],
    ["up", "good.toml", "--only", "everything"],
    ["up", "good.toml", "--json"],
    ["run"],
    ["run", "-i", "good.toml"],
    ["run", "-i", "good.toml", "--timeout", "0", "--", "uptime"],
    ["ssh"],
    ["ssh", "pi99", "-i", "good.toml"],
    ["logs", "pi99", "-i", "good.toml"],
    ["events", "missing.toml"],
    ["events", "good.toml", "--limit", "pi99"],
    ["events", "good.toml", "--lines", "-1"],
    ["events", "good.toml", "--since", "soon"],
    ["availability", "missing.toml"],
    ["availability", "good.toml", "--address", "pi99"],
    ["doctor", "pi1", "-i", "missing.toml"],
    ["doctor", "pi99", "-i", "good.toml"],
    ["drill", "missing.toml"],
    ["drill", "good.toml", "--address", "pi99"],
    ["drill", "good.toml", "--port", "65536"],
    ["drill", "good.toml", "--json"],
    ["inventory", "missing.toml"],
    ["inventory", "good.toml", "--host", "pi1"],
    ["inventory", "good.toml", "--ansible", "--host", "pi99"],
    ["reboot", "-i", "missing.toml"],
    ["shutdown", "-i", "good.toml"],
    ["reset", "pi99", "-i", "good.toml"],
    ["upgrade", "missing.toml"],
    ["upgrade", "good.toml"],
    ["node"],
    ["node", "add"],
    ["node", "add", "pi4", "missing.toml"],
    ["node", "remove", "pi1", "good.toml"],
    ["node", "replace", "pi1", "good.toml", "--reset"],
    ["forget-host"],
    ["forget-host", "pi99", "-i", "good.toml"],
    ["key", "rotate", "missing.toml"],
    ["key", "rotate", "good.toml"],
    ["key", "home.key", "good.toml"],
    ["standby", "pi99", "-i", "good.toml"],
    ["move", "web", "--to", "pi2", "-i", "missing.toml"],
]


@pytest.mark.parametrize("words", WRONG, ids=" ".join)
def test_wrong_input_is_explained_and_ends_with_2(place: Path, words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    """In this process, since there are many; what is no error of ours comes out as an exception."""
    with chdir(place):
        code = main(words)
    said = capsys.readouterr()
    assert (code, said.out) == (2, "")
    assert said.err


def test_a_run_directory_that_cannot_be_made_is_explained(place: Path) -> None:
    (place / "cluster.key").write_text(Keyring.fresh())
    (place / "cluster.key").chmod(0o600)
    (place / "agent.toml").write_text('node = "pi1"\ninventory = "good.toml"\nrun_dir = "file/run"')
    done = picluster("agent", "--config", "agent.toml", cwd=place)
    assert done.returncode == 2
    assert "cannot be used as the run directory" in done.stderr
    assert "Traceback" not in done.stderr


@pytest.mark.parametrize(("output", "code"), [("closed pipe", 1), ("/dev/full", 2), ("nothing", 0)])
@pytest.mark.parametrize("words", [["check", str(EXAMPLES[0])], ["--help"], ["check", "--help"], ["completion", "bash"]])
@pytest.mark.scenario
def test_an_output_that_takes_nothing_is_no_traceback(words: list[str], output: str, code: int) -> None:
    if output == "closed pipe":
        reading, writing = os.pipe()
        os.close(reading)
    elif output == "/dev/full":
        if not Path(output).exists():
            pytest.skip("this system has no /dev/full")
        writing = os.open(output, os.O_WRONLY)
    else:
        writing = os.open(os.devnull, os.O_WRONLY)
    command = [*PICLUSTER, *words]
    if output == "nothing":
        command = ["sh", "-c", 'exec "$@" >&-', "sh", *command]
    # Unbuffered, argparse would swallow the error itself.
    buffered = {name: value for name, value in build_lab_environment().items() if name != "PYTHONUNBUFFERED"}
    done = subprocess.run(command, stdout=writing, stderr=subprocess.PIPE, text=True, timeout=60, check=False, env=buffered)
    os.close(writing)
    assert done.returncode == code
    assert "Traceback" not in done.stderr
    assert "Exception ignored" not in done.stderr


WITHOUT_RICH = "import sys; sys.modules['rich'] = None; from picluster.cli.main import main; sys.exit(main(sys.argv[1:]))"


@pytest.mark.parametrize(
    ("verb", "code"), [("status", 0), ("watch", 2), ("demo", 2), ("check", 0), ("key", 0), ("agent", 0)]
)
def test_without_the_library_that_draws_a_verb_works_or_says_how_to_get_it(verb: str, code: int) -> None:
    command = [sys.executable, "-c", WITHOUT_RICH, verb, "--script" if verb == "demo" else "--help"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False, env=build_lab_environment())
    assert done.returncode == code
    assert "Traceback" not in done.stderr
    assert ("pip install rich" in done.stderr) == bool(code)


HEAVY = {"asyncio", "cryptography", "fabric", "paramiko", "rich", "zeroconf"}
"""What takes a tenth of a second to load, and seconds on a Pi Zero."""
LOADED = "import sys; from picluster.cli.main import main; main([sys.argv[1], '--help']); print('loaded:', *sys.modules)"


@pytest.mark.parametrize(
    "verb", ["key", "new", "check", "standby", "active", "move", "identify", "reload", "reboot", "up", "demo"]
)
def test_a_verb_loads_nothing_heavy_before_it_is_needed(verb: str) -> None:
    """Those that speak SSH at once have to."""
    command = [sys.executable, "-c", LOADED, verb]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=True, env=build_lab_environment())
    loaded = set(done.stdout.partition("loaded: ")[2].split())
    speaks_ssh = verb in {"reboot", "up"}
    assert loaded & HEAVY <= ({"asyncio", "cryptography", "fabric", "paramiko"} if speaks_ssh else set())
    controller = {name for name in loaded if name.startswith("picluster.controller.")}
    controller -= {"picluster.controller.commands", "picluster.controller.commands.handover_progress", module_of(verb)}
    if verb == "key":
        controller -= {"picluster.controller.commands.set_up_options"}
        light = ("", ".key_file", ".commands", ".commands.key_step")
        assert controller == {f"picluster.controller.cluster{name}" for name in light}
    if verb in {"standby", "active", "move", "identify", "reload", "check"}:
        assert not controller


# ── check ───────────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.stem)
def test_check_says_what_an_example_means(path: Path) -> None:
    done = call("check", str(path))
    assert (done.returncode, done.stderr) == (0, "")
    assert path.stem.split("-")[0] in done.stdout
    assert "after a power cut an address answers again" in done.stdout
    assert "datagrams a second" in done.stdout, "what it costs"
    assert call("check", str(path), "--json").stdout.startswith("{")


def test_check_tells_all_mistakes_with_their_lines(place: Path) -> None:
    done = call("check", "broken.toml", cwd=place)
    mistakes = done.stderr.splitlines()
    for line in (3, 5, 7):
        assert any(f"broken.toml:{line}: " in mistake for mistake in mistakes), line


# ── key ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_key_is_secret_and_never_overwritten(tmp_path: Path) -> None:
    file = tmp_path / "home.key"
    made = call("key", str(file))
    assert made.returncode == 0
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    content = file.read_text()
    assert len(Keyring.parse(content).keys) == 1
    assert Keyring.parse(content).keys[0].hex() not in made.stdout
    again = call("key", str(file))
    assert again.returncode == 2
    assert "already exists and was not overwritten" in again.stderr
    assert file.read_text() == content


def test_a_key_is_changed_in_three_steps_each_of_which_leaves_a_key_that_everybody_believes(tmp_path: Path) -> None:
    file = tmp_path / "home.key"
    call("key", str(file))

    def step(name: str) -> tuple[bytes, ...]:
        before = Keyring.parse(file.read_text())
        assert call("key", str(file), "--rotate", name).returncode == 0
        after = Keyring.parse(file.read_text())
        # Nodes get the file one after the other: whoever has it and whoever does not must believe each other.
        assert before.keys[0] in after.keys
        assert after.keys[0] in before.keys
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        return after.keys

    [first] = Keyring.parse(file.read_text()).keys
    present, second = step("add")
    assert present == first != second
    assert step("swap") == (second, first)
    assert step("drop") == (second,)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["home.key"]


@pytest.mark.parametrize(("taken", "wrong", "fix"), [((), "swap", "add"), ((), "drop", "add"), (("add",), "add", "swap")])
def test_a_step_that_is_not_its_turn_is_refused(tmp_path: Path, taken: tuple[str, ...], wrong: str, fix: str) -> None:
    file = tmp_path / "home.key"
    call("key", str(file))
    for step in taken:
        call("key", str(file), "--rotate", step)
    content = file.read_text()
    refused = call("key", str(file), "--rotate", wrong)
    assert refused.returncode == 2
    assert f"--rotate {fix}" in refused.stderr
    assert file.read_text() == content


def test_own_addresses_are_taken_in_any_spelling() -> None:
    parsed = parse_line("watch", ["--host", "FD77:0::0009", "--host", "10.77.0.9"])[1]
    assert list(parsed.hosts) == ["fd77::9", "10.77.0.9"]


# ── the agent of this machine ───────────────────────────────────────────────────────────────────────────────────────────


def told(answer: bytes, *words: str) -> tuple[object, subprocess.CompletedProcess[str]]:
    """What the agent of this machine is asked, if it gives that answer, and what becomes of the verb."""
    asked: list[object] = []
    with tempfile.TemporaryDirectory(prefix="picluster-") as name, ThreadPoolExecutor(1) as pool:
        agent = ControlSocket(Path(name))
        verb = pool.submit(call, *words, "--run-dir", name)
        while not verb.done():
            readable, _, _ = select.select(agent.filenos(), agent.filenos_to_write(), [], 0.1)
            for caller, line in agent.requests(readable):
                asked.append(json.loads(line))
                agent.queue_reply(caller, answer)
            agent.flush()
        agent.close()
    request, *later = asked[words[0] == "move" :]  # a move first asks where the address is
    assert later in ([], [{"do": "status"}] * (not json.loads(answer)["ok"]))
    return request, verb.result()


@pytest.mark.parametrize(
    ("words", "request_made"),
    [
        (["standby", "--no-wait"], {"do": "standby"}),
        (["active"], {"do": "active"}),
        (["reload"], {"do": "reload"}),
        (["identify"], {"do": "identify", "seconds": "60"}),
        (["identify", "--off"], {"do": "identify", "seconds": "0"}),
        (["move", "web", "--to", "pi2", "--no-wait"], {"do": "move", "address": "web", "to": "pi2"}),
    ],
    ids=lambda value: value[0] if isinstance(value, list) else "",
)
def test_what_is_asked_of_the_agent_is_done_or_refused_with_its_words(words: list[str], request_made: object) -> None:
    asked, done = told(b'{"ok": true}', *words)
    assert (asked, done.returncode, done.stderr) == (request_made, 0, "")
    assert done.stdout
    _, done = told(b'{"ok": false, "error": "not by that inventory"}', *words)
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr == f"picluster {words[0]}: not by that inventory\n"
