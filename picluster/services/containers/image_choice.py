"""Chooses the container images for each node, and fetches them to this machine before they are sent.

A tag such as `2` names another image after each release. So the first run notes which image it found, in a file beside the
inventory, and every node gets that one, also nodes that come later:

    home.images.json    {"docker.io/koenkk/zigbee2mqtt:2": "sha256:…"}

`picluster services update` looks for newer ones. Those that they replace are noted under the key `REFERENCE earlier`, for an
update that is undone. `picluster.services.containers.image_facts` and `picluster.services.builds.pins` have more keys.

An image that was built, or that its registry no longer gives, is taken from a node that has it.
"""

from __future__ import annotations

import hashlib
import json
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.file_format import describe_newer_format
from picluster.core.model.inventory import Inventory
from picluster.core.model.nightly import Nightly
from picluster.errors import ImageError, PiclusterError, ProvisionError
from picluster.inventory.images.builds import is_built_image
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeImage, list_planned_services
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.steps import StoredBlob
from picluster.provision.versions import NIGHTLY_IMAGES, PartKind, Version, VersionPart, stamp_name
from picluster.services.builds.pins import read_origin, read_wanted_bases, record_origin
from picluster.services.containers.image import (
    WRONG_BOARD,
    Layer,
    Reference,
    choose_manifest,
    list_node_platforms,
    read_architecture,
    read_health_check,
    read_layers,
    read_volumes,
)
from picluster.services.containers.image_facts import add_image_facts, presume_volumes
from picluster.services.containers.install import find_installed_image_id
from picluster.services.containers.nightly_images import NightlyImage, choose_pin, merge_records
from picluster.services.updates.versions import compute_part_digest

REPORT_S = 10.0
EARLIER = " earlier"
MOST_EARLIER = 5
NOT_BUILT = "is not on this computer. To build it from its source, run picluster up"

Platforms = tuple[tuple[str, str], ...]


class Registry(Protocol):
    """The registries of images, and what was fetched from them."""

    def document(self, reference: Reference, which: str) -> bytes:
        """Return the index or manifest whose tag or digest is `which`. Raises ImageError."""
        ...

    def blob(self, layer: Layer) -> StoredBlob:
        """Return a handle for reading the layer from this machine's cache, once it is fetched."""

    def has(self, digest: str) -> bool: ...

    def add(self, content: bytes) -> None:
        """Put a document into this machine's cache."""

    def fetch(self, reference: Reference, layer: Layer, emit: Callable[[int], None]) -> None:
        """Download the layer into this machine's cache. `emit` receives the number of bytes so far. Raises ImageError."""
        ...


@frozen_dataclass
class InstalledImage:
    node: str
    service: str
    number: str
    """The image's ID."""
    platforms: Platforms
    """The variants that this node can run."""
    version: Version
    nightly_stamp: str = ""

    def is_release(self, digest: str) -> bool:
        """Tell whether the node has got it while its tag was pinned to this digest."""
        return VersionPart(self.service, compute_part_digest(digest), PartKind.IMAGE) in self.version.parts


class ImageHolders(Protocol):
    """The nodes, as a source of images. The methods about one image raise ImageError."""

    def survey_others(self, surveyed: Collection[str]) -> Iterable[InstalledImage]:
        """Return the images of the other nodes that answer. Each node is asked only once."""
        ...

    def fetch_documents(self, image: InstalledImage) -> tuple[bytes, bytes]: ...

    def download(self, image: InstalledImage) -> str:
        """Put the image into this machine's cache, and return the digest of its manifest there."""
        ...


Notes = Mapping[str, str]
"""The digest of each image, `sha256:…`, by its reference."""


def parse_image_notes(text: str, source: str) -> Notes:
    """Parse the JSON file that pins each image to a digest. `source` names the file in messages.

    Raises PiclusterError if the file is damaged, or a later release has written it.
    """
    try:
        document = json.loads(text)
        if format_problem := describe_newer_format(document):
            raise PiclusterError(f"{source}: {format_problem}. Use the picluster release that wrote it, or a newer one")
        return {str(name): str(digest) for name, digest in document.items()}
    except (ValueError, AttributeError):
        fix = "Fix it, or delete it so that the next run records the current versions"
        raise PiclusterError(f"{source} is not the list of images that picluster writes. {fix}") from None


def format_image_notes(notes: Notes) -> str:
    return json.dumps(dict(sorted(notes.items())), indent=2) + "\n"


@dataclass
class ContainerImages:
    """Chooses and downloads images. `notes` are the pinned digests from the file, to which new ones are added."""

    registry: Registry
    notes: dict[str, str]
    keep: Callable[[Notes], None]
    """The function that writes the notes to their file."""
    emit: Callable[[str], None]
    """The function that shows a progress message."""
    keep_cached: Callable[[Collection[str]], None] = lambda _digests: None
    """The function that deletes old downloads, except those of the images with these digests."""
    holders: ImageHolders | None = None
    kept: Notes = field(default_factory=dict)
    """Digests that count instead of those in `notes`, whose update has to wait."""
    review_builds: Callable[[Inventory, Mapping[str, Facts]], Mapping[str, NodeImage]] | None = None
    """Returns placeholders for the images that have to be built first. A plan with one must only be shown."""
    adopted: set[str] = field(default_factory=set)
    """The references whose pins are images that the nightly run has brought, and that still run."""
    _installed: dict[str, list[InstalledImage]] = field(default_factory=dict)
    """The images of the surveyed nodes."""
    _given: dict[str, bytes] = field(default_factory=dict)
    """The manifests of the images that nodes have given, by their IDs."""
    _documents: dict[str, tuple[bytes, bytes]] = field(default_factory=dict)
    _refusals: dict[tuple[str, str], ImageError] = field(default_factory=dict)
    """The documents that a registry has not given, so that it is not asked again for each node."""

    def for_nodes(self, inventory: Inventory, facts: Mapping[str, Facts]) -> Mapping[str, Mapping[str, NodeImage | str]]:
        """Look up the images of the services that may run on each node in `facts`, and return them by node and reference.

        A string in place of an image is the reason why it is missing.
        """
        self._refusals.clear()
        self._installed |= {node: [*list_installed_images(inventory, node, one)] for node, one in facts.items()}
        self._adopt_nightly_images(inventory, facts)
        unbuilt = self.review_builds(inventory, facts) if self.review_builds else {}
        images_by_node: dict[str, dict[str, NodeImage | str]] = {}
        for name, node_facts in facts.items():
            node = inventory.node(name)
            services = list_planned_services(inventory, node) if node else ()
            references = [service.container.image for service in services if service.container]
            images_by_node[name] = {
                reference: unbuilt.get(reference) or self._try_resolve_image(reference, node_facts)
                for reference in dict.fromkeys(references)
            }
        references = [service.container.image for service in inventory.services if service.container]
        digests = {Reference.read(image).digest or self.notes.get(image, "") for image in references}
        digests |= {digest for image in references for digest in read_wanted_bases(self.notes, image).values()}
        self.keep_cached({*digests, *self.kept.values()} - {""})
        return images_by_node

    def _adopt_nightly_images(self, inventory: Inventory, facts: Mapping[str, Facts]) -> None:
        """Pin each tag to the image that the nightly run has installed since, in the notes only."""
        containers = {service.name: service.container for service in inventory.services if service.container}
        images = [image for images in self._installed.values() for image in images if image.service in containers]
        if inventory.setting(Nightly) and containers.keys() - {image.service for image in images}:
            images = [image for image in self._find_installed_images() if image.service in containers]
        stamps = (*(one.stamps.get(NIGHTLY_IMAGES, "") for one in facts.values()), *(one.nightly_stamp for one in images))
        record = merge_records(dict.fromkeys(stamps))
        for reference in sorted(record.keys() & {container.image for container in containers.values()}):
            versions = (image.version for image in images if containers[image.service].image == reference)
            version = max(versions, key=lambda version: version.number, default=None)
            pin = self.notes.get(reference, "")
            chosen = choose_pin(pin, record[reference], version, partial(self._try_fetching_digest, reference))
            if chosen != pin:
                self.emit(f"keeping the image of {reference} that the nightly run has installed")
                self._replace_pin(reference, chosen)
            if chosen == (record[reference].find_installed(version) if version else record[reference].running):
                self.adopted.add(reference)

    def _try_fetching_digest(self, reference: str) -> str:
        with suppress(ImageError):
            return self.fetch_latest_digest(reference)
        return ""

    def fetch_latest_digest(self, reference: str) -> str:
        """Ask the registry for the digest of the image that the tag names now. Raises ImageError."""
        parsed = Reference.read(reference)
        return f"sha256:{hashlib.sha256(self.registry.document(parsed, parsed.tag)).hexdigest()}"

    def pin_digests(self, digests: Notes) -> None:
        """Pin each image reference to its new digest, remember the digests that are replaced, and save the notes."""
        for reference, digest in digests.items():
            self._replace_pin(reference, digest)
        self.keep(self.notes)

    def _replace_pin(self, reference: str, digest: str) -> None:
        earlier = [self.notes.get(reference, ""), *self.notes.get(reference + EARLIER, "").split()]
        if replaced_digests := [other for other in dict.fromkeys(earlier) if other not in ("", digest)]:
            self.notes[reference + EARLIER] = " ".join(replaced_digests[:MOST_EARLIER])
        self.notes |= {**presume_volumes(self.notes, reference), reference: digest}

    def pin_earlier_image(self, reference: str, image: str, facts: Facts) -> bool:
        """Pin the tag to an image that it had earlier, and return whether that image is among the remembered ones.

        `image` is the image's ID, or the digest of its manifest for a node with these facts.
        """
        digests = self.notes.get(reference + EARLIER, "").split()
        if offered := merge_records([facts.stamps.get(NIGHTLY_IMAGES, "")]).get(reference, NightlyImage()).offered:
            digests += filter(None, (self.notes.get(reference), *offered[:MOST_EARLIER]))  # it may not be adopted yet
        for digest in digests:
            candidate = replace(self, notes={reference: digest}, kept={})._try_resolve_image(reference, facts)
            if isinstance(candidate, NodeImage) and image in (candidate.number, candidate.digest):
                if is_built_image(reference):
                    self.notes = record_origin(self.notes, reference, read_origin(candidate.manifest))
                self.pin_digests({reference: digest})
                return True
        return False

    def resolve_pinned_image(self, reference: str, facts: Facts) -> NodeImage:
        """Return the variant of the image for a node with these facts. Raises ImageError or ProvisionError."""
        return self._resolve_image(reference, facts)

    def find_obtainable_image(self, reference: str, facts: Facts) -> NodeImage | None:
        """Return the pinned image if this machine has all of it, or a node that answers has it."""
        image = self._try_resolve_image(reference, facts)
        if isinstance(image, str):
            return None
        is_cached = all(self.registry.has(part.digest) for part in image.parts)
        return image if is_cached or any(one.number == image.number for one in self._find_installed_images()) else None

    def find_unknown_pin(self, reference: str, services: Collection[str]) -> tuple[str, bytes] | None:
        """Return the digest and the manifest of the image that these services run, if it was pinned on another computer."""
        known = (self.notes.get(reference, ""), *self.notes.get(reference + EARLIER, "").split())
        images = [image for images in self._installed.values() for image in images if image.service in services]
        images = images or [image for image in self._find_installed_images() if image.service in services]
        for image in sorted(images, key=lambda image: image.version.number, reverse=True):
            if self.holders is None or any(map(image.is_release, known)):
                break
            with suppress(ImageError):  # another node may have it too
                manifest, _ = self._documents[image.number] = self.holders.fetch_documents(image)
                if image.is_release(digest := f"sha256:{hashlib.sha256(manifest).hexdigest()}"):
                    return digest, manifest
        return None

    def fetch_base_image(self, reference: str, pins: Notes, facts: Facts) -> NodeImage:
        """Download an image that a build needs. Its tag counts unless it is in `pins`. Raises ImageError."""
        image = replace(self, notes=dict(pins), kept={})._try_resolve_image(reference, facts)
        if isinstance(image, str):
            raise ImageError(image)
        self._download_layers(image)
        return image

    def fetch(self, plan: Plan) -> bool:
        """Download the missing layers of all images that the plan sends to nodes, reporting the progress. The pinned digests
        are saved first, unless the plan sends no image.

        Returns False if an image has come from a node. Its layers are packed differently, so the plan has to be made again.
        Raises ImageError, and then nothing has changed on any node.
        """
        steps = [step for node in plan.nodes for step in node.steps if isinstance(step, LoadImage)]
        if steps:
            self.keep(self.notes)
        given_before = len(self._given)
        for step in {step.number: step for step in steps}.values():
            try:
                self._download_layers(step)
            except ImageError as error:
                self._take_from_node(step, error)
        return len(self._given) == given_before

    def _download_layers(self, step: LoadImage | NodeImage) -> None:
        missing = [part for part in step.parts if not self.registry.has(part.digest)]
        if missing and is_built_image(step.reference):
            raise ImageError(f"{step.reference} {NOT_BUILT}")
        total_bytes = sum(part.size for part in missing)
        progress = _DownloadProgress(step.reference, total_bytes, self.emit, told_s=time.monotonic())
        if total_bytes >= MEGABYTE:
            self.emit(f"fetching {step.reference}, {total_bytes // MEGABYTE} MB …")
        for part in missing:
            self.registry.fetch(Reference.read(step.reference), Layer(part.digest, part.size), progress.report_bytes)
            progress.before += part.size

    def _take_from_node(self, step: LoadImage, refusal: ImageError) -> None:
        problems = [str(refusal)]
        for image in self._find_installed_images():
            if self.holders is None or image.number != step.number:
                continue
            lack = "this computer lacks" if is_built_image(step.reference) else "its registry does not provide"
            self.emit(f"{lack} {step.reference}, so it is copied from {image.node}")
            try:
                manifest = self.registry.document(Reference.read(step.reference), self.holders.download(image))
            except ImageError as error:
                problems.append(str(error))
                continue
            if read_layers(manifest)[0].digest == step.number:
                self._given[step.number] = manifest
                return
            problems.append(f"{image.node} sent a different image")
        raise ImageError("; ".join(problems))

    def _find_installed_images(self) -> Iterator[InstalledImage]:
        """Yield the images of the surveyed nodes, and then those of the others: a new card is often set up alone."""
        for images in self._installed.values():
            yield from images
        yield from self.holders.survey_others(self._installed) if self.holders else ()

    def _try_resolve_image(self, image_name: str, facts: Facts) -> NodeImage | str:
        """Return the variant of the image for a node with these facts, or the error message if it cannot be looked up.

        `image_name` includes the tag or digest. A tag that is not pinned yet gets today's digest in the notes.
        """
        try:
            return self._resolve_image(image_name, facts)
        except (ImageError, ProvisionError) as error:
            return str(error)

    def _resolve_image(self, image_name: str, facts: Facts) -> NodeImage:
        """Look up the variant of the image for a node with these facts. Raises ImageError or ProvisionError.

        A tag that is not pinned yet gets today's digest in the notes. The image's volumes and health check are noted too.
        """
        reference = Reference.read(image_name)
        platforms = list_node_platforms(facts)
        if not reference.digest and image_name not in self.notes:
            self.notes[image_name] = f"sha256:{hashlib.sha256(self._fetch_document(reference, reference.tag)).hexdigest()}"
        digest = reference.digest or self.kept.get(image_name) or self.notes[image_name]
        try:
            manifest, configuration = self._fetch_documents(reference, digest, platforms)
        except ImageError as error:
            manifest, configuration = self._fetch_documents_from_node(digest, platforms, error)
        manifest_digest = hashlib.sha256(manifest).hexdigest()
        manifest = self._given.get(read_layers(manifest)[0].digest, manifest)
        layers = read_layers(manifest)
        parts = tuple(map(self.registry.blob, layers))
        if image_name not in self.kept:
            self.notes = add_image_facts(self.notes, image_name, configuration)
        declarations = (read_volumes(configuration), read_health_check(configuration))
        return NodeImage(image_name, layers[0].digest, manifest, manifest_digest, parts, *declarations, digest)

    def _fetch_documents(self, reference: Reference, digest: str, platforms: Platforms) -> tuple[bytes, bytes]:
        """Return the manifest and the configuration of the image's variant, from the cache or the registry."""
        manifest = self._fetch_document(reference, digest)
        manifest_digest = choose_manifest(manifest, platforms)
        if manifest_digest is not None:
            manifest = self._fetch_document(reference, f"sha256:{manifest_digest}")
        layer = read_layers(manifest)[0]
        if is_built_image(reference.tagged_name) and not self.registry.has(layer.digest):
            raise ImageError(f"{reference.tagged_name} {NOT_BUILT}")
        self.registry.fetch(reference, layer, lambda _size: None)
        configuration = b"".join(self.registry.blob(layer).pieces())
        if manifest_digest is None and (architecture := read_architecture(configuration)) not in dict(platforms):
            raise ProvisionError(f"{WRONG_BOARD}: {platforms[0][0]} is needed, but the image is for {architecture}")
        return manifest, configuration

    def _fetch_document(self, reference: Reference, which: str) -> bytes:
        """A registry that is silent keeps its caller waiting, so it is named first, and asked once for all nodes."""
        repository = f"{reference.registry}/{reference.name}"
        if refusal := self._refusals.get((repository, which)):
            raise refusal
        if not (which.startswith("sha256:") and self.registry.has(which.removeprefix("sha256:"))):
            if is_built_image(reference.tagged_name):
                raise ImageError(f"{reference.tagged_name} {NOT_BUILT}")
            self.emit(f"looking up {repository} …")
        try:
            return self.registry.document(reference, which)
        except ImageError as error:
            self._refusals[repository, which] = error
            raise

    def _fetch_documents_from_node(self, digest: str, platforms: Platforms, refusal: ImageError) -> tuple[bytes, bytes]:
        """Return the same from a node of this kind that has the pinned image. Without one, raise the registry's refusal."""
        for image in self._find_installed_images():
            if self.holders and image.platforms == platforms and image.is_release(digest):
                with suppress(ImageError):  # another node may have it too
                    if image.number not in self._documents:
                        self._documents[image.number] = self.holders.fetch_documents(image)
                    manifest, configuration = self._documents[image.number]
                    self.registry.add(configuration)
                    return manifest, configuration
        raise refusal


def list_installed_images(inventory: Inventory, node: str, facts: Facts) -> Iterator[InstalledImage]:
    for service in inventory.services:
        if number := find_installed_image_id(service.name, facts):
            version = Version.from_stamp_text(facts.stamps.get(stamp_name(service.name), ""))
            nightly_stamp = facts.stamps.get(NIGHTLY_IMAGES, "")
            yield InstalledImage(node, service.name, number, list_node_platforms(facts), version, nightly_stamp)


@dataclass
class _DownloadProgress:
    reference: str
    whole: int
    """The bytes that have to be downloaded in all."""
    emit: Callable[[str], None]
    before: int = 0
    """The bytes of the layers that are complete."""
    told_s: float = 0.0
    """The time of the last message."""

    def report_bytes(self, layer_bytes: int) -> None:
        now_s = time.monotonic()
        if now_s >= self.told_s + REPORT_S:
            self.told_s = now_s
            self.emit(
                f"fetching {self.reference}: {(self.before + layer_bytes) // MEGABYTE} of {self.whole // MEGABYTE} MB …"
            )
