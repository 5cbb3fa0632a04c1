"""Removes what the card has spoiled in Podman's store, so that the steps that follow load the images again."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import PurePosixPath
from typing import Any

from picluster.provision.remote.card.damage import REPORT, read_damage
from picluster.provision.remote.card.expected_files import forget_files
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.layers import LINKS, STORE, list_layers_of, read_image_layers, read_image_records
from picluster.provision.remote.manifest import sync_folder
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.images import discard_unfinished_load

VERIFIER = "picluster-verify.service"


def discard_damage(context: StepContext, _step: dict[str, Any]) -> bool:
    """Remove the damaged images, set the damaged records aside, and delete the report. Raises Failure."""
    node = context.node
    node.commands.ask("systemctl", "stop", VERIFIER)
    damage = read_damage(node)
    paths = damage.get("paths", ())
    try:
        image_ids = _choose_images(context, paths, {*damage.get("layers", ())})
        links = [link for link in node.locate(LINKS).glob("*") if link.readlink().name in image_ids]
        for link in links:
            link.unlink()
            sync_folder(link.parent)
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
        if image_ids & read_image_records(node).keys() or read_image_layers(node).keys() & damage.get("layers", ()):
            raise Failure("Podman keeps a damaged image. Give this node a new card: picluster docs card-problems")
        forget_files(node, paths)
        node.locate(REPORT).unlink(missing_ok=True)
    except OSError as error:
        raise build_write_failure(STORE, error) from error
    return True


def _choose_images(context: StepContext, paths: Collection[str], damaged_layers: set[str]) -> set[str]:
    """Return the IDs of the images that have to go. Raises Failure if one of them is not picluster's."""
    node = context.node
    layers = read_image_layers(node)
    links = (node.locate(path) for path in paths if str(PurePosixPath(path).parent) == LINKS)
    image_ids = {link.readlink().name for link in links if link.is_symlink()}
    for image_id, image in read_image_records(node).items():
        if not damaged_layers.isdisjoint(list_layers_of(image, layers)):
            if image_id not in image_ids and not context.manifest.was_created_by_us("image", image_id):
                raise Failure(f"another image shares a damaged layer. Remove it first: sudo podman rmi {image_id[:12]}")
            image_ids.add(image_id)
    return image_ids
