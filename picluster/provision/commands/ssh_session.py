"""The SSH session of a command that works on nodes: it logs in, locks the cluster, and formats the results."""

from __future__ import annotations

from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from picluster.core.console.dialogue import show_message
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.nightly import Nightly
from picluster.core.portable.users import identify_user
from picluster.core.texts.layout import format_table
from picluster.errors import AccessError, OfflineError, PiclusterError
from picluster.provision.commands.chosen_nodes import (
    build_ssh_target,
    find_other_addresses,
    lacks_network_for,
    load_host_key_verifier,
    select_nodes,
)
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.lock import hold_cluster_lock
from picluster.provision.migrations import refuse_older_release
from picluster.provision.nodes.nightly_run import await_nightly_run
from picluster.provision.nodes.pool import Interrupted, NodePool, Outcome
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.root_access import require_root
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import Secrets, open_secrets
from picluster.provision.ssh.user_config import UserSshConfig

if TYPE_CHECKING:
    from picluster.provision.ssh.credentials import KnownPasswords

TYPED_PASSWORDS: dict[Path, KnownPasswords] = {}
"""The passwords that the user has typed, by the cluster's key file. They stay until the program ends, so a command that logs
in twice asks only once."""
_IS_LOCKED: ContextVar[bool] = ContextVar("is_locked", default=False)


def identify_controller() -> str:
    """Return `user@host` for this controller. Other controllers see this name while it holds a lock."""
    return identify_user()


# ── logging in ──────────────────────────────────────────────────────────────────────────────────────────────────────────


@frozen_dataclass
class Session:
    """A cluster, with connections to its nodes."""

    path: Path
    inventory: Inventory
    secrets: Secrets
    pool: NodePool
    watcher: QuietWatcher
    sudo_asked: Collection[str] = ()
    """The nodes on which sudo has wanted a password so far."""

    def ask_for_password(self, nodes: Iterable[Node]) -> None:
        """Try sudo on the nodes, so that the user is asked for its password before the real work begins. Raises SudoError
        if sudo refuses. That work reports the nodes that are not reached."""
        require_root(self.pool, nodes)


@contextmanager
def open_session(
    path: Path,
    inventory: Inventory,
    watcher: QuietWatcher,
    absent: Container[str] = frozenset(),
    connector: NodeConnector | None = None,
    *,
    accepts_older: bool = False,
) -> Iterator[Session]:
    """Provide a session that connects to nodes when they are first needed, and closes all connections after the block.

    After Ctrl-C, the watcher reports unfinished nodes. A node that is in `absent` when it is needed is not contacted. Unless
    the command `accepts_older`, a node that needs `picluster upgrade` ends it with OlderClusterError.
    """
    secrets = open_secrets(path)
    connector = connector or NodeConnector(inventory, secrets, Prompts(watcher))
    connector.use_inventory(inventory)
    prompts = connector.prompts
    prompts.watcher = watcher

    def open_shell(node: Node) -> Shell:
        """Log in to a node, or raise AccessError if it is still absent."""
        if node.name in absent:
            raise AccessError("it has not appeared yet")
        with watcher.time_login(node.name):
            shell = connector.open(node)
        try:
            if not accepts_older:
                refuse_older_release(node.name, shell)
        except PiclusterError:
            shell.close()
            raise
        return shell

    try:
        with NodePool(open_shell, prompts) as pool:
            if _IS_LOCKED.get() and (nightly := inventory.setting(Nightly)):
                await_nightly_run(pool, select_nodes(inventory, [nightly.node]))
            yield Session(path, inventory, secrets, pool, watcher, connector.credentials.sudo_asked)
    except KeyboardInterrupt as interrupt:
        watcher.clear_display()
        watcher.report_interruption(interrupt.unfinished if isinstance(interrupt, Interrupted) else ())
        raise
    finally:
        watcher.clear_display()


@contextmanager
def lock_cluster(path: Path, doing: str) -> Iterator[None]:
    """Lock the cluster of the inventory at `path` during the block. `doing` names the running command for other controllers.
    Sessions within the block first wait for the nightly run. Raises ProvisionError if another controller holds the lock."""
    open_secrets(path)  # reports missing secrets
    with hold_cluster_lock(path.with_suffix(".secrets") / "lock", identify_controller(), doing):
        token = _IS_LOCKED.set(True)
        try:
            yield
        finally:
            _IS_LOCKED.reset(token)


class NodeConnector:
    """Logs in with the controller's key, otherwise with a typed password. The user confirms new host keys first."""

    def __init__(self, inventory: Inventory, secrets: Secrets, prompts: Prompts) -> None:
        from picluster.provision.ssh.credentials import Credentials  # noqa: PLC0415  loads paramiko, which OpenSSH's client does without

        self._inventory = inventory
        self.prompts = prompts
        self._trusts_all = False
        self.trust = load_host_key_verifier(inventory, secrets, self._confirm_host_key)
        typed_passwords = TYPED_PASSWORDS.setdefault(secrets.controller_key_path.absolute(), {})
        self.credentials = Credentials(
            secrets.controller_key_path, prompts.ask, self.trust.wait_for_pending_keys, typed_passwords
        )
        self.configuration = UserSshConfig.load()
        self.reached_hosts: dict[str, str] = {}
        """Where each node has last proved its host key."""

    def use_inventory(self, inventory: Inventory) -> None:
        self._inventory = inventory

    def open(self, node: Node) -> Shell:
        """Log in to a node over SSH, and return its shell. Raises AccessError."""
        from picluster.provision.ssh.shell import connect  # noqa: PLC0415  loads paramiko, which is slow

        target = build_ssh_target(node)
        try:
            with self.trust.track_connection(node.name):
                shell = connect(target, self.credentials, self.trust, self.configuration, search=partial(self._search, node))
        except AccessError as error:
            if lacks_network_for(self.configuration.find_routes(target)[0]):
                raise OfflineError("this computer has no network") from error
            raise
        self.reached_hosts[node.name] = shell.host
        return shell

    def _search(self, node: Node) -> tuple[str, ...]:
        """A node with an address in the inventory is looked for only if its host key is known."""
        may_search = node.address is None or self.trust.list_key_types(node.name)
        return find_other_addresses(self._inventory, node) if may_search else ()

    def _confirm_host_key(self, node: str, fingerprint: str) -> bool:
        """Show the user a new node's host key, and return whether they trust it. After the answer `all`, further new keys
        are shown and accepted without a question."""
        question = (
            f"{node} is a new host. Its host key is {fingerprint}\n"
            f"To verify it, run this on {node} itself: ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub\n"
            f"Trust this key? Answer 'all' to trust all other new nodes too. [y/N] "
        )
        if self._trusts_all:
            show_message(f"{node} is a new host. Its host key is {fingerprint}")
            return True
        answer = self.prompts.ask(question, secret=False).strip().lower()
        if not answer:  # Enter trusts no key, but is rarely meant to give the node up
            question = f"A login needs a trusted key. Type y to trust {node}, all for all new nodes, or n. [y/N] "
            answer = self.prompts.ask(question, secret=False).strip().lower()
        self._trusts_all = answer in {"a", "all"}
        return self._trusts_all or answer in {"y", "yes"}


# ── results ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def describe_outcomes(outcomes: Mapping[str, Outcome[Any]], success_text: str) -> list[str]:
    """Return a line for each node, with the time that it took and either `success_text` or its failure."""
    rows = [
        (f"{'✓' if outcome.ok else '✗'} {name}", f"{outcome.took_s:.1f} s", str(outcome.failure or success_text))
        for name, outcome in outcomes.items()
    ]
    return format_table(rows, right=[1])


def exit_code_of_outcomes(outcomes: Iterable[Outcome[Any]]) -> int:
    """Return the exit code: 0 if all nodes succeeded, 2 if none did, and otherwise 1."""
    successes = [outcome.ok for outcome in outcomes]
    if all(successes):
        return 0
    return 1 if any(successes) else 2
