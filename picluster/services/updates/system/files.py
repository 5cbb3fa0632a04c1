"""The records of updates on a node, and the exchange of one version's files for the other's.

    /var/lib/picluster/updates/home/open.json        an update that is not concluded yet
    /var/lib/picluster/updates/home/previous.json    the last one that succeeded, for `services rollback`
    /var/lib/picluster/images/home.previous          keeps the image from before it in Podman's store

Both versions are lists of steps of `picluster.provision.remote`, which can be repeated. While an update is open, a drop-in
makes every start of its units call `program prepare` first.
"""

from __future__ import annotations

import base64
import fcntl
import json
import stat
import tomllib
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from picluster.core.model.containers import service_of, unit_of
from picluster.core.model.serialization import Plain
from picluster.core.model.services import Service, drop_in_path
from picluster.errors import ProvisionError
from picluster.inventory import load
from picluster.inventory.app_sections import sections_of, with_sections
from picluster.provision.remote.apply import DOES
from picluster.provision.remote.edits.places import INVENTORY
from picluster.provision.remote.manifest import private, synced
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import Work
from picluster.provision.remote.steps.files import put_file, put_link
from picluster.provision.versions import OFFERED, Version, stamp_name
from picluster.services.updates.record import PROGRAM, Phase, Side, Update, is_of_parts, offer_name, step_texts
from picluster.volumes.system.data_versions import installed_version

RUN = "/run/picluster-updates"
OPEN, PREVIOUS = "open.json", "previous.json"
OLD, KEPT = ".old", ".previous"
"""Endings of the links that keep images."""
Step = dict[str, Any]


class UpdateFiles:
    """Of one group of services. Methods raise OSError, ProvisionError, or the `Failure` of a step."""

    def __init__(self, node: Node, name: str) -> None:
        self.name, self._node = name, node
        self._place = node.state(f"updates/{name}")
        self._images = node.state("images")

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Every change of an open update is made within this block."""
        with self.run_file("lock").open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def run_file(self, kind: str) -> Path:
        self._node.at(RUN).mkdir(mode=0o700, parents=True, exist_ok=True)
        return self._node.at(f"{RUN}/{self.name}.{kind}")

    def say(self, message: Plain) -> None:
        """To the controller that follows the trial."""
        with self.run_file("progress").open("a", encoding="utf-8") as progress:
            progress.write(f"{json.dumps(message)}\n")

    def open(self, meant: str = "") -> Update | None:
        """`meant` is the ID that it must have."""
        update = self._read(OPEN)
        if update is not None and meant not in ("", update.id):
            raise ProvisionError(f"another controller has begun an update of {self.name} meanwhile")
        return update

    def adopt(self, units: Iterable[str]) -> None:
        """Take over an interrupted update of these units from a time when their group had another name."""
        for other in self._of_all_groups(OPEN):
            if self.open() is None and set(other.units) & set(units):
                self.add_hooks(self.note(replace(other, name=self.name)))
                (self._place.with_name(other.name) / OPEN).unlink()
                self._apply([_stamp(other.name + OFFERED, None)])

    def previous(self, services: Collection[str] = ()) -> Update | None:
        """The last update of this group, or of any of these services; None if they have changed otherwise since."""
        found = (
            update for update in self._of_all_groups(PREVIOUS) if update.name == self.name or {*update.changed} & {*services}
        )
        last = max(filter(self._is_in_place, found), key=lambda update: update.id, default=None)
        return last if last is None or not services or {*last.changed} & {*services} else None

    def installed(self, update: Update) -> Version:
        return installed_version(update.changed[0], self._node.state("stamps"))

    def note(self, update: Update) -> Update:
        private(self._node, "updates")
        put_file(private(self._node, f"updates/{self.name}") / OPEN, update.written().encode(), 0o600)
        return update

    def take_offer(self) -> Update:
        """The update that the controller has handed over, with the images that it has brought."""
        file = self._node.state(f"stamps/{offer_name(self.name)}")
        offer = Update.read(file.read_text(encoding="utf-8"))
        file.unlink()
        steps = list(map(json.loads, offer.new))
        for step in steps:
            if step["do"] == "image_link":
                step["target"] = str((self._images / f"{step['service']}{OFFERED}").readlink())
        return replace(offer, new=step_texts(steps))

    def stage(self, offer: Update) -> Update:
        """Record both versions; the old one stays in place. The offer's steps lead from the present files to the new ones,
        and the present ones may be those of an interrupted update."""
        earlier = self.open()
        if earlier is not None and earlier.phase is Phase.PROVEN:
            self.conclude(earlier, Side.NEW)
            earlier = None
        self._install_new_parts(offer)
        unfinished = earlier.old if earlier and earlier.side is not Side.OLD else ()
        new = (*self.present(unfinished), *offer.new)
        old = (*self.present((*new, *offer.leftovers)), *unfinished)
        update = replace(offer, new=new, old=old, side=Side.MIXED if unfinished else Side.OLD)
        if earlier is not None and (earlier.new == new or earlier.app):
            update = replace(update, inventory_before=earlier.inventory_before)
        work = self._work()
        for step in map(json.loads, update.new):
            if step["do"] == "write":
                work.manifest.keep(step["path"])
        for step in map(json.loads, update.old):
            if step["do"] == "image_link" and step["target"]:
                self._keep_image(step["service"], step["target"])
        self.note(update)
        self.add_hooks(update)
        if update.version:  # from now on `prepare` can start this version on its data
            offered = replace(update.version, volumes=tuple(volume.name for volume in update.volumes))
            self._apply([_stamp(self.name + OFFERED, offered)])
        return self.switch(update, Side.OLD)

    def _install_new_parts(self, offer: Update) -> None:
        """Nothing starts them before the inventory has them, and a unit has to exist to take part in an exchange."""
        new = [
            name
            for name in map(service_of, offer.units)
            if offer.app and name and not self.is_part(offer.app, unit_of(name))
        ]
        steps = [
            step
            for step in map(json.loads, offer.new)
            if step.get("service") in new or is_of_parts(step.get("path", "/"), new)
        ]
        for step in (step for step in steps if step["do"] == "write"):
            self._work().manifest.keep(step["path"])
        self._apply(steps)

    def add_hooks(self, update: Update, tried: Sequence[Service] = ()) -> None:
        """Services that are `tried` get any time, since data is saved first and a migration may take long; the trial has its
        own limit. systemd keeps their order also where the executor does not start them, as in maintenance."""
        lines = {unit: ["[Service]", f"ExecCondition=+{' '.join(PROGRAM)} prepare {self.name} %n"] for unit in update.units}
        for service in tried:
            order = (f"After={other.unit}" for other in tried if other.name in service.after)
            lines[service.unit] += ["TimeoutStartSec=infinity", "[Unit]", *order]
        self._apply(_write(_hook_path(unit), "\n".join([*lines[unit], ""]).encode(), 0o644, "root:root") for unit in lines)

    def switch(self, update: Update, side: Side) -> Update:
        if update.side is side:
            return update
        self.note(replace(update, side=Side.MIXED))
        self._apply(map(json.loads, update.new if side is Side.NEW else update.old))
        return self.note(replace(update, side=side))

    def conclude(self, update: Update, side: Side) -> None:
        """That version stays."""
        update = self.note(replace(update, phase=Phase.PROVEN if side is Side.NEW else Phase.UNDONE))
        update = self.switch(update, side)
        self.put_sections(update, side)
        services = update.version.services if update.version and side is Side.NEW else ()
        self._apply([*(_stamp(name, update.version) for name in services), _stamp(self.name + OFFERED, None)])
        gone = [step["service"] for step in map(json.loads, update.leftovers) if step["do"] == "image_link"]
        for service in (*update.changed, *gone):
            if side is Side.NEW and (self._images / f"{service}{OLD}").is_symlink():
                kept = f"{self.name}.{service}" if service in gone else service  # removing it deletes its own links
                (self._images / f"{service}{OLD}").replace(self._images / f"{kept}{KEPT}")
            for ending in (OFFERED, OLD):
                (self._images / f"{service}{ending}").unlink(missing_ok=True)
        self._apply({"do": "restore", "path": _hook_path(unit)} for unit in update.units)
        if side is Side.NEW:
            self.note(replace(update, new=self.present(update.new)))
            (self._place / OPEN).replace(self._place / PREVIOUS)
        else:
            (self._place / OPEN).unlink()
        synced(self._place)

    def put_sections(self, update: Update, side: Side) -> None:
        """Those of the update's app, in this node's inventory."""
        if update.app:
            self.write_sections(
                update.app, sections_of(update.inventory if side is Side.NEW else update.inventory_before, update.app)
            )

    def write_sections(self, app: str, sections: str) -> None:
        with self.run_file("lock").with_name("inventory").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)  # several apps may start at once
            if (text := with_sections(before := self._node.text(INVENTORY), app, sections)) != before:
                old, new = ({(one.name, one.volumes) for one in load(some, INVENTORY).services} for some in (before, text))
                put_file(self._node.at(INVENTORY), text.encode(), 0o644)
                if old != new:  # it reads the inventory once
                    self._node.commands.ask("systemctl", "try-restart", "picluster-volumes.service")
                self._node.commands.ask("systemctl", "reload", "picluster.service")

    def is_part(self, app: str, unit: str) -> bool:
        """Whether the version in place has this unit."""
        return service_of(unit) in tomllib.loads(sections_of(self._node.text(INVENTORY), app)).get("services", ())

    def present(self, steps: Iterable[str]) -> tuple[str, ...]:
        """The steps that would bring back what is now at the places which these change."""
        return tuple(dict.fromkeys(step_texts(self._present(json.loads(step)) for step in steps)))

    def _is_in_place(self, update: Update) -> bool:
        """A new release of picluster may have written the units of containers differently."""
        if update.version and update.version.parts:
            return self.installed(update).digest == update.version.digest
        steps = tuple(step for step in update.new if json.loads(step)["do"] == "image_link" or is_of_inventory(step))
        return self.present(steps) == steps

    def is_opened(self, update: Update, volume: str) -> bool:
        """Whether its units still use this copied volume: the inventory may have changed since an interruption."""
        return any(f" open {volume} " in self._node.text(drop_in_path(unit)) for unit in update.units)

    def _present(self, step: Step) -> Step:
        if step["do"] == "image_link":
            link = self._images / step["service"]
            return {**step, "target": str(link.readlink()) if link.is_symlink() else ""}
        if step["do"] == "stamp":
            file = self._node.state(f"stamps/{step['name']}")
            return {**step, "value": file.read_text(encoding="utf-8") if file.exists() else None}
        file = self._node.at(step["path"])
        if file.is_symlink() or not file.exists():
            return {"do": "restore", "path": step["path"]}
        about = file.stat()
        return _write(step["path"], file.read_bytes(), stat.S_IMODE(about.st_mode), f"{about.st_uid}:{about.st_gid}")

    def _apply(self, steps: Iterable[Step]) -> None:
        work, has_units = self._work(), False
        for step in steps:
            has_units = has_units or "/systemd/" in step.get("path", "")
            if step["do"] == "image_link":
                if step["target"]:
                    put_link(self._images / step["service"], step["target"])
            elif step["do"] == "stamp" and step["value"] is None:
                self._node.state(f"stamps/{step['name']}").unlink(missing_ok=True)
            else:
                DOES[step["do"]](work, step)
        if has_units:  # also if they were written before an interruption
            self._node.commands.run("systemctl", "daemon-reload")

    def _keep_image(self, service: str, target: str) -> None:
        """Its tag has moved to the new image, and `podman image prune` deletes images without one."""
        number = Path(target).name
        put_link(self._images / f"{service}{OLD}", target)
        self._node.commands.ask("podman", "tag", number, f"localhost/picluster-earlier:{number[:12]}", most_s=60.0)

    def _work(self) -> Work:
        return Work(self._node, lambda _line: None, lambda _reason: None, lambda: False)

    def _of_all_groups(self, name: str) -> list[Update]:
        found = (UpdateFiles(self._node, file.parent.name)._read(name) for file in self._place.parent.glob(f"*/{name}"))
        return [update for update in found if update]

    def _read(self, name: str) -> Update | None:
        try:
            return Update.read((self._place / name).read_text(encoding="utf-8"))
        except FileNotFoundError:
            return None
        except ProvisionError as error:
            raise ProvisionError(f"{error}. Delete {self._place / name}, then run picluster up") from error


def is_of_inventory(step: str) -> bool:
    """Whether it changes a file that the owner has given."""
    return "/systemd/system/container-" not in json.loads(step).get("path", "/systemd/system/container-")


def _stamp(name: str, version: Version | None) -> Step:
    return {"do": "stamp", "name": stamp_name(name), "value": version and version.written()}


def _hook_path(unit: str) -> str:
    """It comes after `picluster.conf`, so the lease is checked first."""
    return f"/etc/systemd/system/{unit}.d/picluster.update.conf"


def _write(path: str, content: bytes, mode: int, owner: str) -> Step:
    return {"do": "write", "path": path, "content": base64.b64encode(content).decode(), "mode": mode, "owner": owner}
