"""Asks the registries whether the Pis can get the images of new apps. `check` works offline, so only `add` does this."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from functools import cached_property
from pathlib import Path

from picluster.apps.commands.planned_app import PlannedApp
from picluster.apps.recipes.commands.keep_choice import find_architectures
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import services_named
from picluster.inventory.files import read_images_beside
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.survival import list_possible_hosts
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.image import ARCHITECTURES, Reference
from picluster.services.containers.inventory import expand_image_reference
from picluster.services.system.image_lookup import ImageLookup
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.services.system.registry_logins import Logins

USUAL_ARCHITECTURE = "arm64"


@frozen_dataclass
class ImageFindings:
    obstacles: Mapping[str, str] = field(default_factory=dict)
    """Why the Pis cannot get or run an image, with the fix, by app."""
    doubts: Mapping[str, str] = field(default_factory=dict)
    """The same for images that lack the usual architecture, while that of the nodes is unknown."""
    unchecked_registries: Mapping[str, str] = field(default_factory=dict)
    """What went wrong, by registry. It is empty for one that did not respond."""

    def are_usable(self, app: str) -> bool:
        return app not in self.obstacles and app not in self.doubts

    def describe_unchecked_images(self) -> Iterator[str]:
        later = "They are checked when you deploy."
        if silent := [registry for registry, reason in self.unchecked_registries.items() if not reason]:
            yield f"Images from {join_with_and(silent)} were not checked because there was no response. {later}"
        for registry, reason in self.unchecked_registries.items():
            if reason:
                yield f"Images from {registry} were not checked: {reason.rstrip('.')}. {later}"


class ImageCheck:
    """Remembers the answers, so that each image is looked up once however often its app is planned."""

    def __init__(self, inventory: Inventory, path: Path) -> None:
        self._inventory = inventory
        self._path = path
        self._pinned_images = read_images_beside(str(path))
        self._lookup = ImageLookup(ImageRegistry(layer_directory(), logins=Logins(locate_secrets(path))))
        self._answers: dict[str, frozenset[str] | str] = {}

    def list_exposed_ports(self, image: str) -> Sequence[int]:
        return self._lookup.list_exposed_ports(expand_image_reference(image))

    def judge_apps(
        self, apps: Sequence[PlannedApp], skipped: Mapping[str, Sequence[str]], usual_architecture: str = USUAL_ARCHITECTURE
    ) -> ImageFindings:
        """`skipped` has by app the Compose services whose images need no registry. If no node answers, an image that
        lacks `usual_architecture` is only doubted."""
        images = {app.name: self._list_new_images(app, skipped.get(app.name, ())) for app in apps}
        references = [expand_image_reference(image) for names in images.values() for image in names]
        self._answers |= self._lookup.list_architectures(one for one in references if one not in self._answers)
        obstacles = {app.name: ". Also, ".join(self._list_obstacles(app, images[app.name])) for app in apps}
        doubts = {app.name: self._describe_doubt(images[app.name], usual_architecture) for app in apps}
        unchecked = sorted({Reference.read(one).registry for one in references if one not in self._answers})
        return ImageFindings(
            {app: text for app, text in obstacles.items() if text},
            {app: text for app, text in doubts.items() if text},
            {registry: self._lookup.explain_failure(registry) for registry in unchecked},
        )

    def _list_new_images(self, app: PlannedApp, skipped_parts: Sequence[str]) -> list[str]:
        """An image that `up` has pinned may come from the cache or a node, whatever its registry has by now."""
        parts = zip(app.imported.names, app.imported.services, strict=True)
        images = dict.fromkeys(draft.image for part, draft in parts if part not in skipped_parts)
        pulled_images = (image for image in images if not is_built_image(image))
        return [image for image in pulled_images if expand_image_reference(image) not in self._pinned_images]

    def _list_obstacles(self, app: PlannedApp, images: Sequence[str]) -> Iterator[str]:
        for image in images:
            answer = self._answers.get(expand_image_reference(image))
            if isinstance(answer, str):
                if "from" not in app.keys:  # otherwise `up` takes the image from the Docker host
                    yield answer
            elif answer is not None and (lacking := self._list_needed_architectures(app) - answer):
                yield f"{image} is not built for {join_with_and(sorted(lacking))}. Use an image that is"

    def _describe_doubt(self, images: Sequence[str], usual_architecture: str) -> str:
        answers = {image: self._answers.get(expand_image_reference(image)) for image in images}
        lacking = [
            image for image, answer in answers.items() if isinstance(answer, frozenset) and usual_architecture not in answer
        ]
        if not lacking or self._node_architectures:
            return ""
        problem = f"{join_with_and(lacking)} {'is' if len(lacking) == 1 else 'are'} not built for {usual_architecture}"
        return f"{problem}, and no node has reported its architecture yet. picluster up checks it"

    def _list_needed_architectures(self, app: PlannedApp) -> set[str]:
        """If none of the app's nodes answers, they are taken to be like the others."""
        known = self._node_architectures
        nodes = (node for service in services_named(app.after, app.name) for node in list_possible_hosts(app.after, service))
        return {known[node] for node in nodes if node in known} or set(known.values())

    @cached_property
    def _node_architectures(self) -> dict[str, str]:
        return {
            node: name for node, name in find_architectures(self._inventory, self._path).items() if name in ARCHITECTURES
        }
