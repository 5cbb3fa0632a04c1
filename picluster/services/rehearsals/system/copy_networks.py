"""Creates the isolated network namespaces in which the copies of a rehearsal run."""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from picluster.core.model.services import Service
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.programs import run
from picluster.errors import BackupError
from picluster.services.containers.docker_defaults import SYSCTLS

GATEWAY = "10.88.0.1"
"""The node's address in Podman's default network."""
PREFIX = 16
"""The prefix length of Podman's default network."""
NODE = ""
"""The key of the network namespace that stands for the node's own network."""
_run = partial(run, most_s=120.0, kind=BackupError)


def set_sysctls(service: Service, namespace: NetworkNamespace) -> Iterator[str]:
    """Set the container's `net.*` sysctls in the namespace, and yield a sentence for each that cannot be set.

    Podman sets them only in a network that it has made itself.
    """
    for key, value in service.container.sysctls if service.container else ():
        if key.startswith("net."):
            try:
                with namespace.enter():
                    Path("/proc/sys", key.replace(".", "/")).write_text(value, encoding="utf-8")
            except OSError:
                yield f"the sysctl {key} cannot be set for a copy"


@contextmanager
def create_copy_networks(services: Sequence[Service], addresses: Sequence[str]) -> Iterator[dict[str, NetworkNamespace]]:
    """Create isolated network namespaces for the copies, and yield them by the name of the service.

    Containers find each other by their fixed IP addresses, so each that has one gets a network behind a bridge. All others
    share the network that stands for the node's, with the floating `addresses`. Nothing leads out, and each network ends
    with its last process.
    """
    with ExitStack() as stack:

        def create_namespace() -> NetworkNamespace:
            """Create a network namespace with its loopback interface up, and with Docker's default sysctls."""
            namespace = stack.enter_context(NetworkNamespace.create())
            _run_ip_commands(namespace, "link set lo up")
            with namespace.enter():
                for name, value in SYSCTLS.items():
                    Path("/proc/sys", name.replace(".", "/")).write_text(value, encoding="ascii")
            return namespace

        node = create_namespace()
        namespaces = {NODE: node}
        is_bridged = len(services) > 1 or any(service.container and service.container.like_docker for service in services)
        if is_bridged:
            floating = (f"address add {address} dev lo" for address in addresses)
            _run_ip_commands(
                node, "link add bridge0 up type bridge", f"address add {GATEWAY}/{PREFIX} dev bridge0", *floating
            )
        for number, service in enumerate(services):
            container = service.container if is_bridged else None
            namespaces[service.name] = namespaces.get(container.network_owner, node) if container else node
            if container and (fixed_address := container.network.address):
                private = create_namespace()
                namespaces[service.name] = private
                _run_ip_commands(
                    node, f"link add copy{number} up master bridge0 type veth peer name eth0 netns {namespace_path(private)}"
                )
                routes = (f"route add {address} via {GATEWAY}" for address in addresses if ":" not in address)
                _run_ip_commands(private, f"address add {fixed_address}/{PREFIX} dev eth0", "link set eth0 up", *routes)
        yield namespaces


def _run_ip_commands(namespace: NetworkNamespace, *commands: str) -> None:
    with namespace.enter():
        _run("ip", "-batch", "-", text="".join(f"{command}\n" for command in commands))


def namespace_path(namespace: NetworkNamespace) -> str:
    """Return the path below /proc by which other processes can enter the network namespace."""
    return f"/proc/{os.getpid()}/fd/{namespace.fileno()}"
