"""`picluster image list` and `fetch`, as people run them: with a list, an image and a cache of our own."""

from __future__ import annotations

import json
import lzma
import os
import pty
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import pytest

from picluster.cards.builtin_recipes import load_image_recipes
from picluster.lab.processes import build_lab_environment
from tests.cards.flashing.test_fetch import sha256
from tests.patience import until
from tests.support.verbs import call
from tests.support.web_server import Page, Server, serving

pytestmark = pytest.mark.slow

PICLUSTER = [sys.executable, "-m", "picluster.cli.main", "image"]
NAME = "2026-09-15-own-lite.img.xz"
CONTENT = (
    bytes(446)
    + b"\x80\0\0\0\x0c\0\0\0\0\x40\0\0\0\0\x10\0"  # FAT32, from 8 MiB on, 512 MiB
    + bytes(48)
    + b"\x55\xaa"
    + os.urandom(300_000)
    + bytes(700_000)
)
FILE = lzma.compress(CONTENT, preset=0)


@pytest.fixture
def server() -> Iterator[Server]:
    entry = {
        "name": "Own Lite",
        "release_date": "2026-09-15",
        "image_download_size": len(FILE),
        "extract_size": len(CONTENT),
        "extract_sha256": sha256(CONTENT),
        "init_format": "cloudinit-rpi",
    }
    with serving({f"/{NAME}": Page(FILE)}) as one:
        entry["url"] = f"{one.base}/{NAME}"
        one.pages["/list.json"] = Page(json.dumps({"os_list": [entry]}).encode())
        yield one


@pytest.fixture
def place(tmp_path: Path, server: Server) -> Path:
    """A directory with a recipe of one's own."""
    (tmp_path / "own.toml").write_text(
        f"""
        title = "My own system"
        mechanism = "cloudinit-rpi"
        architecture = "arm64"
        boards = ["pi4", "pi5"]
        listed_as = "{server.base}/*-own-lite.img.xz"
        """
    )
    return tmp_path


def picluster(place: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return call("image", *words, cwd=place, **surroundings(place))


def surroundings(place: Path) -> Mapping[str, str]:
    return {**build_lab_environment(), "XDG_CACHE_HOME": str(place / "cache"), "TERM": "xterm"}


def cached(place: Path) -> Path:
    return place / "cache" / "picluster" / "images" / NAME


# ── fetch ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_an_image_is_fetched_once(place: Path, server: Server) -> None:
    words = ("fetch", "own.toml", "--from", f"{server.base}/list.json")
    first = picluster(place, *words)
    assert first.returncode == 0
    assert (
        first.stdout == f"{cached(place)}: My own system, released 2026-09-15; downloaded; file and content match the list\n"
    )
    assert first.stderr.splitlines() == [
        f"{NAME}: downloading, {len(FILE) / 1000:.0f} kB",
        f"{NAME}: checking the file, {len(FILE) / 1000:.0f} kB",
        f"{NAME}: checking the content, 1.0 MB",
    ]
    again = picluster(place, *words, "--json")
    assert (again.returncode, again.stderr) == (0, "")
    assert json.loads(again.stdout) == {
        "path": str(cached(place)),
        "file": NAME,
        "date": "2026-09-15",
        "recipe": "own",
        "size": len(FILE),
        "sha256": sha256(FILE),
        "content_size": len(CONTENT),
        "content_sha256": sha256(CONTENT),
        "anew": False,
    }


def test_without_the_network_what_is_here_is_taken(place: Path, server: Server) -> None:
    words = ("fetch", "own.toml", "--from", f"{server.base}/list.json")
    picluster(place, *words)
    server.pages.clear()
    done = picluster(place, *words)
    assert done.returncode == 0
    assert "404" in done.stderr
    assert "already downloaded and verified" in done.stdout


def test_what_is_wrong_is_told_and_ends_with_2(place: Path, server: Server) -> None:
    server.pages[f"/{NAME}"].data = FILE[:-1] + b"\0"
    done = picluster(place, "fetch", "own.toml", "--from", f"{server.base}/list.json")
    assert (done.returncode, done.stdout) == (2, "")
    assert done.stderr.splitlines()[-1].startswith("picluster image: ")
    assert f"moved to {cached(place)}.wrong; run the command again" in done.stderr


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["fetch", "--from", "http://127.0.0.1:9/list.json"], "The cache has no image of trixie-arm64"),
        (["fetch", "trixie"], "there is no recipe trixie and no file of that name. Recipes: bookworm-arm64"),
        (["fetch", "own.toml", "--from", "ftp://example.com/list.json"], "expected a URL that starts with https://"),
        (["fetch", "own.toml", "--from", "list.json"], "expected a URL that starts with https://"),
        (["fetch", "broken.toml"], "broken.toml: "),
        (["fetch", "empty.img"], "empty.img is not an SD card image: it has no partition table"),
        (["fetch", "cache"], "cache cannot be read: Is a directory"),
        (["list", "--from", "x"], "expected a URL that starts with https://"),
    ],
)
def test_wrong_words_are_explained(place: Path, words: list[str], said: str) -> None:
    (place / "broken.toml").write_text("title = 5")
    (place / "empty.img").touch()
    (place / "cache").mkdir()
    done = picluster(place, *words)
    assert (done.returncode, done.stdout) == (2, "")
    assert said in done.stderr
    assert "Traceback" not in done.stderr


def test_a_file_of_ones_own_is_read_to_its_end(place: Path) -> None:
    (place / "mine").write_bytes(FILE)
    done = picluster(place, "fetch", "mine", "--json")
    assert done.returncode == 0
    assert json.loads(done.stdout) == {
        "path": "mine",
        "format": ".xz",
        "content_size": len(CONTENT),
        "content_sha256": sha256(CONTENT),
    }
    assert "complete; 1.0 MB of content" in picluster(place, "fetch", "mine").stdout
    (place / "mine").write_bytes(FILE[:100_000] + b"\0" + FILE[100_001:])
    broken = picluster(place, "fetch", "mine")
    assert (broken.returncode, broken.stdout) == (2, "")
    assert "mine is damaged" in broken.stderr


def test_a_file_without_a_boot_partition_is_no_use(place: Path) -> None:
    (place / "disk.img").write_bytes(bytes(510) + b"\x55\xaa")
    done = picluster(place, "fetch", "disk.img")
    assert done.returncode == 2
    assert "the first partition of this image is not FAT" in done.stderr


def test_ctrl_c_says_what_is_kept_and_the_next_fetch_goes_on(place: Path, server: Server) -> None:
    words = ["fetch", "own.toml", "--from", f"{server.base}/list.json"]
    server.pages[f"/{NAME}"].stalls_after = 100_000
    part = cached(place).with_name(f"{NAME}.part")
    with subprocess.Popen(
        [*PICLUSTER, *words], cwd=place, env=surroundings(place), stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as process:
        until(lambda: part.exists() and part.stat().st_size == 100_000, "it has come so far")
        process.send_signal(signal.SIGINT)
        _, said = process.communicate(timeout=30)
    assert process.returncode == 130
    assert "interrupted; 100 kB of 30" in said
    assert "downloaded; run the command again to resume" in said
    server.pages[f"/{NAME}"].stalls_after = None
    assert picluster(place, *words).returncode == 0
    assert server.ranges()[-1] == "bytes=100000-"


def test_on_a_terminal_a_line_moves_and_makes_room(place: Path, server: Server) -> None:
    server.pages[f"/{NAME}"].stalls_after = 150_000
    own, other = pty.openpty()
    with subprocess.Popen(
        [*PICLUSTER, "fetch", "own.toml", "--from", f"{server.base}/list.json"],
        cwd=place,
        env={**surroundings(place), "COLUMNS": "120"},
        stdin=other,
        stdout=subprocess.PIPE,
        stderr=other,
        text=True,
    ) as process:
        os.close(other)
        shown = b""
        while b" % of " not in shown:
            shown += os.read(own, 4096)
        process.send_signal(signal.SIGINT)
        process.communicate(timeout=30)
    assert process.returncode == 130
    text = shown.decode(errors="replace")
    assert NAME in text
    assert "downloading" in text
    os.close(own)


# ── list ────────────────────────────────────────────────────────────────────────────────────────────────────────────────


OFFICIAL = load_image_recipes()[0]
NEWEST = OFFICIAL.listed_as.replace("*", "2026-09-15")


@pytest.fixture
def address(server: Server) -> str:
    """Of a list that has the first of the official recipes."""
    [entry] = json.loads(server.pages["/list.json"].data)["os_list"]
    entry |= {"url": NEWEST, "init_format": OFFICIAL.mechanism.value}
    server.pages["/official.json"] = Page(json.dumps({"os_list": [entry]}).encode())
    return f"{server.base}/official.json"


def test_the_list_shows_every_recipe_with_what_is_new_and_what_is_here(place: Path, address: str) -> None:
    done = picluster(place, "list", "--from", address)
    assert (done.returncode, done.stderr) == (0, "")
    for recipe in load_image_recipes():
        assert f"{recipe.key} " in done.stdout
    assert f"newest: 2026-09-15, {len(FILE) / 1000:.0f} kB · cached: none" in done.stdout

    answer = rows(picluster(place, "list", "--from", address, "--json"))
    first, *others = answer["images"]
    assert first["newest"]["url"] == NEWEST
    assert first["boards"] == list(OFFICIAL.boards)
    assert first["here"] == []
    assert all(row["newest"] is None and "is not in the list" in row["why"] for row in others)
    assert answer["unreached"] is None


def test_without_the_network_the_list_says_so_and_is_that_of_last_time(place: Path, server: Server, address: str) -> None:
    picluster(place, "list", "--from", address)
    server.pages.clear()
    done = picluster(place, "list", "--from", address)
    assert done.returncode == 0
    assert "Using the cached list from 20" in done.stderr
    assert "newest: 2026-09-15" in done.stdout
    never = picluster(place, "list", "--from", f"{server.base}/never.json")
    assert never.returncode == 0
    assert "404" in never.stderr
    assert "newest: unknown" in never.stdout


def rows(done: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    assert done.returncode == 0
    answer: dict[str, Any] = json.loads(done.stdout)
    return answer
