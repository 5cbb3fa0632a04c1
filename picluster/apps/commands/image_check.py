"""Asks the registries whether the Pis can get the images of new apps. `check` works offline, so only `add` does this."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from functools import cached_property
from pathlib import Path

from picluster.apps.commands.planned_app import PlannedApp
from picluster.apps.compose.project import read_images_beside
from picluster.apps.recipes.commands.keep_choice import find_architectures
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import services_named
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
    silent_registries: Sequence[str] = ()

    def describe_unchecked_images(self) -> Iterator[str]:
        if self.silent_registries:
            registries = join_with_and(self.silent_registries)
            yield (
                f"Images from {registries} were not checked because there was no response. They are checked when you deploy."
            )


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
        """`skipped` has by app the Compose services whose images need no registry. `usual_architecture` is assumed if no
        node answers."""
        images = {app.name: self._list_new_images(app, skipped.get(app.name, ())) for app in apps}
        references = [expand_image_reference(image) for names in images.values() for image in names]
        self._answers |= self._lookup.list_architectures(one for one in references if one not in self._answers)
        obstacles = {
            app.name: ". Also, ".join(self._list_obstacles(app, images[app.name], usual_architecture)) for app in apps
        }
        silent_registries = {Reference.read(one).registry for one in references if one not in self._answers}
        return ImageFindings({app: text for app, text in obstacles.items() if text}, sorted(silent_registries))

    def _list_new_images(self, app: PlannedApp, skipped_parts: Sequence[str]) -> list[str]:
        """An image that `up` has pinned may come from the cache or a node, whatever its registry has by now."""
        parts = zip(app.imported.names, app.imported.services, strict=True)
        images = dict.fromkeys(draft.image for part, draft in parts if part not in skipped_parts)
        return [image for image in images if expand_image_reference(image) not in self._pinned_images]

    def _list_obstacles(self, app: PlannedApp, images: Sequence[str], usual_architecture: str) -> Iterator[str]:
        for image in images:
            answer = self._answers.get(expand_image_reference(image))
            if isinstance(answer, str):
                if "from" not in app.keys:  # otherwise `up` takes the image from the Docker host
                    yield answer
            elif answer is not None and (lacking := (self._list_needed_architectures(app) or {usual_architecture}) - answer):
                yield f"{image} is not built for {join_with_and(sorted(lacking))}. Use an image that is"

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
