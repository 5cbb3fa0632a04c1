"""The machine at which one sits is recognised, named, and spared unless its own name says otherwise."""

import io
from contextlib import redirect_stderr
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from picluster.agent.commands.own_machine import find_own_node
from picluster.cli.main import main
from picluster.inventory import load
from tests.failover.system.scene import Scene
from tests.support.isolation import isolated
from tests.support.verbs import call

TEXT = """
[cluster]
name = "home"
[nodes.pi1]
serial = "10000000abcdef01"
[nodes.pi2]
address = "10.77.0.1"
[nodes.pi2.power]
kind = "command"
off = ["false"]
on = ["false"]
status = ["false"]
[nodes.pi3]
"""
HOME = load(TEXT, "home.toml")
NOTHING = Path("/nowhere/at/all")


def test_it_is_known_by_the_agent_that_is_set_up_on_it(tmp_path):
    (tmp_path / "cluster.toml").write_text(TEXT)
    agent = tmp_path / "agent.toml"
    agent.write_text('node = "pi3"\n')
    assert find_own_node(HOME, agent, NOTHING) == "pi3"
    (tmp_path / "cluster.toml").write_text(TEXT.replace('"home"', '"office"'))
    assert find_own_node(HOME, agent, NOTHING) == "", "a node of another cluster is none of this one"


def test_it_is_known_by_its_board(tmp_path):
    serial = tmp_path / "serial-number"
    serial.write_text("10000000abcdef01\0")
    assert find_own_node(HOME, NOTHING, serial) == "pi1"
    serial.write_text("10000000abcdef02\0")
    assert find_own_node(HOME, NOTHING, serial) == ""


@isolated
def test_it_is_spared_even_with_yes_until_its_name_is_given():
    with TemporaryDirectory() as directory, Scene():
        home = Path(directory) / "home.toml"
        home.write_text(TEXT)
        secrets = home.with_suffix(".secrets")
        secrets.mkdir(mode=0o700)
        for name in ("cluster.key", "controller"):
            (secrets / name).touch(mode=0o600)
        assert find_own_node(HOME, NOTHING, NOTHING) == "pi2"
        # Should one of these go on, it finds no node that answers here, and no outlet that can be switched.
        for words in (["reboot"], ["shutdown"], ["reset", "pi2", "--force"], ["power", "pi2", "cycle", "--force"]):
            with redirect_stderr(io.StringIO()) as told:
                assert main([*words, "-i", str(home), "--yes"]) == 2, words
            assert "pi2 is this machine. Omit it, or add --own-machine pi2" in told.getvalue(), words


@pytest.mark.parametrize("verb", ["reboot", "shutdown", "reset", "power", "up"])
def test_every_verb_that_may_hit_it_knows_the_word(verb):
    assert "--own-machine NODE" in call(verb, "--help").stdout
