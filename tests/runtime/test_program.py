"""The commands of today's units, and what the runtime needs on a node."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import picluster
from picluster.core.model.backup import RESTORING_MARKER
from picluster.core.unit_steps import RUNTIME_MODULE, UnitStep
from picluster.provision.software.standalone import collect_sources
from picluster.runtime.system.programs import list_children
from picluster.runtime.system.steps import STEPS
from picluster.volumes.requests import CloseVolume, OpenVolume
from tests.runtime.test_steps import refuse, replicator
from tests.support.syntax import read_outline

PACKAGE = Path(picluster.__file__).parent
SETTINGS = {"image": "id", "podman": "podman", "command": ["${PICLUSTER_WORD_1}", "a ${PICLUSTER_WORD_1}"], "stop_s": 7}


def run(script, *words, settings=None, **variables):
    command = ["env", *(f"{name}={value}" for name, value in variables.items()), script.runtime, *words]
    return subprocess.run(command, input=json.dumps(settings), capture_output=True, text=True, timeout=120, check=False)


def permit(script):
    script.write("run/picluster-executor/leases/web", f"{10**15} 0 web.service\n")


def test_nothing_is_opened_or_prepared_without_a_permit(script):
    script.stand_in("python3")
    script.write("var/lib/picluster/updates/web.service.open", "wiki\n")
    assert run(script, "admit", "web", "volume=home", "update=web.service").returncode == 1
    assert (script.take_calls(), list((script.root / "run/picluster-volumes").iterdir())) == ([], [])


@pytest.mark.parametrize(("answer", "is_restoring", "code"), [(dict, False, 3), (dict, True, 1), (refuse, False, 1)])
def test_an_update_is_prepared_only_on_data_that_is_open_and_whole(script, answer, is_restoring, code):
    permit(script)
    script.stand_in("python3", "exit 3")
    script.write("var/lib/picluster/updates/web.service.open", "wiki\n")
    marker = script.write(RESTORING_MARKER) if is_restoring else script.root / RESTORING_MARKER
    with replicator(script, answer) as requests:
        assert run(script, "admit", "web", "volume=home", f"restoring={marker}", "update=web.service").returncode == code
    assert requests == [OpenVolume("home", "web")]


def test_a_release_closes_the_volume(script):
    with replicator(script, dict) as requests:
        assert run(script, "release", "web", "home").returncode == 0
    assert requests == [CloseVolume("home", "web")]


def test_a_secret_replaces_only_a_whole_word(script):
    script.stand_in("podman")
    assert run(script, "start", "web", settings=SETTINGS, PICLUSTER_WORD_1="sesame").returncode == 0
    assert script.take_calls()[0].endswith(" sesame a ${PICLUSTER_WORD_1}")


def test_a_unit_of_a_later_release_is_not_started_but_can_be_stopped_without_the_installation(script):
    permit(script)
    script.stand_in("podman")
    later = {**SETTINGS, "of_a_later_release": 1}
    assert run(script, "admit", "web", "later=1").returncode == 255
    assert (run(script, "start", "web", settings=later).returncode, script.take_calls()) == (255, [])
    assert [run(script, command, "web", settings=later, MAINPID=1).returncode for command in ("stop", "clean-up")] == [0, 0]
    assert script.take_calls() == ["podman rm --force --ignore --time=7 web"]


def test_it_has_every_step_that_a_unit_may_call():
    assert set(STEPS) == set(UnitStep)


def test_it_needs_only_the_standard_library():
    for module in collect_sources(RUNTIME_MODULE):
        for node in read_outline(PACKAGE.parent / f"{module.replace('.', '/')}.py").imports:
            names = [node.module] if hasattr(node, "module") else [alias.name for alias in node.names]
            assert {name.partition(".")[0] for name in names} <= {*sys.stdlib_module_names, "picluster"}, module


@pytest.mark.parametrize(
    ("words", "more"), [(("admit", "web"), ("subprocess", "pathlib", "typing")), (("start", "web"), ())]
)
def test_a_takeover_waits_for_no_heavy_import(script, words, more):
    script.stand_in("podman")
    command = [sys.executable, "-ISB", "-X", "importtime", script.runtime, *words]
    done = subprocess.run(command, input=json.dumps(SETTINGS), capture_output=True, text=True, timeout=120, check=False)
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "json" in imported
    assert not imported & {"dataclasses", "inspect", "logging", "shutil", "sqlite3", "tarfile", "traceback", *more}


def test_the_package_has_little_shell_and_no_perl():
    scripts = [file.read_text(encoding="utf-8") for file in PACKAGE.glob("*/systemd/*") if not file.suffix]
    assert 0 < sum(text.count("\n") for text in scripts) <= 150
    assert not [text for text in scripts if "perl" in text or "awk" in text]


def test_the_first_process_of_a_container_is_found_on_any_kernel():
    with subprocess.Popen(["sh", "-c", "sleep 60 & echo $!; wait"], stdout=subprocess.PIPE) as parent:
        child = int(parent.stdout.readline())
        try:
            assert (list(list_children(parent.pid)), list(list_children(child))) == ([child], [])
        finally:
            os.kill(child, signal.SIGTERM)


def test_a_command_without_its_settings_says_so(script):
    done = run(script, "start", "web")
    assert (done.returncode, "StandardInput=data" in done.stderr) == (255, True)
