"""Logs in with keys, or else with a password, which the user types once for all nodes and which is only kept in memory.

Keys are tried in this order: the controller's own, which every provisioned node accepts; those in ~/.ssh/config; those of
the SSH agent. A server disconnects after six failed attempts (`MaxAuthTries`, man 5 sshd_config), so keys and passwords use
separate connections: an agent with seven keys must not prevent the password login on a fresh Pi.
"""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable, Collection, Generator
from contextlib import closing, suppress
from itertools import islice
from pathlib import Path

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from paramiko.agent import AgentSSH
from paramiko.auth_strategy import AuthStrategy
from paramiko.pkey import UnknownKeyType

from picluster.core.portable.openssh import connect_agent, default_ssh_agent_path
from picluster.errors import AccessError
from picluster.provision.ssh.user_config import Route
from picluster.provision.trust.host_key import HostKey

Ask = Callable[[str], str]
"""Asks the user and returns the answer. Raises AccessError without a terminal."""

MOST_KEYS = 5
MOST_PASSWORDS = 3
AGENT_TIMEOUT_S = 30.0
"""Timeout of the SSH agent, which may ask its user."""
PASSWORD_METHODS = frozenset({"password", "keyboard-interactive"})
DEFAULT_IDENTITIES = ("~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa")
KEY_FILE_ERRORS = (OSError, ValueError, TypeError, UnsupportedAlgorithm, UnknownKeyType, paramiko.SSHException)
"""Errors of reading a private key: missing, unknown encryption, a type that paramiko lacks (FIDO)."""

DISCONNECT_ERRORS = (paramiko.AuthenticationException, EOFError, OSError)
"""Errors of a login after the server disconnected; paramiko reports an end of file as a failed authentication."""


class Password:
    """A text that no traceback or log shows."""

    __slots__ = ("_text",)

    def __init__(self, text: str) -> None:
        self._text = text

    def reveal(self) -> str:
        return self._text

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Password) and other._text == self._text

    def __hash__(self) -> int:
        return hash(self._text)

    def __repr__(self) -> str:
        """Return a placeholder that does not show the password."""
        return "Password()"


class Credentials:
    """Keys and passwords for all nodes. `key_file` is the controller's private key, and may be missing. `before` is called
    before the user is asked for a password, and may wait. `passwords` are those typed so far; new ones are added."""

    def __init__(
        self,
        key_file: Path | None,
        ask: Ask,
        before: Callable[[], None] = lambda: None,
        passwords: list[Password] | None = None,
    ) -> None:
        self.key_file = key_file
        self._ask = ask
        self._before_prompt = before
        self._prompt_lock = threading.Lock()
        """Allows one question at a time. No other code waits for the user."""
        self._lock = threading.Lock()
        self._passwords = [] if passwords is None else passwords
        self.sudo_asked: set[str] = set()
        """The nodes on which sudo wanted a password."""
        self._keys: dict[str, paramiko.PKey | None] = {}
        self._for_jumps: Credentials | None = None
        self.questions = 0
        """The number of times that the user was asked for a password or passphrase."""

    def get_password(self, account: str, refused: Collection[Password]) -> Password:
        """Return a password typed earlier that is not in `refused`, or else ask the user and remember the answer. `account`
        is a text such as `pi on pi3`. Raises AccessError without an answer.

        Passwords that were typed for other accounts are reused too.
        """
        with self._prompt_lock:
            if untried_password := next(
                (candidate for candidate in tuple(self._passwords) if candidate not in refused), None
            ):
                return untried_password
            self._before_prompt()
            self.questions += 1
            answer = self._ask(f"{'Permission denied. ' if refused else ''}Password for {account}: ")
            if not answer:
                raise AccessError(f"no password was given for {account}")
            password = Password(answer)
            with self._lock:
                self._passwords.append(password)
            return password

    @property
    def jump_host_credentials(self) -> Credentials:
        """Separate credentials for jump hosts, which must not receive a node's password."""
        with self._lock:
            self._for_jumps = self._for_jumps or Credentials(None, self._ask)
            return self._for_jumps

    def prefer_password(self, password: Password) -> None:
        """Move a password that has worked to the front, so that it is tried first from now on."""
        with self._lock:
            self._passwords[:] = sorted(self._passwords, key=lambda candidate: candidate != password)

    def load_key(self, path: str) -> paramiko.PKey | None:
        """Return the private key in a file, which is read only once, or None if it has no usable key. For an encrypted key
        the user is asked for the passphrase, and may leave it empty."""
        with self._lock:
            if path not in self._keys:
                self._keys[path] = self._read_key_file(path)
            return self._keys[path]

    def _read_key_file(self, path: str) -> paramiko.PKey | None:
        """Read a private key, and ask the user for its passphrase if it has one. Returns None if the key is unusable or
        skipped."""
        try:
            return paramiko.PKey.from_path(path)
        except (TypeError, paramiko.PasswordRequiredException):  # errors of cryptography and paramiko for the same case
            self.questions += 1
            with suppress(AccessError, *KEY_FILE_ERRORS):
                passphrase = self._ask(f"Passphrase for {path} (Enter skips this key): ")
                return paramiko.PKey.from_path(path, passphrase.encode()) if passphrase else None
        except KEY_FILE_ERRORS:
            pass
        return None


class KeysRefused(paramiko.AuthenticationException):
    """The server accepts none of the keys."""


class _Agent(AgentSSH):
    """The SSH agent at that socket; without keys if it does not answer."""

    def __init__(self, path: str) -> None:
        """Connect to the SSH agent at this socket. If that fails, the agent has no keys."""
        super().__init__()
        try:
            self._connect(connect_agent(path, AGENT_TIMEOUT_S))
        except (OSError, paramiko.SSHException):
            self._close()

    def close(self) -> None:
        self._close()


class _Login(AuthStrategy):
    """Tries authentication methods one after the other, and remembers which ones the server still accepts."""

    def __init__(self, route: Route, credentials: Credentials) -> None:
        self._route = route
        self._credentials = credentials
        self.accepted: frozenset[str] = frozenset({"publickey"}) | PASSWORD_METHODS

    def _try_method(self, transport: paramiko.Transport, authenticate: Callable[[], list[str]]) -> bool:
        """Make one authentication attempt, note which methods the server still accepts, and return whether the login is
        complete. Errors that end the connection are raised.

        `authenticate` makes the attempt, and returns the methods with which to go on; these replace `accepted`.
        """
        try:
            further_methods = authenticate()
        except paramiko.BadAuthenticationType as refusal:
            self.accepted = frozenset(refusal.allowed_types)
            return False
        except paramiko.SSHException as error:
            if not transport.is_active() or "timeout" in str(error):
                raise
            return False
        self.accepted = frozenset(further_methods)  # empty: the login is complete
        return not further_methods


class LoginByKeys(_Login):
    """Logs in with SSH keys. It asks for a password only if the server accepts no further key and wants one."""

    _refused_keys = 0

    def authenticate(self, transport: paramiko.Transport) -> None:
        """Log in with the available keys, followed by a password if the server requires one. Raises KeysRefused if no key is
        accepted."""
        if not transport.is_active():
            raise EOFError("it closed the connection before the login")
        try:
            if self._try_keys(transport):
                return
        except (paramiko.SSHException, EOFError, OSError) as error:
            if self._refused_keys == 0 and isinstance(error, DISCONNECT_ERRORS):
                raise
            raise KeysRefused(str(error)) from error  # too many attempts, or an SSH agent that refused to sign
        if "publickey" in self.accepted or not self.accepted & PASSWORD_METHODS:
            raise KeysRefused
        by_password = LoginByPassword(self._route, self._credentials)
        by_password.accepted = self.accepted
        by_password.try_passwords(transport)

    def _try_keys(self, transport: paramiko.Transport) -> bool:
        """Offer up to `MOST_KEYS` keys to the server, and return whether one has completed the login."""
        with closing(self._find_keys()) as keys:
            for key in islice(keys, MOST_KEYS):
                if self._try_method(transport, functools.partial(transport.auth_publickey, self._route.user, key)):
                    return True
                self._refused_keys += 1
                if "publickey" not in self.accepted:
                    break
        return False

    def _find_keys(self) -> Generator[paramiko.PKey, None, None]:
        """Yield the private keys to try: the controller's own, those of the SSH agent, and then the identity files that the
        agent does not hold."""
        if self._credentials.key_file and (controller_key := self._credentials.load_key(str(self._credentials.key_file))):
            yield controller_key
        files = self._route.identities
        if files is None:
            files = tuple(str(Path(file).expanduser()) for file in DEFAULT_IDENTITIES)
        configured_blobs = {blob for file in files if (blob := _read_public_key(file))}
        path = default_ssh_agent_path() if self._route.agent is None else self._route.agent
        with closing(_Agent(path)) as agent:
            agent_keys = sorted(agent.get_keys(), key=lambda key: key.blob not in configured_blobs)
            yield from (key for key in agent_keys if key.blob in configured_blobs or not self._route.only_these)
            agent_blobs = {key.blob for key in agent_keys}
            yield from (
                key
                for file in files
                if _read_public_key(file) not in agent_blobs and (key := self._credentials.load_key(file))
            )


def _read_public_key(file: str) -> bytes | None:
    """Return the public key of an identity file from its `.pub` file, or None if that cannot be read. `file` may be the
    `.pub` file itself."""
    try:
        return HostKey.parse(Path(file.removesuffix(".pub") + ".pub").read_text(encoding="utf-8")).blob
    except (OSError, ValueError):
        return None


class LoginByPassword(_Login):
    """Logs in with a password. It asks the server which methods it accepts before it asks the user."""

    def authenticate(self, transport: paramiko.Transport) -> None:
        """Find out which methods the server accepts, and then log in with a password. Raises AccessError if that fails."""
        if not self._try_method(transport, functools.partial(transport.auth_none, self._route.user)):
            self.try_passwords(transport)

    def try_passwords(self, transport: paramiko.Transport) -> None:
        """Try up to `MOST_PASSWORDS` remembered or newly typed passwords. Raises AccessError if all are refused, or the
        server accepts no passwords."""
        route = self._route
        refused = list[Password]()
        while len(refused) < MOST_PASSWORDS and self.accepted & PASSWORD_METHODS:
            password = self._credentials.get_password(f"{route.user} on {route.name}", refused)
            if self._try_password(transport, password):
                self._credentials.prefer_password(password)
                return
            refused.append(password)
        if refused:
            raise AccessError(f"the password for {route.user} was rejected; check the user in the inventory")
        raise AccessError(self._describe_lockout())

    def _try_password(self, transport: paramiko.Transport, password: Password) -> bool:
        return self._try_method(transport, lambda: transport.auth_password(self._route.user, password.reveal()))

    def _describe_lockout(self) -> str:
        """Return the message that the server accepts neither our keys nor passwords, with the key to install there."""
        user = self._route.user
        file = self._credentials.key_file
        public_key = f"{file}.pub" if file else "one of your public keys"
        fix = f"add {public_key} to ~{user}/.ssh/authorized_keys"
        return f"{user} cannot log in with any of the keys, and passwords are not accepted; {fix}"
