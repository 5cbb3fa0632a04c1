"""Makes Podman run a container as Docker does. `picluster.apps.compose.differences` has what stays different.

Docker gives every container some settings unasked. It also takes settings together that Podman refuses or ignores.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from picluster.core.model.containers import Container, NetworkMode, Tmpfs, UnmanagedMount, is_within


def resolve_conflicts(container: Container) -> Container:
    """Return the container without the settings that others make meaningless.

    These are the host name and the size of shared memory in a foreign namespace, addresses without a bridge, DNS settings
    without a network, contradicting capabilities, and devices at a mount's path. The devices of a privileged container
    become bind mounts.
    """
    network = container.network
    if not container.namespaces.has_own_hostname:
        network = replace(network, hostname="")
    if network.mode is not NetworkMode.BRIDGE:
        network = replace(network, address="", mac_address="")
    if network.mode is NetworkMode.NONE:
        network = replace(network, dns_servers=(), dns_search=(), dns_options=())
    if container.namespaces.ipc not in ("", "private", "shareable"):
        container = replace(container, shared_memory_mb=None)
    return _resolve_devices(_resolve_capabilities(replace(container, network=network)))


def normalize_capability(name: str) -> str:
    """Return the name of a Linux capability in capitals, without the prefix `CAP_`."""
    return name.upper().removeprefix("CAP_")


def _resolve_capabilities(container: Container) -> Container:
    """Return the container with no capability both added and dropped. Such a one is granted, unless all are added."""
    added = set(map(normalize_capability, container.added_capabilities))
    if "ALL" in added:
        added = {"ALL"}
        container = replace(container, added_capabilities=("ALL",))
    dropped = tuple(name for name in container.dropped_capabilities if normalize_capability(name) not in added)
    return replace(container, dropped_capabilities=dropped)


def _resolve_devices(container: Container) -> Container:
    """Return the container without devices whose path a mount has. Those of a privileged container become bind mounts.

    Podman 4.3 ignores the devices of a privileged container, so each is mounted that no other mount brings.
    """
    devices = []
    mounts = {}
    for device in container.devices:
        target = (device.target or device.source).rstrip("/")
        if container.is_privileged and not any(is_within(target, outer) for outer in container.mount_targets):
            mounts[target] = UnmanagedMount(device.source, target, kind="bind")
        elif target not in container.mount_targets:
            devices.append(device)
    return replace(container, devices=tuple(devices), unmanaged_mounts=(*container.unmanaged_mounts, *mounts.values()))


CAPABILITIES = ("NET_RAW", "AUDIT_WRITE")
"""Docker also grants MKNOD. But nothing filters devices here, so root in a container could open the card with it."""
SYSCTLS = {"net.ipv4.ip_unprivileged_port_start": "0", "net.ipv4.ping_group_range": "0 2147483647"}
PLACE = "/usr/local/share/picluster-docker"
MARK = f"{PLACE}/dockerenv"
SETTINGS = f"{PLACE}/containers.conf"
FILES = {MARK: "", SETTINGS: '[containers]\nbase_hosts_file = "none"\nhost_containers_internal_ip = "none"\n'}
"""The files that a node needs, by path. Without the settings, the node's own name would be 127.0.1.1 in each container.
Podman 4.3 does not read them."""
SHARED_MEMORY_MB = 64


def list_docker_unit_settings(container: Container) -> Iterator[str]:
    """Yield the settings of a systemd unit that make the container behave as under Docker."""
    yield "OOMPolicy=continue"  # the kernel ends one process, and systemd would end all others
    if not container.uses_host_network:
        yield f"Environment=CONTAINERS_CONF_OVERRIDE={SETTINGS}"


def add_docker_defaults(container: Container) -> Container:
    """Return the container with Docker's capabilities, sysctls, shared memory and tmpfs options, wherever it has no setting
    of its own. It also gets `/.dockerenv`, and loses the variables that only Podman sets."""
    dropped = set(map(normalize_capability, container.dropped_capabilities))
    capabilities = [name for name in CAPABILITIES if not dropped & {name, "ALL"} and not container.is_privileged]
    if container.has_prepared_network:
        container = replace(container, sysctls=tuple((SYSCTLS | dict(container.sysctls)).items()))
    if container.shared_memory_mb in (None, 0):
        container = replace(container, shared_memory_mb=SHARED_MEMORY_MB)
    mark = UnmanagedMount(MARK, "/.dockerenv", ("ro",))
    if mark.target not in container.mount_targets:
        container = replace(container, unmanaged_mounts=(mark, *container.unmanaged_mounts))
    podman_variables = ("container",) if container.has_terminal else ("container", "TERM")
    unset = [name for name in podman_variables if name not in dict(container.environment)]
    return replace(
        container,
        added_capabilities=(*capabilities, *container.added_capabilities),
        unset_variables=(*unset, *container.unset_variables),
        tmpfs=tuple(map(_add_tmpfs_defaults, container.tmpfs)),
    )


def _add_tmpfs_defaults(tmpfs: Tmpfs) -> Tmpfs:
    """Return the tmpfs with Docker's default flags: it starts empty, and runs no programs.

    `uid=` and `gid=` are replaced, since Podman knows no owner for a tmpfs but root or the container's user.
    """
    flags = [flag for flag in tmpfs.flags if not flag.startswith(("uid=", "gid="))]
    if any(flag not in (*flags, "uid=0", "gid=0") for flag in tmpfs.flags):
        flags.append("U")
    flags += [f"no{flag}" for flag in ("exec", "tmpcopyup") if {flag, f"no{flag}"}.isdisjoint(tmpfs.flags)]
    return replace(tmpfs, flags=tuple(flags))
