"""Upgrade picluster on the nodes, one at a time. Nodes that hold an address go last.

    picluster upgrade               install this machine's version on every node
    picluster upgrade --dry-run     only show the plan

If a node is unhealthy after its upgrade, or an app does not answer again, the others keep their version. No voter
is restarted while it is needed for quorum. After an interruption, run the command again. See docs/guides/nodes.md.

This command updates picluster itself. `picluster update` looks for newer images of your apps, and
`picluster system-update` updates the nodes' Debian packages.

Exit code 0: all nodes are upgraded and the cluster is healthy; 1: only some are upgraded; 2: none.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import nullcontext
from dataclasses import replace

from picluster.agent.clients.cluster import Cluster
from picluster.controller.commands.set_up_options import DowngradeOption, WheelsOption
from picluster.controller.commands.up_run import UpRun
from picluster.controller.plan.commands.installed_services import fetch_services_without_layers
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.local_layers import describe_oversized_layers
from picluster.controller.plan.report import Report
from picluster.controller.plan.up import ClusterProvisioner, Survey
from picluster.controller.plan.upgrade import Upgrade
from picluster.core.console.command import Command
from picluster.core.console.options import DryRunOption, YesOption, flag
from picluster.core.model.inventory import Inventory
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import lock_cluster, open_session

PART = "agent"


class UpgradeOptions(InventoryWord, DryRunOption, DowngradeOption, WheelsOption, YesOption):
    diff: bool = flag("--diff", help="show the changes to each file in the plan")


def run(options: UpgradeOptions) -> int:
    """Upgrade picluster on the nodes, one at a time, and return the exit code."""
    path = find_inventory(options.inventory)
    inventory = read_for_nodes(path)[0]
    with (
        nullcontext() if options.dry_run else lock_cluster(path, "upgrade"),
        open_session(path, inventory, choose_watcher(inventory.nodes)) as session,
    ):
        settings = UpSettings(
            only=(PART,),
            yes=options.yes,
            dry_run=options.dry_run,
            diff=options.diff,
            wheels=options.wheels,
            erase=None,
            allow_downgrade=options.allow_downgrade,
        )
        return UpgradeRun(session, settings).run()


class UpgradeRun(UpRun):
    """A run of `up` that changes one node after the other."""

    verb = "upgrade"

    def run(self) -> int:
        self._settings = replace(self._settings, installed=fetch_services_without_layers(self._session))
        return super().run()

    def _show_plan(self, inventory: Inventory, survey: Survey) -> None:
        """The nodes' `inventory` has no layers until the next `up`. The owner's tells where they will go."""
        if not any(service.layer for service in inventory.services):
            notices = (*survey.plan.notices, *describe_oversized_layers(self._inventory, survey.facts, self._session.pool))
            survey = replace(survey, plan=replace(survey.plan, notices=notices))
        super()._show_plan(inventory, survey)

    def _apply(self, up: ClusterProvisioner, survey: Survey, _new: Collection[str]) -> Report:
        """Apply the plan to one node at a time, until one is unhealthy afterwards, and return the report."""
        inventory = read_for_nodes(self._session.path)[0]
        return Upgrade(inventory, up, Cluster(self._session.pool, inventory)).apply(survey)


COMMAND = Command(UpgradeOptions, run)
