"""Gives Podman the images of containers, and removes those that no service uses any more.

The controller sends the parts of an image as blobs. With its manifest they are a directory that Podman can read (the `dir`
transport, man 5 containers-transports). For each service a link leads to its image in Podman's store:

    /var/lib/picluster/images/home -> /var/lib/containers/storage/overlay-images/6d0939…

The link is made when all of the image is on the card. If somebody deletes the image, the link leads nowhere, and the node no
longer counts as one that can run the service.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.node_stores import Fate
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.layers import LOADING, STORE, list_stored_layers, read_image_layers, read_loading_note
from picluster.provision.remote.manifest import Entry, ensure_state_directory
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import put_file, put_link
from picluster.provision.remote.steps.stores import delete_owned
from picluster.provision.steps import Blob, Step

LINKS = "images"
REHEARSAL = "picluster-rehearsal"
LOAD_TIMEOUT_S = 1_800.0
"""The time that Podman gets to load an image, which is enough for a large one on a slow card."""
VERSION = b"Directory Transport Version: 1.1\n"
MEDIA_TYPE = "application/vnd.oci.image"
STORE_FORMAT = "{{.Store.GraphRoot}}/{{.Store.GraphDriverName}}-images"


@frozen_dataclass
class LoadImage(Step):
    """Load a container image into Podman unless it is there, tag it, and link `service` to it, which makes it stay."""

    service: str
    reference: str
    number: str
    """The image's ID, which is the hexadecimal SHA-256 of its configuration."""
    manifest: bytes = field(repr=False)
    parts: tuple[Blob, ...]
    """The image's configuration and layers."""

    @property
    def blobs(self) -> tuple[Blob, ...]:
        return self.parts

    def clean_up(self, context: StepContext) -> None:
        """The blobs stay until now, since images share layers."""
        for part in self.parts:
            context.node.state_path(f"blobs/{part.digest}").unlink(missing_ok=True)

    def apply(self, context: StepContext) -> bool:
        node = context.node
        image_id = self.number
        name = self.reference.partition("@")[0]
        try:
            links = [ensure_state_directory(node, LINKS) / self.service]
            if context.loaded_images.get(name) != image_id or not Path(context.image_store, image_id).exists():
                links += _store_image(context, self, name)
                context.loaded_images[name] = image_id
            for link in links:
                put_link(link, f"{context.image_store}/{image_id}")
        except OSError as error:
            raise build_write_failure(str(node.state_path("image")), error) from error
        return True


def _store_image(context: StepContext, step: LoadImage, name: str) -> list[Path]:
    """Return when the image is on the card under this name, with the links of other services that have to be restored."""
    node = context.node
    image_id = step.number
    links = []
    discard_unfinished_load(context)
    if not _has_image(context, image_id):
        blobs = _find_received_blobs(context, [part.digest for part in step.parts])
        context.manifest.add({"kind": "image", "name": image_id})
        links = _remove_links_to(context, image_id)
        note = {"image": image_id, "layers": list(read_image_layers(node))}
        put_file(node.locate(LOADING), json.dumps(note).encode(), 0o600)
        context.wait("unpacking the image")
        usual_place = node.locate(f"{STORE}/overlay-images/{image_id}")
        was_there = usual_place.exists()
        _pull_image(context, step.manifest, blobs)
        if usual_place.exists() and not was_there:  # `podman info` takes longer than loading a small image
            context.image_store = str(usual_place.parent.resolve())
    node.commands.run("podman", "tag", image_id, name)
    if not context.image_store:
        [context.image_store] = node.commands.run("podman", "info", "--format", STORE_FORMAT)
    node.commands.run("sync", "--file-system", context.image_store, most_s=LOAD_TIMEOUT_S)
    node.locate(LOADING).unlink(missing_ok=True)
    sync_directory(node.locate(LOADING).parent)
    return links


def _remove_links_to(context: StepContext, image_id: str) -> list[Path]:
    """Remove and return the links to an image that was deleted. They would lead to it again before it is on the card."""
    folder = context.node.state_path(LINKS)
    links = [link for link in folder.iterdir() if link.readlink().name == image_id]
    for link in links:
        link.unlink()
    sync_directory(folder)
    return links


def discard_unfinished_load(context: StepContext) -> None:
    """Remove the image and the layers that an interrupted load has left. Layers that another image uses stay."""
    node = context.node
    if not (note := read_loading_note(node)):
        return
    context.wait("removing an incomplete image")
    node.commands.run("podman", "image", "rm", "--ignore", "--no-prune", note["image"])
    layers = read_image_layers(node)
    parent_ids = {layer.get("parent") for layer in layers.values()}
    for layer_id in layers.keys() - note["layers"] - parent_ids:
        stack = [layers[layer_id]]
        while stack[0].get("parent") in layers:
            stack.insert(0, layers[stack[0]["parent"]])
        _remove_unused_layers(context, stack)


def _remove_unused_layers(context: StepContext, stack: Sequence[Mapping[str, Any]]) -> None:
    """Remove those of these layers, the lowest first in `stack`, that no image has.

    Podman removes layers only together with an image, so it gets one that consists of them.
    """
    files = {"type": "layers", "diff_ids": [layer["diff-digest"] for layer in stack]}
    settings = json.dumps({"os": "linux", "config": {}, "rootfs": files}).encode()
    image_id = hashlib.sha256(settings).hexdigest()
    manifest = {
        "schemaVersion": 2,
        "config": {"mediaType": f"{MEDIA_TYPE}.config.v1+json", "digest": f"sha256:{image_id}", "size": len(settings)},
        "layers": [
            {"mediaType": f"{MEDIA_TYPE}.layer.v1.tar", "digest": layer["diff-digest"], "size": layer["diff-size"]}
            for layer in stack
        ],
    }
    blob = ensure_state_directory(context.node, "blobs") / image_id
    blob.write_bytes(settings)
    _pull_image(context, json.dumps(manifest).encode(), [blob])
    blob.unlink()
    context.node.commands.run("podman", "image", "rm", "--no-prune", image_id)


@frozen_dataclass
class RemoveImages(Step):
    """Remove the images that picluster has loaded and no service links to."""

    service: str = ""
    """A service that left the inventory, whose container and copies of files are removed first."""

    def apply(self, context: StepContext) -> bool:
        links = context.node.state_path(LINKS)
        if service := self.service:
            delete_owned(context.node, [Fate.COPY], "container", service)
            # A service that was killed leaves its container behind, and so does a power cut.
            context.node.commands.ask("podman", "rm", "--force", "--ignore", service)
        used_ids = {link.readlink().name for link in _list_directory(links)}
        unused_entries = [
            entry for entry in context.manifest.entries if entry["kind"] == "image" and entry["name"] not in used_ids
        ]
        removed = [remove_image(context, entry) for entry in unused_entries]
        return any(removed)


def remove_image(context: StepContext, entry: Entry) -> bool:
    """Remove the image of a manifest entry from Podman, and return whether it was removed. It stays if a container uses it;
    only the containers of rehearsals are deleted for it."""
    image_id = str(entry["name"])
    if not _has_image(context, image_id):
        return False
    list_command = ("podman", "ps", "--all", "--quiet", "--filter", f"ancestor={image_id}")
    for container in (context.node.commands.ask(*list_command, "--filter", f"name=^{REHEARSAL}") or "").split():
        for _ in range(2):  # for one that was killed, the first attempt only corrects its state
            context.node.commands.ask("podman", "rm", "--force", "--ignore", "--time=0", container)
    if (containers := context.node.commands.ask(*list_command)) is None or containers.strip():
        context.emit(f"keeping the image {image_id[:12]}: a container uses it")
        return False
    for verb in ("untag", "rm"):
        context.node.commands.run("podman", "image", verb, image_id)
    return True


def _has_image(context: StepContext, image_id: str) -> bool:
    return context.node.commands.ask("podman", "image", "exists", image_id) is not None


def _list_directory(directory: Path) -> Iterable[Path]:
    return directory.iterdir() if directory.is_dir() else ()


def _find_received_blobs(context: StepContext, digests: Iterable[str]) -> list[Path]:
    """Return the files of those parts that the controller has sent. Raises Failure if Podman lacks one of the others."""
    stored_digests = list_stored_layers(context.node)
    blobs = []
    for digest in digests:
        blob = context.node.state_path(f"blobs/{digest}")
        if blob.exists():
            blobs.append(blob)
        elif digest not in stored_digests:
            raise Failure(f"part of the image is missing from the node ({digest[:12]}); run this again")
    return blobs


def _pull_image(context: StepContext, manifest: bytes, blobs: Iterable[Path]) -> None:
    directory = context.node.state_path("image")
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(mode=0o700)
    try:
        (directory / "version").write_bytes(VERSION)
        (directory / "manifest.json").write_bytes(manifest)
        for blob in blobs:
            os.link(blob, directory / blob.name)
        context.node.commands.run("podman", "pull", "--quiet", f"dir:{directory}", emit=context.emit, most_s=LOAD_TIMEOUT_S)
    finally:
        shutil.rmtree(directory, ignore_errors=True)
