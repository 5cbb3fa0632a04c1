"""What a container and its node need for its name server (`picluster.services.system.container_names`)."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # each start of a container waits for the hook, which imports this module
    from picluster.core.model.services import Service

ADDRESS = "127.0.0.11"
"""That of Docker's name server, which many configurations of nginx name."""
GATEWAY = "10.88.0.1"
"""The node, seen from a container in Podman's default network. Podman 4.3, of Debian 12, does not know `host-gateway`."""
CONTAINERS = "10.88.0.0/16"
DNSMASQ = "dnsmasq-base"
HOOKS = "/usr/local/share/picluster-hooks"
HOOK = f"{HOOKS}/names.json"
NAMES, UPSTREAM, INTERNAL = "picluster.names", "picluster.upstream", "picluster.internal"
"""Annotations of the container. Podman 5 fills its /etc/hosts and resolv.conf only after the hooks."""
OWN_NETWORK = ("--network", "--net", "--userns", "--uidmap")
"""With these options its network may not exist before its program does."""
HOST = re.compile(r"\w[\w.-]*:[0-9.]+", re.ASCII)
SEARCH_PATH = "PATH=/usr/sbin:/usr/bin:/sbin:/bin"


def has_name_server(service: Service) -> bool:
    from picluster.services.containers.container_mounts import option_values  # noqa: PLC0415  see the top

    container = service.container
    if not service.app or container is None or container.host_network or container.network_of:
        return False
    is_usual = all(option.startswith("--dns=") for option in container.options if option.partition("=")[0] == "--dns")
    return is_usual and "--dns=none" not in container.options and not option_values(container.options, *OWN_NETWORK)


def with_name_server(options: Sequence[str]) -> tuple[str, ...]:
    """The name servers that the options name become those to which it forwards."""
    from picluster.services.containers.container_mounts import option_values  # noqa: PLC0415  see the top

    names = " ".join(filter(HOST.fullmatch, option_values(options, "--add-host")))
    upstream = " ".join(option_values(options, "--dns")).replace(",", " ")
    notes = (f"--annotation={key}={value}" for key, value in ((NAMES, names), (UPSTREAM, upstream)) if value)
    others = (option for option in options if not option.startswith("--dns="))
    return f"--hooks-dir={HOOKS}", f"--dns={ADDRESS}", *notes, *others


def hook_text(python: str = "/opt/picluster/bin/python3") -> str:
    """A hook of this stage has to repeat its input. Later ones are children of conmon, which would wait for dnsmasq."""
    start = 'printf %s "$spec" | "$0" -I -m picluster.services.system.container_names 2>&1'
    failed = f'logger --tag picluster-names "the name server at {ADDRESS} does not start: $said"; exit 1'
    line = f'spec=$(cat); said=$({start}) || {{ {failed}; }}; printf %s "$spec"'
    hook = {"path": "/bin/sh", "args": ["sh", "-c", line, python], "env": [SEARCH_PATH], "timeout": 60}
    return json.dumps({"version": "1.0.0", "hook": hook, "when": {"always": True}, "stages": ["precreate"]}) + "\n"
