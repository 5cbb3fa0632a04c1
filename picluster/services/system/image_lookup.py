"""Asks registries about many images at once, for a command that can do without the answers and must not wait long."""

from __future__ import annotations

import queue
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from http import HTTPStatus
from typing import TypeVar

from picluster.cards.system.downloads import TEMPORARY_STATUSES, RefusedError, UnansweredError
from picluster.errors import PiclusterError, ProvisionError
from picluster.services.containers.image import (
    ARCHITECTURES,
    DIGEST,
    Reference,
    choose_manifest,
    read_architecture,
    read_exposed_ports,
)
from picluster.services.system.image_registry import ImageRegistry

Answer = TypeVar("Answer")

PATIENCE_S = 5.0
REQUESTS_PER_REGISTRY = 6


class ImageLookup:
    """Takes full image references. It gives up when no registry has answered for `patience_s`, and does not ask a registry
    again that has failed."""

    def __init__(self, registry: ImageRegistry, patience_s: float = PATIENCE_S) -> None:
        self._registry = registry
        self._patience_s = patience_s
        self._failed_registries: set[str] = set()
        self._errors: dict[str, str] = {}
        """The first error of each registry, other than silence."""

    def explain_failure(self, registry: str) -> str:
        """Return why nothing was learned about images of this registry, or an empty string if it has never responded."""
        if registry in self._errors or registry not in self._registry.last_responses:
            return self._errors.get(registry, "")
        _, status = self._registry.last_responses[registry]
        is_busy = status in TEMPORARY_STATUSES
        return f"it is busy (HTTP status {status})" if is_busy else "it responded too slowly"

    def list_architectures(self, images: Iterable[str]) -> dict[str, frozenset[str] | str]:
        """Return the keys of `ARCHITECTURES` that can run each image, or the reason why its registry does not provide it.

        An image about which nothing was learned is left out.
        """
        return self._ask_about_all(images, self._fetch_architectures)

    def list_exposed_ports(self, image: str) -> Sequence[int]:
        """Return the TCP ports that the image exposes; none if they are unknown."""

        def fetch_ports(reference: Reference) -> Sequence[int]:
            return read_exposed_ports(self._registry.fetch_configuration(reference, self._resolve_tag(reference)))

        return self._ask_about_all([image], fetch_ports).get(image, ())

    def _resolve_tag(self, reference: Reference) -> str:
        """Return the image's digest, or else its tag. Docker Hub limits downloads, and the cache is searched by digest."""
        with suppress(RefusedError):
            if DIGEST.fullmatch(digest := reference.digest or self._registry.fetch_tag_digest(reference)):
                return digest
        return reference.tag

    def _fetch_architectures(self, reference: Reference) -> frozenset[str] | str:
        which = self._resolve_tag(reference)
        try:
            document = self._registry.document(reference, which)
        except RefusedError as refusal:
            if refusal.status in (HTTPStatus.UNAUTHORIZED, HTTPStatus.NOT_FOUND):
                return str(refusal)
            raise
        architectures = set()
        for architecture, platforms in ARCHITECTURES.items():
            with suppress(ProvisionError):
                if choose_manifest(document, platforms):
                    architectures.add(architecture)
        if architectures:
            return frozenset(architectures)
        only = read_architecture(self._registry.fetch_configuration(reference, which))
        return frozenset(name for name, platforms in ARCHITECTURES.items() if only in dict(platforms))

    def _ask_about_all(self, images: Iterable[str], ask: Callable[[Reference], Answer]) -> dict[str, Answer]:
        """A registry is asked about one image first, which tells whether it answers and finds the owner's login."""
        backlogs: dict[str, deque[str]] = {}
        unanswered = dict.fromkeys(images)
        for image in unanswered:
            backlogs.setdefault(Reference.read(image).registry, deque()).append(image)
        results: queue.SimpleQueue[tuple[str, Answer | None]] = queue.SimpleQueue()

        def ask_about_next(registry: str) -> None:
            if backlogs[registry]:  # a daemon, so that a silent registry does not delay the command's exit
                image = backlogs[registry].popleft()
                threading.Thread(target=lambda: results.put((image, self._try_asking(image, ask))), daemon=True).start()

        for registry in backlogs:
            ask_about_next(registry)
        answers: dict[str, Answer] = {}
        heard_registries = set()
        wait_s = self._patience_s
        while unanswered:
            try:
                image, answer = results.get(timeout=wait_s)
            except queue.Empty:
                awaited = {Reference.read(image).registry for image in unanswered}
                if (wait_s := self._find_remaining_patience_s(awaited)) > 0:
                    continue
                self._failed_registries |= awaited
                break
            wait_s = self._patience_s
            del unanswered[image]
            if answer is not None:
                answers[image] = answer
            registry = Reference.read(image).registry
            for _ in range(1 if registry in heard_registries else REQUESTS_PER_REGISTRY):
                ask_about_next(registry)
            heard_registries.add(registry)
        return answers

    def _find_remaining_patience_s(self, registries: Iterable[str]) -> float:
        """An image takes several requests, and each response is a sign of life."""
        responses = (response for registry in registries if (response := self._registry.last_responses.get(registry)))
        return max((heard_s + self._patience_s - time.monotonic() for heard_s, _ in responses), default=0.0)

    def _try_asking(self, image: str, ask: Callable[[Reference], Answer]) -> Answer | None:
        reference = Reference.read(image)
        if reference.registry in self._failed_registries:
            return None
        try:
            return ask(reference)
        except PiclusterError as error:
            if not isinstance(error, UnansweredError):
                self._errors.setdefault(reference.registry, str(error))
            if not isinstance(error, (RefusedError, ProvisionError)):  # those are about the one image
                self._failed_registries.add(reference.registry)
            return None
