"""List the nodes of an inventory: as text, as JSON, or as a dynamic inventory for Ansible.

    picluster inventory                               list the nodes with their logins and roles
    picluster inventory --json                        print the whole inventory as JSON
    picluster inventory --ansible                     print all groups and hosts for Ansible
    picluster inventory --ansible --host pi1          print the variables of one host

For Ansible, save the two lines below as an executable `pis.sh`, then run `ansible -i pis.sh voters -m ping`.

    #!/bin/sh
    exec picluster inventory /path/to/home.toml --ansible "$@"

The groups are voters, witnesses and candidates. For all keys, see docs/reference/inventory.md.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, flag, option
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.texts.layout import format_table
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryWord, find_inventory
from picluster.inventory.export import export_inventory_json
from picluster.inventory.files import read_inventory
from picluster.provision.commands.chosen_nodes import build_ssh_target, select_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.secrets import open_secrets
from picluster.provision.ssh.user_config import UserSshConfig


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
    `ssh_by_node` get variables.

    The format is that of Ansible's inventory scripts ("Developing dynamic inventory"). `_meta` saves a call for each host.
    """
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


class InventoryListOptions(InventoryWord):
    json: bool = flag("--json", help="print the whole inventory as JSON, with defaults filled in")
    ansible: bool = flag("--ansible", help="print in Ansible's dynamic inventory format")
    list: bool = flag("--list", help="with --ansible, print all groups and hosts (the default)")
    host: str | None = option(
        "--host", completes=Completion.NODES, metavar="NODE", help="with --ansible, print the variables of one host"
    )


def run(options: InventoryListOptions) -> int:
    """Print the inventory as a table of nodes, as JSON, or for Ansible, and return the exit code."""
    if (options.list or options.host) and not options.ansible:
        raise PiclusterError("--list and --host need --ansible")
    path = find_inventory(options.inventory)
    inventory = read_inventory(path)
    if options.ansible:
        nodes = select_nodes(inventory, (options.host,) if options.host else ())
        ssh_by_node = _resolve_ssh_settings(path, inventory, nodes)
        output = (
            build_host_variables(options.host, ssh_by_node[options.host])
            if options.host
            else build_ansible_inventory(inventory, ssh_by_node)
        )
        print(json.dumps(output, indent=2))
    elif options.json:
        print(export_inventory_json(inventory))
    else:
        print("\n".join(_format_node_table(inventory)))
    return 0


def _resolve_ssh_settings(inventory_path: Path, inventory: Inventory, nodes: list[Node]) -> dict[str, AnsibleSshSettings]:
    """Return the SSH settings by node, as `picluster ssh` uses them: with the users, ports and jump hosts of ~/.ssh/config.

    The known hosts in the inventory's secrets are prepared for OpenSSH, which may change that file.
    """
    secrets = open_secrets(inventory_path)
    trust = NodeConnector(inventory, secrets, Prompts(QuietWatcher(nodes))).trust
    configuration = UserSshConfig.load()
    ssh_by_node = {}
    for node in nodes:
        trust.prepare_for_openssh(node.name)
        route = configuration.find_routes(build_ssh_target(node))[0]
        key_file = secrets.controller_key_path.absolute()
        known_hosts = secrets.known_hosts_path.absolute()
        ssh_by_node[node.name] = AnsibleSshSettings(
            route.host, route.port, route.user, str(key_file), str(known_hosts), route.jumps
        )
    return ssh_by_node


def _format_node_table(inventory: Inventory) -> list[str]:
    """Return an aligned line for each node, with its name, its login and its roles."""
    groups = group_nodes_by_role(inventory)
    labels = {"voters": "votes", "witnesses": "witness", "candidates": "may hold"}
    rows = [
        (node.name, _describe_login(node), ", ".join(labels[group] for group, names in groups.items() if node.name in names))
        for node in inventory.nodes
    ]
    return format_table(rows)


def _describe_login(node: Node) -> str:
    """Return the node's SSH login as `user@host`, followed by the port unless that is 22."""
    host = f"{node.name}.local" if node.address is None else str(node.address)
    return f"{node.access.user}@{host}" + (f" port {node.access.port}" if node.access.port != 22 else "")


COMMAND = Command(InventoryListOptions, run)
