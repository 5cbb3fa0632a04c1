"""Downloads from a real server, which cuts lines, changes files, knows no ranges, lies and stalls."""

from __future__ import annotations

import itertools
import random
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from picluster.cards.system.downloads import TRIES, UnansweredError, Web
from picluster.cards.system.image_cache import ImageCache
from picluster.errors import ImageError
from picluster.lab.processes import build_lab_environment
from tests.patience import PATIENCE_S, until
from tests.support.web_server import CERTIFICATE, Page, Server, serving

DATA = random.Random(5).randbytes(300_000)
OTHER = random.Random(6).randbytes(300_000)
NAME = "system.img.xz"


def web(pauses: list[float] | None = None) -> Web:
    """It does not wait between two tries, but for writing down how long it would have."""
    return Web(plain=True, patience_s=10.0, pause=([] if pauses is None else pauses).append)


@pytest.fixture
def server() -> Iterator[Server]:
    with serving({}) as one:
        yield one


@pytest.fixture
def cache(tmp_path: Path) -> ImageCache:
    return ImageCache(tmp_path / "images")


def nobody() -> None:
    raise AssertionError("nobody else is here")


def fetched(server: Server, cache: ImageCache, page: Page, client: Web | None = None, size: int = len(DATA)) -> bytes:
    server.pages[f"/{NAME}"] = page
    told: list[int] = []
    url = f"{server.base}/{NAME}"
    with cache.lock_download(NAME, url, nobody) as part:
        (client or web()).fetch(url, part, size, told.append)
        assert told
        assert told[-1] == part.size
        return part.path.read_bytes()


def begun(cache: ImageCache, server: Server, data: bytes, mark: str) -> None:
    """As an earlier run left it."""
    with cache.lock_download(NAME, f"{server.base}/{NAME}", nobody) as part:
        part.restart(mark)
        part.append(data)


# ── what breaks on the way ──────────────────────────────────────────────────────────────────────────────────────────────


def test_a_proxy_is_asked_for_other_machines_only(
    server: Server, cache: ImageCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    with serving({}) as proxy:
        monkeypatch.setenv("http_proxy", proxy.base)
        assert fetched(server, cache, Page(DATA)) == DATA
        url = "http://images.invalid/os.img"
        proxy.pages[url] = Page(b"by proxy")
        with cache.lock_download("os.img", url, nobody) as part:
            web().fetch(url, part, 8, lambda _: None)
            assert part.path.read_bytes() == b"by proxy"


def test_all_of_it_comes_in_one_piece(server: Server, cache: ImageCache) -> None:
    assert fetched(server, cache, Page(DATA)) == DATA
    assert server.ranges() == [None]


@pytest.mark.parametrize("page", [Page(DATA), Page(DATA, etag=False, modified="Tue, 15 Sep 2026 10:00:00 GMT")])
def test_a_line_that_is_cut_goes_on_where_it_was(server: Server, cache: ImageCache, page: Page) -> None:
    page.cuts = [100_000, 50_000, 0]
    pauses: list[float] = []
    assert fetched(server, cache, page, web(pauses)) == DATA
    assert server.ranges() == [None, "bytes=100000-", "bytes=150000-", "bytes=150000-"]
    assert {headers.get("If-Range") for _, headers in server.asked[1:]} == {page.tag if page.etag else page.modified}
    assert pauses == [1.0, 1.0, 3.0], "longer where nothing came"


def test_the_next_run_goes_on_where_the_last_one_was_cut(server: Server, cache: ImageCache) -> None:
    page = Page(DATA, cuts=[200_000, *[0] * (TRIES - 1)])
    with pytest.raises(ImageError, match="200000 of 300000 bytes downloaded; run the command again"):
        fetched(server, cache, page)
    server.asked.clear()
    assert fetched(server, cache, page) == DATA
    assert server.ranges() == ["bytes=200000-"]


def test_what_is_whole_is_not_asked_for(server: Server, cache: ImageCache) -> None:
    begun(cache, server, DATA, Page(DATA).tag)
    with cache.lock_download(NAME, f"{server.base}/{NAME}", nobody) as part:
        web().fetch(f"{server.base}/{NAME}", part, len(DATA), lambda _: nobody())
    assert server.asked == []


@pytest.mark.parametrize(
    "page",
    [
        Page(DATA),
        Page(DATA, ranges=False),
        Page(DATA, looks_at_if_range=False),
        Page(DATA, looks_at_if_range=False, content_range="bytes 7-9/10"),
        Page(DATA, looks_at_if_range=False, content_range="nonsense"),
        Page(DATA, etag=False),
    ],
    ids=["it looks at If-Range", "it knows no ranges", "it does not look", "another range", "no range", "it has no mark"],
)
def test_a_file_that_has_changed_is_fetched_anew(server: Server, cache: ImageCache, page: Page) -> None:
    begun(cache, server, OTHER[:100_000], Page(OTHER).tag)
    assert fetched(server, cache, page) == DATA


def test_a_wrong_range_of_the_same_file_is_not_taken(server: Server, cache: ImageCache) -> None:
    begun(cache, server, DATA[:100_000], Page(DATA).tag)
    assert fetched(server, cache, Page(DATA, content_range="bytes 90000-299999/300000")) == DATA


@pytest.mark.parametrize("page", [Page(DATA, etag=False), Page(DATA, weak=True)])
def test_without_a_mark_nothing_can_be_taken_up(server: Server, cache: ImageCache, page: Page) -> None:
    page.cuts = [100_000]
    assert fetched(server, cache, page) == DATA
    assert server.ranges() == [None, None]


def test_what_was_fetched_from_another_address_is_not_gone_on_with(server: Server, cache: ImageCache) -> None:
    with cache.lock_download(NAME, "https://elsewhere.example/system.img.xz", nobody) as part:
        part.restart(Page(DATA).tag)
        part.append(OTHER[:100])
    assert fetched(server, cache, Page(DATA)) == DATA
    assert server.ranges() == [None]


def test_more_than_there_is_begins_anew(server: Server, cache: ImageCache) -> None:
    begun(cache, server, DATA + b"more", Page(DATA).tag)
    assert fetched(server, cache, Page(DATA)) == DATA


def test_a_server_that_has_less_than_is_here_is_asked_anew(server: Server, cache: ImageCache) -> None:
    """It answers 416, then sends what it has, which is not what the list says."""
    begun(cache, server, OTHER[:200_000], Page(DATA[:100_000]).tag)
    with pytest.raises(ImageError, match="is 100000 bytes, but the list says 300000"):
        fetched(server, cache, Page(DATA[:100_000]))
    assert server.ranges() == ["bytes=200000-", None]


def test_chunks_are_put_together(server: Server, cache: ImageCache) -> None:
    assert fetched(server, cache, Page(DATA, length=False)) == DATA


def test_more_than_the_list_says_is_refused(server: Server, cache: ImageCache) -> None:
    with pytest.raises(ImageError, match="larger than its listed size of 300000 bytes"):
        fetched(server, cache, Page(DATA, length=False, extra=b"more"))


def test_a_limit_of_downloads_names_the_login(server: Server) -> None:
    server.pages["/manifest"] = Page(statuses=[429] * 3)
    with pytest.raises(ImageError, match=r"429.*Try again later.*docker login"):
        web().get(f"{server.base}/manifest", 100)


@pytest.mark.parametrize("status", [429, 500, 503])
def test_a_server_that_is_busy_is_asked_again(server: Server, cache: ImageCache, status: int) -> None:
    pauses: list[float] = []
    assert fetched(server, cache, Page(DATA, statuses=[status, status, 200]), web(pauses)) == DATA
    assert pauses == [1.0, 3.0]


def test_a_server_that_stays_busy_is_given_up(server: Server, cache: ImageCache) -> None:
    with pytest.raises(ImageError, match="503"):
        fetched(server, cache, Page(DATA, statuses=[503], always=True))
    assert len(server.asked) == TRIES


@pytest.mark.parametrize("status", [401, 403, 404, 410])
def test_what_is_not_to_be_had_is_asked_for_once(server: Server, cache: ImageCache, status: int) -> None:
    with pytest.raises(ImageError, match=f"cannot download .* {status} ") as raised:
        fetched(server, cache, Page(DATA, statuses=[status], always=True))
    assert "later" not in str(raised.value)
    assert len(server.asked) == 1


# ── servers that stall ──────────────────────────────────────────────────────────────────────────────────────────────────


def impatient() -> Web:
    return Web(plain=True, patience_s=0.1, pause=lambda _: None)


def test_a_server_that_stalls_is_given_up_and_what_came_is_kept(server: Server, cache: ImageCache) -> None:
    def has_stalled() -> bool:
        """On a busy machine the short timeout may come before the first bytes."""
        with pytest.raises(ImageError, match="timed out") as failure:
            fetched(server, cache, Page(DATA, stalls_after=1000), impatient())
        return bool(re.search(r"timed out.*bytes downloaded", str(failure.value)))

    until(has_stalled, "some bytes have come")
    with cache.lock_download(NAME, f"{server.base}/{NAME}", nobody) as part:
        assert DATA.startswith(part.path.read_bytes())
        assert part.size >= 1000
    with pytest.raises(ImageError, match="timed out"):
        impatient().get(f"{server.base}/{NAME}", 1000)


def test_a_server_that_drips_is_given_up(cache: ImageCache) -> None:
    """A byte now and then keeps every timeout of a socket from running out."""
    stop = threading.Event()

    def drip(listener: socket.socket) -> None:
        while not stop.is_set():
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            with closing(connection):
                connection.recv(4096)
                connection.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 300000\r\n\r\n")
                try:
                    while not stop.wait(0.01):
                        connection.sendall(b"x")
                except OSError:
                    continue

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=drip, args=(listener,), daemon=True)
        thread.start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/{NAME}"
        hurried = Web(plain=True, patience_s=60.0, pause=lambda _: None, now_s=itertools.count(step=20).__next__)
        with (
            cache.lock_download(NAME, url, nobody) as part,
            pytest.raises(ImageError, match=r"only \d+ bytes arrived in 60 s"),
        ):
            hurried.fetch(url, part, len(DATA), lambda _: None)
        stop.set()
        listener.shutdown(socket.SHUT_RDWR)
        thread.join()


@pytest.mark.parametrize("said", [b"", b"SSH-2.0-OpenSSH\r\n", b"HTTP/1.1 two hundred\r\n\r\n", b"\xff" * 70_000])
def test_who_does_not_speak_http_is_given_up(said: bytes, cache: ImageCache) -> None:
    def speak(listener: socket.socket) -> None:
        for _ in range(TRIES):
            connection, _ = listener.accept()
            with closing(connection):
                connection.recv(4096)
                connection.sendall(said)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(PATIENCE_S)
        thread = threading.Thread(target=speak, args=(listener,), daemon=True)
        thread.start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/{NAME}"
        with cache.lock_download(NAME, url, nobody) as part, pytest.raises(ImageError, match="cannot download"):
            web().fetch(url, part, len(DATA), lambda _: None)
        thread.join()


def test_nobody_there_is_told(cache: ImageCache) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
    with pytest.raises(ImageError, match=r"cannot download .*: Connection refused"):
        web().get(f"http://127.0.0.1:{port}/list.json", 1000)
    assert not cache.directory.exists()


# ── where it leads ──────────────────────────────────────────────────────────────────────────────────────────────────────


def test_redirections_are_followed(server: Server, cache: ImageCache) -> None:
    server.pages |= {"/there": Page(DATA)}
    assert fetched(server, cache, Page(redirect="/there")) == DATA
    assert [path for path, _ in server.asked] == [f"/{NAME}", "/there"]


def test_a_loop_of_redirections_ends(server: Server, cache: ImageCache) -> None:
    server.pages |= {"/there": Page(redirect=f"/{NAME}")}
    with pytest.raises(ImageError, match="redirects"):
        fetched(server, cache, Page(redirect="/there"))


@pytest.mark.parametrize(
    "target", ["file:///etc/passwd", "ftp://127.0.0.1/x", "//user@127.0.0.1/x", "http://[bad/", "data:,x"]
)
def test_a_redirection_leads_nowhere_else(server: Server, cache: ImageCache, target: str) -> None:
    with pytest.raises(ImageError, match="cannot download from"):
        fetched(server, cache, Page(redirect=target))


def test_plain_http_is_asked_only_where_somebody_says_so(server: Server) -> None:
    server.pages["/list.json"] = Page(b"{}")
    assert web().get(f"{server.base}/list.json", 100) == b"{}"
    with pytest.raises(ImageError, match="expected a URL that starts with https://"):
        Web().get(f"{server.base}/list.json", 100)


FROM_HTTPS = """
import sys
from picluster.cards.system.downloads import UnansweredError, Web
from picluster.errors import ImageError
for path in ("/list.json", "/down"):
    try:
        print(Web(plain=True).get(sys.argv[1] + path, 100))
    except ImageError as error:
        print(error)
"""


@pytest.mark.needs("openssl")
def test_https_is_believed_with_a_certificate_and_never_leads_to_http(server: Server, tmp_path: Path) -> None:
    server.pages["/list.json"] = Page(b"plain")
    key, certificate, both = tmp_path / "key", tmp_path / "certificate", tmp_path / "both"
    subject = ["-subj", "/CN=127.0.0.1", "-addext", "subjectAltName=IP:127.0.0.1"]
    command = [*CERTIFICATE, *subject, "-keyout", str(key), "-out", str(certificate)]
    subprocess.run(command, check=True, capture_output=True, timeout=60)
    both.write_bytes(key.read_bytes() + certificate.read_bytes())

    pages = {"/list.json": Page(b"{}"), "/down": Page(redirect=f"{server.base}/list.json")}
    with serving(pages, both) as safe:
        ask = [sys.executable, "-c", FROM_HTTPS, safe.base]

        def said(**more: str) -> list[str]:
            done = subprocess.run(
                ask, env={**build_lab_environment(), **more}, capture_output=True, text=True, check=True, timeout=60
            )
            return done.stdout.splitlines()

        assert all("invalid certificate" in line and "SSL_CERT_FILE" in line and "clock" not in line for line in said())
        assert said(SSL_CERT_FILE=str(certificate)) == [
            "b'{}'",
            f"cannot download from {server.base}/list.json: expected a URL that starts with https://",
        ]
    assert server.asked == []


# ── short documents ─────────────────────────────────────────────────────────────────────────────────────────────────────


def test_a_document_is_bounded_and_whole(server: Server) -> None:
    server.pages |= {
        "/long": Page(DATA),
        "/cut": Page(DATA, cuts=[10] * TRIES),
        "/exact": Page(DATA),
        "/chunks": Page(DATA, length=False),
    }
    assert web().get(f"{server.base}/exact", len(DATA)) == web().get(f"{server.base}/chunks", len(DATA)) == DATA
    with pytest.raises(ImageError, match="larger than the expected 299999 bytes"):
        web().get(f"{server.base}/long", len(DATA) - 1)
    with pytest.raises(ImageError, match="closed unexpectedly"):
        web().get(f"{server.base}/cut", len(DATA))


NO_ROOM = """
import resource, sys
from pathlib import Path
from picluster.cards.system.downloads import UnansweredError, Web
from picluster.cards.system.image_cache import ImageCache
from picluster.errors import ImageError
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
with ImageCache(Path(sys.argv[2])).lock_download("system.img.xz", sys.argv[1], print) as part:
    try:
        Web(plain=True).fetch(sys.argv[1], part, 300_000, lambda _: None)
    except ImageError as error:
        print(error)
    print(part.size)
"""


def test_a_file_that_takes_no_more_is_told_and_is_no_broken_line(server: Server, tmp_path: Path) -> None:
    server.pages[f"/{NAME}"] = Page(DATA)
    command = [sys.executable, "-c", NO_ROOM, f"{server.base}/{NAME}", str(tmp_path)]
    done = subprocess.run(command, env=build_lab_environment(), capture_output=True, text=True, check=True, timeout=60)
    error, size = done.stdout.splitlines()
    assert "cannot be written: File too large. Set XDG_CACHE_HOME" in error
    assert size == "100000"
    assert len(server.asked) == 1


def ask_in_any_way(way, server, cache, page, pauses):
    server.pages["/document"] = page
    return (
        fetched(server, cache, page, web(pauses)) if way == "file" else web(pauses).get(f"{server.base}/document", len(DATA))
    )


@pytest.mark.parametrize("way", ["file", "document"])
@pytest.mark.parametrize("retry_after", ["7", "Tue, 15 Sep 2026 10:00:07 GMT"])
def test_every_request_waits_as_long_as_the_server_asks(server, cache, way, retry_after):
    pauses = []
    page = Page(DATA, statuses=[503], status_headers={"Retry-After": retry_after, "Date": "Tue, 15 Sep 2026 10:00:00 GMT"})
    assert (ask_in_any_way(way, server, cache, page, pauses), pauses) == (DATA, [7])


@pytest.mark.parametrize("way", ["file", "document"])
def test_no_request_waits_for_an_hour(server, cache, way):
    with pytest.raises(ImageError, match="Try again in 60 min"):
        ask_in_any_way(way, server, cache, Page(DATA, statuses=[429], status_headers={"Retry-After": "3600"}), [])
    assert len(server.asked) == 1


@pytest.mark.parametrize("way", ["file", "document"])
@pytest.mark.parametrize("fault", [{"resets": 2}, {"cuts": (1_000,)}])
def test_every_request_is_repeated_after_a_broken_connection(server, cache, way, fault):
    page = Page(DATA, resets=fault.get("resets", 0), cuts=list(fault.get("cuts", ())))
    assert ask_in_any_way(way, server, cache, page, []) == DATA


def test_a_server_that_is_not_reached_is_asked_once_for_a_document():
    pauses = []
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        with pytest.raises(UnansweredError):
            web(pauses).get(f"http://127.0.0.1:{closed.getsockname()[1]}/", 100)
    assert pauses == []
