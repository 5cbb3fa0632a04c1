"""A move is no update: an app gets the images that its old containers run, wherever their tags lead by now."""

from __future__ import annotations

import tomllib
from contextlib import closing, suppress
from pathlib import Path

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.settings.docker_services import IMAGE_ID
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.saved_images import save_image
from picluster.core.console.dialogue import show_activity, show_message, show_progress
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import replace_file
from picluster.errors import ImageError, PiclusterError
from picluster.inventory.apps import AppSource
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import TomlEditor, format_toml_value
from picluster.services.commands.container_images import open_container_images
from picluster.services.containers.image import Reference
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.containers.inventory import expand_image_reference

BUILT_IMAGE_PREFIX = "localhost/"
"""The prefix of the names that locally built images get."""


def pin_images(path: Path, inventory: Inventory, app: AppSource, host: DockerHost, project: OldProject) -> None:
    """Pin the app's images to the digests that its containers run under Docker.

    A pin is written into the list of images. It goes into the inventory at `path` if that names a digest already, or if
    another service has that tag with another image. An image that no registry has is saved beside the inventory. Raises
    PiclusterError, as when the app names another image than Docker runs.
    """
    images = open_container_images(path, show_activity)
    document = read_document(path)
    editor = TomlEditor(document.text)
    references = {service.name: service.container.image for service in inventory.services if service.container}
    overrides = tomllib.loads(document.text)["apps"][app.name].get("services", {})
    pinned_tags = {image for name, image in references.items() if name not in app.parts.values() and image in images.notes}
    for part, name in app.parts.items():
        if (container := project.container_of(part)) is None or part in app.without:
            continue
        reference = references[name]
        tagged_image = references[name].partition("@")[0]
        if not (
            tagged_image.startswith(BUILT_IMAGE_PREFIX) or IMAGE_ID.fullmatch(container.image)
        ) and _parse_without_digest(tagged_image) != _parse_without_digest(container.image):
            if "image" in overrides.get(part, ()) and reference == tagged_image:
                continue  # the inventory names another image on purpose, such as one for the Pis' processor
            problem = f"{part} of {app.name} runs {container.image} on {host.name}, but would get {tagged_image}"
            raise PiclusterError(f"{problem}. A migration cannot update an app. Use the same image and update afterwards")
        if reference == expand_image_reference(container.image) != tagged_image:
            continue  # the file names its digest
        digest = find_digest(images, tagged_image, host, container, path)
        if reference != tagged_image or (tagged_image in pinned_tags and images.notes[tagged_image] != digest):
            editor.set(("apps", app.name, "services", part, "image"), format_toml_value(f"{tagged_image}@{digest}"))
        else:
            images.pin_digests({tagged_image: digest})
            pinned_tags.add(tagged_image)
    if editor.text != document.text:
        replace_file(path, document.encode(editor.text))
        show_message(f"{path} pins the images of {app.name} by digest. To update them later, delete those lines")


def _parse_without_digest(image: str) -> Reference:
    """Parse an image name into a full reference, ignoring any `@digest`."""
    return Reference.read(expand_image_reference(image.partition("@")[0]))


def find_digest(images: ContainerImages, tagged_image: str, host: DockerHost, container: OldContainer, path: Path) -> str:
    """Return the digest of the image that the container runs.

    If no registry has the image, it is taken from the host and saved beside the inventory at `path`. `tagged_image` is its
    `NAME:TAG`, which says which registry and repository to ask.
    """
    reference = Reference.read(tagged_image)
    repo_digests = host.inspect_image(container.image_id).get("RepoDigests") or ()
    digests = [name.partition("@")[2] for name in repo_digests if _parse_without_digest(name).name == reference.name]
    if not digests and not tagged_image.startswith(BUILT_IMAGE_PREFIX) and container.inspected.get("Driver") != "overlay2":
        # In containerd's store the ID is the digest of the index, and an image loses its RepoDigests with its tag.
        digests = [container.image_id]
    for digest in digests:
        with suppress(ImageError):
            if b'"schemaVersion"' in images.registry.document(reference, digest):  # elsewhere it names the configuration
                return str(digest)
    digest_file = path.with_suffix(".images") / f"{container.image_id.removeprefix('sha256:')}.manifest"
    if not digest_file.exists():
        show_progress(f"no registry has the image that {container.name} runs; copying it from {host.name}")
        with closing(host.stream('docker save "$1"', container.image_id)) as archive:
            digest_file.write_text(save_image(archive, digest_file.parent), encoding="ascii")
    return digest_file.read_text(encoding="ascii")
