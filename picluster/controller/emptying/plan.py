"""Decides which nodes get the apps, replicas and vote of a node that leaves, and finds all that cannot move. Pure."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.controller.edits.holdings import Holdings, collect_used_volumes
from picluster.controller.edits.volume_room import estimate_card_bytes
from picluster.controller.emptying.edits import BACKUPS, Transfer, read_key, read_notes
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import RunMode, Service
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.services import describe_refusal
from picluster.inventory.apps import apps_of
from picluster.inventory.survival import is_attached_device, list_needed_paths, list_possible_hosts
from picluster.inventory.toml.positions import KeyPath
from picluster.services.layers.places import LAYER_VOLUMES
from picluster.volumes.install.volume_space import COPIES

OFF_STATES = (NodeState.SILENT, NodeState.LEFT, NodeState.STARTING)
BY_HAND = "docs/guides/edits.md#change-which-pis-have-the-data"


@frozen_dataclass
class Situation:
    """All that the plan depends on."""

    node: str
    text: str
    inventory: Inventory
    """The owner's file, as parsed from `text`."""
    running: Inventory
    """The same with the services that the Pis run."""
    differences: tuple[str, ...] = ()
    """The sections in which the two differ, such as `volumes.notes`."""
    snapshot: ClusterSnapshot | None = None
    holdings: Mapping[str, Holdings] = field(default_factory=dict)
    """The answers of the nodes that are set up, with the sizes of the leaving node's volumes."""
    devices: Mapping[str, frozenset[str]] = field(default_factory=dict)
    is_gone: bool = False

    def is_alive(self, name: str) -> bool:
        views = self.snapshot.nodes if self.snapshot else ()
        return any(view.name == name and view.state not in OFF_STATES for view in views)

    @property
    def reached(self) -> tuple[str, ...]:
        """The nodes that can be changed, and whose agents run."""
        return tuple(name for name in self.inventory.node_names if name in self.holdings and self.is_alive(name))

    @property
    def busy_addresses(self) -> list[str]:
        """The addresses whose single-instance services run on the leaving node."""
        views = self.snapshot.services if self.snapshot and self.node in self.reached else ()
        addresses = (view.address for view in views if view.run is RunMode.ONCE and self.node in view.active_on)
        return list(dict.fromkeys(filter(None, addresses)))

    @property
    def in_service(self) -> list[str]:
        """The reached members that are neither on standby nor in maintenance."""
        views = self.snapshot.nodes if self.snapshot else ()
        return [
            view.name
            for view in views
            if view.name in self.reached and view.role is Role.MEMBER
            if view.state is not NodeState.STANDBY and view.maintenance_s is None
        ]


@frozen_dataclass
class Group:
    """Services that share an address, and what they have on the leaving node."""

    subject: str
    services: tuple[Service, ...]
    lists: Mapping[KeyPath, tuple[str, ...]]
    volumes: tuple[Volume, ...]
    """Those that the node stores, or has stored until an interrupted run."""

    @property
    def title(self) -> str:
        return join_with_and(list(dict.fromkeys(service.app_name for service in self.services))) or self.subject

    @property
    def single_services(self) -> list[Service]:
        return [service for service in self.services if service.run is RunMode.ONCE]

    @property
    def sections(self) -> set[KeyPath]:
        """The sections of the nodes' inventory that its transfer may change."""
        volumes = (volume for service in self.services for volume in service.volumes)
        return {("addresses", self.subject), *(("volumes", volume.name) for volume in volumes)}


@frozen_dataclass
class EmptyingPlan:
    transfers: tuple[Transfer, ...] = ()
    sections: frozenset[KeyPath] = frozenset()
    """The sections that the Pis get from the owner's file. Other edits wait."""
    volumes: tuple[str, ...] = ()
    """The volumes whose replicas are waited for."""
    vote_heir: str = ""
    lines: tuple[str, ...] = ()
    obstacles: tuple[str, ...] = ()
    """What cannot move, each with its fix. With any, nothing may be changed."""


def plan_emptying(situation: Situation) -> EmptyingPlan:
    """Plan everything but the new place of the backups."""
    notes = read_notes(situation.text, situation.node)
    groups = list_groups(situation.inventory, situation.text, situation.node, situation.busy_addresses)
    installed_names = {service.name for service in situation.running.services}
    installed = [
        group
        for group in groups
        if installed_names & {service.name for service in group.services}
        or situation.running.configuration.find_address(group.subject)
    ]
    chooser = _HeirChooser(situation)
    transfers = []
    lines: list[str] = []
    obstacles = list(_refuse_unapplied_edits(situation, installed, notes))
    for group in groups:
        transfer = replace(notes.get(group.subject) or chooser.plan_transfer(group), lists=group.lists)
        is_direct = situation.node not in situation.reached or any(volume.mirrored for volume in group.volumes)
        transfer = replace(transfer, is_direct=is_direct)
        if transfer.heir and transfer.heir not in situation.reached:
            obstacles.append(f"{transfer.heir} has begun to take over {group.title}, and does not respond. Turn it on")
        has_data = group.volumes or any(key[0] != "addresses" for key in group.lists)
        if has_data or transfer.heir or group.subject in situation.busy_addresses:
            transfers.append(transfer)
            lines += _describe_transfer(situation, group, transfer, chooser.remarks.get(group.subject, ""))
            if group in installed and group.subject not in notes and situation.snapshot:
                obstacles += [obstacle] if (obstacle := _find_obstacle(situation, group, transfer)) else []
    if absence := _explain_absence(situation, installed):
        obstacles = [absence]
    vote_heir = _choose_vote_heir(situation, transfers)
    return EmptyingPlan(
        tuple(transfers),
        frozenset(section for group in installed if group.volumes or group.lists for section in group.sections),
        tuple(volume.name for group in installed if group.single_services for volume in group.volumes),
        vote_heir,
        (*lines, *([f"{vote_heir} gets its vote"] if vote_heir else [])),
        tuple(obstacles),
    )


def predict_replicas(situation: Situation, plan: EmptyingPlan) -> Inventory:
    """Return what the Pis run, with the heirs among the volumes' nodes, so that the backups can keep away from them."""
    heirs = {transfer.subject: transfer.heir for transfer in plan.transfers if transfer.heir}

    def add_heir(service: Service) -> Service:
        heir = heirs.get(service.address or service.name)
        volumes = (replace(volume, nodes=(*volume.nodes, heir)) if heir else volume for volume in service.volumes)
        return replace(service, volumes=tuple(volumes))

    return replace(situation.running, services=tuple(map(add_heir, situation.running.services)))


def list_groups(inventory: Inventory, text: str, node: str, busy_addresses: Collection[str] = ()) -> list[Group]:
    services: dict[str, list[Service]] = defaultdict(list)
    for service in inventory.services:
        services[service.address or service.name].append(service)
    notes = read_notes(text, node)
    content = read_key(text, ())
    groups = []
    for subject in dict.fromkeys((*services, *(floating.name for floating in inventory.configuration.addresses))):
        volumes = tuple(dict.fromkeys(volume for service in services[subject] for volume in service.volumes))
        keys = [("apps", service.app, "nodes") for service in services[subject] if service.app]
        keys += [*(("volumes", volume.name, "nodes") for volume in volumes), ("addresses", subject, "candidates")]
        lists: dict[KeyPath, tuple[str, ...]] = {
            key: tuple(content.get(key[0], {}).get(key[1], {}).get(key[2], ())) for key in keys
        }
        for volume in volumes:
            if not is_within(volume.path, LAYER_VOLUMES):
                lists[*_find_section(inventory, volume), "nodes"] = volume.nodes
        lists = {key: nodes for key, nodes in lists.items() if node in nodes}
        stored = tuple(volume for volume in volumes if node in volume.nodes or subject in notes)
        if lists or stored or subject in busy_addresses:
            groups.append(Group(subject, tuple(services[subject]), lists, stored))
    for name, keys_of_volume in content.get("volumes", {}).items():
        if name not in collect_used_volumes(inventory) and node in keys_of_volume["nodes"]:
            groups.append(Group(f"[volumes.{name}]", (), {("volumes", name, "nodes"): tuple(keys_of_volume["nodes"])}, ()))
    return groups


def list_data_paths(volume: Volume) -> tuple[str, str]:
    return volume.path, f"{COPIES}/{volume.name}/live"


def _find_section(inventory: Inventory, volume: Volume) -> KeyPath:
    """Return the section of the owner's file that has the volume's keys."""
    owners = (app.name for app in apps_of(inventory).values() if ("volumes", volume.name) in app.other_sections)
    return next((("apps", name) for name in owners), ("volumes", volume.name))


def _list_unreplicated(group: Group, node: str) -> list[Volume]:
    return [volume for volume in group.volumes if volume.nodes == (node,) and not volume.is_copied]


# ── heirs ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


class _HeirChooser:
    """Remembers what it has given to each node, so that the replicas are spread, and fit together."""

    def __init__(self, situation: Situation) -> None:
        self._situation = situation
        self._free_bytes = {name: holdings.free.get(COPIES, 0) for name, holdings in situation.holdings.items()}
        self._counts = Counter(name for volume in collect_used_volumes(situation.running).values() for name in volume.nodes)
        self.remarks: dict[str, str] = {}
        """Why a group has no heir although a node was free, by subject."""

    def plan_transfer(self, group: Group) -> Transfer:
        situation = self._situation
        unreplicated = _list_unreplicated(group, situation.node) if group.single_services else []
        sections = tuple(_find_section(situation.inventory, volume) for volume in unreplicated)
        return Transfer(group.subject, self._choose_heir(group), sections)

    def _choose_heir(self, group: Group) -> str:
        situation = self._situation
        free = [name for name in situation.in_service if any(name not in nodes for nodes in group.lists.values())]
        fitting = [name for name in free if self._estimate_bytes(group, name) <= self._free_bytes[name]]
        if free and not fitting:
            roomiest = max(free, key=self._free_bytes.__getitem__)
            needed = format_size(self._estimate_bytes(group, roomiest))
            self.remarks[group.subject] = f"it needs {needed}, and {roomiest} has {format_size(self._free_bytes[roomiest])}"
        backup = situation.running.backup

        def rank(name: str) -> tuple[int, ...]:
            listed_count = sum(name in nodes for nodes in group.lists.values())
            has_backups = backup is not None and backup.node == name
            is_voter = name in situation.inventory.configuration.voters
            return listed_count, bool(_find_lack(situation, group, name)), has_backups, self._counts[name], is_voter

        heir = min(fitting, key=rank, default="")
        if heir:
            self._free_bytes[heir] -= self._estimate_bytes(group, heir)
            self._counts[heir] += len(group.volumes)
        return heir

    def _estimate_bytes(self, group: Group, heir: str) -> int:
        """Data whose size is unknown counts as none: the node stays in any case until the replica is complete."""
        total_bytes = 0
        for volume in (volume for volume in group.volumes if heir not in volume.nodes and group.single_services):
            sizes = (
                holdings.filled.get(path, 0)
                for holdings in self._situation.holdings.values()
                for path in list_data_paths(volume)
                if path not in holdings.unmeasured
            )
            data_bytes = max(sizes, default=0)
            total_bytes += estimate_card_bytes(replace(volume, nodes=(*volume.nodes, heir)), heir, data_bytes)
            total_bytes += 0 if volume.is_copied else data_bytes  # it is copied out of the temporary replica
        return total_bytes


def _find_lack(situation: Situation, group: Group, name: str) -> str:
    """Return a device or share of the group that a new node is not known to have, or "".

    A serial port there may be another device of the same name.
    """
    for service in group.services:
        for device in (*service.devices, *filter(is_attached_device, list_needed_paths(service))):
            if is_attached_device(device) or device not in situation.devices.get(name, ()):
                return device
        mounts = [mount for mount in situation.holdings[name].mounts if mount != "/"]
        for share in service.container.shares if service.container else ():
            if not any(is_within(share, mount) for mount in mounts):
                return share
    return ""


def _choose_vote_heir(situation: Situation, transfers: Sequence[Transfer]) -> str:
    """Return the node that keeps the number of votes odd, or ""."""
    configuration = situation.inventory.configuration
    if situation.node not in configuration.voters or len(configuration.electorate) % 2 == 0:
        return ""
    views = situation.snapshot.nodes if situation.snapshot else ()
    degraded = {view.name for view in views if view.state is NodeState.DEGRADED}
    heirs = {transfer.heir for transfer in transfers}
    spare = (name for name in situation.reached if name not in configuration.voters)
    return min(spare, key=lambda name: (name in degraded, name not in heirs), default="")


# ── what cannot move ────────────────────────────────────────────────────────────────────────────────────────────────────


def _explain_absence(situation: Situation, groups: Sequence[Group]) -> str:
    """Return why nothing can be handed over, or ""."""
    node = situation.node
    backup = situation.running.backup
    names = [group.title for group in groups if group.volumes and any(key[0] != "addresses" for key in group.lists)]
    names += ["the backups"] if backup and backup.node == node else []
    if not names:
        return ""
    has_data = f"it has {join_with_and(names)}"
    if situation.snapshot is None:
        return f"{has_data}, and no agent responds. Turn the Pis on, or run picluster up"
    if situation.is_gone and situation.is_alive(node):
        return f"{has_data}, and the other Pis still hear it. Turn it off, or omit --gone"
    if not situation.is_gone and node not in situation.reached:
        return f"{has_data}, and does not respond. Turn it on. If it is permanently off, add --gone"
    return ""


def _refuse_unapplied_edits(situation: Situation, groups: Sequence[Group], notes: Mapping[str, Transfer]) -> Iterator[str]:
    """The Pis get whole sections, so an edit of the same section cannot wait. What an interrupted run has written may."""
    node = situation.node
    touched = {section for group in groups for section in group.sections}
    touched |= {
        ("volumes", name) for name, volume in collect_used_volumes(situation.running).items() if node in volume.nodes
    }
    touched -= {section for group in groups if group.subject in notes for section in group.sections}
    names = [name for name in situation.differences if tuple(name.split(".", 1)) in touched]
    places = {inventory.backup and inventory.backup.node for inventory in (situation.inventory, situation.running)}
    if node in places and len(places) > 1 and BACKUPS not in notes:
        names.append("backup")
    if names:
        yield f"your edits of {join_with_and([f'[{name}]' for name in names])} are not applied yet. Run picluster up"


def _find_obstacle(situation: Situation, group: Group, transfer: Transfer) -> str:
    """Return why the group cannot do without the node, with the fix, or ""."""
    node = situation.node
    title = group.title
    only_copies = [volume for volume in group.volumes if volume.nodes == (node,)]
    if only_copies and node not in situation.reached:
        return f"only {node} had the data of {title}. Restore it on another Pi with picluster recover, or remove the app"
    for app in (app for app in apps_of(situation.inventory).values() if app.name in {one.app for one in group.services}):
        if app.node_folders:
            return f"{app.name} uses {app.node_folders[0]} of {node}. Copy that folder to another Pi, and change its `nodes`"
    for volume in only_copies:
        if volume.disk_on(node):
            return f"{title} has its only data on the disk {volume.disk_on(node)}. Give it a replica first: {BY_HAND}"
        if not group.single_services or not transfer.heir or transfer.is_direct:
            return f"only {node} has the data of {title}, and no other Pi can take it. Add a Pi, or see {BY_HAND}"
    if not transfer.heir and any(volume.mirrored for volume in group.volumes):
        return f'the mirror of {title} needs two Pis. Add one with room for it, or set keep = "60 s" and run picluster up'
    if transfer.unreplicated and (off := [name for name in situation.inventory.node_names if name not in situation.reached]):
        return f"{title} has no replica, and moving such data needs all Pis. Turn on {join_with_and(off)}"
    return _explain_no_host(situation, group, transfer) or _explain_closed_volumes(situation, group)


def _explain_no_host(situation: Situation, group: Group, transfer: Transfer) -> str:
    assert situation.snapshot is not None
    if not group.single_services:
        return ""
    hosts = [
        name
        for name in situation.inventory.node_names
        if name != situation.node
        if all(name in list_possible_hosts(situation.inventory, service) for service in group.single_services)
    ]
    refusals = [
        describe_refusal(situation.snapshot, group.subject, name)
        if name in situation.in_service
        else f"{name} is not in service"
        for name in hosts
    ]
    if not all(refusals):
        return ""
    if transfer.heir and not transfer.is_direct:
        if not (lack := _find_lack(situation, group, transfer.heir)):
            return ""
        place = f"Provide it on {hosts[0]}" if hosts else f"Provide it on {transfer.heir}, and change `nodes`: {BY_HAND}"
        return f"{group.title} needs {lack}. {place}"
    return f"no other Pi can run {group.title}{''.join(f'; {refusal}' for refusal in refusals)}. See picluster ps"


def _explain_closed_volumes(situation: Situation, group: Group) -> str:
    """Only a volume that is in use sends its data."""
    assert situation.snapshot is not None
    active = {view.name for view in situation.snapshot.services if view.active_on}
    for volume in group.volumes:
        users = [service for service in group.single_services if volume in service.volumes]
        if users and not active & {service.name for service in users}:
            app = users[0].app_name
            return f"{app} is not running, so its data cannot be copied. Start it: picluster services start {app}"
    return ""


# ── words ───────────────────────────────────────────────────────────────────────────────────────────────────────────────


def _describe_transfer(situation: Situation, group: Group, transfer: Transfer, remark: str) -> Iterator[str]:
    node = situation.node
    heir = transfer.heir
    moves = group.subject in situation.busy_addresses
    parts = []
    if transfer.unreplicated:
        parts.append(f"moves to {heir} with its data, and stops three times for that")
    elif remark:
        parts.append(f"no Pi has room for its replica: {remark}")
    elif not heir:
        parts += [] if moves else ["stays on its other Pis"]
    elif group.single_services and group.volumes:
        has_disk = any(volume.disk_on(node) for volume in group.volumes)
        parts.append(f"{heir} gets its replica{', on the card instead of a disk' if has_disk else ''}")
    else:
        parts.append(f"{heir} takes its place{', with data of its own' if group.volumes else ''}")
    if moves and not transfer.unreplicated:
        parts.append("it restarts on another Pi")
    if any(volume.mirrored for volume in group.volumes):
        parts.append("it stops briefly for the new mirror")
    if heir in situation.holdings and (lack := _find_lack(situation, group, heir)):
        parts.append(f"{heir} can run it only with {lack}")
    yield f"{group.title}: {'; '.join(parts)}"
