"""Opens a login along a route: through jump hosts, and with several connections if needed.

`fabric.Connection` makes each login, and connects the next one through it. It gets all settings from the route, so its own
reading of ~/.ssh/config and its policy of accepting any host key are not used. It would use several jump hosts in the wrong
order, so they are connected one by one.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from functools import partial

import paramiko
from fabric import Config, Connection

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.errors import AccessError
from picluster.provision.ssh import login_errors
from picluster.provision.ssh.credentials import Credentials
from picluster.provision.ssh.host_key_policies import NodePolicy, UserPolicy
from picluster.provision.ssh.host_keys import HostKeyVerifier
from picluster.provision.ssh.login import KeysRefused, Login
from picluster.provision.ssh.transport import Proxy, SshTimeouts, WatchedTransport, open_tcp_connection
from picluster.provision.ssh.user_config import Route, UserSshConfig

MOST_TIMEOUTS = 3
"""How often in a row a server may disconnect while the user is asked a question."""
MAX_JUMP_DEPTH = 8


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
