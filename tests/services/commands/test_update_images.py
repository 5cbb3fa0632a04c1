"""`services update` with a registry on the loopback."""

import hashlib
import json
import sys
import threading
from datetime import date
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import parse_qs, urlsplit

import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.services.containers.image_versions import (
    NewerTags,
    describe_available_updates,
    find_newer_tags,
    is_risky_step,
)
from picluster.services.system.image_registry import ImageRegistry

HOME = 'cluster.name = "home"\nnodes = { pi1 = {}, pi2 = {}, pi3 = {} }\naddresses.web.address = "192.0.2.50"\n'
TAGS = {
    "notes": ("1.9.0", "1.10.0", "1.10.1", "1.11.0-rc1", "2.0.0", "3.0.0", "latest"),
    "worker": ("1.9.0", "1.10.1"),
    "postgres": ("16.4-alpine", "16.6-alpine", "16.7", "17.2-alpine", "latest"),
}


class Registry(BaseHTTPRequestHandler):
    """Its pages have two tags, however many are asked for."""

    def do_GET(self):
        self.server.requests.append(self.path)
        url = urlsplit(self.path)
        _, _, name, kind, which = url.path.split("/")
        tags = [tag for image, tag in self.server.tags if image == name]
        if kind == "tags" and self.server.lists_tags:
            first = tags.index(parse_qs(url.query)["last"][0]) + 1 if "last" in url.query else 0
            content = json.dumps({"tags": tags[first : first + 2] or None}).encode()
        else:
            content = self.server.blobs.get(self.server.tags.get((name, which), which), b"")
        self.send_response(200 if content else 404)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def do_HEAD(self):
        _, _, name, _, which = self.path.split("/")
        self.send_response(200)
        self.send_header("Docker-Content-Digest", self.server.tags[name, which])
        self.end_headers()

    def log_message(self, *_words):
        pass


class Home(HTTPServer):
    def __init__(self, folder, capsys):
        super().__init__(("127.0.0.1", 0), Registry)
        self.file, self.place, self._capsys = folder / "home.toml", f"127.0.0.1:{self.server_port}", capsys
        self.tags, self.blobs, self.lists_tags = {}, {}, True
        self.requests = []
        for name, tags in TAGS.items():
            for tag in tags:
                self.push(name, tag, "16.4" if tag == "latest" else tag)

    def push(self, name, tag, version):
        def kept(document):
            content = json.dumps(document).encode()
            self.blobs[digest := f"sha256:{hashlib.sha256(content).hexdigest()}"] = content
            return {"digest": digest, "size": len(content)}

        told = (
            {"Env": [f"PG_VERSION={version}"]}
            if name == "postgres"
            else {"Labels": {"org.opencontainers.image.version": version}}
        )
        self.tags[name, tag] = kept({"config": kept({"config": told}), "layers": [kept(name)]})["digest"]

    def write(self, **images):
        services = (
            f'[services.{name}]\nimage = "{self.place}/{image}"  # mine\naddress = "web"\n' for name, image in images.items()
        )
        self.file.write_text(HOME + "".join(services))

    def update(self, *words, code=0):
        assert main(["services", "update", *words, "-i", str(self.file)]) == code
        return "".join(self._capsys.readouterr()).replace(f"{self.place}/", "")

    @property
    def images(self):
        return [service.container.image.partition("/")[2] for service in read_inventory(self.file).services]

    @property
    def notes(self):
        return {
            name.partition("/")[2]: digest
            for name, digest in json.loads(self.file.with_suffix(".images.json").read_text()).items()
        }


@pytest.fixture
def home(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    with Home(tmp_path, capsys) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("image", "tags", "same_major", "next_major"),
    [
        ("pihole:2026.11.0", "2026.9.1 2027.01.0 2027.01 nightly 2027.02.0b1", "2027.01.0", ""),
        ("app:v1.9", "v1.10 1.11 v1.12.0 v2.0 v2.1 v3.0", "v1.10", "v2.1"),
        ("sonarr:4.0.9", "4.0.10 2021.11.23", "4.0.10", ""),
        ("postgres:16", "15 17 18 17.2", "", "17"),
        ("mariadb:11.4.2", "11.4.5 11.8.1 12.0.1", "11.4.5", "11.8.1"),
        ("pgvector:0.7.0-pg16", "0.8.0-pg15 0.8.0-pg16 0.8.0-pg17", "0.8.0-pg16", "0.8.0-pg17"),
        ("app:latest", "1 latest stable", "", ""),
        ("mongo:4.4.17", "4.4.18 4.4.29 5.0.1", "4.4.18", "4.4.29"),
        ("goauthentik/server:2025.2.3", "2025.2.4 2025.4.1 2026.2.1", "2025.2.4", "2025.4.1"),
        (
            "postgres:14-vectorchord0.4.3",
            "14-vectorchord0.4.4 14-vectorchord0.5.3",
            "14-vectorchord0.4.4",
            "14-vectorchord0.5.3",
        ),
        ("frigate:0.14.1", "0.15.0 0.15.2 0.17.0", "", "0.15.2"),
        ("jellyfin:10.11.11", "10.11 12 12.0 12.1 12.1.20261101", "", "12.1"),
        ("jellyfin:12.0", "12.1 13.0", "12.1", "13.0"),
        ("jellyfin:10.10.6", "10.10.7 10.11.8", "10.10.7", "10.11.8"),
    ],
)
def test_only_tags_of_the_same_shape_count(image, tags, same_major, next_major):
    assert find_newer_tags(f"docker.io/library/{image}", tags.split()) == NewerTags(same_major, next_major)


@pytest.mark.slow
def test_newer_tags_are_listed_and_only_chosen_ones_are_written(home):
    home.write(notes="notes:1.9.0", database="postgres:16.4-alpine")
    before = home.file.read_text()
    for words in ((), ("--yes",), ("--to", "newest", "--dry-run")):
        shown = home.update(*words)
        assert home.file.read_text() == before
    assert "notes: notes:1.9.0 → 1.10.1     picluster services update notes --to 1.10.1" in shown
    assert "postgres:16.4-alpine → 17.2-alpine. A new major version may be unable to read the old data" in shown
    assert "up to date" not in shown
    assert json.loads(home.update("--json"))["notes"].items() >= {"newer_tag": "1.10.1", "next_major": "2.0.0"}.items()
    home.update("--to", "newest", "--yes")
    assert home.file.read_text() == before.replace("1.9.0", "1.10.1").replace("16.4", "16.6")
    assert home.notes["notes:1.10.1"] == home.tags["notes", "1.10.1"]
    home.update("notes", "--to", "3.0.0")
    assert "notes: notes:3.0.0 is up to date" in home.update("notes")


def test_a_major_version_of_a_database_needs_its_tag_and_a_confirmation(home):
    home.write(database="postgres:16.6-alpine")
    assert "Confirm with --yes" in home.update("database", "--to", "17.2-alpine", code=2)
    assert home.images == ["postgres:16.6-alpine"]
    home.update("database", "--to", "17.2-alpine", "--yes")
    assert home.images == ["postgres:17.2-alpine"]


def test_a_tag_that_moves_shows_versions_and_never_leaves_a_databases_major_version(home):
    home.write(notes="notes", database="postgres:latest")
    home.update()
    home.push("notes", "latest", "17.0")
    home.push("postgres", "latest", "16.6")
    shown = home.update()
    assert "has a new version (16.4 → 17.0)" in shown
    assert "sha256" not in shown
    kept = home.tags["postgres", "latest"]
    home.push("postgres", "latest", "17.2")
    assert "(16.6 → 17.2), which is skipped" in home.update("--to", "newest", "--yes")
    assert home.notes["postgres:latest"] == kept
    home.update("database", "--to", "latest", "--yes")
    assert home.notes["postgres:latest"] == home.tags["postgres", "latest"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("notes", "worker", "variables", "changed", "worker_follows"),
    [
        ("notes:1.9.0", "worker:1.9.0", "", "compose.yml", False),
        ("notes:1.9.0", "notes:1.9.0", "", "compose.yml", True),
        ("notes:${TAG:-1.9.0}", "worker:1.9.0", "", "compose.yml", False),
        ("notes:${TAG:-latest}", "worker:$TAG", 'OTHER=1.9.0\r\nTAG="1.9.0" # mine\r\n', ".env", True),
        ("notes:1.${MINOR}", "worker:1.9.0", "MINOR=9.0\n", ".env", False),
    ],
)
def test_an_apps_tag_is_written_where_it_stands(home, notes, worker, variables, changed, worker_follows):
    folder = home.file.parent
    compose = (
        f"services:\n  notes:\n    image: {home.place}/{notes}\n  worker:\n    image: '{home.place}/{worker}' # 1.9.0\n"
    )
    files = {"compose.yml": compose, ".env": variables}
    for name, text in files.items():
        (folder / name).write_bytes(text.encode())
    home.file.write_text(f'{HOME}[apps.book]\ncompose = "compose.yml"\naddress = "web"\n')
    assert "Choose one of these services" in home.update("--to", "1.10.1", code=2)
    home.update("book/notes", "--to", "1.10.1")
    assert [image.partition(":")[2] for image in home.images] == ["1.10.1", "1.10.1" if worker_follows else "1.9.0"]
    now = {name: (folder / name).read_bytes().decode() for name in files}
    assert [name for name in files if now[name] != files[name]] == [changed]
    assert {name: text.replace("10.1", "9.0") for name, text in now.items()} == files


def test_a_tag_that_one_container_of_the_app_lacks_changes_nothing(home):
    folder = home.file.parent
    services = (f"  {name}:\n    image: {home.place}/{name}:$TAG\n" for name in ("notes", "worker"))
    (folder / "compose.yml").write_text("services:\n" + "".join(services))
    (folder / ".env").write_text("TAG=1.9.0\n")
    home.file.write_text(f'{HOME}[apps.book]\ncompose = "compose.yml"\naddress = "web"\n')
    for tag in ("2.0.0", "9.9.9", "1 2"):
        home.update("book/notes", "--to", tag, code=2)
        assert (folder / ".env").read_text() == "TAG=1.9.0\n"


def test_a_digest_beside_the_tag_changes_with_it(home):
    home.write(notes=f"notes:1.9.0@{home.tags['notes', '1.9.0']}")
    home.update("--to", "newest")
    assert home.images == [f"notes:1.10.1@{home.tags['notes', '1.10.1']}"]


def test_without_a_list_of_tags_nothing_is_called_up_to_date(home, tmp_path):
    home.write(notes="notes:1.9.0", database="postgres:16.6-alpine", other="worker:1.10.1")
    tags_of, inventory = ImageRegistry(tmp_path).fetch_tags, read_inventory(home.file)
    assert describe_available_updates(inventory, tags_of, str, str) == [
        "notes 1.9.0 → 1.10.1",
        "database 16.6-alpine → 17.2-alpine (major)",
    ]
    home.lists_tags = False
    assert describe_available_updates(inventory, tags_of, str, str) is None
    shown = home.update()
    assert "! notes: cannot check for newer tags" in shown
    assert "up to date" not in shown


def test_the_weekly_look_sees_a_new_image_behind_latest_without_a_pull(home, tmp_path):
    (tmp_path / "compose.yml").write_text(f"services: {{web: {{image: '{home.place}/notes'}}}}")
    home.file.write_text(f'{HOME}[apps.book]\ncompose = "compose.yml"\naddress = "web"\n')
    registry = ImageRegistry(tmp_path / "cache")
    installed = home.tags["notes", "latest"]

    def waiting():
        return describe_available_updates(
            read_inventory(home.file), registry.fetch_tags, registry.fetch_tag_digest, lambda _: installed
        )

    assert waiting() == []
    home.push("notes", "latest", "4.0")
    home.blobs.clear()
    assert waiting() == ["book latest has a new image"]


def test_an_old_image_with_a_higher_number_is_no_next_version():
    built = {"5.1.2": date(2025, 8, 1), "14.3.9": date(2021, 11, 1), "20.0.1": date(2025, 7, 1)}
    assert find_newer_tags("lscr.io/linuxserver/qbittorrent:5.1.2", built, built.get) == NewerTags("", "20.0.1")


@pytest.mark.parametrize(
    ("image", "old", "new", "is_risky"),
    [
        ("nextcloud:latest", "30.0.4", "31.0.1", False),
        ("nextcloud:latest", "30.0.4", "32.0.0", True),
        ("mysql:8", "8.0.40", "8.4.3", True),
        ("mariadb:11", "11.4.2", "11.4.5", False),
        ("postgres:16", "", "", False),
        ("postgres:latest", "", "", True),
        ("redis:latest", "7.4", "9.0", False),
    ],
)
def test_which_new_image_behind_a_tag_stays_out(image, old, new, is_risky):
    assert is_risky_step(f"docker.io/library/{image}", old, new) is is_risky


def test_one_image_that_its_registry_lacks_does_not_end_the_lookup_of_the_others(home):
    home.write(gone="gone:1", notes="notes:1.9.0")
    shown = home.update("--to", "newest", code=1)
    assert ("✗ gone could not be checked" in shown, home.images) == (True, ["gone:1", "notes:1.10.1"])
    assert "has no tag 1" in home.update("gone", code=2)


def test_an_image_that_services_share_is_looked_up_once(home):
    home.write(one="worker:1.9.0", two="worker:1.9.0")
    home.update("--to", "newest", "--yes")
    assert home.images == ["worker:1.10.1"] * 2
    assert home.requests.count("/v2/worker/manifests/1.9.0") == 1


def test_only_a_terminal_shows_which_image_is_looked_up(home, monkeypatch):
    home.write(one="worker:1.9.0")
    assert "looking up" not in home.update("--dry-run")
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    monkeypatch.setenv("TERM", "xterm")
    assert "looking up worker:1.9.0 …" in home.update("--dry-run")
