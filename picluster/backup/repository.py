"""Where restic finds the repository, what it is asked, and what its errors mean (man 1 restic).

Debian 12 has restic 0.14, which has neither exit codes for these errors nor `--retry-lock`.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import field

from picluster.backup.places import ACCOUNT, CACHE, KEY, KNOWN_HOSTS, REPOSITORY
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.backup import Backup
from picluster.core.model.inventory import Inventory
from picluster.errors import BackupError, DamagedRepositoryError, NoRepositoryError, RepositoryBusyError, WrongPasswordError

TAG = "picluster"
"""The tag of all versions that picluster makes, since others may use the same repository."""
FOLDER = "picluster"
"""The repository's folder within the directory that the inventory names, which may have other files."""
SFTP = re.compile(r"sftp:(?://)?(?:(?P<user>[^@/]+)@)?(?P<host>\[[^]]+\]|[^:/]+)(?::(?P<port>\d+)(?=/))?")
ANSWER_S = 15
UNDO_DAYS = 2
"""Every version is kept for this many days, also the one that a restore makes of the data that it replaces."""
SSH = f"ssh -i {KEY} -o IdentitiesOnly=yes -o BatchMode=yes -o ConnectTimeout={ANSWER_S} -o ServerAliveInterval={ANSWER_S}"
SERVER_KEYS = f"{CACHE}/known_hosts"
"""The file with the host keys that a node has accepted by itself. `up` would take them out of its own file."""

GO_FRAME = re.compile(r"^\S+\n\t\S+\.(?:go|s):\d+$", re.MULTILINE)
"""restic follows some errors with a stack trace, which would push the cause out of the last lines."""
ERRORS = (
    (
        r"\(40[13]\)|Unauthorized|Forbidden|Access ?Denied|Access Key Id|request signature",
        BackupError,
        "{place} rejected the login",
        "Check backup/environment in the secrets folder, and run picluster up",
    ),
    (
        # restic begins with these words whatever keeps it from the repository.
        "unable to open config file.*(no such file|does not exist|not ?found)",
        NoRepositoryError,
        "{place} has no backups yet",
        "Run picluster backup to create the first one",
    ),
    (
        "config or key .* is damaged|config file has zero size",
        BackupError,
        "the key of the repository at {place} is damaged, so nothing in it can be read",
        "Move its directory aside, then run picluster backup --new-repository",
    ),
    ("repository is already locked", RepositoryBusyError, "another node is using {place}", "Try again in a few minutes"),
    (
        "wrong password",
        WrongPasswordError,
        "the repository at {place} was created with a different password",
        "Put that password in backup/password in the secrets folder and run picluster up, or set another destination",
    ),
    (
        "no space left|SSH_FX_FAILURE|disk quota",
        BackupError,
        "{place} is full",
        "Free space there, or keep fewer versions ([backup] days, weeks, months); then run picluster backup",
    ),
    (
        "Host key verification failed",
        BackupError,
        "{place} has an unknown or changed host key",
        "Run picluster up to check the key",
    ),
    (
        "Permission denied",
        BackupError,
        "{place} rejected the login or denied access to a file",
        "Run picluster up to repair the keys and permissions",
    ),
    (
        "Connection refused|timed out|i/o timeout|No route to host|unreachable"
        "|Connection closed|Could not resolve|no such host",
        BackupError,
        "{place} is not responding",
        "Check that it is on, then run picluster backup",
    ),
    (
        "repository contains errors|LoadIndex returned errors|invalid data returned|ciphertext verification failed"
        "|not found in (the )?(index|repository)|blob .*not found|wrong hash|hash mismatch",
        DamagedRepositoryError,
        "the repository at {place} is damaged",
        "Check that disk or card, then run picluster backup --repair",
    ),
)
"""The errors of restic that picluster explains: a pattern, the exception, the problem, and the advice."""


@frozen_dataclass
class Repository:
    """The environment variables and options with which restic reaches one repository."""

    place: str
    """The repository's name in messages, such as `pi3` or `/mnt/usb`."""
    environment: Mapping[str, str] = field(repr=False)
    options: tuple[str, ...] = ()
    data_paths: tuple[str, ...] = ()
    """Where this node has volumes and images, which a repository at a path may share a disk with."""


def build_repository(
    backup: Backup, inventory: Inventory, find_address: Callable[[str], str], environment: str, *, own_url: bool = True
) -> Repository:
    """Return the environment variables and options with which restic reaches the place `backup.to`.

    `find_address` gives the IP address of a node. `environment` is the text of the user's file with credentials. With
    `own_url`, a RESTIC_REPOSITORY in that file overrides the address in the inventory.
    """
    node = inventory.node(backup.node)
    if node is not None:
        address = find_address(node.name)
        login = f"-o HostKeyAlias={node.name} -o StrictHostKeyChecking=yes -p {node.access.port} {ACCOUNT}@{address}"
        restic_variables = {"RESTIC_REPOSITORY": f"sftp:{ACCOUNT}@{node.name}:{REPOSITORY}"}
        return Repository(
            node.name, restic_variables, ("-o", f"sftp.command={SSH} -o UserKnownHostsFile={KNOWN_HOSTS} {login} -s sftp")
        )
    inventory_variables = {"RESTIC_REPOSITORY": f"{backup.path}/{FOLDER}" if backup.path else backup.to}
    user_variables = parse_variables(environment)
    restic_variables = inventory_variables | user_variables if own_url else user_variables | inventory_variables
    options: tuple[str, ...] = ()
    if sftp_url := SFTP.match(restic_variables["RESTIC_REPOSITORY"]):
        # What goes there is encrypted, so the first host key that is seen may be trusted.
        host = f"{sftp_url['user']}@{sftp_url['host'].strip('[]')}" if sftp_url["user"] else sftp_url["host"].strip("[]")
        login = f"-o StrictHostKeyChecking=accept-new -p {sftp_url['port'] or 22} {host}"
        options = ("-o", f"sftp.command={SSH} -o UserKnownHostsFile={SERVER_KEYS} {login} -s sftp")
    return Repository(backup.to, restic_variables, options)


def parse_variables(text: str) -> dict[str, str]:
    """Parse lines of the form `NAME=value`. Comments and other lines are ignored."""
    lines = (line.partition("=") for line in text.splitlines() if not line.startswith("#"))
    return {name.strip(): value.strip() for name, equals, value in lines if equals}


def build_forget_arguments(backup: Backup, extra_count: int = 0) -> tuple[str, ...]:
    """Return the arguments for a dry run of `restic forget`, which tells which versions have expired.

    It keeps `extra_count` more daily, weekly and monthly versions than the inventory asks for.
    """
    counts = {"daily": backup.days, "weekly": backup.weeks, "monthly": backup.months}
    keep_options = (f"--keep-{name}={count + extra_count}" for name, count in counts.items() if count)
    return ("forget", f"--tag={TAG}", "--group-by=host,tags", f"--keep-within={UNDO_DAYS}d", *keep_options, "--dry-run")


def _parse_error_lines(error_output: str) -> list[str]:
    """Return restic's standard error as lines of plain text. Since restic 0.17 some of it is JSON."""
    lines = []
    for line in GO_FRAME.sub("", error_output).splitlines():
        try:
            message = json.loads(line)
            error = message.get("error") or message
            text = f"{message.get('item', '')} {error.get('message') or json.dumps(error)}"
        except (ValueError, AttributeError):
            text = re.sub(r"^subprocess \S+:", "subprocess ssh:", line)  # restic names the program in front of ssh
        lines += [line.strip() for line in text.splitlines() if line.strip()]
    return lines


def _is_fault(line: str) -> bool:
    """Return whether a line of `restic check` may name a damaged file.

    restic also names harmless files, which an interrupted backup or an early release has left.
    """
    return not re.search("not referenced in any index|contained in several indexes|contains a mix", line)


def explain_restic_error(error_output: str, place: str) -> BackupError:
    """Turn restic's standard error into the fitting exception, whose message says what happened and what to do.

    The exception is returned, not raised. `place` names the repository in its message. A DamagedRepositoryError has the IDs
    of the damaged files in `files`. Unknown output gives a BackupError with its last three lines.
    """
    lines = _parse_error_lines(error_output)
    for pattern, error_class, problem, fix in ERRORS:
        for line in lines:
            if re.search(pattern, line, re.IGNORECASE):
                error = error_class(f"{problem.format(place=place)} ({line.removeprefix('Fatal: ')}). {fix}")
                if isinstance(error, DamagedRepositoryError):
                    error.files = frozenset(re.findall(r"\b[0-9a-f]{64}\b", "\n".join(filter(_is_fault, lines))))
                return error
    return BackupError(f"restic failed at {place}: {'; '.join(lines[-3:]) or 'no error message'}")
