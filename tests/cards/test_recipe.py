"""The recipes in `images/`, and what is no recipe."""

from __future__ import annotations

import datetime

import pytest

from picluster.cards.builtin_recipes import load_image_recipes
from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.recipe import BOARDS, Recipe, parse_recipe
from picluster.errors import ImageError
from tests.cards.cards import BOOKWORM, TRIXIE, UBUNTU

GOOD = """
title = "An image"
mechanism = "systemd"
architecture = "arm64"
boards = ["pi4"]
listed_as = "https://example.org/*/image-*.img.xz"
"""
LISTED = {
    "trixie-arm64": "raspios_lite_arm64/images/raspios_lite_arm64-2026-06-19/2026-06-18-raspios-trixie-arm64-lite.img.xz",
    "trixie-armhf": "raspios_lite_armhf/images/raspios_lite_armhf-2026-06-19/2026-06-18-raspios-trixie-armhf-lite.img.xz",
    "bookworm-arm64": "raspios_oldstable_lite_arm64/images/raspios_oldstable_lite_arm64-2026-04-14/"
    "2026-04-13-raspios-bookworm-arm64-lite.img.xz",
    "bookworm-armhf": "raspios_oldstable_lite_armhf/images/raspios_oldstable_lite_armhf-2026-04-14/"
    "2026-04-13-raspios-bookworm-armhf-lite.img.xz",
}
OTHERS = (
    "raspios_full_arm64/images/raspios_full_arm64-2026-06-19/2026-06-18-raspios-trixie-arm64-full.img.xz",
    "raspios_arm64/images/raspios_arm64-2026-06-19/2026-06-18-raspios-trixie-arm64.img.xz",
    "raspios_oldstable_lite_arm64/images/raspios_oldstable_lite_arm64-2025-05-07/"
    "2025-05-06-raspios-bullseye-arm64-lite.img.xz",
)
UBUNTU_URL = "https://cdimage.ubuntu.com/releases/noble/release/ubuntu-24.04.4-preinstalled-server-arm64+raspi.img.xz"
SERVER = "https://downloads.raspberrypi.com/"


def by_key(key: str) -> Recipe:
    return next(recipe for recipe in load_image_recipes() if recipe.key == key)


def test_each_image_of_the_official_list_has_its_one_recipe() -> None:
    """Addresses as they stood in it."""
    urls = {key: SERVER + path for key, path in LISTED.items()} | {"ubuntu-arm64": UBUNTU_URL}
    for key, url in urls.items():
        assert [recipe.key for recipe in load_image_recipes() if recipe.matches_url(url)] == [key]
    for path in OTHERS:
        assert not any(recipe.matches_url(SERVER + path) for recipe in load_image_recipes())
    assert set(urls) == {recipe.key for recipe in load_image_recipes()}


def test_every_board_has_an_image() -> None:
    assert {board for recipe in load_image_recipes() for board in recipe.boards} == set(BOARDS)
    assert all("pi0" not in recipe.boards for recipe in load_image_recipes() if recipe.architecture == "arm64")


def test_no_image_that_may_start_too_early() -> None:
    assert by_key("trixie-arm64").since == by_key("trixie-armhf").since == datetime.date(2025, 12, 1)


def test_a_recipe_and_its_image_agree() -> None:
    assert by_key("trixie-arm64").confirm_mechanism(TRIXIE) is Mechanism.CLOUD_INIT
    assert by_key("bookworm-armhf").confirm_mechanism(BOOKWORM) is Mechanism.SYSTEMD
    assert by_key("ubuntu-arm64").confirm_mechanism(UBUNTU) is Mechanism.UBUNTU


def test_where_they_do_not_it_is_an_error_that_says_what_was_seen() -> None:
    with pytest.raises(ImageError, match=r"customised by cloudinit-rpi.*this one uses systemd.*2026-04-13.*firstboot"):
        by_key("trixie-arm64").confirm_mechanism(BOOKWORM)


def test_what_is_read_is_what_stands_there() -> None:
    expected = Recipe("x", "An image", Mechanism.SYSTEMD, "arm64", ("pi4",), "https://example.org/*/image-*.img.xz")
    assert parse_recipe(GOOD, "images/x.toml") == expected


@pytest.mark.parametrize(
    ("old", "new", "says"),
    [
        ("title", "titel", "titel, title"),
        ('"systemd"', '"magic"', "magic"),
        ('["pi4"]', '["pi9"]', "pi9"),
        ('["pi4"]', "[]", "none"),
        ('["pi4"]', '"pi4"', "boards"),
        ('"arm64"', '"riscv"', "architecture"),
        ("boards", 'since = "soon"\nboards', "soon"),
        ("title =", "title", "not valid TOML"),
    ],
)
def test_what_is_no_recipe_is_refused(old: str, new: str, says: str) -> None:
    with pytest.raises(ImageError, match=says):
        parse_recipe(GOOD.replace(old, new, 1), "x.toml")
