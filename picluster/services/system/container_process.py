"""Describes a command that is to run in a container, as a process of the OCI runtime specification."""

from __future__ import annotations

import stat
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure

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
    """Return the specification of a process that runs the command as `docker exec` would.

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
