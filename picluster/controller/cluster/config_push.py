"""Pushes the inventory and the cluster's key to running agents, and nothing else: no software, no settings.

`up` brings everything that differs. If voters or the key change, each step has to reach all nodes, and their agents have to
run with it before the next step. So this module pushes only these files, as the same resources, and a later `up` finds
nothing to do. A push is complete when each agent reports the digest of the new files.

Software of another version first checks whether it can read the inventory: an agent that cannot would keep the old one, and
would not start after the next boot.

A node that missed more than one step is restarted with the newest file, so that it holds nothing when it joins
(docs/project/protocol.md). A node without picluster is skipped; `up` sets it up.
"""

from __future__ import annotations

import base64
import hashlib
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field, replace

from picluster import __version__
from picluster.agent.clients.agent_client import AskAgent, GetAgentStatus
from picluster.agent.clients.waiting import Wait
from picluster.agent.install.agent import PART, UNIT, build_configuration_files
from picluster.agent.requests import Reload
from picluster.controller.cluster.epoch_order import group_into_epoch_waves
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.missing_files import require_app_files
from picluster.controller.edits.verdict import find_service_needing_up
from picluster.core.frozen import frozen_dataclass
from picluster.core.majority import electorate_of
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import ControlError, ProvisionError
from picluster.inventory.stored import read_app_files, read_installed
from picluster.provision.compare import build_facts_query, compare_resources
from picluster.provision.facts import AgentFact, Facts
from picluster.provision.node_context import Material, NodeContext, file_text_of
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Resource, TextFile
from picluster.provision.restarts import RUNNING, Service
from picluster.volumes.install import replicator

Electorate = frozenset[str]
"""The voters, including the gateway if it breaks ties."""

DELIVERY_TIMEOUT_S = 90.0
"""How long a node may be silent while it receives two small files."""
AGENT_LOAD_TIMEOUT_S = 20.0
"""How long an agent may take to load the pushed files. A reload takes milliseconds, and a restart takes seconds."""
CHECK_COMMAND = "printf %s {text} | base64 --decode | /opt/picluster/bin/picluster check /dev/stdin 2>&1"
"""The shell command that checks an inventory on a node. It writes no file, since the card may be full."""
EXIT_INVALID_INVENTORY = 2
"""The exit code of `picluster check` for an inventory with mistakes."""
CHECK_S = 60.0
REPLICATOR = Service(PART, replicator.UNIT)


class CheckInventory(CommandRequest[str | None]):
    """Have the node's release read an inventory. The answer is its first mistake, or None if it finds none."""

    timeout_s = CHECK_S
    text: bytes

    def command(self) -> str:
        return CHECK_COMMAND.format(text=base64.b64encode(self.text).decode())

    def read(self, reply: Reply) -> str | None:
        """Return the first mistake that `picluster check` has printed, or None unless it has refused the inventory."""
        if reply.code != EXIT_INVALID_INVENTORY:
            return None
        return reply.lines[0].partition("/dev/stdin:")[2] if reply.lines else ""


@frozen_dataclass
class PushedFiles:
    """The files that all agents are to run with."""

    inventory: Inventory
    text: bytes = field(repr=False)
    """The inventory as its user wrote it."""
    key: bytes = field(repr=False)
    """The content of the cluster's key file."""


@frozen_dataclass
class PushResult:
    """The result on a node: its agent now runs with the pushed files, or picluster was never set up there."""

    set_up: bool = True
    """Whether the agent is installed on the node."""
    lived: bool = True
    """Whether the agent already ran with these files before the push."""
    other_key: bool = False
    """Whether its key file was another one, or its agent may have run with another key: from the digest, a key that was not
    loaded yet cannot be told from an inventory that was not."""
    epoch: int | None = None
    """The epoch with which its agent ran before; None if none ran."""
    electorate: Electorate | None = None
    """The voters that its agent reported, if it ran with another epoch."""


class ConfigPusher:
    """Pushes the inventory and the cluster key to nodes. `who` is shown to other controllers that find a node busy.

    Before each push, `guard` gets the inventory's text and the nodes that will take it, and may raise ProvisionError.
    """

    def __init__(
        self,
        pool: NodePool,
        who: str,
        pause: Callable[[float], None] = time.sleep,
        patience_s: float = AGENT_LOAD_TIMEOUT_S,
        *,
        guard: Callable[[bytes, Sequence[Node]], None] | None = None,
    ) -> None:
        self._guard = guard
        self.pool = pool
        self.pause = pause
        self._who = who
        self._patience_s = patience_s

    def push_files(self, files: PushedFiles, nodes: Iterable[Node], stage: str) -> Mapping[str, Outcome[PushResult]]:
        """Push the inventory and the key to those of `nodes` that lack them, and return the outcome by node.

        The push is parallel, or in waves if the epoch is new to the nodes. An outcome without a failure and with `set_up`
        means that the node's agent runs with the files.
        """
        nodes = tuple(nodes)
        inspections = self.pool.run_on_each(
            nodes, lambda node, shell: _NodePush(files, node).inspect_node(shell), DELIVERY_TIMEOUT_S, stage
        )
        state_by_node = {name: inspection.value for name, inspection in inspections.items() if inspection.value is not None}
        outcomes = {name: _to_push_outcome(inspection) for name, inspection in inspections.items()}
        set_up_nodes = [node for node in nodes if node.name in state_by_node and state_by_node[node.name].arrival.set_up]
        if self._guard and set_up_nodes:
            self._guard(files.text, set_up_nodes)
        outdated_nodes = [node for node in set_up_nodes if state_by_node[node.name].needs_push]
        agents = {name: state.facts.agent for name, state in state_by_node.items()}
        for wave in group_into_epoch_waves(outdated_nodes, agents, files.inventory.configuration):
            outcomes |= self.pool.run_on_each(
                wave,
                lambda node, shell: self._push_to_node(state_by_node[node.name], node, shell),
                DELIVERY_TIMEOUT_S,
                stage,
            )
        return outcomes

    def _push_to_node(self, state: _StateBeforePush, node: Node, shell: Shell) -> PushResult:
        """Runs in the node's thread."""
        if state.changes:
            apply_steps(shell, node.name, label_steps(state.changes), state.facts.blobs, self._who, self.pool.prompts.emit)
        self._wait_until_files_loaded(state.digest, shell)
        return state.arrival

    def _wait_until_files_loaded(self, digest: str, shell: Shell) -> None:
        """Wait until the agent reports this digest of its files. Raises ProvisionError after the timeout."""
        for _ in Wait(self._patience_s, self.pause):
            if not (problem := _reload_if_outdated(digest, shell)):
                return
        raise ProvisionError(problem)


@frozen_dataclass
class _StateBeforePush:
    """The state of a node before the push."""

    facts: Facts
    arrival: PushResult
    changes: tuple[Change, ...] = ()
    digest: str = ""
    """The digest that its agent reports once it runs with the files."""

    @property
    def needs_push(self) -> bool:
        """Whether the node has an agent that lacks the files, or has not loaded them."""
        return self.arrival.set_up and (bool(self.changes) or not self.arrival.lived)


class _NodePush:
    """Plans the push of the files to one node."""

    def __init__(self, files: PushedFiles, node: Node) -> None:
        self._files = files
        self._node = node
        material = Material(files.key, files.text, authorized_key="", units={}, sysusers="")
        context = NodeContext(files.inventory, node, material, Facts(), 0.0)
        self._agent_file, self._inventory_file, self._key_file = build_configuration_files(context)

    def inspect_node(self, shell: Shell) -> _StateBeforePush:
        """Ask the node for its facts, and return its state with the changes that the push needs.

        Runs in the node's thread. Raises ProvisionError if the files must not be pushed there. A node without the agent's
        unit counts as not set up, and gets no changes.
        """
        facts = ask_facts(
            shell,
            build_facts_query(
                [self._agent_file, self._inventory_file, self._key_file, self._make_agent_resource(""), REPLICATOR]
            ),
        )
        if facts.units.get(UNIT) is None or facts.units[UNIT].load == "not-found":
            return _StateBeforePush(facts, PushResult(set_up=False, lived=False))
        self._refuse_foreign_or_newer_agent(facts)
        self._refuse_unsafe_edits(facts)
        self._refuse_old_software(facts, shell)
        digest = self._compute_expected_digest(facts)
        return _StateBeforePush(facts, self._build_result(facts, digest), self._plan_changes(facts, digest), digest)

    def _compute_expected_digest(self, facts: Facts) -> str:
        """Return the digest that the agent reports once it runs with the pushed files and its own agent.toml."""
        agent_file = facts.files.get(self._agent_file.path)
        digests = (
            "" if agent_file is None else agent_file.digest,
            _hash_content(self._inventory_file),
            _hash_content(self._key_file),
        )
        return hashlib.sha256("".join(digests).encode()).hexdigest()

    def _refuse_foreign_or_newer_agent(self, facts: Facts) -> None:
        """Raise ProvisionError if another node's agent answers, or if the agent has a newer epoch than this inventory."""
        agent = facts.agent
        inventory = self._files.inventory
        if agent is None:
            return
        if (agent.node, agent.cluster) != (self._node.name, inventory.cluster):
            raise ProvisionError(f"this is {agent.node} of cluster {agent.cluster}; check the node's address")
        if agent.epoch > inventory.configuration.epoch:
            raise ProvisionError(
                f"its agent is at epoch {agent.epoch}, but this inventory is at {inventory.configuration.epoch}: "
                "this copy is out of date; use the newest one"
            )

    def _refuse_unsafe_edits(self, facts: Facts) -> None:
        """Raise ProvisionError if the push would give services other data or another lease, which only `up` does safely, or
        would make the node forget a file of an app that is missing here."""
        text = file_text_of(facts, self._inventory_file.path)
        if read_app_files(self._files.text.decode(errors="replace")) != read_app_files(text):
            require_app_files(self._files.inventory, [Holdings(text=text)])
        installed = read_installed(text)
        if installed and (service := find_service_needing_up(installed, self._files.inventory)):
            raise ProvisionError(f"{service} or its volumes have unapplied changes. Apply them first: picluster up")

    def _refuse_old_software(self, facts: Facts, shell: Shell) -> None:
        """Raise ProvisionError if the node's version of picluster cannot read this inventory.

        The node is asked to parse it, unless it runs this version or has this inventory already.
        """
        version = "" if facts.agent is None else facts.agent.version
        if version == __version__ or _is_installed(self._inventory_file, facts):
            return
        if (mistake := send(shell, CheckInventory(self._inventory_file.content))) is not None:
            fix = "Upgrade its software first: picluster upgrade"
            raise ProvisionError(f"its picluster {version} cannot read this inventory (line {mistake.rstrip('.')}). {fix}")

    def _build_result(self, facts: Facts, digest: str) -> PushResult:
        """Return the result of the push, which records the files, key and epoch with which the agent ran before it.

        `digest` identifies the pushed files: an agent that reports it had loaded them already.
        """
        agent = facts.agent
        if agent is None:
            return PushResult(lived=False, other_key=not _is_installed(self._key_file, facts))
        has_loaded_files = agent.configuration == digest
        other_key = not _is_installed(self._key_file, facts) or (
            not has_loaded_files and _is_installed(self._inventory_file, facts)
        )
        has_other_epoch = agent.epoch != self._files.inventory.configuration.epoch
        return PushResult(
            True, has_loaded_files, other_key, agent.epoch, _read_electorate(agent) if has_other_epoch else None
        )

    def _plan_changes(self, facts: Facts, digest: str) -> tuple[Change, ...]:
        """Return the changes that write the files and reload the agent. Raises ProvisionError.

        An agent that has missed more than one epoch is restarted instead. A running replicator is restarted for a new epoch.
        `digest` identifies the pushed files: an agent that reports another one is reloaded even if the files are in place.
        """
        agent = facts.agent
        epoch = self._files.inventory.configuration.epoch
        is_stale = agent is not None and agent.configuration != digest
        resources: list[Resource] = [
            self._inventory_file,
            self._key_file,
            self._make_agent_resource("is running with different files" if is_stale else ""),
        ]
        plan = compare_resources(self._node.name, resources, facts)
        if plan.problem:
            raise ProvisionError(plan.problem)
        has_missed_epochs = agent is not None and agent.epoch < epoch - 1
        changes = tuple(map(_replace_reload_by_restart, plan.changes)) if has_missed_epochs else plan.changes
        unit = facts.units.get(replicator.UNIT)
        if unit is None or unit.active not in RUNNING or (agent is not None and agent.epoch == epoch):
            return changes
        restart = ChangeUnit(replicator.UNIT, state="restarted")
        # Before the agent, whose epoch shows that all is done.
        return (*changes[:-1], Change(PART, "picluster-volumes", "still uses the old voter list", (restart,)), *changes[-1:])

    def _make_agent_resource(self, reload_reason: str) -> Service:
        return Service(PART, UNIT, (), (self._inventory_file, self._key_file), stale=reload_reason)


def _to_push_outcome(inspection: Outcome[_StateBeforePush]) -> Outcome[PushResult]:
    """Convert the outcome of a node's inspection to that of the push. It is final for a node that needs no push."""
    return Outcome(
        inspection.node,
        inspection.took_s,
        None if inspection.value is None else inspection.value.arrival,
        inspection.failure,
    )


def _replace_reload_by_restart(change: Change) -> Change:
    new_steps = [
        ChangeUnit(UNIT, enabled=True, state="restarted") if isinstance(step, ChangeUnit) else step for step in change.steps
    ]
    return replace(change, steps=tuple(new_steps))


def _reload_if_outdated(digest: str, shell: Shell) -> str:
    """Ask the agent to reload unless it reports this digest. Return why it is outdated, or "" if it is not.

    The signal to reload gives no answer, so the reload is requested again through the control socket, which reports a
    refusal.
    """
    try:
        if send(shell, GetAgentStatus()).configuration == digest:
            return ""
        send(shell, AskAgent(Reload()))
    except ControlError as error:
        return f"its agent is still using its old files: {error}"
    return "its agent is running with different files"


def _read_electorate(agent: AgentFact) -> Electorate | None:
    """Return the voters that the agent reports, or None if it reports none."""
    return electorate_of(agent.voters, tie_breaker=agent.tie_breaker) or None


def _is_installed(file: TextFile, facts: Facts) -> bool:
    installed = facts.files.get(file.path)
    return installed is not None and installed.digest == _hash_content(file)


def _hash_content(file: TextFile) -> str:
    return hashlib.sha256(file.content).hexdigest()
