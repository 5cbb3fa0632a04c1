"""Stops all that a node runs for the cluster, now and after each boot, deletes its secrets, and has Slurm forget it.

The copies of apps' source and variables go too (`picluster.core.node_stores`). Data and backups stay.
"""

from __future__ import annotations

import hashlib
import shlex
from collections.abc import Callable, Collection, Iterable
from functools import partial

from picluster.agent.install.agent import CONFIGURATION, PART, UNIT
from picluster.agent.install.companion import PLUGS
from picluster.backup import places
from picluster.backup.places import TIMER
from picluster.core.model import nightly
from picluster.core.model.containers import MOUNTS, is_within, service_of_unit
from picluster.core.node_stores import STORES, Fate
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Restore
from picluster.provision.remote.steps.images import RemoveImages
from picluster.provision.remote.steps.stores import DeleteStores
from picluster.provision.remote.steps.system import Run
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.versions import STAMPS
from picluster.runtime.rules.rule_file import RULES
from picluster.services.firewall.install import REMOVE_RULES
from picluster.services.install.service_resources import LIST, boot_drop_in_path, get_installed_entries
from picluster.services.updates.record import offer_stamp_name
from picluster.sites.haproxy import CERTIFICATES
from picluster.volumes.install import replicator

RECEIVERS = f"{CONFIGURATION}/notify.json"
OWN_SECRETS = (
    *(f"{CONFIGURATION}/cluster.key", replicator.KEY, PLUGS, RECEIVERS, places.KEY, places.ENVIRONMENT),
    *(nightly.KEY, nightly.AUTHORIZED_KEYS),
    *(f"{places.CLUSTER_FILES}.{number}" if number else places.CLUSTER_FILES for number in range(places.MOST_PARTS)),
)
"""The encrypted archive beside a repository is not among them: with the recovery sheet, it opens those backups."""
COPIES = (
    f"{STAMPS}/{offer_stamp_name('*')}",
    *("/var/lib/picluster-certificates/*", f"{CERTIFICATES}/_public.*.pem", f"{CERTIFICATES}/.unfinished.key"),
)
"""The secrets that the node has written itself: the services' files in the offers of updates, and public certificates."""
DELETE_COPIES = f"rm -rf {' '.join(COPIES)} && sync"
READABLE_BY_ALL = 0o004
SLURM_CONTROLLER = "slurmctld.service"
FORGET_IN_SLURM = (
    "nodes=$(sinfo --noheader --Node --format=%N) || exit; "
    'echo "$nodes" | grep -qxF {node} || exit 0; '
    "scontrol update nodename={node} state=down reason=removed || exit; "
    "for _ in $(seq 20); do scontrol delete nodename={node} && exit; sleep 1; done; exit 1"
)
"""Slurm deletes no node that has jobs. They go back to the queue once it is down (man 1 scontrol)."""


class ForgetInSlurm(CommandRequest[None]):
    """Delete a node that has joined Slurm by itself. It is sent to a node with Slurm's commands."""

    rights = Rights.ROOT
    timeout_s = 90.0
    node: str

    def command(self) -> str:
        return FORGET_IN_SLURM.format(node=shlex.quote(self.node))


def stop_everything(shell: Shell, node: str, unit_files: Iterable[str], who: str, pool: NodePool) -> None:
    """Stop and disable the node's services and picluster's own units, and remove its packet rules.

    `unit_files` are the names of the files in picluster's `systemd` folders. `who` identifies this controller to the node.
    """
    if changes := plan_retirement(partial(ask_facts, shell), tuple(unit_files)):
        apply_steps(shell, node, label_steps(changes), (), who, pool.prompts.emit)


def plan_retirement(ask: Callable[[FactsQuery], Facts], unit_files: Collection[str]) -> list[Change]:
    entries = get_installed_entries(ask(FactsQuery(stamps=(LIST,))))
    services = sorted(entry.removeprefix("unit ") for entry in entries if entry.startswith("unit "))
    triggers = [TIMER, *(name for name in unit_files if name.endswith((".path", ".timer")))]
    daemons = [name for name in unit_files if name.endswith(".service") and name != UNIT]
    # Services go first, since the daemons let their requests end; and again last, since the executor may have restarted one.
    units = (*services, UNIT, *triggers, *daemons, *services)
    drop_ins = tuple(map(boot_drop_in_path, services))  # these start even a disabled unit
    facts = ask(FactsQuery(units=tuple(dict.fromkeys(units)), secrets=(RULES, *drop_ins)))
    changes = [Change(PART, path, "is no longer needed", (Restore(path),)) for path in drop_ins if path in facts.files]
    changes += [
        Change(PART, name, "must no longer run", (ChangeUnit(name, enabled=False, state="stopped"),))
        for name in units
        if name in facts.units and facts.units[name].load != "not-found"
    ]
    if RULES in facts.files:
        changes.append(Change(PART, "packet rules", "are no longer needed", (Run("sh", "-c", REMOVE_RULES),)))
    return changes


def delete_secrets(shell: Shell, node: str, backup_password: str, who: str, pool: NodePool) -> bool:
    """Delete the keys and secrets of a stopped node, and return False if its backup password had to stay.

    `backup_password` is the text of the owner's file, or empty.
    """
    changes, has_own_password = plan_secret_deletion(partial(ask_facts, shell), backup_password)
    if changes:
        apply_steps(shell, node, label_steps(changes), (), who, pool.prompts.emit)
    return not has_own_password


def plan_secret_deletion(ask: Callable[[FactsQuery], Facts], backup_password: str) -> tuple[list[Change], bool]:
    """Also tells whether the node has another backup password than the owner. That stays, since it may be the last copy.

    The inventory may have lost a service, so a service's secrets are told by their permissions on the node. Those of
    containers are protected by their folder.
    """
    entries = get_installed_entries(ask(FactsQuery(stamps=(LIST,))))
    listed = sorted(entry.removeprefix("file ") for entry in entries if entry.startswith("file "))
    files = ask(FactsQuery(secrets=(*OWN_SECRETS, places.PASSWORD, *listed))).files
    own = [path for path in OWN_SECRETS if path in files]
    of_services = [
        path for path in listed if path in files and (is_within(path, MOUNTS) or not files[path].mode & READABLE_BY_ALL)
    ]
    known_digests = [hashlib.sha256(f"{word}\n".encode()).hexdigest() for word in backup_password.split()[:1]]
    has_own_password = places.PASSWORD in files and files[places.PASSWORD].digest not in known_digests
    own += [places.PASSWORD] if places.PASSWORD in files and not has_own_password else []
    # Restoring keeps no copy, unlike removing. A key that was on the card before the first `up` would come back, though.
    changes = [Change(PART, path, "is a secret", (Restore(path),)) for path in of_services]
    changes += [Change(PART, path, "is a secret", (Restore(path), Run("rm", "-f", path))) for path in own]
    copies = [Change(PART, "copies of secrets", "are no longer needed", (Run("sh", "-c", DELETE_COPIES),))] if listed else []
    stores = DeleteStores(tuple(store.pattern for store in STORES if store.fate is Fate.COPY))
    return [*copies, *changes, Change(PART, "the source of apps", "is no longer needed", (stores,))], has_own_password


def remove_images(shell: Shell, node: str, who: str, pool: NodePool) -> None:
    """Remove the images of a stopped node's containers. One that was built has the app's source."""
    entries = get_installed_entries(ask_facts(shell, FactsQuery(stamps=(LIST,))))
    containers = filter(None, (service_of_unit(entry.removeprefix("unit ")) for entry in sorted(entries)))
    if changes := [Change(PART, name, "needs no image any more", (RemoveImages(name),)) for name in containers]:
        apply_steps(shell, node, label_steps(changes), (), who, pool.prompts.emit)
