"""What a shell offers behind `picluster`: asked of the shells themselves."""

from __future__ import annotations

import shutil
import subprocess
from functools import cache
from pathlib import Path

import pytest

from picluster.cli.completion import INVENTORIES
from picluster.cli.verbs import VERBS
from picluster.lab.processes import build_lab_environment
from tests.cli.test_verbs import EXAMPLES, ROOT, picluster
from tests.needs import need
from tests.support.verbs import call

pytestmark = pytest.mark.slow


def path_of(shell):
    need(*{shell} - {"sh"})
    return shutil.which(shell)


@pytest.mark.parametrize(("shell", "check"), [("bash", "-n"), ("zsh", "-n"), ("fish", "--no-execute")])
@pytest.mark.scenario
def test_a_completion_script_is_one(shell: str, check: str, tmp_path: Path) -> None:
    done = picluster("completion", shell)
    assert done.returncode == 0
    assert all(verb in done.stdout for verb in VERBS)
    assert "%(default)s" not in done.stdout
    program = path_of(shell)
    (tmp_path / "script").write_text(done.stdout)
    read = subprocess.run([program, check, str(tmp_path / "script")], capture_output=True, timeout=60, check=False)
    assert (read.returncode, read.stderr) == (0, b"")


@cache
def completion(shell: str) -> str:
    return call("completion", shell).stdout


def completed(*words: str, where: Path = ROOT) -> list[str]:
    """What bash offers for the last of these words."""
    script = completion("bash")
    count = len(words)
    quoted = " ".join(f"'{word}'" for word in ("picluster", *words))
    ask = f'{script}\nCOMP_WORDS=({quoted}); COMP_CWORD={count}; _picluster; printf "%s\\n" "${{COMPREPLY[@]}}"'
    done = subprocess.run(["bash", "-c", ask], capture_output=True, text=True, timeout=60, check=True, cwd=where)
    return done.stdout.split()


@pytest.mark.needs("bash")
def test_bash_completes_verbs_options_and_files() -> None:
    assert completed("st") == ["status", "standby", "start", "stop"]
    assert completed("status", "--j") == ["--json"]
    assert completed("check", "inventory/three") == ["inventory/three-pis.toml"]
    assert completed("demo", "--mode", "") == ["auto", "namespaces", "loopback"]
    assert completed("key", "home.key", "--rotate", "s") == ["swap"]
    assert completed("completion", "") == ["bash", "zsh", "fish"]
    assert completed("completion", "--h") == ["--help"]
    assert completed("lab", "c") == ["cut"]
    assert completed("lab", "cut", "inventory/three") == ["inventory/three-pis.toml"]


def shown_by_fish(line: str) -> list[str]:
    ask = f"{completion('fish')}\ncomplete --do-complete '{line}'"
    done = subprocess.run(
        ["fish", "--no-config", "-c", ask], capture_output=True, text=True, timeout=60, check=True, cwd=ROOT
    )
    return [offer.partition("\t")[0] for offer in done.stdout.splitlines()]


@pytest.mark.needs("fish")
def test_fish_completes_what_there_is_to_choose() -> None:
    assert sorted(shown_by_fish("picluster demo --mode ")) == ["auto", "loopback", "namespaces"]
    assert sorted(shown_by_fish("picluster completion ")) == ["bash", "fish", "zsh"]
    assert shown_by_fish("picluster lab c") == ["cut"]


NAMES = sorted(path.stem for path in EXAMPLES)


@pytest.mark.needs("bash")
def test_bash_completes_the_names_of_inventories_and_files_too() -> None:
    assert completed("check", "") == completed("up", "")[: len(NAMES)] == NAMES
    assert completed("check", "t") == ["tests", *NAMES]
    assert completed("drill", "--force", "ten") == ["ten-pis"]
    assert completed("node", "add", "pi4", "thr") == ["three-pis"]
    assert completed("node", "add", "pi4", "--vo") == ["--voter"]
    assert completed("run", "-i", "ten") == completed("move", "web", "--inventory", "ten") == ["ten-pis"]
    assert completed("run", "-i", "inventory/ten") == ["inventory/ten-pis.toml"]
    assert completed("demo", "thr") == [], "it takes no inventory"


NODES = ["laptop", "pi1", "pi10", *(f"pi{number}" for number in range(2, 10))]
"""Of all examples."""


@pytest.mark.needs("bash")
def test_bash_completes_nodes_and_addresses_where_they_belong() -> None:
    assert completed("ssh", "") == completed("run", "--limit", "") == completed("move", "web", "--to", "") == NODES
    assert completed("logs", "pi2", "pi1") == completed("node", "remove", "pi1") == ["pi1", "pi10"]
    assert completed("run", "-l", "pi1,la") == completed("power", "pi1,la") == ["pi1,laptop"]
    assert completed("power", "pi1", "") == ["on", "off", "cycle", "status"]
    assert completed("docs", "po") == ["power"]
    assert completed("move", "") == completed("drill", "--address", "") == ["dns", "files", "home", "web"]


@pytest.mark.needs("bash")
def test_bash_completes_services(tmp_path: Path) -> None:
    (tmp_path / "home.toml").write_text("[cluster]\n[services.photos]\n[services.home]\n")
    assert completed("services", "re", where=tmp_path) == ["remove", "renew", "rehearse", "restart"]
    assert completed("services", "restart", "", where=tmp_path) == ["home", "photos"]
    assert completed("services", "stop", "p", where=tmp_path) == ["photos"]
    for words in (["logs"], ["up"], ["up", "--yes", "home"], ["stop", "home"], ["move"], ["drill"]):
        assert completed(*words, "p", where=tmp_path) == ["photos"]
    (tmp_path / "compose.yml").touch()
    assert completed("services", "import", "", where=tmp_path) == ["compose.yml", "home.toml"]


@pytest.mark.needs("fish")
def test_fish_completes_nodes_and_addresses_where_they_belong() -> None:
    assert set(shown_by_fish("picluster ssh ")) >= set(NODES)
    assert shown_by_fish("picluster run --limit pi2,la") == ["pi2,laptop"]
    assert {"dns", "web"} <= set(shown_by_fish("picluster move "))


@pytest.mark.needs("fish")
def test_fish_completes_the_names_of_inventories_and_files_too() -> None:
    assert set(shown_by_fish("picluster up t")) >= {"tests/", *NAMES}
    assert set(shown_by_fish("picluster reboot -i t")) >= {"tests/", *NAMES}
    assert "ten-pis" not in shown_by_fish("picluster demo t")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish", "sh"])
def test_any_shell_finds_the_inventories_that_are_there_and_nothing_else(shell: str, tmp_path: Path) -> None:
    program = path_of(shell)

    def found() -> list[str]:
        ask = [program, "-c", INVENTORIES]
        done = subprocess.run(
            ask, capture_output=True, text=True, timeout=60, check=False, cwd=tmp_path, env=build_lab_environment()
        )
        assert done.stderr == ""
        return done.stdout.split()

    assert found() == []
    (tmp_path / "pyproject.toml").write_text("[project]\n")
    (tmp_path / "cabin.toml").write_text("[cluster]\r\n", encoding="utf-8-sig")
    (tmp_path / ".hidden.toml").write_text("[cluster]\n")
    assert found() == ["cabin"]
    (tmp_path / "inventory").mkdir()
    (tmp_path / "inventory" / "home.toml").write_text("[cluster]\n")
    assert found() == ["cabin", "home"]


@pytest.mark.needs("bash", "fish")
def test_a_subcommand_is_offered_only_its_own_options() -> None:
    assert completed("services", "stop", "--d") == shown_by_fish("picluster services stop --dr") == ["--dry-run"]
    assert completed("services", "remove", "--de") == shown_by_fish("picluster services remove --del") == ["--delete-data"]
    assert completed("services", "exec", "--d") == shown_by_fish("picluster services exec --dry") == []
