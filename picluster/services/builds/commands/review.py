"""Decides which images have to be built, before the plan is made."""

from __future__ import annotations

import enum
import hashlib
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.images.builds import Build
from picluster.provision.facts import Facts
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Plan
from picluster.provision.remote.steps.images import LoadImage
from picluster.services.builds.pins import NEWER_BASES, SOURCE, UNKNOWN_SOURCE, Origin, read_origin, record_origin
from picluster.services.containers.image import list_node_platforms
from picluster.services.containers.image_choice import ContainerImages

if TYPE_CHECKING:
    from picluster.services.build_source.source import Source


class Cause(enum.Enum):
    """Why an image is built. The values end a sentence."""

    NEW = ""
    EDITED = ", since its source has changed"
    NEWER_BASE = ", on a newer base image"
    LOST = ", since neither this computer nor a reachable Pi has it"
    FORCED = ", without the build cache"


@frozen_dataclass
class BuildScope:
    """What a command may build."""

    edited: Collection[str]
    """The images that follow their source."""
    lost: Collection[str]
    """The images that are built if nobody has them."""
    is_forced: bool = False
    arriving: Collection[str] = ()
    """The images of apps that are still with Docker. A migration updates nothing."""


@frozen_dataclass
class OutdatedImage:
    source: Source
    cause: Cause
    candidates: Mapping[str, Facts]
    """The nodes that answer, and may run it."""
    platform: str
    present: NodeImage | None
    """The pinned image, unless there is none or it is lost."""

    @property
    def placeholder(self) -> NodeImage:
        """Differs from every real image, and declares what the present one does."""
        number = hashlib.sha256(f"unbuilt {self.source.digest}".encode()).hexdigest()
        declarations = (self.present.volumes, self.present.health) if self.present else ((), ())
        return NodeImage(self.source.build.image, number, b"", number, (), *declarations, f"sha256:{number}")


class BuildReview:
    def __init__(self, inventory: Path, images: ContainerImages) -> None:
        self._path = inventory
        self._images = images
        self._apps: tuple[AppSource, ...] = ()
        self._notices: list[str] = []
        self.outdated: list[OutdatedImage] = []
        """The result of the last review."""

    def review(
        self, builds: Iterable[Build], inventory: Inventory, facts: Mapping[str, Facts], scope: BuildScope
    ) -> dict[str, NodeImage]:
        """Return a placeholder for each image that has to be built. Raises PiclusterError if one cannot be.

        The notes get the pins that other computers have made, and the first digest of a migrated app's source.
        """
        self._apps = tuple(apps_of(inventory).values())
        self._notices = []
        self.outdated = []
        for build in builds:
            users = [one for one in inventory.services if one.container and one.container.image == build.image]
            names = {node.name for service in users for node in inventory.candidates(service)}
            candidates = {name: node_facts for name, node_facts in facts.items() if name in names}
            try:
                if candidates and (outdated := self._review_build(build, candidates, scope)):
                    self.outdated.append(outdated)
            except PiclusterError:
                if build.image in scope.edited:  # otherwise the plan says that the image is missing
                    raise
        return {outdated.source.build.image: outdated.placeholder for outdated in self.outdated}

    def list_needed(self, plan: Plan) -> list[OutdatedImage]:
        """Return the outdated images that the plan gives to a node."""
        loaded = {step.number for node in plan.nodes for step in node.steps if isinstance(step, LoadImage)}
        return [] if plan.refusals else [outdated for outdated in self.outdated if outdated.placeholder.number in loaded]

    def describe(self, plan: Plan) -> Iterator[str]:
        needed = self.list_needed(plan)
        for outdated in needed:
            build = outdated.source.build
            yield f"the image of {join_with_and(list(build.services))} is built from {build.context}{outdated.cause.value}"
        yield from dict.fromkeys(line for outdated in needed for line in outdated.source.describe_secrets())
        yield from self._notices

    def _review_build(self, build: Build, candidates: Mapping[str, Facts], scope: BuildScope) -> OutdatedImage | None:
        images = self._images
        if build.image not in images.notes:
            self._adopt_pin(build, None)
        if build.image not in scope.lost or (build.image in scope.arriving and build.image not in images.notes):
            return None
        follows_source = build.image in scope.edited
        present = self._find_present(build, candidates)
        if present and not follows_source:
            return None
        if (source := self._read_source(build, present, scope)) is None:
            return None
        if build.is_migrated and build.image in images.notes and build.image + SOURCE not in images.notes:
            images.notes = record_origin(images.notes, build.image, Origin(source.digest))
            self._notices.append(
                f"{join_with_and(list(build.services))} keeps its image from Docker until its source changes"
            )
        if build.image in scope.arriving:
            return None
        if not self._is_pinned_source(source) and self._adopt_pin(build, source):
            present = self._find_present(build, candidates)
        if (cause := self._find_cause(source, present, scope)) is None:
            return None
        platform = _choose_platform(build, candidates)
        require_features(source, platform, [facts.packages.get("podman", "") for facts in candidates.values()])
        return OutdatedImage(source, cause, candidates, platform, present)

    def _find_present(self, build: Build, candidates: Mapping[str, Facts]) -> NodeImage | None:
        found = (self._images.find_obtainable_image(build.image, facts) for facts in candidates.values())
        return next(filter(None, found), None)

    def _read_source(self, build: Build, present: NodeImage | None, scope: BuildScope) -> Source | None:
        """Return None if the pinned image stays: its source is missing, or only Docker can build it."""
        from picluster.services.build_source.source import MissingSourceError  # noqa: PLC0415  most clusters build nothing
        from picluster.services.build_source.system.context import read_source  # noqa: PLC0415  as above

        notes = self._images.notes
        try:
            return read_source(build, self._path, self._apps)
        except PiclusterError as error:
            if scope.is_forced or build.image not in notes:
                raise
            is_missing = isinstance(error, MissingSourceError)
            is_from_docker = build.is_migrated and notes.get(build.image + SOURCE, UNKNOWN_SOURCE) == UNKNOWN_SOURCE
            if not (is_missing or is_from_docker):
                raise
            if is_from_docker:
                self._images.notes = record_origin(notes, build.image, Origin())
            if present and not (is_missing and is_from_docker):
                self._notices.append(f"{join_with_and(list(build.services))} keeps its image. {error}")
            return None

    def _is_pinned_source(self, source: Source, digest: str = "") -> bool:
        from picluster.services.build_source.source import is_same_input  # noqa: PLC0415  most clusters build nothing

        return is_same_input(digest or self._images.notes.get(source.build.image + SOURCE, ""), source.digest)

    def _adopt_pin(self, build: Build, source: Source | None) -> bool:
        """Pin the image that another computer has installed, if it was built from this source. Tell whether there is one."""
        images = self._images
        if (found := images.find_unknown_pin(build.image, build.services)) is None:
            return False
        digest, manifest = found
        origin = read_origin(manifest)
        if source and not self._is_pinned_source(source, origin.source):
            return False
        if origin.source != UNKNOWN_SOURCE:
            images.notes = record_origin(images.notes, build.image, origin)
        images.notes[build.image] = digest
        return True

    def _find_cause(self, source: Source, present: NodeImage | None, scope: BuildScope) -> Cause | None:
        notes = self._images.notes
        image = source.build.image
        if image not in notes:
            return Cause.NEW
        if not self._is_pinned_source(source):
            return Cause.EDITED
        if present is None:
            return Cause.LOST
        if image + NEWER_BASES in notes:
            return Cause.NEWER_BASE
        return Cause.FORCED if scope.is_forced else None


def _choose_platform(build: Build, candidates: Mapping[str, Facts]) -> str:
    """All nodes need the same image: a container's own files belong to one image, and would not survive a failover."""
    nodes_by_platform: dict[str, list[str]] = {}
    for name, facts in candidates.items():
        architecture, variant = list_node_platforms(facts)[0]
        platform = f"linux/{architecture}/{variant}" if architecture == "arm" else f"linux/{architecture}"
        nodes_by_platform.setdefault(platform, []).append(name)
    if len(nodes_by_platform) > 1:
        kinds = "; ".join(f"{platform} on {join_with_and(names)}" for platform, names in nodes_by_platform.items())
        raise PiclusterError(
            f"{build.app} cannot be built for different processors ({kinds}). "
            f"Name Pis of one kind in the key nodes of [apps.{build.app}]"
        )
    return next(iter(nodes_by_platform))


def require_features(source: Source, platform: str, podman_versions: Collection[str]) -> None:
    """Raise InventoryError unless one of these releases can build the Dockerfile. An empty one is not installed yet."""
    from picluster.services.build_source.source import list_missing_paths  # noqa: PLC0415  most clusters build nothing

    source.dockerfile.list_base_images(platform)
    if missing := list(list_missing_paths(source, platform)):
        raise InventoryError(missing)
    lacks = [source.dockerfile.list_missing_features(version) if version else () for version in podman_versions]
    if all(lacks):
        raise InventoryError(min(lacks, key=len))
