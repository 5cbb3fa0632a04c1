"""A program in one file runs without picluster, and without compiling itself each time."""

import subprocess

import pytest

from picluster.provision.software import standalone
from picluster.provision.software.standalone import build_standalone_program, collect_sources
from tests.support.standalone import install_program

AWKWARD = "\\n ''' \"\"\" ä"
MODULES = {
    "entry": "from picluster.parts import (\n    first,\n)\ndef main(words):\n"
    "    from picluster.parts.second import CODE\n    print(first.TEXT, *words)\n    return CODE\n",
    "parts/__init__": "raise SystemExit('packages are empty')\n",
    "parts/first": f"TEXT = {AWKWARD!r}  # {AWKWARD}\n",
    "parts/second": "CODE = 7\n",
    "parts/unused": "",
}


@pytest.fixture(autouse=True)
def source(tmp_path, monkeypatch):
    loader = standalone.LOADER.removeprefix("picluster.").replace(".", "/")
    for name, text in {**MODULES, loader: collect_sources(standalone.LOADER)[standalone.LOADER]}.items():
        (file := tmp_path / f"picluster/{name}.py").parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text, encoding="utf-8")
    monkeypatch.setattr("picluster.__file__", str(tmp_path / "picluster/__init__.py"))
    return tmp_path / "picluster"


def run(root):
    program = install_program(root, "program", build_standalone_program.__wrapped__("picluster.entry"))
    done = subprocess.run([program, "ö"], capture_output=True, encoding="utf-8", timeout=60, check=False)
    return done.returncode, done.stdout + done.stderr


def test_a_program_has_exactly_the_modules_that_it_imports(tmp_path):
    assert sorted(collect_sources("picluster.entry")) == [
        "picluster.entry",
        "picluster.parts.first",
        "picluster.parts.second",
    ]
    assert run(tmp_path) == (7, f"{AWKWARD} ö\n")


def test_bytecode_is_kept_until_the_program_changes(source, tmp_path):
    run(tmp_path)
    [bytecode] = (tmp_path / "run/picluster-bytecode").iterdir()
    first = bytecode.stat().st_ino
    assert (run(tmp_path)[0], bytecode.stat().st_ino) == (7, first)
    (source / "parts/second.py").write_text("CODE = 8\n")
    assert run(tmp_path)[0] == 8
    for damaged in (b"", bytecode.read_bytes()[:-9]):
        bytecode.write_bytes(damaged)
        assert run(tmp_path)[0] == 8


def test_a_program_runs_although_it_cannot_keep_its_bytecode(tmp_path):
    (tmp_path / "run").touch()
    assert run(tmp_path)[0] == 7
