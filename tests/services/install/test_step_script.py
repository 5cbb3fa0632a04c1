"""Units call one script for all of their steps, and a new version of it disturbs no service."""

import os
import re
import signal
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

import picluster
from picluster.controller.plan.node_planner import build_node_plan
from picluster.core.unit_steps import SCRIPT, SCRIPT_NAME, UnitStep
from picluster.inventory import load
from picluster.provision.facts import FileFact
from picluster.provision.node_context import CONTROLLERS
from picluster.provision.plan import Plan
from picluster.provision.steps import Write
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
RELEASED_STEPS = """
check-permit check-orders check-markers check-folders check-shares open close plant-seed make-folders prepare-firewall
reserve-ports await-port network-hook start run-once stop clean-up make-room await-ready watch-health drain await-handover
allow-vpn-networks prepare-update
"""
"""Stored units may call any of these, so this list only grows."""
OLD_STARTER = "/usr/local/libexec/picluster-start-container"
TEXT = MATERIAL.units[SCRIPT_NAME]


def plan_node(facts=BOOKWORM, script=TEXT):
    text = INVENTORY + SERVICES
    inventory = load(text, "home.toml")
    units = {**MATERIAL.units, SCRIPT_NAME: script}
    material = replace(MATERIAL, images={IMAGE: READY}, units=units, inventory_text=text.encode())
    return build_node_plan(inventory, inventory.node("pi1"), material, facts, now_s=NOW_S)


def list_writes(plan):
    return [step for step in plan.steps if isinstance(step, Write)]


def test_the_script_has_every_step_that_a_unit_may_call():
    assert set(re.findall(r"^([a-z-]+)\) ", TEXT, re.MULTILINE)) == set(UnitStep) >= set(RELEASED_STEPS.split())


def test_the_units_of_services_call_nothing_but_the_script():
    units = [step.content.decode() for step in list_writes(plan_node()) if re.search("system/(container-|names)", step.path)]
    commands = re.findall(r"^Exec\w+=[-+!]*(\S+) (\S+)", "".join(units), re.MULTILINE)
    assert {program for program, _ in commands} == {SCRIPT}
    assert len({step for _, step in commands}) == 17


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
def test_the_script_is_written_before_any_file_that_calls_it(parts):
    """The firewall comes earlier, since the script needs it. It calls the script only for containers that already run."""
    [plan] = Plan((plan_node(),)).limit_to_parts(parts).nodes
    writes = (step for step in list_writes(plan) if step.path != FIREWALL)
    first, *callers = (step for step in writes if step.path == SCRIPT or SCRIPT.encode() in step.content)
    assert (first.path, first.mode, bool(callers)) == (SCRIPT, 0o755, True)


def test_a_fix_of_the_script_changes_nothing_else():
    """So it restarts nothing, begins no update, and leaves the program that stored units of 0.5.0 call."""
    facts = apply_steps(BOOKWORM, [step for step in plan_node().steps if "image" not in step.do])
    images = {image_marker_path(name): FileFact(READY.digest, 0o600, "root:root") for name in ("notes", "job")}
    facts = replace(facts, files={**facts.files, **images, CONTROLLERS: a_file("memory\n"), OLD_STARTER: a_file("")})
    assert plan_node(facts).changes == ()
    fixed = f"{TEXT}# a fix\n"
    assert list(plan_node(facts, fixed).steps) == [Write(SCRIPT, fixed.encode(), mode=0o755)]


def test_the_first_process_of_a_container_is_found_on_any_kernel():
    def find_child(pid):
        function = re.search(r"^find_child\(\) \{.*?^\}", TEXT, re.MULTILINE | re.DOTALL)[0]
        return int(subprocess.check_output(["sh", "-uc", f"say() {{ echo $1; }}\n{function}\nfind_child {pid}"]))

    assert not re.search(r"^[^#\n]*/children", TEXT, re.MULTILINE)
    with subprocess.Popen(["sh", "-c", "sleep 60 & echo $!; wait"], stdout=subprocess.PIPE) as parent:
        child = int(parent.stdout.readline())
        try:
            assert (find_child(parent.pid), find_child(child)) == (child, 0)
        finally:
            os.kill(child, signal.SIGTERM)
