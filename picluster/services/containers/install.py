"""What a node needs for a service in a container: Podman, the image, directories for its data, and a systemd unit.

Debian 12 has no Quadlet, so the unit is written here, the same for all releases. All processes of the container are in the
control group of its unit (`--cgroups=disabled`): whoever ends the unit ends them, whatever has become of Podman.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import IMAGES, WORDS_FILE, Container, container_unit_name, health_file, list_mount_units
from picluster.core.model.services import STOP_S, RunMode, Service
from picluster.core.private_values import LAYER, NO_EVENTS, hide_keys
from picluster.core.unit_steps import format_runtime_command
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeImage
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import MakeDirectory
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.provision.resources import HEADING
from picluster.provision.restarts import Effect
from picluster.runtime.unit_settings import DatabaseLog, Seed, UnitSettings, format_settings_lines, replace_in_settings
from picluster.services.containers import docker_defaults
from picluster.services.containers.container_mounts import add_preparations, plan_container_mounts
from picluster.services.containers.inventory import IMAGE_CHECK
from picluster.services.containers.limits import build_limit_settings, compute_cpu_percent
from picluster.services.containers.podman_command import build_podman_settings
from picluster.services.containers.private_values import collect_values, values_path
from picluster.services.firewall.containers import get_proxy_address, list_private_ports

PACKAGES = ("podman", "crun", "netavark", "iptables", "nftables")
"""The packages for containers, without those that Debian recommends: builders, and what users other than root need. Netavark
calls iptables on Debian 12, and nft on 13."""
INIT = "catatonit"
"""The package of the program that Podman runs for `--init`."""
UNKNOWN = NodeImage("", "", b"", "", ())
"""Stands for an image that has not been looked up yet, in questions to the node."""
SIGNAL_EXIT_CODES = "129 130 141 143"
"""The exit codes of a program that SIGHUP, SIGINT, SIGPIPE or SIGTERM has ended. For units without a container systemd
counts these signals as success (man 5 systemd.service, SuccessExitStatus=)."""
STOPPING_S = 2
"""Podman stops the container this many seconds before systemd kills the unit."""
DOCKER_STOP_S = 10
"""The seconds that an app's container gets to stop with the default `stop_s`. The rest of that is for Podman and the
volumes, on a busy Pi."""
PROXY_PORTS = ("80", "443")


def unit_path(service: Service) -> str:
    return f"/etc/systemd/system/{service.unit}"


def image_link_path(service: str) -> str:
    """Return the path of the link on a node that leads to the service's image, whose folder is named by its ID."""
    return f"{IMAGES}/{service}"


def find_installed_image_id(service: str, facts: Facts) -> str:
    """Return the ID of the service's image on the node, or an empty string if that is missing or damaged."""
    is_sound = image_marker_path(service) in facts.files and image_link_path(service) not in facts.damaged
    return facts.links.get(image_link_path(service), "").rpartition("/")[2] if is_sound else ""


def image_marker_path(service: str) -> str:
    """Return the path of the file that exists on a node while it has the service's image. It contains the image's
    manifest."""
    return f"{image_link_path(service)}/manifest"


@frozen_dataclass
class ContainerImage:
    """The image of a service, in Podman's store."""

    part: str
    service: str
    image: NodeImage

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(secrets=(image_marker_path(self.service),), links=(image_link_path(self.service),))

    @property
    def mark(self) -> str:
        """A text that changes whenever the service gets another image: its name and the image's digest."""
        return f"{self.service} {self.image.digest}"

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        file = facts.files.get(image_marker_path(self.service))
        is_damaged = image_link_path(self.service) in facts.damaged
        if file is not None and file.digest == self.image.digest and not is_damaged:
            return
        if self.image.number and self.image.number == find_installed_image_id(self.service, facts):
            return  # it has come from another node, with another manifest
        image = self.image
        size_mb = sum(part.size for part in image.parts if part.digest not in facts.blobs) // 1_000_000
        state = "missing" if file is None else "another version"
        reason = f"{'damaged' if is_damaged else state}, {f'{size_mb} MB' if image.parts else 'not built yet'}"
        step = LoadImage(self.service, image.reference, image.number, image.manifest, image.parts)
        yield Change(self.part, image.reference, reason, (step,))


def plan_old_image_removal(part: str, images: Sequence[ContainerImage], facts: Facts) -> Iterator[Effect]:
    """Yield the effect that removes unused images from the node after these images have changed.

    Nothing is yielded at the first installation. `part` is the part of the plan to which the effect belongs.
    """
    if (images and "images" in facts.stamps) or any(image_marker_path(image.service) in facts.files for image in images):
        yield Effect(part, "old images", "are no longer needed", "images", tuple(images), (RemoveImages(),))


@frozen_dataclass
class DataDirectory:
    """A directory for data. Its owner and content belong to the service, also after `reset`. A package that is installed
    before may bring it."""

    part: str
    path: str

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(folders=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        if self.path not in facts.files:
            yield Change(self.part, self.path, "missing", (MakeDirectory(self.path, as_it_is=True),))


def list_container_packages(container: Container) -> tuple[str, ...]:
    return (*PACKAGES, INIT) if container.has_init else PACKAGES


@frozen_dataclass
class UnitFile:
    """The settings of a unit, by section."""

    unit: tuple[str, ...] = ()
    service: tuple[str, ...] = ()
    install: tuple[str, ...] = ()

    def format(self) -> str:
        """Return the text of the systemd unit file, without empty sections."""
        sections = {"Unit": self.unit, "Service": self.service, "Install": self.install}
        texts = ("\n".join((f"[{name}]", *settings, "")) for name, settings in sections.items() if settings)
        return HEADING + "\n".join(texts)


@lru_cache(maxsize=1_024)
def _format_unit(
    service: Service, container: Container, image_id: str, declared: tuple[str, ...], health: tuple[str, ...]
) -> str:
    return build_unit(service, container, image_id, declared, health).format()


def format_container_unit(
    service: Service, container: Container, image_id: str, declared: Sequence[str] = (), health: Sequence[str] = ()
) -> str:
    """Return the text of the systemd unit that runs the container. `build_unit` explains the arguments.

    The text is cached, since `up` plans several times for each node.
    """
    return _format_unit(service, container, image_id, tuple(declared), tuple(health))


def build_unit(
    service: Service,
    container: Container,
    image_id: str,
    declared: Sequence[str] = (),
    health: Sequence[str] = (),
    log: str = "",
    values_file: str = "",
) -> UnitFile:
    """Return the systemd unit that runs the container.

    Its image declares volumes at the paths `declared`, and has the health check `health`. `log` is a file that takes the
    output in place of the service's log. `values_file` has the container's private values, if not the service's own file.
    """
    runtime_settings = _build_runtime_settings(service, container, image_id, declared, health, log)
    if (values := collect_values(container)) or values_file:
        runtime_settings = replace_in_settings(runtime_settings, hide_keys({*values, LAYER}))
        runtime_settings = runtime_settings._replace(values_file=values_file or values_path(service.name))
    docker_settings = docker_defaults.list_docker_unit_settings(container) if container.like_docker else ()
    runs_everywhere = service.run is RunMode.EVERYWHERE
    relations = (
        f"Description={service.name} ({container.image})",
        # Podman copies resolv.conf only at the start. Single-instance services start on a node that holds an address.
        *(["Wants=network-online.target", "After=network-online.target"] if runs_everywhere else []),
        *(
            f"{key}={container_unit_name(container.network_owner)}"
            for key in ("BindsTo", "After")
            if container.network_owner
        ),
        *(
            f"After={container_unit_name(name)}"
            for name in service.after
            if container.like_docker and name != container.network_owner
        ),
        *(["StartLimitIntervalSec=0"] if service.restart else []),
        *(f"{key}={' '.join(list_mount_units(container.shares))}" for key in ("Wants", "After") if container.shares),
    )
    settings = (
        "Type=notify",
        "NotifyAccess=all",
        "Environment=PODMAN_SYSTEMD_UNIT=%n",
        *([f"Environment={NO_EVENTS}=1"] if "--label" in container.private_settings or container.secret_options else []),
        *(f"EnvironmentFile={mount.source}" for mount in container.mounts if mount.target == WORDS_FILE),
        f"ExecStart={format_runtime_command('start', service.name)}",
        f"ExecStop={format_runtime_command('stop', service.name)}",
        f"ExecStopPost=-{format_runtime_command('clean-up', service.name)}",
        *format_settings_lines(runtime_settings),
        f"Restart={'no' if container.oneshot or service.restart else 'always'}",
        f"TimeoutStartSec={format_start_timeout(service)}",
        f"TimeoutStopSec={service.stop_s}",
        f"SuccessExitStatus={SIGNAL_EXIT_CODES}",
        *dict.fromkeys((*build_limit_settings(container.limits, is_oneshot=container.oneshot), *docker_settings)),
    )
    return UnitFile(relations, settings, ("WantedBy=multi-user.target",) if runs_everywhere else ())


def format_start_timeout(service: Service) -> str:
    """Return the value of `TimeoutStartSec` for the service: its `start_s`, or "infinity" for a container of an app.

    As under Docker, nothing ends the start of an app: a database takes a folder that is half made for a finished one.
    """
    return "infinity" if service.container and service.container.like_docker else str(service.start_s)


def _build_runtime_settings(
    service: Service, container: Container, image_id: str, declared: Sequence[str], image_check: Sequence[str], log: str
) -> UnitSettings:
    mounts = plan_container_mounts(service, container, declared)
    private_ports = [f"{address}:{number}" for address, number in list_private_ports(service)]
    folders = {volume.name: volume.path for volume in service.volumes}
    has_usual_stop = container.like_docker and service.stop_s == STOP_S
    settings = build_podman_settings(service, container, image_id, mounts.bound, log)
    settings = add_preparations(settings, service, mounts, declared)._replace(
        start_s=service.start_s,
        stop_s=DOCKER_STOP_S if has_usual_stop else max(1, service.stop_s - STOPPING_S),
        user=container.user,
        is_oneshot=container.oneshot,
        notes_end=bool(service.restart),
        shares=container.shares,
        needs_firewall=not container.uses_host_network,
        awaited_ports=[port.number for port in service.ports if port.at and str(port) in PROXY_PORTS],
        proxy_address=get_proxy_address(service) if private_ports else "",
        private_ports=private_ports,
        seeds=[Seed(folders[seed.volume], seed.path, seed.archive) for seed in service.seeds],
        ready=image_check if container.ready == IMAGE_CHECK else container.ready,
        cpu_percent=0 if container.oneshot else compute_cpu_percent(container.limits),
        database_logs=[DatabaseLog(str(database), str(log_path)) for database, log_path in mounts.database_logs],
    )
    if not (service.check and service.container and service.container.health):
        return settings
    return settings._replace(
        health_file=health_file(service.name),
        health=image_check if container.health == IMAGE_CHECK else container.health,
        health_every_s=service.check.every_s,
        health_timeout_s=service.check.timeout_s,
    )
