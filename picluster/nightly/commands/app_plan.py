"""Plans the update of an app's images from what the nodes have installed, with the planner of `picluster up`.

The owner's folder is missing, so the app's settings, files and secrets are taken from the nodes. The plan counts only if
those give exactly what each node has. So it can change nothing but images, and leaves nothing for the next `up`.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

from picluster.controller.cluster.installed_files import fetch_installed_files
from picluster.controller.plan.preflight import describe_lack_of_space
from picluster.core.model.services import Service
from picluster.core.private_values import parse_values
from picluster.errors import PiclusterError
from picluster.inventory.groups import ServiceGroup
from picluster.nightly.commands.session import Night
from picluster.nightly.places import CACHE
from picluster.provision.compare import build_facts_query, compare_resources
from picluster.provision.facts import Facts, FactsQuery, merge_queries
from picluster.provision.node_context import CONTEXT_QUERY, Material, NodeContext, NodeImage, file_text_of
from picluster.provision.plan import Change, NodePlan
from picluster.provision.remote.places import INVENTORY
from picluster.provision.resources import Resource, TextFile
from picluster.provision.software.unit_files import read_unit_files
from picluster.provision.versions import OFFERED_SUFFIX, PartKind, Version, stamp_name
from picluster.runtime.layer_places import DISPOSABLE
from picluster.services.containers.image import read_health_check, read_volumes
from picluster.services.containers.image_choice import list_installed_images
from picluster.services.containers.install import find_installed_image_id, image_marker_path
from picluster.services.containers.private_values import load_revealed, values_path
from picluster.services.install import desired_services
from picluster.services.install.node_services import PART, NodeServices
from picluster.services.install.service_files import ServiceFiles
from picluster.services.install.service_resources import LIST, OnceUnit
from picluster.services.system.node_images import NodeImages
from picluster.services.updates.deployment import Deployment
from picluster.services.updates.node_paths import release_path
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.versions import GroupVersion

Images = Mapping[str, NodeImage]
"""By their references."""


class DiffersError(PiclusterError):
    """Only the owner's `up` can tell what the node should have."""

    def __init__(self, node: str) -> None:
        super().__init__(f"{node} does not have it exactly as the inventory says")


class InstalledApp:
    """An app as its nodes have it now. Methods raise PiclusterError."""

    def __init__(self, night: Night, group: ServiceGroup, holder: str) -> None:
        self._night = night
        self._holder = holder
        self.services = {service.container.image: service for service in group.services if service.container}
        """One of the app's containers for each reference."""
        self._inventory = replace(night.inventory, services=group.services)
        candidates = night.inventory.candidates(group.services[0])
        self._nodes = [node for node in candidates if not group.services[0].describe_missing_data(node.name)]
        paths = (path for service in group.services for path in _list_own_paths(service))
        stamps = (LIST, stamp_name(group.name + OFFERED_SUFFIX))
        question = merge_queries([CONTEXT_QUERY, FactsQuery(files=(INVENTORY, *paths), stamps=stamps)])
        self._questions = {
            node.name: merge_queries([question, desired_services.build_fact_query(self._inventory, node)])
            for node in self._nodes
        }
        self.facts = {name: night.ask_facts(name, question) for name, question in self._questions.items()}
        self._configurations: dict[str, bytes] = {}

    def get_digests(self, node: str = "") -> dict[str, str]:
        """Return the digest that each tag had when the node got its image; by default the node that runs the app."""
        facts = self.facts[node or self._holder]
        return {reference: file_text_of(facts, release_path(one.unit)) for reference, one in self.services.items()}

    def list_earlier_images(self, reference: str) -> tuple[str, ...]:
        """Return the digests of the version's parts for the images that this container had before."""
        name = self.services[reference].name
        earlier = self._read_version(name, self._holder).earlier
        return tuple(part.digest for part in earlier if (part.service, part.kind) == (name, PartKind.IMAGE))

    def is_any_node_behind(self, reference: str) -> bool:
        """Tell whether the nodes have recorded different images. Their files do not tell: after a power cut in a trial,
        those of the new version stay in place until the app's next start."""
        name = self.services[reference].name
        parts = (self._read_version(name, node).parts_of(name) for node in self.facts)
        return len({frozenset(part for part in own if part.kind is PartKind.IMAGE) for own in parts}) > 1

    def _read_version(self, service: str, node: str) -> Version:
        return Version.from_stamp_text(self.facts[node].stamps.get(stamp_name(service), ""))

    def fetch_configuration(self, reference: str, node: str = "") -> bytes:
        node = node or self._holder
        installed = list_installed_images(self._inventory, node, self.facts[node])
        if (image := next((one for one in installed if one.service == self.services[reference].name), None)) is None:
            raise DiffersError(node)
        if image.number not in self._configurations:
            documents = NodeImages(self._night.pool, self._inventory, Path(CACHE)).fetch_documents(image)
            self._configurations[image.number] = documents[1]
        return self._configurations[image.number]

    def plan(self, new_images: Mapping[str, Images]) -> Deployment:
        """Return the deployment that gives each node its `new_images`."""
        contexts = self._build_contexts()
        plans = [self._plan_node(context, new_images[context.node.name]) for context in contexts]
        facts = {context.node.name: context.facts for context in contexts}
        deployment = UpdatePlanner(contexts[0].inventory.services).plan(plans, facts)
        if deployment.held or len(deployment.updates) != 1:
            raise DiffersError(self._holder)
        return deployment

    def _build_contexts(self) -> list[NodeContext]:
        """Return each node with the material for the version that it has now."""
        facts = self.facts[self._holder]
        names = [service.name for service in self._inventory.services]
        values = {name: parse_values(text) for name in names if (text := file_text_of(facts, values_path(name)))}
        text = file_text_of(facts, INVENTORY)
        revealed = load_revealed(text, values)
        inventory = replace(revealed, services=tuple(service for service in revealed.services if service.name in names))

        def ask(nodes: Collection[str], question: FactsQuery) -> dict[str, Facts]:
            return {name: self._night.ask_facts(name, question) for name in nodes}

        files = fetch_installed_files(inventory.services, ServiceFiles({}, {}), {}, list(self.facts), ask).contents
        for service in inventory.services:
            if {name for _, name in service.files} - {*files.files} or {name for _, name in service.secrets} - {
                *files.secrets
            }:
                raise DiffersError(self._holder)
        material = Material(b"", text.encode(), "", read_unit_files(), "", (), "", files.files, files.secrets)
        contexts = []
        for node in self._nodes:
            images = {reference: self._describe_image(reference, node.name) for reference in self.services}
            context = NodeContext(inventory, node, replace(material, images=images), self.facts[node.name], time.time())
            question = merge_queries([self._questions[node.name], build_facts_query(_list_resources(context))])
            contexts.append(replace(context, facts=self._night.ask_facts(node.name, question)))
        return contexts

    def _describe_image(self, reference: str, node: str) -> NodeImage:
        configuration = self.fetch_configuration(reference, node)
        name = self.services[reference].name
        facts = self.facts[node]
        declarations = (read_volumes(configuration), read_health_check(configuration))
        manifest_digest = facts.files[image_marker_path(name)].digest
        release = self.get_digests(node)[reference]
        return NodeImage(reference, find_installed_image_id(name, facts), b"", manifest_digest, (), *declarations, release)

    def _plan_node(self, context: NodeContext, new_images: Images) -> NodePlan:
        name = context.node.name
        present = compare_resources(name, list(_list_resources(context)), context.facts)
        differences = [change.what for change in present.changes if not _is_left_from_trial(change)]
        if present.problem or differences or len(NodeServices(context).runnable) < len(context.inventory.services):
            print(f"{name} differs in: {present.problem or ', '.join(differences)}")
            raise DiffersError(name)
        images = {**(context.material.images or {}), **new_images}
        context = replace(context, material=replace(context.material, images=images))
        plan = compare_resources(name, list(_list_resources(context)), context.facts)
        if problem := plan.problem or describe_lack_of_space(context, plan.changes):
            raise PiclusterError(f"{name} cannot take it: {problem}")
        return plan


def _is_left_from_trial(change: Change) -> bool:
    """An interrupted trial leaves an image in place that the node's version does not name."""
    if change.version is None:
        return False
    return all(part.kind is PartKind.IMAGE for part in {*change.version.old.stamp.parts} ^ {*change.version.new.stamp.parts})


def _list_own_paths(service: Service) -> tuple[str, ...]:
    return release_path(service.unit), values_path(service.name), f"{DISPOSABLE}/{service.name}"


def _list_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield those of the node's resources that make up the app's version, in the order of `picluster up`."""
    services = NodeServices(context)
    yield from services.images
    for service in services.runnable:
        yield from services.list_files(service)
    names = {service.unit: service.name for service in services.runnable}
    for handler in desired_services.list_service_handlers(context):
        if isinstance(handler, GroupVersion):
            yield handler
        elif isinstance(handler, OnceUnit):
            yield _add_disposable_file(handler, f"{DISPOSABLE}/{names[handler.name]}", context.facts)


def _add_disposable_file(unit: OnceUnit, path: str, facts: Facts) -> OnceUnit:
    """The unit's stamp covers this file, which comes from a key that the nodes' inventory lacks."""
    *files, drop_in = (file for file in unit.restart_for if not (isinstance(file, TextFile) and file.path == path))
    disposable = [TextFile(PART, path, file_text_of(facts, path).encode())] if path in facts.files else []
    return replace(unit, restart_for=(*files, *disposable, drop_in))
