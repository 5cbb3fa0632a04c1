"""Takes a VPN device's or a site user's access away, whatever state the owner's folder is in.

This is the one change that does not end with the plan of `up`, which any mistake or refused edit would stop. The owner's
inventory only says how to reach the Pis. All else follows from the inventory that they have.
"""

from __future__ import annotations

import time
import tomllib
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from picluster.controller.cluster.revocation import AccessList, plan_revocation
from picluster.controller.edits.guard import ANSWER_S
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.controller.edits.remote.notes import record_applied_settings
from picluster.controller.plan.applying import STEPS_S
from picluster.controller.plan.commands.local_copy import record_removal
from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.core.system.files import replace_file_without_backup
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory import load
from picluster.inventory.files import read_document, read_inventory, tolerating_mistakes
from picluster.inventory.salvage import ESSENTIAL_HEADER
from picluster.inventory.stored import StoredInventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, lock_cluster, open_session
from picluster.provision.facts import Facts
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, apply_steps, label_steps
from picluster.provision.nodes.requests import call
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.facts import collect_facts
from picluster.provision.secrets import locate_secrets


@dataclass
class AccessRemoval:
    """Call `fetch_names`, and then `remove`."""

    session: Session
    nodes: dict[str, Node]
    """How each node is reached."""
    holdings: dict[str, Holdings] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)
    _facts: dict[str, Facts] = field(default_factory=dict)

    @property
    def inventories(self) -> list[Inventory]:
        """The inventories of the Pis, the newest first, and then the owner's."""
        newest_first = sorted(self.holdings.values(), key=lambda holdings: -holdings.applied.serial)
        return [*(holdings.inventory for holdings in newest_first if holdings.inventory), self.session.inventory]

    def find_nodes(self) -> None:
        """Ask the owner's nodes, and then those that an edit has taken out of the file, or given a wrong address."""
        self._ask_for_holdings(self.nodes)
        installed = {node.name: node for node in self.inventories[0].nodes}
        self._ask_for_holdings(
            {name: node for name, node in installed.items() if name not in self.holdings and node != self.nodes.get(name)}
        )
        self.failures = {name: why for name, why in self.failures.items() if name in installed}

    def _ask_for_holdings(self, nodes: Mapping[str, Node]) -> None:
        self.nodes |= nodes
        for name, outcome in send_quietly(self.session.pool, nodes.values(), request_holdings(), ANSWER_S).items():
            if outcome.value is None:
                self.failures[name] = str(outcome.failure)
            else:
                self.holdings[name] = outcome.value
                self.failures.pop(name, None)

    def fetch_names(self, access: AccessList) -> list[str]:
        """Return the names that any Pi has in its list."""
        reached = (self.nodes[name] for name in self.holdings)
        for name, outcome in send_quietly(
            self.session.pool, reached, call(collect_facts, access.question), FACTS_TIMEOUT_S
        ).items():
            if outcome.value is None:
                self.failures[name] = str(outcome.failure)
            elif access.read(outcome.value) is not None:
                self._facts[name] = outcome.value
            elif access.path in outcome.value.files:
                self.failures[name] = f"{access.path} cannot be read"
        self.session.watcher.clear_display()
        return sorted({name for facts in self._facts.values() for name in access.list_credentials(access.read(facts) or "")})

    def remove(self, access: AccessList, name: str) -> int:
        """Take the entry out of the list among the secrets and on the Pis. Print failures, and return the exit code."""
        file = locate_secrets(self.session.path) / access.secret
        own = read_document(file).text if file.exists() else ""
        if name in access.list_credentials(own):
            replace_file_without_backup(file, access.remove(own, name).encode())
        texts = (own, *(access.read(facts) or "" for facts in self._facts.values()))
        revoked = {digest for text in texts if (digest := access.list_credentials(text).get(name))}
        newest = max(self._facts.values(), key=lambda facts: access.read_version(facts).number, default=None)
        contents = {access.secret: access.build_content(newest, name)} if newest else {}
        record = record_removal(self.session.secrets, [one.applied for one in self.holdings.values()], contents, revoked)
        pool = self.session.pool
        who = identify_controller()
        set_up = (self.nodes[node] for node, holdings in self.holdings.items() if holdings.text)
        send_quietly(
            pool, set_up, call(record_applied_settings, who, record), ANSWER_S
        )  # a node that fails gets it with the next run
        changes = plan_revocation(access, name, self._facts, time.time())

        def change_node(node: Node, shell: Shell) -> None:
            apply_steps(shell, node.name, label_steps([changes[node.name]]), (), who, pool.prompts.emit)

        outcomes = pool.run_on_each((self.nodes[node] for node in changes), change_node, STEPS_S, "removing", quietly=True)
        self.failures |= {node: str(outcome.failure) for node, outcome in outcomes.items() if not outcome.ok}
        self.session.watcher.clear_display()
        for line in describe_failures_by_reason(self.failures):
            show_message(f"✗ {line}")
        return 0 if not self.failures else 1 if any(outcome.ok for outcome in outcomes.values()) else 2

    def find_list(self, find: Callable[[Inventory], AccessList | None], problem: str) -> AccessList:
        """Return the first list that `find` sees in `inventories`. Raises PiclusterError with `problem` if there is none."""
        if access := next(filter(None, map(find, self.inventories)), None):
            return access
        raise self.build_error(problem)

    def build_error(self, problem: str) -> PiclusterError:
        """Return the error that something was not found. The Pis that were not reached may have it."""
        unreached = (f"Not checked: {line}" for line in describe_failures_by_reason(self.failures))
        return PiclusterError("\n".join((problem, *unreached)))


@contextmanager
def open_access_removal(path: Path, doing: str) -> Iterator[AccessRemoval]:
    """Lock the cluster, and log in to its Pis. `doing` names the command for other controllers."""
    with lock_cluster(path, doing):
        inventories = _read_usable_inventories(path)
        for inventory in inventories:
            with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
                removal = AccessRemoval(session, {node.name: node for node in inventory.nodes})
                removal.find_nodes()
                if removal.holdings or inventory is inventories[-1]:
                    yield removal
                    return


def _read_usable_inventories(path: Path) -> list[Inventory]:
    """Return the inventory without its mistakes. If it has any, they may hide the Pis, so its backup copy follows."""
    errors: list[InventoryError] = []
    inventories = []
    for file in (path, path.with_name(f"{path.name}.old")):
        try:
            with tolerating_mistakes(errors.append):
                inventories.append(read_inventory(file))
        except InventoryError as error:
            errors.append(error)
            with suppress(InventoryError, ValueError):  # mistakes that no line of the file stands for
                tables = tomllib.loads(read_document(file).text)
                essential = {name: table for name, table in tables.items() if ESSENTIAL_HEADER.match(f"[{name}]")}
                inventories.append(load(StoredInventory(essential).to_text(), str(file)))
        if not errors:
            break
    if not inventories:
        raise errors[0]
    return inventories[:1] if inventories[0].nodes == inventories[-1].nodes else inventories
