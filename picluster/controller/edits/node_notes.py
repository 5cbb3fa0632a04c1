"""What nodes note for the day on which one of them gets a new card, and what `up` tells such a card.

which folders have had data          `picluster.controller.edits.folder_needs`
which services await a recovery      `picluster.controller.recovery.procedure`
which volumes have never had data    `picluster.controller.edits.lost_majority`
which images are earlier ones        `picluster.volumes.remote.earlier_images`
which updates were undone            `picluster.controller.cluster.installed_inventory`
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress

from picluster.controller.cluster.installed_inventory import collect_undone_sections
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import EditSituation, Holdings, collect_used_volumes
from picluster.controller.edits.lost_majority import describe_waiting_apps, list_lost_volumes, list_volumes_to_note
from picluster.controller.edits.remote.notes import record_needs, record_new_volumes, record_undone_sections
from picluster.controller.edits.renames import match_edited_services
from picluster.controller.edits.verdict import is_edited
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.errors import ProvisionError
from picluster.provision.nodes.requests import Call, call
from picluster.volumes.edit_steps import request_awaiting
from picluster.volumes.rules.data_marks import Folder, FolderNeed
from picluster.volumes.rules.uncopied_folders import list_uncopied_volumes

HoldingsByNode = Mapping[str, Holdings]


@frozen_dataclass
class NodeNotes:
    """Brings the notes on the nodes up to date during one run of `up`."""

    now: EditSituation
    """The situation before the run."""
    planned: tuple[str, ...]
    """The nodes that the run changes."""
    look: Callable[[Collection[str]], HoldingsByNode]
    """Asks the named nodes for their holdings."""
    step: Callable[[Collection[str], Callable[[str], Call[None]]], None]
    """Has these nodes carry a step out. Raises ProvisionError."""
    who: str

    def describe_missing_data(self) -> Iterator[str]:
        """Yield the plan's notices about services that begin empty, or wait for their earlier data or for a node."""
        yield from describe_waiting_apps(self.now)
        for node in (node for node in self.planned if node in self.now.seen):
            yield from self._make_folder_needs(self.now.seen).describe_missing_data(node)
        yield from (
            f"{service.app_name} waits for its earlier data: picluster recover" for service in self._list_services_to_hold()
        )

    def write_before_services(self) -> list[str]:
        """Tell the nodes which data their folders must have, and hold back the services that await a recovery.

        Returns the services that have waited for the voters, and need not any more. Raises ProvisionError.
        """
        holdings_by_node = self.now.seen
        needs = self._make_folder_needs(self.now.seen)
        guessed = {
            (node, path)
            for node, holdings in holdings_by_node.items()
            for path, need in (holdings.needs or {}).items()
            if need.is_guess
        }
        renamed = {old.name: new.name for old, new in match_edited_services(self.now).items() if old.name != new.name}
        self._send_needs(holdings_by_node, {*self.planned, *(node for node, _ in guessed)}, renamed=renamed)
        new_volumes = {
            node: names
            for node in self.planned
            if node in holdings_by_node
            and (names := list_volumes_to_note(self.now, node)) != holdings_by_node[node].new_volumes
        }
        self.step(new_volumes, lambda node: call(record_new_volumes, self.who, new_volumes[node]))
        held = {node: services for node in holdings_by_node if (services := self._list_services_to_hold_on(node))}
        self.step(held, lambda node: request_awaiting(self.who, held[node]))
        freed_paths = {path for node, path in guessed if path not in needs.collect_binding_needs(node)}
        return [
            service.name for service in self.now.asked.services if freed_paths & {volume.path for volume in service.volumes}
        ]

    def record_undone_updates(self, failed: Collection[str], updated: Collection[str]) -> None:
        """Note on the nodes that the updates of the `failed` services were undone, and delete such notes of the `updated`
        ones.

        A failure to write the notes is ignored.
        """
        situation = self.now
        noted = {
            name: pair
            for holdings in situation.seen.values()
            for name, pair in holdings.undone.items()
            if name not in updated
        }
        sections = noted | collect_undone_sections(situation.seen.values(), failed, situation.text)
        with suppress(ProvisionError):  # a new card would get the failed version, and not start it
            self.step(
                [node for node in situation.changeable if situation.seen[node].undone != sections],
                lambda _: call(record_undone_sections, self.who, sections),
            )

    def mark_folders_with_data(self, *, has_updated: bool) -> tuple[str, ...]:
        """Mark each folder that has data after the services have started, and tell all nodes. Return the error messages.

        Nothing is done unless an update of an app was tried (`has_updated`), an inventory with such folders was edited, a
        folder is unmarked, or the nodes disagree on earlier images.
        """
        holdings_by_node = self.now.seen
        inventory = self.now.asked
        has_folders = any(map(self._make_folder_needs(holdings_by_node).list_plain_volumes, inventory.node_names))
        is_due = has_updated or (
            has_folders and any(is_edited(inventory, holdings) for holdings in holdings_by_node.values())
        )
        if not (
            is_due
            or find_unmarked_folders(inventory, holdings_by_node)
            or len({holdings.earlier_images for holdings in holdings_by_node.values()}) > 1
        ):
            return ()
        try:
            for claims in (True, False)[: 1 + has_folders]:
                holdings_by_node = {
                    node: holdings for node, holdings in self.look(holdings_by_node).items() if holdings.inventory
                }
                self._send_needs(holdings_by_node, holdings_by_node, claims=claims)
        except ProvisionError as error:
            problem = "not every node has saved the list of volumes, so an app might start empty on a new card"
            return (f"{problem}. Run picluster up again: {error}",)
        return ()

    def fetch_unrecorded_volumes(self) -> dict[str, list[str]]:
        """Return by voter of this run the volumes with data of which it has no record, as with a new card or a new vote.

        Such a voter does not count when the volume is next opened. A voter that no longer answers is left out.
        """
        situation = self.now
        copied = (name for name, volume in collect_used_volumes(situation.asked).items() if volume.is_copied)
        names = [name for name in copied if situation.latest_record(name).had_data]
        voters = [node for node in self.planned if node in situation.asked.configuration.voters and node in situation.seen]
        lacking = [node for node in voters if not situation.seen[node].records.keys() >= {*names}]
        seen = self.look(lacking) if lacking else {}
        missing = {node: [name for name in names if name not in holdings.records] for node, holdings in seen.items()}
        return {node: volumes for node, volumes in missing.items() if volumes}

    def _send_needs(
        self,
        holdings_by_node: HoldingsByNode,
        names: Collection[str],
        *,
        claims: bool = False,
        renamed: Mapping[str, str] | None = None,
    ) -> None:
        """Send the notes on folders and earlier images to those of the named nodes whose notes are outdated.

        With `claims`, they also mark their unmarked folders. `renamed` maps old names of services to new ones.
        """
        needs = self._make_folder_needs(holdings_by_node)
        inventory = self.now.asked
        requests = dict[str, Call[None]]()
        noted = {node: node_needs for node in inventory.node_names if (node_needs := needs.collect_noted_needs(node))}
        has_folders = any(map(needs.list_plain_volumes, inventory.node_names))
        earlier_images = frozenset().union(*(holdings.earlier_images for holdings in holdings_by_node.values()))
        for node, holdings in ((node, holdings_by_node[node]) for node in names if node in holdings_by_node):
            own_needs = needs.collect_binding_needs(node)
            others = {other: node_needs for other, node_needs in noted.items() if other != node}
            claim = [
                path
                for path in find_unmarked_folders(inventory, holdings_by_node).get(node, ())
                if claims and path not in own_needs
            ]
            is_up_to_date = (own_needs, others, earlier_images) == (
                holdings.needs or {},
                holdings.others_needs,
                holdings.earlier_images,
            )
            if claim or renamed or not is_up_to_date or (has_folders and holdings.needs is None):
                paths = [volume.path for volume in needs.list_plain_volumes(node)]
                requests[node] = call(
                    record_needs,
                    self.who,
                    own=own_needs,
                    others=others,
                    paths=paths,
                    claim=claim,
                    earlier_images=sorted(earlier_images),
                    renamed=renamed or {},
                )
        self.step(requests, requests.__getitem__)

    def _list_services_to_hold(self) -> list[Service]:
        """Return the services that must not start on a new card before `recover` has given them their data.

        Only single-instance services count. The list is empty if no node has a new card.
        """
        awaited = {name for holdings in self.now.seen.values() for name in holdings.awaited}
        return [
            service
            for service in self.now.asked.services
            if service.run is RunMode.ONCE and self._list_nodes_with_new_cards()
            if service.name in awaited or list_lost_volumes(self.now, service)
        ]

    def _list_services_to_hold_on(self, node: str) -> list[Service]:
        """A node outside this run counts too: a new card's vote can be all that it lacks to start a service empty."""
        if node in self.planned:
            return [*self._list_services_to_hold(), *self._list_renamed_held_services(node)]
        is_set_up = self.now.seen[node].inventory is not None
        return [service for service in self._list_services_to_hold() if is_set_up and list_lost_volumes(self.now, service)]

    def _list_renamed_held_services(self, node: str) -> list[Service]:
        """Return the renamed services that the node holds back under their old names. A new name must not end a hold."""
        awaited = self.now.seen[node].awaited
        return [
            new for old, new in match_edited_services(self.now).items() if old.name in awaited and new.name not in awaited
        ]

    def _list_nodes_with_new_cards(self) -> list[str]:
        """Return the nodes of this run that have no inventory yet."""
        return [node for node in self.planned if node in self.now.seen and self.now.seen[node].inventory is None]

    def _make_folder_needs(self, holdings_by_node: HoldingsByNode) -> FolderNeeds:
        """Return the `FolderNeeds` of the requested inventory, given these holdings."""
        return FolderNeeds(self.now.asked, holdings_by_node, self.now.expects_data)


def find_unmarked_folders(inventory: Inventory, holdings_by_node: HoldingsByNode) -> dict[str, list[str]]:
    """Return by node the paths of the data folders that no start has marked yet.

    An empty folder may never get files, so it counts only on a new card, or if it is the only one of its volume.
    """

    def needs_mark(holdings: Holdings, volume: Volume) -> bool:
        """Return whether the volume's folder on this node is in use, and is not marked yet."""
        is_used = len(volume.nodes) == 1 or holdings.folders.get(volume.path, Folder()).is_filled or not holdings.inventory
        return is_used and (holdings.needs or {}).get(volume.path, FolderNeed(is_guess=True)).is_guess

    paths_by_node = {
        node: [volume.path for volume in list_uncopied_volumes(inventory.services, node) if needs_mark(holdings, volume)]
        for node, holdings in holdings_by_node.items()
    }
    return {node: paths for node, paths in paths_by_node.items() if paths}
