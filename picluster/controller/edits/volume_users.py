"""Finds the services that use a volume, and what an edit of the volume requires of them."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import Finding, RefusalCode, RequiredNodes, RequiredStop
from picluster.controller.edits.holdings import EditSituation, runners
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service
from picluster.provision.plan import Refusal


def list_installed_users(situation: EditSituation, name: str) -> list[Service]:
    """Return the installed services that use the named volume."""
    return [service for service in situation.installed_services if any(volume.name == name for volume in service.volumes)]


def list_requested_users(situation: EditSituation, volume: Volume) -> list[Service]:
    """Return the services of the requested inventory that use the volume."""
    return [service for service in situation.asked.services if volume in service.volumes]


def require_stop(situation: EditSituation, name: str, change: str, nodes: tuple[str, ...]) -> Iterator[Finding]:
    """Yield findings that require `nodes` for the change, and stop the installed services that use the named volume."""
    yield RequiredNodes(name, change, nodes)
    yield from (RequiredStop(service.name) for service in list_installed_users(situation, name))


def refuse_unfit_first_node(situation: EditSituation, volume: Volume) -> Iterator[Refusal]:
    """Yield a refusal if the first node of a copied volume cannot run its service. The volume begins when a service opens it
    there."""
    first = volume.nodes[0]
    for service in list_requested_users(situation, volume) if volume.is_copied else ():
        is_runner = first in runners(situation.asked, service)
        if why := situation.unable.get((first, service.name), "") if is_runner else "it is not one of the service's nodes":
            reason = f"{volume.name} would start on {first}, which cannot run {service.name}: {why}"
            advice = f"Allow {first} to run the service, run picluster up, then change it back"
            yield Refusal(RefusalCode.NO_NODE, volume.name, reason, advice)
