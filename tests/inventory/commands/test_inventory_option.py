"""Which inventory is meant: by its file, by its name, or by being the only one; the same for every verb."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import chdir
from pathlib import Path

import pytest

from picluster.agent.commands import agent_access
from picluster.cli.main import main
from picluster.core.console.options import Options, list_declarations
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import (
    find_inventory,
    format_up_command,
    inventory_option,
    list_inventories,
    resolve_inventory_name,
)
from tests.cli.declared import COMMANDS
from tests.provision.commands.test_ssh_session import in_directory

CLUSTER = '[cluster]\nname = "home"\n[nodes.pi1]\n'


@pytest.fixture
def here(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "inventory").mkdir()
    with chdir(tmp_path):
        yield tmp_path


def put(*places: str, secrets: bool = False) -> None:
    for place in places:
        path = Path(place)
        path.write_text(CLUSTER)
        if secrets:
            path.with_suffix(".secrets").mkdir()


# ── by name ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.parametrize(
    ("word", "means"),
    [
        ("home", "inventory/home.toml"),
        ("home.toml", "inventory/home.toml"),
        ("inventory/home.toml", "inventory/home.toml"),
        ("inventory/home", "inventory/home.toml"),
        ("cabin", "cabin.toml"),
        ("./cabin", "cabin.toml"),
        ("both", "both.toml"),
        ("inventory/both", "inventory/both.toml"),
        ("list", "list"),
    ],
)
@pytest.mark.usefixtures("here")
def test_a_name_means_a_file_here_or_in_the_directory_of_inventories(word: str, means: str) -> None:
    put("cabin.toml", "both.toml", "inventory/home.toml", "inventory/both.toml", "list", "inventory/list.toml")
    Path("home").mkdir()
    assert resolve_inventory_name(word) == Path(means)


@pytest.mark.usefixtures("here")
def test_a_name_that_means_none_is_told_those_that_are_there() -> None:
    with pytest.raises(
        PiclusterError, match=r'no inventory "hom".*inventory/\. None exists; create one with `picluster new'
    ):
        resolve_inventory_name("hom")
    put("cabin.toml", "inventory/home.toml")
    Path("pyproject.toml").write_text("[project]\n")
    Path("inventory/.home.toml").write_text(CLUSTER)
    Path("inventory/folder.toml").mkdir()
    with pytest.raises(PiclusterError) as caught:
        resolve_inventory_name("hom")
    assert str(caught.value) == (
        'there is no inventory "hom" here or in inventory/. Available: cabin.toml, inventory/home.toml'
    )
    with pytest.raises(PiclusterError, match=r'^there is no inventory "elsewhere/home.toml"\. Available: cabin'):
        resolve_inventory_name("elsewhere/home.toml")


def test_every_command_finds_its_inventory_by_this_rule_and_knows_the_option() -> None:
    declarations = [list_declarations(command.options).get("inventory") for command in COMMANDS.values()]
    forms = [(declaration.parse, declaration.names) for declaration in declarations if declaration]
    assert set(forms) == {(resolve_inventory_name, ("-i", "--inventory"))}
    assert len(forms) >= 20


@pytest.mark.usefixtures("here")
def test_a_word_and_the_option_mean_the_same(capsys: pytest.CaptureFixture[str]) -> None:
    put("inventory/home.toml", "inventory/cabin.toml")
    for words in (["home"], ["-i", "home"], ["-i", "home", "--json"], ["--json", "home"], ["home", "-i", "home"]):
        assert main(["check", *words]) == 0
    capsys.readouterr()
    assert main(["check", "home", "-i", "cabin"]) == 2
    assert "two inventories were given" in capsys.readouterr().err
    assert main(["logs", "cabin", "-i", "home"]) == 2
    assert "cabin is an inventory, not a node; specify it with -i cabin" in capsys.readouterr().err


# ── by being the only one ───────────────────────────────────────────────────────────────────────────────────────────────


@pytest.mark.usefixtures("here")
def test_where_none_is_named_it_is_the_only_one_with_secrets() -> None:
    put("example.toml", "inventory/cabin.toml")
    put("inventory/home.toml", secrets=True)
    assert find_inventory(None) == Path("inventory/home.toml")
    put("second.toml", secrets=True)
    with pytest.raises(
        PiclusterError, match=r"^found several inventories: second\.toml, inventory/home\.toml; specify one$"
    ):
        find_inventory(None)
    assert find_inventory(Path("any.toml")) == Path("any.toml")


@pytest.mark.usefixtures("here")
def test_where_none_has_secrets_it_is_the_only_one_there_is() -> None:
    with pytest.raises(PiclusterError, match="create one with `picluster new NAME`"):
        find_inventory(None)
    Path("pyproject.toml").write_text("[project]\n")
    put("inventory/home.toml")
    assert find_inventory(None) == Path("inventory/home.toml")
    put("inventory/cabin.toml")
    with pytest.raises(
        PiclusterError, match=r"found several inventories: inventory/cabin\.toml, inventory/home\.toml; specify one"
    ):
        find_inventory(None)


@pytest.mark.usefixtures("here")
def test_verbs_that_ask_the_agent_of_this_machine_find_the_only_inventory_where_there_is_none(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(agent_access, "RUN_DIR", Path("run"))
    for words in (["status"], ["move", "web", "--to", "pi2"]):
        assert main([*words, "--run-dir=run"]) == 2
        assert (
            "no agent is running on this machine. Cannot query another node: no inventory found here"
            in capsys.readouterr().err
        )
    put("inventory/home.toml")
    for words in (["status"], ["move", "web", "--to", "pi2"], ["standby", "pi1"]):
        assert main([*words, "--run-dir=run"]) == 2
        assert "inventory/home." in capsys.readouterr().err, "which has neither key nor address"
    assert main(["standby", "--run-dir=run"]) == 2
    assert "Specify a node, such as pi3" in capsys.readouterr().err
    Path("run").mkdir()
    for words in (["status"], ["move", "web", "--to", "pi2"], ["standby"]):
        assert main([*words, "--run-dir=run"]) == 2
        assert "no agent is responding at run/agent.sock" in capsys.readouterr().err


@pytest.mark.slow
def test_the_environment_names_one_too(here: Path) -> None:
    put("inventory/home.toml", "inventory/cabin.toml")
    assert "1 voter (pi1)" in in_directory(here, "check", PICLUSTER_INVENTORY="cabin").stdout
    wrong = in_directory(here, "check", PICLUSTER_INVENTORY="cabn")
    assert (wrong.returncode, wrong.stdout) == (2, "")
    assert 'no inventory "cabn"' in wrong.stderr


@pytest.mark.usefixtures("here")
def test_verbs_take_names(capsys: pytest.CaptureFixture[str]) -> None:
    put("inventory/home.toml", "inventory/cabin.toml")
    assert main(["check", "home"]) == 0
    assert "home, epoch 1" in capsys.readouterr().out
    for words in (["up", "home", "--dry-run"], ["logs", "-i", "home"], ["node", "remove", "pi1", "home"]):
        assert main(words) == 2
        assert "inventory/home.toml has no secrets folder" in capsys.readouterr().err
    assert main(["check", "hom"]) == 2
    assert "picluster check: there is no inventory" in capsys.readouterr().err


@pytest.mark.usefixtures("here")
def test_a_file_is_an_inventory_by_its_first_section() -> None:
    """Even one with mistakes: it is the one that is to be repaired."""
    Path("broken.toml").write_text('# My house.\n\n[cluster]\nname = "Home" "\n')
    Path("agent.toml").write_text('node = "pi1"\n')
    Path("binary.toml").write_bytes(bytes(range(256)))
    assert list_inventories() == [Path("broken.toml")]


@pytest.mark.usefixtures("here")
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_byte_order_mark_hides_no_inventory(encoding: str) -> None:
    Path("home.toml").write_text(CLUSTER, encoding=encoding)
    assert find_inventory(None) == Path("home.toml")


def test_help_says_how_to_name_one() -> None:
    class ClusterOptions(Options):
        inventory: Path | None = inventory_option("of which cluster", "all of them")

    text = list_declarations(ClusterOptions)["inventory"].describe()
    assert text == "of which cluster: its name, such as home, or its file (default: all of them)"


def test_the_next_command_names_the_inventory_if_it_would_not_be_found(here: Path) -> None:
    put("home.toml")
    assert format_up_command(here / "home.toml") == "picluster up"
    assert format_up_command(Path("far/cabin.toml")) == 'picluster up "far/cabin.toml"'
    put("cabin.toml")
    assert format_up_command(Path("home.toml")) == 'picluster up "home.toml"'


@pytest.mark.usefixtures("here")
def test_an_inventory_that_is_too_large_is_not_called_missing(capsys: pytest.CaptureFixture[str]) -> None:
    Path("home.toml").write_text("[cluster]\n" + "# padding\n" * 200_000)
    assert main(["check"]) == 2
    assert "larger than 1 MiB" in capsys.readouterr().err
