"""What a node needs for a service in a container: Podman, the image, directories for its data, and a systemd unit.

Debian 12 has no Quadlet, so the unit is written here, the same for all releases. All processes of the container are in the
control group of its unit (`--cgroups=disabled`): whoever ends the unit ends them, whatever has become of Podman.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from picluster.core.model.containers import IMAGES, Container
from picluster.core.model.services import Run, Service
from picluster.provision import steps
from picluster.provision.facts import Facts, Question
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Change
from picluster.provision.resources import HEADING
from picluster.provision.restarts import Effect
from picluster.services.containers.container_mounts import STARTER, device_option, mounts_of, option_values

__all__ = ["PACKAGES", "UNKNOWN", "ContainerImage", "DataDirectory", "image_marker", "old_images", "unit_path", "unit_text"]

PACKAGES = ("podman", "crun", "netavark", "iptables", "nftables")
"""Without the packages that Debian recommends: builders, and what users other than root need. Netavark calls iptables on
Debian 12, and nft on 13."""
PODMAN = "/usr/bin/podman"
UNKNOWN = NodeImage("", "", b"", "", ())
"""Stands for an image that has not been looked up yet, in questions to the node."""
PLAIN_WORD = re.compile(r"[A-Za-z0-9_@+=:,./-]+")
STOPPED = "129 130 141 143"
"""The exit codes of a program that SIGHUP, SIGINT, SIGPIPE or SIGTERM has ended. For units without a container systemd
counts these signals as success (man 5 systemd.service, SuccessExitStatus=)."""
STOPPING_S = 2
"""Podman stops the container so long before systemd kills the unit."""


def unit_path(service: Service) -> str:
    return f"/etc/systemd/system/{service.unit}"


def image_marker(service: str) -> str:
    """A file that exists on a node as long as it has the image of the service; its content is the image's manifest."""
    return f"{IMAGES}/{service}/manifest"


@dataclass(frozen=True, slots=True)
class ContainerImage:
    """The image of a service, in Podman's store."""

    part: str
    service: str
    image: NodeImage

    @property
    def question(self) -> Question:
        return Question(secrets=(image_marker(self.service),))

    @property
    def mark(self) -> str:
        return f"{self.service} {self.image.digest}"

    def changes(self, facts: Facts) -> Iterator[Change]:
        found = facts.files.get(image_marker(self.service))
        if found is not None and found.digest == self.image.digest:
            return
        image = self.image
        size = sum(part.size for part in image.parts) // 1_000_000
        reason = f"{'missing' if found is None else 'another version'}, {size} MB"
        step = steps.LoadImage(self.service, image.reference, image.number, image.manifest, image.parts)
        yield Change(self.part, image.reference, reason, (step,))


def old_images(part: str, images: Sequence[ContainerImage], facts: Facts) -> Iterator[Effect]:
    """Removes earlier versions, once no container uses them any more."""
    if any(image_marker(image.service) in facts.files for image in images):
        yield Effect(part, "old images", "are no longer needed", "images", tuple(images), (steps.RemoveImages(),))


@dataclass(frozen=True, slots=True)
class DataDirectory:
    """A directory for data. Its owner and content belong to the service, also after `reset`. A package that is installed
    before may bring it."""

    part: str
    path: str

    @property
    def question(self) -> Question:
        return Question(folders=(self.path,))

    def changes(self, facts: Facts) -> Iterator[Change]:
        if self.path not in facts.files:
            yield Change(self.part, self.path, "missing", (steps.MakeDirectory(self.path, as_it_is=True),))


def unit_text(service: Service, container: Container, number: str, declared: Sequence[str] = ()) -> str:
    """The unit that runs the container; `number` is the ID of its image, which declares volumes at the paths `declared`."""
    mounts = mounts_of(service, container, declared)
    user = ["", *option_values(container.options, "--user", "-u")][-1]
    folders = [path for mount in mounts.filled for path in (mount.source, mount.target)]
    run = _line(
        *([STARTER, service.name, number, user, *folders, "--"] if folders else []),
        PODMAN,
        *("run", f"--name={service.name}", "--replace", "--rm", "--detach", "--sdnotify=conmon", "--cgroups=disabled"),
        *("--pull=never", "--log-driver=journald", "--image-volume=ignore"),
        "--network=host" if container.host_network else f"--hostname={service.name}",
        *(f"--publish={port.number}:{port.inside}/{port.protocol}" for port in service.ports if not container.host_network),
        *(f"--volume={mount.source}:{mount.target}{':ro' * mount.read_only}" for mount in mounts.bound),
        *map(device_option, service.devices),
        *(f"--env={name}={value}" for name, value in container.environment),
        *container.options,
        number,
        *container.command,
    )
    stop_s = max(1, service.stop_s - STOPPING_S)
    lines = [
        "[Unit]",
        f"Description={service.name} ({container.image})",
        "",
        "[Service]",
        "Type=notify",
        "NotifyAccess=all",
        "Environment=PODMAN_SYSTEMD_UNIT=%n",
        f"ExecStart={run}",
        f"ExecStop={PODMAN} stop --ignore --time={stop_s} {service.name}",
        f"ExecStopPost=-{PODMAN} rm --force --ignore {service.name}",
        "Restart=always",
        f"TimeoutStartSec={service.start_s}",
        f"TimeoutStopSec={service.stop_s}",
        f"SuccessExitStatus={STOPPED}",
        *(["", "[Install]", "WantedBy=multi-user.target"] if service.run is Run.EVERYWHERE else []),
    ]
    return HEADING + "".join(f"{line}\n" for line in lines)


def _line(*words: str) -> str:
    """A command line for systemd, which replaces percent signs and variables, and removes quotes (man 5 systemd.service)."""
    return " ".join(map(_quoted, words))


def _quoted(word: str) -> str:
    word = word.replace("%", "%%").replace("$", "$$")
    if PLAIN_WORD.fullmatch(word):
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n").replace("\t", "\\t")
    return f'"{escaped}"'
