"""Works out the files of a lost controller from what the Pis have installed, for an owner who has no copy of the secrets.

The archive in the backups stays closed: the Pis have only the first word of its password. So there are no Compose files,
and each app comes back as its containers.
"""

from __future__ import annotations

import hashlib
import json
import posixpath
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from copy import deepcopy
from pathlib import PurePosixPath, PureWindowsPath

from picluster.agent.install.agent import CONFIGURATION
from picluster.agent.install.companion import PLUGS
from picluster.backup import places as backup_places
from picluster.controller.cluster.installed_files import AskNodes, fetch_installed_files
from picluster.controller.cluster.installed_inventory import WAITING_TABLES, find_installed_services
from picluster.controller.edits.holdings import Holdings, find_newest_values
from picluster.core.app_marks import find_latest_marks
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.private_values import PRIVATE_SETTINGS
from picluster.errors import ImageError
from picluster.features import load_feature_parts
from picluster.inventory.site_users import LOCKED, format_users, name_userlist_file, name_users_file
from picluster.inventory.stored import StoredInventory, load_installed
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.needs import Needs
from picluster.provision.node_context import SourceFile
from picluster.provision.versions import PartKind, Version, VersionPart, stamp_name
from picluster.services.commands.saved_app_marks import MARKS_FILE
from picluster.services.containers.install import image_marker_path
from picluster.services.containers.private_values import reveal_inventory
from picluster.services.install.service_files import ServiceFiles, seed_name
from picluster.services.install.service_resources import LIST, file_entry, get_installed_entries
from picluster.services.timers.places import COMMANDS
from picluster.services.updates.node_paths import release_path
from picluster.services.updates.versions import compute_part_digest
from picluster.sites.access_lists import USER_LINE
from picluster.sites.settings import Sites
from picluster.volumes.install import replicator

CLUSTER_KEY = "cluster.key"
BACKUP_PASSWORD = "backup/password"  # noqa: S105  the name of a file
BACKUP_KEY = "backup/key"
TIMERS = "timers"
"""The folder of the secrets that gets the scheduled commands, for the owner to read. Only `[apps]` can have any."""
NODE_PATHS = {
    CLUSTER_KEY: f"{CONFIGURATION}/cluster.key",
    "volumes.pem": replicator.KEY,
    BACKUP_PASSWORD: backup_places.PASSWORD,
    BACKUP_KEY: backup_places.KEY,
    "backup/environment": backup_places.ENVIRONMENT,
}
"""Where the nodes have picluster's own secrets."""


@frozen_dataclass
class RebuiltFolder:
    inventory_text: str
    secrets: Mapping[str, bytes]
    """By their names in the folder of secrets. The backup password lacks its second word, and its key the public half."""
    files: Mapping[str, SourceFile]
    """By their paths from the inventory's folder, like `seeds`."""
    seeds: Mapping[str, bytes]
    """The archives of mounted folders."""
    images: Mapping[str, str]
    """The digest of each image that runs, so that `up` does not take a newer one."""
    known_hosts: str
    """The lines by which the nodes know the one that has the backups."""


def rebuild_folder(nodes: Mapping[str, Holdings], ask: AskNodes, look_up_image: Callable[[str], str]) -> RebuiltFolder:
    """Fetch what the `nodes`, which all have an inventory, can give. `look_up_image` returns a tag's digest of today."""
    newest_first = sorted(nodes, key=lambda name: -nodes[name].installed_s)
    text = find_installed_services(nodes.values(), b"", WAITING_TABLES).text or f"{nodes[newest_first[0]].text}\n"
    inventory = load_installed(text)
    services = inventory.services
    contents = fetch_installed_files(services, ServiceFiles({}, {}), {}, newest_first, ask).contents
    containers = [service for service in services if service.container]
    paths = NODE_PATHS | {name: path for needs in load_feature_parts("install", Needs) for name, path in needs.secrets}
    paths |= {name: path for service in services for path, name in service.certificates}
    question = FactsQuery(
        files=(
            *paths.values(),
            PLUGS,
            backup_places.KNOWN_HOSTS,
            *(path for service in containers for path in _list_image_files(service)),
        ),
        stamps=(LIST, *(stamp_name(service.name) for service in containers)),
    )
    answers = ask(newest_first, question)
    facts = [answers[name] for name in newest_first if name in answers]
    secrets = {name: content for name, path in paths.items() if (content := _read_file(facts, path))}
    for one in facts:
        plugs = json.loads(_read_file([one], PLUGS) or "{}")
        secrets = {**{f"power/{name}": f"{password}\n".encode() for name, password in plugs.items()}, **secrets}
    if marks := find_latest_marks([mark for holdings in nodes.values() for mark in holdings.marks]):
        secrets[MARKS_FILE] = "".join(f"{mark.line}\n" for mark in marks.values()).encode()
    secrets |= {**contents.secrets, **dict(_list_users(inventory, contents.secrets)), **_fetch_timers(answers, ask)}
    seeds = {seed_name(seed): seed.source for service in services for seed in service.seeds}
    return RebuiltFolder(
        _write_inventory(text, nodes.values()),
        secrets,
        {name: file for name, file in contents.files.items() if name not in seeds},
        {_place_inside(source): contents.files[name].content for name, source in seeds.items() if name in contents.files},
        dict(pair for service in containers for pair in _find_pin(service, facts, look_up_image)),
        _read_file(facts, backup_places.KNOWN_HOSTS).decode(errors="replace"),
    )


def _write_inventory(text: str, nodes: Collection[Holdings]) -> str:
    """Return the nodes' inventory with the values that it hides, and with all mounted folders within its own."""
    stored = StoredInventory.read(text)
    values = find_newest_values(nodes)
    services = {name: dict(deepcopy(keys)) for name, keys in reveal_inventory(stored, values).services.items()}
    for name, keys in services.items():
        for place, source in keys.get("seeds", {}).items():
            folder = source.removesuffix(":ro")
            keys["seeds"][place] = _place_inside(folder) + source.removeprefix(folder)
        if private_settings := values.get(name, {}).get(PRIVATE_SETTINGS):
            keys["container"] = {**keys.get("container", {}), "private_settings": list(private_settings)}
    return text if services == stored.services else stored.with_services(services).to_text()


def _place_inside(source: str) -> str:
    """Return the path of a mounted folder, below `outside` if it was not within the inventory's folder."""
    path = PureWindowsPath(source)
    if not path.anchor and ".." not in path.parts:
        return source
    return posixpath.join("outside", *(part for part in path.parts if part not in (path.anchor, "..")))


def _read_file(facts: Sequence[Facts], path: str) -> bytes:
    """Return the content from the first node that has any."""
    return next((file.content for one in facts if (file := one.files.get(path)) and file.content), b"")


def _list_users(inventory: Inventory, secrets: Mapping[str, bytes]) -> Iterator[tuple[str, bytes]]:
    """Yield the owner's lists of users, from those that the reverse proxy has. `up` refuses one without any entry."""
    sites = inventory.setting(Sites)
    for name in {site.users for site in sites.sites if site.users} if sites else ():
        if (userlist := secrets.get(name_userlist_file(name))) is not None:
            hashes = dict(USER_LINE.findall(userlist.decode(errors="replace"))) or {"nobody": LOCKED}
            yield name_users_file(name), format_users(hashes).encode()


def _fetch_timers(facts: Mapping[str, Facts], ask: AskNodes) -> dict[str, bytes]:
    entries = {entry for one in facts.values() for entry in get_installed_entries(one)}
    paths = tuple(sorted(entry.removeprefix(file_entry("")) for entry in entries if entry.startswith(file_entry(COMMANDS))))
    answers = list(ask(facts, FactsQuery(files=paths)).values()) if paths else []
    return {f"{TIMERS}/{PurePosixPath(path).name}": content for path in paths if (content := _read_file(answers, path))}


def _list_image_files(service: Service) -> tuple[str, str]:
    return release_path(service.unit), image_marker_path(service.name)


def _find_pin(service: Service, facts: Sequence[Facts], look_up_image: Callable[[str], str]) -> Iterator[tuple[str, str]]:
    """Yield the service's image with the digest that its tag was pinned to, unless no node has it.

    A version has only a hash of that digest. Failing that digest, the one of the node's manifest names the same image.
    """
    assert service.container is not None
    image = service.container.image
    release, manifest = _list_image_files(service)
    holders = [one for one in facts if _read_file([one], manifest)]
    if not holders or "@" in image:
        return
    versions = [Version.from_stamp_text(one.stamps.get(stamp_name(service.name), "")) for one in holders]
    version, holder = max(zip(versions, holders, strict=True), key=lambda pair: pair[0].number)
    own_digest = f"sha256:{hashlib.sha256(_read_file([holder], manifest)).hexdigest()}"

    def list_candidates() -> Iterator[str]:
        yield from (_read_file([holder], release).decode(errors="replace"), own_digest)
        with suppress(ImageError):
            yield look_up_image(image)

    def is_installed(digest: str) -> bool:
        return VersionPart(service.name, compute_part_digest(digest), PartKind.IMAGE) in version.parts

    yield image, next(filter(is_installed, list_candidates()), own_digest)
