"""A lab in which pi1 has Debian's Docker, which systemd starts at each boot."""

import subprocess

from picluster.lab.booted.control_groups import ControlGroup
from picluster.lab.booted.machine import Machine
from picluster.lab.booted.root_system import PACKAGES, System, cache_directory_of
from tests.machines.support.prepared_cards import PreparedWorld

OLD_PI = "pi1"
WITH_DOCKER = System((*PACKAGES, "docker-cli", "docker-compose", "docker.io", "iptables"))


class DockerPi(Machine):
    def mount_disk(self):
        """Docker's storage is mounted from the card, since an overlay cannot write to another overlay."""
        super().mount_disk()
        folders = (self.root.parent / "docker", self.root / "var/lib/docker")
        for folder in folders:
            folder.mkdir(mode=0o710, exist_ok=True)
        subprocess.run(["mount", "--bind", *folders], check=True)

    def _build_nspawn_options(self, network):
        return ["--system-call-filter=@keyring bpf", *super()._build_nspawn_options(network)]


class WorldWithDocker(PreparedWorld):
    def layers(self, name):
        layers = super().layers(name)
        return (layers[0], cache_directory_of(WITH_DOCKER) / "root") if name == OLD_PI else layers

    def _assemble_machine(self, name, home):
        machine_type = DockerPi if name == OLD_PI else Machine
        return machine_type(name, home, list(self.layers(name)), ControlGroup(f"{self._token}-{name}"))
