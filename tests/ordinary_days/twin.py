"""The twin: one Pi of the same lab that boots Debian's Docker, with its default settings."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from pathlib import Path

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.lab.booted.control_groups import ControlGroup
from picluster.lab.booted.fresh_pis import FreshWorld
from picluster.lab.booted.machine import CONTAINERS, Machine
from picluster.lab.booted.root_system import PACKAGES, System, cache_directory_of
from tests.machines.support.image_server import Images, serving
from tests.ordinary_days import apps
from tests.ordinary_days.plan import Event
from tests.ordinary_days.play import run_on

SYSTEM = System((*PACKAGES, "docker-cli", "docker-compose", "docker.io", "iptables", "restic"))
NODE = "pi1"
RESTIC = "restic --repo=/var/backups/apps --insecure-no-password --no-cache"


class DockerPi(Machine):
    def _build_nspawn_options(self, network: NetworkNamespace) -> list[str]:
        storage = f"--bind={self.root / CONTAINERS}:/var/lib/docker"
        return ["--system-call-filter=@keyring bpf", storage, *super()._build_nspawn_options(network)]


class TwinWorld(FreshWorld):
    def layers(self, name: str) -> tuple[Path, ...]:
        return super().layers(name)[0], cache_directory_of(SYSTEM) / "root"

    def _assemble_machine(self, name: str, home: Path) -> Machine:
        return DockerPi(name, home, list(self.layers(name)), ControlGroup(f"{self._token}-{name}"))


class Twin:
    def __init__(self, world: FreshWorld) -> None:
        self.world = world
        self.addresses = dict.fromkeys(apps.PORTS, world.address(NODE))

    @contextmanager
    def installed(self, registry: Images) -> Iterator[None]:
        self.world.boot_all()
        with serving(registry, self.world.machine(NODE)):
            complaints = self._run(f"{RESTIC} init")
            for app in apps.PORTS:
                complaints += self.edit(app, 0)
        assert not complaints, complaints
        yield

    def disturb_daemon(self, _node: str, _event: Event) -> list[str]:
        """It has none of ours. A restart of dockerd in its place would excuse a start of every container."""
        return []

    def back_up(self) -> list[str]:
        return self._run(f"{RESTIC} backup /srv")

    def edit(self, app: str, edition: int) -> list[str]:
        apps.write_compose_file(self.world.pi(NODE).root / "srv", app, edition)
        return self._run(f"docker compose --project-directory /srv/{app} up --detach")

    def has_logged(self, _app: str, _text: str) -> bool:
        """Docker's own log can fail after a full card or a power cut. The cluster must show the lines regardless."""
        return True

    def settle(self) -> list[str]:
        return []

    def find_unprotected(self) -> list[str]:
        """It has no failover that it could lose."""
        return []

    def has_copy(self, _app: str, _since_s: float) -> bool:
        """It has no copy to wait for."""
        return True

    def without_successor(self, _holder: str) -> AbstractContextManager[None]:
        return nullcontext()

    def _run(self, line: str) -> list[str]:
        """In a unit, which has the limits of the Pi."""
        return run_on(self.world, NODE, "systemd-run", "--quiet", "--wait", "--collect", *line.split())
