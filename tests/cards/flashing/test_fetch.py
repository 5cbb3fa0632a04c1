"""A recipe's newest release on its way into the cache: a real server, real files, and what can be wrong with them."""

from __future__ import annotations

import datetime
import hashlib
import io
import json
import lzma
import random
import zipfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import pytest

from picluster.cards.first_boot_kind import Mechanism
from picluster.cards.flashing.card_progress import Gauge, Progress
from picluster.cards.flashing.fetch import CHECKING, CHECKING_CONTENT, DOWNLOADING, RESERVE_BYTES, FetchedImage, ImageFetcher
from picluster.cards.recipe import Recipe
from picluster.cards.system.decompression import examine_image_file
from picluster.cards.system.downloads import Web
from picluster.cards.system.image_cache import ImageCache
from picluster.errors import ImageError
from tests.support.web_server import Page, Server, serving

NAME = "2026-09-15-system-lite.img.xz"
LIST = "/list.json"


def image(seed: int = 1) -> bytes:
    noise = random.Random(seed).randbytes(300_000)
    return bytes(510) + b"\x55\xaa" + noise + bytes(1_000_000)


CONTENT = image()
FILE = lzma.compress(CONTENT, preset=0)


def sha256(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


@dataclass
class Stall:
    """A server with a list and an image, a cache, and what is told."""

    server: Server
    cache: ImageCache
    told: list[Progress] = field(default_factory=list)
    said: list[str] = field(default_factory=list)

    @property
    def recipe(self) -> Recipe:
        pattern = f"{self.server.base}/images/*-system-lite.img.xz"
        return Recipe("system", "A system", Mechanism.CLOUD_INIT, "arm64", ("pi5",), pattern)

    @property
    def page(self) -> Page:
        return self.server.pages[f"/images/{NAME}"]

    def offer(self, file: bytes = FILE, content: bytes = CONTENT, name: str = NAME, **changes: Any) -> None:
        """Put it on the server, and into the list."""
        entry = {
            "name": "System Lite",
            "url": f"{self.server.base}/images/{name}",
            "release_date": name[:10],
            "image_download_size": len(file),
            "image_download_sha256": sha256(file),
            "extract_size": len(content),
            "extract_sha256": sha256(content),
            **changes,
        }
        self.server.pages[f"/images/{name}"] = Page(file)
        self.server.pages[LIST] = Page(json.dumps({"os_list": [entry]}).encode())

    def fetch(self) -> FetchedImage:
        return self.fetcher().fetch(self.recipe)

    def fetcher(self) -> ImageFetcher:
        web = Web(plain=True, patience_s=10.0, pause=lambda _: None)
        return ImageFetcher(
            web, self.cache, examine_image_file, self.told.append, self.said.append, f"{self.server.base}{LIST}"
        )

    def names(self) -> list[str]:
        return sorted(path.name for path in self.cache.directory.iterdir() if path.is_file())

    def asked(self) -> list[str]:
        asked = [path for path, _ in self.server.asked]
        self.server.asked.clear()
        return asked


@pytest.fixture
def stall(tmp_path: Path) -> Iterator[Stall]:
    with serving({}) as server:
        made = Stall(server, ImageCache(tmp_path))
        made.offer()
        yield made


# ── all is well ─────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_an_image_is_fetched_checked_and_read(stall: Stall) -> None:
    fetched = stall.fetch()
    assert fetched.anew
    image = fetched.image
    assert (image.name, image.size, image.sha256) == (NAME, len(CONTENT), sha256(CONTENT))
    with image.open() as stream:
        assert stream.read() == CONTENT
    assert fetched.kept.date == datetime.date(2026, 9, 15)
    assert stall.names() == [NAME, f"{NAME}.json"]
    assert stall.said == []


def test_it_is_told_how_far_it_is(stall: Stall) -> None:
    stall.fetch()
    last = {one.doing: one for one in stall.told}
    assert list(last) == [DOWNLOADING, CHECKING, CHECKING_CONTENT]
    assert [(one.done, one.of) for one in last.values()] == [(len(FILE),) * 2, (len(FILE),) * 2, (len(CONTENT),) * 2]


def test_what_is_here_is_neither_fetched_nor_checked_again(stall: Stall) -> None:
    first = stall.fetch()
    stall.asked()
    stall.told.clear()
    again = stall.fetch()
    assert (again.anew, again.kept, again.image) == (False, first.kept, first.image)
    assert stall.asked() == [LIST], "there could have been a newer one"
    assert stall.told == []


def test_a_newer_release_is_fetched_and_the_old_one_stays(stall: Stall) -> None:
    stall.fetch()
    newer = image(2)
    stall.offer(lzma.compress(newer, preset=0), newer, "2026-10-06-system-lite.img.xz")
    assert stall.fetch().image.name == "2026-10-06-system-lite.img.xz"
    assert [kept.date.month for kept in stall.cache.list_records()] == [10, 9]


def test_a_list_without_a_digest_of_the_file_is_enough(stall: Stall) -> None:
    """Its content is what counts."""
    stall.offer(image_download_sha256=None)
    assert stall.fetch().kept.sha256 == sha256(FILE)


def test_an_interrupted_fetch_goes_on(stall: Stall) -> None:
    """Ctrl-C in the middle of a download."""

    def interrupt(progress: Progress) -> None:
        if progress.done > 100_000:
            raise KeyboardInterrupt

    web = Web(plain=True)
    fetcher = ImageFetcher(web, stall.cache, examine_image_file, interrupt, stall.said.append, f"{stall.server.base}{LIST}")
    with pytest.raises(KeyboardInterrupt):
        fetcher.fetch(stall.recipe)
    kept = stall.cache.path(f"{NAME}.part").stat().st_size
    assert 100_000 < kept < len(FILE)
    stall.server.asked.clear()
    assert stall.fetch().anew
    assert stall.server.ranges() == [None, f"bytes={kept}-"]
    assert stall.told[0].done == kept


def test_several_fetch_at_once_and_one_does_the_work(stall: Stall) -> None:
    with ThreadPoolExecutor(4) as pool:
        outcomes = [one.result() for one in [pool.submit(stall.fetch) for _ in range(4)]]
    assert [outcome.anew for outcome in outcomes].count(True) == 1
    assert stall.asked().count(f"/images/{NAME}") == 1
    assert stall.names() == [NAME, f"{NAME}.json"]


def test_a_file_that_somebody_has_laid_there_is_checked_and_taken(stall: Stall) -> None:
    stall.cache.directory.mkdir(exist_ok=True)
    stall.cache.path(NAME).write_bytes(FILE)
    assert stall.fetch().anew
    assert stall.asked() == [LIST]
    assert "has not been checked" in stall.said[0]
    assert not stall.fetch().anew


# ── something is wrong ──────────────────────────────────────────────────────────────────────────────────────────────────


def test_another_file_than_the_list_says_is_set_aside_and_the_next_fetch_begins_anew(stall: Stall) -> None:
    good = stall.page.data
    stall.page.data = FILE[:-1] + b"\0"
    with pytest.raises(ImageError, match=r"SHA-256 mismatch.*moved to .*\.wrong.*run the command again"):
        stall.fetch()
    assert stall.names() == [f"{NAME}.wrong"]
    stall.page.data = good
    assert stall.fetch().anew
    assert stall.server.ranges()[-1] is None


def test_another_content_than_the_list_says_is_set_aside(stall: Stall) -> None:
    """The file is what the list says, and yet it is not what was meant."""
    stall.offer(extract_sha256="0" * 64)
    with pytest.raises(ImageError, match=f"content mismatch for {NAME}.*{sha256(CONTENT)}.*moved to"):
        stall.fetch()
    assert stall.cache.list_records() == []


@pytest.mark.parametrize("size", [1, len(CONTENT) - 1, len(CONTENT) + 1])
def test_another_size_than_the_list_says_is_set_aside(stall: Stall, size: int) -> None:
    stall.offer(extract_size=size)
    with pytest.raises(ImageError, match="content mismatch"):
        stall.fetch()


@pytest.mark.parametrize("file", [b"<html>Please log in</html>", FILE[:-2000], b"PK\x05\x06" + bytes(18)])
def test_what_is_no_image_is_set_aside_though_the_list_says_so(stall: Stall, file: bytes) -> None:
    stall.offer(file)
    with pytest.raises(ImageError, match="moved to"):
        stall.fetch()


def test_a_file_of_another_size_is_not_fetched(stall: Stall) -> None:
    stall.offer(image_download_size=len(FILE) + 5)
    with pytest.raises(ImageError, match="but the list says"):
        stall.fetch()
    assert stall.names() == []


def test_a_file_that_somebody_has_laid_there_and_is_wrong_is_set_aside(stall: Stall) -> None:
    stall.cache.path(NAME).write_bytes(b"something else")
    with pytest.raises(ImageError, match=r"is 14 bytes, expected \d+.*moved to"):
        stall.fetch()
    assert stall.cache.path(f"{NAME}.wrong").read_bytes() == b"something else"
    assert stall.fetch().anew


def test_an_image_that_changed_after_it_was_checked_is_not_believed(stall: Stall) -> None:
    path = stall.fetch().image.path
    path.write_bytes(bytes(len(FILE)))
    with pytest.raises(ImageError, match="SHA-256 mismatch"):
        stall.fetch()


def test_where_there_is_no_room_nothing_is_begun(stall: Stall) -> None:
    class Crowded(ImageCache):
        def measure_room(self) -> int:
            return RESERVE_BYTES + len(FILE) - 1

    stall.cache = Crowded(stall.cache.directory)
    with pytest.raises(
        ImageError, match=r"needs 67\.\d MB in .*but only 67\.\d MB are free\. Delete files there, or set XDG_CACHE_HOME"
    ):
        stall.fetch()
    assert stall.asked() == [LIST]
    assert stall.names() == []


# ── without a network ───────────────────────────────────────────────────────────────────────────────────────────────────


def test_without_the_server_the_list_is_that_of_last_time(stall: Stall) -> None:
    stall.fetch()
    stall.server.pages.clear()
    fetcher = stall.fetcher()
    assert fetcher.find_newest(stall.recipe).file_name == NAME
    assert "Using the cached list from 20" in fetcher.unreached
    assert not fetcher.fetch(stall.recipe).anew
    assert stall.said == [fetcher.unreached]


def test_without_any_list_the_newest_that_is_here_is_taken(stall: Stall) -> None:
    stall.fetch()
    stall.server.pages.clear()
    for path in (stall.cache.directory / "lists").iterdir():
        path.unlink()
    fetched = stall.fetch()
    assert (fetched.anew, fetched.image.name) == (False, NAME)
    assert "Using the newest cached image, from 2026-09-15" in stall.said[0]


def test_without_anything_it_is_told(stall: Stall) -> None:
    stall.server.pages.clear()
    fetcher = stall.fetcher()
    with pytest.raises(ImageError, match="404"):
        fetcher.fetch(stall.recipe)
    assert "404" in fetcher.unreached, "`picluster image list` tells it"


def test_a_list_that_is_broken_now_is_not_kept_as_the_last_one(stall: Stall) -> None:
    stall.fetch()
    stall.server.pages[LIST] = Page(b"<html>Please log in</html>")
    fetched = stall.fetch()
    assert not fetched.anew
    assert "expected JSON" in stall.said[0]
    stall.server.pages.clear()
    assert stall.fetcher().find_newest(stall.recipe).file_name == NAME


def test_a_list_is_asked_for_once(stall: Stall) -> None:
    fetcher = stall.fetcher()
    for _ in range(3):
        fetcher.find_newest(stall.recipe)
    assert stall.asked() == [LIST]


# ── containers ──────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_zip_is_as_good(stall: Stall) -> None:
    made = io.BytesIO()
    with zipfile.ZipFile(made, "w") as archive:
        archive.writestr("system.img", CONTENT)
    stall.offer(made.getvalue())
    assert stall.fetch().image.size == len(CONTENT)


# ── progress ────────────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_gauge_knows_the_rate_and_the_time_that_is_left() -> None:
    now = [0.0]
    gauge = Gauge(lambda: now[0])
    assert (gauge.rate, gauge.left_s) == (0.0, None)
    for second in range(5):
        now[0] = float(second)
        gauge.update(Progress("system.img", DOWNLOADING, 500 + 100 * second, 1400))
    assert (gauge.rate, gauge.left_s, gauge.took_s) == (100.0, 5.0, 4.0)
    now[0] = 6.0
    gauge.update(Progress("system.img", CHECKING, 0, None))
    assert (gauge.rate, gauge.left_s, gauge.took_s) == (0.0, None, 0.0)
    now[0] = 7.0
    gauge.update(Progress("system.img", CHECKING, 50, None))
    assert (gauge.rate, gauge.left_s) == (50.0, None)
