"""Brings the files of a version back: where they fit, and in which order. `restore` and `rehearse` both go this way.

Where there is room for both, the version is fetched beside the present data while the service runs. Otherwise the present
data has to go first, after both it and the version have been read back from the repository.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from picluster.backup.job import Job, JobDependencies
from picluster.backup.places import FETCHED
from picluster.backup.versions import Version
from picluster.core.model.services import Service
from picluster.errors import BackupError, DoesNotFitError

__all__ = ["Plan", "Restoring"]

BLOCK = 4_096
ROOM_SHARE = 0.9
"""Of the free space, what a version may take beside the data; the file system and the service need some too."""


@dataclass(frozen=True, slots=True)
class Plan:
    """What a version needs, by the path of each volume."""

    version: Version
    bytes: Mapping[str, int]
    sparse: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """Files that only fit with holes where they have zeros."""
    beside: bool = True
    """Whether it fits beside what is there."""


class Restoring:
    """Every method raises BackupError."""

    def __init__(self, node: JobDependencies, job: Job) -> None:
        self._restic, self._data, self._job = node.restic, node.data, job

    def plan(self, service: Service, version: Version) -> Plan:
        """How the version gets into the service's volumes. Changes nothing."""
        places = {volume.path: volume.path for volume in service.volumes}
        for path in places.keys() - version.paths:
            raise DoesNotFitError(f"this version has no {path}. It is from before the volume got its name; see restore --to")
        plan = self._measured(version, places)
        if not plan.beside:
            self._check_emptied(service, plan, "this version")
        return plan

    def extract(self, service: Service, version: Version, target: str) -> None:
        """Write the version's files below `target`, which exists."""
        plan = self._measured(version, {volume.path: target for volume in service.volumes if volume.path in version.paths})
        if not plan.beside:
            wrong = f"{target} has {_mb(self._data.room(target))} free, and the data needs {_mb(sum(plan.bytes.values()))}"
            raise BackupError(f"{wrong}. Free space there, or name a larger disk")
        for path in plan.bytes:
            self._write(plan, path, target)

    def fetch(self, plan: Plan) -> None:
        """Put the version into its volumes, in a directory of its own."""
        try:
            for path in plan.bytes:
                self._write(plan, path, self._data.empty(f"{path}/{FETCHED}"))
        except BackupError:
            self.discard(plan)
            raise

    def discard(self, plan: Plan) -> None:
        for path in plan.bytes:
            self._data.remove(f"{path}/{FETCHED}")

    def exchange(self, plan: Plan) -> None:
        """Replace the present data by the fetched version."""
        for path in plan.bytes:
            self._data.exchange(path)

    def way_back(self, service: Service) -> Plan:
        """Before the present data is deleted: its version, which `Job.keep` has just made, can be read and fits."""
        plan = self._read(self._job.versions([service])[-1], [volume.path for volume in service.volumes])
        self._check_emptied(service, plan, "the present data, if it had to come back,")
        return plan

    def clear(self, plan: Plan) -> None:
        for path in plan.bytes:
            self._data.clear(path)

    def refill(self, plan: Plan) -> None:
        """After `clear`."""
        for path, size in plan.bytes.items():
            self._data.await_room(path, size)
        self.fetch(plan)
        self.exchange(plan)

    def _measured(self, version: Version, places: Mapping[str, str]) -> Plan:
        """`places`: where the files of each volume go. The data itself is only read where its length does not fit."""
        sizes = dict.fromkeys(places, 0)
        for entry in self._restic.lines("ls", version.id):
            for path in places:
                if entry.get("path", "").startswith(f"{path}/"):
                    sizes[path] += entry.get("size", 0) + BLOCK
        if self._fits(sizes, places):
            return Plan(version, sizes)
        plan = self._read(version, list(places))
        return Plan(version, plan.bytes, plan.sparse, self._fits(plan.bytes, places))

    def _read(self, version: Version, paths: Sequence[str]) -> Plan:
        [stats] = self._restic.run("stats", "--mode=restore-size", version.id)
        most = stats["total_size"] + stats["total_file_count"] * BLOCK  # it counts hard links once
        found = {path: self._restic.measure(version.id, path) for path in paths}
        sizes = {path: min(size, most) for path, (size, _) in found.items()}
        return Plan(version, sizes, {path: sparse for path, (_, sparse) in found.items()}, beside=False)

    def _fits(self, sizes: Mapping[str, int], places: Mapping[str, str]) -> bool:
        return all(
            sum(sizes[path] for path in paths) <= self._data.room(places[paths[0]]) * ROOM_SHARE
            for paths in self._by_file_system(places)
        )

    def _check_emptied(self, service: Service, plan: Plan, what: str) -> None:
        for paths in self._by_file_system({path: path for path in plan.bytes}):
            room = self._data.room_without([volume for volume in service.volumes if volume.path in paths])
            if (size := sum(plan.bytes[path] for path in paths)) > room:
                wrong = f"{what} needs {_mb(size)} in {' and '.join(paths)}, where {_mb(room)} would be free"
                elsewhere = f"picluster restore {service.name} --to DIR"
                raise DoesNotFitError(f"{wrong}. Make more room there (size_mb), or extract it elsewhere: {elsewhere}")

    def _by_file_system(self, places: Mapping[str, str]) -> list[list[str]]:
        found: dict[str, list[str]] = {}
        for path, place in places.items():
            found.setdefault(self._data.file_system(place), []).append(path)
        return list(found.values())

    def _write(self, plan: Plan, path: str, target: str) -> None:
        words = [f"--include={_pattern(path)}"]
        if sparse := plan.sparse.get(path):
            # First, so that restic gives the directories their times afterwards. It takes no --include beside --exclude.
            self._restic.write_sparse(plan.version.id, path, sparse, target)
            apart = (one for one in plan.version.paths if not f"{path}/".startswith(f"{one}/"))
            others = [one for one in apart if not one.startswith(f"{path}/")]
            words = [f"--exclude={_pattern(one)}" for one in (*sparse, *others)]
        self._restic.restore(plan.version.id, target, *words)


def _pattern(path: str) -> str:
    """A pattern of restic that matches this path alone."""
    return re.sub(r"[\\*?\[\]]", r"\\\g<0>", path)


def _mb(size: int) -> str:
    return f"{size / 1e6:.0f} MB"
