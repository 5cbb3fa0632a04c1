"""Removes what the card has spoiled in Podman's store, so that the steps that follow load the images again.

Podman cannot have a damaged layer beside a sound one with the same digest, so the old image has to go first. The node has
received the new one by then. An image without a replacement stays, since its app may well run.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping
from pathlib import Path, PurePosixPath

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.card.damage import REPORT, read_damage
from picluster.provision.remote.card.expected_files import forget_files
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.layers import LINKS, STORE, list_layers_of, read_image_layers, read_image_records
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import put_file
from picluster.provision.remote.steps.images import discard_unfinished_load
from picluster.provision.steps import Step

VERIFIER = "picluster-verify.service"


@frozen_dataclass
class DiscardDamage(Step):
    """Remove the images that the node has reported as damaged, and set the damaged records aside. Only the images that stay
    remain in the report."""

    services: tuple[str, ...] = ()
    """The services whose damaged images may go, since later steps replace them or nothing needs them. All others stay."""

    def apply(self, context: StepContext) -> bool:
        node = context.node
        node.commands.ask("systemctl", "stop", VERIFIER)
        damage = read_damage(node)
        paths = damage.get("paths", ())
        try:
            damaged_layers = {*damage.get("layers", ())}
            layers_by_image = _find_damaged_images(context, paths, damaged_layers)
            all_links = list(node.locate(LINKS).glob("*"))
            staying_ids = _choose_staying_images(layers_by_image, all_links, self.services)
            staying_layers = {layer for image_id in staying_ids for layer in layers_by_image[image_id]}
            staying_links = [link for link in all_links if link.readlink().name in staying_ids]
            for link in staying_links:
                if link.name in self.services:
                    context.emit(f"the image of {link.name} cannot be repaired: it shares data with an unavailable image")
            image_ids = layers_by_image.keys() - staying_ids
            links = [link for link in all_links if link.readlink().name in image_ids]
            for link in links:
                link.unlink()
                sync_directory(link.parent)
            for path in paths:
                if path.startswith(f"{STORE}/") and node.locate(path).exists():
                    node.locate(path).replace(node.locate(f"{path}.damaged"))
            for link in links:
                if "." not in link.name:  # the others keep earlier versions
                    node.commands.ask("systemctl", "stop", f"container-{link.name}.service", most_s=600.0)
            discard_unfinished_load(context)
            for image_id in image_ids & read_image_records(node).keys():
                # Podman reports an error for a damaged image, although it removes it.
                node.commands.ask("podman", "image", "rm", "--force", "--no-prune", image_id, most_s=600.0)
            if image_ids & read_image_records(node).keys() or read_image_layers(node).keys() & (
                damaged_layers - staying_layers
            ):
                raise Failure(
                    "Podman did not remove a damaged image. Replace this node's card: picluster docs card-problems"
                )
            forget_files(node, paths)
            if staying_links:
                report = {
                    "paths": sorted(f"{LINKS}/{link.name}" for link in staying_links),
                    "layers": sorted(staying_layers),
                }
                put_file(node.locate(REPORT), json.dumps(report).encode(), 0o644)
            else:
                node.locate(REPORT).unlink(missing_ok=True)
        except OSError as error:
            raise build_write_failure(STORE, error) from error
        return True


def _find_damaged_images(context: StepContext, paths: Collection[str], damaged_layers: set[str]) -> dict[str, set[str]]:
    """Return the damaged layers of each damaged image, by its ID. Raises Failure if one of them is not picluster's."""
    node = context.node
    layers = read_image_layers(node)
    links = (node.locate(path) for path in paths if str(PurePosixPath(path).parent) == LINKS)
    images: dict[str, set[str]] = {link.readlink().name: set() for link in links if link.is_symlink()}
    for image_id, image in read_image_records(node).items():
        if own_damage := damaged_layers.intersection(list_layers_of(image, layers)):
            if image_id not in images and not context.manifest.was_created_by_us("image", image_id):
                raise Failure(f"another image shares a damaged layer. Remove it first: sudo podman rmi {image_id[:12]}")
            images[image_id] = own_damage
    return images


def _choose_staying_images(images: Mapping[str, set[str]], links: Collection[Path], services: Collection[str]) -> set[str]:
    """Return the IDs of the damaged images that a service other than `services` needs, and of those that share a damaged
    layer with them: Podman would use that layer again."""
    needed_links = (link for link in links if "." not in link.name and link.name not in services)
    staying = images.keys() & {link.readlink().name for link in needed_links}
    while more := {other for other in images.keys() - staying if any(images[other] & images[one] for one in staying)}:
        staying |= more
    return staying
