"""Add, remove or replace nodes of a running cluster.

    picluster node add pi4 --address 192.168.1.24      add it to the inventory and set it up
    picluster node add pi4 --voter                     make it a voter, even if it is already in the inventory
    picluster node remove pi3 --reset                  take it out of the cluster and uninstall picluster there
    picluster node replace pi2                         stop it, write a new card, and set that up under the same name

It edits the inventory and keeps its comments. After an interruption, run it again. See docs/guides/nodes.md.

Exit code 0: done; 1: done, but some nodes were unreachable or the new one is unhealthy; 2: not done.
"""

from __future__ import annotations

import argparse
import math
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import spared
from picluster.agent.commands.own_machine import add_own_machine, own_agreed
from picluster.agent.commands.remote_agent import ask_in
from picluster.controller.cluster.config_push import Dispatch
from picluster.controller.cluster.installed_inventory import Installed, installed_on
from picluster.controller.cluster.membership import Membership
from picluster.controller.commands import up
from picluster.controller.commands.up import UpOptions, UpRun, read
from picluster.controller.edits.guard import ANSWER_S, ask_holdings
from picluster.controller.plan.up import STEPS_S
from picluster.controller.recovery.system.own_verbs import run_verb
from picluster.controller.recovery.text import replacement
from picluster.core.conditions.cluster import of_kind
from picluster.core.conditions.condition import Kind
from picluster.core.conditions.services import RECOVER
from picluster.core.console.dialogue import confirmed, show_lines, show_message
from picluster.core.model.inventory import Node, Role
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.system.files import create_file, replace_file
from picluster.core.texts.reasons import by_reason
from picluster.errors import AccessError, ControlError, PiclusterError, ProvisionError
from picluster.failover.wire import Keyring
from picluster.inventory.apps import services_named
from picluster.inventory.commands.inventory_option import add_inventory, find_inventory
from picluster.inventory.files import read_document
from picluster.inventory.toml.editor import Setting
from picluster.provision.commands.chosen_nodes import opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.forget_host import forget
from picluster.provision.commands.ssh_session import Session, add_yes, alone, open_session, who
from picluster.provision.nodes.node_client import Applied, undo
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import make_secrets, open_secrets
from picluster.provision.ssh.keys import make_key_pair

NOTHING_DONE = "nothing was done"
FIRST_BOOT_S = 1_800.0


def add_arguments(parser: argparse.ArgumentParser) -> None:
    actions = parser.add_subparsers(dest="do", required=True, metavar="add|remove|replace")
    add = actions.add_parser("add", help="add a node")
    add.add_argument("node", help="its name, such as pi4")
    add_inventory(add)
    add.add_argument("--address", help="where to reach it (default: found by mDNS)")
    add.add_argument("--user", help="its login user (default: the inventory's)")
    add.add_argument("--voter", action="store_true", help="it votes, once it is set up")
    add.add_argument("--witness", action="store_true", help="it votes, and never holds an address")
    remove = actions.add_parser("remove", help="remove a node")
    remove.add_argument("node")
    add_inventory(remove)
    remove.add_argument("--reset", action="store_true", help="also uninstall picluster there")
    remove.add_argument("--gone", action="store_true", help="it is switched off for good: do not wait for its vote")
    add_own_machine(remove)
    replace = actions.add_parser("replace", help="put another board or card in its place")
    replace.add_argument("node")
    add_inventory(replace)
    replace.add_argument("--force", action="store_true", help="continue even if the majority, and so every address, is lost")
    help_text = "write no card, and wait so long for one that you write yourself, such as 10m"
    replace.add_argument("--wait", type=up.duration, metavar="TIME", help=help_text)
    for action in (add, replace):
        action.add_argument(
            "--with-edits", action="store_true", help="install this inventory's services, not those of the Pis"
        )
        action.add_argument("--wheels", type=Path, metavar="DIR", help="as for `picluster up`")
    for action in (add, remove, replace):
        add_yes(action)


def run(arguments: argparse.Namespace) -> int:
    path = find_inventory(arguments.inventory)
    with alone(path, f"node {arguments.do}"):
        if arguments.do == "remove":
            return remove_node(path, arguments)
        if arguments.do == "add":
            if not confirmed(f"Add {arguments.node} to {path}?", arguments):
                show_message(NOTHING_DONE)
                return 0
            options = UpOptions(arguments.yes, limit=(arguments.node,), wheels=arguments.wheels)
            return add_node(path, options, settings_of(arguments), voter=arguments.voter, with_edits=arguments.with_edits)
        retired = retire_board(path, arguments)
    return 0 if retired is None else set_up_board(path, arguments, *retired)


# ── add ─────────────────────────────────────────────────────────────────────────────────────────────────────────────────


def add_node(path: Path, options: UpOptions, settings: Mapping[str, Setting], *, voter: bool, with_edits: bool) -> int:
    """Adds the one node that `options` are limited to."""
    [name] = options.limit
    with at_work(path, newcomer=name) as place:
        is_known = place.keep_services(name, with_edits=with_edits)
        place.members.settle()
        show_kept(place, path, name, settings)
        place.members.announce(name, settings)
        missed = place.show_missed(name)
        make_host_key(path, name)
        if code := bring_up(place, name, replace(options, expects_data=is_known)):
            vote = " It does not vote yet." if voter else ""
            show_message(f"{name} is in {path}, but not set up.{vote} When it can be reached, run this again")
            return code
        if voter and settings.get("role") != Role.WITNESS.value:
            place.members.settle()
            place.members.give_vote(name)
            missed = place.show_missed()
        missed |= place.renew_daemons()
        place.show_recovery()
    show_parity(path)
    return 1 if missed else 0


def show_kept(place: Place, path: Path, name: str, settings: Mapping[str, Setting]) -> None:
    """For a node that is in the inventory already: report options that differ from it, since they are not written."""
    node = place.members.edition.inventory.node(name)
    if node is None:
        return
    known = {"address": str(node.address or ""), "user": node.access.user, "role": node.role.value}
    others = {key: value for key, value in settings.items() if str(value) != known[key]}
    for key, value in others.items():
        has = f"{key} = {known[key]}" if known[key] else f"no {key}"
        place.session.watcher.leave()
        show_message(f"{node.name} is in {path} already, and keeps {has}. For {value}, edit the file")


def settings_of(arguments: argparse.Namespace) -> Mapping[str, Setting]:
    role = Role.WITNESS.value if arguments.witness else None
    given = {"role": role, "address": arguments.address, "user": arguments.user}
    return {key: value for key, value in given.items() if value is not None}


def bring_up(place: Place, name: str, options: UpOptions) -> int:
    """Set the node up; returns the exit code of that, or 0 if only other nodes have problems."""
    work = UpRun(place.session, replace(options, installed=place.members.installed))
    done = work.once([name])
    if done.report is None:
        return 0
    code, standing = work.conclude(done.plan, done.report), done.report.standing
    return code if done.report.failed or standing is None or name in standing.unheard else 0


# ── remove ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


def remove_node(path: Path, arguments: argparse.Namespace) -> int:
    name = arguments.node
    with at_work(path) as place:
        if arguments.gone:
            place.members.count_as_silent(name)
        place.members.settle()
        node = place.members.node(name)
        place.session.watcher.leave()
        agreed = confirmed(f"Remove {name} from {path}{', and uninstall picluster' if arguments.reset else ''}?", arguments)
        if not agreed or (arguments.reset and not own_agreed(place.session.inventory, [name], arguments, "clean")):
            show_message(NOTHING_DONE)
            return 0
        there = not arguments.gone and place.hand_over(node)
        place.members.take_vote(name)
        if there:
            place.take_away(node, clean=arguments.reset)
        place.members.forget(name)
        missed = place.show_missed(name) | place.renew_daemons()
    forget_host_key(path, name)
    if not there:
        show_message(
            f"{name} was not reached, so nothing was changed there; keep it switched off, since its agent would still run"
        )
    show_parity(path)
    return 1 if missed or (arguments.reset and not there) else 0


# ── replace ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def retire_board(path: Path, arguments: argparse.Namespace) -> tuple[int, Installed] | None:
    """The exit code, and the services for the new card; None if the user declines."""
    name = arguments.node
    with at_work(path) as place:
        place.keep_services(name, with_edits=arguments.with_edits)
        place.members.settle()
        node = place.members.node(name)
        place.session.watcher.leave()
        show_lines(*replacement(place.members.installed.merged(*read(path))[0], name))
        if not confirmed(f"Replace {name}? The present node of this name is stopped.", arguments):
            show_message(NOTHING_DONE)
            return None
        if not arguments.force:
            refuse_to_break(place, node)
        place.quiet(node)
        place.members.forget_board(name)
        missed = place.show_missed(name)
    private = forget_host_key(path, name)
    make_host_key(path, name)
    show_message(f"{name} may be another board now; do not switch the old one on again with its old card")
    show_message(f"  its new host key, for the card: {private}")
    return 1 if missed else 0, place.members.installed


def set_up_board(path: Path, arguments: argparse.Namespace, code: int, installed: Installed) -> int:
    """Write the card, wait for the Pi, and add it. `code` is the exit code if that is left to the user."""
    name, place = arguments.node, ("-i", str(path))
    show_message(f"  if you stop here, go on with: picluster image flash {name}, then: picluster node add {name}")
    if not arguments.wait:
        if arguments.yes or not confirmed(f"Write the new card of {name} now?", arguments):
            return code
        if run_verb("image", "flash", name, *place) != 0:
            return 1
    show_message(f"Put the new card into {name}, and switch it on.")
    options = UpOptions(yes=True, limit=(name,), wait=arguments.wait or FIRST_BOOT_S, wheels=arguments.wheels)
    up.set_up(path, replace(options, installed=installed, expects_data=True))
    with alone(path, "node replace"):
        return add_node(path, replace(options, wait=None), {}, voter=False, with_edits=arguments.with_edits)


def refuse_to_break(place: Place, node: Node) -> None:
    inventory = place.members.edition.inventory
    if node.name not in inventory.configuration.voters:
        return
    if why_not := spared(inventory, Cluster(place.session.pool, inventory).accounts(), [node.name]):
        raise PiclusterError(f"{why_not}, so no floating address would answer. --force does it anyway")


# ── shared ──────────────────────────────────────────────────────────────────────────────────────────────────────────────


@dataclass
class Place:
    """A cluster whose members change."""

    session: Session
    members: Membership
    dispatch: Dispatch

    def keep_services(self, name: str, *, with_edits: bool) -> bool:
        """A node that the Pis know gets the services that they run. Returns whether it may have had a card before."""
        there = self.session
        if there.inventory.node(name) is None:
            return False
        asked = there.pool.each(there.inventory.nodes, lambda _node, shell: ask_holdings(shell), ANSWER_S, quietly=True)
        seen = [outcome.value for outcome in asked.values() if outcome.value and outcome.value.inventory]
        is_known = any(has.inventory and has.inventory.node(name) for has in seen)
        if is_known and not with_edits:
            self.members.installed = installed_on(seen, read(there.path)[1])
            there.watcher.leave()
            for line in self.members.installed.told:
                show_message(line)
        return is_known or not seen

    def show_recovery(self) -> None:
        """Name the services that lack their data now."""
        with suppress(ControlError):
            down = of_kind(
                Cluster(self.session.pool, self.session.inventory).snapshot(), Kind.SERVICE_DOWN, Kind.SERVICE_DEGRADED
            )
            self.session.watcher.leave()
            for condition in (condition for condition in down if condition.command == RECOVER):
                show_message(f"! {condition}")

    def hand_over(self, node: Node) -> bool:
        """Put the node on standby; returns whether it was reached."""
        pool = self.session.pool
        cluster = Cluster(pool, replace(self.session.inventory, nodes=(node,)))

        def task(_node: Node, _shell: Shell) -> None:
            if cluster.try_snapshot(node.name):  # without an agent it holds nothing
                cluster.stand_by(node.name, cluster.reporter(node.name), until_restart=True)

        outcome = pool.each([node], task, math.inf, "handing over")[node.name]
        if isinstance(outcome.failure, AccessError):
            return False
        if outcome.failure is not None:
            raise ProvisionError(f"{node.name}: {outcome.failure}")
        return True

    def take_away(self, node: Node, *, clean: bool) -> None:
        """Stop the node's agent, so that it does not vote any more; `clean`: uninstall picluster."""
        pool = self.session.pool

        def undone(one: Node, shell: Shell) -> Applied:
            return undo(shell, one.name, who(), pool.prompts.emit)

        cleaned = pool.each([node], undone, STEPS_S, "taking away")[node.name] if clean else self.dispatch.silence(node)
        failure = cleaned.failure
        if failure is not None:
            raise ProvisionError(f"{node.name}: {failure}\nIt is still in the inventory; run this again")
        self.members.count_as_silent(node.name)

    def quiet(self, node: Node) -> None:
        """Make sure that no agent runs under this name, and that the leases it granted have ended."""
        if self.hand_over(node):
            self.take_away(node, clean=False)
        else:
            inventory = self.members.edition.inventory
            hearing = [
                name
                for name, account in Cluster(self.session.pool, inventory).accounts().items()
                if node.name in account.hears
            ]
            if hearing:
                heard = f"{node.name} cannot be reached, but {' and '.join(hearing)} still receive its heartbeats"
                raise ProvisionError(f"{heard}. Two nodes of one name would vote twice: switch it off first")
            self.members.count_as_silent(node.name)
        self.members.let_leases_pass(LONGEST_LEASE_MS)

    def renew_daemons(self) -> bool:
        """Returns whether that failed on some node."""
        names = [name for name in self.members.edition.inventory.node_names if name not in self.members.missed]
        failures = UpRun(
            self.session, UpOptions(json=True, only=("agent",), installed=self.members.installed)
        ).renew_daemons(names)
        self.session.watcher.leave()
        for failure in failures:
            show_message(f"✗ {failure}")
        return bool(failures)

    def show_missed(self, expected: str = "") -> bool:
        """Report nodes that do not run with the present inventory, except the `expected` one; returns whether there are
        any."""
        self.session.watcher.leave()
        missed = {name: why for name, why in self.members.missed.items() if name != expected}
        for name, why in missed.items():
            show_message(f"✗ {name} gets it with the next `picluster up`: {why}")
        return bool(missed)


@contextmanager
def at_work(path: Path, newcomer: str = "") -> Iterator[Place]:
    """Open one session for all steps, so that a password is asked for once. `newcomer` need not be in the inventory yet."""
    inventory = read(path)[0]
    known = inventory.node(newcomer) is not None
    watched = inventory.nodes if known or not newcomer else (*inventory.nodes, Node(newcomer))

    def write(text: str) -> None:
        replace_file(path, read_document(path).encode(text))

    with open_session(path, inventory, watcher_for(watched)) as session:
        dispatch = Dispatch(session.pool, who())
        key = session.secrets.cluster_key()
        yield Place(session, Membership(read_document(path).text, str(path), key, dispatch, write), dispatch)


@contextmanager
def holder_of(arguments: argparse.Namespace) -> Iterator[Callable[..., dict[str, Any]]]:
    """As `agent_of`, for the holder of the address. Raises PiclusterError if it has none."""
    path, inventory = opened(arguments)
    if inventory.configuration.floating(arguments.address) is None:
        arguments.address = (
            next((service.address for service in services_named(inventory, arguments.address)), None) or arguments.address
        )
    name = arguments.address
    if inventory.configuration.floating(name) is None:
        raise PiclusterError(f"there is no floating address {name} in {path}")
    with open_session(path, inventory, watcher_for(inventory.nodes)) as session:
        cluster = Cluster(session.pool, inventory)
        holder = cluster.health().holders[name]
        if holder is None:
            silent = "".join(f"\n  {line}" for line in by_reason(cluster.silent))
            raise PiclusterError(f"{name} is held by nobody, as the reached agents report{silent}")
        yield partial(ask_in, session, holder)


def make_host_key(path: Path, name: str) -> None:
    """Make the host key for the node's card, if there is none."""
    make_secrets(path, [name], Keyring.fresh, make_key_pair, create_file)


def forget_host_key(path: Path, name: str) -> Path:
    """Delete the host key that was made for the node's card, and its known host keys; returns the path of the former."""
    private = open_secrets(path).host_key_path(name)
    private.unlink(missing_ok=True)
    Path(f"{private}.pub").unlink(missing_ok=True)
    forget(path, name)
    return private


def show_parity(path: Path) -> None:
    configuration = read(path)[0].configuration
    number = len(configuration.voters)
    if number % 2 == 0 and not configuration.tie_breaker:
        show_message(f"{number} voters tolerate no more failures than {number - 1}: add a voter, or remove one")
