"""Logs in with keys, or else with a password.

A server disconnects after six failed attempts (`MaxAuthTries`, man 5 sshd_config). A login therefore outlasts its
connections, and goes on in the next one with what it has not tried. Passwords begin in a connection of their own.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Generator
from contextlib import closing
from pathlib import Path
from typing import cast

import paramiko
from paramiko.agent import AgentSSH
from paramiko.auth_strategy import AuthStrategy

from picluster.core.portable.openssh import connect_agent, default_ssh_agent_path
from picluster.errors import AccessError
from picluster.provision.ssh.credentials import Credentials, PasswordAttempts
from picluster.provision.ssh.transport import WatchedTransport
from picluster.provision.ssh.user_config import Route
from picluster.provision.trust.host_key import HostKey

AGENT_TIMEOUT_S = 30.0
"""Timeout of the SSH agent, which may ask its user."""
PASSWORD_METHODS = frozenset({"password", "keyboard-interactive"})
DEFAULT_IDENTITIES = tuple(f"~/.ssh/id_{kind}" for kind in ("ed25519", "ecdsa", "rsa", "ed25519_sk", "ecdsa_sk"))
TOO_MANY_FAILURES = "Too many authentication failures"
"""How OpenSSH's server refuses the last attempt of a connection (auth.c)."""

DISCONNECT_ERRORS = (paramiko.AuthenticationException, EOFError, OSError)
"""Errors of a login after the server disconnected; paramiko reports an end of file as a failed authentication."""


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


class Login(AuthStrategy):
    """One login to one machine, over as many connections as it takes. Close it afterwards."""

    def __init__(self, route: Route, credentials: Credentials) -> None:
        self._route = route
        self._credentials = credentials
        self._methods: frozenset[str] = frozenset()
        """Those that the server still accepts in this connection."""
        self._keys = self._find_keys()
        self._key: paramiko.PKey | None = None
        """The key whose verdict is outstanding, or that has to be followed by a password."""
        self._are_keys_refused = False
        self._failed_keys = 0
        self._unusable_keys: list[str] = []
        self._passwords = PasswordAttempts(credentials, f"{route.user} on {route.name}")

    @property
    def failures(self) -> int:
        """How many keys and passwords are done with."""
        return self._failed_keys + len(self._passwords.refused)

    def close(self) -> None:
        self._keys.close()

    def authenticate(self, transport: paramiko.Transport) -> None:
        """Go on with the login in a new connection. Raises KeysRefused when only passwords are left for the next one, and
        AccessError when nothing is."""
        if not transport.is_active():
            raise EOFError("it closed the connection before the login")
        self._methods = frozenset({"publickey"}) | PASSWORD_METHODS
        if self._are_keys_refused:
            is_complete = self._try_method(transport, functools.partial(transport.auth_none, self._route.user))
        else:
            is_complete = self._try_keys(transport)
        if not is_complete:
            self._try_passwords(transport)

    def describe_untried_keys(self) -> str:
        """Return the end of an error message, which is empty if the server has judged all keys."""
        if self._failed_keys and not self._are_keys_refused and not self._passwords.refused:
            return "; not all of your keys were tried: name the right one with IdentityFile in ~/.ssh/config"
        if self._unusable_keys:
            keys = ", ".join(self._unusable_keys)
            return f"; not tried, because it could not be used: {keys}. To use a key, add it to your SSH agent with ssh-add"
        return ""

    def _try_method(self, transport: paramiko.Transport, authenticate: Callable[[], list[str]]) -> bool:
        """Make one attempt, and return whether the login is complete. An error that leaves the attempt unjudged is raised.

        `authenticate` makes the attempt, and returns the methods with which to go on.
        """
        try:
            further_methods = authenticate()
        except paramiko.BadAuthenticationType as refusal:
            self._methods = frozenset(refusal.allowed_types)
            return False
        except (paramiko.SSHException, EOFError, OSError) as error:
            is_refusal = isinstance(error, paramiko.SSHException) and transport.is_active() and "timeout" not in str(error)
            if is_refusal or cast("WatchedTransport", transport).farewell == TOO_MANY_FAILURES:
                return False
            raise
        self._methods = frozenset(further_methods)  # empty: the login is complete
        return not further_methods

    def _try_keys(self, transport: paramiko.Transport) -> bool:
        """Return True if a key has completed the login, and False if the server wants a password as well."""
        while "publickey" in self._methods and (key := self._key or next(self._keys, None)):
            self._key = key
            _require_connection(transport)
            try:
                if self._try_method(transport, functools.partial(transport.auth_publickey, self._route.user, key)):
                    return True
            except paramiko.SSHException as error:
                if not isinstance(error, DISCONNECT_ERRORS) and isinstance(key, paramiko.AgentKey):  # it refused to sign
                    self._unusable_keys.append(key.comment or key.fingerprint)
                    self._drop_key()
                raise
            if "publickey" not in self._methods and self._methods & PASSWORD_METHODS:
                return False
            self._drop_key()
        self._are_keys_refused = True
        raise KeysRefused

    def _drop_key(self) -> None:
        self._key = None
        self._failed_keys += 1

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
            for file in files:
                if _read_public_key(file) in agent_blobs:
                    continue
                if key := self._credentials.load_key(file):
                    yield key
                elif Path(file).exists():
                    self._unusable_keys.append(file)

    def _try_passwords(self, transport: paramiko.Transport) -> None:
        user, passwords = self._route.user, self._passwords
        while not passwords.are_used_up and self._methods & PASSWORD_METHODS:
            _require_connection(transport)
            if self._try_method(transport, lambda: transport.auth_password(user, passwords.choose().reveal())):
                passwords.record_success()
                return
            passwords.record_refusal()
        if passwords.refused:
            problem = f"the password for {user} was rejected; check the user in the inventory"
        else:
            file = self._credentials.key_file
            fix = f"add {f'{file}.pub' if file else 'one of your public keys'} to ~{user}/.ssh/authorized_keys"
            problem = f"{user} cannot log in with any of the keys, and passwords are not accepted; {fix}"
        raise AccessError(problem + self.describe_untried_keys())


def _require_connection(transport: paramiko.Transport) -> None:
    """Without it, the refusal of the last attempt would count for the next one too."""
    if not transport.is_active():
        raise EOFError


def _read_public_key(file: str) -> bytes | None:
    """Return the public key of an identity file from its `.pub` file, or None if that cannot be read. `file` may be the
    `.pub` file itself."""
    try:
        return HostKey.parse(Path(file.removesuffix(".pub") + ".pub").read_text(encoding="utf-8")).blob
    except (OSError, ValueError):
        return None
