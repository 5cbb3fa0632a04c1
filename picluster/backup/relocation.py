"""Copies the repository from one Pi to another, through the controller, so that neither Pi needs restic or a login.

A repository's files never change, and all but `config` are named after their content (restic's design document). So a copy
adds the files that are missing, and deletes none. It can be repeated at any time, and versions keep their IDs.
"""

from __future__ import annotations

import base64
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field
from typing import TypeVar

from picluster.backup.install import ACCOUNT_LINE
from picluster.backup.places import ACCOUNT, HOME, REPOSITORY
from picluster.backup.reserve import compute_reserve
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.errors import BackupError, ProvisionError
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest

Value = TypeVar("Value")
KINDS = ("keys", "config", "data", "index", "snapshots")
"""Each kind of file refers only to earlier ones. Copied in this order, a part of a repository is a valid one."""
NAME = r"config|(?:keys|index|snapshots|data/[0-9a-f]{2})/[0-9a-f]{64}"
"""This leaves out locks and unfinished uploads."""
BASE64_LINE = re.compile(r"(?:[A-Za-z0-9+/=]{4})+")
CHECKSUM_LINE = re.compile(rf"[0-9a-f]{{64}}  (?:{NAME})")
INCOMING = f"{REPOSITORY}/.incoming"
BATCH_BYTES = 32_000_000
BATCH_FILES = 64
PIECE_BYTES = 1 << 18
LIST_S = 300.0
BATCH_S = 1_800.0
MOST_ROUNDS = 5
"""How often a copy looks for files that backups have added or deleted meanwhile."""
PROGRESS_STEP_PERCENT = 5


@frozen_dataclass
class RepositoryFiles:
    sizes: Mapping[str, int]
    """The bytes of each file, by its path within the repository."""
    room_bytes: int
    """The free space there that backups may use."""

    def select(self, kind: str) -> set[str]:
        return {name for name in self.sizes if name.startswith(kind)}

    def list_missing_from(self, other: RepositoryFiles) -> dict[str, int]:
        """Return the files that `other` needs in order to have all of these versions."""
        if not self.select("snapshots"):
            return {}
        return {name: size for name, size in self.sizes.items() if other.sizes.get(name) != size}


@frozen_dataclass
class Batch:
    """Files of a repository on their way."""

    checksums: tuple[str, ...]
    """The lines of sha256sum."""
    archive: bytes = field(repr=False)


class ListRepository(CommandRequest[RepositoryFiles]):
    """Versions are listed before their data, so the list has all that they need even while a backup runs."""

    rights = Rights.ROOT

    def command(self) -> str:
        return (
            f'set -e; place={REPOSITORY}; while [ ! -e "$place" ]; do place=$(dirname "$place"); done; '
            f'df --output=size,avail --block-size=1 "$place"; [ -e {REPOSITORY} ] || exit 0; cd {REPOSITORY}; '
            f"for kind in {' '.join(reversed(KINDS))}; do "
            """[ ! -e $kind ] || find -H $kind -ignore_readdir_race -type f -printf '%p %s\\n'; done"""
        )

    def read(self, reply: Reply) -> RepositoryFiles:
        reply.check()
        text = "\n".join(reply.lines)
        space = re.search(r"^ *(\d+) +(\d+)$", text, re.MULTILINE)
        if space is None:
            raise ProvisionError(reply.problem)
        sizes = {name: int(size) for name, size in re.findall(rf"^({NAME}) (\d+)$", text, re.MULTILINE)}
        return RepositoryFiles(sizes, int(space[2]) - compute_reserve(int(space[1]), is_shared=True))


class FetchBatch(CommandRequest[Batch]):
    rights = Rights.ROOT
    names: Sequence[str]

    def command(self) -> str:
        names = shlex.join(self.names)
        return f"cd {REPOSITORY} && sha256sum {names} && tar --create --file=- {names} | base64 -w 4000"

    def read(self, reply: Reply) -> Batch:
        checksums = tuple(filter(CHECKSUM_LINE.fullmatch, reply.lines))
        if reply.code or len(checksums) != len(self.names):
            complaints = (line for line in reply.lines if line not in checksums and not BASE64_LINE.fullmatch(line))
            raise ProvisionError("; ".join(complaints) or reply.problem)
        return Batch(checksums, base64.b64decode("".join(filter(BASE64_LINE.fullmatch, reply.lines))))


class StoreBatch(UploadRequest[None]):
    """A file gets its name only when it has been read back from the disk, with the checksum that it had at the source."""

    names: Sequence[str]
    batch: Batch

    def command(self) -> str:
        lines = (
            "set -e",
            f"id {ACCOUNT} >/dev/null 2>&1 || printf %s {shlex.quote(ACCOUNT_LINE)} | systemd-sysusers -",
            f"umask 022; mkdir -p {HOME}; umask 077; rm -rf {INCOMING}; mkdir -p {INCOMING}",
            f"trap 'rm -rf {INCOMING}' EXIT; cd {INCOMING}; set -- {shlex.join(self.names)}",
            'tar --extract --file=- --no-same-owner --touch; sync "$@"',
            'for name; do dd if="$name" iflag=nocache count=0 status=none; done',
            f"printf '%s\\n' {shlex.join(self.batch.checksums)} | sha256sum --check --quiet",
            'folders=$(dirname "$@"); cd ..; mkdir -p locks $folders',
            f"chown -R {ACCOUNT}: {INCOMING}; chown {ACCOUNT}: . locks $folders $(dirname $folders)",
            f'for name; do mv "{INCOMING}/$name" "$name"; done; sync --file-system .',
        )
        return "\n".join(lines)

    def pieces(self) -> Iterator[bytes]:
        archive = self.batch.archive
        return (archive[start : start + PIECE_BYTES] for start in range(0, len(archive), PIECE_BYTES))


@frozen_dataclass
class BackupMove:
    """The plan to take the backups from one Pi to another."""

    source: str
    target: str
    size_bytes: int = 0
    """What the target still lacks."""
    obstacle: str = ""
    """Why the existing versions cannot be copied."""
    is_empty: bool = False
    """Whether the source is known to have no versions."""

    def describe(self) -> str:
        if not self.target:
            return f"no other Pi can take the backups from {self.source}"
        if self.obstacle:
            change = f"new backups go to {self.target}, but the existing ones cannot be copied: {self.obstacle}"
        elif self.is_empty:
            change = f"new backups go to {self.target}, and {self.source} has none to copy"
        else:
            size = f" ({format_size(self.size_bytes)} to copy)" if self.size_bytes else ""
            change = f"the backups move from {self.source} to {self.target}{size}"
        return f"{change}. Afterwards, print the recovery sheet again: picluster backup --sheet"


def list_repositories(pool: NodePool, inventory: Inventory, names: Sequence[str]) -> dict[str, RepositoryFiles | str]:
    """Return what each of these nodes has, or why that is unknown."""
    outcomes = send_quietly(pool, (node for node in inventory.nodes if node.name in names), ListRepository(), LIST_S)
    answers = {name: outcome.value or f"{name}: {outcome.failure}" for name, outcome in outcomes.items()}
    return {name: answers.get(name, f"{name} is no longer in the inventory") for name in names}


def judge_backup_move(source: str, target: str, repositories: Mapping[str, RepositoryFiles | str]) -> BackupMove:
    old = repositories[source]
    new = repositories[target]
    if isinstance(old, str) or isinstance(new, str):
        return BackupMove(source, target, obstacle=old if isinstance(old, str) else str(new))
    size_bytes = sum(old.list_missing_from(new).values())
    obstacle = ""
    if size_bytes and new.sizes and not old.select("keys") & new.select("keys"):
        obstacle = f"{target} has another repository in {REPOSITORY}"
    elif size_bytes > max(new.room_bytes, 0):
        obstacle = f"they need {format_size(size_bytes)}, and {target} has room for {format_size(max(new.room_bytes, 0))}"
    return BackupMove(source, target, size_bytes, obstacle, is_empty=not old.select("snapshots"))


def copy_backups(pool: NodePool, inventory: Inventory, move: BackupMove) -> None:
    """Copy until the target has all versions of the source, unless the move has an obstacle. Raises BackupError."""
    if move.obstacle:
        return
    failure = "the repository keeps changing"
    before: Mapping[str, int] = {}
    for _ in range(MOST_ROUNDS):
        repositories = list_repositories(pool, inventory, (move.source, move.target))
        if obstacle := judge_backup_move(move.source, move.target, repositories).obstacle:
            failure = obstacle
            break
        old, new = repositories.values()
        assert isinstance(old, RepositoryFiles)
        assert isinstance(new, RepositoryFiles)
        missing = old.list_missing_from(new)
        if not missing:
            return
        if missing == before:
            break
        before = missing
        try:
            _copy_files(pool, inventory, move, missing)
        except ProvisionError as error:  # a backup may have deleted an expired file
            failure = str(error)
    raise BackupError(
        f"the backups could not all be copied from {move.source} to {move.target}: {failure}\nThey are still on "
        f"{move.source}. Run this again to resume. To go on without them, first run picluster up with "
        'to = "" in [backup]'
    )


def _copy_files(pool: NodePool, inventory: Inventory, move: BackupMove, sizes: Mapping[str, int]) -> None:
    def ask(name: str, request: CommandRequest[Value], stage: str = "") -> Value:
        nodes = (node for node in inventory.nodes if node.name == name)
        outcome = pool.run_on_each(nodes, lambda _node, shell: [send(shell, request)], BATCH_S, stage, quietly=True)[name]
        if outcome.value is None:
            raise ProvisionError(f"{name}: {outcome.failure}")
        return outcome.value[0]

    total_bytes = max(1, sum(sizes.values()))
    copied_bytes = 0
    shown = ""
    for names in _split_into_batches(sizes):
        percent = 100 * copied_bytes // total_bytes
        stage = f"copying the backups from {move.source}: {percent - percent % PROGRESS_STEP_PERCENT} %"
        ask(move.target, StoreBatch(names, ask(move.source, FetchBatch(names))), stage * (stage != shown))
        shown = stage
        copied_bytes += sum(sizes[name] for name in names)


def _split_into_batches(sizes: Mapping[str, int]) -> Iterator[list[str]]:
    for kind in KINDS:
        names: list[str] = []
        for name in sorted(name for name in sizes if name.startswith(kind)):
            if len(names) == BATCH_FILES or sum(sizes[one] for one in names) >= BATCH_BYTES:
                yield names
                names = []
            names.append(name)
        if names:
            yield names
