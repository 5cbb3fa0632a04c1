"""For verbs that work on nodes over SSH: choose the nodes, log in, show the results."""

from __future__ import annotations

import getpass
import platform
from collections.abc import Collection, Container, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.core.portable.processes import user_number
from picluster.errors import AccessError
from picluster.provision.commands.chosen_nodes import target, trust_of
from picluster.provision.commands.console import Quiet
from picluster.provision.lock import locked
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import Interrupted, NodePool, Outcome
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.nodes.requests import CommandRequest
from picluster.provision.nodes.shell import Shell
from picluster.provision.secrets import Secrets, open_secrets
from picluster.provision.ssh.user_config import Configuration

if TYPE_CHECKING:
    from picluster.provision.ssh.login import Password

SUDO_S = 60.0
TYPED_PASSWORDS: dict[Path, list[Password]] = {}
"""By the cluster's key file, until the program ends: a command that logs in twice asks once."""


def who() -> str:
    """The user and machine of this controller, shown to other controllers."""
    try:
        return f"{getpass.getuser()}@{platform.node()}"
    except (KeyError, OSError):  # the user has no name
        return f"user {user_number()}@{platform.node()}"


# ── logging in ──────────────────────────────────────────────────────────────────────────────────────────────────────────


@dataclass(frozen=True, slots=True)
class Session:
    """A cluster, with connections to its nodes."""

    path: Path
    inventory: Inventory
    secrets: Secrets
    pool: NodePool
    watcher: Quiet
    sudo_asked: Collection[str] = ()
    """The nodes on which sudo has wanted a password so far."""

    def ask_for_password(self, nodes: Iterable[Node]) -> None:
        """Let sudo ask now, before anything happens. A node that fails is left to the work that follows."""
        send_quietly(self.pool, nodes, TrySudo(), SUDO_S)


class TrySudo(CommandRequest[None]):
    """Do nothing as root, so that sudo asks for its password."""

    rights = Rights.ROOT

    def command(self) -> str:
        return "true"


@contextmanager
def open_session(
    path: Path, inventory: Inventory, watcher: Quiet, absent: Container[str] = frozenset()
) -> Iterator[Session]:
    """Connections are opened when needed, and end with the session. After Ctrl-C it reports unfinished nodes. Nodes that
    are `absent` at that moment are not contacted."""
    secrets = open_secrets(path)
    prompts = Prompts(watcher)
    way = WayIn(inventory, secrets, prompts)

    def enter(node: Node) -> Shell:
        if node.name in absent:
            raise AccessError("it has not appeared yet")
        return way.open(node)

    try:
        with NodePool(enter, prompts) as pool:
            yield Session(path, inventory, secrets, pool, watcher, way.credentials.sudo_asked)
    except KeyboardInterrupt as stop:
        watcher.leave()
        watcher.interrupted(stop.unfinished if isinstance(stop, Interrupted) else ())
        raise
    finally:
        watcher.leave()


@contextmanager
def alone(path: Path, doing: str) -> Iterator[None]:
    """Lock the cluster for this process. Raises ProvisionError if another controller works on it."""
    open_secrets(path)  # reports missing secrets
    with locked(path.with_suffix(".secrets") / "lock", who(), doing):
        yield


class WayIn:
    """Logs in with the controller's key, otherwise with a typed password. The user confirms new host keys first."""

    def __init__(self, inventory: Inventory, secrets: Secrets, prompts: Prompts) -> None:
        from picluster.provision.ssh.login import Credentials  # noqa: PLC0415  loads paramiko, which OpenSSH's client does without

        self._prompts = prompts
        self._trusts_all = False
        self.trust = trust_of(inventory, secrets, self._confirm)
        typed = TYPED_PASSWORDS.setdefault(secrets.controller_key_path.absolute(), [])
        self.credentials = Credentials(secrets.controller_key_path, prompts.ask, self.trust.await_strangers, typed)
        self.configuration = Configuration.load()

    def open(self, node: Node) -> Shell:
        """Raises AccessError."""
        from picluster.provision.ssh.shell import connect  # noqa: PLC0415  like the above

        with self.trust.calling(node.name):
            return connect(target(node), self.credentials, self.trust, self.configuration)

    def _confirm(self, node: str, fingerprint: str) -> bool:
        question = (
            f"{node} is new here. Its host key is {fingerprint}\n"
            f"To be sure, compare it on {node} itself: ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub\n"
            f"Trust this key? Answer all to trust those of other new nodes too. [y/N] "
        )
        if self._trusts_all:
            show_message(f"{node} is new here. Its host key is {fingerprint}")
            return True
        answer = self._prompts.ask(question, secret=False).strip().lower()
        self._trusts_all = answer in {"a", "all"}
        return self._trusts_all or answer in {"y", "yes"}


# ── results ─────────────────────────────────────────────────────────────────────────────────────────────────────────────


def outcome_lines(outcomes: Mapping[str, Outcome[Any]], done: str) -> list[str]:
    """A line for each node."""
    width = max(map(len, outcomes), default=0)
    return [
        f"{'✓' if outcome.ok else '✗'} {name:<{width}}  {outcome.took_s:>6.1f} s  {done if outcome.ok else outcome.failure}"
        for name, outcome in outcomes.items()
    ]


def success(outcomes: Iterable[Outcome[Any]]) -> int:
    """The exit code: 0 if all succeeded, 2 if none did, otherwise 1."""
    good = [outcome.ok for outcome in outcomes]
    return 0 if all(good) else 1 if any(good) else 2
