"""Plans, confirms and applies the changes of nodes: one round of `picluster up`, which other verbs use too."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace

from picluster.apps.commands.shown_notes import list_new_notes, record_shown_notes
from picluster.backup.install import PAPER_FILES
from picluster.backup.places import CLUSTER_FILES
from picluster.controller.plan.commands.backup_history import record_history
from picluster.controller.plan.commands.installed_services import keep_other_apps
from picluster.controller.plan.commands.offers import offer_backup, offer_passwordless_sudo
from picluster.controller.plan.commands.plan_consent import confirm_plan, list_unconfirmed_older_images
from picluster.controller.plan.commands.provisioners import ProvisionerFactory
from picluster.controller.plan.commands.up_output import UpOutput
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.new_apps import find_new_apps
from picluster.controller.plan.parts import PARTS
from picluster.controller.plan.report import Report
from picluster.controller.plan.survey import Survey
from picluster.controller.plan.up import ClusterProvisioner
from picluster.core.console.dialogue import show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.errors import Mistake, PiclusterError
from picluster.inventory.apps import apps_of, builds_of, services_named
from picluster.inventory.files import read_with_warnings
from picluster.inventory.loader import LoadedInventory
from picluster.provision.commands.chosen_nodes import select_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts
from picluster.provision.firewall.commands.offer import FirewallOffer
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Plan
from picluster.services.builds.commands.review import BuildReview, BuildScope
from picluster.services.commands.container_images import open_container_images
from picluster.services.commands.update_consent import confirm_irreversible
from picluster.services.system.image_registry import layer_directory
from picluster.services.system.node_images import NodeImages
from picluster.volumes.commands.disk_erasure import DiskErasureConsent

MAX_PLANNING_ATTEMPTS = 5
"""How often the inventory may change during one run."""


@frozen_dataclass
class UpRound:
    """A plan and its result."""

    plan: Plan
    report: Report | None = None
    """None if nothing was done: after a declined question or with --dry-run."""


@frozen_dataclass
class PlannedRound:
    inventory: Inventory
    content: bytes
    """The inventory's text for the nodes."""
    up: ClusterProvisioner
    survey: Survey


class UpRun:
    """Plans the changes of nodes, shows and confirms them, and applies them, within one SSH session."""

    verb = "up"
    """The verb that repeats this run."""

    def __init__(
        self, session: Session, settings: UpSettings, *, offers: bool = False, reading: LoadedInventory | None = None
    ) -> None:
        """Prepare a run. With `offers`, it may offer sudo without a password, which edits the inventory, and it waits for
        the first rehearsals of new apps. `reading` is used for the first plan, instead of reading the inventory again."""
        self._unused_reading = reading
        self._inventory = session.inventory
        self._own_text = b""
        """The owner's inventory as nodes would get it."""
        self._warnings: list[Mistake] = []
        self._session = session
        self._settings = settings
        self._offers = offers
        self._output = UpOutput(session, settings, self.verb)
        self._images = open_container_images(session.path, self._output.show_message)
        self._images.holders = NodeImages(session.pool, session.inventory, layer_directory())
        self._images.kept = settings.installed_files.images
        self._builds = BuildReview(session.path, self._images)
        self._erasure = DiskErasureConsent(session.path, settings.erase, yes=settings.yes)
        self._provisioners = ProvisionerFactory(session, self._images, self._erasure, self._output, self._confirm)
        self._firewalls = FirewallOffer(session, may_ask=not (settings.yes or settings.dry_run or settings.json))
        self.architectures: dict[str, str] = {}
        """The processor architecture of each node, known after a round."""

    def run(self) -> int:
        """Plan and apply one round, print its result, and return the exit code."""
        up_round = self.plan_and_apply(self._settings.limit)
        if self._settings.dry_run:
            return self._output.conclude_dry_run(up_round.plan)
        return 0 if up_round.report is None else self.print_result(up_round.plan, up_round.report)

    def plan_and_apply(self, limit: Sequence[str]) -> UpRound:
        """Survey the nodes in `limit` (all if it is empty), show the plan, ask for confirmation, and apply it.

        Plans again if the inventory was edited while the user read the plan. The result has no report after a dry run, or if
        the user declines. The user may also be asked about sudo's password and about erasing disks. Raises PiclusterError if
        the inventory keeps changing. Each surveyed node's processor is stored in `architectures`.
        """
        if self._settings.names:
            self._keep_other_apps()
        for _ in range(MAX_PLANNING_ATTEMPTS):
            planned = self._plan_with_placeholders(limit)
            survey = planned.survey
            self._session.watcher.clear_display()
            self.architectures = {name: facts.architecture for name, facts in survey.facts.items()}
            if self._offer_passwordless_sudo(planned.inventory) or self._offer_backup(planned):
                continue
            if not (self._settings.only or survey.plan.refusals):
                self._firewalls.check(planned.inventory, survey.facts, [plan.node for plan in survey.plan.nodes])
            if not self._settings.json:
                self._show_plan(planned.inventory, survey)
            self._output.show_warnings([*self._warnings, *list_new_notes(self._session.path, self._inventory)])
            if self._settings.dry_run:
                return UpRound(survey.plan)
            if self._settings.yes and (older := list_unconfirmed_older_images(self._settings, survey)):
                raise PiclusterError(
                    f"nothing was done, because {' and '.join(older)} would go back to an earlier version on newer data. "
                    "To go back with the data, use picluster services rollback. To keep the newer data, run: "
                    "picluster up --allow-older-image"
                )
            if self._erasure.ask(planned.inventory, survey.facts):
                continue
            if not self._confirm_plan(survey):
                show_message("nothing was done")
                return UpRound(survey.plan)
            has_asked = not self._settings.yes and any(node.steps or node.needs_reboot for node in survey.plan.nodes)
            if has_asked and self._read_inventory() != (planned.inventory, planned.content):
                show_message(f"{self._session.path} has been edited since it was read; planning again")
            elif agreed := self._build_images(planned, limit):
                return self._fetch_images_and_apply(agreed, limit)
        raise PiclusterError(f"{self._session.path} keeps changing; run this again when you have finished editing")

    def _plan(
        self, inventory: Inventory, content: bytes, limit: Sequence[str], *, reuses_facts: bool = False
    ) -> PlannedRound:
        up = self._create_provisioner(inventory, content, reuses_facts=reuses_facts)
        return PlannedRound(inventory, content, up, up.survey(select_nodes(inventory, limit), self._settings.only))

    def _plan_with_placeholders(self, limit: Sequence[str]) -> PlannedRound:
        """Plan as if the outdated images had been built, and say which these are."""
        self._images.review_builds = self._review_builds
        try:
            planned = self._plan_with_chosen_images(limit)
        finally:
            self._images.review_builds = None
        plan = planned.survey.plan
        plan = replace(plan, notices=(*self._builds.describe(plan), *plan.notices))
        return replace(planned, survey=replace(planned.survey, plan=plan))

    def _review_builds(self, inventory: Inventory, facts: Mapping[str, Facts]) -> Mapping[str, NodeImage]:
        """Only `up` itself applies edits of the source. Other commands leave them waiting, like all edits."""
        settings = self._settings
        builds = builds_of(self._inventory).values()
        named = {service.name for name in settings.names for service in services_named(self._inventory, name)}
        edited = [build.image for build in builds if self._offers and (not named or not named.isdisjoint(build.services))]
        lost = [build.image for build in builds] if settings.is_recovery else edited
        arriving = [build.image for build in builds if build.is_migrated and apps_of(self._inventory)[build.app].origin]
        return self._builds.review(builds, inventory, facts, BuildScope(edited, lost, settings.rebuilds, arriving))

    def _build_images(self, planned: PlannedRound, limit: Sequence[str]) -> PlannedRound | None:
        """Build what the confirmed plan needs, let an earlier trial end, and return the plan with the real images. Returns
        None if that has to be confirmed anew, as when an image declares volumes."""
        shown = planned.survey.plan
        if self._builds.outdated:
            from picluster.services.builds.commands.build_run import BuildRun  # noqa: PLC0415  most runs build nothing

            self._session.watcher.clear_display()
            run = BuildRun(self._session, self._images, is_quiet=self._settings.json, is_verbose=self._settings.verbose)
            needed = self._builds.list_needed(shown)
            (run.build_what_is_possible if self._settings.is_recovery else run.build_and_pin)(needed)
            self._settings = replace(self._settings, rebuilds=False)
        has_waited = planned.up.await_open_updates(planned.survey)
        if not (self._builds.outdated or has_waited):
            return planned
        real = self._plan(*self._read_inventory(), limit, reuses_facts=not has_waited)
        is_same = (real.inventory, real.content) == (planned.inventory, planned.content)
        plan = real.survey.plan
        is_same = is_same and (plan.refusals, plan.reverted_services) == (shown.refusals, shown.reverted_services)
        if is_same or self._settings.is_recovery:
            return real
        self._output.show_message("the plan has changed meanwhile")
        return None

    def _plan_with_chosen_images(self, limit: Sequence[str]) -> PlannedRound:
        """Plan twice if that chooses images: containers get what these declare, and the archive for backups names them."""
        notes_before = dict(self._images.notes)
        planned = self._plan(*self._read_inventory(), limit)
        has_new_images = self._images.notes != notes_before
        if not has_new_images or self._settings.dry_run:
            return planned
        self._images.keep(self._images.notes)
        return self._plan(*self._read_inventory(), limit, reuses_facts=True)

    def _offer_passwordless_sudo(self, inventory: Inventory) -> bool:
        session = self._session
        return self._offers and offer_passwordless_sudo(session.path, inventory, session.sudo_asked, self._settings)

    def _offer_backup(self, planned: PlannedRound) -> bool:
        """Only a run that brings the answer to all nodes asks. A refused one may come from an outdated inventory."""
        settings = self._settings
        is_partial = settings.limit or settings.only or settings.wait_s or settings.names
        if not self._offers or is_partial or settings.json or planned.survey.plan.refusals or not planned.survey.facts:
            return False
        return offer_backup(self._session.path, planned.inventory, may_ask=not (settings.yes or settings.dry_run))

    def _fetch_images_and_apply(self, planned: PlannedRound, limit: Sequence[str]) -> UpRound:
        if not self._images.fetch(planned.survey.plan):
            planned = self._plan(planned.inventory, planned.content, limit)
        return UpRound(planned.survey.plan, self._carry_out(planned))

    def _carry_out(self, planned: PlannedRound) -> Report:
        return self._apply_and_record(planned.up, planned.survey, planned.inventory, planned.content)

    def _show_plan(self, inventory: Inventory, survey: Survey) -> None:
        self._output.show_plan(inventory, survey)

    def _apply_and_record(self, up: ClusterProvisioner, survey: Survey, inventory: Inventory, content: bytes) -> Report:
        """Apply a confirmed plan, and bring up to date what a recovery would need."""
        is_awaited = self._offers and self._settings.rehearses
        awaited = find_new_apps(inventory, survey.facts) if is_awaited else {}
        notes_before = dict(self._images.notes)
        report = self._apply(up, survey, awaited)
        if inventory.backup and self._images.notes != notes_before and "agent" in (survey.only or PARTS):
            report = _refresh_recovery_archive(self._create_provisioner(inventory, content), report)
        record_history(self._session, inventory, survey.facts)
        record_shown_notes(self._session.path, self._inventory)
        return report

    def apply_after_moves(self, new: Collection[str]) -> Report:
        """Apply the inventory after the `new` apps have moved in, and wait for their first rehearsal.

        All nodes are changed without a confirmation of the plan, and `--no-rehearsal` skips the wait. Failed nodes are added
        to the report's troubles.
        """
        if self._settings.names:
            self._keep_other_apps()
        inventory, content = self._read_inventory()
        up = self._create_provisioner(inventory, content)
        is_awaited = self._settings.rehearses
        report = up.apply(up.survey(inventory.nodes), new=new if is_awaited else ())
        self._session.watcher.clear_display()
        return replace(report, troubles=(*(f"{failed.node}: {failed.text}" for failed in report.failed), *report.troubles))

    def has_unapplied_edits(self) -> bool:
        """Tell whether a node that answers lacks a change beyond its network settings and its agent's files."""
        inventory, content = self._read_inventory()
        plan = self._create_provisioner(inventory, content).survey(inventory.nodes).plan
        self._session.watcher.clear_display()
        changes = (change for node in plan.nodes for change in node.changes if change.steps)
        return bool(plan.refusals) or any(change.part not in ("network", "agent") for change in changes)

    def apply_network_part(self, names: Sequence[str]) -> dict[str, str]:
        """Change nothing else on these nodes, and ask nothing. Returns the failures by node."""
        failures = self._create_provisioner(*self._read_inventory()).apply_only_part(names, "network")
        self._session.watcher.clear_display()
        return failures

    def _keep_other_apps(self) -> None:
        self._settings = keep_other_apps(self._session, self._settings)
        self._images.kept = self._settings.installed_files.images

    def _read_inventory(self) -> tuple[Inventory, bytes]:
        """Read the inventory, note its warnings, and return what is to be installed, both parsed and as the text for the
        nodes.

        A reading that was made in advance is used once in place of the file. The stored inventory and warnings are replaced.
        """
        reading = self._unused_reading or read_with_warnings(self._session.path)
        self._unused_reading = None
        self._inventory = reading.inventory
        self._warnings = reading.warnings
        self._own_text = reading.write_for_nodes()
        return self._settings.installed.merge_into(reading.inventory, self._own_text)

    def print_result(self, plan: Plan, report: Report) -> int:
        """Print the result, with what the check of the firewalls has found, and return the exit code."""
        report = replace(report, troubles=(*report.troubles, *self._firewalls.troubles))
        report = replace(report, warnings=(*report.warnings, *self._firewalls.warnings))
        return self._output.print_result(self._inventory, plan, report)

    def _apply(self, up: ClusterProvisioner, survey: Survey, new: Collection[str]) -> Report:
        """Apply the plan, and return its report, whose duration leaves out the time in which the user read the plan.

        `new` names the apps whose first rehearsal is waited for.
        """
        began_s = self._session.pool.working_s() - max(survey.took_s.values(), default=0.0)
        report = up.apply(survey, with_reboots=self._settings.reboot, new=new)
        return replace(report, took_s=self._session.pool.working_s() - began_s)

    def _create_provisioner(self, inventory: Inventory, content: bytes, *, reuses_facts: bool = False) -> ClusterProvisioner:
        return self._provisioners.create(
            self._settings, inventory, content, self._own_text, self._inventory, reuses_facts=reuses_facts
        )

    def _confirm(self, question: str) -> bool:
        """End the progress display, and return whether a trial may run on data that cannot be rolled back."""
        self._session.watcher.clear_display()
        return confirm_irreversible(question, has_flag=self._settings.without_backup, yes=self._settings.yes)

    def _confirm_plan(self, survey: Survey) -> bool:
        """The archive for backups has the list of images, so it follows an adoption without a question."""
        changes = (change for node in survey.plan.nodes for change in node.changes)
        if self._images.adopted and all(change.target.name.startswith((CLUSTER_FILES, PAPER_FILES)) for change in changes):
            return True
        return confirm_plan(self._session, self._settings, survey)


def _refresh_recovery_archive(up: ClusterProvisioner, report: Report) -> Report:
    """Write the archive of the controller's files to the nodes again, and return the report with any failures added.

    This follows an undone update. With the archive from before, a recovery would install the image that has failed.
    """
    failures = up.write_only_files(
        (node.node for node in report.nodes if node not in report.failed), (CLUSTER_FILES, PAPER_FILES)
    )
    troubles = (
        f"backups of {name} refer to the failed image until the next picluster up: {why}" for name, why in failures.items()
    )
    return replace(report, troubles=(*report.troubles, *troubles))
