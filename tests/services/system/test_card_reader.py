"""A named pipe stands for a file on a card that pauses: opening it waits in the kernel."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from picluster.services.system.card_reader import CardReader
from tests.patience import PATIENCE_S, until


def read(path):
    return Path(path).read_text()


def ask(card, path):
    card.begin_turn()
    return card.ask(read, str(path), unknown="unknown")


def test_a_sound_card_gives_no_stale_answer_and_hides_no_error(tmp_path):
    with closing(CardReader(PATIENCE_S)) as card:
        with pytest.raises(FileNotFoundError):
            ask(card, tmp_path / "stamp")
        for version in map(str, range(50)):
            (tmp_path / "stamp").write_text(version)
            assert ask(card, tmp_path / "stamp") == version


def test_during_a_pause_a_recent_answer_stands_in(tmp_path):
    now_s = 100.0
    stamp = tmp_path / "stamp"
    stamp.write_text("1")
    os.mkfifo(tmp_path / "pause")
    with closing(CardReader(now_s=lambda: now_s)) as card:
        until(lambda: ask(card, stamp) == "1", "the first answer")
        assert ask(card, tmp_path / "pause") == "unknown"
        with (tmp_path / "pause").open("w"):
            stamp.write_text("2")
            for _ in range(30):
                now_s += 2
                assert ask(card, stamp) == "1"
            now_s += 3_600
            assert ask(card, stamp) == "unknown"
        until(lambda: ask(card, stamp) == "2", "the answer after the pause")
