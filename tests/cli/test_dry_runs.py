"""`--dry-run` never changes anything. The rows that need Pis run in tests/machines/cluster/test_dry_runs.py."""

import json

import pytest

from picluster.cli.command_line import parse_line
from picluster.core.model.serialization import to_plain
from picluster.errors import PiclusterError
from tests.apps.recipes.test_renewal import RELEASED, home_in
from tests.cli.declared import COMMANDS, declarations_of
from tests.cli.dry_runs import AT_THE_DESK, REFUSING, RUNNING, read_files
from tests.controller.commands.test_tune import measured
from tests.power.commands.test_power import OUTLET
from tests.support.verbs import call

pytestmark = pytest.mark.slow

COMPOSE = 'services: {wiki: {image: "wiki:1", ports: ["80:80"], environment: {DB_PASSWORD: secret}}}'


def test_every_command_has_a_row():
    assert sorted([*REFUSING, *{command for command, _, _ in RUNNING}]) == sorted(COMMANDS)


@pytest.mark.parametrize("command", sorted(REFUSING))
def test_a_command_without_a_dry_run_is_refused_before_it_runs(command):
    verb, *line = [*command.split(), "--dry-run"]
    for declaration in declarations_of(command):
        if declaration.is_required:
            line += [*declaration.names[:1], min(declaration.choices or ["1"])]
    with pytest.raises(PiclusterError, match=f"{command} does not support --dry-run, so nothing was done"):
        parse_line(verb, line)


@pytest.mark.parametrize("line", ["move web --to pi2", "spread --example"])
def test_a_mode_without_a_dry_run_is_refused(line, tmp_path):
    done = call(*line.split(), "--dry-run", cwd=tmp_path)
    assert (done.returncode, "--dry-run" in done.stderr, read_files(tmp_path)) == (2, True, {})


@pytest.fixture
def desk(tmp_path):
    nodes = "[nodes.pi1]\n[nodes.pi2]\n[nodes.pi3]\n"
    (tmp_path / "home.toml").write_text(f'[cluster]\nname = "home"\n{nodes}{OUTLET.format(name="pi1")}')
    home = home_in(tmp_path, RELEASED / "mosquitto.toml", "address=192.0.2.7", "nodes=pi3")
    home.with_name("pi1.state").write_text("on\n")
    home.with_name("pi1.json").write_text(json.dumps({"measurements": [to_plain(measured())]}))
    (home.parent / "stacks/wiki").mkdir(parents=True)
    (home.parent / "stacks/wiki/compose.yml").write_text(COMPOSE)
    return home.parent


@pytest.mark.parametrize(("command", "words", "plan"), AT_THE_DESK)
def test_a_dry_run_shows_its_plan_and_changes_no_file(desk, command, words, plan):
    before = read_files(desk)
    done = call(*command.split(), "--dry-run", *words.split(), cwd=desk)
    assert (done.returncode, plan in done.stdout + done.stderr) == (0, True), done
    assert read_files(desk) == before
