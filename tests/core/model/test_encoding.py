"""Texts come out of whatever encoding editors and shells save them in, and go back into it."""

from __future__ import annotations

import codecs

import pytest

from picluster.core.model.text_encoding import decode
from picluster.errors import InventoryError

TEXT = 'name = "Büro"\r\n# Пи, 5 €\n'


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        TEXT.encode("utf-8-sig"),
        codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
        TEXT.encode("utf-16-le"),
        TEXT.encode("utf-16-be"),
        TEXT.encode("utf-32"),
    ],
)
def test_a_text_is_the_same_in_all_encodings_and_goes_back(data: bytes) -> None:
    document = decode(data, "home.toml")
    assert document.text == TEXT
    assert document.encode(TEXT) == data


def test_big_endian_utf_16_stays_utf_16_with_one_mark() -> None:
    document = decode(codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"), "home.toml")
    assert document.encode(document.text).decode("utf-16") == TEXT


@pytest.mark.parametrize("data", [b"", b"\n", b"a", codecs.BOM_UTF8, codecs.BOM_UTF16_LE])
def test_a_text_of_next_to_nothing(data: bytes) -> None:
    assert decode(data, "x").text in {"", "\n", "a"}


def test_an_old_code_page_is_refused_by_its_line_and_not_quoted() -> None:
    with pytest.raises(
        InventoryError, match=r"^wifi:2: this line contains a character that is not valid UTF-8.* Save the file"
    ) as caught:
        decode("korrektes\nPférd 42".encode("cp1252"), "wifi")
    assert "rd" not in str(caught.value).partition("Save")[0].replace("older", "")


def test_half_a_character_of_utf_16_is_refused() -> None:
    with pytest.raises(InventoryError, match="begins like UTF-16, but is not valid"):
        decode("Pferd".encode("utf-16")[:-1], "wifi")


@pytest.mark.parametrize("start", [b"", bytes(1), bytes(2), bytes(7), codecs.BOM_UTF8])
def test_bytes_that_are_no_text_survive_where_they_may(start: bytes) -> None:
    """A power cut can leave zeros in a file to which lines are appended later."""
    data = start + b"pi1 ssh-ed25519 AAAA M\xfcller\n"
    document = decode(data, "known_hosts", lenient=True)
    assert document.encode(document.text) == data
