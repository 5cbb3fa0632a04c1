"""Asks the owner to confirm a plan of `picluster up`."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.agent.commands.own_machine import confirm_own_machine
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.older_images import list_older_images_on_data
from picluster.controller.plan.up import Survey
from picluster.core.console.dialogue import confirm
from picluster.provision.commands.ssh_session import Session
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
