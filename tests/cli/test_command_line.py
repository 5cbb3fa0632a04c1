"""Each command has its own options and its own help."""

from __future__ import annotations

import re
from contextlib import chdir
from dataclasses import FrozenInstanceError

import pytest

from picluster.cli.command_line import IGNORED_OPTIONS, parse_line
from picluster.cli.main import main
from tests.cli.declared import COMMANDS, spellings_of

HIDDEN = {"backup": {"--step", "--delete-replaced"}, "restore": {"--then-start", "--identity", "--hex-path"}}
"""The options that only the controller gives to nodes."""


@pytest.mark.slow
@pytest.mark.parametrize("command", COMMANDS)
def test_the_help_of_a_command_shows_its_own_options(command, capsys):
    assert main([*command.split(), "--help"]) == 0
    shown = capsys.readouterr().out
    assert shown.startswith(f"usage: picluster {command} ")
    rows = re.findall(r"^  (-\S.*?)(?:  |$)", shown.partition("\noptions:\n")[2], re.MULTILINE)
    listed = {form.split()[0] for row in rows for form in row.split(", ")}
    ignored = " ".join(IGNORED_OPTIONS.get(command, ())).replace("=", "").split()
    assert listed == {"-h", "--help", *spellings_of(command), *ignored} - HIDDEN.get(command, set())


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("node", "a command is required; choose from add, remove, replace"),
        ("vpn ad phone", "there is no command 'ad'; choose from add, remove"),
        ("stop", "which service? Specify one: picluster services stop NAME"),
        ("services rollback photos wiki", "unrecognized arguments: wiki"),
        ("services kept --restore a --delete b", "not allowed with argument --restore"),
        ("services add ./wiki --delete-data", "unrecognized arguments: --delete-data"),
        ("up --wait soon", "argument --wait: invalid duration 'soon'"),
    ],
)
def test_a_wrong_line_is_explained(line, error, tmp_path, capsys):
    with chdir(tmp_path):
        assert main(line.split()) == 2
    assert error in capsys.readouterr().err


def test_an_option_without_effect_only_warns(capsys):
    assert parse_line("services", ["stop", "wiki", "--json", "--wait", "3"]) == parse_line("services", ["stop", "wiki"])
    assert "warning: --json has no effect on picluster services stop" in capsys.readouterr().err


def test_an_option_may_stand_between_names():
    assert parse_line("services", ["stop", "a", "--json", "b"]) == parse_line("services", ["stop", "a", "b"])


def test_options_cannot_be_changed():
    options = parse_line("up", ["--erase", "S5"])[1]
    assert options.erase == ("S5",)
    with pytest.raises(FrozenInstanceError):
        options.yes = True


@pytest.mark.parametrize(
    "line",
    ["logs -f photos", "logs photos -f", "-f logs photos", "exec photos -- ls --help"],
)
def test_options_may_stand_anywhere(line, tmp_path, capsys):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    with chdir(tmp_path):
        assert main(["services", *line.split()]) == 2
    assert "there is no service photos" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("exec --dry-run photos rm /data/a", "does not support --dry-run"),
        ("exec photos --dry-run rm /data/a", "does not support --dry-run"),
        ("exec --dry photos -- rm /data/a", "unrecognized arguments: --dry"),
        ("services --dry-run exec photos rm /data/a", "does not support --dry-run"),
        ("exec photos rsync --dry-run /a /b", "there is no service photos"),
    ],
)
def test_a_dry_run_after_the_command_of_exec_belongs_to_that_command(line, error, tmp_path, capsys):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    with chdir(tmp_path):
        assert main(line.split()) == 2
    assert error in capsys.readouterr().err
