"""However `up` ends, its advice is commands that exist, are for this inventory, and together do all that is left."""

import itertools
import shlex
from pathlib import Path

from picluster.controller.commands.up import UpOptions
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.report_text import suggest_next_commands
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.services import FIXES
from picluster.core.console.parser import parse_options
from picluster.core.model.events import Severity
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import condition_to_finding
from tests.support.verbs import call

PATH = Path("my pis/home.toml")
TASKS = ("pi1", "pi2", "package", "reboot", "edit", "move", "trouble")


def list_advice():
    """Yield what is left with the commands for it, for each combination of tasks."""
    for choice, limit in itertools.product(itertools.product((0, 1), repeat=len(TASKS)), ((), ("pi1", "pi2"))):
        left = set(itertools.compress(TASKS, choice))
        states = {name: State.FAILED if name in left else State.CHANGED for name in ("pi1", "pi2")}
        nodes = (
            NodeReport("pi1", states["pi1"], changes=1, awaits_reboot="reboot" in left),
            NodeReport("pi2", states["pi2"], changes=1, unmet=("htpo",) * ("package" in left)),
        )
        left |= {"trouble"} if "edit" in left else set()
        troubles = ("something",) * ("trouble" in left)
        report = Report(nodes, 1.0, troubles=troubles, is_unfinished="edit" in left, not_moved=("notes",) * ("move" in left))
        yield (
            left,
            [tuple(shlex.split(line.partition("picluster ")[2])) for line in suggest_next_commands(report, PATH, limit)],
        )


def find_tasks(verb, *words):
    if verb != "up":
        return set() if verb == "watch" else {"trouble"}
    options = parse_options(UpOptions, words, "up")
    return set(options.limit or ("pi1", "pi2", "package", "edit", "move")) | ({"reboot"} if options.reboot else set())


def test_each_next_line_makes_progress_and_none_is_missing():
    advice = list(list_advice())
    tasks = {command: find_tasks(*command) for command in {command for _, commands in advice for command in commands}}
    for left, commands in advice:
        assert left <= set().union(*map(tasks.get, commands)), (left, commands)
        for command in commands:
            assert left <= {"reboot"} if command[0] == "watch" else tasks[command] & left, (left, command)


def test_each_command_gets_as_far_as_this_inventory(tmp_path):
    advised = {command for _, commands in list_advice() for command in commands}
    for command in (*advised, *((verb, "pi1", "-i", str(PATH)) for verb in ("reboot", "shutdown"))):
        assert str(PATH) in call(*command, cwd=tmp_path).stderr, command


def test_doctor_never_advises_itself():
    for fix in FIXES.values():
        condition = Condition(ConditionKind.SERVICE_DEGRADED, Severity.WARNING, "notes", "notes is unwell", *fix)
        assert "doctor" not in condition_to_finding(condition, Evidence([])).command
