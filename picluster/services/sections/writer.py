"""Writes a `ServiceSpec` as a section `[services.NAME]`, for nodes or for people."""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.model.containers import Container, NetworkMode, Port
from picluster.core.model.services import Check, CheckKind
from picluster.core.private_values import Replacement, replace_in_section
from picluster.inventory.service_spec import PLAIN_KEYS, ServiceSpec
from picluster.inventory.toml.writer import write_section
from picluster.services.containers.podman_command import spell_options
from picluster.services.sections.description import describe_container


def write_spec(spec: ServiceSpec, hide: Callable[[Container], Replacement] | None = None, *, is_typed: bool = False) -> str:
    """Return the spec as the TOML section that `read_spec` reads. Keys that have their default are left out.

    `hide` chooses the private values that it lacks. A section that `is_typed` has the container's fields in place of
    `options`, unless the owner has written that key: the version's digest depends on those words.
    """
    defaults = _collect_keys(ServiceSpec(spec.name), is_typed=False)
    keys = {key: value for key, value in _collect_keys(spec, is_typed=is_typed).items() if value != defaults[key]}
    if hide and spec.container:
        keys = replace_in_section(keys, hide(spec.container))
    return write_section(("services", spec.name), keys)


def _collect_keys(spec: ServiceSpec, *, is_typed: bool) -> dict[str, object]:
    """Return every key of a `[services.NAME]` section with its value for this spec, also the defaults."""
    container = spec.container or Container("")
    has_options = not is_typed or bool(container.spelling.options)
    networks = {NetworkMode.HOST: "host", NetworkMode.CONTAINER: f"container:{container.network.owner}"}
    return {
        "unit": spec.unit,
        "image": container.image,
        "run": spec.run.value,
        "address": spec.address,
        "network": networks.get(container.network.mode),
        "ports": [_write_port(port) for port in dict.fromkeys(spec.ports)],
        "volumes": [str(mount) for mount in dict.fromkeys(spec.mounts)],
        "shares": container.shares,
        "packages": spec.packages,
        "devices": spec.devices,
        "files": dict(spec.files),
        "node_files": dict(spec.node_files),
        "secrets": dict(spec.secrets),
        "command": container.command,
        "after": spec.after,
        "oneshot": container.oneshot,
        "restart": spec.restart,
        "ready": container.ready,
        "check": spec.check and _collect_check_keys(spec.check, container.health),
        **{key.name: getattr(spec, name) for name, key in PLAIN_KEYS.items()},
        "ports_at": "address" if spec.has_ports_at_address else "node",
        "options": spell_options(container) if has_options else (),
        "container": describe_container(container, spec.layer, has_options=has_options),
        "environment": dict(container.environment),
        "app": spec.app,
        "seeds": {f"{seed.volume}/{seed.path}": seed.source + (":ro" if seed.read_only else "") for seed in spec.seeds},
        "dump": spec.dump,
        "local_domain": spec.local_domain,
        "dhcp_range": spec.dhcp_range,
        "door_ports": [str(number) for number in spec.door_ports],
    }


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
