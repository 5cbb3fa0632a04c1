"""The inventory in the format of Ansible's inventory scripts ("Developing dynamic inventory", inventory script
conventions).

    --list         all groups with their hosts, and the variables of all hosts under `_meta`, which saves a call for each
    --host NAME    the variables of one host

So playbooks can run on the same nodes, with the cluster's login key and strict host key checking by the node's name in the
cluster's known_hosts.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from picluster.core.model.inventory import Inventory, Role


@dataclass(frozen=True, slots=True)
class Way:
    """The SSH settings for one node."""

    host: str
    port: int
    user: str
    key_file: str
    known_hosts: str
    jumps: tuple[str, ...] = ()
    """Jump hosts as `[USER@]HOST[:PORT]`, from the first to the last."""


def listing(inventory: Inventory, ways: Mapping[str, Way]) -> dict[str, Any]:
    """The output of `--list`."""
    groups: dict[str, Any] = {name: {"hosts": list(hosts)} for name, hosts in groups_of(inventory).items()}
    everybody = {"hosts": list(inventory.node_names), "children": list(groups)}
    return {"all": everybody, **groups, "_meta": {"hostvars": {name: variables(name, way) for name, way in ways.items()}}}


def groups_of(inventory: Inventory) -> dict[str, tuple[str, ...]]:
    """The voters, the witnesses, and the nodes that may hold a floating address; in the order of the inventory."""
    configuration = inventory.configuration
    candidates = {name for floating in configuration.addresses for name in floating.candidate_names}
    return {
        "voters": tuple(name for name in inventory.node_names if name in configuration.voters),
        "witnesses": tuple(node.name for node in inventory.nodes if node.role is Role.WITNESS),
        "candidates": tuple(name for name in inventory.node_names if name in candidates),
    }


def variables(node: str, way: Way) -> dict[str, object]:
    """The variables of Ansible's ssh connection. It splits `ansible_ssh_common_args` as a shell would."""
    options = {
        "HostKeyAlias": node,
        # In file names OpenSSH interprets double quotes and percent signs (man 5 ssh_config).
        "UserKnownHostsFile": f'"{way.known_hosts.replace("%", "%%")}"',
        "GlobalKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "yes",
        "UpdateHostKeys": "no",
        "CheckHostIP": "no",
        "IdentitiesOnly": "yes",
    }
    if way.jumps:
        options["ProxyJump"] = ",".join(way.jumps)
    return {
        "ansible_host": way.host,
        "ansible_port": way.port,
        "ansible_user": way.user,
        "ansible_ssh_private_key_file": way.key_file,
        "ansible_ssh_common_args": shlex.join(word for name, value in options.items() for word in ("-o", f"{name}={value}")),
    }
