"""Logs in to the nodes while the controller still loads its modules and reads the apps of the inventory."""

from __future__ import annotations

import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.model.inventory import Inventory, Node
from picluster.errors import PiclusterError
from picluster.inventory.files import read_document
from picluster.inventory.loader import load_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.requests import Call
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.node import do_nothing
from picluster.provision.secrets import open_secrets

FIRST_NEEDED = ("picluster.provision.remote.facts", "picluster.volumes.remote.holdings")
"""A node compiles these while the controller still reads the apps."""


class EarlyConnector(NodeConnector):
    """Begins to log in at once. Questions to the user wait until a session has taken the connector over."""

    def __init__(self, path: Path, nodes_only: Inventory, limit: Sequence[str]) -> None:
        super().__init__(nodes_only, open_secrets(path), Prompts(QuietWatcher(())))
        self._has_inventory = threading.Event()
        self._logins = {node.name: Future[Shell]() for node in nodes_only.nodes if not limit or node.name in limit}
        for node in nodes_only.nodes:
            if node.name in self._logins:
                threading.Thread(target=self._log_in, args=(node, self._logins[node.name]), daemon=True).start()

    def use_inventory(self, inventory: Inventory) -> None:
        super().use_inventory(inventory)
        self._has_inventory.set()

    def open(self, node: Node) -> Shell:
        login = self._logins.pop(node.name, None)
        return login.result() if login else super().open(node)

    def close(self) -> None:
        """Close the connections that no session has taken."""
        self.prompts.close()
        for login in self._logins.values():
            login.add_done_callback(lambda done: None if done.exception() else done.result().close())

    def _log_in(self, node: Node, login: Future[Shell]) -> None:
        try:
            shell = super().open(node)
            try:
                send(shell, Call(do_nothing, {}, modules=FIRST_NEEDED))
            except BaseException:
                shell.close()
                raise
        except Exception as error:  # `open` raises it
            login.set_exception(error)
        else:
            login.set_result(shell)

    def _search(self, node: Node) -> tuple[str, ...]:
        """A search has to know the floating addresses of the apps."""
        self._has_inventory.wait()
        return super()._search(node)


@contextmanager
def log_in_early(path: Path, limit: Sequence[str]) -> Iterator[EarlyConnector | None]:
    """Yield None if the inventory or the secrets have a problem, which the command reports when it reads them."""
    connector = None
    with suppress(PiclusterError):
        if nodes_only := load_nodes(read_document(path).text, str(path)):
            connector = EarlyConnector(path, nodes_only, limit)
    try:
        yield connector
    finally:
        if connector:
            connector.close()
