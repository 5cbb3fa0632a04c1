"""Every pair of command and option that 0.5.0 accepted has the same meaning, gets a warning, or is refused as harmful."""

import json
import os
import subprocess
import sys
from contextlib import chdir

import pytest

from picluster.cli.command_line import parse_line
from picluster.core.console.options import list_declarations
from picluster.errors import PiclusterError
from tests.cli import released_lines
from tests.cli.declared import COMMANDS, spellings_of
from tests.support.releases import RELEASES, unpack_release

pytestmark = pytest.mark.slow

FOR_DATA = "--delete-data --restore --delete"
FOR_CHANGES = f"{FOR_DATA} --dry-run --to --from --into --set --user --workdir --env"
CHANGING = "add import remove update renew password rollback kept rehearse stop start restart exec"
HARMFUL = {
    **dict.fromkeys(("services", "services ps", "services logs"), FOR_DATA),
    **{f"services {name}": FOR_CHANGES for name in CHANGING.split()},
    **{f"services {name}": f"{FOR_CHANGES} --keep-data" for name in ("copy", "export", "accept")},
    **{f"notify {name}": "--name --server --secret-file" for name in ("test", "show", "versions", "remove")},
    "key": "--inventory",
    "key rotate": "--rotate",
}
"""The options that a command refuses, unless it declares them."""
STORED_DIFFERENTLY = {("identify", "--off"), ("identify", "--seconds"), ("tune", "--config")}


def judge_line(command, option, line, values, capsys):
    """Return what is wrong with the way in which the line is read today."""
    is_declared = option in spellings_of(command)
    is_harmful = not is_declared and option in HARMFUL.get(command, "").split()
    capsys.readouterr()
    try:
        chosen, options = parse_line(command.split()[0], line)
    except (PiclusterError, SystemExit) as error:
        refusal = f"{command} does not support {option}, so nothing was done. To run it, omit that option"
        return None if is_harmful and refusal in str(error) else f"refused: {error} {capsys.readouterr().err[-100:]}"
    output = capsys.readouterr()
    warning = "" if is_declared else f"warning: {option} has no effect on picluster {command}\n"
    if is_harmful or chosen is not COMMANDS[command] or (output.out, output.err) != ("", warning):
        return f"accepted with {output}"
    return {
        name: (values[name], getattr(options, field))
        for field, declaration in list_declarations(chosen.options).items()
        for name in declaration.names
        if name in values and (command, name) not in STORED_DIFFERENTLY
        if released_lines.describe(getattr(options, field)).rstrip("=") != values[name]
    }


def test_all_pairs_of_command_and_option(tmp_path, capsys):
    unpack_release(RELEASES["0.5.0"], tmp_path, whole=True)
    (tmp_path / "home.toml").touch()
    with chdir(tmp_path):
        program = [sys.executable, released_lines.__file__]
        rows = json.loads(subprocess.check_output(program, env=os.environ | {"PYTHONPATH": str(tmp_path)}))
        wrong = {(row[0], row[1]): (row[2], problem) for row in rows if (problem := judge_line(*row, capsys))}
    assert not wrong, "\n".join(map(str, wrong.items()))
    assert len({(command, option) for command, option, *_ in rows if command.startswith("services")}) == 19 * 27


@pytest.mark.parametrize("line", ["remove photos --delete-data", "kept --delete 1a", "kept --restore 1a"])
def test_no_data_goes_despite_keep_data(line):
    with pytest.raises(PiclusterError, match="does not support --keep-data"):
        parse_line("services", [*line.split(), "--keep-data"])


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("services --", "services"),
        ("services -- stop photos", "services stop"),
        ("services stop photos -y wiki", "services stop"),
        ("services -fn5 logs photos", "services logs"),
        ("services --to stop update start", "services update"),
        ("notify test phone", "notify test"),
        ("key ./rotate", "key"),
    ],
)
def test_unusual_lines_find_their_command(line, command):
    verb, *words = line.split()
    assert parse_line(verb, words)[0] is COMMANDS[command]


def test_exec_drops_no_option_of_the_command_in_the_container():
    with pytest.raises(PiclusterError, match="put -- before"):
        parse_line("services", ["-T", "exec", "photos", "make", "-n", "install"])
