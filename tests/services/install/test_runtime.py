"""Units call the runtime for all of their steps, and a new version of it disturbs no service."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

import picluster
from picluster.controller.plan.node_planner import build_node_plan
from picluster.core.unit_steps import HEALTH_LOOP, RUNTIME, SCRIPT
from picluster.inventory import load
from picluster.provision.facts import FileFact
from picluster.provision.node_context import CONTROLLERS
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.services.containers.install import image_marker_path
from picluster.services.firewall.install import SCRIPT as FIREWALL
from tests.provision.example_nodes import BOOKWORM, INVENTORY, MATERIAL, NOW_S, a_file, apply_steps
from tests.services.containers.test_install import IMAGE, READY

pytestmark = pytest.mark.slow

SERVICES = """
[volumes.copied]
nodes = ["pi1", "pi2"]
keep = "1 min"
size_mb = 200
[volumes.folder]
nodes = ["pi1"]
[services.notes]
image = "notes:1"
app = "notes"
address = "web"
ports = ["80"]
ports_at = "address"
volumes = ["copied/db:/data"]
shares = ["/mnt/nas"]
ready = ["true"]
check = { inside = ["true"] }
[services.job]
image = "notes:1"
address = "web"
oneshot = true
[services.names]
unit = "names.service"
run = "everywhere"
volumes = ["folder"]
"""


def plan_node(facts=BOOKWORM):
    text = INVENTORY + SERVICES
    inventory = load(text, "home.toml")
    material = replace(MATERIAL, images={IMAGE: READY}, inventory_text=text.encode())
    return build_node_plan(inventory, inventory.node("pi1"), material, facts, now_s=NOW_S)


def list_writes(plan):
    return [step for step in plan.steps if isinstance(step, Write)]


def list_commands(unit):
    texts = [step.content.decode() for step in list_writes(plan_node()) if f"/system/{unit}" in step.path]
    return re.findall(r"^Exec\w+=[-+!]*(\S+) (\S+)", "".join(texts), re.MULTILINE)


def test_the_units_of_services_call_nothing_but_the_runtime():
    assert {program for unit in ("container-", "names") for program, _ in list_commands(unit)} == {RUNTIME, SCRIPT}


def test_a_container_has_one_command_for_each_phase_whatever_its_settings():
    commands = sorted(list_commands("container-notes.service"))
    assert commands == [(RUNTIME, command) for command in ("admit", "clean-up", "release", "start", "stop")]


def test_no_module_writes_a_shell_program_into_a_unit():
    package = Path(picluster.__file__).parent
    writers = [
        file for file in package.rglob("*.py") if re.search(rb"Exec(Start|Stop|Reload|Condition)\w*=", file.read_bytes())
    ]
    assert len(writers) > 5
    writers.remove(package / "sites/vpn/service.py")  # `check --json` has shown this drop-in since 0.3.0, so it stays
    inline = re.compile(r"""\bsh -e?c|/bin/sh\b""")
    assert [file for file in writers if package / "lab" not in file.parents and inline.search(file.read_text("utf-8"))] == []


@pytest.mark.parametrize("parts", [("services",), ("agent",), ("services", "agent")])
def test_each_program_is_written_before_any_file_that_calls_it(parts):
    """The firewall comes earlier. It calls the runtime only for containers that already run."""
    [plan] = Plan((plan_node(),)).limit_to_parts(parts).nodes
    writes = [step for step in list_writes(plan) if step.path != FIREWALL]
    for program in (HEALTH_LOOP, RUNTIME, SCRIPT):
        users = (step for step in writes if program != SCRIPT or step.path != RUNTIME)  # it only has the name
        first, *callers = (step for step in users if step.path == program or program.encode() in step.content)
        assert (first.path, first.mode, bool(callers)) == (program, 0o755, True)


def test_a_fix_of_the_runtime_changes_nothing_else():
    """So it restarts nothing, and begins no update."""
    facts = apply_steps(BOOKWORM, [step for step in plan_node().steps if not isinstance(step, LoadImage | RemoveImages)])
    images = {image_marker_path(name): FileFact(READY.digest, 0o600, "root:root") for name in ("notes", "job")}
    facts = replace(facts, files={**facts.files, **images, CONTROLLERS: a_file("memory\n")})
    assert plan_node(facts).changes == ()
    facts = replace(facts, files={**facts.files, RUNTIME: replace(facts.files[RUNTIME], digest="of an earlier version")})
    assert [(type(step), step.path) for step in plan_node(facts).steps] == [(Write, RUNTIME)]
