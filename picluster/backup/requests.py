"""What the controller asks of a node about backups, and the answers.

systemd runs the work there, so it is completed if the connection is lost.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any, TypeVar

from picluster.backup.versions import Record, Version
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.provision.nodes.requests import PICLUSTER, Reply, SoftwareRequest

RUN = ("systemd-run", "--quiet", "--wait", "--pipe", "--collect", "--property=Nice=10", "--property=IOSchedulingClass=idle")
Value = TypeVar("Value")


@frozen_dataclass
class BackupListing:
    """What one node knows of the backups in one repository."""

    here: tuple[str, ...] = ()
    """The services whose data is in use on the node."""
    able: tuple[str, ...] = ()
    """The services whose volumes the node could open."""
    former: tuple[str, ...] = ()
    """The names that have versions, and have left the inventory."""
    versions: tuple[Version, ...] = ()
    records: Mapping[str, Record] = field(default_factory=dict)
    damage: tuple[str, ...] = ()


def read_backup_listing(answer: Mapping[str, Any]) -> BackupListing:
    """Read what `backup --list --here --json` prints. `answer` is the parsed JSON."""
    return BackupListing(
        here=tuple(answer["here"]),
        able=tuple(answer["able"]),
        former=tuple(answer["former"]),
        versions=tuple(from_plain(Version, version) for version in answer["versions"]),
        records={name: from_plain(Record, record) for name, record in answer["records"].items()},
        damage=tuple(answer["damage"]),
    )


@frozen_dataclass
class BackupReport:
    """A node's answer to a request to back up."""

    results: Sequence[Mapping[str, Any]]
    """One result for each service and repository, as `--json` prints it."""
    not_backed_up: Mapping[str, list[str]]
    """The paths with data that no volume covers, by service."""
    damage: tuple[str, ...]


@frozen_dataclass
class RepairReport:
    """A node's answer to one step of a repair: what failed, and which versions lack data."""

    failures: tuple[str, ...]
    lost: tuple[Version, ...]


@frozen_dataclass
class RestoreReport:
    """A node's answer to a restore or a rehearsal."""

    is_well: bool
    text: str
    was_awaited: bool
    """A recovery has kept the service from starting until now."""
    as_json: Mapping[str, Any]


class BackupRequest(SoftwareRequest[Value]):
    """A request that runs a backup command on a node, at a low priority."""

    program = (*RUN, *PICLUSTER)


class ListBackups(BackupRequest[BackupListing]):
    services: Sequence[str] = ()
    also: bool = False
    avoids_password: bool = False

    def arguments(self) -> tuple[str, ...]:
        return _add_node_options("backup", *self.services, "--list", also=self.also)

    def only_reads(self) -> bool:
        """Return whether to send the request as one that changes nothing, which avoids asking for sudo's password."""
        return self.avoids_password

    def read(self, reply: Reply) -> BackupListing:
        return read_backup_listing(reply.require_result())


class BackUp(BackupRequest[BackupReport]):
    services: Sequence[str] = ()
    also: bool = False
    new_repository: bool = False

    def arguments(self) -> tuple[str, ...]:
        options = ["--new-repository"] if self.new_repository else []
        return _add_node_options("backup", *self.services, *options, also=self.also)

    def read(self, reply: Reply) -> BackupReport:
        answer = reply.require_result()
        return BackupReport(answer["results"], answer["not_backed_up"], tuple(answer["damage"]))


class TakeRepairStep(BackupRequest[RepairReport]):
    step: str
    also: bool = False

    def arguments(self) -> tuple[str, ...]:
        return _add_node_options("backup", "--repair", f"--step={self.step}", also=self.also)

    def read(self, reply: Reply) -> RepairReport:
        return reply.read(RepairReport)


class VersionRequest(BackupRequest[RestoreReport]):
    """A request about one version."""

    service: str
    version: Version
    also: bool = False

    def read(self, reply: Reply) -> RestoreReport:
        return _read_restore_report(reply)


class RehearseRestore(VersionRequest):
    def arguments(self) -> tuple[str, ...]:
        return _add_node_options("rehearse", self.service, "--id", self.version.id, also=self.also)


class RehearseNewestBackup(BackupRequest[RestoreReport]):
    service: str

    def arguments(self) -> tuple[str, ...]:
        return _add_node_options("rehearse", self.service, also=False)

    def read(self, reply: Reply) -> RestoreReport:
        return _read_restore_report(reply)


class RestoreVersion(VersionRequest):
    """Replace a service's data, or with `folder` only extract the files."""

    source: str | None = None
    """The version was made under this name, if that is not the service's."""
    into: tuple[tuple[str, str], ...] = ()
    """Each pair is a path of the version, and the volume that gets it. An empty name leaves the path out."""
    folder: str | None = None
    any_version: bool = False
    discards_current: bool = False
    path: str = ""
    """The only file or folder to restore. 0.10.0 refuses a request with it."""
    dry_run: bool = False
    then_start: bool = False
    identity: str = ""
    """That of the controller's command, if it has stopped the service already (`picluster.core.stop_owners`)."""

    def arguments(self) -> tuple[str, ...]:
        options = ["--id", self.version.id, *(f"--into={path}={volume}" for path, volume in self.into)]
        if self.source:
            options.append(f"--from={self.source}")
        if self.folder:
            options.append(f"--to={self.folder}")
        if self.path:  # systemd would replace a variable in it (man 5 systemd.service, "Command lines")
            options.append(f"--hex-path={self.path.encode(errors='surrogateescape').hex()}")
        if self.dry_run:
            options.append("--dry-run")
        if self.any_version:
            options.append("--any-version")
        if self.discards_current:
            options.append("--discard-current")
        if self.then_start:
            options.append("--then-start")
        if self.identity:
            options.append(f"--identity={self.identity}")
        return _add_node_options("restore", self.service, *options, "--yes", also=self.also)


def _read_restore_report(reply: Reply) -> RestoreReport:
    answer = reply.require_result()
    return RestoreReport(bool(answer["well"]), str(answer["told"]), bool(answer.get("was_awaited")), answer)


def _add_node_options(*arguments: str, also: bool) -> tuple[str, ...]:
    """Return the arguments with `--here` and `--json` appended, and with `--also` for the second repository.

    `--also` is added only if `also` is true.
    """
    return (*arguments, *(["--also"] if also else []), "--here", "--json")
