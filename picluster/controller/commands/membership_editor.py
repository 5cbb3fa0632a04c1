"""The operations on a running cluster that `picluster node add`, `remove` and `replace` share."""

from __future__ import annotations

import math
from collections.abc import Container, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.backup.commands.over_ssh import relist_backups
from picluster.backup.places import PASSWORD
from picluster.controller.cluster.commands.final_plan import apply_final_plan, fetch_set_up_nodes, find_applied_settings
from picluster.controller.cluster.config_push import ConfigPusher
from picluster.controller.cluster.membership import Membership
from picluster.controller.cluster.retirement import (
    SLURM_CONTROLLER,
    ForgetInSlurm,
    delete_secrets,
    remove_images,
    stop_everything,
)
from picluster.controller.plan.applying import STEPS_S
from picluster.controller.plan.commands.local_copy import guard_push
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.report import Report
from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.services import RECOVER_COMMAND
from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Node
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.system.files import replace_file
from picluster.errors import AccessError, ControlError, ProvisionError
from picluster.inventory.files import read_document, read_for_nodes
from picluster.inventory.loader import reusing_loads
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import undo_provisioning
from picluster.provision.nodes.root_access import require_root
from picluster.provision.nodes.shell import Shell
from picluster.provision.software.unit_files import read_unit_files


@dataclass
class MembershipEditor:
    """The operations on a running cluster that adding, removing and replacing a node share."""

    session: Session
    members: Membership
    with_edits: bool = False

    def keep_applied_settings(self, name: str, *, with_edits: bool) -> bool:
        """Arrange that the owner's edits wait, unless `with_edits` is set. Return whether the node may have had a card.

        That is not so if the owner's file lacks the node, or if the Pis are set up and do not know it.
        """
        nodes = fetch_set_up_nodes(self.session)
        self.with_edits = with_edits
        if not with_edits:
            self.members.installed = find_applied_settings(self.session, nodes)
        is_known = not nodes or any(holdings.inventory and holdings.inventory.node(name) for holdings in nodes)
        return is_known and self.session.inventory.node(name) is not None

    def apply_plan(self, settings: UpSettings, *, is_quiet: bool = False, is_step: bool = False) -> Report | None:
        """Bring all nodes up to date with the change of members. Returns None if the user declines."""
        settings = replace(settings, installed=self.members.installed)
        return apply_final_plan(self.session, settings, with_edits=self.with_edits, is_quiet=is_quiet, is_step=is_step)

    def relist_backups(self, report: Report) -> None:
        """Correct the nodes' records of backups, since a new card knows of none."""
        inventory = self.members.installed.merge_into(*read_for_nodes(self.session.path))[0]
        if inventory.backup:
            relist_backups(self.session.path, inventory, [node.node for node in report.nodes if node not in report.failed])

    def warn_of_missing_data(self) -> None:
        """Print a warning for each service that lacks its data, and needs `picluster recover`."""
        with suppress(ControlError):
            conditions = list_conditions_of_kind(
                Cluster(self.session.pool, self.session.inventory).fetch_snapshot(),
                ConditionKind.SERVICE_DOWN,
                ConditionKind.SERVICE_DEGRADED,
            )
            self.session.watcher.clear_display()
            for condition in (condition for condition in conditions if condition.command == RECOVER_COMMAND):
                show_message(f"! {condition}")

    def hand_over(self, node: Node) -> bool:
        """Put the node on standby, so that its addresses move away. Return whether it was reached.

        This waits for the handover, and the standby lasts until a restart. Raises SudoError before that if sudo refuses on
        any node, since the change of membership needs them all. Failures other than those of access raise ProvisionError.
        """
        pool = self.session.pool
        if isinstance(require_root(pool, self.session.inventory.nodes)[node.name].failure, AccessError):
            return False
        cluster = Cluster(pool, replace(self.session.inventory, nodes=(node,)))

        def enter_standby(_node: Node, _shell: Shell) -> None:
            if cluster.try_snapshot(node.name):  # without an agent it holds nothing
                cluster.put_on_standby(node.name, cluster.make_stage_reporter(node.name), until_restart=True)

        outcome = pool.run_on_each([node], enter_standby, math.inf, "handing over")[node.name]
        if isinstance(outcome.failure, AccessError):
            return False
        if outcome.failure is not None:
            raise ProvisionError(f"{node.name}: {outcome.failure}")
        return True

    def stop_or_uninstall(self, node: Node, *, clean: bool) -> None:
        """Stop all that the node runs for the cluster, so that it neither votes nor serves, and delete its secrets. With
        `clean`, uninstall picluster there. Raises ProvisionError."""
        pool = self.session.pool
        password_file = self.session.secrets.directory / "backup" / "password"
        password = read_document(password_file).text if password_file.exists() else ""
        warnings = []

        def retire(target: Node, shell: Shell) -> bool:
            stop_everything(shell, target.name, tuple(read_unit_files()), identify_controller(), pool)
            has_lost_all = delete_secrets(shell, target.name, password, identify_controller(), pool)
            if clean:
                undo_provisioning(shell, target.name, identify_controller(), pool.prompts.emit)
            else:
                try:
                    remove_images(shell, target.name, identify_controller(), pool)
                except ProvisionError as error:  # Podman may fail on the very card that has to be replaced
                    warnings.append(f"! {node.name} keeps images, which may contain an app's source: {error}")
            return has_lost_all or clean

        outcome = pool.run_on_each([node], retire, STEPS_S, "uninstalling" if clean else "stopping")[node.name]
        if outcome.failure is not None:
            raise ProvisionError(f"{node.name}: {outcome.failure}\nIt is still in the inventory; run this again")
        if not outcome.value:
            warnings.append(f"! {node.name} keeps {PASSWORD}, because {password_file} does not have that backup password")
        for warning in warnings:
            self.session.watcher.clear_display()
            show_message(warning)
        self.members.count_as_silent(node.name)

    def forget_in_slurm(self, name: str) -> bool:
        """Delete the stopped node from Slurm, if the cluster has that. Print a failure, and return whether all is done."""
        inventory = self.members.installed.merge_into(*read_for_nodes(self.session.path))[0]
        controllers = [service for service in inventory.services if service.unit == SLURM_CONTROLLER]
        failures = []
        for node in (node for service in controllers for node in inventory.candidates(service) if node.name != name):
            if (outcome := send_quietly(self.session.pool, [node], ForgetInSlurm(name))[node.name]).ok:
                return True
            failures.append(outcome.failure)
        if failures:
            self.session.watcher.clear_display()
            show_message(f"✗ Slurm still lists {name}: {failures[0]}\n  Run on a Pi: sudo scontrol delete nodename={name}")
        return not failures

    def ensure_stopped(self, node: Node) -> None:
        """Stop the node, or check that no peer hears an unreachable one, and wait until the leases that it granted
        have ended. Raises ProvisionError."""
        if self.hand_over(node):
            self.stop_or_uninstall(node, clean=False)
        else:
            inventory = self.members.edition.inventory
            hearing_nodes = [
                name
                for name, account in Cluster(self.session.pool, inventory).fetch_agent_reports().items()
                if node.name in account.hears
            ]
            if hearing_nodes:
                heard = f"{node.name} cannot be reached, but {' and '.join(hearing_nodes)} still receive its heartbeats"
                raise ProvisionError(f"{heard}. Two nodes with the same name would vote twice: turn it off first")
            self.members.count_as_silent(node.name)
        self.members.wait_for_lease_expiry(LONGEST_LEASE_MS)

    def report_missed_nodes(self, expected: str = "") -> bool:
        """Report nodes that do not run with the present inventory, except the `expected` one; returns whether there are
        any."""
        self.session.watcher.clear_display()
        missed = {name: why for name, why in self.members.missed.items() if name != expected}
        for name, why in missed.items():
            show_message(f"✗ {name} will get the change with the next `picluster up`: {why}")
        return bool(missed)


@contextmanager
def open_membership_editor(
    inventory_path: Path, newcomer: str = "", *, gone: Container[str] = ()
) -> Iterator[MembershipEditor]:
    """Yield an editor of the cluster's members, with one SSH session for all steps, so that a password is asked for once.
    The progress display also shows `newcomer`, which need not be in the inventory yet. The `gone` nodes are never
    contacted.

    The editor's steps rewrite the inventory.
    """

    def write_inventory(text: str) -> None:
        replace_file(inventory_path, read_document(inventory_path).encode(text))

    with ExitStack() as cleanup:
        cleanup.enter_context(reusing_loads())
        inventory = read_for_nodes(inventory_path)[0]
        is_known = inventory.node(newcomer) is not None
        watched_nodes = inventory.nodes if is_known or not newcomer else (*inventory.nodes, Node(newcomer))
        session = cleanup.enter_context(open_session(inventory_path, inventory, choose_watcher(watched_nodes), gone))
        dispatch = ConfigPusher(session.pool, identify_controller(), guard=partial(guard_push, session))
        key = session.secrets.read_cluster_key()
        yield MembershipEditor(
            session,
            Membership(read_document(inventory_path).text, str(inventory_path), key, dispatch, write_inventory),
        )
