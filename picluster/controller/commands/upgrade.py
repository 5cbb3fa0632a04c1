"""Upgrade picluster on the nodes, and then the units of their services.

    picluster upgrade               install this machine's version on every node
    picluster upgrade --dry-run     only show the plan

The nodes are upgraded one at a time, and those that hold an address go last. If a node is unhealthy after its upgrade,
or an app does not answer again, the others keep their version. A cluster that is more than one release behind is upgraded
in one go, and its apps stop meanwhile. After an interruption, run the command again. See docs/guides/upgrade.md.

This command updates picluster itself. `picluster update` looks for newer images of your apps, and
`picluster system-update` updates the nodes' Debian packages.

Exit code 0: all nodes are upgraded and the cluster is healthy; 1: only some are upgraded; 2: none.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import replace

from picluster.agent.clients.cluster import Cluster
from picluster.controller.cluster.commands.final_plan import find_applied_settings
from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.commands.set_up_options import DowngradeOption, WheelsOption
from picluster.controller.commands.up_run import PlannedRound, UpRun
from picluster.controller.edits.guard import ANSWER_S
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.controller.plan.applying import stops_the_agent
from picluster.controller.plan.commands.installed_services import fetch_deployed_files
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.local_layers import describe_oversized_layers
from picluster.controller.plan.report import Report, State
from picluster.controller.plan.survey import Survey
from picluster.controller.plan.upgrade import Upgrade
from picluster.controller.plan.upgrade_in_one_go import REPEAT, ClusterStop
from picluster.core.console.command import Command
from picluster.core.console.options import DryRunOption, YesOption, flag
from picluster.core.model.inventory import Inventory, Node
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, lock_cluster, open_session
from picluster.provision.migrations import FindOlderRelease
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan

SOFTWARE = ("agent",)
PARTS = ("packages", *SOFTWARE, "services")


class UpgradeOptions(InventoryWord, DryRunOption, DowngradeOption, WheelsOption, YesOption):
    diff: bool = flag("--diff", help="show the changes to each file in the plan")


def run(options: UpgradeOptions) -> int:
    """Upgrade picluster on the nodes, and return the exit code."""
    path = find_inventory(options.inventory)
    inventory = read_for_nodes(path)[0]
    with (
        nullcontext() if options.dry_run else lock_cluster(path, "upgrade"),
        open_session(path, inventory, choose_watcher(inventory.nodes), accepts_older=True) as session,
    ):
        settings = UpSettings(
            only=PARTS,
            yes=options.yes,
            dry_run=options.dry_run,
            diff=options.diff,
            wheels=options.wheels,
            erase=None,
            allow_downgrade=options.allow_downgrade,
        )
        return _choose_upgrade(session, settings).run()


def _choose_upgrade(session: Session, settings: UpSettings) -> UpRun:
    """An unfinished edit may be that of an interrupted upgrade in one go."""

    def ask(_node: Node, shell: Shell) -> tuple[str, Holdings]:
        return send(shell, FindOlderRelease()), send(shell, request_holdings())

    outcomes = session.pool.run_on_each(session.inventory.nodes, ask, ANSWER_S, "asking", quietly=True)
    answers = {name: outcome.value for name, outcome in outcomes.items() if outcome.value}
    older = {name: what for name, (what, _) in answers.items() if what}
    holdings = {name: one for name, (_, one) in answers.items()}
    installed = find_applied_settings(session, [one for one in holdings.values() if one.inventory])
    settings = replace(settings, installed=installed, installed_files=fetch_deployed_files(session, installed))
    if older or any(one.journal for one in holdings.values()):
        return UpgradeInOneGo(session, settings, older, holdings)
    return RollingUpgrade(session, settings)


class RollingUpgrade(UpRun):
    """Gives one node after the other the software, and then renews the units. The owner's edits wait for `up`."""

    verb = "upgrade"

    def _carry_out(self, planned: PlannedRound) -> Report:
        inventory, shown = planned.inventory, planned.survey.plan
        if not any(plan.steps for plan in shown.nodes):
            return planned.up.apply(replace(planned.survey, only=SOFTWARE))
        survey = planned.up.survey(inventory.nodes, SOFTWARE)
        plans = (old if old.problem else new for old, new in zip(shown.nodes, survey.plan.nodes, strict=True))
        survey = replace(survey, plan=replace(survey.plan, nodes=tuple(plans)))
        software = Upgrade(inventory, planned.up, Cluster(self._session.pool, inventory)).apply(survey)
        if software.failed or software.is_unfinished:
            return software
        units = self._plan(inventory, planned.content, ())
        has_more = any(plan.steps or plan.problem for plan in units.survey.plan.nodes)
        return _join_reports(software, super()._carry_out(units)) if has_more else software


class UpgradeInOneGo(UpRun):
    """Carries out `picluster.controller.plan.upgrade_in_one_go`.

    The units are made from the owner's inventory, since that of old nodes lacks the volumes for layers and images' data.
    """

    verb = "upgrade"

    def __init__(
        self, session: Session, settings: UpSettings, older: Mapping[str, str], holdings: Mapping[str, Holdings]
    ) -> None:
        """`settings` have the services that the Pis run. `older` says what is too old, by node."""
        images = InstalledFiles(images=settings.installed_files.images)
        super().__init__(session, replace(settings, installed=InstalledServices(), installed_files=images))
        self._software_settings = replace(settings, only=SOFTWARE, guards_edits=False)
        self._older = older
        self._holdings = holdings

    def _show_plan(self, inventory: Inventory, survey: Survey) -> None:
        if self._older and not survey.plan.refusals:
            self._plan_stop(inventory, survey).require_safety()
            node, older = next(iter(self._older.items()))
            notices = (
                f"{node} has {older}, so all Pis are upgraded in one go. All apps and addresses stop meanwhile",
                *describe_oversized_layers(inventory, survey.facts, self._session.pool),
            )
            plans = tuple(map(_drop_handovers, survey.plan.nodes))
            survey = replace(survey, plan=Plan(plans, (*notices, *survey.plan.notices)))
        super()._show_plan(inventory, survey)

    def _carry_out(self, planned: PlannedRound) -> Report:
        is_moving_data = any(one.journal and one.journal.carries for one in self._holdings.values())
        if planned.survey.plan.refusals or is_moving_data:
            return super()._carry_out(planned)
        inventory, content = self._software_settings.installed.merge_into(planned.inventory, planned.content)
        up = self._provisioners.create(self._software_settings, inventory, content, self._own_text, self._inventory)
        if self._older:
            self._plan_stop(planned.inventory, planned.survey).carry_out(planned.survey.first_starts)
        software = up.apply(up.survey(inventory.nodes, SOFTWARE))
        if software.failed:
            return replace(software, troubles=(REPEAT,), is_unfinished=True)
        planned = self._plan(planned.inventory, planned.content, ())
        if planned.survey.plan.refusals:
            super()._show_plan(planned.inventory, planned.survey)
        return _join_reports(software, super()._carry_out(planned))

    def _plan_stop(self, inventory: Inventory, survey: Survey) -> ClusterStop:
        return ClusterStop(inventory, survey, self._holdings, self._session.pool, identify_controller())


def _drop_handovers(plan: NodePlan) -> NodePlan:
    """Return the plan without the remark that the agent hands its addresses over, since no other agent runs then."""
    return replace(plan, changes=tuple(replace(one, meaning="") if stops_the_agent(one) else one for one in plan.changes))


def _join_reports(first: Report, last: Report) -> Report:
    """Return the last report, with the changes and the time of both."""
    earlier = {node.node: node for node in first.nodes}
    nodes = (
        replace(
            node,
            state=earlier[node.node].state if node.state is State.NOTHING else node.state,
            took_s=earlier[node.node].took_s + node.took_s,
            changes=earlier[node.node].changes + node.changes,
        )
        for node in last.nodes
    )
    return replace(last, nodes=tuple(nodes), took_s=first.took_s + last.took_s)


COMMAND = Command(UpgradeOptions, run)
