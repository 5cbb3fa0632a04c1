"""Services whose data belongs together: they are updated, rolled back, backed up, restored and rehearsed as one.

These are services that share a volume, the parts of an app, and services that `after` joins at one address: an app keeps its
data in a database that is another service.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.core.frozen import cache_by_identity, frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service


@frozen_dataclass
class ServiceGroup:
    """Services whose data belongs together, and which are updated, backed up and restored as one."""

    name: str
    """The alphabetically first name among the group's services."""
    services: tuple[Service, ...]
    """The services of the group, in the order of their start."""
    outside: tuple[Service, ...] = ()
    """Other services that these need, and that may have data."""

    @property
    def app_name(self) -> str:
        """What messages call the group: its app, or else its first service."""
        return self.services[0].app or self.name

    @property
    def volumes(self) -> tuple[Volume, ...]:
        """The volumes of all services in the group, without duplicates."""
        return tuple(dict.fromkeys(volume for service in self.services for volume in service.volumes))

    @property
    def run(self) -> RunMode:
        """Whether the group's services are single-instance or run on every node."""
        return self.services[0].run


def group_services_by_data(services: Sequence[Service]) -> list[ServiceGroup]:
    """Divide services into groups whose data belongs together, and return the groups in the order of their start. Two
    services belong together if they share a volume, or share an address and one may keep data in the other."""
    ordered = sort_by_start_order(services)
    users_by_volume: dict[str, set[str]] = {}
    by_address: dict[str | None, list[Service]] = {}
    for service in services:
        by_address.setdefault(service.address, []).append(service)
        for volume in service.volumes:
            users_by_volume.setdefault(volume.name, set()).add(service.name)
    name_sets: list[set[str]] = []
    for service in ordered:
        names = {service.name}.union(*(users_by_volume[volume.name] for volume in service.volumes))
        names.update(other.name for other in by_address[service.address] if _may_keep_data_in(service, other))
        unrelated_sets = [members for members in name_sets if members.isdisjoint(names)]
        name_sets = [*unrelated_sets, names.union(*(members for members in name_sets if not members.isdisjoint(names)))]
    return [_build_group(ordered, names) for names in name_sets]


def group_of(services: Sequence[Service], name: str) -> ServiceGroup:
    """Return the group of services whose data belongs together with that of `name`, which must be one of `services`."""
    return _map_groups(tuple(services))[name]


@cache_by_identity
def _map_groups(services: tuple[Service, ...]) -> Mapping[str, ServiceGroup]:
    return {service.name: group for group in group_services_by_data(services) for service in group.services}


def _may_keep_data_in(service: Service, other: Service) -> bool:
    """Return whether a service may keep data in `other`: both are single-instance, and the service starts after `other`
    or is in the same app."""
    is_needed = other.name in service.after or other.app == service.app != ""
    return is_needed and service.run is other.run is RunMode.ONCE


def _build_group(ordered: Sequence[Service], names: set[str]) -> ServiceGroup:
    """Return the group of the named services, with their dependencies outside it that may have data."""
    members = tuple(service for service in ordered if service.name in names)
    dependency_names = {name for service in members for name in service.after} - names
    outside = tuple(other for other in ordered if other.name in dependency_names and (other.volumes or other.container))
    return ServiceGroup(min(names), members, outside)


def sort_by_start_order(services: Sequence[Service]) -> list[Service]:
    """Return the services sorted so that each follows those that it starts after. A cycle is broken in the given order."""
    unordered = {service.name: service for service in services}
    ordered = []
    while unordered:
        ready = (name for name, service in unordered.items() if unordered.keys().isdisjoint(service.after))
        ordered.append(unordered.pop(next(ready, next(iter(unordered)))))
    return ordered
