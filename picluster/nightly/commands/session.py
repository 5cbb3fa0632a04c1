"""What the steps of a nightly run share: the logins, the records, and the checks before each step."""

from __future__ import annotations

import hashlib
import time
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

from picluster.agent.clients.cluster import Cluster
from picluster.agent.system.control import fetch_local_status
from picluster.backup.places import ACCOUNT as BACKUP_ACCOUNT
from picluster.core.model.inventory import Inventory, Node, Role
from picluster.core.model.nightly import Nightly
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.nightly.places import ACCOUNT, MEMORY, UNFINISHED
from picluster.nightly.remote.sessions import list_command_users
from picluster.nightly.rules.memory import Memory, UnfinishedRun
from picluster.nightly.rules.readiness import find_reason_to_wait
from picluster.nightly.rules.report import Note, NoteKind
from picluster.nightly.system.openssh_shell import OpenSshShell, build_ssh_command
from picluster.nightly.system.records import read_record, write_record
from picluster.provision.commands.console import LogWatcher
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.requests import NodeRequest, call
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.places import INVENTORY

Value = TypeVar("Value")
WHO = "the nightly run"
AGENT = Path("/run/picluster")
AGENT_S = 30.0
FIRST_WAIT_S = 30.0
RECOVERY_S = 600.0
POLL_S = 2.0
LAST_STEP_S = 3 * 3_600.0
"""No step begins later than this after the start of the run."""


class HeldBackError(PiclusterError):
    """The run ends for tonight, although nothing has failed."""


class OwnerAtWorkError(HeldBackError):
    """A command of the owner may be waiting for the end of the run."""


class Night:
    """One run. Each change of its records is on the card before the run goes on."""

    def __init__(self, inventory: Inventory, settings: Nightly, unfinished: UnfinishedRun) -> None:
        self.inventory = inventory
        self.settings = settings
        self.unfinished = unfinished
        self.memory = read_record(Memory, MEMORY) or Memory()
        self.pool = NodePool(self._log_in, Prompts(LogWatcher(inventory.nodes)))
        self.cluster = Cluster(self.pool, inventory)
        self.nodes = list(inventory.nodes)
        """The nodes that let the run in. After `check_nodes`, only witnesses may be missing."""
        self._began_s = time.monotonic()
        self._has_changed_cluster = False

    def remember(self, **changes: Any) -> None:
        self.memory = replace(self.memory, **changes)
        write_record(self.memory, MEMORY)

    def note(self, kind: NoteKind, subject: str, text: str) -> None:
        """Only the first line counts: the others may quote an app's log, which has no place in a message."""
        print(text)
        self._record(notes=(*self.unfinished.notes, Note(kind, subject, text.partition("\n")[0].removesuffix("."))))

    def begin_step(self, step: str, *, is_rebooting: bool = False) -> None:
        print(f"beginning {step or 'the conclusion of the last run'}")
        self._record(step=step, is_rebooting=is_rebooting)

    def _record(self, **changes: Any) -> None:
        self.unfinished = replace(self.unfinished, **changes)
        write_record(self.unfinished, UNFINISHED)

    def ask(self, name: str, request: NodeRequest[Value], silence_s: float) -> Value:
        """Raises ProvisionError."""
        nodes = [node for node in self.inventory.nodes if node.name == name]
        outcome = self.pool.run_on_each(nodes, lambda _node, shell: [send(shell, request)], silence_s, quietly=True)[name]
        if outcome.value is None:
            raise ProvisionError(f"{name}: {outcome.failure}")
        return outcome.value[0]

    def ask_facts(self, name: str, question: FactsQuery) -> Facts:
        return self.ask(name, call(collect_facts, question), FACTS_TIMEOUT_S)

    def fetch_snapshot(self) -> ClusterSnapshot:
        return fetch_local_status(AGENT, AGENT_S).cluster

    def check_nodes(self) -> None:
        """Raise HeldBackError unless all members let the run in, and have this node's inventory and software."""
        outcomes = send_quietly(
            self.pool, self.nodes, call(collect_facts, FactsQuery(secrets=(INVENTORY,))), FACTS_TIMEOUT_S
        )
        for node in self.nodes:
            if not outcomes[node.name].ok and node.role is Role.MEMBER:
                raise HeldBackError(f"{node.name} cannot be reached ({outcomes[node.name].failure})")
        facts = {name: outcome.value for name, outcome in outcomes.items() if outcome.value}
        self.nodes = [node for node in self.nodes if node.name in facts]
        self.cluster.skip_nodes(name for name in outcomes if name not in facts)
        digest = hashlib.sha256(Path(INVENTORY).read_bytes()).hexdigest()
        for name, one in facts.items():
            if one.software != facts[self.settings.node].software:
                raise HeldBackError(f"{name} has another version of picluster than {self.settings.node}. Run: picluster up")
            if INVENTORY not in one.files or one.files[INVENTORY].digest != digest:
                raise HeldBackError(f"{name} has another inventory than {self.settings.node}. Run: picluster up")

    def give_way_to_owner(self) -> None:
        """Raise HeldBackError if a command is connected to any node, or if the night is over.

        Such a command logs in before it looks whether the run is active, so one of the two always sees the other.
        """
        if time.monotonic() > self._began_s + LAST_STEP_S:
            raise HeldBackError("it has run for three hours")
        for name, outcome in send_quietly(self.pool, self.nodes, call(list_command_users), FACTS_TIMEOUT_S).items():
            if users := [user for user in outcome.value or () if user not in (ACCOUNT, BACKUP_ACCOUNT)]:
                raise OwnerAtWorkError(f"{users[0]} was running a command on {name}")

    def require_safe_cluster(self) -> ClusterSnapshot:
        """Wait until the next change may begin, or raise HeldBackError. After an earlier change, the cluster gets longer."""
        deadline_s = time.monotonic() + (RECOVERY_S if self._has_changed_cluster else FIRST_WAIT_S)
        while True:
            self.give_way_to_owner()
            try:
                reason = find_reason_to_wait(self.inventory, snapshot := self.fetch_snapshot())
            except ControlError as error:
                reason = str(error)
            if not reason:
                return snapshot
            if time.monotonic() > deadline_s:
                raise HeldBackError(reason)
            time.sleep(POLL_S)

    def expect_recovery(self) -> None:
        self._has_changed_cluster = True

    def _log_in(self, node: Node) -> OpenSshShell:
        """A node is looked for where its heartbeats come from. Its host key says whether it is the right machine."""
        host = "127.0.0.1"
        if node.name != self.settings.node:
            endpoints = {view.name: view.endpoint for view in self.fetch_snapshot().nodes}
            host = endpoints.get(node.name, "").rpartition(":")[0].strip("[]") or str(node.address or f"{node.name}.local")
        return OpenSshShell(build_ssh_command(node, host)).log_in()
