"""Each part of a verb has its own help, and the verb still takes every option anywhere."""

from __future__ import annotations

import re
from contextlib import chdir
from importlib import import_module

import pytest

from picluster.cli.main import main, parser_of, parts_of
from picluster.core.console.parts import COMMON_OPTIONS

WITH_PARTS = ("services", "notify", "vpn")
PARTS = [(verb, name) for verb in WITH_PARTS for name in parts_of(verb)]


@pytest.mark.parametrize(("verb", "name"), PARTS)
def test_the_help_of_a_part_shows_its_own_options(verb, name, capsys):
    assert main([verb, *name.split(), "--help"]) == 0
    shown, part = capsys.readouterr().out, parts_of(verb)[name]
    assert shown.startswith(f"usage: picluster {verb} {name}")
    assert part.summary[1:] in shown
    listed = re.findall(r"^  (?:-[\w-]+(?: [\w=]+)?, )*(--[a-z-]+)", shown.partition("\noptions:\n")[2], re.MULTILINE)
    assert set(listed) == {*COMMON_OPTIONS, *part.options.split()}


@pytest.mark.parametrize("verb", WITH_PARTS)
def test_every_option_belongs_to_a_part(verb):
    declared = {action.option_strings[-1] for action in parser_of(verb)._actions if action.option_strings}
    assert declared == {*COMMON_OPTIONS, *(option for part in parts_of(verb).values() for option in part.options.split())}


@pytest.mark.parametrize("name", parts_of("services"))
def test_the_function_of_a_part_exists(name):
    module, _, function = parts_of("services")[name].function.partition(".")
    assert callable(getattr(import_module(f"picluster.services.commands.{module}"), function))


@pytest.mark.parametrize(
    "line",
    ["logs -f photos", "logs photos -f", "-f logs photos", "logs photos --yes --keep-data", "exec photos -- ls --help"],
)
def test_options_may_stand_anywhere(line, tmp_path, capsys):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    with chdir(tmp_path):
        assert main(["services", *line.split()]) == 2
    assert "there is no service photos" in capsys.readouterr().err


@pytest.mark.parametrize(("verb", "name"), [pair for pair in PARTS if "--dry-run" not in parts_of(pair[0])[pair[1]].options])
def test_a_part_without_a_dry_run_refuses_that_option_unless_it_only_reads(verb, name, tmp_path, capsys):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    words = [name, "photos"] if verb == "services" and name else name.split()
    with chdir(tmp_path):
        assert main([verb, *words, "--inventory=home.toml", "--dry-run"]) == 2
    only_reads = verb == "services" and name in ("", "ps", "logs")
    assert ("--dry-run" in capsys.readouterr().err) is not only_reads


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("exec --dry-run photos rm /data/a", "has no --dry-run"),
        ("exec photos --dry-run rm /data/a", "has no --dry-run"),
        ("exec --dry photos -- rm /data/a", "has no --dry-run"),
        ("services --dry-run exec photos rm /data/a", "has no --dry-run"),
        ("exec photos rsync --dry-run /a /b", "there is no service photos"),
    ],
)
def test_a_dry_run_after_the_command_of_exec_belongs_to_that_command(line, error, tmp_path, capsys):
    (tmp_path / "home.toml").write_text('[cluster]\nname = "home"\n[nodes.pi1]\n')
    with chdir(tmp_path):
        assert main(line.split()) == 2
    assert error in capsys.readouterr().err
