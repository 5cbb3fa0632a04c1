"""What `picluster up` installs for backups: restic and a timer on the nodes that have data, and on the node that has the
repository an account which can do nothing but store files there (man 8 sshd, AUTHORIZED_KEYS FILE FORMAT)."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART as AGENT
from picluster.agent.install.companion import UNITS
from picluster.backup.places import (
    ACCOUNT,
    AUTHORIZED_KEYS,
    CACHE,
    CLUSTER_FILES,
    ENVIRONMENT,
    HOME,
    KEY,
    KNOWN_HOSTS,
    MOST_PARTS,
    PASSWORD,
    REPOSITORY,
    SERVICE,
    TIMER,
    list_backed_up_services,
)
from picluster.core.model.backup import Backup
from picluster.provision.needs import Needs
from picluster.provision.node_context import NodeContext
from picluster.provision.resources import AbsentFile, Directory, Resource, TextFile, build_managed_file
from picluster.provision.restarts import RetiredUnit, Service
from picluster.provision.settings import User
from picluster.provision.steps import MAX_INLINE_BYTES

SYSUSERS = "/etc/sysusers.d/picluster-backup.conf"
ACCOUNT_LINE = f'u {ACCOUNT} {REPOSITORY} "picluster backups" {HOME}\n'
"""If there is a repository from before, the account gets the user ID that its files belong to (man 5 sysusers.d)."""
ROOT = "root:root"
ONLY_FILES = 'restrict,command="internal-sftp"'
ONLY_READING = 'restrict,command="internal-sftp -R"'
PAPER_FILES = f"{HOME}/cluster.enc"
"""A copy of `CLUSTER_FILES` that the account can read, for an owner who has nothing but the password on paper."""
TIMER_TEXT = """\
[Unit]
Description=picluster: backs up the data of services every day

[Timer]
OnCalendar=*-*-* {at}:00
# Nodes with one repository take turns. A night that was missed is made up for.
RandomizedDelaySec=10min
FixedRandomDelay=yes
Persistent=yes

[Install]
WantedBy=timers.target
"""


def list_packages(context: NodeContext) -> Iterator[str]:
    """Yield the Debian package of restic if the node may have data to back up."""
    if list_backed_up_services(context.inventory, context.node.name):
        yield "restic"


def list_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield what a node needs to keep the repository and to make nightly backups, or the removal of what it does not
    need."""
    backup = context.inventory.backup
    if backup and backup.node == context.node.name:
        yield from _list_repository_resources(context)
    else:
        yield AbsentFile(AGENT, AUTHORIZED_KEYS)
        yield from _split_into_files(PAPER_FILES, b"")
    if backup and list_backed_up_services(context.inventory, context.node.name):
        yield from _list_nightly_backup_resources(context, backup)
    else:
        yield RetiredUnit(AGENT, TIMER, f"{UNITS}/{TIMER}")
        yield AbsentFile(AGENT, f"{UNITS}/{SERVICE}")
        # After the last app with data has left, the keys stay, so that its backups can still be listed.
        if not backup or any(list_backed_up_services(context.inventory, name) for name in context.inventory.node_names):
            yield from (AbsentFile(AGENT, path, secret=True) for path in (PASSWORD, KEY, ENVIRONMENT))
            yield AbsentFile(AGENT, KNOWN_HOSTS)
        # `recover` would take this archive for that of the last `up`.
        yield from _split_into_files(CLUSTER_FILES, b"")


def _list_repository_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the SFTP-only account, its keys, the directories and the encrypted cluster files for the repository's node."""
    sysusers_file = build_managed_file(AGENT, SYSUSERS, ACCOUNT_LINE)
    material = context.material.backup
    authorized_keys = f"{ONLY_FILES} {material.public_key}\n" + (
        f"{ONLY_READING} {material.paper_key}\n" if material.paper_key else ""
    )
    yield from (sysusers_file, User(AGENT, ACCOUNT, SYSUSERS))
    yield from (Directory(AGENT, path, 0o755, ROOT) for path in (HOME, f"{HOME}/.ssh"))
    yield TextFile(
        AGENT,
        AUTHORIZED_KEYS,
        authorized_keys.encode(),
        meaning="it stores the backups from the other Pis",
    )
    yield Directory(AGENT, REPOSITORY, 0o700, f"{ACCOUNT}:{ACCOUNT}")
    yield from _split_into_files(PAPER_FILES, material.cluster, f"{ACCOUNT}:{ACCOUNT}")


def _split_into_files(first_path: str, content: bytes, owner: str = ROOT) -> Iterator[Resource]:
    """Yield secret files that hold the content in pieces (`first_path`, then `.1`, `.2` …), and the removal of unused ones.

    The files belong to the user `owner`, with mode 600. Content beyond `MOST_PARTS` pieces is left out.
    """
    for number in range(MOST_PARTS):
        path = f"{first_path}.{number}" if number else first_path
        part = content[number * MAX_INLINE_BYTES : (number + 1) * MAX_INLINE_BYTES]
        yield TextFile(AGENT, path, part, 0o600, owner, secret=True) if part else AbsentFile(AGENT, path, secret=True)


def _list_nightly_backup_resources(context: NodeContext, backup: Backup) -> Iterator[Resource]:
    """Yield the secrets, cache directory, systemd service and timer with which a node makes its nightly backups."""
    material = context.material.backup
    known_hosts = material.host_keys(backup.node) if backup.node else ""
    secrets = {PASSWORD: material.password, KEY: material.key, ENVIRONMENT: material.environment}
    yield from (TextFile(AGENT, path, content, 0o600, secret=True) for path, content in secrets.items())
    yield TextFile(AGENT, KNOWN_HOSTS, known_hosts.encode())
    yield from _split_into_files(CLUSTER_FILES, material.cluster)
    yield Directory(AGENT, CACHE, 0o700, ROOT)
    unit = TextFile(AGENT, f"{UNITS}/{SERVICE}", context.material.units[SERVICE].encode())
    timer = build_managed_file(AGENT, f"{UNITS}/{TIMER}", TIMER_TEXT.format(at=backup.at))
    yield from (unit, timer, Service(AGENT, TIMER, (unit, timer)))


PART = Needs(list_packages, resources=list_resources)
