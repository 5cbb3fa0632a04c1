"""`--dry-run` changes neither the card nor the controller's files."""

import pytest

from tests.cards.commands.test_cards import card, home, pytestmark  # noqa: F401  its fixtures and needs
from tests.cli.dry_runs import WITH_A_CARD, read_files
from tests.support.verbs import call


@pytest.mark.usefixtures("card")
@pytest.mark.parametrize(("command", "words", "plan"), WITH_A_CARD)
def test_a_dry_run_writes_nothing(home, command, words, plan):  # noqa: F811  as above
    before = read_files(home.parent)
    done = call(
        *command.split(),
        "--dry-run",
        *(word.format(serial=home.with_name("sd1.img")) for word in words.split()),
        cwd=home.parent,
    )
    assert (done.returncode, plan in done.stdout + done.stderr) == (0, True), done
    assert [path for path, _ in read_files(home.parent).items() ^ before.items()] == []
