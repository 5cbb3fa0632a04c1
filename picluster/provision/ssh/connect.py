"""Opens a login along a route: through jump hosts, and with several connections if needed.

`fabric.Connection` makes each login, and connects the next one through it. It gets all settings from the route, so its own
reading of ~/.ssh/config and its policy of accepting any host key are not used. It would use several jump hosts in the wrong
order, so they are connected one by one.

Keys are tried first. A server disconnects after six failed attempts (`MaxAuthTries`, man 5 sshd_config). A login therefore
outlasts its connections, and goes on in the next one with what it has not tried. Passwords begin in a connection of their
own.
"""

from __future__ import annotations

import functools
import socket
import time
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

import paramiko
from fabric import Config, Connection
from paramiko.agent import AgentSSH
from paramiko.auth_strategy import AuthStrategy

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.core.portable.openssh import connect_agent, default_ssh_agent_path
from picluster.errors import AccessError
from picluster.provision.ssh import login_errors
from picluster.provision.ssh.credentials import Credentials, PasswordAttempts
from picluster.provision.ssh.host_key_policies import NodePolicy, UserPolicy
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.ssh.transport import Proxy, SshTimeouts, WatchedTransport, open_tcp_connection
from picluster.provision.ssh.user_config import Route, UserSshConfig
from picluster.provision.trust.host_key import HostKey

AGENT_TIMEOUT_S = 30.0
"""Timeout of the SSH agent, which may ask its user."""
PASSWORD_METHODS = frozenset({"password", "keyboard-interactive"})
DEFAULT_IDENTITIES = tuple(f"~/.ssh/id_{kind}" for kind in ("ed25519", "ecdsa", "rsa", "ed25519_sk", "ecdsa_sk"))
TOO_MANY_FAILURES = "Too many authentication failures"
"""How OpenSSH's server refuses the last attempt of a connection (auth.c)."""

DISCONNECT_ERRORS = (paramiko.AuthenticationException, EOFError, OSError)
"""Errors of a login after the server disconnected; paramiko reports an end of file as a failed authentication."""
MOST_TIMEOUTS = 3
"""How often in a row a server may disconnect while the user is asked a question."""
MAX_JUMP_DEPTH = 8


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


class UnreachableError(AccessError):
    """No machine answers, or none accepts the login. Another address may work."""


class _CutShortError(Exception):
    """The connection ended before the login."""


class _BlockedError(_CutShortError):
    """The server accepts no connection from this machine for a while."""


@frozen_dataclass
class OpenLogin:
    """An open login, and the connections below it."""

    transport: WatchedTransport
    ends: ExitStack
    """Closes everything, the login first."""


@frozen_dataclass
class _HostKeyCheck:
    """Verifies the host key of the machine that answers."""

    policy: paramiko.MissingHostKeyPolicy
    kinds: Sequence[str]


@frozen_dataclass
class _Carrier:
    """The connection below a login: the last jump host, or else a socket."""

    gateway: Connection | None = None
    socket: socket.socket | None = None
    said: Callable[[], str] = str
    """The last error message of a ProxyCommand."""


class RouteConnector:
    """Logs in to a machine along a route, which may lead through jump hosts or a ProxyCommand."""

    def __init__(
        self, credentials: Credentials, trust: HostKeyVerifier, configuration: UserSshConfig, patience: SshTimeouts
    ) -> None:
        self._credentials = credentials
        self._trust = trust
        self._configuration = configuration
        self._timeouts = patience

    def log_in_to_node(self, node: str, route: Route) -> OpenLogin:
        """Log in to a node along this route, and return the open login. Raises UnreachableError, or another AccessError if
        another address would not help."""
        key_check = _HostKeyCheck(NodePolicy(self._trust, node), self._trust.list_key_types(node))
        connection, cleanup = self._log_in(route, key_check, self._credentials, 0)
        return OpenLogin(connection.transport, cleanup)

    def _log_in(
        self, route: Route, key_check: _HostKeyCheck, credentials: Credentials, depth: int
    ) -> tuple[Connection, ExitStack]:
        """Log in to a node or jump host by keys, or else by password. Returns the connection, and the stack that closes it.

        It connects again if the server has disconnected after refusing some keys or passwords, or during a question.
        """
        timeouts = 0
        waited_s = 0
        with closing(Login(route, credentials)) as login:
            while timeouts < MOST_TIMEOUTS:
                failures, questions = login.failures, self._count_questions()
                try:
                    with ExitStack() as cleanup:
                        return self._open_connection(cleanup, route, key_check, login, depth), cleanup.pop_all()
                except KeysRefused:
                    continue
                except _CutShortError as error:
                    if login.failures > failures:
                        timeouts = 0
                        waited_s = 0
                    elif isinstance(error, _BlockedError) and failures and waited_s < self._timeouts.penalty_s:
                        time.sleep(1)
                        waited_s += 1
                    elif self._count_questions() > questions:
                        timeouts += 1
                    else:
                        raise UnreachableError(f"{error}{login.describe_untried_keys()}") from error
        raise UnreachableError(f"{route.host} port {route.port} closes the connection at every login as {route.user}")

    def _count_questions(self) -> int:
        """Return how many questions the user has been asked so far. A server may time out during any of them."""
        return self._credentials.questions + self._credentials.jump_host_credentials.questions + self._trust.questions

    def _open_connection(
        self, cleanup: ExitStack, route: Route, key_check: _HostKeyCheck, login: Login, depth: int
    ) -> Connection:
        """Make one attempt to connect, verify the host key and log in. Everything that has to be closed is added to
        `cleanup`."""
        carrier = self._open_carrier(cleanup, route, depth)
        transport = partial(WatchedTransport, kinds=key_check.kinds, patience=self._timeouts)
        connection = Connection(
            route.host,
            user=route.user,
            port=route.port,
            gateway=carrier.gateway,
            # Neither ~/.fabric.yaml nor ~/.ssh/config, since the route has all settings. Each connection has its own object:
            # fabric modifies it while it connects, and other threads connect at the same time.
            config=Config(lazy=True, ssh_config=paramiko.SSHConfig()),
            connect_kwargs={"auth_strategy": login, "transport_factory": transport, "sock": carrier.socket},
        )
        connection.client.set_missing_host_key_policy(key_check.policy)
        cleanup.callback(connection.client.close)
        try:
            connection.open()
        except (AccessError, KeysRefused):
            raise
        except (paramiko.SSHException, EOFError, OSError) as error:
            kind = _BlockedError if login_errors.is_refused_for_now(connection.client.get_transport()) else _CutShortError
            raise kind(self._explain_failure(route, connection, carrier, error)) from error
        connection.transport.watch()
        return connection

    def _explain_failure(self, route: Route, connection: Connection, carrier: _Carrier, error: Exception) -> str:
        transport = connection.client.get_transport()
        if carrier.gateway is not None and transport is None:  # the jump host did not connect
            return login_errors.describe_jump_failure(route, carrier.gateway.transport, error, self._timeouts)
        message = login_errors.describe_login_failure(route, transport, error, self._timeouts)
        proxy_error = carrier.said()
        return f"{message}; the ProxyCommand reported: {proxy_error}" if proxy_error else message

    def _open_carrier(self, cleanup: ExitStack, route: Route, depth: int) -> _Carrier:
        """Open what carries the SSH connection: a login on a jump host, a ProxyCommand or a TCP socket. It is added to
        `cleanup`."""
        if route.jumps:
            return _Carrier(gateway=self._log_in_to_jump_host(cleanup, route, depth))
        if route.command:
            proxy = Proxy(route.command)
            cleanup.callback(proxy.close)
            return _Carrier(socket=proxy.socket, said=proxy.read_last_error)
        try:
            tcp_socket = open_tcp_connection(route.host, route.port, self._timeouts)
        except OSError as error:
            raise UnreachableError(login_errors.describe_connect_failure(route, error, self._timeouts)) from error
        cleanup.callback(tcp_socket.close)
        return _Carrier(socket=tcp_socket)

    def _log_in_to_jump_host(self, cleanup: ExitStack, route: Route, depth: int) -> Connection:
        """Log in to the route's last jump host, through the earlier ones, and return that connection, which `cleanup`
        closes.

        Its host key has to be in the user's known_hosts. `depth` counts the nested jumps so far; at `MAX_JUMP_DEPTH` they
        are taken for a circle, and AccessError is raised.
        """
        if depth == MAX_JUMP_DEPTH:
            raise AccessError(f"~/.ssh/config: the jump hosts of {route.name} form a loop")
        hop = self._configuration.find_jump_route(route.jumps[-1])
        if earlier_jumps := route.jumps[:-1]:
            hop = replace(hop, jumps=earlier_jumps, command="")
        known_hosts_name = hop.known_as or (hop.host if hop.port == DEFAULT_SSH_PORT else f"[{hop.host}]:{hop.port}")
        policy = UserPolicy(
            hop.name, known_hosts_name, self._configuration.known_hosts if hop.known_hosts is None else hop.known_hosts
        )
        key_check = _HostKeyCheck(policy, policy.key_types)
        try:
            gateway, gateway_cleanup = self._log_in(hop, key_check, self._credentials.jump_host_credentials, depth + 1)
        except UnreachableError as error:
            raise UnreachableError(f"cannot log in to the jump host: {error}") from error
        cleanup.push(gateway_cleanup)
        return gateway
