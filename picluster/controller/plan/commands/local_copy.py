"""Reads the settings of the inventory's folder, and stores what it has applied (`controller.edits.outdated_copies`)."""

from __future__ import annotations

import hashlib
import hmac
import io
import json
import os
import re
import tarfile
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, field, replace
from pathlib import Path

from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.edits.guard import ANSWER_S, record_settings
from picluster.controller.edits.holdings import request_holdings
from picluster.controller.edits.outdated_copies import (
    AUTHORITY,
    BACKUP_PASSWORD,
    UPDATE_ADVICE,
    AppliedSettings,
    Digests,
    IfOutdated,
    LocalCopy,
    build_removal_records,
    digest_inventory,
    is_file,
    read_applied_settings,
)
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.protection_costs import refuse_unplanned_backup_edit
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.private_values import LAYER, format_values
from picluster.core.system.files import create_file, replace_file_without_backup
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.apps import apps_of, builds_of
from picluster.inventory.files import read_for_nodes, read_images_beside
from picluster.inventory.stored import StoredInventory, read_installed
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.node_context import Material
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.secrets import PRIVATE, Secrets
from picluster.services.builds.pins import SOURCE, UNKNOWN_SOURCE
from picluster.services.commands.container_images import open_container_images
from picluster.services.containers.private_values import collect_all_values, reveal_inventory
from picluster.services.install.service_files import ServiceFiles, read_available_service_files, seed_name
from picluster.sites.access_lists import list_removal_commands
from picluster.sites.certificates.page import SERVED, name_root_file
from picluster.sites.settings import PRIVATE_DOMAINS

APPLIED = "applied.json"
RECEIVERS = "notify.json"
CLUSTER_KEY = "the cluster key"
PEM_START = b"-----BEGIN"
DERIVED_SECRETS = re.compile(rf"{SERVED}/.*|sites/.*(?<!\.users\.cfg)")
"""Each copy makes these by itself, such as certificates. The lists of users are the owner's."""


@frozen_dataclass
class LocalFolder:
    secrets: Secrets
    inventory: Inventory
    own_text: bytes
    """The owner's inventory as nodes would get it."""
    material: Material
    get_pinned_images: Callable[[], Mapping[str, str]]
    if_outdated: IfOutdated
    installed_files: InstalledFiles = field(default_factory=InstalledFiles)
    """What the run installs in place of the owner's edited files."""
    only: Collection[str] | None = None
    """If this is given, other services keep the files and images that they have."""
    own_inventory: Inventory | None = None
    """The owner's inventory, if `inventory` has services from the Pis."""
    adopted_images: Collection[str] = ()
    """`ContainerImages.adopted`, which planning fills."""

    def read(self) -> LocalCopy:
        pinned = self.get_pinned_images()
        own_files = _digest_files(self.secrets, self._list_files(self.material, pinned, None))
        run_files = own_files
        if self.only is not None or self.installed_files.apps:
            material = self.installed_files.merge_into(self.material)
            run_pins = {**pinned, **self.installed_files.images}
            run_files = _digest_files(self.secrets, self._list_files(material, run_pins, self.only))
        own_files = own_files | _digest_files(self.secrets, _list_values(self.own_inventory or self.inventory, None))
        run_files = run_files | _digest_files(self.secrets, _list_values(self.inventory, self.only))
        return replace(
            _read_copy(self.secrets),
            own={**_digest_text(self.own_text), **own_files},
            asked=_describe_run({**_digest_text(self.material.inventory_text), **run_files}),
            waiting=frozenset(own_files.keys() - run_files.keys()),
            if_outdated=self.if_outdated,
            adopted=frozenset(map(_name_image, self.adopted_images)),
            own_with_values=_digest_with_values(self.own_inventory or self.inventory, self.own_text),
            admitted=dict(
                list_removal_commands(self.inventory, self.installed_files.merge_into(self.material).service_secrets)
            ),
        )

    def store(self, applied: AppliedSettings) -> None:
        _store_last(self.secrets, applied)

    def _list_files(
        self, material: Material, pinned: Mapping[str, str], only: Collection[str] | None
    ) -> Iterator[tuple[str, bytes]]:
        yield CLUSTER_KEY, material.cluster_key
        yield f"the receivers in {RECEIVERS}", _read_secret(self.secrets, RECEIVERS)
        if material.backup.password:
            yield BACKUP_PASSWORD, material.backup.password
        for domain in PRIVATE_DOMAINS:
            root = material.service_secrets.get(f"{SERVED}/{name_root_file(domain)}", b"")
            if root.startswith(PEM_START):  # a domain that needs no authority has a placeholder
                yield f"{AUTHORITY} of .{domain}", root
        services = (service for service in self.inventory.services if only is None or service.name in only)
        yield from _list_service_files(services, ServiceFiles(material.service_files, material.service_secrets), pinned)


def _list_service_files(
    services: Iterable[Service], contents: ServiceFiles, pinned: Mapping[str, str]
) -> Iterator[tuple[str, bytes]]:
    for service in services:
        for path, name in service.files:
            if name in contents.files:
                yield f"the file {path} of {service.name}", contents.files[name].content
        for _, name in service.secrets:
            if name in contents.secrets and not DERIVED_SECRETS.fullmatch(name):
                yield f"the secret {name}", contents.secrets[name]
        for seed in service.seeds:
            if (archive := contents.files.get(seed_name(seed))) and archive.content:
                yield f"the files in {seed.volume}/{seed.path}", _read_names_and_contents(archive.content)
        if service.container and service.container.image in pinned:
            yield _name_image(service.container.image), pinned[service.container.image].encode()


def _name_image(reference: str) -> str:
    return f"the image {reference}"


def has_waiting_edits(session: Session, services: Sequence[Service]) -> bool:
    """Tell whether this folder has settings, files or source of these services that neither it nor another copy has
    applied. The nodes are asked only if it differs from its own record."""
    inventory, text = read_for_nodes(session.path)
    pinned = read_images_beside(str(session.path))
    contents = read_available_service_files(replace(inventory, services=tuple(services)), session.path, session.secrets)
    values = _list_values(inventory, [service.name for service in services])
    own = _digest_text(text) | _digest_files(session.secrets, (*_list_service_files(services, contents, pinned), *values))
    sections = tuple(f"[services.{service.name}]\t" for service in services)

    def differs_from(record: AppliedSettings) -> bool:
        names = (name for name in {*own, *record.digests} if name.startswith(sections) or (is_file(name) and name in own))
        return any(own.get(name) != record.digests.get(name) for name in names)

    if _has_edited_source(session.path, inventory, services, pinned):
        return True
    if not differs_from((copy := _read_copy(session.secrets)).last):
        return False
    outcomes = send_quietly(session.pool, inventory.nodes, request_holdings(), ANSWER_S).values()
    newest = copy.choose_newest(outcome.value.applied for outcome in outcomes if outcome.value)
    return bool(newest.serial) and differs_from(newest)


def _has_edited_source(path: Path, inventory: Inventory, services: Sequence[Service], pinned: Mapping[str, str]) -> bool:
    """A source that cannot be read does not count, since another computer may deploy the app."""
    images = {service.container.image for service in services if service.container}
    for build in (build for image, build in builds_of(inventory).items() if image in images):
        from picluster.services.build_source.source import is_same_input  # noqa: PLC0415  most clusters build nothing
        from picluster.services.build_source.system.context import read_source  # noqa: PLC0415  as above

        built = pinned.get(build.image + SOURCE, UNKNOWN_SOURCE)
        with suppress(PiclusterError):
            if built != UNKNOWN_SOURCE and not is_same_input(
                built, read_source(build, path, apps_of(inventory).values()).digest
            ):
                return True
    return False


def _list_values(inventory: Inventory, only: Collection[str] | None) -> Iterator[tuple[str, bytes]]:
    """Yield what the inventory's text hides. It counts as a file of each container."""
    for name, values in collect_all_values(inventory.services).items():
        if only is None or name in only:
            yield f"the variables of {name}", format_values({key: values[key] for key in values if key != LAYER})


@frozen_dataclass
class _FolderWithoutFiles:
    """The folder in a run that installs only the inventory `text` and the cluster key."""

    session: Session
    text: bytes
    on_nodes: Collection[AppliedSettings]

    def read(self) -> LocalCopy:
        secrets = self.session.secrets
        key = _digest_files(secrets, [(CLUSTER_KEY, secrets.read_cluster_key())])
        copy = _read_copy(secrets)
        files = {name: digest for name, digest in copy.choose_newest(self.on_nodes).digests.items() if is_file(name)}
        known = {} if copy.is_last_foreign else copy.last.digests
        inventory, own_text = read_for_nodes(self.session.path)
        own = _digest_text(own_text) | {name: known.get(name, "") for name in files}
        copy = replace(copy, own_with_values=_digest_with_values(inventory, own_text))
        return replace(copy, own=own | key, asked=_describe_run(_digest_text(self.text) | files | key))

    def store(self, applied: AppliedSettings) -> None:
        _store_last(self.session.secrets, applied)


def guard_push(session: Session, text: bytes, nodes: Sequence[Node]) -> None:
    """Record that the nodes get the inventory `text` and the cluster key without `up`. Raises ProvisionError instead if that
    would undo what was applied from another copy or give up backups, or if no node answers."""
    outcomes = send_quietly(session.pool, nodes, request_holdings(), ANSWER_S)
    if outcomes and not any(outcome.ok for outcome in outcomes.values()):
        failures = {name: str(outcome.failure) for name, outcome in outcomes.items()}
        raise ProvisionError("\n".join(describe_failures_by_reason(failures)))
    on_nodes = {name: outcome.value.applied for name, outcome in outcomes.items() if outcome.value and outcome.value.text}
    folder = _FolderWithoutFiles(session, text, on_nodes.values())
    copy = folder.read()
    if reason := copy.describe_undoing(copy.choose_newest(on_nodes.values())):
        raise ProvisionError(f"{reason}. {UPDATE_ADVICE}")
    holdings = (outcome.value for outcome in outcomes.values() if outcome.value)
    refuse_unplanned_backup_edit(holdings, read_installed(text.decode(errors="replace")))
    record_settings(folder, on_nodes, [node for node in nodes if node.name in on_nodes], session.pool, identify_controller())


def record_removal(
    secrets: Secrets, on_nodes: Collection[AppliedSettings], contents: Mapping[str, bytes], revoked: Collection[str]
) -> AppliedSettings:
    """Note that the nodes get these secrets, by name, without the `revoked` credentials. Return the record for the nodes."""
    digests = _digest_files(secrets, ((f"the secret {name}", content) for name, content in contents.items()))
    copy = replace(_read_copy(secrets), asked=_describe_run(digests))
    for_nodes, for_copy = build_removal_records(copy, copy.choose_newest(on_nodes), revoked)
    if not copy.is_last_foreign:  # storing it would make it this copy's own
        _store_last(secrets, for_copy)
    return for_nodes


def compare_before_recovery(
    session: Session, installed: InstalledServices, on_nodes: Collection[AppliedSettings], *, dry_run: bool
) -> list[str]:
    """Return a warning if a recovery from this copy may undo what was applied from another one.

    Except in a dry run, the copy records which settings of the nodes it has. Otherwise, on a new computer, the recovery's
    own edits of the inventory would look like changes that it has missed.
    """
    if not any(record.serial for record in on_nodes):
        return []
    owner_inventory, own_text = read_for_nodes(session.path)
    inventory, text = installed.merge_into(owner_inventory, own_text)
    copy = _FolderWithoutFiles(session, text, on_nodes).read()
    newest = copy.choose_newest(on_nodes)
    if newest.digests == copy.last.digests and not copy.is_last_foreign:
        return []
    copy = _read_with_files(session, inventory, text, own_text) or copy
    if not dry_run:
        _store_last(session.secrets, replace(copy, asked=newest).build_records(newest)[1])
    if not (subjects := copy.list_undone_subjects(newest)):
        return []
    return [
        f"! {newest.describe_origin()}. This copy is missing the changes to {', '.join(subjects)}.",
        "  The recovery may undo them. If you still have that copy, bring this one and its secrets up to date first.",
    ]


def list_revoked(secrets: Secrets, on_nodes: Collection[AppliedSettings]) -> Collection[str]:
    """Return the digests of all removed credentials that this copy or a node knows of."""
    return _read_copy(secrets).choose_newest(on_nodes).revoked


def record_rebuilt_folder(session: Session, on_nodes: Collection[AppliedSettings], *, is_from_nodes: bool) -> None:
    """Note that secrets which were fetched from the nodes have missed nothing, nor has an inventory that `is_from_nodes`.

    The digests of files cannot show that, since their key was lost with the controller's.
    """
    copy = _read_copy(session.secrets)
    newest = copy.choose_newest(on_nodes)
    if not copy.last.digests:
        files = {name: digest for name, digest in newest.digests.items() if is_file(name)}
        digests = newest.digests if is_from_nodes else _digest_text(read_for_nodes(session.path)[1]) | files
        _store_last(session.secrets, AppliedSettings(digests=digests, revoked=newest.revoked))


def record_restored_folder(session: Session, revoked: Collection[str] = ()) -> None:
    """Note what a folder from a backup has, so that the owner's first edits are told from changes that it has missed, and
    which credentials the backups name as removed."""
    inventory, text = read_for_nodes(session.path)
    copy = _read_with_files(session, inventory, text, text)
    digests = copy.own if copy else _digest_text(text)
    known = {*revoked, *list_revoked(session.secrets, ())}
    _store_last(session.secrets, AppliedSettings(digests=digests, revoked=tuple(sorted(known))))


def _read_with_files(session: Session, inventory: Inventory, text: bytes, own_text: bytes) -> LocalCopy | None:
    """Return None if a file is missing, which `up` reports later."""
    with suppress(PiclusterError):
        material = prepare_material(session, inventory, text, lambda _text: None, dry_run=True)
        images = open_container_images(session.path, lambda _text: None).notes
        folder = LocalFolder(session.secrets, inventory, own_text, material, lambda: images, IfOutdated.CONTINUE)
        return replace(folder, own_inventory=read_for_nodes(session.path)[0]).read()
    return None


def _digest_text(text: bytes) -> dict[str, str]:
    return dict(digest_inventory(text.decode(errors="replace")))


def _digest_with_values(inventory: Inventory, text: bytes) -> Digests:
    stored = StoredInventory.read(text.decode(errors="replace"))
    return digest_inventory(reveal_inventory(stored, collect_all_values(inventory.services)).to_text())


def _digest_files(secrets: Secrets, files: Iterable[tuple[str, bytes]]) -> dict[str, str]:
    """The digests use a key that no node has, since the files may be passwords, and each node stores the record."""
    key = secrets.controller_key_path.read_bytes().strip()
    return {name: hmac.digest(key, content, "sha256").hex()[:16] for name, content in files}


def _describe_run(digests: Digests) -> AppliedSettings:
    return AppliedSettings(0, identify_controller(), time.strftime("%Y-%m-%d at %H:%M %Z"), digests)


def _list_folder_names(folder: Path) -> list[str]:
    """Return the name by which the nodes know this copy, and then those that last if it is moved or the computer is renamed.

    Each CI job may run on another machine, so there the path alone counts.
    """
    computer = "CI" if _is_ci_job() else identify_controller()
    folder = folder.resolve()
    names = [f"{computer} {folder}"]
    if inode := folder.stat().st_ino:  # some network drives have none
        names += [f"{computer} {inode}", f"{folder} {inode}"]
    return [_digest_name(os.fsencode(name)) for name in names]


def _is_ci_job() -> bool:
    return os.environ.get("CI", "").lower() not in ("", "0", "false")


def _digest_name(name: bytes) -> str:
    return hashlib.sha256(name).hexdigest()[:16]


def _read_copy(secrets: Secrets) -> LocalCopy:
    """Return who this copy is, and its record. One that does not say who wrote it counts as the copy's own."""
    content = _read_secret(secrets, APPLIED)
    names = _list_folder_names(secrets.directory.parent)
    writer = set()
    with suppress(ValueError, TypeError, KeyError):
        writer = {*json.loads(content)["folder"]}
    is_own = not writer.isdisjoint(names) and not _is_ci_job()
    last = read_applied_settings(content.decode(errors="replace"))
    is_from_earlier_release = bool(last.serial) and not writer
    return LocalCopy(
        last,
        {},
        AppliedSettings(),
        name=names[0],
        secrets_name="" if is_own else _digest_name(content),
        is_last_foreign=_is_ci_job() or not (is_own or is_from_earlier_release),
    )


def _store_last(secrets: Secrets, applied: AppliedSettings) -> None:
    path = secrets.directory / APPLIED
    text = json.dumps({**asdict(applied), "folder": _list_folder_names(secrets.directory.parent)}) + "\n"
    try:
        if path.exists():
            replace_file_without_backup(path, text.encode())
        else:
            create_file(path, text, PRIVATE)
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written: {error.strerror}") from error


def _read_secret(secrets: Secrets, name: str) -> bytes:
    path = secrets.directory / name
    try:
        return path.read_bytes()
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise PiclusterError(f"{path} cannot be read: {error.strerror}") from error


def _read_names_and_contents(packed: bytes) -> bytes:
    """Owners and modes are left out, since they differ between computers."""
    parts = []
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        for entry in archive:
            file = archive.extractfile(entry) if entry.isfile() else None
            parts += [f"{entry.name}\0{entry.linkname}\0{entry.size}\0".encode(errors="surrogateescape")]
            parts += [file.read()] if file else []
    return b"".join(parts)
