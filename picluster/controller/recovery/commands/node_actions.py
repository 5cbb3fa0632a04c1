"""The actions of `picluster.controller.recovery.procedure` on real nodes, and the last look at the cluster."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import field, replace
from pathlib import Path
from typing import Literal

from picluster.agent.clients.agents import SERVICE_CHANGE_TIMEOUT_S, bring_address
from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.waiting import Wait
from picluster.agent.requests import StartService
from picluster.backup.commands.over_ssh import open_data_nodes, relist_backups
from picluster.backup.commands.restore import restore_on_node
from picluster.backup.requests import ListBackups, RestoreVersion
from picluster.backup.restoring import choose_target_volumes
from picluster.controller.cluster.config_push import ConfigPusher, PushedFiles
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.cluster.membership import remove_board_identity
from picluster.controller.commands.up_run import UpRun
from picluster.controller.edits.holdings import runners
from picluster.controller.edits.outdated_copies import AppliedSettings, IfOutdated
from picluster.controller.edits.remote.carry import release_units
from picluster.controller.edits.remote.notes import give_up_folders
from picluster.controller.plan.commands.local_copy import compare_before_recovery, list_revoked
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.parts import PARTS
from picluster.controller.recovery.commands.survey import ASK_S, survey_cluster
from picluster.controller.recovery.data_choice import Rescue
from picluster.controller.recovery.decision import RecoveryDecision, has_steps
from picluster.controller.recovery.plan_description import (
    describe_data_choices,
    describe_recovery_plan,
    describe_steps_after_recovery,
    phrase_confirmation,
)
from picluster.controller.recovery.procedure import RecoveryOutcome
from picluster.controller.recovery.surviving_state import SurvivingState
from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.console.dialogue import confirm, show_lines, show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.system.files import replace_file, replace_file_without_backup
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import ImageError, PiclusterError, ProvisionError
from picluster.failover.configuration_step import compute_recovery_epoch
from picluster.inventory.editing import add_volume_copy_to_inventory, force_voters_in_inventory
from picluster.inventory.files import read_document, read_for_nodes
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.site_users import name_userlist_file
from picluster.inventory.stored import StoredInventory
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import call
from picluster.provision.plan import NodePlan
from picluster.services.builds.commands.lost_images import describe_lost_images
from picluster.services.commands.saved_app_marks import send_saved_app_marks
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.sites.access_lists import list_device_credentials, list_user_credentials, remove_user_line
from picluster.sites.commands.site_users import prepare_userlists, remove_stored_user
from picluster.sites.settings import Sites
from picluster.sites.vpn.devices import remove_device_section
from picluster.sites.vpn.service import CONFIGURATION, find_vpn_service
from picluster.volumes.edit_steps import request_awaiting, run_edit_step
from picluster.volumes.node_requests import GiveUpNewerData

RETRY_ADVICE = "Then run picluster recover again"
MISSING_IMAGE_ADVICE = (
    "If an image is no longer in its registry, run picluster services update or set another image, then: picluster up"
)
NOT_SERVING = (
    ConditionKind.NO_MAJORITY,
    ConditionKind.ADDRESS_VACANT,
    ConditionKind.ADDRESS_OUTSIDE,
    ConditionKind.SERVICE_DOWN,
    ConditionKind.SERVICE_CHANGING,
)


@frozen_dataclass
class RecoverySettings:
    choices: Mapping[str, str] = field(default_factory=dict)
    """The data that the owner has chosen, by service."""
    wheels: Path | None = None
    with_edits: bool = False
    dry_run: bool = False
    yes: bool = False


class Recovery:
    """Carries out the actions of a recovery on real nodes, over SSH. Every method may raise PiclusterError."""

    def __init__(self, session: Session, settings: RecoverySettings) -> None:
        self._session = session
        self._settings = settings
        self._agents = Cluster(session.pool, session.inventory)
        self._stop = OwnedStop(self._agents, "recover", Purpose.KEEP_DOWN)
        self._installed = InstalledServices()
        self._unable: dict[str, str] = {}
        """The reason why no node can run a service, by service."""
        self.has_begun = False

    def survey(self) -> SurvivingState:
        """Find out which nodes, data and backups are left, and remember which services the Pis run. Devices and users that
        were removed on the Pis are removed from the secrets."""
        state = survey_cluster(self._session, self._agents, self._settings.choices, with_edits=self._settings.with_edits)
        if not self._settings.dry_run:
            remove_revoked_access(self._session, state.inventory, [holdings.applied for holdings in state.nodes.values()])
        self._installed = state.installed
        return state

    def confirm_plan(self, state: SurvivingState, decision: RecoveryDecision) -> bool:
        """Print the recovery plan, and return whether the owner confirms it. Without steps, or in a dry run, return False
        without asking."""
        if not state.nodes:
            return False
        show_lines(*describe_recovery_plan(state, decision))
        if not has_steps(state, decision):
            return False
        if not self.has_begun and (lost_images := list(describe_lost_images(self._session, state.nodes))):
            show_lines(*lost_images)
        records = [] if self.has_begun else [holdings.applied for holdings in state.nodes.values()]
        if warning := compare_before_recovery(self._session, state.installed, records, dry_run=self._settings.dry_run):
            show_lines(*warning)
        if self._settings.dry_run:
            return False
        is_agreed = confirm(
            "Continue?" if self.has_begun and not decision.voters else phrase_confirmation(state), yes=self._settings.yes
        )
        self.has_begun |= is_agreed
        return is_agreed

    def hold_services(self, held: Mapping[str, Sequence[Service]], released: Mapping[str, Sequence[Service]]) -> None:
        """Keep the `held` services from starting until they have their data, and let the `released` ones start. Both are by
        node."""
        nodes = self._select_nodes([name for by_node in (held, released) for name, services in by_node.items() if services])
        run_edit_step(
            self._session.pool,
            nodes,
            lambda node: request_awaiting(identify_controller(), held.get(node, ()), released.get(node, ())),
        )

    def finish_edit(self, state: SurvivingState) -> None:
        """Run `up` to complete an interrupted edit, without the nodes that are silent or have a new card."""
        names = [name for name in state.nodes if name not in state.fresh_nodes]
        self._run_up(names, (), frozenset((*state.silent_nodes, *state.fresh_nodes)))

    def drop_journals(self, nodes: Sequence[str]) -> None:
        run_edit_step(
            self._session.pool, self._select_nodes(nodes), lambda _node: call(release_units, identify_controller(), ())
        )

    def write_inventory(self, state: SurvivingState, decision: RecoveryDecision) -> None:
        """Write the new voters, epoch and copies to the owner's inventory, forget lost boards, and push it if its epoch is
        new to a node.

        Agents restart for a leap of the epoch, so they hold nothing from before. Before a push, this waits for the longest
        possible lease to end. Raises ProvisionError if a node that has answered misses the push.
        """
        send_saved_app_marks(self._session.path, self._agents)  # a survivor may have missed an export
        path = self._session.path
        voters = decision.voters
        document = read_document(path)
        text = document.text
        source = str(path)
        for name in (*state.fresh_nodes, *(state.silent_nodes if voters else ())):
            text = remove_board_identity(text, source, name)
        if voters:
            text = force_voters_in_inventory(
                text, source, voters, compute_recovery_epoch(state.inventory.configuration.epoch, time.time())
            )
        for rescue in decision.rescues_with_work:
            for volume in rescue.new_copies:
                copy = (volume.name, rescue.service.address or "", rescue.node)
                text = add_volume_copy_to_inventory(text, source, *copy)
                if self._installed.text:
                    installed = StoredInventory.read(self._installed.text).with_volume_copy(*copy)
                    self._installed = replace(self._installed, text=installed.to_text())
        if text != document.text:
            replace_file(path, document.encode(text))
        if voters or state.outdated_nodes:
            time.sleep(LONGEST_LEASE_MS / 1_000)  # a survivor may have a lease by the votes of the dead
            files = PushedFiles(*self._installed.merge_into(*read_for_nodes(path)), self._session.secrets.read_cluster_key())
            dispatch = ConfigPusher(self._session.pool, identify_controller())
            outcomes = dispatch.push_files(files, self._select_nodes(state.nodes), "applying the new inventory")
            if failures := {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}:
                raise ProvisionError("\n".join((*describe_failures_by_reason(failures), RETRY_ADVICE)))

    def set_up(self, state: SurvivingState, *, with_services: bool) -> Iterable[str]:
        """Run `up` on the nodes that answer, with or without their services. Return the services that no node can run.

        Nothing is asked. Without services and without new cards, only the agent's part is applied. Raises PiclusterError if
        `up` fails. The result includes those of earlier calls.
        """
        only: tuple[str, ...] = ()
        if not with_services:
            only = tuple(part for part in PARTS if part != "services") if state.fresh_nodes else ("agent",)
        plans = self._run_up(list(state.nodes), only, frozenset(state.silent_nodes))
        send_saved_app_marks(self._session.path, self._agents)  # new cards get their agents before their services
        self._unable |= _find_unrunnable_services(plans, state) if with_services else {}
        return self._unable

    def stop(self, service: str) -> None:
        self._stop.stop([service])

    def start(self, service: str) -> None:
        """Ask the agents to start the service, unless its app is with Docker."""
        if not any(view.name == service and view.absence for view in self._agents.fetch_snapshot().services):
            self._agents.ask(None, StartService(service, self._agents.identity))

    def move_address(self, address: str, node: str) -> None:
        bring_address(self._agents, address, node)

    def accept(self, volume: Volume, node: str) -> None:
        """Make the node's data of the volume count as current, and give up any newer data."""
        self._give_up_newer_data("accept", volume, node)

    def start_empty(self, volume: Volume, node: str) -> None:
        """Give up the volume's lost data, and let it begin empty on the node."""
        self._give_up_newer_data("start-empty", volume, node)

    def restore(self, state: SurvivingState, rescue: Rescue) -> None:
        """Restore the backup that `rescue` has chosen on its node, except for the volumes that it keeps, and print the
        result.

        This first waits up to `SERVICE_CHANGE_TIMEOUT_S` until the node is able to restore the service.
        """
        service = rescue.service
        version = rescue.version
        node = rescue.node
        assert version is not None
        is_in_second_place = version.id in state.second_place
        left_out = tuple(
            (path, "") for path, volume in choose_target_volumes(service, version).items() if volume in rescue.kept
        )
        self._session.watcher.clear_display()
        with open_data_nodes(
            self._session.path, self._installed.merge_into(*read_for_nodes(self._session.path))[0]
        ) as backups:
            for _ in Wait(SERVICE_CHANGE_TIMEOUT_S):  # the replicator has to find out that the data is lost
                listing = backups.ask(ListBackups([service.name], is_in_second_place), backups.select_nodes([node]))[0]
                if node not in listing or service.name in listing[node].able:
                    break
            request = RestoreVersion(service.name, version, is_in_second_place, into=left_out)
            show_lines(restore_on_node(backups, service, node, request, listing).text)

    def print_result(self, outcome: RecoveryOutcome) -> int:
        """Wait for the services, print whether they run and what is left to do, and return the exit code.

        The code is 1 if a step has failed, or something still waits or does not serve.
        """
        state = outcome.found

        def is_expected(condition: Condition) -> bool:
            """Return whether the problem is foreseen: its address has no node left, or its service is known to stay
            down."""
            floating = state.inventory.configuration.find_address(condition.subject)
            has_no_node = floating is not None and state.nodes.keys().isdisjoint(floating.candidate_names)
            return has_no_node or not outcome.down.isdisjoint(condition.services)

        def is_done(snapshot: ClusterSnapshot) -> bool:
            """Return whether the started services run, and only expected outages are left."""
            has_started = all(view.runs_on for view in snapshot.services if view.name in outcome.started - outcome.down)
            return has_started and all(map(is_expected, _list_outages(snapshot)))

        self._stop.end()
        self._session.watcher.clear_display()
        if self.has_begun:
            relist_backups(self._session.path, state.inventory, list(state.nodes))
        patience_s = SERVICE_CHANGE_TIMEOUT_S if self.has_begun else 0
        snapshot = self._agents.wait(
            is_done, patience_s, busy=lambda snapshot: list_conditions_of_kind(snapshot, ConditionKind.SERVICE_CHANGING)
        )
        self._session.watcher.clear_display()
        waiting = {rescue.name: None for rescue in outcome.decision.rescues if rescue.waits and rescue.node}
        troubles = [*outcome.failures, *(f"{name} is waiting for its data" for name in waiting)]
        for service, why in self._unable.items():
            containers = [other.container for other in state.inventory.services if other.name == service]
            has_image = any(container and not is_built_image(container.image) for container in containers)
            troubles.append(f"{service} cannot run: {why}" + (f"\n  {MISSING_IMAGE_ADVICE}" if has_image else ""))
        troubles += [
            str(condition)
            for condition in _list_outages(snapshot)
            if not condition.explained and condition.subject not in waiting
        ]
        adverb = " alone" if state.silent_nodes else " again"
        success_line = f"✓ {join_with_and(state.nodes)} {'is' if len(state.nodes) == 1 else 'are'} serving{adverb}."
        warnings = list_conditions_of_kind(snapshot, ConditionKind.SERVICE_STOPPED, ConditionKind.OUTDATED)
        show_lines(
            *([f"✗ {text}" for text in troubles] or [success_line]),
            *(f"! {condition}" for condition in warnings if not is_expected(condition)),
            *(describe_data_choices(state, outcome.decision) if outcome.is_agreed else ()),
            *describe_steps_after_recovery(state, read_for_nodes(self._session.path)[0].configuration.voters),
        )
        return 1 if troubles else 0

    def _run_up(self, names: list[str], only: tuple[str, ...], lost: frozenset[str]) -> Sequence[NodePlan]:
        """Run `up` on the named nodes without questions, and return their plans.

        `only` limits the run to these parts, unless it is empty. `lost` names the nodes that an edit need not wait for.
        Raises PiclusterError if the edit is refused or one of them fails. The absence of the other nodes is no failure.
        """
        settings = UpSettings(
            yes=True,
            json=True,
            only=only,
            wheels=self._settings.wheels,
            installed=self._installed,
            lost=lost,
            keeps_versions=not self._settings.with_edits,
            expects_data=True,
            is_recovery=True,
            if_outdated=IfOutdated.CONTINUE,
        )
        self._session.watcher.clear_display()
        show_progress(f"setting up {join_with_and(names)}")
        try:
            up_round = UpRun(self._session, settings).plan_and_apply(names)
        except ImageError as error:
            raise PiclusterError(f"{error}\n{MISSING_IMAGE_ADVICE}\n{RETRY_ADVICE}") from error
        failures = [f"{refusal.reason}. {refusal.way}" for refusal in up_round.plan.refusals]
        failures += [f"{node.node}: {node.text}" for node in (up_round.report.failed if up_round.report else ())]
        failures += up_round.report.troubles[:1] if up_round.report and up_round.report.is_unfinished else ()
        if failures:
            raise ProvisionError("\n".join((*failures, RETRY_ADVICE)))
        return up_round.plan.nodes

    def _give_up_newer_data(self, action: Literal["accept", "start-empty"], volume: Volume, name: str) -> None:
        """Make the named node go on with what it has of the volume. Raises ProvisionError.

        The request is repeated, since the lease reaches the replicator a moment after the address. `action` says whether it
        accepts its older copy or begins empty, and is ignored for a volume without copies.
        """

        if not volume.is_copied:
            run_edit_step(
                self._session.pool,
                self._select_nodes([name]),
                lambda _node: call(give_up_folders, identify_controller(), (volume.path,)),
            )
            return
        for _ in Wait(ASK_S):
            outcome = send_quietly(
                self._session.pool, self._select_nodes([name]), GiveUpNewerData(action, volume.name), ASK_S
            )[name]
            if outcome.ok:
                return
        raise ProvisionError(f"{name}: {outcome.failure}")

    def _select_nodes(self, names: Iterable[str]) -> list[Node]:
        return [node for node in self._session.inventory.nodes if node.name in {*names}]


def _list_outages(snapshot: ClusterSnapshot) -> list[Condition]:
    """A degraded service counts only where it fails on the holder of its address."""
    degraded = list_conditions_of_kind(snapshot, ConditionKind.SERVICE_DEGRADED)
    on_holder = (condition for condition in degraded if condition.severity is Severity.BAD)
    return [*list_conditions_of_kind(snapshot, *NOT_SERVING), *on_holder]


def _find_unrunnable_services(plans: Iterable[NodePlan], state: SurvivingState) -> dict[str, str]:
    """Return the services that none of their answering nodes can run, each with the first reason."""
    reasons = {(service, plan.node): why for plan in plans for service, why in plan.unable}
    unable = {}
    for service in state.inventory.services:
        node_reasons = [
            reasons.get((service.name, name)) for name in runners(state.inventory, service) if name in state.nodes
        ]
        if node_reasons and all(node_reasons):
            unable[service.name] = str(node_reasons[0])
    return unable


def remove_revoked_access(session: Session, inventory: Inventory, on_nodes: Collection[AppliedSettings]) -> None:
    """Take each credential out of the secrets whose removal a node or this copy has recorded. Raises PiclusterError.

    A device or user that was added again has another credential, and stays.
    """
    if not (revoked := list_revoked(session.secrets, on_nodes)):
        return
    directory = session.secrets.directory
    vpn = find_vpn_service(inventory)
    if vpn and (name := dict(vpn.secrets).get(CONFIGURATION)) and (file := directory / name).exists():
        for device, digest in list_device_credentials(read_document(file).text).items():
            if digest in revoked:
                replace_file_without_backup(file, remove_device_section(read_document(file).text, device).encode())
                show_message(f"{device} had been removed from the VPN, so it was removed from {file} too")
    with suppress(PiclusterError):  # the plan reports a list that is unusable
        prepare_userlists(session.path, inventory, lambda _text: None)
    sites = inventory.setting(Sites)
    for list_name in sorted({site.users for site in sites.sites if site.users}) if sites else ():
        file = directory / name_userlist_file(list_name)
        for user, digest in list_user_credentials(read_document(file).text if file.exists() else "").items():
            if digest in revoked:
                remove_stored_user(session.path, list_name, user)
                replace_file_without_backup(file, remove_user_line(read_document(file).text, user).encode())
                show_message(f"{user} had been removed from the users {list_name}, and was removed from {directory} too")
