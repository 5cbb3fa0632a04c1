"""`services add` asks the registries whether the Pis can get the images. A real server on loopback is the registry."""

import json
import socket
import threading
import time
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from picluster.cli.main import main
from picluster.services.containers.image import Reference
from picluster.services.system.image_lookup import ImageLookup
from picluster.services.system.image_registry import ImageRegistry
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.test_docker_settings import OldMachine
from tests.machines.support.image_server import digest

INDEXES = {"both": ("amd64", "arm64"), "intel": ("amd64",), "old": ("amd64", "arm/v7")}
STATUSES = {"private": 401, "blocked": 403, "limited": 429}
UNCHECKED = "were not checked"


class Handler(BaseHTTPRequestHandler):
    def do_HEAD(self):
        _, _, name, _, which = self.path.split("/")
        self.server.meet(name)
        content = self.server.blobs.get(self.server.tags.get(f"{name}:{which}", which), b"")
        self.send_response(STATUSES.get(name, 200 if content else 404))
        self.send_header("Docker-Content-Digest", digest(content))
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        return content

    def do_GET(self):
        self.server.downloads.append(self.path)
        self.wfile.write(self.do_HEAD())

    def log_message(self, *_words):
        pass


class Registry(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.place = f"127.0.0.1:{self.server_port}"
        self.blobs, self.tags, self.downloads = {}, {}, []
        self.meet = lambda _name: None
        for name, platforms in INDEXES.items():
            self.tags[f"{name}:1"] = self.keep({"manifests": list(map(self.keep_manifest, platforms))})["digest"]
        for architecture in ("amd64", "arm64"):
            self.tags[f"only-{architecture}:1"] = self.keep_manifest(architecture)["digest"]

    def keep(self, document):
        content = json.dumps(document).encode()
        self.blobs[digest(content)] = content
        return {"digest": digest(content), "size": len(content)}

    def keep_manifest(self, platform):
        architecture, _, variant = platform.partition("/")
        configuration = self.keep({"architecture": architecture, "config": {"ExposedPorts": {"8123/tcp": {}}}})
        manifest = self.keep({"config": configuration, "layers": []})
        return {**manifest, "platform": {"os": "linux", "architecture": architecture, "variant": variant}}


@pytest.fixture
def registry(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr("picluster.apps.commands.image_check.ImageLookup", partial(ImageLookup, patience_s=90))
    with Registry() as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.fixture
def add(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)
    desk = Desk(tmp_path).write({"home.toml": HOME})

    def run(*options, **images):
        desk.write({f"all/{app}/compose.yml": format_compose(image) for app, image in images.items()})
        assert main(["services", "add", "./all" if len(images) > 1 else f"./all/{min(images)}", "--yes", *options]) == 0
        return " ".join(capsys.readouterr().out.split())

    return run


def format_compose(image):
    return f"services: {{web: {{image: '{image}', ports: [80]}}}}"


@pytest.mark.parametrize(
    ("image", "words"),
    [
        ("both:1", ""),
        ("only-arm64:1", ""),
        ("both:2", "has no tag 2. Check the spelling"),
        (f"both@sha256:{'0' * 64}", "has no image sha256:"),
        ("private:1", "or it is private. Check its name, or add a line"),
        ("intel:1", "intel:1 is not built for arm64, and no node has reported"),
        ("old:1", "old:1 is not built for arm64"),
        ("only-amd64:1", "only-amd64:1 is not built for arm64"),
    ],
)
def test_only_an_image_that_the_pis_can_get_has_a_check_mark(add, registry, image, words):
    assert json.loads(add("--json", "--dry-run", wiki=f"{registry.place}/{image}"))["survives"] is not bool(words)
    said = add(wiki=f"{registry.place}/{image}")
    verdict = "may not work" if "arm64" in words else "does not work"
    assert (f"! wiki {verdict} on these Pis" if words else "✓ wiki can fail over") in said
    assert words in said
    assert UNCHECKED not in said


@pytest.mark.parametrize(
    ("architectures", "image", "words"),
    [
        ({"pi1": "amd64", "pi2": "amd64"}, "intel:1", "✓ wiki"),
        ({"pi3": "amd64"}, "only-amd64:1", "✓ wiki"),
        ({"pi1": "arm64", "pi2": "armhf"}, "both:1", "is not built for armhf"),
        ({"pi1": "arm64"}, "intel:1", "wiki does not work on these Pis"),
        ({"pi1": "arm64", "pi3": "armhf"}, "both:1", "✓ wiki"),
        ({"pi1": "armhf"}, "old:1", "✓ wiki"),
    ],
)
def test_nodes_that_answer_decide_the_architecture(add, registry, monkeypatch, architectures, image, words):
    monkeypatch.setattr("picluster.apps.commands.image_check.find_architectures", lambda *_: architectures)
    assert words in add("--set=nodes=pi1,pi2", wiki=f"{registry.place}/{image}")


def test_many_apps_are_judged_alike_and_check_stays_offline(add, registry):
    images = {"good": "both:1", "typo": "bothh:1", "intel": "intel:1", "twin": "both:1"}
    images = {app: f"{registry.place}/{image}" for app, image in images.items()}
    survivors = [app["app"] for app in json.loads(add("--json", "--dry-run", **images)) if app["survives"]]
    assert survivors == ["good", "twin"]
    said = add(**images)
    assert [app for app in images if f"✓ {app} " in said] == survivors
    assert "bothh has no tag 1" in said
    assert len([path for path in registry.downloads if "/both/" in path]) == 1, "Docker Hub limits downloads"
    asked = []
    registry.meet = asked.append
    assert main(["check"]) == 0
    assert asked == []


@pytest.mark.parametrize("apps", [["wiki"], ["wiki", "blog", "shop"]])
@pytest.mark.parametrize("is_reached", [False, True])
def test_a_registry_that_gives_no_answer_is_named_once(add, registry, apps, is_reached):
    place = registry.place if is_reached else "registry.invalid"
    said = add(**{app: f"{place}/blocked:{app}" for app in apps})
    assert said.count(f"Images from {place} {UNCHECKED}") == 1
    assert [app for app in apps if f"✓ {app} " not in said] == []


def test_an_image_that_up_has_found_is_not_looked_up(add, registry, tmp_path):
    image = f"{registry.place}/gone:1"
    (tmp_path / "home.images.json").write_text(json.dumps({image: digest(b"")}))
    assert "✓ wiki" in add(wiki=image)


@pytest.mark.usefixtures("add")
def test_a_site_gets_the_port_that_the_image_exposes(registry, tmp_path):
    (tmp_path / "news/compose.yml").write_text(f"services: {{web: {{image: '{registry.place}/both:1'}}}}")
    assert main(["services", "add", "./news", "--yes", "--set=site=news.home"]) == 0
    assert "port = 8123" in (tmp_path / "home.toml").read_text()


def test_images_are_looked_up_in_parallel(registry, tmp_path):
    names = ("intel", "old", "only-amd64")
    barrier = threading.Barrier(len(names), timeout=60)
    waiting = set(names)

    def meet(name):
        if name in waiting:
            waiting.remove(name)
            barrier.wait()

    registry.meet = meet
    images = [f"{registry.place}/{name}:1" for name in ("both", *names)]
    assert ImageLookup(ImageRegistry(tmp_path), patience_s=90).list_architectures(images).keys() == set(images)


def test_a_silent_registry_is_waited_for_once(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        images = [f"127.0.0.1:{silent.getsockname()[1]}/app{number}:1" for number in range(20)]
        lookup = ImageLookup(ImageRegistry(tmp_path), patience_s=0.05)
        assert lookup.list_architectures(images) == {}
        assert lookup.list_exposed_ports(images[1]) == ()
        silent.settimeout(60)
        with silent.accept()[0]:
            silent.setblocking(False)
            with pytest.raises(BlockingIOError):
                silent.accept()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("image", "architecture", "is_pulled", "is_doubted"),
    [
        ("gone:1", "arm64", True, False),
        ("gone:1", "amd64", True, False),
        ("intel:1", "arm64", False, False),
        ("both:1", "amd64", True, False),
        ("intel:1", "amd64", True, True),
    ],
)
def test_what_the_docker_host_can_provide_is_not_doubted(registry, tmp_path, image, architecture, is_pulled, is_doubted):
    image = f"{registry.place}/{image}"
    old = OldMachine(tmp_path)
    facts = {"Architecture": architecture, "RepoDigests": [image] * is_pulled, "Config": {"Env": ["PATH=/bin"]}}
    old.inspect_image = lambda _image: facts
    old.write("compose.yml", f"services: {{web: {{image: '{image}'}}}}")
    old.run(image=image)
    said = old.add()
    assert ("is not built for" in said, UNCHECKED in said) == (is_doubted, False)


@pytest.mark.parametrize(("name", "reason"), [("limited", "docker login"), ("blocked", "403")])
def test_a_registrys_refusal_is_passed_on(add, registry, name, reason):
    said = add(wiki=f"{registry.place}/{name}:1")
    assert (UNCHECKED in said, reason in said, "no response" in said) == (True, True, False)


@pytest.mark.slow
def test_each_response_of_a_slow_registry_renews_the_patience(registry, tmp_path):
    registry.meet = lambda _name: time.sleep(1.2)  # this image takes three requests
    image = f"{registry.place}/only-amd64:1"
    assert ImageLookup(ImageRegistry(tmp_path), patience_s=3.5).list_architectures([image]) == {image: {"amd64"}}


def test_a_registry_that_falls_silent_has_still_responded(registry, tmp_path):
    client = ImageRegistry(tmp_path)
    client.fetch_tag_digest(Reference.read(f"{registry.place}/both:1"))
    ended = threading.Event()
    registry.meet = lambda _name: ended.wait(60)
    lookup = ImageLookup(client, patience_s=0.05)
    assert lookup.list_architectures([f"{registry.place}/both:1"]) == {}
    assert lookup.explain_failure(registry.place) == "it responded too slowly"
    ended.set()
