"""Names the apps that restart only because an edit takes their address to another node."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.controller.edits.findings import Finding, Notice, join_unique_names
from picluster.controller.edits.holdings import DataMigration, EditSituation, FirstStart, runners
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service


def describe_moved_neighbours(situation: EditSituation, findings: Sequence[Finding]) -> Iterator[Notice]:
    """`findings` are those of the other rules, which tell where data will be."""
    single_services = [service for service in situation.asked.services if service.run is RunMode.ONCE]
    for holder, holdings in situation.seen.items():
        installed = holdings.inventory.services if holdings.inventory else ()
        places = {(old.name, old.address) for old in installed if old.name in holdings.containers}
        running = [service for service in single_services if (service.name, service.address) in places]
        for service in (service for service in single_services if service not in installed):
            others = [
                other.app_name
                for other in running
                if other.address == service.address and other.app_name != service.app_name
            ]
            if others and (why := _explain_obstacle(situation, findings, service, holder)):
                verb = "restart" if len(set(others)) > 1 else "restarts"
                yield Notice(
                    f"{join_unique_names(others)} {verb} on another node when the address {service.address} moves: "
                    f"{service.app_name} cannot start on {holder} because {why}"
                )


def _explain_obstacle(situation: EditSituation, findings: Sequence[Finding], service: Service, holder: str) -> str:
    """Return why the address has to leave the holder. It stays if no other node could run the service either."""
    able = [node for node in runners(situation.asked, service) if (node, service.name) not in situation.unable]
    if holder not in able:
        return f"only {join_unique_names(able)} can run it" if able else ""
    sources = [start.node for start in findings if isinstance(start, FirstStart) and start.service == service.name]
    sources += [_find_source(situation, findings, volume, holder) for volume in service.volumes if volume.is_copied]
    return next((f"its data is on {source}" for source in sources if source not in ("", holder)), "")


def _find_source(situation: EditSituation, findings: Sequence[Finding], volume: Volume, holder: str) -> str:
    """Return the node on which the volume has to be opened, or an empty string if the holder may do that."""
    if any(isinstance(carry, DataMigration) and carry.to == volume for carry in findings):
        return volume.nodes[0]
    if (record := situation.latest_record(volume.name)).turn:
        return "" if holder in record.current else join_unique_names(record.current)
    has_files = any(situation.seen[node].has_data(volume.path) for node in volume.nodes if node in situation.seen)
    return volume.nodes[0] if has_files else ""
