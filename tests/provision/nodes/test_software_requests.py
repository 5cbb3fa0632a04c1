"""The words of requests to the installed software are a format: nodes of the previous release have to understand them."""

from dataclasses import replace

import pytest

from picluster.backup.requests import (
    BackUp,
    ListBackups,
    RehearseRestore,
    RestoreVersion,
    TakeRepairStep,
)
from picluster.backup.versions import Version
from picluster.cli.command_line import parse_line
from picluster.cli.inspection import is_allowed
from picluster.notifications.commands.notify import AskNotifier
from picluster.services.volume_data.kept_data import ListReplacedByRestores
from picluster.volumes.node_requests import GiveUpNewerData, RelayVolumesCommand

VERSION = Version("3fa9", "wiki", 1_700_000_000.0, ("/srv/wiki",))
RESTORE = RestoreVersion("wiki", VERSION)


@pytest.mark.parametrize(
    ("wanted", "line"),
    [
        (ListBackups(["wiki"], also=True, avoids_password=True), "backup wiki --list --also --here --json"),
        (ListReplacedByRestores("pi1"), "backup --list --here --json"),
        (BackUp(), "backup --here --json"),
        (BackUp(["wiki"], new_repository=True), "backup wiki --new-repository --here --json"),
        (TakeRepairStep("judge"), "backup --repair --step=judge --here --json"),
        (RehearseRestore("wiki", VERSION, also=True), "rehearse wiki --id 3fa9 --also --here --json"),
        (RESTORE, "restore wiki --id 3fa9 --yes --here --json"),
        (replace(RESTORE, source="old", folder="/x"), "restore wiki --id 3fa9 --from=old --to=/x --yes --here --json"),
        (
            replace(RESTORE, into=(("/a", ""),), any_version=True, then_start=True),
            "restore wiki --id 3fa9 --into=/a= --any-version --then-start --yes --here --json",
        ),
        (AskNotifier(), "notifier --status"),
        (AskNotifier(sends_test=True), "notifier --test 60"),
        (RelayVolumesCommand(as_json=True), "volumes --json"),
        (GiveUpNewerData("start-empty", "wiki"), "volumes start-empty wiki"),
    ],
)
def test_a_node_takes_the_words_and_answers_only_questions_without_a_password(wanted, line):
    verb, *words = wanted.arguments()
    assert [verb, *words] == line.split()
    parse_line(verb, words)
    assert is_allowed(wanted.arguments()) is wanted.only_reads()
