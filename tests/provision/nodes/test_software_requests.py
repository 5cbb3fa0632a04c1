"""The words of requests to the installed software are a format: nodes of earlier releases have to understand them."""

from dataclasses import replace

import pytest

from picluster.backup.requests import (
    BackUp,
    BackupListing,
    ListBackups,
    RehearseRestore,
    RestoreVersion,
    TakeRepairStep,
    read_backup_listing,
)
from picluster.backup.versions import Version
from picluster.cli.command_line import parse_line
from picluster.cli.inspection import is_allowed
from picluster.notifications.commands.notify import AskNotifier
from picluster.volumes.kept_requests import ListReplacedByRestores
from picluster.volumes.node_requests import GiveUpNewerData, RelayVolumesCommand

VERSION = Version("3fa9", "wiki", 1_700_000_000.0, ("/srv/wiki",))
TODAY = BackupListing(knows_ids=True)
RESTORE = RestoreVersion("wiki", VERSION, TODAY)


@pytest.mark.parametrize(
    ("wanted", "line"),
    [
        (ListBackups(["wiki"], also=True, avoids_password=True), "backup wiki --list --also --here --json"),
        (ListReplacedByRestores("pi1"), "backup --list --here --json"),
        (BackUp(), "backup --here --json"),
        (BackUp(["wiki"], new_repository=True), "backup wiki --new-repository --here --json"),
        (TakeRepairStep("judge"), "backup --repair --step=judge --here --json"),
        (RehearseRestore("wiki", VERSION, TODAY, also=True), "rehearse wiki --id 3fa9 --also --here --json"),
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


def test_a_node_of_an_early_release_gets_no_option_that_it_lacks():
    listing = read_backup_listing({"here": ["wiki"], "versions": [], "records": {}})
    assert (listing.able, listing.knows_then_start) == (("wiki",), False)
    words = RestoreVersion("wiki", VERSION, listing, any_version=True).arguments()
    assert [word for word in words if word.startswith("--")] == ["--at", "--yes", "--here", "--json"]
