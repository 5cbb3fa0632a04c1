"""The files, secrets and images with which the Pis run their services, where the owner has edited these since.

`installed_inventory` does the same for the inventory's settings. A card may be damaged or edited by hand, so a file counts
only if the service's version names its digest. A file that is in no version needs a majority of the nodes that have it.
"""

from __future__ import annotations

import hashlib
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import Material, SourceFile
from picluster.provision.steps import MAX_INLINE_BYTES
from picluster.provision.versions import NIGHTLY_IMAGES, PartKind, Version, VersionPart, stamp_name
from picluster.services.containers.image_choice import EARLIER
from picluster.services.containers.nightly_images import NightlyImage, is_replaced, merge_records
from picluster.services.install.node_services import find_node_path
from picluster.services.install.service_files import ServiceFiles, seed_name
from picluster.services.updates.versions import compute_part_digest
from picluster.sites.certificates.page import SERVED

AskNodes = Callable[[Collection[str], FactsQuery], Mapping[str, Facts]]
"""Ask the named nodes for facts, and return those of the nodes that answer."""
FileState = tuple[str, int]
"""The digest and the mode of a file."""


@frozen_dataclass
class InstalledFiles:
    """What a plan uses in place of the owner's edited files."""

    contents: ServiceFiles = field(default_factory=lambda: ServiceFiles({}, {}))
    images: Mapping[str, str] = field(default_factory=dict)
    """The digest that each image's tag was pinned to before `picluster update`."""
    apps: tuple[str, ...] = ()
    """The apps and services that these belong to."""

    def merge_into(self, material: Material) -> Material:
        files = {**material.service_files, **self.contents.files}
        return replace(material, service_files=files, service_secrets={**material.service_secrets, **self.contents.secrets})


@frozen_dataclass
class _Source:
    """One of the owner's files, as a service has it on the nodes."""

    service: Service
    name: str
    paths: tuple[str, ...]
    """An archive comes in several pieces."""
    is_secret: bool = False
    is_archive: bool = False


def fetch_installed_files(
    services: Sequence[Service], own: ServiceFiles, pinned: Mapping[str, str], nodes: Collection[str], ask: AskNodes
) -> InstalledFiles:
    """Return what the nodes have in place of the owner's files `own` and `pinned` images. What no node has is left out."""
    question = FactsQuery(stamps=(*(stamp_name(service.name) for service in services), NIGHTLY_IMAGES))
    stamps = ask(nodes, question) if services else {}
    versions = {service.name: _find_newest_version(service, stamps) for service in services}
    sources = [source for service in services for source in _list_sources(service, versions[service.name])]
    paths = tuple(path for source in sources for path in source.paths)
    facts = ask(stamps, FactsQuery(secrets=paths)) if paths else {}
    files: dict[str, SourceFile] = {}
    secrets: dict[str, bytes] = {}
    apps = []
    for source in sources:
        own_digests = _digest_own_file(source, own)
        states = [_choose_state(source, path, versions[source.service.name], facts, own_digests) for path in source.paths]
        chosen = [state for state in states if state]
        if len(chosen) < len(states) or _is_unedited(source, chosen, own):
            continue
        pieces = [_fetch_content(path, state, facts, ask) for path, state in zip(source.paths, chosen, strict=True)]
        if None in pieces:
            continue
        content = b"".join(filter(None, pieces))
        apps.append(source.service.app_name)
        if source.is_secret:
            secrets[source.name] = content
        else:
            files[source.name] = SourceFile(content, chosen[0][1])
    images = {}
    nightly = merge_records(one.stamps.get(NIGHTLY_IMAGES, "") for one in stamps.values())
    for service in services:
        if service.container and (digest := _find_earlier_pin(service, versions[service.name], pinned, nightly)):
            images[service.container.image] = digest
            apps.append(service.app_name)
    return InstalledFiles(ServiceFiles(files, secrets), images, tuple(dict.fromkeys(apps)))


def _find_newest_version(service: Service, facts: Mapping[str, Facts]) -> Version:
    versions = (Version.from_stamp_text(one.stamps.get(stamp_name(service.name), "")) for one in facts.values())
    return max(versions, key=lambda version: version.number, default=Version())


def _list_sources(service: Service, version: Version) -> Iterator[_Source]:
    for path, name in service.files:
        yield _Source(service, name, (find_node_path(service, path),))
    for path, name in service.secrets:
        if not name.startswith(SERVED):  # these follow the certificates
            yield _Source(service, name, (find_node_path(service, path),), is_secret=True)
    paths = {part.path for part in version.parts_of(service.name)}
    for seed in service.seeds:
        pieces = (seed.archive, *(f"{seed.archive}.{number}" for number in range(1, len(paths))))
        if seed.archive in paths:
            yield _Source(service, seed_name(seed), tuple(path for path in pieces if path in paths), is_archive=True)


def _digest_own_file(source: _Source, own: ServiceFiles) -> list[str]:
    """Return the digest of each piece of the owner's file; none if it is missing."""
    file = own.files.get(source.name)
    content = own.secrets.get(source.name) if source.is_secret else file.content if file else None
    if content is None:
        return []
    offsets = range(0, len(content), MAX_INLINE_BYTES)
    pieces = [content[offset : offset + MAX_INLINE_BYTES] for offset in offsets] if source.is_archive else [content]
    return [hashlib.sha256(piece).hexdigest() for piece in pieces]


def _choose_state(
    source: _Source, path: str, version: Version, facts: Mapping[str, Facts], own_digests: Collection[str]
) -> FileState | None:
    """Return the state of the file that was applied last, or None if no node has that."""
    states = [(one.files[path].digest, one.files[path].mode) for one in facts.values() if path in one.files]
    if digests := {part.digest for part in version.parts_of(source.service.name) if part.path == path}:
        return next((state for state in states if compute_part_digest(state) in digests), None)
    common = (state for state, count in Counter(states).items() if state[0] and 2 * count > len(states))
    return next((state for state in states if state[0] in own_digests), next(common, None))


def _is_unedited(source: _Source, states: Sequence[FileState], own: ServiceFiles) -> bool:
    if [digest for digest, _ in states] != _digest_own_file(source, own):
        return False
    return source.is_secret or source.is_archive or states[0][1] == own.files[source.name].mode


def _fetch_content(path: str, state: FileState, facts: Mapping[str, Facts], ask: AskNodes) -> bytes | None:
    for node in (node for node, one in facts.items() if path in one.files and one.files[path].digest == state[0]):
        for answer in ask([node], FactsQuery(files=(path,))).values():
            if (file := answer.files.get(path)) and file.digest == state[0] and file.content is not None:
                return file.content
    return None


def _find_earlier_pin(
    service: Service, version: Version, pinned: Mapping[str, str], nightly: Mapping[str, NightlyImage]
) -> str:
    """Return the digest with which the service's image was installed, if its tag has been pinned to another one since."""
    assert service.container is not None
    image = service.container.image

    def is_installed(digest: str) -> bool:
        return VersionPart(service.name, compute_part_digest(digest), PartKind.IMAGE) in version.parts

    pin = pinned.get(image, "")
    if installed := nightly.get(image, NightlyImage()).find_installed(version):
        return "" if pin in ("", installed) or is_replaced(pin, version) else installed  # the plan adopts it
    earlier = () if is_installed(pin) else pinned.get(image + EARLIER, "").split()
    return next(filter(is_installed, earlier), "")
