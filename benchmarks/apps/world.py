"""Three Pis for the cluster and one for Docker, on cards that have a journal and barriers, as real ones do."""

from __future__ import annotations

import compileall
import subprocess
from pathlib import Path

from picluster.errors import LabError
from picluster.lab.booted.card_storage import CardStorage
from picluster.lab.booted.control_groups import ControlGroup
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.machine import Machine, build_nsenter_prefix
from picluster.lab.booted.root_system import cache_directory_of
from tests.machines.support.fresh import FreshStage
from tests.machines.support.prepared_cards import PreparedWorld
from tests.ordinary_days.twin import SYSTEM, DockerPi
from tests.support.releases import RELEASES, unpack_release

HOLDER = "pi1"
SUCCESSOR = "pi2"
VOTER = "pi3"
CLUSTER = (HOLDER, SUCCESSOR, VOTER)
DOCKER = "pi4"
PATIENCE_S = 1_800.0


class WorldWithDocker(PreparedWorld):
    def layers(self, name: str) -> tuple[Path, ...]:
        layers = super().layers(name)
        return (layers[0], cache_directory_of(SYSTEM) / "root") if name == DOCKER else layers

    def _assemble_machine(self, name: str, home: Path) -> Machine:
        kind = DockerPi if name == DOCKER else Machine
        return kind(name, home, list(self.layers(name)), ControlGroup(f"{self._token}-{name}"))

    def _make_storage(self, home: Path) -> CardStorage:
        return CardStorage(home, None)

    def _write_cards_back(self) -> None:
        """The measurement does that itself, at times that suit its periods."""


class ClusterStage(FreshStage):
    @property
    def names(self) -> tuple[str, ...]:
        return CLUSTER

    def use_release(self, release: str) -> None:
        """Type all later commands with this earlier release. An empty name keeps today's source."""
        if release:
            (program := self.world.directory / release).mkdir()
            unpack_release(RELEASES[release], program, whole=True)
            compileall.compile_dir(program / "picluster", quiet=2)  # as pip does for an owner
            self.environment = {**self.environment, "PYTHONPATH": str(program)}


def run_compose(world: FreshWorld, words: str) -> None:
    """Run `docker compose` for all apps at once. Raises LabError."""
    line = f"ls -d /srv/* | xargs -P 0 -I APP docker compose --project-directory APP {words}"
    run_beside_docker(world, "sh", "-c", line)


def run_beside_docker(world: FreshWorld, *words: str) -> str:
    """Run a command that may take long on Docker's Pi, and return its output. Raises LabError."""
    command = [*build_nsenter_prefix(world.pi(DOCKER).find_init_pid()), *words]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    if result.returncode:
        raise LabError(f"{' '.join(words)} has failed: {result.stderr[-2_000:]}")
    return result.stdout
