"""Finds the steps of a plan that would run an older image on data which a newer one wrote."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.controller.plan.up import Survey
from picluster.core.model.services import RunMode
from picluster.provision.facts import Facts
from picluster.provision.versions import Version, VersionChange, stamp_name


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
