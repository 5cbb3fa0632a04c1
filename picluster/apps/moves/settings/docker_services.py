"""Turns `docker container inspect` into the content of a Compose file that creates the same containers.

The members are those of Docker's Engine API (ContainerInspect). What a container has from its image is left out.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import Any

from picluster.apps.compose.mounts import PROPAGATION
from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, OldContainer, OldProject, read_variables
from picluster.core.model.containers import is_within

Content = dict[str, Any]
Images = Mapping[str, Mapping[str, Any]]
"""The answers of `docker image inspect`, by the IDs of the images."""

CONFIG_KEYS = {
    "User": "user",
    "WorkingDir": "working_dir",
    "StopSignal": "stop_signal",
    "Domainname": "domainname",
    "MacAddress": "mac_address",
}
HOST_KEYS = {
    "Privileged": "privileged",
    "ReadonlyRootfs": "read_only",
    "Init": "init",
    "CapAdd": "cap_add",
    "CapDrop": "cap_drop",
    "GroupAdd": "group_add",
    "Dns": "dns",
    "DnsSearch": "dns_search",
    "DnsOptions": "dns_opt",
    "ExtraHosts": "extra_hosts",
    "Sysctls": "sysctls",
    "Annotations": "annotations",
    "IpcMode": "ipc",
    "UTSMode": "uts",
    "PidMode": "pid",
    "UsernsMode": "userns_mode",
    "OomScoreAdj": "oom_score_adj",
    "CpuShares": "cpu_shares",
    "CpusetCpus": "cpuset",
    "CpuQuota": "cpu_quota",
    "CpuPeriod": "cpu_period",
    "PidsLimit": "pids_limit",
    "CgroupParent": "cgroup_parent",
    "Runtime": "runtime",
    "DeviceCgroupRules": "device_cgroup_rules",
}
"""These members have a key of Compose that takes their value as it is."""
SIZE_KEYS = {"Memory": "mem_limit", "MemoryReservation": "mem_reservation", "ShmSize": "shm_size"}
CONVERTED = (
    *("Binds", "Mounts", "VolumesFrom", "VolumeDriver", "Tmpfs", "Devices", "Ulimits", "MemorySwap", "NanoCpus", "Links"),
    *("NetworkMode", "PortBindings", "PublishAllPorts", "RestartPolicy", "SecurityOpt", "MaskedPaths", "ReadonlyPaths"),
    "LogConfig",
)
CLIENT_SETTINGS = ("ConsoleSize", "ContainerIDFile")
DEFAULTS: Mapping[str, tuple[object, ...]] = {
    "IpcMode": ("private", "shareable"),
    "CgroupnsMode": ("private",),
    "Runtime": ("runc",),
    "ShmSize": (64 << 20,),
    "PidsLimit": (-1,),
    "MemorySwappiness": (-1,),
    "Isolation": ("default",),
}
"""The default of each other member is empty, 0 or false."""
HEALTH_TIMES = {
    "Interval": "interval",
    "Timeout": "timeout",
    "StartPeriod": "start_period",
    "StartInterval": "start_interval",
}
SHORT_ID = re.compile(r"[0-9a-f]{12}")
LONG_ID = re.compile(r"[0-9a-f]{64}")
IMAGE_ID = re.compile(r"(?:sha256:)?[0-9a-f]{12,64}")
SECCOMP_PROFILE = re.compile(r"seccomp[=:]\s*\{")


def convert_project(project: OldProject, images: Images) -> Content:
    """Return a Compose file with a service for each container. Its volumes and networks have Docker's names as keys."""
    content: Content = {"services": {}, "volumes": {}, "networks": {}}
    for container in project.containers:
        image_settings = images[container.image_id].get("Config") or {}
        service = {
            "image": container.image,
            "container_name": "" if is_default_container_name(container.name, project, container.part) else container.name,
            "restart": "" if container.restart == "no" else container.restart,
            **_convert_config(container, image_settings),
            "ports": list(_convert_ports(container)),
            "volumes": list(_convert_mounts(container, project, image_settings, content["volumes"])),
            **_convert_network(container, project, content["networks"]),
            **_convert_host_config(container.inspected["HostConfig"]),
            "depends_on": _convert_dependencies(container, project),
        }
        content["services"][container.part] = {key: value for key, value in service.items() if value or key == "entrypoint"}
    return dict(escape_dollars(content))


def list_unknown_settings(container: OldContainer) -> list[str]:
    """Return the container's settings that are not at their defaults, and for which `convert_project` writes no key."""
    host_config = container.inspected["HostConfig"]
    known_names = {*HOST_KEYS, *SIZE_KEYS, *CONVERTED, *CLIENT_SETTINGS}
    names = [name for name in host_config if name not in known_names and _is_set(host_config, name)]
    if any(map(SECCOMP_PROFILE.match, host_config.get("SecurityOpt") or ())):
        names.append("a seccomp profile")
    mounts = (mount for mount in container.inspected["Mounts"] if mount["Type"] not in ("bind", "volume", "tmpfs"))
    return [*names, *(f"the {mount['Type']} mount at {mount['Destination']}" for mount in mounts)]


def is_default_container_name(name: str, project: OldProject, part: str) -> bool:
    """Return whether `name` is what Compose calls the service's container by default, such as `wiki-db-1`.

    An interrupted `docker compose up` leaves an ID before the name. `part` is the service's name in the Compose file, here
    `db`.
    """
    return bool(re.fullmatch(rf"(?:{SHORT_ID.pattern}_)?{re.escape(project.name)}[-_]{re.escape(part)}[-_]\d+", name))


def escape_dollars(value: Any) -> Any:
    """Return the value with each `$` doubled, also in nested lists and mapping values, so that Compose replaces nothing."""
    if isinstance(value, dict):
        return {key: escape_dollars(child) for key, child in value.items()}
    if isinstance(value, list):
        return [escape_dollars(child) for child in value]
    return value.replace("$", "$$") if isinstance(value, str) else value


def _is_set(host_config: Mapping[str, Any], name: str) -> bool:
    """Return whether a member of Docker's `HostConfig` has another value than its default."""
    value = host_config.get(name)
    return (bool(value) or (name, value) == ("MemorySwappiness", 0)) and value not in DEFAULTS.get(name, ())


def _drop_defaults(values: Mapping[str, Any], defaults: Mapping[str, Any] | None) -> Content:
    return {name: value for name, value in values.items() if (defaults or {}).get(name) != value}


def _convert_config(container: OldContainer, image_settings: Mapping[str, Any]) -> Content:
    """Return the Compose keys for the container's `Config`, such as command and environment, where it differs from the
    image.

    Keys without a difference may be present with an empty value. Compose's own labels are left out.
    """
    config = container.inspected["Config"]
    changed_config = _drop_defaults(config, image_settings)
    service = {key: changed_config.get(name) for name, key in CONFIG_KEYS.items()}
    if (config.get("Entrypoint") or []) != (image_settings.get("Entrypoint") or []):
        service["entrypoint"] = config.get("Entrypoint") or []
    if config.get("StopTimeout") is not None:
        service["stop_grace_period"] = f"{config['StopTimeout']}s" if config["StopTimeout"] >= 0 else "24h"
    labels = _drop_defaults(container.labels, image_settings.get("Labels"))
    exposed = _drop_defaults(config.get("ExposedPorts") or {}, image_settings.get("ExposedPorts"))
    published = container.inspected["HostConfig"].get("PortBindings") or {}
    return service | {
        "command": (config if "entrypoint" in service else changed_config).get("Cmd"),
        "environment": _drop_defaults(container.variables, read_variables(image_settings)),
        "labels": {name: value for name, value in labels.items() if not name.startswith(COMPOSE_LABEL_PREFIX)},
        "healthcheck": _convert_health_check(changed_config.get("Healthcheck") or {}),
        "expose": [port for port in exposed if port not in published],
        "tty": config.get("Tty"),
        "stdin_open": config.get("OpenStdin"),
    }


def _convert_health_check(check: Mapping[str, Any]) -> Content:
    if check.get("Test") == ["NONE"]:
        return {"disable": True}
    keys = {key: check[name] for name, key in (("Test", "test"), ("Retries", "retries")) if check.get(name)}
    return keys | {key: f"{check[name] / 1e9:.12g}s" for name, key in HEALTH_TIMES.items() if check.get(name)}


def _convert_host_config(host_config: Mapping[str, Any]) -> Content:
    """Return the Compose keys for Docker's `HostConfig`, such as limits, capabilities, devices and logging."""
    service = {key: host_config[name] for name, key in HOST_KEYS.items() if _is_set(host_config, name)}
    service |= {key: _format_size(host_config[name]) for name, key in SIZE_KEYS.items() if _is_set(host_config, name)}
    if host_config.get("Memory") and host_config.get("MemorySwap", 0) not in (0, 2 * host_config["Memory"]):
        service["memswap_limit"] = _format_size(host_config["MemorySwap"])
    security = [option for option in host_config.get("SecurityOpt") or () if not SECCOMP_PROFILE.match(option)]
    if host_config.get("MaskedPaths") == []:
        security.append("systempaths=unconfined")
    log = host_config.get("LogConfig") or {}
    if log.get("Config") or log.get("Type", "json-file") != "json-file":
        service["logging"] = {"driver": log["Type"], "options": log.get("Config") or {}}
    devices = (
        f"{device['PathOnHost']}:{device['PathInContainer']}:{device['CgroupPermissions']}".removesuffix(":rwm").rstrip(":")
        for device in host_config.get("Devices") or ()
    )
    ulimits = host_config.get("Ulimits") or ()
    return service | {
        "cpus": host_config.get("NanoCpus", 0) / 1e9,
        "security_opt": security,
        "devices": list(devices),
        "tmpfs": [f"{target}:{flags}".rstrip(":") for target, flags in (host_config.get("Tmpfs") or {}).items()],
        "ulimits": {limit["Name"]: {"soft": limit["Soft"], "hard": limit["Hard"]} for limit in ulimits},
    }


def _format_size(size_bytes: int) -> str | int:
    """Return a size for a Compose file: a text such as `512m` for whole mebibytes, and otherwise the number of bytes."""
    return size_bytes if size_bytes % (1 << 20) else f"{size_bytes >> 20}m"


def _convert_ports(container: OldContainer) -> Iterator[str]:
    """Yield the container's published ports as entries of the Compose key `ports`.

    Docker lists each port of a range, and there may be thousands. They become a range again.
    """
    host_config = container.inspected["HostConfig"]
    exposed = container.inspected["Config"].get("ExposedPorts") if host_config.get("PublishAllPorts") else ()
    bindings_by_port: Content = {port: [{}] for port in exposed or ()} | (host_config.get("PortBindings") or {})
    fixed_bindings: set[tuple[str, str, int, int]] = set()
    for port, bindings in bindings_by_port.items():
        inside, _, protocol = port.partition("/")
        suffix = "" if protocol in ("", "tcp") else f"/{protocol}"
        for binding in bindings or ():
            address = binding.get("HostIp", "")
            address = f"[{address}]" if ":" in address else address
            outside = binding.get("HostPort", "").lstrip("0")
            if outside.isdecimal():
                fixed_bindings.add((address, suffix, int(outside), int(inside)))
            else:
                yield f"{address}:{outside}:{inside}{suffix}".lstrip(":")
    for address, suffix, outer, inner in sorted(fixed_bindings):
        if (address, suffix, outer - 1, inner - 1) not in fixed_bindings:
            extra_ports = 0
            while (address, suffix, outer + extra_ports + 1, inner + extra_ports + 1) in fixed_bindings:
                extra_ports += 1
            numbers = f"{outer}-{outer + extra_ports}:{inner}-{inner + extra_ports}" if extra_ports else f"{outer}:{inner}"
            yield f"{address}:{numbers}{suffix}".lstrip(":")


def _convert_mounts(
    container: OldContainer, project: OldProject, image_settings: Mapping[str, Any], declared: Content
) -> Iterator[str | Content]:
    """Yield the container's mounts as entries of the Compose key `volumes`, and add its named volumes to `declared`. An
    anonymous volume that the image declares is left out, unless that is shared or has options."""
    requests = {
        posixpath.normpath(mount["Target"]): mount for mount in container.inspected["HostConfig"].get("Mounts") or ()
    }
    inspected_mounts = {posixpath.normpath(mount["Destination"]): mount for mount in container.inspected["Mounts"]}
    image_volumes = set(map(posixpath.normpath, image_settings.get("Volumes") or ()))
    shared_volumes = {mount.volume for other in project.containers if other is not container for mount in other.mounts}
    for mount in sorted(container.mounts, key=lambda mount: mount.target):
        request = requests.get(mount.target, {})
        inspected_mount = inspected_mounts[mount.target]
        source = mount.volume or mount.source
        if LONG_ID.fullmatch(mount.volume) and mount.volume not in shared_volumes and not mount.volume_options:
            if mount.target not in image_volumes:
                yield mount.target
            continue
        if mount.is_volume:
            declared[source] = {"name": source}
            if inspected_mount["Driver"] != "local":
                declared[source]["driver"] = inspected_mount["Driver"]
            if mount.volume_options:
                declared[source]["driver_opts"] = dict(mount.volume_options)
        elif project.folder and is_within(source, project.folder):
            source = f".{source.removeprefix(project.folder.rstrip('/'))}"
        subpath = (request.get("VolumeOptions") or {}).get("Subpath")
        if subpath or ":" in source + mount.target:
            keys = {
                "type": inspected_mount["Type"],
                "source": source,
                "target": mount.target,
                "read_only": not mount.is_written,
            }
            yield keys | ({"volume": {"subpath": subpath}} if subpath else {})
            continue
        modes = (*inspected_mount.get("Mode", "").split(","), (request.get("BindOptions") or {}).get("Propagation"))
        flags = ([] if mount.is_written else ["ro"]) + [mode for mode in PROPAGATION if mode in modes and mode != "rprivate"]
        yield f"{source}:{mount.target}:{','.join(flags)}".rstrip(":")
    for target, request in requests.items():
        if request["Type"] == "tmpfs":
            options = request.get("TmpfsOptions") or {}
            keys = {key: options[name] for name, key in (("SizeBytes", "size"), ("Mode", "mode")) if options.get(name)}
            yield {"type": "tmpfs", "target": target, "tmpfs": keys}


def _convert_network(container: OldContainer, project: OldProject, declared: Content) -> Content:
    """Return the Compose keys for the container's networks, host name and links, and add its networks to `declared`."""
    if container.network_owner:
        owner = project.find_container(container.network_owner)
        return {"network_mode": f"service:{owner.part}" if owner else f"container:{container.network_owner}"}
    host_config = container.inspected["HostConfig"]
    hostname = container.inspected["Config"].get("Hostname", "")
    networks: Content = {}
    for network in (network for network in container.networks if network.name != "bridge"):
        key = "default" if project.is_compose and network.name == f"{project.name}_default" else network.name
        declared[key] = {"name": network.name} | ({} if key == "default" else {"external": True})
        implied_aliases = (container.name, container.part, hostname)
        aliases = [alias for alias in network.aliases if alias not in implied_aliases and not SHORT_ID.fullmatch(alias)]
        networks[key] = {"aliases": aliases} if aliases else {}
        if network.is_address_fixed:
            networks[key]["ipv4_address"] = network.address
    docker_mode = host_config.get("NetworkMode", "")
    if networks or not docker_mode:
        network_mode = ""
    elif docker_mode == "host":
        network_mode = "host"
    else:
        network_mode = "bridge" if container.networks else "none"
    linked = ((project.find_container(name), alias) for name, alias in container.links)
    return {
        "hostname": "" if SHORT_ID.fullmatch(hostname) or host_config.get("UTSMode") else hostname,
        "network_mode": network_mode,
        "networks": networks,
        "links": [f"{other.part}:{alias}" for other, alias in linked if other],
        "external_links": [f"{name}:{alias}" for name, alias in container.links if not project.find_container(name)],
    }


def _convert_dependencies(container: OldContainer, project: OldProject) -> Content:
    """Return the value of `depends_on` from the container's Compose label, for the services that the project has."""
    entries = (entry.split(":") for entry in container.labels.get(f"{COMPOSE_LABEL_PREFIX}depends_on", "").split(","))
    return {
        part: {"condition": rest[0] if rest else "service_started"} for part, *rest in entries if project.container_of(part)
    }
