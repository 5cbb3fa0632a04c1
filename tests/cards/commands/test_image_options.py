import pytest

from picluster.cards.commands.image_choice import choose_image_name, resolve_image_name
from picluster.cards.recipe import BOARDS
from picluster.errors import ImageError


@pytest.mark.parametrize("board", BOARDS)
def test_each_board_gets_an_image_that_boots_on_it(board):
    assert board in resolve_image_name(choose_image_name(None, board)).boards


def test_the_default_has_64_bits_where_the_board_has():
    assert [choose_image_name(None, board) for board in (None, "pi5", "pi0")] == [
        "trixie-arm64",
        "trixie-arm64",
        "trixie-armhf",
    ]


def test_an_image_that_does_not_boot_on_the_board_is_refused():
    with pytest.raises(
        ImageError, match=r"does not boot on a Raspberry Pi Zero and Zero W\. Compatible images: .*trixie-armhf"
    ):
        choose_image_name("ubuntu-arm64", "pi0")


def test_a_file_is_taken_as_it_is(tmp_path):
    (tmp_path / "own.img").touch()
    assert choose_image_name(str(tmp_path / "own.img"), "pi0") == str(tmp_path / "own.img")
