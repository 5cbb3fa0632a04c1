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
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Role


@frozen_dataclass
class AnsibleSshSettings:
    """The SSH settings with which Ansible logs in to one node."""

    host: str
    port: int
    user: str
    key_file: str
    known_hosts: str
    jumps: tuple[str, ...] = ()
    """Jump hosts as `[USER@]HOST[:PORT]`, from the first to the last."""


def build_ansible_inventory(inventory: Inventory, ssh_by_node: Mapping[str, AnsibleSshSettings]) -> dict[str, Any]:
    """Return the output of `--list`: all groups with their hosts, and the variables of each host. Only the nodes in
    `ssh_by_node` get variables."""
    groups: dict[str, Any] = {name: {"hosts": list(hosts)} for name, hosts in group_nodes_by_role(inventory).items()}
    all_group = {"hosts": list(inventory.node_names), "children": list(groups)}
    return {
        "all": all_group,
        **groups,
        "_meta": {"hostvars": {name: build_host_variables(name, ssh) for name, ssh in ssh_by_node.items()}},
    }


def group_nodes_by_role(inventory: Inventory) -> dict[str, tuple[str, ...]]:
    """Return the names in the groups `voters`, `witnesses` and `candidates` (which may hold a floating address), in the
    order of the inventory."""
    configuration = inventory.configuration
    candidates = {name for floating in configuration.addresses for name in floating.candidate_names}
    return {
        "voters": tuple(name for name in inventory.node_names if name in configuration.voters),
        "witnesses": tuple(node.name for node in inventory.nodes if node.role is Role.WITNESS),
        "candidates": tuple(name for name in inventory.node_names if name in candidates),
    }


def build_host_variables(node: str, ssh: AnsibleSshSettings) -> dict[str, object]:
    """Return the variables of Ansible's SSH connection to a node. Ansible splits `ansible_ssh_common_args` as a shell
    would."""
    options = {
        "HostKeyAlias": node,
        # In file names OpenSSH interprets double quotes and percent signs (man 5 ssh_config).
        "UserKnownHostsFile": f'"{ssh.known_hosts.replace("%", "%%")}"',
        "GlobalKnownHostsFile": "/dev/null",
        "StrictHostKeyChecking": "yes",
        "UpdateHostKeys": "no",
        "CheckHostIP": "no",
        "IdentitiesOnly": "yes",
    }
    if ssh.jumps:
        options["ProxyJump"] = ",".join(ssh.jumps)
    return {
        "ansible_host": ssh.host,
        "ansible_port": ssh.port,
        "ansible_user": ssh.user,
        "ansible_ssh_private_key_file": ssh.key_file,
        "ansible_ssh_common_args": shlex.join(
            argument for name, value in options.items() for argument in ("-o", f"{name}={value}")
        ),
    }
