"""Logs in to the Docker host that the owner names. If that is one of the Pis, the login is that of `picluster up`."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, cast

from picluster.agent.commands.own_machine import find_own_node
from picluster.apps.moves.system.docker_host import THIS_MACHINE, DockerHost, connect_to_docker_host
from picluster.core.console.dialogue import ask_at_terminal
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.console import has_keyboard
from picluster.core.system.network.name_lookup import resolve_host_names
from picluster.errors import PiclusterError
from picluster.inventory.apps import ORIGIN
from picluster.provision.commands.chosen_nodes import build_ssh_target
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import NodeConnector, Session
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.secrets import open_secrets
from picluster.provision.ssh.user_config import UserSshConfig
from picluster.services.old_addresses.ports import find_floating

if TYPE_CHECKING:  # it loads paramiko
    from picluster.provision.ssh.shell import SshShell


def split_host_argument(argument: str) -> tuple[str, str]:
    """Split an argument such as `me@oldpi:immich` into the host and the text after the colon, which may be empty.

    Raises PiclusterError if it names no host.
    """
    if (match := ORIGIN.fullmatch(argument)) is None:
        raise PiclusterError(
            f"{argument!r} is not a valid host. Use USER@HOST as with ssh, one of your Pis, or {THIS_MACHINE}"
        )
    return match[1], match[2] or ""


def find_node(name: str, inventory: Inventory) -> Node | None:
    """Return the node that `[USER@]HOST` leads to, or None if that machine is not in the cluster.

    A node is recognized by its name, its address, or another name for that address.
    """
    if name == THIS_MACHINE:
        return inventory.node(find_own_node(inventory))
    host = name.rpartition("@")[2]
    for node in inventory.nodes:
        if host in (node.name, f"{node.name}.local") or (node.address and host == str(node.address)):
            return node
    if (floating := find_floating(inventory, host)) and floating.was:
        return inventory.node(floating.was)
    configuration = UserSshConfig.load()
    wanted_route = configuration.find_jump_route(name)
    routes = {node.name: configuration.find_routes(build_ssh_target(node))[0] for node in inventory.nodes}
    # Behind another port or jump host, the same address may be another machine.
    hosts = {
        node: route.host
        for node, route in routes.items()
        if (route.port, route.jumps) == (wanted_route.port, wanted_route.jumps)
    }
    addresses = resolve_host_names([wanted_route.host, *hosts.values()])
    wanted_addresses = set(addresses.get(wanted_route.host, ()))
    return inventory.node(next((node for node in hosts if wanted_addresses & set(addresses.get(hosts[node], ()))), ""))


@contextmanager
def log_in_to_docker_host(
    name: str, inventory: Inventory, path: Path, session: Session | None = None
) -> Iterator[DockerHost]:
    """Log in to the named machine, check its Docker, and yield it as a `DockerHost`. Raises PiclusterError.

    The password for sudo is asked for at once. If the machine is a node, it shares the login of `session`.
    """
    node = find_node(name, inventory)
    with ExitStack() as logins:
        if node is None:
            ask_password = partial(ask_at_terminal, f"Password for sudo on {name}: ", secret=True)
            SILENCE_NOTICE.switch_off()
            ssh_command = [] if name == THIS_MACHINE else ["ssh", "--", name]
            host = logins.enter_context(connect_to_docker_host(name, ssh_command, ask_password if has_keyboard() else None))
        else:
            login_method = NodeConnector(inventory, open_secrets(path), Prompts(QuietWatcher([node])))
            host = _log_in_to_node(name, node, login_method, session, logins)
        host.check_docker()
        yield host


def _log_in_to_node(
    name: str, node: Node, login_method: NodeConnector, session: Session | None, logins: ExitStack
) -> DockerHost:
    """Return a `DockerHost` for a node of the cluster, using the cluster's credentials. `logins` closes it later."""
    from picluster.apps.moves.system.node_host import NodeHost  # noqa: PLC0415  it loads paramiko
    from picluster.provision.ssh.credentials import PasswordAttempts  # noqa: PLC0415

    def get_sudo_password() -> str:
        """Return the node's password for sudo; the owner is asked only if it is not known yet."""
        account = f"{node.access.user} on {node.name}"
        return PasswordAttempts(login_method.credentials, account, for_sudo=True, guesses=0).choose().reveal()

    if name == THIS_MACHINE:
        host = logins.enter_context(connect_to_docker_host(name, [], get_sudo_password if has_keyboard() else None))
        host.node = node.name
        return host
    login = logins.enter_context(closing(_NodeLogin(node, login_method, session)))
    user = name.rpartition("@")[0]
    host = NodeHost(
        node.name,
        login.get_shell,
        "" if user == login_method.configuration.find_routes(build_ssh_target(node))[0].user else user,
    )
    host.run_script("true")
    if session is not None:
        session.watcher.clear_display()
    return host


class _NodeLogin:
    """An SSH login to a node that reconnects, so that a move can be undone after Ctrl-C has closed the session."""

    def __init__(self, node: Node, login_method: NodeConnector, session: Session | None) -> None:
        self._node = node
        self._login_method = login_method
        self._lock = threading.Lock()
        self._own_logins = ExitStack()
        self._shell = cast("SshShell", session.pool.get_shell(node)) if session else None

    def get_shell(self) -> SshShell:
        """Return an open shell on the node, and log in again if the connection has ended."""
        with self._lock:
            if self._shell is None or not self._shell.is_open:
                self._shell = cast("SshShell", self._own_logins.enter_context(closing(self._login_method.open(self._node))))
            return self._shell

    def close(self) -> None:
        """Close the connections that this object has opened, but not the one borrowed from the session."""
        self._own_logins.close()
