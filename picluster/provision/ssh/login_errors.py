"""Messages for failed logins and lost connections: what happened, after how long, and what to do next.

paramiko's errors describe its own code ("Error reading SSH protocol banner", "No existing session"), and an end of file has
no text at all. So they are not shown. Instead the messages depend on how far the connection came, and on the last data
received (RFC 4253 sections 4.2 and 7: a greeting, then keys; RFC 4252: then the login).

Text from the server is quoted without control characters, since it is not trusted.
"""

from __future__ import annotations

import errno
import socket

import paramiko
from paramiko.ssh_exception import IncompatiblePeer

from picluster.core.portable.host import NAME
from picluster.provision.ssh.transport import SshTimeouts, WatchedTransport
from picluster.provision.ssh.user_config import Route

TEMPORARY_REFUSALS = ("Exceeded MaxStartups", "Not allowed at this time")
"""Texts with which OpenSSH's server refuses a connection for now (sshd.c; man 5 sshd_config, MaxStartups and
PerSourcePenalties)."""
PROHIBITED = 1
"""RFC 4254 section 5.1: SSH_OPEN_ADMINISTRATIVELY_PROHIBITED."""
LONGEST_QUOTE = 100

HANG_ADVICE = (
    "its SSH server or the whole machine has hung. If it has not recovered in a minute, power-cycle it, "
    "because it cannot be rebooted remotely"
)
JOURNAL_ADVICE = "see journalctl -u ssh on that machine"
LOCAL_NETWORK = "allow your terminal program in System Settings, Privacy & Security, Local Network"


def describe_connect_failure(route: Route, error: OSError, timeouts: SshTimeouts, system: str = NAME) -> str:
    endpoint = _format_endpoint(route)
    if isinstance(error, TimeoutError):
        return (
            f"no response from {endpoint} within {timeouts.connect_s:g} s; check that it is powered on and on this network"
        )
    if isinstance(error, ConnectionRefusedError):
        return f"{endpoint} refused the connection: the machine is up but has no SSH server running; enable SSH on it"
    if isinstance(error, socket.gaierror):
        return f"cannot resolve {route.host} ({error.strerror}); check that it is powered on and on this network"
    hint = f". If it is powered on, {LOCAL_NETWORK}" if system == "macOS" and error.errno == errno.EHOSTUNREACH else ""
    cause = "" if error.errno == errno.EHOSTUNREACH else f": {error.strerror or error}"
    return f"no route to {endpoint}{cause}; check that it is powered on and on this network{hint}"


def describe_jump_failure(route: Route, gateway: WatchedTransport, error: Exception, timeouts: SshTimeouts) -> str:
    """Return the message for a jump host that accepted the login, but did not connect to the machine behind it."""
    jump = f"the jump host {route.jumps[-1]}"
    endpoint = _format_endpoint(route)
    if isinstance(error, paramiko.ChannelException):
        if error.code == PROHIBITED:
            return f"{jump} does not forward to {endpoint}: see AllowTcpForwarding and PermitOpen in its sshd_config"
        return f"{jump} found no SSH server at {endpoint}; check that it is powered on and on that network"
    if gateway.has_ended():
        return f"{jump} closed the connection while connecting to {endpoint}{_quote_server_reason(gateway)}"
    return f"{jump} got no response from {endpoint} within {timeouts.silence_s:g} s; check that it is powered on"


def is_refused_for_now(transport: WatchedTransport | None) -> bool:
    return transport is not None and _find_first_other_line(transport.greeting) in TEMPORARY_REFUSALS


def describe_login_failure(route: Route, transport: WatchedTransport, error: Exception, timeouts: SshTimeouts) -> str:
    if not transport.remote_version:
        return _describe_missing_greeting(route, transport, timeouts)
    if isinstance(error, IncompatiblePeer):
        detail = str(error).partition("(")[2].removesuffix(")")
        return f"{_format_endpoint(route)} supports no secure SSH algorithms ({detail}); update its SSH server"
    if not transport.initial_kex_done:
        return _describe_key_exchange_failure(_format_endpoint(route), transport, error, timeouts)
    return _describe_authentication_failure(route, transport, error, timeouts)


def describe_session_failure(route: Route, transport: WatchedTransport, error: Exception, timeouts: SshTimeouts) -> str:
    """Return the message for a login that was lost, or on which no command can be started."""
    if transport.has_ended() or not isinstance(error, paramiko.SSHException):
        return f"the connection to {route.host} was lost: {_describe_disconnect(transport)}"
    if isinstance(error, paramiko.ChannelException):
        return (
            f"{route.host} refused to open a session for {route.user}; check MaxSessions in its sshd_config, and its memory"
        )
    if "time" in str(error).lower():  # paramiko has no class for timeouts
        return (
            f"{route.host} did not open a session within {timeouts.silence_s:g} s; it may be busy, so try again in a minute"
        )
    return f"{route.host} refused to run a command for {route.user}; check ForceCommand in its sshd_config"


def _describe_missing_greeting(route: Route, transport: WatchedTransport, timeouts: SshTimeouts) -> str:
    """Return the message for a server that accepted the connection, but sent no SSH version line."""
    endpoint = _format_endpoint(route)
    first_line = _find_first_other_line(transport.greeting)
    has_timed_out = isinstance(transport.ending, TimeoutError)
    if first_line in TEMPORARY_REFUSALS:
        return (
            f"{endpoint} has too many connections, or has temporarily blocked this machine ({first_line}); "
            "try again in a minute"
        )
    if first_line:
        return f'{endpoint} responded with "{first_line}", so it is not an SSH server; check the port'
    if route.command:
        when = f"within {timeouts.handshake_s:g} s" if has_timed_out else "before it ended"
        return f"no SSH server responded through the ProxyCommand in ~/.ssh/config {when}"
    if has_timed_out:
        return f"{endpoint} accepted the connection but sent nothing for {timeouts.handshake_s:g} s: {HANG_ADVICE}"
    return (
        f"{endpoint} accepted the connection, then closed it; "
        f"if it is booting, try again in a minute; otherwise {JOURNAL_ADVICE}"
    )


def _describe_key_exchange_failure(
    endpoint: str, transport: WatchedTransport, error: Exception, timeouts: SshTimeouts
) -> str:
    """Return the message for a key exchange that timed out, was cut off, or violated the protocol."""
    if isinstance(transport.ending, TimeoutError):
        return f"{endpoint} did not complete the key exchange within {timeouts.handshake_s:g} s: {HANG_ADVICE}"
    has_disconnected = isinstance(transport.ending, EOFError | OSError) or transport.farewell is not None
    if has_disconnected or not isinstance(error, paramiko.SSHException):
        return f"{endpoint} closed the connection during the key exchange{_quote_server_reason(transport)}; {JOURNAL_ADVICE}"
    return f"{endpoint} violated the SSH protocol ({error}); check for a network device that alters the traffic"


def _describe_authentication_failure(
    route: Route, transport: WatchedTransport, error: Exception, timeouts: SshTimeouts
) -> str:
    """Return the message for a server that did not answer the authentication, or disconnected during it."""
    endpoint = _format_endpoint(route)
    user = route.user
    if isinstance(error, paramiko.AuthenticationException) and transport.is_active():
        likely_cause = "it may be busy or waiting for another server"
        return (
            f"{endpoint} did not respond to the login as {user} within {timeouts.login_s:g} s; "
            f"{likely_cause}: {JOURNAL_ADVICE}"
        )
    return f"{endpoint} closed the connection during the login as {user}{_quote_server_reason(transport)}; {JOURNAL_ADVICE}"


def _describe_disconnect(transport: WatchedTransport) -> str:
    if transport.farewell is not None:
        return f"the server closed it{_quote_server_reason(transport)}"
    match transport.ending:
        case None | ConnectionError():
            return "the server closed it"
        case paramiko.SSHException() as error:
            return f"the server violated the SSH protocol ({error})"
        case OSError() as error:
            return error.strerror or "the server closed it"
        case error:
            return str(error) or "the server closed it"


def _format_endpoint(route: Route) -> str:
    return f"{route.host} port {route.port}"


def _quote_server_reason(transport: WatchedTransport) -> str:
    """Return the server's reason for disconnecting in parentheses, or an empty string if it gave none."""
    return f" ({quote})" if (quote := _sanitise_text(transport.farewell or "")) else ""


def _find_first_other_line(greeting: bytes) -> str:
    """Return the first line from the server that is not its SSH version, made safe to print, or an empty string."""
    lines = (_sanitise_text(line) for line in greeting.decode(errors="replace").splitlines())
    return next((line for line in lines if line and not line.startswith("SSH-")), "")


def _sanitise_text(text: str) -> str:
    """Return text from the server without control characters, and shortened for a message."""
    return "".join(character if character.isprintable() else " " for character in text).strip()[:LONGEST_QUOTE]
