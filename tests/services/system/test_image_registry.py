"""Container images from a real server, which wants a token first, sends clients elsewhere, and damages a layer."""

import base64
import hashlib
import json
import os
import socket
import threading
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from picluster.errors import ImageError
from picluster.inventory import load
from picluster.services.containers.image import Layer, Reference
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.system.image_lookup import ImageLookup
from picluster.services.system.image_registry import ImageRegistry
from picluster.services.system.registry_logins import Login, Logins
from tests.provision.example_nodes import BOOKWORM, INVENTORY
from tests.support.tables import cases

LAYER = bytes(range(256)) * 4_000
MANIFEST = json.dumps({"config": {}, "layers": []}).encode()


def digest(content):
    return hashlib.sha256(content).hexdigest()


@contextmanager
def serving(logins=("",), *, breaks=False, realm_host="127.0.0.1", **more):
    """A registry that gives nothing without a token, and its layers from another address. These `logins` get a token.
    If it `breaks`, the first download of a layer ends halfway, and its token has expired by then."""
    asked, tokens = [], ["sesame"]
    pages = {"manifests/1": MANIFEST, f"manifests/sha256:{digest(MANIFEST)}": MANIFEST, **more}

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            place = f"{realm_host}:{self.server.server_address[1]}"
            token = self.headers.get("Authorization", "")
            asked.append((self.path.partition("?")[0], token))
            if self.path.startswith("/token"):
                self.reply(200 if token in logins else 401, json.dumps({"token": tokens[-1]}).encode())
            elif self.path.startswith("/elsewhere/"):
                self.reply(200 if not token else 400, pages.get(self.path.removeprefix("/elsewhere/"), b""))
            elif token != f"Bearer {tokens[-1]}":
                realm = f'Bearer realm="http://{place}/token",service="lab",scope="repository:a/b:pull"'
                self.reply(401, b"", **{"WWW-Authenticate": realm})
            elif "/blobs/" in self.path and breaks and len(tokens) == 1:
                tokens.append("second")
                self.reply(200, LAYER[:100_000], **{"Content-Length": str(len(LAYER))})
            elif "/blobs/" in self.path:
                port = self.server.server_address[1]
                self.reply(307, b"", Location=f"http://localhost:{port}/elsewhere/{self.path.rpartition(':')[2]}")
            else:
                content = pages.get(self.path.removeprefix("/v2/a/b/"))
                self.reply(404 if content is None else 200, content or b"")

        def reply(self, status, content, **headers):
            self.send_response(status)
            for name, value in {"Content-Length": str(len(content)), **headers}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

        def log_message(self, *_words):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield Reference(f"127.0.0.1:{server.server_address[1]}", "a/b", "1"), asked
        finally:
            server.shutdown()
            thread.join()


def test_a_token_is_fetched_once_and_never_sent_elsewhere(tmp_path):
    registry = ImageRegistry(tmp_path)
    with serving(**{digest(LAYER): LAYER}) as (reference, asked):
        assert registry.document(reference, "1") == MANIFEST
        layer = Layer(digest(LAYER), len(LAYER))
        assert not registry.has(layer.digest)
        registry.fetch(reference, layer, lambda _size: None)
        assert registry.has(layer.digest)
        assert b"".join(registry.blob(layer).pieces()) == LAYER
        assert [path for path, _ in asked].count("/token") == 1
        assert ("/elsewhere/" + layer.digest, "") in asked


def test_a_token_that_expires_during_a_download_is_renewed(tmp_path):
    registry, layer = ImageRegistry(tmp_path), Layer(digest(LAYER), len(LAYER))
    with serving(breaks=True, **{layer.digest: LAYER}) as (reference, _):
        registry.fetch(reference, layer, lambda _size: None)
    assert b"".join(registry.blob(layer).pieces()) == LAYER


def test_what_has_a_digest_is_asked_once(tmp_path):
    with serving() as (reference, asked):
        which = f"sha256:{digest(MANIFEST)}"
        for _ in range(2):
            assert ImageRegistry(tmp_path).document(reference, which) == MANIFEST
        assert sum(which in path and bool(token) for path, token in asked) == 1


def test_a_damaged_layer_is_not_kept(tmp_path):
    registry = ImageRegistry(tmp_path)
    layer = Layer(digest(b"right"), 5)
    with serving(**{layer.digest: b"wrong"}) as (reference, _), pytest.raises(ImageError, match="does not match its digest"):
        registry.fetch(reference, layer, lambda _size: None)
    assert not registry.has(layer.digest)


@pytest.mark.parametrize(
    ("ask", "told"),
    [
        (lambda registry, image: registry.document(image, "2"), "/a/b has no tag 2. Check"),
        (lambda registry, image: registry.fetch_configuration(image, "2"), "/a/b has no tag 2. Check"),
        (lambda registry, image: registry.document(image, f"sha256:{'0' * 64}"), "/a/b has no image sha256:000"),
        (lambda registry, image: registry.fetch_tags(image), "has no a/b. Check"),
    ],
)
def test_what_a_registry_lacks_is_not_put_off_until_later(tmp_path, ask, told):
    with serving() as (reference, _), pytest.raises(ImageError, match=told) as raised:
        ask(ImageRegistry(tmp_path), reference)
    assert "later" not in str(raised.value)


OWNER = Login("owner", "open sesame", "")


def with_logins(home):
    return ImageRegistry(home / "cache", logins=Logins(home, {"HOME": str(home), "PATH": str(home)}))


def docker_settings(home, **settings):
    (home / ".docker").mkdir()
    (home / ".docker/config.json").write_text(json.dumps(settings))


def test_a_private_image_needs_a_login_and_the_error_says_where_it_goes(tmp_path):
    with serving((OWNER.header,), **{digest(LAYER): LAYER}) as (reference, asked):
        with pytest.raises(ImageError, match=f"or it is private.*`{reference.registry} USER PASSWORD` to .*registries"):
            with_logins(tmp_path).document(reference, "1")
        (tmp_path / "registries").write_text(f"{reference.registry} owner wrong\n")
        with pytest.raises(ImageError, match=r"the login of owner in .*registries$"):
            with_logins(tmp_path).document(reference, "1")
        (tmp_path / "registries").write_text(
            f"\ufeff# mine\r\nother.example a b\r\n{reference.registry} owner open sesame\r\n"
        )
        with_logins(tmp_path).fetch(reference, Layer(digest(LAYER), len(LAYER)), lambda _size: None)
        assert {path for path, header in asked if header == OWNER.header} == {"/token"}


def test_the_login_of_docker_is_used(tmp_path):
    with serving((OWNER.header,)) as (reference, _):
        docker_settings(tmp_path, auths={reference.registry: {"auth": base64.b64encode(b"owner:open sesame").decode()}})
        assert with_logins(tmp_path).document(reference, "1") == MANIFEST


def test_a_credential_helper_is_asked_for_docker_hub_by_dockers_name(tmp_path):
    docker_settings(tmp_path, auths={"https://index.docker.io/v1/": {}}, credsStore="desktop")
    helper = tmp_path / "docker-credential-desktop"
    helper.write_text("""#!/bin/sh\nread asked; printf '{"Username": "%s", "Secret": "%s"}' "$1" "$asked"\n""")
    helper.chmod(0o755)
    logins = Logins(tmp_path, {"HOME": str(tmp_path), "PATH": str(tmp_path)})
    assert logins.find("docker.io") == Login("get", "https://index.docker.io/v1/", "docker-credential-desktop")
    assert logins.find("ghcr.io") is None


@pytest.mark.parametrize("line", ["{} owner expired", "{} incomplete"])
def test_a_wrong_login_does_not_hide_public_images(tmp_path, line):
    with serving() as (reference, _):
        (tmp_path / "registries").write_text(line.format(reference.registry))
        assert with_logins(tmp_path).document(reference, "1") == MANIFEST


@pytest.fixture
def at_home(monkeypatch):
    """Gives a reference whose registry counts as another machine. Its name still leads to the test's own server."""
    resolve = socket.getaddrinfo
    names = dict.fromkeys(("nas.test", "other.test"), "127.0.0.1")
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, *more: resolve(names.get(host, host), *more))
    return lambda reference: replace(reference, registry=reference.registry.replace("127.0.0.1", "nas.test"))


@cases(
    "file, text, is_allowed",
    {
        "nothing": ("registries", "", False),
        "its line": ("registries", "http://{}\n", True),
        "as saved on Windows": ("registries", "\ufeff# mine\r\nghcr.io a b\r\n HTTP://{}/ \r\n", True),
        "another port": ("registries", "http://nas.test:1\n", False),
        "only a login": ("registries", "http://{} owner secret\n", False),
        "Docker Desktop": (".docker/daemon.json", '{"insecure-registries": ["{}"]}', True),
        "rootless Docker": (".config/docker/daemon.json", '{"insecure-registries": ["10.0.0.0/8", "http://{}"]}', True),
        "another registry of Docker": (".docker/daemon.json", '{"insecure-registries": ["nas.test"]}', False),
        "a broken file of Docker": (".docker/daemon.json", '{"insecure-registries": ["{}"', False),
    },
)
def test_plain_http_works_once_it_is_allowed_and_the_error_says_how(tmp_path, at_home, file, text, is_allowed):
    with serving(**{digest(LAYER): LAYER}) as (local, asked):
        reference = at_home(local)
        (tmp_path / file).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / file).write_text(text.replace("{}", reference.registry), encoding="utf-8")
        if not is_allowed:
            lookup = ImageLookup(with_logins(tmp_path), patience_s=90)
            assert lookup.list_architectures([f"{reference.registry}/a/b:1"]) == {}
            assert asked == []
            problem, line, path = lookup.explain_failure(reference.registry).split("`")
            assert ("plain HTTP" in problem, path) == (True, f" to {tmp_path / 'registries'}")
            (tmp_path / "registries").write_text(line)
        registry = with_logins(tmp_path)
        assert registry.document(reference, "1") == MANIFEST
        registry.fetch(reference, Layer(digest(LAYER), len(LAYER)), lambda _size: None)


@pytest.mark.parametrize(("registry", "is_allowed"), [("192.168.1.5:5000", True), ("192.168.2.5", False), ("nas", False)])
def test_docker_may_allow_a_whole_network(tmp_path, registry, is_allowed):
    (tmp_path / ".docker").mkdir()
    (tmp_path / ".docker/daemon.json").write_text('{"insecure-registries": ["192.168.1.0/24"]}')
    assert Logins(tmp_path, {"HOME": str(tmp_path)}).allows_plain_http(registry) is is_allowed


@pytest.mark.parametrize("realm_host", ["nas.test", "other.test"])
def test_a_password_goes_without_tls_only_to_a_host_that_is_allowed(tmp_path, at_home, realm_host):
    with serving((OWNER.header,), realm_host=realm_host) as (local, asked):
        reference = at_home(local)
        (tmp_path / "registries").write_text(f"http://{reference.registry}\n{reference.registry} owner open sesame\n")
        with nullcontext() if realm_host == "nas.test" else pytest.raises(ImageError):
            assert with_logins(tmp_path).document(reference, "1") == MANIFEST
        assert (("/token", OWNER.header) in asked) is (realm_host == "nas.test")


@contextmanager
def answering(*answers):
    """A registry that gives these statuses, headers and pages in turn."""
    asked = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            status, headers, page = answers[len(asked)]
            asked.append(self.path)
            self.send_response(status)
            for name, value in headers.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(page)

        def log_message(self, *_words):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        try:
            yield Reference(f"127.0.0.1:{server.server_address[1]}", "a/b", "1"), asked
        finally:
            server.shutdown()


def test_a_busy_registry_is_asked_again_unless_it_wants_a_long_wait(tmp_path):
    with answering((429, {}, b""), (200, {}, MANIFEST), (429, {"Retry-After": "3600"}, b"")) as (reference, asked):
        assert ImageRegistry(tmp_path).document(reference, "1") == MANIFEST
        with pytest.raises(ImageError, match="Try again in 60 min"):
            ImageRegistry(tmp_path).document(reference, "1")
    assert len(asked) == 3


def test_the_links_between_pages_of_tags_are_followed_on_the_same_server(tmp_path):
    link = {"Link": '<http://elsewhere.example/v2/a/b/tags/list?last=t0ken%3D&n=2>; rel="next"'}
    with answering((200, link, b'{"tags": ["1", "2"]}'), (200, {}, b'{"tags": ["3"]}')) as (reference, asked):
        assert ImageRegistry(tmp_path).fetch_tags(reference) == ["1", "2", "3"]
    assert asked[1] == "/v2/a/b/tags/list?last=t0ken%3D&n=2"


def test_old_downloads_stay_while_an_inventory_pins_them(tmp_path):
    registry = ImageRegistry(tmp_path / "cache")
    parts = {"config": {"digest": f"sha256:{digest(b'{}')}"}, "layers": [{"digest": f"sha256:{digest(LAYER)}"}]}
    manifest = json.dumps(parts).encode()
    index = json.dumps({"manifests": [{"digest": f"sha256:{digest(manifest)}"}, {"digest": f"sha256:{'0' * 64}"}]}).encode()
    contents = (index, manifest, b"{}", LAYER, b"of an earlier version")
    for content in contents:
        registry.add(content)
    (tmp_path / "home.toml").touch()
    registry.keep_for(tmp_path / "home.toml", [f"sha256:{digest(index)}"])

    def list_remains():
        for file in (tmp_path / "cache").iterdir():
            os.utime(file, (0, 0))
        registry.forget_old()
        return tuple(content for content in contents if registry.has(digest(content)))

    assert list_remains() == contents[:4]
    (tmp_path / "home.toml").unlink()
    assert list_remains() == ()


def test_a_lookup_names_its_registry_beforehand_and_asks_once_for_all_nodes(tmp_path):
    with serving() as (reference, asked):
        image, shown = f"{reference.registry}/a/b:2", []
        inventory = load(f'{INVENTORY}[services.notes]\nimage = "{image}"\naddress = "web"\n', "home.toml")
        images = ContainerImages(ImageRegistry(tmp_path), {}, print, lambda text: shown.append((text, len(asked))))
        found = images.for_nodes(inventory, dict.fromkeys(("pi1", "pi2"), BOOKWORM))
    assert shown == [(f"looking up {reference.registry}/a/b …", 0)]
    assert ["has no tag 2" in found[node][image] for node in ("pi1", "pi2")] == [True, True]
    assert asked.count(("/v2/a/b/manifests/2", "Bearer sesame")) == 1


def test_an_image_whose_update_waits_is_looked_up_by_its_deployed_digest(tmp_path):
    deployed, pinned = (f"sha256:{digit * 64}" for digit in "12")
    with serving() as (reference, asked):
        image = f"{reference.registry}/a/b:2"
        inventory = load(f'{INVENTORY}[services.notes]\nimage = "{image}"\naddress = "web"\n', "home.toml")
        images = ContainerImages(ImageRegistry(tmp_path), {image: pinned}, print, print, kept={image: deployed})
        images.for_nodes(inventory, {"pi1": BOOKWORM})
    assert {path for path, _ in asked if "manifests" in path} == {f"/v2/a/b/manifests/{deployed}"}
    assert images.notes == {image: pinned}


@pytest.mark.parametrize("is_public", [True, False])
@pytest.mark.parametrize("first_wants_login", [False, True])
def test_a_registry_behind_a_redirect_gets_only_an_anonymous_token(tmp_path, is_public, first_wants_login):
    with serving(("",) if is_public else (OWNER.header,)) as (target, asked):
        redirect = (307, {"Location": f"http://{target.registry}/v2/a/b/manifests/1"}, b"")
        challenges = [(401, {"WWW-Authenticate": 'Basic realm="first"'}, b"")] * first_wants_login
        with answering(*challenges, *[redirect] * 3) as (reference, _):
            (tmp_path / "registries").write_text(f"{reference.registry} owner open sesame")
            registry = with_logins(tmp_path)
            if is_public:
                assert registry.document(reference, "1") == registry.document(reference, "1") == MANIFEST
            else:
                with pytest.raises(ImageError, match="has no a/b"):
                    registry.document(reference, "1")
    assert [header for path, header in asked if path == "/token"] == [""]
    assert {header for _, header in asked} <= {"", "Bearer sesame"}
