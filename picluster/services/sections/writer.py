"""Writes a `ServiceSpec` as a section in format 1 of the inventory, which nodes with picluster 0.5.0 read too."""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import asdict

from picluster.core.model.containers import Container, Links, NetworkMode, Port
from picluster.core.model.services import Check, CheckKind
from picluster.core.private_values import Replacement, replace_in_section
from picluster.inventory.service_spec import ServiceSpec
from picluster.inventory.toml.writer import write_section
from picluster.services.containers.option_names import LINKS
from picluster.services.containers.podman_command import format_implied_options, spell_options


def write_spec(spec: ServiceSpec, hide: Callable[[Container], Replacement] | None = None) -> str:
    """Return the spec as the TOML section that `read_spec` reads. Keys that have their default are left out.

    `hide` chooses the private values that it lacks.
    """
    defaults = _collect_keys(ServiceSpec(spec.name))
    keys = {key: value for key, value in _collect_keys(spec).items() if value != defaults[key]}
    if hide and spec.container:
        keys = replace_in_section(keys, hide(spec.container))
    return write_section(("services", spec.name), keys)


def _collect_keys(spec: ServiceSpec) -> dict[str, object]:
    """Return every key of a `[services.NAME]` section with its value for this spec, also the defaults."""
    container = spec.container or Container("")
    networks = {NetworkMode.HOST: "host", NetworkMode.CONTAINER: f"container:{container.network.owner}"}
    return {
        "unit": spec.unit,
        "image": container.image,
        "run": spec.run.value,
        "address": spec.address,
        "network": networks.get(container.network.mode),
        "ports": [_write_port(port) for port in dict.fromkeys(spec.ports)],
        "volumes": [str(mount) for mount in dict.fromkeys((*spec.mounts, spec.layer)) if mount],
        "shares": container.shares,
        "packages": spec.packages,
        "devices": spec.devices,
        "files": dict(spec.files),
        "node_files": dict(spec.node_files),
        "secrets": dict(spec.secrets),
        "command": container.command,
        "memory_mb": spec.memory_mb,
        "after": spec.after,
        "oneshot": container.oneshot,
        "restart": spec.restart,
        "stop_s": spec.stop_s,
        "ready": container.ready,
        "check": spec.check and _collect_check_keys(spec.check, container.health),
        "start_s": spec.start_s,
        "watch_s": spec.watch_s,
        "ports_at": "address" if spec.has_ports_at_address else "node",
        "options": (
            *format_implied_options(container.network),
            *_write_links(container.network.links),
            *spell_options(container),
        ),
        "environment": dict(container.environment),
        "app": spec.app,
        "seeds": {f"{seed.volume}/{seed.path}": seed.source + (":ro" if seed.read_only else "") for seed in spec.seeds},
        "priority": spec.priority,
        "held": spec.is_held,
        "rehearse": spec.is_rehearsed,
        "essential": spec.essential,
        "dump": spec.dump,
        "local_domain": spec.local_domain,
        "dhcp_range": spec.dhcp_range,
        "door_ports": [str(number) for number in spec.door_ports],
    }


def _write_links(links: Links) -> list[str]:
    """Return the entry of `options` that holds the links as JSON, or an empty list if there are none."""
    fields = {name: value for name, value in asdict(links).items() if value}
    return [LINKS + json.dumps(fields, separators=(",", ":"))] if fields else []


def _write_port(port: Port) -> str:
    """Return the port as the inventory writes it, such as `80`, `8080:80` or `53/udp`."""
    numbers = str(port.inside) if port.number == port.inside else f"{port.number}:{port.inside}"
    return numbers if port.protocol == "tcp" else f"{numbers}/{port.protocol}"


def _collect_check_keys(check: Check, health: tuple[str, ...]) -> dict[str, object]:
    """Return the keys and values of the table `check`. `health` is the command that runs inside the container, if any."""
    times = {"every_s": check.every_s, "timeout_s": check.timeout_s, "failures": check.failures}
    if health:
        return {"inside": health, **times}
    if check.kind is CheckKind.COMMAND:
        return {"command": check.target, **times}
    return {check.kind.value: int(check.target[0]) if check.kind is CheckKind.TCP else check.target[0], **times}
