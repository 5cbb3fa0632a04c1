"""Stops all that a node runs for the cluster, now and after each boot, and has Slurm forget it. Files and data stay."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Collection, Iterable
from functools import partial

from picluster.agent.install.agent import PART, UNIT
from picluster.backup.places import TIMER
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.steps import ChangeUnit, Restore, Run
from picluster.services.firewall.install import REMOVE_RULES
from picluster.services.firewall.rule_file import RULES
from picluster.services.install.service_resources import LIST, boot_drop_in_path, get_installed_entries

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
