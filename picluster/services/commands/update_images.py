"""`picluster services update`: looks for newer images behind the tags of the inventory."""

from __future__ import annotations

import argparse
import json

from picluster.core.console.dialogue import tell
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import find_inventory
from picluster.inventory.files import read_inventory
from picluster.inventory.value_reader import suggestion
from picluster.services.commands.container_images import container_images, notes_path

__all__ = ["update_images"]

SHOWN = len("sha256:") + 12


def update_images(arguments: argparse.Namespace) -> int:
    """All services, or the one that is named. Only notes the digests: `picluster up` brings the images."""
    path = find_inventory(arguments.inventory)
    inventory = read_inventory(path)
    services = {service.name: service.container.image for service in inventory.services if service.container}
    if arguments.service is not None:
        named = [service.name for service in services_named(inventory, arguments.service) if service.container]
        if not named:
            mend = (
                suggestion(arguments.service, tuple(services))
                if services
                else "docs/guides/services.md shows how to write one"
            )
            raise PiclusterError(f"{path} has no service {arguments.service} with an image. {mend}")
        services = {name: services[name] for name in named}
    images = container_images(path, tell)
    found = {
        name: (images.notes.get(image, ""), images.latest(image)) for name, image in services.items() if "@" not in image
    }
    newer = {name: digest for name, (before, digest) in found.items() if before != digest}
    if not arguments.dry_run:
        images.choose({services[name]: digest for name, digest in newer.items()})
    if arguments.json:
        print(json.dumps({name: {"before": old or None, "latest": new} for name, (old, new) in found.items()}, indent=2))
        return 0
    for name, image in services.items():
        before, digest = found.get(name, ("", ""))
        told = "has a new version" if name in newer else "is up to date" if digest else "is fixed to one version"
        print(f"{name}: {image} {told}{f' ({before[:SHOWN]} → {digest[:SHOWN]})' if before and name in newer else ''}")
    if newer and not arguments.dry_run:
        print(f"{notes_path(path)} names them now. Next:\n  picluster up --only services     brings them to the Pis")
    return 0
