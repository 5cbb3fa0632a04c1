"""If a card needs root in the middle of other work, only its writing goes by sudo, and the work goes on afterwards."""

import os

from picluster.cards.commands import replacement_card
from picluster.errors import RootNeededError
from tests.cards.commands import test_cards

home = test_cards.home


def test_sudo_runs_the_writing_and_its_failure_comes_back(home, tmp_path, monkeypatch, capfd):
    def refuse(*_arguments):
        """A test has no card reader that could refuse."""
        raise RootNeededError("writing cards requires root")

    sudo = tmp_path / "sudo"
    sudo.write_text('#!/bin/sh\necho "as root:" >&2; exec "$@"\n')
    sudo.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(replacement_card, "flash_cards", refuse)
    assert not replacement_card.write_replacement_card(home, "pi9")
    assert "as root:\nthe card for pi9 was not written: there is no node pi9" in capfd.readouterr().err
