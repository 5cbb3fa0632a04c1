"""An environment is made of wheels alone, is whole or not there, and takes nothing from a wheel that it should not."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from picluster.provision.remote.card.damage import is_environment_whole
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import STATE
from picluster.provision.remote.steps.environment import MakeEnvironment, locate_build_directory
from picluster.provision.remote.steps.files import Remove
from picluster.provision.steps import Blob
from tests.machines.cards.damage import DAMAGES
from tests.provision.remote.stage import Pretended, make_wheel

PROGRAM = """
import sys
import helper

class Application:
    @staticmethod
    def main():
        print("app", helper.NUMBER, sys.argv[1:], sys.prefix)
        return 0
"""
APP = {"app.py": PROGRAM, "app-1.0.dist-info/entry_points.txt": "[console_scripts]\nApp = app:Application.main\n"}
HELPER: dict[str, bytes | str] = {
    "helper-1.0.data/purelib/helper.py": "NUMBER = 42\n",
    "helper-1.0.data/scripts/help-me": "#!python -E\nimport helper; print(helper.NUMBER)\n",
    "native/part.so": b"\x7fELF",
}
PLACE = "/opt/app-1"
SITE = f"lib/python{sys.version_info[0]}.{sys.version_info[1]}/site-packages"


def wheels(node: Pretended) -> list[Blob]:
    return [node.have(make_wheel("app", APP)), node.have(make_wheel("helper", HELPER))]


def said(place: Path, *words: str) -> str:
    """By a program of the environment. Its own first line names a place that this root stands before."""
    command = [str(place / "bin" / "python3"), str(place / "bin" / words[0]), *words[1:]]
    return subprocess.run(command, capture_output=True, text=True, check=True, timeout=30).stdout.strip()


def test_the_program_runs_in_it_and_finds_the_wheels(node: Pretended) -> None:
    assert node.do(MakeEnvironment(PLACE, wheels(node), "App")) == [True]
    place = node.at(PLACE)
    assert said(place, "App", "x") == f"app 42 ['x'] {place}"
    assert (place / "bin" / "App").read_text().startswith(f"#!{PLACE}/bin/python3\n")
    assert said(place, "help-me") == "42"
    assert (place / "bin" / "help-me").read_text().startswith(f"#!{PLACE}/bin/python3\n")
    assert os.access(place / "bin" / "help-me", os.X_OK)
    assert (place / SITE / "native" / "part.so").read_bytes() == b"\x7fELF"
    assert list((place / SITE).rglob("app.*.pyc")), "whoever runs it may not write there"


def test_it_still_runs_when_debian_gets_another_python(node: Pretended) -> None:
    """The stand-in for the upgrade: the environment claims an earlier version than the system's Python has."""
    python = Path("/usr/bin/python3")
    if not python.exists() or not Path("/usr/lib/python3/dist-packages").is_dir():
        pytest.skip("only Debian's Python reads dist-packages")
    node.do(MakeEnvironment(PLACE, wheels(node), "App"))
    place = node.at(PLACE)
    built = (place / SITE).parent
    built.rename(built.with_name("python3.9"))
    for file in place.glob("lib/python3/dist-packages/*.pth"):
        file.write_text(file.read_text().replace(built.name, "python3.9"))
    (place / "bin/python3").unlink()
    (place / "bin/python3").symlink_to(python)
    (place / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = true\nversion = 3.9.2\n")
    assert said(place, "App", "x") == f"app 42 ['x'] {place}"


def test_nothing_in_it_names_the_place_where_it_was_built(node: Pretended) -> None:
    node.do(MakeEnvironment(PLACE, wheels(node), "App"))
    part = locate_build_directory(node.at(PLACE))
    assert not part.exists()
    texts = [
        file for file in node.at(PLACE).rglob("*") if file.is_file() and not file.is_symlink() and file.suffix != ".pyc"
    ]
    assert texts
    assert not any(part.name.encode() in file.read_bytes() for file in texts)


def test_one_that_runs_is_left_alone_and_one_that_does_not_is_made_again(node: Pretended) -> None:
    step = MakeEnvironment(PLACE, wheels(node), "App")
    assert node.do(step, step) == [True, False]
    (node.at(PLACE) / SITE / "helper.py").write_text("raise SystemExit(3)\n")
    assert node.do(step, step) == [True, False]


def test_what_a_cut_left_is_swept_up(node: Pretended) -> None:
    node.put(f"{locate_build_directory(Path(PLACE))}/bin/half", "x")
    assert node.do(MakeEnvironment(PLACE, wheels(node), "App")) == [True]
    assert not (node.at(PLACE) / "bin" / "half").exists()


def test_wheels_that_are_needed_no_more_are_forgotten_and_environments_can_go(node: Pretended) -> None:
    other = node.have(Blob(b"old", "old.whl"))
    own = wheels(node)
    assert node.do(MakeEnvironment(PLACE, own, "App"), Remove(PLACE)) == [True, True]
    assert not node.at(PLACE).exists()
    kept = {blob.name for blob in node.at(f"{STATE}/blobs").iterdir()}
    assert kept == {blob.digest for blob in own}
    assert other.digest not in kept


def refused(node: Pretended, *blobs: Blob, program: str = "App") -> str:
    with pytest.raises(Failure) as caught:
        node.do(MakeEnvironment(PLACE, [node.have(blob) for blob in blobs], program))
    assert not node.at(PLACE).exists()
    assert not locate_build_directory(node.at(PLACE)).exists()
    return str(caught.value)


def test_a_wheel_that_does_not_fit_is_told_in_pythons_words(node: Pretended) -> None:
    assert "App fails with these wheels: ModuleNotFoundError" in refused(node, make_wheel("app", APP))


def test_what_is_no_wheel_is_refused(node: Pretended) -> None:
    assert "not a wheel: File is not a zip file" in refused(node, Blob(b"hello", "hello.whl"))
    assert "no wheel provides the program Other" in refused(node, make_wheel("app", APP), program="Other")


@pytest.mark.parametrize(
    ("files", "complaint"),
    [
        ({"../outside.py": ""}, "points outside the environment"),
        ({"/etc/passwd": ""}, "points outside the environment"),
        ({"app-1.0.data/purelib/../../../x": ""}, "points outside the environment"),
        ({"app-1.0.data/data/etc/app": ""}, "unknown kind of file"),
        ({"app-1.0.data/stray": ""}, "unknown kind of file"),
    ],
)
def test_a_wheel_stays_in_its_place(node: Pretended, files: dict[str, str], complaint: str) -> None:
    assert complaint in refused(node, make_wheel("app", {**APP, **files}))


@pytest.mark.parametrize("record", ["", "app.py,,\n", "app.py,sha256=AAAA,3\n"])
def test_a_file_that_the_record_does_not_vouch_for_is_refused(node: Pretended, record: str) -> None:
    assert "does not match its RECORD" in refused(node, make_wheel("app", APP, record=record))


def test_a_wheel_that_was_damaged_on_the_disk_is_asked_for_again(node: Pretended) -> None:
    wheel = node.have(make_wheel("app", APP))
    place = node.at(f"{STATE}/blobs/{wheel.digest}")
    place.write_bytes(wheel.data[:-1])
    step = MakeEnvironment(PLACE, [wheel], "App")
    with pytest.raises(Failure, match="was damaged"):
        node.do(step)
    with pytest.raises(Failure, match="is not on the node"):
        node.do(step)


@pytest.mark.slow
@pytest.mark.parametrize("damage", DAMAGES)
def test_damage_to_any_of_its_files_is_found_and_repaired(node: Pretended, damage) -> None:
    step = MakeEnvironment(PLACE, wheels(node), "App")
    node.do(step)
    place = node.at(PLACE)
    assert is_environment_whole(place)
    for name in ("pyvenv.cfg", f"{SITE}/app.py", f"{SITE}/native/part.so", f"{SITE}/app-1.0.dist-info/RECORD", "bin/App"):
        content = (place / name).read_bytes()
        damage(place / name)
        assert node.do(step) == [True]
        assert (place / name).read_bytes() == content


def compile_helper(place: Path) -> None:
    subprocess.run([place / "bin/python3", "-I", "-c", "import helper"], check=True)


@pytest.mark.parametrize(
    "spoil",
    [
        lambda content: content[:30] + bytes(len(content) - 30),
        lambda content: content[:-9],
        lambda content: content.replace(b"NUMBER", b"MUMBER"),
    ],
    ids=["zeros", "cut off", "it still loads"],
)
def test_a_damaged_compiled_module_is_found_and_replaced(node: Pretended, spoil) -> None:
    step = MakeEnvironment(PLACE, wheels(node), "App")
    node.do(step)
    place = node.at(PLACE)
    [compiled] = place.rglob("helper*.pyc")
    compiled.write_bytes(spoil(compiled.read_bytes()))
    assert not is_environment_whole(place)
    assert node.do(step) == [True]
    assert said(place, "App").startswith("app 42")


def test_a_module_that_python_compiles_later_is_no_damage_until_it_does_not_load(node: Pretended) -> None:
    node.do(MakeEnvironment(PLACE, wheels(node), "App"))
    place = node.at(PLACE)
    [compiled] = place.rglob("helper*.pyc")
    recorded = compiled.read_bytes()
    os.utime(place / SITE / "helper.py", (1, 1))  # as on a card that was copied file by file
    compile_helper(place)
    assert compiled.read_bytes() != recorded
    assert is_environment_whole(place)
    compiled.write_bytes(compiled.read_bytes()[:16] + bytes(100))
    assert not is_environment_whole(place)
    for damage in reversed(DAMAGES):
        damage(compiled)
        assert is_environment_whole(place), "Python ignores such a file"
