"""Finds out whether a cluster has had data, from two markers in its secrets and from its repositories.

had-data               a node or a repository has shown data
backup/first-setup     the backup password was made before any node was set up, and the voters are not all set up yet
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from picluster.backup.first_look import LookInFolder, LookOnServer
from picluster.backup.places import REPOSITORY
from picluster.backup.repository import FOLDER, build_repository
from picluster.controller.commands.generated_secrets import ASK_S, HAD_DATA, record_that_cluster_had_data
from picluster.controller.edits.folder_needs import has_replicated_data, knows_of_data
from picluster.controller.edits.holdings import request_holdings
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.backup import Backup
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import BackupError, PiclusterError
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.node_context import BackupMaterial
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.node_client import LabelledStep, apply_steps
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.steps.apt import InstallPackages
from picluster.provision.secrets import FIRST_SETUP

INSTALL_S = 3_600.0


@frozen_dataclass
class StoredHistory:
    """The `picluster.controller.edits.empty_starts.BackupHistory` of the inventory's folder."""

    session: Session
    inventory: Inventory
    material: BackupMaterial

    @property
    def is_first_setup(self) -> bool:
        return self.material.is_first_setup and not _locate_marker(self.session.path, HAD_DATA).exists()

    def record_data(self) -> None:
        record_that_cluster_had_data(self.session.path)

    def has_versions(self, place: str, nodes: Sequence[str]) -> bool:
        """Each node has its own disk. For a server one answer is enough, and restic is installed where it is needed."""
        is_server = not (Backup(place).node or Backup(place).path)
        failures = []
        for node in (node for node in self.inventory.nodes if node.name in nodes):
            outcome = self.session.pool.run_on_each(
                [node], lambda one, shell: self._look(one, shell, place), INSTALL_S, "looking for backups"
            )[node.name]
            answer = outcome.value if outcome.ok else BackupError(f"{node.name}: {outcome.failure}")
            if answer is True or (answer is False and is_server):
                return answer
            if isinstance(answer, BackupError):
                failures.append(answer)
                if is_server and outcome.ok:
                    break
        if failures:
            raise failures[-1]
        return False

    def _look(self, node: Node, shell: Shell, place: str) -> bool | BackupError:
        """Return the repository's answer, or its error. The node's own failures are raised."""
        backup = self.inventory.backup
        assert backup is not None
        try:
            if place == backup.node:
                return send(shell, LookInFolder(REPOSITORY))
            if place.startswith("/"):
                return send(shell, LookInFolder(f"{place}/{FOLDER}", place))
            install = LabelledStep(InstallPackages(("restic",)), "restic")
            apply_steps(shell, node.name, [install], (), identify_controller(), lambda _progress: None)
            environment = self.material.environment.decode()
            own_url = place == backup.first_server
            repository = build_repository(replace(backup, to=place), self.inventory, str, environment, own_url=own_url)
            hosts = (self.inventory.cluster, *self.inventory.node_names)
            return send(shell, LookOnServer(repository, hosts, self.material))
        except BackupError as error:
            return type(error)(f"{node.name}: {error}")


def record_history(session: Session, inventory: Inventory, reached: Collection[str]) -> None:
    """Bring the markers up to date after a run of `up`, whatever its exit code, by what the `reached` nodes have now.

    The folder of a service that runs everywhere has data before the other cards are set up, so it counts only afterwards.
    """
    first_setup = _locate_marker(session.path, f"backup/{FIRST_SETUP}")
    has_data = any(service.volumes for service in inventory.services)
    if not inventory.backup or not (
        first_setup.exists() or (has_data and not _locate_marker(session.path, HAD_DATA).exists())
    ):
        return
    nodes = [node for node in inventory.nodes if node.name in reached]
    outcomes = send_quietly(session.pool, nodes, request_holdings(), ASK_S)
    seen = {name: outcome.value for name, outcome in outcomes.items() if outcome.value and outcome.value.inventory}
    is_settled = seen.keys() >= {*inventory.configuration.voters} or any(map(has_replicated_data, seen.values()))
    if any(map(knows_of_data, seen.values())) and (is_settled or not first_setup.exists()):
        record_that_cluster_had_data(session.path)
    if is_settled:
        try:
            first_setup.unlink(missing_ok=True)
        except OSError as error:
            raise PiclusterError(f"{first_setup} cannot be deleted: {error.strerror}") from error


def _locate_marker(inventory_path: Path, name: str) -> Path:
    return inventory_path.with_suffix(".secrets") / name
