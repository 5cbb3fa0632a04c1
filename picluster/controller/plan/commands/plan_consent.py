"""Asks the owner to confirm a plan of `picluster up`, and each step that runs an older image on newer data."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from picluster.agent.commands.own_machine import confirm_own_machine
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.survey import Survey
from picluster.core.console.dialogue import confirm
from picluster.core.model.services import RunMode
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts
from picluster.provision.versions import Version, VersionChange, stamp_name
from picluster.services.commands.update_consent import confirm_irreversible


def confirm_plan(session: Session, settings: UpSettings, survey: Survey) -> bool:
    """Ask the user to confirm the changes and reboots, and return the answer. Without any, return True and ask nothing.

    Taking services back and rebooting this machine each have their own question. `--yes` agrees neither to an older
    image on newer data, nor to the reboot of this machine.
    """
    plans = [node for node in survey.plan.nodes if not node.problem]
    changed = _summarize_node_names([node.node for node in plans if node.steps])
    rebooted = _summarize_node_names([node.node for node in plans if node.needs_reboot and settings.reboot])
    actions = [f"apply this to {changed}"] if changed else []
    actions += [f"reboot {rebooted} one at a time"] if rebooted else []
    if not _confirm_reverts(settings, survey):
        return False
    if actions and not confirm(f"{' and '.join(actions).capitalize()}?", yes=settings.yes):
        return False
    names = [node.node for node in plans if node.needs_reboot and settings.reboot]
    return not names or confirm_own_machine(session.inventory, names, settings.own_machine, "reboot")


def _confirm_reverts(settings: UpSettings, survey: Survey) -> bool:
    if not survey.plan.reverted_services:
        return True
    question = f"Roll back {' and '.join(survey.plan.reverted_services)}?"
    if list_unconfirmed_older_images(settings, survey):
        return confirm_irreversible(question, has_flag=False, yes=settings.yes)
    return confirm(question, yes=settings.yes)


def list_unconfirmed_older_images(settings: UpSettings, survey: Survey) -> list[str]:
    """A recovery that keeps the versions makes no trial, and nodes start no older image on data without one."""
    is_agreed = settings.allow_older_image or (settings.is_recovery and settings.keeps_versions)
    return [] if is_agreed else list_older_images_on_data(survey)


def _summarize_node_names(nodes: Sequence[str]) -> str:
    """Return up to five names joined by commas, or else their number, as in "7 nodes"."""
    return f"{len(nodes)} nodes" if len(nodes) > 5 else ", ".join(nodes)


def list_older_images_on_data(survey: Survey) -> list[str]:
    """Return those of the plan's `reverted_services` that need the owner's own consent."""
    harmless = {
        name
        for node in survey.plan.nodes
        for change in node.changes
        if (version := change.version)
        for name in (version.goes_back if _follows_other_node(version, survey.facts.values()) else version.harmless_returns)
    }
    return [name for name in survey.plan.reverted_services if name not in harmless]


def _follows_other_node(change: VersionChange, all_facts: Iterable[Facts]) -> bool:
    """Tell whether the shared data has gone back to these images already, as in a rollback that this node has missed."""
    old = change.old.stamp
    names = [stamp_name(service.name) for service in change.new.services]
    stamps = (Version.from_stamp_text(facts.stamps.get(name, "")) for facts in all_facts for name in names)
    return all(service.run is RunMode.ONCE for service in change.new.services) and any(
        stamp.images == change.new.stamp.images and stamp.number > old.number and old.digest in (stamp.replaces or ())
        for stamp in stamps
    )
