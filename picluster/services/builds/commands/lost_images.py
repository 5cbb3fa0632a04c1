"""Tells before a recovery which apps need their source. Backups have data and settings, but no images."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of, builds_of
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.requests import call
from picluster.provision.remote.facts import collect_facts
from picluster.services.build_source.system.context import read_source
from picluster.services.commands.container_images import open_container_images
from picluster.services.system.image_registry import layer_directory
from picluster.services.system.node_images import NodeImages


def describe_lost_images(session: Session, answering: Collection[str]) -> Iterator[str]:
    """Yield a line for each built image that neither this computer nor one of the `answering` nodes has."""
    inventory = session.inventory
    if not (builds := builds_of(inventory)):
        return
    images = open_container_images(session.path, lambda _text: None)
    images.holders = NodeImages(session.pool, inventory, layer_directory())
    nodes = [node for node in inventory.nodes if node.name in answering]
    outcomes = send_quietly(session.pool, nodes, call(collect_facts, FactsQuery()), FACTS_TIMEOUT_S).values()
    facts = [outcome.value for outcome in outcomes if outcome.value]
    for image, build in builds.items():
        if image not in images.notes or any(images.find_obtainable_image(image, one) for one in facts):
            continue
        try:
            read_source(build, session.path, apps_of(inventory).values())
        except PiclusterError as error:
            yield f"! {build.app} needs its source, since its image is lost. {error}"
        else:
            yield f"{build.app} is built again from {build.context}, since its image is lost"
