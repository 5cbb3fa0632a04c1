"""What people write around a passphrase is noticed, and a passphrase that is merely unusual is left alone."""

from __future__ import annotations

import pytest

from picluster.cards.commands.card_secrets import StrayCharacters, find_stray_characters


@pytest.mark.parametrize(
    ("written", "what"),
    [
        ('"correct horse"', "quotes around it"),
        ("“correct horse”", "quotes around it"),
        ("correct horse ", "a leading or trailing space"),
        ("correct horse\N{NO-BREAK SPACE}", "a leading or trailing space"),
        ("psk=correct horse", "psk= in front of it"),
        ('  psk="correct horse"', "psk= in front of it and quotes around it"),
        ("wpa_passphrase=correct horse", "wpa_passphrase= in front of it"),
        ("Password: correct horse", "Password= in front of it"),
    ],
)
def test_what_is_around_a_passphrase_is_noticed(written: str, what: str) -> None:
    assert find_stray_characters(written) == StrayCharacters(what, "correct horse")


@pytest.mark.parametrize(
    "written", ["correct horse", 'the "horse"', '"correct" or "horse"!', "it's correct'", "psk=", "a=b=c=d=e", ""]
)
def test_a_passphrase_is_left_alone(written: str) -> None:
    assert find_stray_characters(written) is None
