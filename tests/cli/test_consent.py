"""`--yes` agrees to no step that cannot be undone, unless the command line names that step."""

import ast
from collections import Counter
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

import picluster
from picluster.backup.commands import repair
from picluster.backup.requests import RepairReport
from picluster.controller.commands.up_run import UpRun, UpSettings
from picluster.core.conditions.reasons import Code
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.services.commands import accept_version, rollback
from tests.cli.declared import declarations_of
from tests.provision.example_nodes import INVENTORY
from tests.volumes.commands.test_newest_backup import version

UNDOABLE = "it can be undone, or what it replaces is kept"
NAMED = "it is the very action that the verb or an option names"
NOT_BY_YES = "--yes does not answer it"
QUESTIONS = {
    "apps/commands/add_app": [NOT_BY_YES],
    "apps/commands/copy_data": [NOT_BY_YES, UNDOABLE],
    "apps/commands/remove_service": [UNDOABLE],
    "apps/commands/renew_service": [UNDOABLE],
    "apps/moves/commands/address_questions": [NOT_BY_YES],
    "apps/moves/commands/export_app": [UNDOABLE, UNDOABLE],
    "backup/commands/path_replacement": [UNDOABLE],
    "backup/commands/repair": [NOT_BY_YES],
    "backup/commands/restore": [UNDOABLE, UNDOABLE],
    "controller/cluster/commands/node_add": [UNDOABLE],
    "controller/cluster/commands/node_remove": [NAMED],
    "controller/cluster/commands/node_replace": [NAMED],
    "controller/commands/address_holder": [UNDOABLE],
    "controller/commands/balance": [UNDOABLE],
    "controller/commands/float": [UNDOABLE],
    "controller/commands/key": [NAMED],
    "controller/commands/reset": [NAMED],
    "controller/commands/service_password": [NAMED],
    "controller/commands/vpn": [NAMED],
    "controller/plan/commands/plan_consent": [UNDOABLE, UNDOABLE],
    "controller/recovery/commands/node_actions": [UNDOABLE],
    "monitoring/commands/doctor_report": [UNDOABLE],
    "nightly/commands/nightly": [NAMED, NAMED],
    "power/commands/node_actions": [NAMED],
    "power/commands/power": [NAMED],
    "power/commands/system_update": [NAMED],
    "services/commands/accept_version": [NOT_BY_YES, UNDOABLE, UNDOABLE],
    "services/commands/kept_data": [NAMED],
    "services/commands/leftover_data": [NAMED],
    "services/commands/rollback": [UNDOABLE],
    "services/commands/update_images": [NOT_BY_YES, UNDOABLE],
}
"""Why each call of `confirm` in a module is safe. A new question that fits none of these needs an option, and a row in
`STEPS`."""
CLUSTER = load(INVENTORY + '[services.notes]\nimage = "notes:1"\naddress = "web"\n', "home.toml")
SESSION = SimpleNamespace(watcher=SimpleNamespace(clear_display=lambda: None), pool=None)


class StepReachedError(Exception):
    """Ends a command at the point that the test looks for."""


def test_each_question_has_a_reason_why_yes_may_answer_it():
    top = Path(picluster.__file__).parent
    sources = {file.relative_to(top).with_suffix("").as_posix(): file.read_text() for file in top.rglob("*.py")}
    calls = Counter(
        module
        for module, source in sources.items()
        if "confirm(" in source
        for call in ast.walk(ast.parse(source))
        if isinstance(call, ast.Call) and getattr(call.func, "id", "") == "confirm" and call.keywords
    )
    assert calls == {module: len(reasons) for module, reasons in QUESTIONS.items()}


def make_up_run(**settings):
    run = UpRun.__new__(UpRun)
    run._settings = UpSettings(yes=True, **settings)
    run._session = SESSION
    run._images = SimpleNamespace(adopted={})
    return run


def play_session(patch, module, session=SESSION):
    patch(module, "open_inventory", lambda _path: (Path("home.toml"), CLUSTER))
    patch(module, "lock_cluster", lambda *_: nullcontext())
    patch(module, "open_session", lambda *_: nullcontext(session))


def update_without_backup(_patch, has_flag):
    return make_up_run(without_backup=has_flag)._confirm("Continue?")


def run_older_image(_patch, has_flag):
    plan = SimpleNamespace(nodes=(), reverted_services=["notes (image)"])
    return make_up_run(allow_older_image=has_flag)._confirm_plan(SimpleNamespace(plan=plan))


def roll_back_without_backup(patch, has_flag):
    def ask_at_once(*arguments, **_options):
        raise StepReachedError(arguments[-1]("Continue?"))

    play_session(patch, rollback)
    patch(rollback, "Rollout", ask_at_once)
    with pytest.raises(StepReachedError) as reached:
        rollback.run(SimpleNamespace(inventory=None, service="notes", json=True, yes=True, without_backup=has_flag))
    return reached.value.args[0]


def start_without_trial(patch, has_flag):
    def store_consent(*_arguments, **_options):
        raise StepReachedError

    report = SimpleNamespace(node="pi1", state=None, find_reason=lambda code: code is Code.UNTRIED)
    snapshot = SimpleNamespace(services=[SimpleNamespace(name="notes", app_name="notes", absence=None, nodes=[report])])
    play_session(patch, accept_version, SimpleNamespace(pool=SimpleNamespace(run_on_each=store_consent)))
    patch(accept_version, "Cluster", lambda *_: SimpleNamespace(fetch_snapshot=lambda: snapshot))
    with pytest.raises((StepReachedError, PiclusterError)) as ending:
        accept_version.run(SimpleNamespace(inventory=None, service="notes", dry_run=False, yes=True, without_trial=has_flag))
    return "add --without-trial" not in str(ending.value)


def delete_damaged_backups(_patch, has_flag):
    steps = []

    def take_step(name):
        steps.append(name)
        return [RepairReport((), () if "forget" in steps else (version("d", 1),))]

    code = repair._run_repair_steps(take_step, lambda _name: "", yes=True, deletes=has_flag, as_json=False)
    assert code == (0 if has_flag else 1)
    return "forget" in steps


STEPS = {
    ("up", "--without-backup"): update_without_backup,
    ("up", "--allow-older-image"): run_older_image,
    ("services rollback", "--without-backup"): roll_back_without_backup,
    ("services accept", "--without-trial"): start_without_trial,
    ("backup", "--delete-damaged"): delete_damaged_backups,
}


@pytest.mark.parametrize(("command", "option"), STEPS)
@pytest.mark.parametrize("has_flag", [False, True])
def test_a_step_that_cannot_be_undone_needs_its_own_option(monkeypatch, command, option, has_flag):
    [declaration] = [declaration for declaration in declarations_of(command) if option in declaration.names]
    assert declaration.help.endswith("not implied by --yes")
    assert STEPS[command, option](monkeypatch.setattr, has_flag) is has_flag
