"""The one way into a running container: for `exec`, `cp`, scheduled commands and dumps.

Whatever enters joins the container's control groups. So the app's limits apply to it, and it is paused and killed with the
app when a lease is late. Commands are started by crun. `podman exec` would write its database to the card each time, fail on
a full card, and keep all other containers of the node from starting if it were paused with a lock.
"""

from __future__ import annotations

import json
import os
import stat
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.card.containers import CRUN, StoredContainer
from picluster.provision.remote.failure import Failure
from picluster.runtime.system.running_containers import NOT_STARTED, find_running_container, refuse_paused_service

LONGEST_TABLE = 1 << 20
"""The most characters that are read of a container's /etc/passwd or /etc/group."""


@frozen_dataclass
class ContainerCommand:
    """A command, and the settings in which it differs from the container's main process."""

    words: Sequence[str]
    environment: Sequence[str] = ()
    """Variables as NAME=VALUE."""
    user: str = ""
    workdir: str = ""
    has_terminal: bool = False


def build_process(main_process: dict[str, Any], command: ContainerCommand, root: Path) -> dict[str, Any]:
    """Return the OCI specification of a process that runs the command as `docker exec` would.

    `root` is the container's file system, in which a user is looked up. Raises Failure if the user is unknown. Naming a user
    other than root drops the effective and permitted capabilities.
    """
    defaults = ["TERM=xterm"] if command.has_terminal else []
    # Without a HOME, crun looks up that of the user.
    inherited = [pair for pair in main_process["env"] if not (command.user and _is_home_of_user(pair, main_process, root))]
    variables = {pair.partition("=")[0]: pair for pair in (*defaults, *inherited, *command.environment)}
    process = dict(main_process)
    process.update(args=list(command.words), terminal=command.has_terminal, env=[*variables.values()])
    if command.workdir:
        process["cwd"] = command.workdir
    if command.user:
        process["user"] = _resolve_user(command.user, root)
        allowed = main_process.get("capabilities", {}).get("bounding", [])
        granted = [] if process["user"]["uid"] else allowed
        process["capabilities"] = {"bounding": allowed, "effective": granted, "permitted": granted}
    return process


def _is_home_of_user(pair: str, main_process: dict[str, Any], root: Path) -> bool:
    """Return whether the variable is the HOME that Podman has set for the main process, as opposed to the image's own."""
    account = _find_record(root / "etc/passwd", str(main_process["user"]["uid"]))
    return pair in ("HOME=/root", *(f"HOME={folder}" for folder in account[5:6]))


def _resolve_user(user_and_group: str, root: Path) -> dict[str, Any]:
    """Return the numbers of `USER[:GROUP]` in the container. Without a group, the user has all groups that list it."""
    user, _, group = user_and_group.partition(":")
    account = _find_record(root / "etc/passwd", user)
    group_number = _find_record(root / "etc/group", group)[2] if group else account[3]
    numbers: dict[str, Any] = {"uid": int(account[2]), "gid": int(group_number)}
    memberships = [int(fields[2]) for fields in _read_records(root / "etc/group") if account[0] in fields[3].split(",")]
    if memberships and not group:
        numbers["additionalGids"] = memberships
    return numbers


def _find_record(file: Path, name: str) -> list[str]:
    """Return the fields of a user's or group's line in `file`. A number without a line gets a made-up one. Raises Failure
    for an unknown name."""
    for fields in _read_records(file):
        if name in (fields[0], fields[2]):
            return fields
    if not name.isdecimal():
        raise Failure(f"the container's /etc/{file.name} has no {name}. Use the numeric ID")
    return [name, "", name, "0"]


def _read_records(file: Path) -> Iterator[list[str]]:
    """Yield the fields of each line (man 5 passwd, man 5 group). A link is not followed, since it may lead to the node."""
    if file.exists() and not file.parent.is_symlink() and stat.S_ISREG(file.lstat().st_mode):
        with file.open(errors="replace") as table:
            records = (line.split(":") for line in table.read(LONGEST_TABLE).splitlines())
        yield from (fields for fields in records if len(fields) >= 4 and fields[2].isdecimal())


JOIN_AND_RUN = f'until [ "$1" = -- ]; do echo $$ >"$1" || exit {NOT_STARTED}; shift; done; shift; exec "$@"'


@frozen_dataclass
class ContainerEntry:
    container: StoredContainer
    first_pid: int
    group_files: tuple[str, ...]
    """A process joins the container's control groups by writing its ID to these files (man 7 cgroups)."""

    def describe_process(self, command: ContainerCommand) -> dict[str, Any]:
        """Return the specification of the command's process. Raises Failure, OSError or ValueError."""
        main_process = json.loads(self.container.configuration.read_bytes())["process"]
        return build_process(main_process, command, Path(f"/proc/{self.first_pid}/root"))

    @contextmanager
    def prepare_command(self, command: ContainerCommand, pid_file: Path | None = None) -> Iterator[list[str]]:
        """Yield the command line that runs the command in the container. It is valid during the block, for a child of this
        process or in its place. `pid_file` gets the ID of the command's process."""
        # Variables may be secrets, so they are not put into the command line.
        with os.fdopen(os.memfd_create("process", 0), "w", encoding="ascii") as process_file:
            json.dump(self.describe_process(command), process_file)
            process_file.flush()
            options = [f"--process=/proc/{os.getpid()}/fd/{process_file.fileno()}"]
            options += [f"--pid-file={pid_file}"] if pid_file else []
            yield ["sh", "-c", JOIN_AND_RUN, "-", *self.group_files, "--", *CRUN, "exec", *options, self.container.id]

    @contextmanager
    def visit_files(self) -> Iterator[None]:
        """Make the container's root that of this process during the block, in which no module may be imported. The process
        stays in the container's control groups afterwards. Raises OSError."""
        for file in self.group_files:
            Path(file).write_text(str(os.getpid()), encoding="ascii")
        own_root = os.open("/", os.O_RDONLY)
        try:
            os.chroot(f"/proc/{self.first_pid}/root")
            os.chdir("/")
            yield
        finally:
            os.fchdir(own_root)
            os.chroot(".")
            os.close(own_root)


def enter_container(service: str) -> ContainerEntry:
    """Return the way into the service's container on this node. Raises Failure if that does not run or is paused."""
    refuse_paused_service(service)
    if (running := find_running_container(service)) is None:
        raise Failure(f"the container {service} is not running here. See picluster ps")
    container, pid = running
    return ContainerEntry(container, pid, tuple(_list_group_files(pid)))


def _list_group_files(pid: int) -> Iterator[str]:
    """Yield the files by which this process can join the control groups of the process `pid`. Raises Failure if it cannot
    join that of version 2, in which a service is paused."""
    own_groups = _read_groups("self")
    first_groups = _read_groups("1")
    for controllers, group in _read_groups(str(pid)).items():
        if group == own_groups.get(controllers):
            continue
        hierarchies = (controllers.removeprefix("name="),) if controllers else ("", "unified")
        # A system within a container may have mounted only its own part of a hierarchy.
        paths = dict.fromkeys((group, group.removeprefix(first_groups.get(controllers, "").removesuffix("/init.scope"))))
        candidates = (f"/sys/fs/cgroup/{hierarchy}{path}/cgroup.procs" for hierarchy in hierarchies for path in paths)
        if file := next((file for file in candidates if os.access(file, os.W_OK)), None):
            yield file
        elif not controllers:
            raise Failure(f"the control group {group} cannot be joined, so a pause would not stop this command")


def _read_groups(process: str) -> dict[str, str]:
    """Return the control groups of a process by their controllers, which are empty for version 2."""
    lines = Path(f"/proc/{process}/cgroup").read_text(encoding="utf-8").splitlines()
    return {controllers: group for _, controllers, group in (line.split(":", 2) for line in lines)}
