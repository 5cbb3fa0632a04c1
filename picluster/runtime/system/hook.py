"""What Podman runs before it creates a container. It gets the container's config.json, and prints it (man 5 oci-hooks).

Hooks of later stages are children of conmon, which would wait for the name server.
"""

from __future__ import annotations

import json
import os
import sys
from contextlib import chdir
from typing import Any

from picluster.runtime.places import INTERNAL, NAME_SERVER, NAMES, UPSTREAM
from picluster.runtime.system.layers.overlay import mount_layer
from picluster.runtime.system.network.inside import ContainerNetwork, set_up_network
from picluster.runtime.system.network.links import connect_or_log
from picluster.runtime.system.network.node import allow_hairpins
from picluster.runtime.system.programs import log_with_tag


def run_hook(*jobs: str, name: str) -> int:
    """The jobs are "layer" and "network"."""
    configuration = json.loads(sys.stdin.buffer.read())
    try:
        _create_working_directory(configuration)
    except OSError as error:  # Podman fails next, unless a mount has the directory
        log_with_tag("picluster-layers", f"the working directory of {name} cannot be created: {error}")
    if "layer" in jobs:
        try:
            configuration["root"]["path"] = mount_layer(name, configuration["root"]["path"])
        except OSError as error:
            log_with_tag("picluster-layers", f"the files of {name} cannot be mounted: {error}")
            return 1
    if "network" in jobs:
        try:
            name_server = set_up_network(name, _describe_network(configuration))
        except OSError as error:
            log_with_tag("picluster-names", f"the name server at {NAME_SERVER} does not start: {error}")
            return 1
        if name_server:
            connect_or_log(name, name_server)
        allow_hairpins()
    with open(sys.stdout.fileno(), "w", encoding="ascii", closefd=False) as output:
        output.write(json.dumps(configuration, separators=(",", ":")))
    return 0


def _create_working_directory(configuration: dict[str, Any]) -> None:
    """Docker creates a missing one. Podman fails instead, and looks for it only in its own overlay, after this hook."""
    if (path := configuration.get("process", {}).get("cwd", "/")) == "/":
        return
    with chdir("/"):
        os.chroot(configuration["root"]["path"])  # the image's links then mean what they mean in the container
        try:
            os.makedirs(os.path.realpath(os.path.join("/", path)), 0o755, exist_ok=True)
        finally:
            os.chroot(".")


def _describe_network(configuration: dict[str, Any]) -> ContainerNetwork:
    paths = [one.get("path") for one in configuration["linux"]["namespaces"] if one["type"] == "network"]
    if not any(paths):
        raise OSError("the container has no network")
    annotations = configuration.get("annotations") or {}
    capabilities = configuration.get("process", {}).get("capabilities", {}).get("bounding") or ()
    hosts, upstream = (annotations.get(key, "").split() for key in (NAMES, UPSTREAM))
    return ContainerNetwork(paths[0], hosts, upstream, INTERNAL in annotations, "CAP_NET_ADMIN" in capabilities)
