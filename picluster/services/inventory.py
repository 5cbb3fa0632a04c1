"""The sections `[services.NAME]`: the services of the cluster, and the floating address that each follows."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Configuration, FloatingAddress, Inventory, Role
from picluster.core.model.services import RunMode, Service
from picluster.core.model.timing import LONGEST_LEASE_MS, Timing, derive_address_timing
from picluster.inventory.app_parts import group_services_into_apps
from picluster.inventory.apps import AppSource, apps_of, part_name
from picluster.inventory.failover import SHORTEST_LEASE_MS
from picluster.inventory.section import Section
from picluster.inventory.service_spec import PLAIN_KEYS, ServiceSpec
from picluster.inventory.stored import SOURCE as INSTALLED_SOURCE
from picluster.inventory.value_reader import Table, quote_value, suggest_option
from picluster.services.containers.addresses import explain_unusable_address
from picluster.services.containers.option_checks import find_option_problems
from picluster.services.layers.standalone import place_own_layers
from picluster.services.name_service.dhcp import add_dhcp_settings
from picluster.services.name_service.name_records import add_node_records
from picluster.services.old_addresses import section as old_addresses
from picluster.services.old_addresses.ports import explain_too_many_addresses
from picluster.services.sections.reader import read_spec
from picluster.services.sections.resolution import resolve_service
from picluster.services.sections.validation import check_placement, check_spec
from picluster.volumes.inventory import read_volumes

ONCE_LEASE_MS = 4_000
"""Lease of an address with a `once` service, if the inventory sets none: the time after a power cut until another node may
start the service. The service must be stopped, if necessary killed, before the lease ends."""
SHORTEST_ONCE_LEASE_MS = 3_000
SSH_PORT = 22


def warn_of_services(_root: Table, sections: Mapping[str, Table], services: Sequence[Service], inventory: Inventory) -> None:
    """Record warnings in `sections` about settings that are accepted, although they have no effect or cannot work. These are
    a container on port 22, doubtful options of Podman, doubtful entries of `after`, and useless copies of a volume."""
    by_name = {service.name: service for service in services}
    for service in services:
        section = sections[service.name]
        if service.container and any((port.number, port.protocol) == (SSH_PORT, "tcp") for port in service.ports):
            text = "port 22 is used by the node's SSH server, which picluster needs"
            section.warn("ports", text, 'Choose another port, such as "2222:22"')
        for doubt in find_option_problems(service.container) if service.container else ():
            section.warn(*doubt)
        if problem := explain_unusable_address(inventory, service):
            section.warn("address", *problem)
        _warn_of_order(section, service, [by_name[name] for name in service.after if name in by_name])
        _warn_of_useless_copies(section, service, services)


def _warn_of_useless_copies(section: Table, service: Service, services: Sequence[Service]) -> None:
    """Warn if the service's volume is copied, although another volume at its address ties it to one node."""
    volumes_at_address = (volume for other in services if other.address == service.address for volume in other.volumes)
    copied = [volume.name for volume in service.mounted_volumes if volume.name in service.moving_volumes]
    if copied and (pinned := next((volume for volume in volumes_at_address if len(volume.nodes) == 1), None)):
        problem = f"{copied[0]} is replicated, but {pinned.name} pins {service.name} to {pinned.nodes[0]}"
        section.warn("volumes", problem, f'Give [volumes.{pinned.name}] the same nodes and set keep = "10 s"')


def _warn_of_order(section: Table, service: Service, earlier: Sequence[Service]) -> None:
    """Warn if a container will not wait for the `earlier` services that its `after` names.

    Other units get no warning, since a unit from a package may have an order of its own.
    """
    for other in earlier if service.container else ():
        if {service.run, other.run} != {RunMode.ONCE} or other.address != service.address:
            problem = f"{service.name} does not wait for {other.name}"
            section.warn("after", problem, "Only single-instance services that share an address start in order")


def _resolve_services(
    sections: Mapping[str, Table], specs: Iterable[ServiceSpec], volumes: Mapping[str, Volume], inventory: Inventory
) -> Iterator[Service]:
    """Turn the specs into services, and record their mistakes in `sections`.

    A spec with an unknown address, or with neither a unit nor a container, is left out, since it cannot be checked against
    the others. `volumes` has the volumes that specs may use, by name.
    """
    addresses = {floating.name: floating.address for floating in inventory.configuration.addresses}
    for spec in specs:
        section = sections[spec.name]
        if spec.address is not None and spec.address not in addresses:
            fix = (
                suggest_option(spec.address, tuple(addresses)) if addresses else f"Add a section [addresses.{spec.address}]"
            )
            section.add("address", f"{quote_value(spec.address)} is not a floating address", fix)
            continue
        address = addresses[spec.address] if spec.address and spec.run is RunMode.ONCE else None
        held_address = str(address) if address and address.version == 4 else ""
        check_spec(section, spec, volumes, held_address)
        if spec.unit or spec.container:
            yield resolve_service(spec, volumes, held_address)


def _check_services(
    sections: Mapping[str, Table], services: Sequence[Service], members: Sequence[str], configuration: Configuration
) -> None:
    """Check the services' networks, units, order and placement against each other, and record mistakes in `sections`. With
    the gateway as tie-breaker, every single-instance service is a mistake.

    `members` are the nodes that can run services without an address.
    """
    _check_networks(sections, services)
    _check_units(sections, services)
    _check_order(sections, services)
    candidates = {floating.name: floating.candidate_names for floating in configuration.addresses}
    check_placement(sections, {service: candidates[service.address] if service.address else members for service in services})
    for service in services:
        if configuration.tie_breaker and service.run is RunMode.ONCE:
            problem = 'two_node = "gateway" cannot prevent two running instances: the gateway may answer both Pis'
            fix = 'Add a witness as the third voter ([nodes.NAME] with role = "witness") and delete two_node'
            sections[service.name].add("run", problem, fix)


def _expand_after(service: Service, services: Sequence[Service]) -> tuple[str, ...]:
    """Return the service's `after` as names of services. Another app stands for its main parts, and `app/part` for one."""
    apps = group_services_into_apps(other for other in services if other.app != service.app)
    names = {other.name for other in services}

    def expand_name(name: str) -> list[str]:
        """Return the names of the services that one entry of `after` stands for."""
        app, slash, part = name.partition("/")
        if slash and part_name(app, part) in names:
            return [part_name(app, part)]
        return [part.name for part in apps[name].main] if name in apps and name not in names else [name]

    return tuple(dict.fromkeys(other for name in service.after for other in expand_name(name)))


def adapt_addresses_to_services(
    addresses: Sequence[FloatingAddress], sections: Mapping[str, Table], services: Sequence[Service], timing: Timing
) -> tuple[FloatingAddress, ...]:
    """Return the addresses with what their services require: lease timing of their own, and the nodes that keep the data.

    `sections` has each address's inventory table by name. `lease_ms` is read from it, and mistakes are recorded in it.
    """
    once_addresses = {service.address for service in services if service.run is RunMode.ONCE}
    copied_addresses = {service.address for service in services if service.moving_volumes}
    first_homes = {
        service.address: node
        for service in sorted(services, key=lambda service: bool(service.mounted_volumes))
        for volume in service.mounted_volumes or service.volumes
        if volume.is_copied
        for node in volume.nodes[:1]
    }
    return tuple(
        replace(
            floating,
            first_home=first_homes.get(floating.name, ""),
            once=floating.name in once_addresses,
            copied=floating.name in copied_addresses,
            timing=_read_address_timing(floating, sections[floating.name], once_addresses, timing),
            homes=_list_candidates_with_data(
                floating, [service for service in services if service.address == floating.name]
            ),
        )
        for floating in addresses
    )


def _list_candidates_with_data(floating: FloatingAddress, services: Sequence[Service]) -> tuple[str, ...]:
    """Return the address's candidates that have the data of all these services, or () if every candidate has it."""
    nodes_with_data = [
        name for name in floating.candidate_names if not any(service.describe_missing_data(name) for service in services)
    ]
    return tuple(nodes_with_data) if len(nodes_with_data) < len(floating.candidates) else ()


def _read_address_timing(
    floating: FloatingAddress, section: Table, once_addresses: Collection[str | None], timing: Timing
) -> Timing | None:
    """Return the timing that follows from the address's `lease_ms`, or None if the cluster's timing applies.

    An address with a single-instance service has its own default, and too short a lease is recorded as a mistake.
    `once_addresses` has the names of those addresses.
    """
    runs_once = floating.name in once_addresses
    lease_ms = section.read_integer(
        "lease_ms", SHORTEST_LEASE_MS, LONGEST_LEASE_MS, ONCE_LEASE_MS if runs_once else timing.lease_ms
    )
    if runs_once and lease_ms < SHORTEST_ONCE_LEASE_MS:
        problem = f"{lease_ms} ms is too short to stop a single-instance service"
        section.add(
            "lease_ms", problem, f"Use {SHORTEST_ONCE_LEASE_MS} or more, or omit it for the default of {ONCE_LEASE_MS}"
        )
    return derive_address_timing(timing, lease_ms) if lease_ms != timing.lease_ms else None


def _check_networks(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Record a mistake for each container that joins the network of a container that does not move with it.

    `sections` has each service's inventory table by name, and receives the mistakes.
    """
    containers = {(service.name, service.address, service.run) for service in services if service.container}
    for service in services:
        network_owner = service.container.network_owner if service.container else ""
        if network_owner and (
            service.run is not RunMode.ONCE or (network_owner, service.address, RunMode.ONCE) not in containers
        ):
            problem = f"{quote_value(network_owner)} is not a container that moves with {service.name}"
            sections[service.name].add(
                "network", problem, "Choose a container with the same address; both must be single-instance"
            )


def _check_units(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Record a mistake for each service whose systemd unit already belongs to another service.

    `sections` has each service's inventory table by name, and receives the mistakes.
    """
    owners: dict[str, str] = {}
    for service in services:
        if service.unit in owners:
            problem = f"{service.unit} is already the unit of {owners[service.unit]}"
            sections[service.name].add("unit", problem, "Delete one of the two sections")
        owners.setdefault(service.unit, service.name)


def _check_order(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Record a mistake if `after` names no service, or if a service waits for itself through a cycle.

    `sections` has each service's inventory table by name, and receives the mistakes. Only the first cycle is reported.
    """
    after = {service.name: service.after for service in services}
    for service in services:
        for name in service.after:
            if name not in sections:
                problem = f"{quote_value(name)} is not a service"
                sections[service.name].add("after", problem, suggest_option(name, tuple(sections)))
    for name, dependencies in after.items():
        reached = set()
        unvisited = [*dependencies]
        while unvisited:
            other = unvisited.pop()
            if other not in reached:
                reached.add(other)
                unvisited += after.get(other, ())
        if name in reached:
            sections[name].add("after", f"{name} waits for itself", "Remove one of the services from the loop")
            return


def add_services_to_inventory(root: Table, inventory: Inventory) -> Inventory:
    """Read and check the sections of services and volumes, and return the inventory with them.

    Its floating addresses are adapted to the services, and DNS and DHCP services get their generated files. Mistakes and
    warnings are recorded in the sections of `root`.
    """
    configuration = old_addresses.limit_sites_to_listed_ports(inventory)
    members = [node.name for node in inventory.nodes if node.role is Role.MEMBER]
    volumes = read_volumes(root.named_sections("volumes", "home"), members)
    sections = root.named_sections("services", "dns")
    compose_specs = {spec.name: spec for app in apps_of(inventory).values() for spec in app.specs}
    specs = {name: read_spec(section, compose_specs.get(name) or ServiceSpec(name)) for name, section in sections.items()}
    services = tuple(_resolve_services(sections, place_own_layers(specs.values(), volumes), volumes, inventory))
    services = tuple(
        replace(service, after=_expand_after(service, services)) if service.after else service for service in services
    )
    _check_services(sections, services, members, configuration)
    warn_of_services(root, sections, services, inventory)
    services = tuple(
        add_node_records(service, specs[service.name].local_domain, sections[service.name], inventory.nodes)
        for service in services
    )
    addresses = adapt_addresses_to_services(
        configuration.addresses, root.named_sections("addresses", "web"), services, configuration.timing
    )
    configuration = replace(configuration, addresses=addresses)
    settings = tuple(
        replace(setting, specs=tuple(specs[spec.name] for spec in setting.specs))
        if isinstance(setting, AppSource)
        else setting
        for setting in inventory.settings
    )
    inventory = replace(inventory, configuration=configuration, services=services, settings=settings)
    # A stored inventory may exceed this limit, and `up` has to read it to replace it.
    if root.findings.source != INSTALLED_SOURCE and (excess := explain_too_many_addresses(inventory)):
        root.findings.add((old_addresses.KEY,), *excess)
    return add_dhcp_settings(inventory, specs, sections)


def amend_text(inventory: Inventory, text: str, source: str) -> str:
    """Return the text with a volume for the data that the images of containers declare."""
    if not any(service.container for service in inventory.services):
        return text
    from picluster.inventory.files import read_images_beside  # noqa: PLC0415  it imports the loader

    if not (notes := read_images_beside(source)):
        return text
    from picluster.services.containers.image_volumes import add_image_volumes  # noqa: PLC0415  daemons do not need it

    return add_image_volumes(inventory, text, notes)


def amend_export(inventory: Inventory, exported: dict[str, Any]) -> None:
    """Replace the container of each service in the `exported` inventory by its public JSON form."""
    from picluster.services.containers.json_form import export_container  # noqa: PLC0415  daemons do not need it

    for service, fields in zip(inventory.services, exported["services"], strict=True):
        fields["container"] = service.container and export_container(service.container)


PART = Section(
    keys={
        "": ("services", old_addresses.KEY),
        **old_addresses.KEYS,
        "services.*": (
            *("unit", "run", "address", "packages", "files", "secrets", "after", "devices", "check"),
            *("node_files", "local_domain", "dhcp_range"),
            *("image", "command", "network", "ports", "environment", "volumes", "options", "ready", "oneshot", "dump"),
            *("ports_at", "shares", "app", "restart", "seeds", "door_ports", "container"),
            *(key.name for key in PLAIN_KEYS.values()),
        ),
        "services.*.check": ("tcp", "http", "dns", "command", "inside", "every_s", "timeout_s", "failures"),
    },
    kind=old_addresses.OldAddresses,
    exported=old_addresses.KEY,
    read=old_addresses.read_old_addresses,
    complete=add_services_to_inventory,
    amend_export=amend_export,
    amend=amend_text,
)
