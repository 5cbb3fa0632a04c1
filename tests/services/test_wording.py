"""Messages about apps and their data. The tests on booted Pis look only for the names, paths and commands in them."""

from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.inventory import load
from picluster.inventory.groups import ServiceGroup
from picluster.services.card.system.direct_exec import find_start_failure, parse_exec_arguments
from picluster.services.commands.kept_data import describe_kept_data
from picluster.services.commands.logs import MergedLog
from picluster.services.logs.remote.reader import PRESENT, Query
from picluster.services.rehearsals.results import CopyResult, judge_failure
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.rollout import UpdateOutcome, describe_failure
from picluster.services.volume_data.kept_data import KIND_DESCRIPTIONS
from picluster.services.volume_data.remote.kept import KeptPiece
from tests.controller.edits.test_layers_follow import PHOTOS, WEB, judge
from tests.controller.edits.test_renames import app
from tests.controller.recovery.test_decision import found, said
from tests.services.rehearsals.home import FAILS, Home
from tests.volumes.system.test_folder_gate import NEW, ONCE, WITNESS


def describe_set_aside_data(_folder):
    pieces = [
        KeptPiece(f"{number:08}", "pi2", "wiki", kind, "/kept", 0, 5_000_000, (), "")
        for number, kind in enumerate(KIND_DESCRIPTIONS)
    ]
    yield from describe_kept_data(pieces, (), 600)
    yield from describe_kept_data((), (), 600)


def describe_failed_updates(_folder):
    inventory = load(ONCE, "")
    undone = TrialResult(TrialEnding.UNDONE, "it exited with code 3", ("no such table",))
    for result in (
        replace(undone, verdict=TrialEnding.REFUSED),
        undone,
        replace(undone, unsaved=("/srv/diary",)),
        replace(undone, is_down=True),
    ):
        yield describe_failure(
            result, "pi1", UpdateOutcome(("diary",)), ServiceGroup("diary", inventory.services), inventory
        )


def describe_edits_of_folders(folder):
    moved = WEB.replace("./library", "./shelf")
    for after in (
        (app("wiki"), moved),
        (app("wiki", more='folders = { shelf = "" }'), moved),
        (app("wiki", more=PHOTOS), WEB),
    ):
        *_, verdict = judge(folder, (app("wiki"), WEB), after)
        yield from verdict.notices
        yield from (f"{refusal.reason}. {refusal.way}" for refusal in verdict.refusals)


def describe_missing_data(_folder):
    for other in (NEW, WITNESS):
        yield from FolderNeeds(load(ONCE, ""), {"pi1": NEW, "pi2": other}).describe_missing_data("pi1")
    yield said(found(pi2=None))


def describe_failed_rehearsals(folder):
    yield judge_failure(FAILS, CopyResult("it crashes", "db", code=132), "pi2", (), str).cure
    home = Home(folder)
    home.pis["pi1"].results = home.pis["pi2"].results = [FAILS]
    home.run(300)
    yield home.verdict.text


def describe_failed_commands(folder):
    (folder / "letter").touch()
    for workdir, program in (("/nowhere", "sh"), (folder, "./letter"), (folder, "nothing")):
        process = {"env": [], "cwd": workdir}
        entry = SimpleNamespace(describe_process=lambda _command, process=process: process, visit_files=nullcontext)
        yield find_start_failure(entry, parse_exec_arguments(["wiki", program])[1])[1]


def test_the_messages_are_as_recorded(tmp_path, monkeypatch, expect):
    monkeypatch.chdir(tmp_path)  # a command changes the working directory
    topics = (
        describe_set_aside_data,
        describe_failed_updates,
        describe_edits_of_folders,
        describe_missing_data,
        describe_failed_rehearsals,
        describe_failed_commands,
    )
    text = "\n".join("".join(f"{line}\n" for line in describe(tmp_path)) for describe in topics)
    expect(Path(__file__).with_name("wording.txt"), text)


def test_a_log_names_the_pi_with_its_oldest_entry():
    notes = []
    log = MergedLog(["pi1"], Query("", [], -1), lambda _node, _line: None, notes.append)
    for line in ("#beginning 100000.0 app whole", "100000.0 app: a", PRESENT):
        log.receive("pi1", line)
    assert [note.partition(",")[0] for note in notes] == ["The oldest log entry is on pi1"]
