"""What somebody types who knows Docker Compose."""

import shlex
from contextlib import chdir

import pytest

from picluster.cli.command_line import parse_line
from picluster.cli.main import main, suggest_verbs
from picluster.cli.verbs import COMPOSE_WORDS, VERBS
from picluster.monitoring.commands.logs import StreamLog
from tests.apps.compose.test_apps import Desk

OF_COMPOSE = """attach build config cp create down events exec images kill logs ls pause port ps pull push restart rm
scale start stats stop top unpause up wait remove update rollback restrat stpo exce updaet"""
"""The commands of `docker compose --help` but `run`, which picluster has had before; and some slips."""
FOR_WHOLE_PIS = ("reboot", "shutdown", "power", "drill", "reset", "run", "system-update", "upgrade", "node")


@pytest.fixture
def desk(tmp_path):
    with chdir(tmp_path):
        yield Desk(tmp_path)


@pytest.mark.parametrize("word", [word for word in OF_COMPOSE.split() if word not in (*VERBS, *COMPOSE_WORDS)])
def test_no_suggestion_leads_to_a_verb_for_whole_pis(word):
    assert not [verb for verb in FOR_WHOLE_PIS if f"picluster {verb}" in suggest_verbs(word)]


@pytest.mark.parametrize(
    ("line", "meaning"),
    [
        ("news", {"command": []}),
        ("-it news sh", {"command": ["sh"], "inventory": None}),
        ("-i news ls -l -i", {"command": ["ls", "-l", "-i"], "inventory": None}),
        (
            "-iT -u git -w /a -e A=b -eC=d news id -u",
            {"user": "git", "workdir": "/a", "env": ["A=b", "C=d"], "no_tty": True},
        ),
        ("--user=0:0 -w/a news sh -c 'a -- b'", {"user": "0:0", "workdir": "/a", "command": ["sh", "-c", "a -- b"]}),
        ("news -- ls --help", {"command": ["ls", "--help"]}),
        ("news -i home -- ls", {"command": ["ls"], "inventory": "home.toml"}),
        ("-i home news ls", {"command": ["ls"], "inventory": "home.toml"}),
        ("news ls -i home.toml", {"command": ["ls"], "inventory": "home.toml"}),
    ],
)
@pytest.mark.usefixtures("desk")
def test_the_words_of_exec(line, meaning):
    options = parse_line("services", ["exec", *shlex.split(line)])[1]
    parsed = {name: list(value) if isinstance(value, tuple) else value for name, value in vars(options).items()}
    parsed["inventory"] = parsed["inventory"] and str(parsed["inventory"])
    assert parsed == parsed | {"service": "news"} | meaning


@pytest.mark.parametrize(
    ("line", "options"),
    [
        ("", "--lines=50"),
        ("-f --tail 5", "--lines=5 --follow"),
        ("--tail all", "--lines=all"),
    ],
)
def test_the_options_of_logs(line, options):
    assert StreamLog(("A=b",), parse_line("logs", line.split())[1]).command().endswith(f"{options} A=b")


def test_logs_since_a_time_have_no_limit():
    command = StreamLog(("A=b",), parse_line("logs", ["--since", "2026-01-01T00:00:00Z"])[1]).command()
    assert "--lines=all --since=@" in command
    assert "1767225600" in command


@pytest.mark.parametrize("line", ["exec nwes sh", "logs -f --tail 3 nwes", "up nwes", "up -d home nwes"])
@pytest.mark.usefixtures("desk")
def test_a_wrong_name_gets_a_suggestion(line, capsys):
    assert main(line.split() if "logs" not in line else ["services", *line.split()]) == 2
    assert 'Perhaps you mean "news"' in capsys.readouterr().err


def test_a_mistake_in_another_app_stops_no_word(desk, capsys):
    desk.keys('[apps.wiki]\ncompose = "wiki/compose.yml"\naddress = "192.168.1.61"\n').write({"wiki/compose.yml": "a: ["})
    assert main(["exec", "news/nothing", "sh"]) == 2
    said = capsys.readouterr().err
    assert ("skipping the invalid lines" in said, "news-web" in said) == (True, True)
