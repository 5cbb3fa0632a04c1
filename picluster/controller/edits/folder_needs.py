"""Which folders have had data, by what all nodes have noted. A node with a new card learns it before any service starts."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from picluster.controller.edits.holdings import Holdings
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service
from picluster.volumes.rules.admission import Admission, Need, Source, StartVerdict, admit
from picluster.volumes.rules.data_marks import Folder, FolderNeed
from picluster.volumes.rules.uncopied_folders import build_folder_need, build_folder_source, list_uncopied_volumes


@frozen_dataclass
class FolderNeeds:
    """Decides from the nodes' notes which data each plain folder must have before its service may start."""

    inventory: Inventory
    seen: Mapping[str, Holdings]
    expects_data: bool = False
    """Whether new cards are known to replace earlier ones, also if no node is left that could tell."""

    def list_plain_volumes(self, node: str) -> list[Volume]:
        """Return the volumes without copies that the node has, gets, or has left behind. For a new card, the inventories of
        the other nodes count too."""
        holdings = self.seen.get(node, Holdings())
        installed = (
            [holdings.inventory]
            if holdings.inventory
            else [other.inventory for other in self.seen.values() if other.inventory]
        )
        in_use = [
            volume
            for inventory in (self.inventory, *installed)
            for volume in list_uncopied_volumes(inventory.services, node)
        ]
        removed = (volume for other in self.seen.values() for volume in other.left.values())
        return list(
            dict.fromkeys((*in_use, *(volume for volume in removed if node in volume.nodes and not volume.is_copied)))
        )

    def collect_noted_needs(self, node: str) -> dict[str, FolderNeed]:
        """Return by path what data the node's folders are known to have had. The other nodes are to store this."""
        return {
            volume.path: need for volume in self.list_plain_volumes(node) if (need := self._find_noted_need(node, volume))
        }

    def collect_binding_needs(self, node: str) -> dict[str, FolderNeed]:
        """Return by path what data a service has to find in the node's folders to start. The node must have answered."""
        holdings = self.seen[node]
        needs = self.collect_noted_needs(node)
        for volume in self.list_plain_volumes(node):
            own_need = (holdings.needs or {}).get(volume.path)
            need = needs.get(volume.path)
            if holdings.inventory and need and not need.identity and own_need is None:
                del needs[volume.path]  # it has its old card, and gets its mark now
            elif need and own_need is None and self._may_begin_empty(node, volume, need):
                del needs[volume.path]
            elif need is None and (holdings.inventory is None or own_need) and not self._witnesses:
                needs |= self._guess_need(volume)
        return needs

    def may_be_in_backups(self, volume: Volume) -> bool:
        """Return whether a surviving backup may have earlier data of the volume, even if no node knows of such data."""
        has_had_data = self.expects_data or any(map(knows_of_data, self.seen.values()))
        return has_had_data and self.has_surviving_repository(volume)

    def has_surviving_repository(self, volume: Volume) -> bool:
        """Return whether the volume's backups, if it had any, are in a place that was not on a replaced card."""
        backup = self.inventory.backup
        is_repository_gone = backup is None or (
            not backup.also and backup.node in self.seen and not self.seen[backup.node].inventory
        )
        return not is_repository_gone and self._is_backed_up(volume)

    def assess_folder(self, node: str, volume: Volume) -> tuple[Source, Need | None]:
        """Return the data that the volume's folder has on the node, and the data that it must have (None: any). The node
        must have answered."""
        folder = self.seen[node].folders.get(volume.path, Folder())
        need = self.collect_binding_needs(node).get(volume.path)
        return build_folder_source(node, volume.path, folder, need), build_folder_need(node, folder, need)

    def judge_start(self, node: str, volume: Volume) -> Admission:
        """Decide whether a service may start on the data that the volume's folder has on the node."""
        source, need = self.assess_folder(node, volume)
        return admit(None, need, [source])

    def describe_missing_data(self, node: str) -> Iterator[str]:
        """Yield a notice for each folder of the node whose service begins empty, or has to wait for its data."""
        binding = self.collect_binding_needs(node)
        noted = self.collect_noted_needs(node)
        for volume in list_uncopied_volumes(self.inventory.services, node):
            verdict = self.judge_start(node, volume).verdict
            for name in dict.fromkeys(service.app_name for service in self._list_services_using(volume)):
                if verdict is StartVerdict.START:
                    if volume.path in noted.keys() - binding.keys() and self.seen[node].inventory is None:
                        yield f"{name} starts empty on {node} because its data there has no backup"
                elif binding[volume.path].is_guess:
                    yield f"{name} waits until picluster up has reached all voters, to find out whether it had data before"
                else:
                    advice = "To see what is left: picluster recover"
                    yield f"{name} waits on {node} because its data is missing from {volume.path}. {advice}"

    @property
    def _witnesses(self) -> list[Holdings]:
        """The holdings of the nodes that are set up and whose notes are no guesses, the most recently updated first."""
        installed = (holdings for holdings in self.seen.values() if holdings.inventory)
        reliable = (holdings for holdings in installed if not any(need.is_guess for need in (holdings.needs or {}).values()))
        return sorted(reliable, key=lambda holdings: -holdings.installed_s)

    def _find_noted_need(self, node: str, volume: Volume) -> FolderNeed | None:
        """Return what data the volume's folder on the node has had, by its own note or those of others; None if nothing
        suggests any."""
        own_need = (self.seen[node].needs or {}).get(volume.path) if node in self.seen else None
        if own_need is not None and not own_need.is_guess:
            return own_need
        for holdings in self._witnesses:
            if need := holdings.others_needs.get(node, {}).get(volume.path):
                return need
        before_marks = (holdings.inventory for holdings in self._witnesses if holdings.inventory and holdings.needs is None)
        earlier_paths = {
            other.path for inventory in before_marks for other in list_uncopied_volumes(inventory.services, node)
        }
        is_lost = not any(holdings.inventory for holdings in self.seen.values()) and self.may_be_in_backups(volume)
        return FolderNeed() if volume.path in earlier_paths or is_lost or self._is_about_to_be_used(node, volume) else None

    def _is_about_to_be_used(self, node: str, volume: Volume) -> bool:
        """Return whether this run gives a node that is set up the only folder of a new volume.

        The other nodes note that before the service starts, since the run may be interrupted afterwards. A new card is left
        out: if it were not set up in this run, the next one would wait for data that never existed.
        """
        holdings = self.seen.get(node, Holdings())
        is_new = holdings.inventory is not None and volume.path not in (holdings.needs or {})
        return is_new and volume.nodes == (node,) and bool(self._list_services_using(volume))

    def _guess_need(self, volume: Volume) -> dict[str, FolderNeed]:
        """Return a provisional need for the volume's path if a voter is silent and a single-instance service uses the
        volume; otherwise nothing.

        That makes the service wait, since the silent voter may know of earlier data.
        """
        is_unknown = not self.seen.keys() >= {*self.inventory.configuration.voters}
        runs_once = any(service.run is RunMode.ONCE for service in self._list_services_using(volume))
        return {volume.path: FolderNeed(is_guess=True)} if is_unknown and runs_once else {}

    def _may_begin_empty(self, node: str, volume: Volume, need: FolderNeed) -> bool:
        """Return whether the folder may begin empty on a new card, as it would on a new node.

        That holds if its services run everywhere, and its data was on the lost card and has no backup.
        """
        users = self._list_services_using(volume)
        folder = self.seen[node].folders.get(volume.path, Folder())
        runs_everywhere = bool(users) and all(service.run is RunMode.EVERYWHERE for service in users)
        was_on_card = need.mount == "/" or (
            not need.mount and build_folder_source(node, volume.path, folder, need).seen is None
        )
        return runs_everywhere and was_on_card and self.seen[node].inventory is None and not self._is_backed_up(volume)

    def _is_backed_up(self, volume: Volume) -> bool:
        """Return whether the backups include a service that uses the volume."""
        backup = self.inventory.backup
        return backup is not None and any(
            service.name not in backup.without for service in self._list_services_using(volume)
        )

    def _list_services_using(self, volume: Volume) -> list[Service]:
        return [service for service in self.inventory.services if volume in service.volumes]


def knows_of_data(holdings: Holdings) -> bool:
    """Return whether the node has a replica, a record or a note which shows that the cluster has had data."""
    needs = (need for by_path in (holdings.needs or {}, *holdings.others_needs.values()) for need in by_path.values())
    return has_replicated_data(holdings) or any(not need.is_guess for need in needs)


def has_replicated_data(holdings: Holdings) -> bool:
    """Return whether the node has a replica or a record of data, or awaits a recovery."""
    return bool(holdings.copies or holdings.awaited) or any(record.had_data for record in holdings.records.values())
