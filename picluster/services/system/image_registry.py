"""Gets container images from their registries (opencontainers/distribution-spec, "Pull" and "Listing Tags").

This machine gets each layer once, and sends it to all nodes. So they need no internet, and the home's line carries it once.
What was fetched stays in a directory, under its SHA-256.

A registry that refuses an anonymous request names the server that gives tokens (distribution: "Token Authentication"),
or asks for a password itself.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial
from operator import methodcaller
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlencode, urlsplit

from picluster.cards.system.downloads import MOST_REDIRECTIONS, NoTlsError, RefusedError, UnansweredError, Web
from picluster.cards.system.image_cache import ImageCache, cache_directory
from picluster.errors import ImageError
from picluster.provision.steps import StoredBlob
from picluster.services.builds.pins import UNKNOWN_SOURCE, read_origin
from picluster.services.containers.image import INDEX_TYPES, MANIFEST_TYPES, Layer, Reference, choose_manifest, read_layers
from picluster.services.system.registry_logins import Login, Logins

Found = TypeVar("Found")

HOSTS = {"docker.io": "registry-1.docker.io"}
"""Registries whose server has another name."""
LOCAL_REGISTRY = re.compile(r"(localhost|127\.\d+\.\d+\.\d+)(:\d+)?")
"""Registries on this machine need no certificate, as for Docker and Podman."""
PLATFORMS = (("arm64", ""), ("arm64", "v8"), ("amd64", ""), ("arm", "v7"))
LONGEST_DOCUMENT = 4 << 20
MOST_PAGES = 300
TAG = re.compile(r"\w[\w.-]{0,127}", re.ASCII)
CHALLENGE = re.compile(r'(\w+)="([^"]*)"')
PIECE_BYTES = 1 << 18
KEPT_S = 60 * 86_400
"""Layers that no run has used for this long are deleted, unless an inventory pins them."""
PINS = ".pins"


def layer_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """Return this machine's cache directory for fetched image layers.

    It is below XDG_CACHE_HOME if `environment` sets that variable, and otherwise below ~/.cache.
    """
    return cache_directory(environment).with_name("containers")


class ImageRegistry:
    """A client for container registries, with a cache on disk."""

    def __init__(self, directory: Path, waiting: Callable[[], None] = lambda: None, logins: Logins | None = None) -> None:
        """Use `directory` as the cache. `waiting` is called when another process fetches the same layer."""
        self._cache = ImageCache(directory)
        self._waiting = waiting
        self._logins = logins
        self.saved: Path | None = None
        """The directory with the parts of images that no registry has."""
        self._logins_by_registry: dict[str, tuple[Login | None, str]] = {}
        self._schemes: dict[str, str] = {}
        self._authorizations: dict[tuple[str, str], str] = {}
        self._redirected_authorizations: dict[tuple[str, str], dict[str, str]] = {}
        self.last_responses: dict[str, tuple[float, int]] = {}
        """For each registry, the time (`time.monotonic`) and the HTTP status of the last response on its behalf."""

    def document(self, reference: Reference, which: str) -> bytes:
        """Fetch and cache the image's index or manifest with the tag or digest (`sha256:…`) `which`. Raises ImageError.

        A digest that is in the cache is not fetched again.
        """
        expected_digest = which.removeprefix("sha256:") if which.startswith("sha256:") else ""
        cached_file = self._locate_blob(expected_digest)
        if expected_digest and self.has(expected_digest):
            return cached_file.read_bytes()
        accept = ", ".join((*INDEX_TYPES, *MANIFEST_TYPES))
        url = f"{self._build_repository_url(reference)}/manifests/{which}"
        with _explain_absence(_describe_missing_image(reference, which)):
            content = self._request_with_login(
                reference, url, lambda web: web.get(url, LONGEST_DOCUMENT), {"Accept": accept}
            )
        digest = hashlib.sha256(content).hexdigest()
        if expected_digest and expected_digest != digest:
            raise ImageError(f"{url} does not match its digest. Try again later")
        self.add(content)
        return content

    def fetch_tag_digest(self, reference: Reference) -> str:
        """Ask the registry which digest the image's tag names now. Docker Hub does not count this as a pull. Raises
        ImageError."""
        url = f"{self._build_repository_url(reference)}/manifests/{reference.tag}"
        accept = ", ".join((*INDEX_TYPES, *MANIFEST_TYPES))
        with _explain_absence(_describe_missing_image(reference, reference.tag)):
            return self._request_with_login(
                reference, url, lambda web: web.fetch_header(url, "Docker-Content-Digest"), {"Accept": accept}
            )

    def fetch_configuration(self, reference: Reference, which: str) -> bytes:
        """Fetch the JSON configuration of the image with the tag or digest `which`, for a usual processor.

        Raises ImageError or ProvisionError.
        """
        manifest = self.document(reference, which)
        if platform_digest := choose_manifest(manifest, PLATFORMS):
            manifest = self.document(reference, f"sha256:{platform_digest}")
        layer = read_layers(manifest)[0]
        self.fetch(reference, layer, lambda _size: None)
        return b"".join(self.blob(layer).pieces())

    def is_saved(self, digest: str) -> bool:
        """Tell whether the content with this digest was saved from the owner's Docker, and so comes from no registry."""
        return bool(self.saved and digest and (self.saved / digest.removeprefix("sha256:")).exists())

    def _locate_blob(self, digest: str) -> Path:
        """Return the local file for a digest: among those saved from Docker if it is there, or else in the cache."""
        return self.saved / digest if self.saved and self.is_saved(digest) else self._cache.path(digest)

    def fetch_tags(self, reference: Reference) -> list[str]:
        """Fetch all tags of the image from its registry. Raises ImageError.

        A registry that links its pages is followed. With any other, a page may be shorter than was asked for, so only one
        without new tags is the last.
        """
        tags: dict[str, None] = {}
        first_url = url = f"{self._build_repository_url(reference)}/tags/list?n=1000"
        has_links = False
        for _ in range(MOST_PAGES):
            with _explain_absence(f"{reference.registry} has no {reference.name}. Check its name"):
                answer, link = self._request_with_login(reference, url, methodcaller("get_page", url, LONGEST_DOCUMENT), {})
            try:
                page = dict.fromkeys(tag for tag in json.loads(answer)["tags"] or () if TAG.fullmatch(tag))
            except (ValueError, LookupError, TypeError):
                raise ImageError(f"{url} is not a list of tags") from None
            is_last = not link and (has_links or page.keys() <= tags.keys())
            tags |= page
            if is_last:
                return list(tags)
            has_links = bool(link)
            # Only the link's query is taken, so that the login goes to no other server.
            url = urlsplit(first_url)._replace(query=urlsplit(link).query).geturl()
            if not link:
                url = f"{first_url}&{urlencode({'last': next(reversed(page))})}"
        raise ImageError(f"{reference.name} has more than {len(tags)} tags")

    def blob(self, layer: Layer) -> StoredBlob:
        """Return a handle to the layer's local file. The layer has to be fetched before it is read."""
        path = self._locate_blob(layer.digest)
        return StoredBlob(name=layer.digest[:12], digest=layer.digest, size=layer.size, read=lambda: _read_chunks(path))

    def has(self, digest: str) -> bool:
        """Tell whether the layer with this digest is on this machine, and if so mark it as used today."""
        with suppress(OSError):
            os.utime(self._locate_blob(digest))
            return True
        return False

    def fetch(self, reference: Reference, layer: Layer, emit: Callable[[int], None]) -> None:
        """Download the layer into the cache unless it is there, and verify its digest. Raises ImageError.

        `emit` receives the number of bytes so far.
        """
        if self.has(layer.digest):
            return
        url = f"{self._build_repository_url(reference)}/blobs/sha256:{layer.digest}"
        with self._cache.lock_download(layer.digest, url, self._waiting) as part:
            if self.has(layer.digest):
                return
            while part.size != layer.size:
                size_before = part.size
                try:
                    self._request_with_login(reference, url, lambda web: web.fetch(url, part, layer.size, emit), {})
                except RefusedError:
                    if part.size <= size_before:  # otherwise the token has expired during a long download
                        raise
            if _hash_file(part.path) != layer.digest:
                part.restart("")
                raise ImageError(f"{url} does not match its digest. Try again later")
            part.finish(layer.digest)

    def add(self, content: bytes) -> None:
        """Put a document into the cache that has come from elsewhere."""
        digest = hashlib.sha256(content).hexdigest()
        with self._cache.lock_download(digest, "", self._waiting) as part:
            part.restart("")
            part.append(content)
            part.finish(digest)

    def keep_for(self, inventory: Path, digests: Collection[str]) -> None:
        """Keep all parts of these images in the cache for as long as the inventory exists, in place of its earlier ones."""
        text = json.dumps([str(inventory.resolve()), sorted(digests)])
        file = self._cache.path(f"{hashlib.sha256(os.fsencode(inventory.resolve())).hexdigest()[:16]}{PINS}")
        with suppress(OSError):  # from a cache that is missing or cannot be written, nothing is deleted either
            if not file.exists() or file.read_bytes() != text.encode():
                file.write_bytes(text.encode())

    def forget_old(self) -> None:
        """Delete the cached files that no inventory pins, and that have not been used for 60 days."""
        with suppress(OSError):
            old = [path for path in self._cache.directory.iterdir() if path.stat().st_mtime < time.time() - KEPT_S]
            pinned = set(self._list_pinned_files()) if old else ()
            for path in old:
                if path.name in pinned:
                    os.utime(path)
                else:
                    path.unlink(missing_ok=True)

    def delete_built_images(self, list_wanted: Callable[[Path], Iterable[str]]) -> None:
        """Delete the images that were built from source, except for the parts of those that an inventory pins, or whose
        digests `list_wanted` returns for it. Raises OSError."""
        spared = set(self._list_pinned_files(list_wanted))
        for path in list(self._cache.directory.glob("[0-9a-f]" * 64)):
            if path.name not in spared and _is_built_manifest(path):
                for part in reversed([part for part in self._list_parts(path.name) if part not in spared]):
                    self._cache.path(part).unlink(missing_ok=True)

    def _list_pinned_files(self, list_more: Callable[[Path], Iterable[str]] = lambda _inventory: ()) -> Iterator[str]:
        for file in self._cache.directory.glob(f"*{PINS}"):
            with suppress(ValueError):  # a power cut has emptied it, and the next run writes it again
                inventory, digests = json.loads(file.read_bytes())
                if Path(inventory).exists():
                    yield file.name
                    for digest in (*digests, *list_more(Path(inventory))):
                        yield from self._list_parts(digest.removeprefix("sha256:"))

    def _list_parts(self, digest: str) -> Iterator[str]:
        """Yield the digest, and those of all that a cached index or manifest leads to."""
        yield digest
        with suppress(FileNotFoundError, ValueError):
            document = json.loads(self._cache.path(digest).read_bytes())
            for entry in document.get("manifests", ()):
                yield from self._list_parts(entry["digest"].removeprefix("sha256:"))
            if "config" in document:
                yield from (entry["digest"].removeprefix("sha256:") for entry in (document["config"], *document["layers"]))

    def _build_repository_url(self, reference: Reference) -> str:
        if reference.registry not in self._schemes:
            self._schemes[reference.registry] = self._choose_scheme(reference)
        return f"{self._schemes[reference.registry]}://{_find_host(reference)}/v2/{reference.name}"

    def _choose_scheme(self, reference: Reference) -> str:
        """As in Docker, another machine that may use plain HTTP is tried with HTTPS first."""
        if LOCAL_REGISTRY.fullmatch(reference.registry):
            return "http"
        with suppress(ImageError):  # the request itself reports that
            try:
                if self._allows_plain_http(reference.registry):
                    Web().fetch_header(f"https://{_find_host(reference)}/v2/", "Date")
            except (NoTlsError, UnansweredError):
                return "http"
        return "https"

    def _allows_plain_http(self, host: str) -> bool:
        return bool(LOCAL_REGISTRY.fullmatch(host)) or (self._logins is not None and self._logins.allows_plain_http(host))

    def _request_with_login(
        self, reference: Reference, url: str, ask: Callable[[Web], Found], headers: Mapping[str, str]
    ) -> Found:
        """Make the request `ask` to the registry, with authorization if it demands that, and return the answer. An
        authorization that works is kept for later requests to the repository.

        The owner's login is tried first, and then none: a login that has expired must not hide public images. Raises
        RefusedError if both are refused. `headers` are sent with every attempt. The login answers only a challenge from the
        host of `url`.
        """
        repository = (reference.registry, reference.name)
        web = Web(
            plain=url.startswith("http:"), headers=headers, on_response=partial(self._note_response, reference.registry)
        )
        try:
            return self._ask_through_redirections(reference, web, ask, self._authorizations.get(repository, ""))
        except NoTlsError:
            if self._logins is None or web.plain or self._allows_plain_http(reference.registry):
                raise
            fix = f"If you trust your network, add the line `http://{reference.registry}` to {self._logins.path}"
            raise NoTlsError(f"{reference.registry} speaks plain HTTP, without TLS. {fix}") from None
        except RefusedError as refused:
            if refused.status != 401:
                raise
            challenge = refused.challenge
            if refused.host != _find_host(reference):
                problem = f"it redirects to {refused.host}, which has no such image or wants a login"
                fix = "Check its name. For a private image, use its name at that registry"
                raise RefusedError(f"{reference.registry} has no {reference.name}: {problem}. {fix}", 401, "") from None
        login, problem = self._find_login(reference.registry)
        for identity in (login, None) if login else (None,):
            try:
                if authorization := _obtain_authorization(web, reference.name, challenge, identity, self._allows_plain_http):
                    answer = self._ask_through_redirections(reference, web, ask, authorization)
                    self._authorizations[repository] = authorization
                    return answer
            except RefusedError as refused:
                if refused.status not in (401, 403):
                    raise
        raise RefusedError(f"{reference.registry} has no {reference.name}, or it is private. {problem}", 401, challenge)

    def _ask_through_redirections(
        self, reference: Reference, web: Web, ask: Callable[[Web], Found], authorization: str
    ) -> Found:
        """`authorization` is for the registry alone. Another host that wants a token gets an anonymous one."""
        tokens = self._redirected_authorizations.setdefault((reference.registry, reference.name), {})
        headers = {**web.headers, "Authorization": authorization} if authorization else web.headers
        answered_hosts = {_find_host(reference)}
        while True:
            try:
                return ask(replace(web, headers=headers, redirected_authorizations=tokens))
            except RefusedError as refused:
                if refused.status != 401 or refused.host in answered_hosts or len(answered_hosts) > MOST_REDIRECTIONS:
                    raise
                answered_hosts.add(refused.host)
                try:
                    token = _obtain_authorization(web, reference.name, refused.challenge, None, self._allows_plain_http)
                except RefusedError:
                    token = ""
                if not token:
                    raise
                tokens[refused.host] = token

    def _note_response(self, registry: str, status: int) -> None:
        self.last_responses[registry] = time.monotonic(), status

    def _find_login(self, registry: str) -> tuple[Login | None, str]:
        """Return the owner's login for the registry or None, and the advice to give if the registry refuses. Both are
        cached."""
        if self._logins is None:
            return None, "Check its name"
        if registry not in self._logins_by_registry:
            try:
                login = self._logins.find(registry)
            except ImageError as error:
                self._logins_by_registry[registry] = None, str(error)
            else:
                add_login_advice = f"Check its name, or add a line `{registry} USER PASSWORD` to {self._logins.path}"
                self._logins_by_registry[registry] = (
                    login,
                    f"Check its name, and the login of {login.user} in {login.source}" if login else add_login_advice,
                )
        return self._logins_by_registry[registry]


@contextmanager
def _explain_absence(explanation: str) -> Iterator[None]:
    """A registry answers with 404 for a repository, tag or digest that it lacks (MANIFEST_UNKNOWN, NAME_UNKNOWN)."""
    try:
        yield
    except RefusedError as refused:
        if refused.status != 404:
            raise
        raise RefusedError(explanation, refused.status, refused.challenge) from None


def _is_built_manifest(path: Path) -> bool:
    with suppress(FileNotFoundError, ValueError, AttributeError):  # it is a layer, or has gone with another image
        return path.stat().st_size < LONGEST_DOCUMENT and read_origin(path.read_bytes()).source != UNKNOWN_SOURCE
    return False


def _describe_missing_image(reference: Reference, which: str) -> str:
    repository = f"{reference.registry}/{reference.name}"
    if which.startswith("sha256:"):
        return f"{repository} has no image {which}. Its publisher may have deleted it"
    return f"{repository} has no tag {which}. Check the spelling of the image's name and tag"


def _obtain_authorization(
    web: Web, repository: str, challenge: str, login: Login | None, allows_plain_http: Callable[[str], bool]
) -> str:
    """Return the Authorization header that answers the challenge, or an empty string if there is none.

    For the scheme Bearer, a token is fetched. `web` is the client for the registry. Raises ImageError.
    """
    scheme = challenge.partition(" ")[0].lower()
    parameters = dict(CHALLENGE.findall(challenge))
    if scheme == "basic":
        return login.header if login else ""
    if scheme != "bearer" or "realm" not in parameters:
        return ""
    token_query = {
        "service": parameters.get("service", ""),
        "scope": parameters.get("scope", f"repository:{repository}:pull"),
    }
    # Without TLS, a password goes only to this machine, or to one that the owner has allowed.
    is_plain_http = web.plain and (login is None or allows_plain_http(urlsplit(parameters["realm"]).netloc))
    web = replace(web, plain=is_plain_http, headers={"Authorization": login.header} if login else {})
    answer = web.get(f"{parameters['realm']}?{urlencode(token_query)}", LONGEST_DOCUMENT)
    with suppress(ValueError, AttributeError, KeyError):
        fields = json.loads(answer)
        token = str(fields.get("token") or fields["access_token"])
        return f"Bearer {token}" if token.isascii() and token.isprintable() else ""
    return ""


def _find_host(reference: Reference) -> str:
    return HOSTS.get(reference.registry, reference.registry)


def _read_chunks(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while piece := file.read(PIECE_BYTES):
            yield piece


def _hash_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
