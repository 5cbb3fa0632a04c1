"""Reads a service of a Compose file into settings that are equal whenever Docker would create the same container.

Both the owner's file and the one from `convert_project` are read here, with the readers of the translator where it keeps
all of a key's meaning. The defaults of the image are filled in.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Any

from picluster.apps.compose.document import Document
from picluster.apps.compose.draft import ConversionTarget, ProjectFiles, ServiceDraft, Stack
from picluster.apps.compose.environment import collect_variables
from picluster.apps.compose.mounts import PROPAGATION
from picluster.apps.compose.options import read_options
from picluster.apps.compose.resources import LIMITS, read_resources
from picluster.apps.compose.section import ConversionNotes, Section, parse_compose_duration, parse_file_mode
from picluster.apps.compose.service import read_command, read_devices
from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, OldContainer, OldProject, read_variables
from picluster.apps.moves.settings.docker_services import (
    HEALTH_TIMES,
    IMAGE_ID,
    LONG_ID,
    SHORT_ID,
    Images,
    is_default_container_name,
)
from picluster.core.frozen import frozen_dataclass
from picluster.services.containers.image import Reference
from picluster.services.containers.inventory import expand_image_reference
from picluster.services.containers.limits import parse_megabytes
from picluster.services.containers.option_reader import parse_port_numbers

FIELDS = {
    "init": "has_init",
    "tty": "has_terminal",
    "stdin_open": "keeps_input_open",
    "read_only": "is_read_only",
    "privileged": "is_privileged",
    "oom_score_adj": "oom_score_adjustment",
    "uts": "namespaces.uts",
    "userns_mode": "namespaces.user",
    "dns": "network.dns_servers",
    "dns_search": "network.dns_search",
    **{key: f"limits.{field}" for key, field in LIMITS.items()},
}
UNORDERED_FIELDS = {
    "group_add": "groups",
    "annotations": "annotations",
    "tmpfs": "tmpfs",
    "sysctls": "sysctls",
    "ulimits": "ulimits",
    "extra_hosts": "network.hosts",
    "dns_opt": "network.dns_options",
}
"""These two tables have fields of `Container`, by their keys in a Compose file."""
UNSUPPORTED_KEYS = ("pid", "domainname", "cpu_quota", "cpu_period", "cgroup_parent", "runtime")
"""The translator warns of these keys, so it only matters whether the file has them."""
DISCARDED_LIMITS = ("mem_limit", "memswap_limit", "mem_reservation", "pids_limit", "cpu_shares")
"""Docker creates a container without these if the kernel lacks their controller, as Raspberry Pi OS does for memory
(`verifyPlatformContainerResources` in moby's daemon/daemon_unix.go)."""
ANONYMOUS = "a volume without a name"


@dataclass(frozen=True, slots=True, order=True)
class Setting:
    """The name of one comparable setting of a container."""

    key: str
    """The key of a service in a Compose file."""
    name: str = ""
    """The name of a variable or a label, or the target of a mount."""

    def __str__(self) -> str:
        """Return the setting's name for messages, such as `ports` or `the variable TZ`."""
        nouns = {"environment": "variable", "labels": "label", "volumes": "mount"}
        return f"the {nouns[self.key]} {self.name}" if self.name else self.key


Settings = dict[Setting, object]


@frozen_dataclass
class DockerFacts:
    """What Docker and its machine say about a project."""

    project: OldProject
    images: Images
    home: str
    """The folder that `~` stands for."""


class SettingsReader:
    """Reads the services of one Compose file into settings that can be compared.

    Mistakes in the file are left for the translator. The methods raise InventoryError only if the file is too large.
    """

    def __init__(self, document: Document, variables: Mapping[str, str], files: ProjectFiles, facts: DockerFacts) -> None:
        self._facts = facts
        self._stack = Stack(
            ConversionNotes(document, variables), files, ConversionTarget(facts.project.name, "", is_app=True)
        )
        top = Section(self._stack.notes, document.content)
        self._declared = {kind: top.read_sections(kind) for kind in ("volumes", "networks")}
        self.services = top.read_sections("services")

    def read(self, container: OldContainer) -> Settings:
        """Return the normalized settings that the Compose file gives the container's service, with its image's defaults."""
        section = self.services[container.part]
        image_settings = self._facts.images[container.image_id].get("Config") or {}
        values = self._read_typed_keys(section, image_settings) | self._read_other_keys(section, container)
        values["healthcheck"] = _read_health_check(
            section.read_section("healthcheck"), image_settings.get("Healthcheck") or {}
        )
        if container.host_network or container.network_owner or values["uts"]:
            del values["hostname"]  # Docker fills in that of the machine, or of the other container
        settings: Settings = {Setting(key): value for key, value in values.items() if value}
        for name, value in {**read_variables(image_settings), **collect_variables(section, self._stack)}.items():
            value_in_effect = read_variables(image_settings).get(name) if value is None else value
            if value_in_effect is not None and not name.startswith("COMPOSE_"):  # `.env` may be an `env_file` too
                settings[Setting("environment", name)] = value_in_effect
        labels = {**(image_settings.get("Labels") or {}), **section.read_pairs("labels")}
        settings |= {
            Setting("labels", name): value or ""
            for name, value in labels.items()
            if not name.startswith(COMPOSE_LABEL_PREFIX)
        }
        mounts: dict[str, object] = dict.fromkeys(map(posixpath.normpath, image_settings.get("Volumes") or ()), ANONYMOUS)
        mounts.update(map(self._read_mount, section.read_entries("volumes")))
        return settings | {Setting("volumes", target): mount for target, mount in mounts.items()}

    def find_differences(self, container: OldContainer, docker_settings: Settings) -> list[Setting]:
        """Return the settings in which the Compose file differs from Docker's container, without known harmless
        differences."""
        section = self.services[container.part]
        settings = self.read(container)
        ignored_settings = {Setting("volumes", target) for target in _list_config_and_secret_paths(section)}
        ignored_settings.update(list_unenforced_limits(settings, docker_settings))
        if "volumes_from" in section:
            mounts = (setting for setting in docker_settings if setting.key == "volumes")
            ignored_settings.update(mount for mount in mounts if settings.get(mount, ANONYMOUS) == ANONYMOUS)
        if ("build" in section and "image" not in section) or IMAGE_ID.fullmatch(container.image):
            ignored_settings.add(Setting("image"))
        if not container.is_running and container.restart == "no":
            ignored_settings.add(Setting("restart"))  # an earlier move has switched it off
        if container.network_owner and (section.read_text("network_mode") or "").startswith(("service:", "container:")):
            ignored_settings.add(Setting("networks"))  # Docker keeps the owner's ID, even after that was created anew
        if any(LONG_ID.fullmatch(network.name) for network in container.networks):
            ignored_settings.add(Setting("networks"))  # until the first start, Docker has an ID in place of the name
        compared_settings = {*settings, *docker_settings} - ignored_settings
        if "PortBindings" not in container.inspected["HostConfig"]:
            # Docker's whole answer always has this member. What an abridged one lacks is unknown, and not empty.
            compared_settings &= {setting for setting in docker_settings if setting.name}
        return sorted(setting for setting in compared_settings if settings.get(setting) != docker_settings.get(setting))

    def find_mount_target(self, mount: object) -> str:
        """Return the path in the container for an item of `volumes`, as the file has it."""
        entries = Section(self._stack.notes, {"volumes": [mount]}).read_entries("volumes")
        return next((self._read_mount(entry)[0] for entry in entries), "")

    def find_docker_name(self, kind: str, key: str) -> str:
        """Return Docker's name of one of the file's `volumes` or `networks`: `PROJECT_KEY`, unless it has a `name` or is
        external."""
        usual_name = f"{self._facts.project.name}_{key}"
        section = self._declared[kind].get(key)
        if section is None:
            return usual_name
        if section.is_section("external"):
            return section.read_text("name") or section.read_section("external").read_text("name") or key
        return section.read_text("name") or (key if section.read_flag("external") else usual_name)

    def _read_typed_keys(self, section: Section, image_settings: Mapping[str, Any]) -> dict[str, object]:
        """Return the normalized values of a service's keys that the Compose translator parses, such as command, user and
        limits.

        `image_settings` is the image's `Config`. It supplies the entry point, command, user, working folder and stop signal
        where the service has none.
        """
        draft = ServiceDraft("")
        read_command(section, draft, self._stack)
        read_devices(section, draft)
        read_options(section, draft, self._stack)
        read_resources(section, draft)
        container = draft.container
        limits = container.limits
        image_command = () if container.entrypoint else tuple(image_settings.get("Cmd") or ())
        image_entrypoint = tuple(image_settings.get("Entrypoint") or ())
        return {
            **{key: attrgetter(field)(container) for key, field in FIELDS.items()},
            **{key: sorted(set(map(repr, attrgetter(field)(container)))) for key, field in UNORDERED_FIELDS.items()},
            "entrypoint": image_entrypoint if container.entrypoint is None else container.entrypoint,
            "command": container.command or image_command,
            "user": container.user or image_settings.get("User"),
            "working_dir": posixpath.normpath(container.working_directory or image_settings.get("WorkingDir") or "/"),
            "stop_signal": container.stop_signal or image_settings.get("StopSignal"),
            "hostname": "" if SHORT_ID.fullmatch(container.network.hostname) else container.network.hostname,
            "cap_add": sorted({name.upper().removeprefix("CAP_") for name in container.added_capabilities}),
            "cap_drop": sorted({name.upper().removeprefix("CAP_") for name in container.dropped_capabilities}),
            # Docker adds options for SELinux by itself.
            "security_opt": sorted({option for option in container.security_options if not option.startswith("label=")}),
            "devices": sorted({*draft.devices, *map(repr, container.devices)}),
            "ipc": "" if container.namespaces.ipc in ("private", "shareable") else container.namespaces.ipc,
            "shm_size": container.shared_memory_mb or 64,
            "mem_reservation": draft.memory_mb,
            "memswap_limit": 0 if limits.memory_and_swap_mb == 2 * limits.memory_mb else limits.memory_and_swap_mb,
            "pids_limit": max(0, limits.processes),
            "cpus": round(limits.cpus, 3),
        }

    def _read_other_keys(self, section: Section, container: OldContainer) -> dict[str, object]:
        """Return the normalized values of a service's keys that are read without the translator, such as image, restart and
        ports."""
        name = section.read_text("container_name") or ""
        is_file = self._stack.files.is_file
        restart = (section.read_text("restart") or "no").lower().removesuffix(":0")
        return {
            **{key: section.read_text(key) not in (None, "", "0", "runc") for key in UNSUPPORTED_KEYS},
            "image": Reference.read(expand_image_reference(section.read_text("image") or "")),
            "env_file": [
                entry for entry in section.read_entries("env_file") if isinstance(entry, str) and not is_file(entry)
            ],
            "container_name": "" if is_default_container_name(name, self._facts.project, container.part) else name,
            "restart": {"unless-stopped": "always", "false": "no"}.get(restart, restart),
            "stop_grace_period": int(parse_compose_duration(section.read_text("stop_grace_period") or "10s") or 0),
            "ports": [] if container.host_network else sorted(set(_read_ports(section))),
            "networks": section.read_text("network_mode") or sorted(self._read_networks(section, container)),
        }

    def _read_networks(self, section: Section, container: OldContainer) -> Iterator[tuple[str, list[str], str]]:
        """Yield (Docker's network name, extra aliases, fixed IPv4 address or "") for each network of a Compose service."""
        implied_aliases = {container.name, container.part, section.read_text("hostname")}
        networks = section.read_sections("networks") or {"default": Section(section.notes, {})}
        for key, network in networks.items():
            aliases = {alias for alias in network.read_texts("aliases") if alias not in implied_aliases}
            aliases = {
                alias for alias in aliases if not is_default_container_name(alias, self._facts.project, container.part)
            }
            yield self.find_docker_name("networks", key), sorted(aliases), network.read_text("ipv4_address") or ""

    def _read_mount(self, entry: str | Section) -> tuple[str, object]:
        """Parse an entry of a service's `volumes` into its path in the container, and a comparable value for what is
        mounted."""
        if isinstance(entry, str):
            source, target, modes = [*entry.split(":"), ""][:3] if ":" in entry else ["", entry, ""]
            kind = "bind" if source.startswith(("/", ".", "~")) else "volume"
            flags = modes.split(",")
            subpath = ""
        else:
            source, target, kind = (entry.read_text(key) or "" for key in ("source", "target", "type"))
            flags = ["ro" if entry.read_flag("read_only") else "", entry.read_section("bind").read_text("propagation") or ""]
            subpath = entry.read_section("volume").read_text("subpath") or ""
        target = posixpath.normpath(target)
        flags = sorted({"ro", *PROPAGATION}.intersection(flags) - {"rprivate"})
        if kind == "tmpfs" and isinstance(entry, Section):
            options = entry.read_section("tmpfs")
            return target, (
                kind,
                parse_megabytes(options.read_text("size") or ""),
                parse_file_mode(options.read_text("mode") or ""),
            )
        if kind == "bind":
            source = self._facts.home + source[1:] if source.startswith("~") else source
            return target, (posixpath.normpath(f"/{posixpath.join(self._facts.project.folder, source).lstrip('/')}"), flags)
        volume = self.find_docker_name("volumes", source)
        if not source or LONG_ID.fullmatch(volume):
            return target, ANONYMOUS
        return target, (volume, self._find_file_server(source), subpath, flags)

    def _find_file_server(self, volume: str) -> str | None:
        """Return the NFS or SMB share that the file declares for a named volume, or None for any other volume.

        It is compared because Docker keeps a volume as it was created, whatever the file says by now.
        """
        if volume not in self._declared["volumes"]:
            return None
        options = self._declared["volumes"][volume].read_section("driver_opts")
        return options.read_text("device") if (options.read_text("type") or "").startswith(("nfs", "cifs", "smb")) else None


def list_unenforced_limits(settings: Settings, docker_settings: Settings) -> list[Setting]:
    """Return the limits that a Compose file sets, and that Docker's container lacks. -1 means no limit."""
    return [
        limit
        for limit in map(Setting, DISCARDED_LIMITS)
        if settings.get(limit, -1) != -1 and docker_settings.get(limit, -1) == -1
    ]


def _list_config_and_secret_paths(section: Section) -> Iterator[str]:
    """Yield the paths in the container of a service's `configs` and `secrets`, which Docker shows as mounts."""
    for kind, folder in (("configs", "/"), ("secrets", "/run/secrets")):
        for entry in section.read_entries(kind):
            yield posixpath.join(
                folder, entry if isinstance(entry, str) else entry.read_text("target") or entry.read_text("source") or ""
            )


def _read_ports(section: Section) -> Iterator[tuple[str, str, int, str]]:
    """Yield (host address, published port, container port, protocol) for each port of a service, with ranges expanded."""
    for entry in section.read_entries("ports"):
        if isinstance(entry, str):
            numbers, _, protocol = entry.partition("/")
            address, outside, inside = ["", "", *numbers.rsplit(":", 2)][-3:]
        else:
            address, outside, inside, protocol = (
                entry.read_text(key) or "" for key in ("host_ip", "published", "target", "protocol")
            )
        address = "" if address == "0.0.0.0" else address.strip("[]")  # noqa: S104  an address to read
        host_ports = parse_port_numbers(outside) or ()
        container_ports = parse_port_numbers(inside) or ()
        for position, port in enumerate(container_ports):
            published = str(host_ports[position]) if len(host_ports) == len(container_ports) else outside.lstrip("0")
            yield address, published, port, protocol.lower() or "tcp"


def _read_health_check(section: Section, image_check: Mapping[str, Any]) -> object:
    """Return a service's effective health check as (test, times, retries), with the image's defaults; None if it has none.

    A disabled check gives None too.
    """
    test = list(section.read_texts("test"))
    if test and not section.is_list("test"):
        test.insert(0, "CMD-SHELL")
    test = test or image_check.get("Test") or ["NONE"]
    if section.read_flag("disable") or test[0] == "NONE":
        return None
    times_s = [
        round(parse_compose_duration(section.read_text(key) or "") or image_check.get(name, 0) / 1e9, 3)
        for name, key in HEALTH_TIMES.items()
        if key != "start_interval"  # nodes do not use it, and Docker before 25 drops it
    ]
    return test, times_s, section.read_text("retries") or str(image_check.get("Retries", 0))
