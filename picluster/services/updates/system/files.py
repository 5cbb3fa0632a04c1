"""The records of updates on a node, and the exchange of one version's files for the other's.

    /var/lib/picluster/updates/home/open.json        an update that is not concluded yet
    /var/lib/picluster/updates/home/previous.json    the last one that succeeded, for `services rollback`
    /var/lib/picluster/images/home.previous          keeps the image from before it in Podman's store

Both versions are lists of items, which can be put in place any number of times. While an update is open, a hook makes
every start of its units call `program prepare` first. The containers of apps always have a hook, which only looks for
the file `updates/UNIT.open`, so that systemd needs no reload for it. Other units get a drop-in for the time of the update.
"""

from __future__ import annotations

import fcntl
import json
import stat
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import service_of_unit
from picluster.core.model.serialization import Plain
from picluster.core.model.services import Service
from picluster.core.portable.atomic import sync_directory
from picluster.core.private_values import Hider, replace_in_section
from picluster.errors import ProvisionError
from picluster.inventory.stored import StoredInventory, load_installed, read_installed
from picluster.provision.remote.card.expected_files import forget_files
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import INVENTORY
from picluster.provision.remote.replicator import reload_replicator
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import Restore, put_file, put_link, write_content
from picluster.provision.versions import OFFERED_SUFFIX, Version, stamp_name
from picluster.services.migrations import is_older_unit
from picluster.services.updates.addresses import move_to_present_address
from picluster.services.updates.items import (
    FileItem,
    ImageItem,
    Item,
    StampItem,
    belongs_to_containers,
    find_container_units,
    is_owner_file,
)
from picluster.services.updates.node_paths import OPEN, PREVIOUS, PROGRAM, RESTORED, RUN, lasting_hook_path, run_path
from picluster.services.updates.record import Phase, Side, UpdateRecord, offer_stamp_name
from picluster.services.updates.system.migrations import list_private_settings
from picluster.volumes.system.data_versions import installed_version

OLD = ".old"
"""The ending of the link that keeps the old image while an update is open."""
KEPT = ".previous"
"""The ending of the link that keeps the earlier image for a rollback."""


class UpdateFiles:
    """The update records of one group of services on a node, and the files that an update exchanges.

    Methods raise OSError, ProvisionError, or the `Failure` of a step.
    """

    def __init__(self, node: Node, name: str) -> None:
        self.name = name
        self._node = node
        self._folder = node.state_path(f"updates/{name}")
        self._images = node.state_path("images")
        self._has_unread_units = False

    @contextmanager
    def hold_lock(self) -> Iterator[None]:
        """Hold the group's exclusive file lock during the block. Every change of an open update is made under it."""
        with self.runtime_path("lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def runtime_path(self, kind: str) -> Path:
        """Return the path below /run of the group's file of this kind, such as "lock", and create its folder."""
        self._node.locate(RUN).mkdir(mode=0o700, parents=True, exist_ok=True)
        return self._node.locate(run_path(self.name, kind))

    def append_progress(self, message: Plain) -> None:
        """Append the message as JSON to the progress file, which is passed on to the controller that follows the trial."""
        with self.runtime_path("progress").open("a", encoding="utf-8") as progress:
            progress.write(f"{json.dumps(message)}\n")

    def read_open_update(self, expected_id: str = "") -> UpdateRecord | None:
        """Return the group's update that is not concluded yet, or None. Raises ProvisionError if it lacks the expected ID.

        An empty `expected_id` accepts any update.
        """
        update = self._read_record(OPEN)
        if update is not None and expected_id not in ("", update.id):
            raise ProvisionError(f"another controller has started updating {self.name} in the meantime")
        return update

    def adopt_interrupted_update(self, units: Iterable[str]) -> None:
        """Take over an interrupted update of these units from a time when their group had another name."""
        for other in self._read_all_records(OPEN):
            if self.read_open_update() is None and set(other.units) & set(units):
                self.add_hooks(self.save_record(replace(other, name=self.name)))
                (self._folder.with_name(other.name) / OPEN).unlink()
                self._install_items([_make_version_stamp(other.name + OFFERED_SUFFIX, None)])

    def find_previous_update(self, services: Collection[str] = ()) -> UpdateRecord | None:
        """Return the last successful update of this group, or of any of these services.

        Returns None if there is none, or if they have changed in another way since.
        """
        candidates = (
            update
            for update in self._read_all_records(PREVIOUS)
            if update.name == self.name or {*update.changed} & {*services}
        )
        last = max(filter(self._is_in_place, candidates), key=lambda update: update.id, default=None)
        return last if last is None or not services or {*last.changed} & {*services} else None

    def read_installed_version(self, update: UpdateRecord) -> Version:
        """Return the version that the node's stamps record now for the services of this update."""
        return installed_version(update.changed[0], self._node.state_path("stamps"))

    def read_offered_digest(self) -> str:
        """Return the open update's version as nodes report it, or an empty string."""
        from picluster.services.system.reported_version import KEY, read_reported_version  # noqa: PLC0415  each start loads this module

        stamps = str(self._node.state_path("stamps"))
        return read_reported_version(self.name + OFFERED_SUFFIX, stamps, self._node.locate(str(KEY)))[1]

    def save_record(self, update: UpdateRecord) -> UpdateRecord:
        ensure_state_directory(self._node, "updates")
        put_file(ensure_state_directory(self._node, f"updates/{self.name}") / OPEN, update.serialize().encode(), 0o600)
        return update

    def take_offer(self) -> UpdateRecord:
        """Return the update that the controller has handed over, with the paths of its images, and delete the offer's
        file."""
        file = self._node.state_path(f"stamps/{offer_stamp_name(self.name)}")
        offer = UpdateRecord.read(file.read_text(encoding="utf-8"))
        file.unlink()
        return replace(offer, new=tuple(map(self._find_offered_image, offer.new)))

    def _find_offered_image(self, item: Item) -> Item:
        """Return an image item with the path of the image that was loaded for the update. Other items are returned
        unchanged."""
        if isinstance(item, ImageItem):
            return ImageItem(item.service, str((self._images / f"{item.service}{OFFERED_SUFFIX}").readlink()))
        return item

    def stage(self, offer: UpdateRecord) -> UpdateRecord:
        """Open an update: record the files of both versions, add the start hooks, and return the record. The old version
        stays.

        The offer leads from the present files to the new ones, and the present ones may be those of an interrupted update.
        """
        earlier = self.read_open_update()
        if earlier is not None and earlier.phase is Phase.PROVEN:
            self.conclude(earlier, Side.NEW)
            earlier = None
        self._install_new_containers(offer)
        unfinished = earlier.old if earlier and earlier.side is not Side.OLD else ()
        new = (*self._read_present(unfinished), *offer.new)
        old = (*self._read_present((*new, *offer.leftovers)), *unfinished)
        update = replace(offer, new=new, old=old, side=Side.MIXED if unfinished else Side.OLD)
        if earlier is not None and (earlier.new == new or earlier.app):
            update = replace(update, inventory_before=earlier.inventory_before)
        self._keep_originals(update.new)
        for item in update.old:
            if isinstance(item, ImageItem) and item.target:
                self._keep_image(item.service, item.target)
        self.save_record(update)
        self.add_hooks(update)
        if update.version:  # from now on `prepare` can start this version on its data
            offered = replace(update.version, volumes=tuple(volume.name for volume in update.volumes))
            self._install_items([_make_version_stamp(self.name + OFFERED_SUFFIX, offered)])
        return self.switch_version(update, Side.OLD)

    def _install_new_containers(self, offer: UpdateRecord) -> None:
        """Install the files and images of those containers that the update adds to the app.

        Nothing starts them before the inventory has them, and a unit has to exist to take part in an exchange.
        """
        if offer.app:
            names = [
                name for unit in offer.units if (name := service_of_unit(unit)) and not self.has_app_unit(offer.app, unit)
            ]
            items = [item for item in offer.new if belongs_to_containers(item, names)]
            self._keep_originals(items)
            self._install_items(items)

    def _keep_originals(self, items: Iterable[Item]) -> None:
        """Save what the node had before picluster at each path that these items write, so that it can be restored."""
        manifest = StepContext(self._node).manifest
        for item in items:
            if isinstance(item, FileItem) and item.content is not None:
                manifest.record_original(item.path)

    def add_hooks(self, update: UpdateRecord, tried: Sequence[Service] = ()) -> None:
        """Install the systemd hooks by which each start of the update's units first calls `prepare`.

        Services that are `tried` get any time, since data is saved first and a migration may take long; the trial has its
        own limit. systemd keeps their order also where the executor does not start them, as in maintenance.
        """
        lines = {unit: ["[Service]", f"ExecCondition=+{' '.join(PROGRAM)} prepare {self.name} %n"] for unit in update.units}
        for service in tried:
            order = (f"After={other.unit}" for other in tried if other.name in service.after)
            lines[service.unit] += ["TimeoutStartSec=infinity", "[Unit]", *order]
        for unit in update.units:
            if self._has_only_lasting_hook(unit):
                put_file(self._marker_path(unit), f"{self.name}\n".encode(), 0o600)
            else:
                self._install_items([FileItem(_hook_path(unit), "\n".join([*lines[unit], ""]).encode())])
        self._reload_units()

    def _remove_hooks(self, update: UpdateRecord) -> None:
        """Remove the drop-ins and marker files that make the group's units call `prepare` before each start."""
        self._install_items(
            FileItem(_hook_path(unit), None) for unit in update.units if not self._has_only_lasting_hook(unit)
        )
        self._reload_units()
        for marker in self._folder.parent.glob(
            self._marker_path("*").name
        ):  # an interrupted update may have had other units
            with suppress(FileNotFoundError):  # another group may just be concluding
                if marker.read_text(encoding="utf-8").strip() == self.name:
                    marker.unlink()

    def _has_only_lasting_hook(self, unit: str) -> bool:
        """Return whether the unit has the permanent start hook, and no temporary one.

        An update that an earlier release has begun may have left its drop-in beside the permanent hook.
        """
        return self._node.locate(lasting_hook_path(unit)).exists() and not self._node.locate(_hook_path(unit)).exists()

    def _marker_path(self, unit: str) -> Path:
        """Return the path of the file that tells the unit's permanent hook that an update is open."""
        return self._folder.with_name(f"{unit}.open")

    def _reload_units(self) -> None:
        """Let systemd read the unit files that were written since the last call, if there are any."""
        if self._has_unread_units:
            self._node.commands.run("systemctl", "daemon-reload")
            self._has_unread_units = False

    def switch_version(self, update: UpdateRecord, side: Side) -> UpdateRecord:
        """Put the files and images of the old or the new version in place, and return the saved record that says so."""
        if update.side is side:
            return update
        self.save_record(replace(update, side=Side.MIXED))
        items = update.new if side is Side.NEW else update.old
        self._install_items(self._render_items(update, side) if _list_older_units(items) else items)
        self._reload_units()
        return self.save_record(replace(update, side=side))

    def conclude(self, update: UpdateRecord, side: Side) -> None:
        """End the update with the old or the new version: put its files in place, remove the hooks, and close the record.

        With the new version, the record and the earlier images are kept for a rollback.
        """
        update = self.save_record(replace(update, phase=Phase.PROVEN if side is Side.NEW else Phase.UNDONE))
        update = self.switch_version(update, side)
        self.put_containers(update, side)
        services = update.version.services if update.version and side is Side.NEW else ()
        self._install_items(
            [
                *(_make_version_stamp(name, update.version) for name in services),
                _make_version_stamp(self.name + OFFERED_SUFFIX, None),
            ]
        )
        removed_services = [item.service for item in update.leftovers if isinstance(item, ImageItem)]
        for service in (*update.changed, *removed_services):
            if side is Side.NEW and (self._images / f"{service}{OLD}").is_symlink():
                link_name = (
                    f"{self.name}.{service}" if service in removed_services else service
                )  # removing it deletes its own links
                (self._images / f"{service}{OLD}").replace(self._images / f"{link_name}{KEPT}")
            for suffix in (OFFERED_SUFFIX, OLD):
                (self._images / f"{service}{suffix}").unlink(missing_ok=True)
        self._remove_hooks(update)
        if side is Side.NEW:
            self.save_record(replace(update, new=self._read_present(update.new)))
            self._keep_restored_inventory(update.version if update.rolls_back else None, update.inventory)
            (self._folder / OPEN).replace(self._folder / PREVIOUS)
        else:
            self._keep_restored_inventory(update.version_before, update.inventory_before)
            (self._folder / OPEN).unlink()
        sync_directory(self._folder)

    def _keep_restored_inventory(self, version: Version | None, text: str) -> None:
        """Save the inventory of the version that an undo or a rollback has brought back, unless it is saved already.

        The node's inventory keeps the settings that have failed. So only the first undo knows those of this version.
        """
        with suppress(OSError):  # a full card must not hold the undo up; the takeover then counts as not tried
            if version and not (file := self._folder / RESTORED.format(version.digest)).exists():
                for outdated in self._folder.glob(RESTORED.format("*")):
                    outdated.unlink()
                put_file(file, text.encode(errors="surrogateescape"), 0o600)

    def list_running_versions(self, update: UpdateRecord) -> list[Service]:
        """Return the update's services with the ports of their installed version, as far as a record has those.

        After an undo or a rollback, the node's inventory has the ports of the version that was taken back.
        """
        from picluster.services.rehearsals.system.installed_settings import find_installed_service  # noqa: PLC0415  each start loads this module

        restored = self._folder / RESTORED.format(update.version_before.digest) if update.version_before else None
        text = restored.read_text("utf-8", "surrogateescape") if restored and restored.exists() else update.inventory_before
        inventory = read_installed(text)
        services = (service for service in (inventory.services if inventory else ()) if service.unit in update.units)
        found = (find_installed_service(service, self._node.state_path(""), self._node.locate("/")) for service in services)
        return move_to_present_address(filter(None, found), self.read_inventory_text())

    def put_containers(self, update: UpdateRecord, side: Side) -> None:
        """Give the node's inventory the containers of the old or the new version, if the update exchanges them."""
        if update.app:
            text = update.inventory if side is Side.NEW else update.inventory_before
            self.set_containers(update.app, StoredInventory.read(text))

    def set_containers(self, app: str, source: StoredInventory) -> None:
        """Rewrite the node's inventory so that the app has the containers that it has in `source`, and reload the agent.

        The replicator is reloaded too if the services or their volumes change. Nothing happens if the app has those
        containers already.
        """
        with self.runtime_path("lock").with_name("inventory").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # several apps may start at once
            installed = StoredInventory.read(self._node.read_text(INVENTORY))
            new_inventory = installed.with_app(app, self.hide_values(source.extract_app(app)))
            if new_inventory == installed:
                return
            text = new_inventory.to_text()
            volumes_before = {service.name: service.volumes for service in self._read_installed_services()}
            volumes_after = {service.name: service.volumes for service in load_installed(text).services}
            put_file(self._node.locate(INVENTORY), text.encode(), 0o644)
            try:
                if volumes_before != volumes_after:
                    reload_replicator(self._node)
            finally:  # a second attempt finds the inventory written, and tells nobody
                self._node.commands.ask("systemctl", "reload", "picluster.service")

    def hide_values(self, inventory: StoredInventory) -> StoredInventory:
        """The inventories in the records of picluster 0.9.0 and earlier have the values of their containers."""
        hiders = {name: Hider(list_private_settings(name, self._node.locate("/"))) for name in inventory.services}
        return inventory.with_services({name: replace_in_section(inventory.services[name], hiders[name]) for name in hiders})

    def list_earlier_items(self, update: UpdateRecord) -> tuple[Item, ...]:
        """Return the items by which a rollback brings back the version from before this update."""
        items = self._render_items(update, Side.OLD)
        if names := " and ".join(_list_older_units(items)):
            raise ProvisionError(
                f"this node no longer has the earlier image or settings of {names}. "
                "Set the earlier version in the inventory and run picluster up"
            )
        return items

    def _render_items(self, update: UpdateRecord, side: Side) -> tuple[Item, ...]:
        from picluster.services.updates.system.rendered_units import render_units  # noqa: PLC0415  each start loads this module

        if side is Side.NEW:
            return render_units(update.new, update.version, [update.inventory], self._node.locate("/"))
        restored = (file.read_text("utf-8", "surrogateescape") for file in self._folder.glob(RESTORED.format("*")))
        return render_units(update.old, update.version_before, [update.inventory_before, *restored], self._node.locate("/"))

    def has_app_unit(self, app: str, unit: str) -> bool:
        """Return whether the app has this unit in the node's present inventory."""
        return any((service.app, service.unit) == (app, unit) for service in self._read_installed_services())

    def uses_copied_volume(self, update: UpdateRecord, name: str) -> bool:
        """Return whether the update's units still use this copied volume. It may have been edited since an interruption."""
        services = (service for service in self._read_installed_services() if service.unit in update.units)
        return any(volume.name == name and volume.is_copied for service in services for volume in service.volumes)

    def read_inventory_text(self) -> str:
        return self._node.read_text(INVENTORY)

    def _read_installed_services(self) -> tuple[Service, ...]:
        text = self.read_inventory_text()
        return load_installed(text).services if text else ()

    def _is_in_place(self, update: UpdateRecord) -> bool:
        """Return whether the version that this update has brought is still the installed one.

        The units of containers are not compared, since a new release of picluster may have written them differently.
        """
        if update.version and update.version.parts:
            return self.read_installed_version(update).digest == update.version.digest
        items = tuple(item for item in update.new if isinstance(item, ImageItem) or is_owner_file(item))
        return self._read_present(items) == items

    def _read_present(self, items: Iterable[Item]) -> tuple[Item, ...]:
        """Return the files, images and stamps that the node has now in the places of these items."""
        return tuple(dict.fromkeys(map(self._read_item, items)))

    def _read_item(self, item: Item) -> Item:
        """Return an item of the same kind with what the node has now as this file, image or stamp."""
        if isinstance(item, ImageItem):
            link = self._images / item.service
            return ImageItem(item.service, str(link.readlink()) if link.is_symlink() else "")
        if isinstance(item, StampItem):
            file = self._node.state_path(f"stamps/{item.name}")
            return StampItem(item.name, file.read_text(encoding="utf-8") if file.exists() else None)
        file = self._node.locate(item.path)
        if file.is_symlink() or not file.exists():
            return FileItem(item.path, None)
        status = file.stat()
        return FileItem(item.path, file.read_bytes(), stat.S_IMODE(status.st_mode), f"{status.st_uid}:{status.st_gid}")

    def _install_items(self, items: Iterable[Item]) -> None:
        """Put these files, image links and stamps in place, and remember whether systemd has to reload its units."""
        work = StepContext(self._node)
        for item in items:
            self._install_item(work, item)
            # That holds for an unchanged file too, which may have been written just before an interruption.
            self._has_unread_units |= isinstance(item, FileItem) and "/systemd/" in item.path

    def _install_item(self, work: StepContext, item: Item) -> None:
        """Write one file, image link or stamp. A stamp without a value is deleted, and a file without content is
        restored."""
        if isinstance(item, FileItem) and not (item.content or b"").strip(b"\0"):
            forget_files(self._node, [item.path])
        match item:
            case ImageItem(service, target) if target:
                put_link(self._images / service, target)
            case StampItem(name, str(value)):
                put_file(ensure_state_directory(self._node, "stamps") / name, value.encode(), 0o600)
            case StampItem(name):
                self._node.state_path(f"stamps/{name}").unlink(missing_ok=True)
            case FileItem(path, bytes(content), mode, owner):
                write_content(work, path, content, mode, owner)
            case FileItem(path):
                Restore(path).apply(work)

    def _keep_image(self, service: str, target: str) -> None:
        """Protect the service's old image from removal, by a link and a tag of its own.

        Its tag has moved to the new image, and `podman image prune` deletes images without one. `target` is the path to
        which the link will point. Its last part is the ID of the old image.
        """
        image_id = Path(target).name
        put_link(self._images / f"{service}{OLD}", target)
        self._node.commands.ask("podman", "tag", image_id, f"localhost/picluster-earlier:{image_id[:12]}", most_s=60.0)

    def _read_all_records(self, file_name: str) -> list[UpdateRecord]:
        """Return the records with this file name, such as open.json, of all groups on the node."""
        records = (
            UpdateFiles(self._node, file.parent.name)._read_record(file_name)
            for file in self._folder.parent.glob(f"*/{file_name}")
        )
        return [update for update in records if update]

    def _read_record(self, file_name: str) -> UpdateRecord | None:
        """Return the group's record with this file name, or None if it is missing. Raises ProvisionError if it is
        damaged."""
        try:
            return UpdateRecord.read((self._folder / file_name).read_text(encoding="utf-8"))
        except FileNotFoundError:
            return None
        except ProvisionError as error:
            raise ProvisionError(f"{error}. Delete {self._folder / file_name}, then run picluster up") from error


def _list_older_units(items: Iterable[Item]) -> list[str]:
    return [name for name, unit in find_container_units(items).items() if is_older_unit(unit.content or b"")]


def _make_version_stamp(name: str, version: Version | None) -> StampItem:
    """Return the item that records this version under the name, or with None deletes that stamp."""
    return StampItem(stamp_name(name), version.to_stamp_text() if version else None)


def _hook_path(unit: str) -> str:
    """Return the path of the unit's temporary start hook. It sorts after `picluster.conf`, so the lease is checked
    first."""
    return f"/etc/systemd/system/{unit}.d/picluster.update.conf"
