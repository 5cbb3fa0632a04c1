"""Adds, removes and replaces nodes and voters of a running cluster, one confirmed step after the other.

A change of the voters is a step from one epoch to the next, and the next step is taken only when this one is final
(docs/project/protocol.md): a majority of the voters of both epochs runs with the newer one, and one longest lease has
passed since. Everything else, such as a node that does not vote, changes within an epoch and needs no majority.

The inventory's file is written first, and then pushed to all agents. So an interrupted run leaves a file that some agents
do not run with yet; `finish_interrupted_step` detects and completes that before the next change. No other state is stored:
agents that still have the older epoch report its voters. If none of them is reached, a majority of the newer epoch's voters
is enough, since each majority of the older epoch contains one of these, and it refuses older claims.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.controller.cluster.config_push import ConfigPusher, Electorate, PushedFiles, PushResult
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.controller.edits.verdict import find_service_needing_up
from picluster.core.frozen import frozen_dataclass
from picluster.core.majority import is_majority
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import MOST_VOTERS, Configuration, Inventory, Node, Role
from picluster.core.model.timing import LONGEST_LEASE_MS, grant_length_ns
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import InventoryError, Mistake, ProvisionError
from picluster.failover.lease_term import longest_lease_ms
from picluster.inventory import load
from picluster.inventory.editing import add_node_to_inventory, remove_node_from_inventory, set_voters_in_inventory
from picluster.inventory.loader import load_for_nodes
from picluster.inventory.toml.editor import Setting, TomlEditor
from picluster.inventory.toml.positions import KeyPath
from picluster.provision.nodes.pool import Outcome

UNFINISHED_ADVICE = "The step has not finished. Bring these nodes back online, then run this again to resume"


@frozen_dataclass
class InventoryEdition:
    """An inventory's text, and its parsed value."""

    text: str
    inventory: Inventory

    @property
    def configuration(self) -> Configuration:
        return self.inventory.configuration

    @property
    def electorate(self) -> Electorate:
        """The voters of this inventory, including the gateway if it breaks ties."""
        return self.configuration.electorate


class Membership:
    """The inventory's file, and the agents that are to run with it. `write` replaces the file; `key` is the content of the
    key file."""

    def __init__(self, text: str, source: str, key: bytes, pusher: ConfigPusher, write: Callable[[str], object]) -> None:
        self.edition = InventoryEdition(text, load(text, source))
        self.missed: dict[str, str] = {}
        """Nodes that do not run with the file, and why; they get it with the next `up`."""
        self.installed = InstalledServices()
        """The services that nodes get, if they are not those of the file."""
        self._source = source
        self._key = key
        self._pusher = pusher
        self._write = write
        self._silenced: set[str] = set()
        self._up_to_date: set[str] = set()
        """The nodes that ran with the file after the last push."""
        self._nobody_set_up = False
        """Whether no node has an agent yet; then no majority is needed."""

    def count_as_silent(self, node: str) -> None:
        """Treat this node as one that cannot vote any more: its agent was stopped, or its machine is off for good."""
        self._silenced.add(node)

    # ── steps ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def finish_interrupted_step(self) -> None:
        """Push the present inventory, and wait until it is final. This completes the step of an interrupted run. Raises
        ProvisionError."""
        outcomes = self._push_inventory("checking its state")
        epoch = self.edition.configuration.epoch
        pushes = [outcome.value for outcome in outcomes.values() if outcome.value is not None and outcome.value.set_up]
        behind = [push for push in pushes if push.epoch is not None and push.epoch < epoch]
        old_electorates = {push.electorate for push in behind if push.epoch == epoch - 1 and push.electorate is not None}
        if epoch == 1 and not old_electorates:
            return
        self._require_majorities([self.edition.electorate, *old_electorates], UNFINISHED_ADVICE)
        # The length of leases under the older file is unknown, so the longest possible one counts.
        self.wait_for_lease_expiry(LONGEST_LEASE_MS if behind else longest_lease_ms(self.edition.configuration))

    def commit_inventory(self, text: str) -> None:
        """Write `text` as the inventory, push it to all nodes, and wait until it is final. Raises ProvisionError if it does
        not become final; then `finish_interrupted_step` continues it."""
        if text == self.edition.text:
            return
        before = self.edition
        after = InventoryEdition(text, load(text, self._source))
        is_new_epoch = before.configuration.epoch != after.configuration.epoch
        electorates = [before.electorate, after.electorate] if is_new_epoch else []
        # Checked before the file is written: during a step that cannot become final, no node may be able to hold an
        # address.
        advice = "Bring these nodes back online, then run this again. If they are permanently lost: picluster recover"
        self._require_majorities(electorates, f"Nothing was changed. {advice}")
        self.installed.merge_into(*load_for_nodes(text, self._source))
        self._write(text)
        self.edition = after
        self._push_inventory(f"applying epoch {after.configuration.epoch}")
        if is_new_epoch:
            self._require_majorities(electorates, UNFINISHED_ADVICE)
            self.wait_for_lease_expiry(max(longest_lease_ms(edition.configuration) for edition in (before, after)))

    def write_inventory(self, text: str) -> None:
        """Write an edit that only the plan of `up` may bring to the nodes. It must leave the voters as they are."""
        if text != self.edition.text:
            edition = InventoryEdition(text, load(text, self._source))
            self._write(text)
            self.edition = edition

    def _push_inventory(self, stage: str) -> Mapping[str, Outcome[PushResult]]:
        """Push the inventory and the key to all nodes but the silenced ones, note which have missed it, and return the
        outcome by node."""
        files = PushedFiles(*self.installed.merge_into(*load_for_nodes(self.edition.text, self._source)), self._key)
        nodes = [node for node in self.edition.inventory.nodes if node.name not in self._silenced]
        outcomes = self._pusher.push_files(files, nodes, stage)
        self.missed = {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        self._up_to_date = {name for name, outcome in outcomes.items() if outcome.value is not None and outcome.value.set_up}
        self._nobody_set_up = not self._up_to_date and not self.missed
        return outcomes

    def _require_majorities(self, electorates: Sequence[Electorate], fix: str) -> None:
        """Raise ProvisionError unless a majority of each electorate runs with the file, or does not vote any more.

        Nothing is required if no node is set up yet.
        """
        if self._nobody_set_up or is_final(self._up_to_date | self._silenced, electorates):
            return
        missing_voters = sorted(frozenset().union(*electorates) - self._up_to_date - self._silenced)
        reason_by_node = {name: self.missed.get(name, "no agent is installed") for name in missing_voters}
        reasons = "\n".join(f"  {line}" for line in describe_failures_by_reason(reason_by_node))
        raise ProvisionError(f"this step must reach a majority of both the old and the new voters:\n{reasons}\n{fix}")

    def wait_for_lease_expiry(self, lease_ms: int) -> None:
        """The margin counts twice: for the grant, and for this machine's clock."""
        self._pusher.pause(grant_length_ns(grant_length_ns(lease_ms * NS_PER_MS)) / 1e9)

    # ── verbs ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def add_node(self, name: str, settings: Mapping[str, Setting]) -> None:
        """Add the node to the inventory, if it is not there. A witness votes from now on, since that is its only purpose;
        other nodes do not vote yet.

        `settings` are the keys of the node's section, such as `role` and `address`. Before a witness is added, the gateway
        stops breaking ties.
        """
        if self.edition.inventory.node(name) is not None:
            return
        votes = settings.get("role") == Role.WITNESS.value
        if votes:
            self._remove_tie_breaker()
        self.commit_inventory(add_node_to_inventory(self.edition.text, self._source, name, settings, votes=votes))

    def give_vote(self, name: str) -> None:
        """Make the node a voter, in the inventory and on the running agents, unless it votes already."""
        if name in self.edition.configuration.voters:
            return
        self._remove_tie_breaker()
        self.commit_inventory(
            set_voters_in_inventory(self.edition.text, self._source, (*self.edition.configuration.voters, name))
        )

    def revoke_vote(self, name: str) -> None:
        """Remove the node from the voters, if it is one. A witness stays: it is removed together with its vote."""
        node = self.edition.inventory.node(name)
        voters = self.edition.configuration.voters
        if name not in voters or (node is not None and node.role is Role.WITNESS):
            return
        self._remove_tie_breaker()
        self.commit_inventory(
            set_voters_in_inventory(self.edition.text, self._source, tuple(voter for voter in voters if voter != name))
        )

    def pass_vote(self, name: str, heir: str) -> None:
        """Give the node's vote to `heir`. A witness keeps its own until it is removed."""
        for text in list_vote_steps(self.edition.text, self._source, name, heir):
            self.commit_inventory(text)

    def remove_node(self, name: str) -> None:
        """Remove the node from the inventory, and push that to the others. Its agent must have been stopped.

        If that takes it from volumes which are on all nodes by default, the push is left to the plan of `up`.
        """
        text = remove_node_from_inventory(self.edition.text, self._source, name)
        if find_service_needing_up(self.edition.inventory, load(text, self._source)):
            self.write_inventory(text)
        else:
            self.commit_inventory(text)

    def forget_board(self, name: str) -> None:
        """Remove the serial number and MAC of the node's board, so that another board can replace it."""
        self.commit_inventory(remove_board_identity(self.edition.text, self._source, name))

    def require_node(self, name: str) -> Node:
        """Return the inventory's node with this name. Raises ProvisionError if there is none."""
        node = self.edition.inventory.node(name)
        if node is None:
            raise ProvisionError(f"there is no node {name} in {self._source}, the file that the agents use")
        return node

    def preview_removal(
        self, text: str, name: str, vote_heir: str = "", edited: frozenset[KeyPath] = frozenset()
    ) -> Inventory:
        """Return what the Pis would run if the node were removed from `text`, an edit of the inventory's sections
        `edited`. Raises PiclusterError if that, or the inventory of the Pis, needs the node."""
        configuration = self.edition.configuration
        if vote_heir:
            *_, text = list_vote_steps(text, self._source, name, vote_heir)
        elif configuration.tie_breaker and name in configuration.voters:
            text = remove_tie_breaker(text, self._source)
        text = remove_node_from_inventory(text, self._source, name)
        return replace(self.installed, edited=edited).merge_into(*load_for_nodes(text, self._source))[0]

    def is_running(self, name: str) -> bool:
        """Tell whether the node's agent ran with the file after the last push."""
        return name in self._up_to_date

    def _remove_tie_breaker(self) -> None:
        """Remove the gateway's vote, if it has one, in an epoch of its own."""
        if self.edition.configuration.tie_breaker:
            self.commit_inventory(remove_tie_breaker(self.edition.text, self._source))


def is_final(confirmed: Collection[str], electorates: Iterable[Electorate]) -> bool:
    """Return whether `confirmed` contains a majority of each electorate. These are the nodes that run with the newest epoch,
    or do not vote any more."""
    return all(is_majority(confirmed, voters) for voters in electorates)


# ── edits of the inventory ──────────────────────────────────────────────────────────────────────────────────────────────


def list_vote_steps(text: str, source: str, name: str, heir: str) -> Iterator[str]:
    """Yield the inventory of each epoch on the way from the voter `name` to the voter `heir`.

    The heir comes first if there is room for it: the voters then survive as many failures as before, and the next run of an
    interrupted command finds only a vote to revoke. A gateway that broke ties does so again at the end.
    """
    inventory = load(text, source)
    voters = inventory.configuration.voters
    others = tuple(voter for voter in voters if voter != name)
    if inventory.configuration.tie_breaker:
        yield (text := remove_tie_breaker(text, source))
    if any(node.name == name and node.role is Role.WITNESS for node in inventory.nodes):
        yield set_voters_in_inventory(text, source, (*voters, heir))
        return
    for step in ((*voters, heir) if len(voters) < MOST_VOTERS else others, (*others, heir)):
        yield (text := set_voters_in_inventory(text, source, step))
    if inventory.configuration.tie_breaker:
        editor = TomlEditor(text)
        editor.set(("quorum", "two_node"), '"gateway"')
        editor.set(("cluster", "epoch"), str(load(text, source).configuration.epoch + 1))
        yield editor.text


def remove_board_identity(text: str, source: str, name: str) -> str:
    """Return the inventory's text without the serial number and MAC of the node's board. Raises InventoryError if it can
    only be edited by hand."""
    inventory = load(text, source)
    nodes = tuple(replace(node, serial=None, mac=None) if node.name == name else node for node in inventory.nodes)
    expected = replace(inventory, nodes=nodes)
    if expected == inventory:
        return text
    editor = TomlEditor(text)
    for key in ("serial", "mac"):
        editor.remove_path(("nodes", name, key))
    return _verify_edit(editor.text, source, expected, f"nodes.{name}.serial", "Delete this key and mac manually")


def remove_tie_breaker(text: str, source: str) -> str:
    """Return the inventory's text in the next epoch, with the same two voters and no gateway that breaks their tie."""
    inventory = load(text, source)
    before = inventory.configuration
    expected = replace(inventory, configuration=replace(before, tie_breaker=False, epoch=before.epoch + 1))
    voters = ", ".join(f'"{voter}"' for voter in before.voters)
    editor = TomlEditor(text)
    editor.set(("quorum", "voters"), f"[{voters}]")
    editor.remove_path(("quorum", "two_node"))
    editor.set(("cluster", "epoch"), str(expected.configuration.epoch))
    by_hand = f"Delete it manually, then set voters = [{voters}] and epoch = {expected.configuration.epoch} in [cluster]"
    return _verify_edit(editor.text, source, expected, "quorum.two_node", by_hand)


def _verify_edit(text: str, source: str, expected: Inventory, key: str, by_hand: str) -> str:
    """Return the edited text if it parses to `expected`. Otherwise raise an InventoryError with the advice `by_hand`."""
    try:
        if load(text, source) == expected:
            return text
    except InventoryError:
        pass
    raise InventoryError([Mistake(source, None, key, "this layout cannot be edited safely", by_hand)])
