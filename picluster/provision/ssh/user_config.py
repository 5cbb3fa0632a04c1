"""Reads the route to a node from the user's ~/.ssh/config: address, port, user, jump hosts, keys (man 5 ssh_config).

`ssh_config` reads the file.

A node is looked up by its name, as with `ssh pi3`, and by its address, as with `ssh 192.168.1.23`. The options of its name
have priority, unless they come from a section for all hosts.

The inventory has priority over the file, and the file over the defaults.
"""

from __future__ import annotations

import getpass
import os
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Self

from picluster.core.model.inventory import DEFAULT_SSH_PORT, DEFAULT_USER
from picluster.core.portable.openssh import SYSTEM_FILE
from picluster.errors import AccessError
from picluster.provision.ssh.ssh_config import Options, SshConfig, expand

USER_FILE = Path("~/.ssh/config")
KNOWN_HOSTS = ("known_hosts", "ssh_known_hosts")
NOBODY = "none"


@dataclass(frozen=True, slots=True)
class Target:
    """A node to log in on. Missing values come from ~/.ssh/config, or are user pi, port 22 and NAME.local."""

    node: str
    hosts: tuple[str, ...] = ()
    """Addresses or names, tried in this order."""
    port: int | None = None
    user: str | None = None


@dataclass(frozen=True, slots=True)
class Route:
    """A connection to a machine, with all settings."""

    name: str
    """The name for messages: the node, or the jump host as in the file."""
    host: str
    port: int
    user: str
    jumps: tuple[str, ...] = ()
    """`[USER@]HOST[:PORT]`, in the order of the connection."""
    command: str = ""
    """The complete ProxyCommand."""
    identities: tuple[str, ...] | None = None
    """Files of private keys, which may be missing; None if the file names none."""
    agent: str | None = None
    """The SSH agent's socket; None: from the environment, empty: no agent."""
    only_these: bool = False
    """Only use those keys of the agent that are also in `identities`."""
    known_as: str = ""
    """For a jump host: the name of its key in known_hosts, if it differs from its address."""
    known_hosts: tuple[Path, ...] | None = None
    """For a jump host: its known_hosts files; None: the default ones."""


class Configuration:
    """The user's and the system's file, read once. `known_hosts` are the default files for jump hosts."""

    def __init__(self, text: str, known_hosts: Sequence[Path] = ()) -> None:
        self.known_hosts = tuple(known_hosts)
        self._config = SshConfig.parse(text)

    @classmethod
    def load(cls, user_file: Path = USER_FILE, system_file: Path = SYSTEM_FILE) -> Self:
        """Missing files and invalid content are ignored."""
        files = user_file.expanduser(), system_file
        loaded = cls("", [file.with_name(name) for file, name in zip(files, KNOWN_HOSTS, strict=True)])
        loaded._config = SshConfig.load(files)
        return loaded

    def routes(self, target: Target) -> tuple[Route, ...]:
        """The routes to a node, in the order in which they are tried."""
        named = self._host_name(target.node)
        hosts = target.hosts or (named if named != target.node else f"{target.node}.local",)
        return tuple(self._route(target.node, host, target.port, target.user or None, DEFAULT_USER) for host in hosts)

    def jump(self, jump: str) -> Route:
        """The route to a jump host, `[USER@]HOST[:PORT]` or `ssh://[USER@]HOST[:PORT]`. Its default user is the local
        one."""
        user, _, place = jump.removeprefix("ssh://").rstrip("/").rpartition("@")
        host, colon, port = place.rpartition(":") if re.search(r"(\]|^[^:]+):\d+$", place) else (place, "", "")
        name = host.strip("[]")
        route = self._route(name, self._host_name(name), int(port) if colon else None, user or None, getpass.getuser())
        options = self._config.lookup(name)
        own, common = (options.get(f"{whose}knownhostsfile") for whose in ("user", "global"))
        files = None if own is None and common is None else self._known_hosts(own, common, route)
        alias = options.get("hostkeyalias", ("",))[0]
        jumps = tuple(other for other in route.jumps if other != jump)  # `Host *` applies to the jump host as well
        return replace(route, jumps=jumps, known_as=expand(alias, _tokens(route)), known_hosts=files)

    def _known_hosts(self, own: Sequence[str] | None, common: Sequence[str] | None, route: Route) -> tuple[Path, ...]:
        """The files in which ssh would look for the host's key."""
        default = self.known_hosts
        named = ((own, default[:1]), (common, default[1:]))
        return tuple(
            file
            for files, usual in named
            for file in (
                usual if files is None else [Path(_path(file, _tokens(route))) for file in files if _unless_none(file)]
            )
        )

    def _route(self, name: str, host: str, port: int | None, user: str | None, default_user: str) -> Route:
        options = self._options(name, host, user)
        port = port or _port(options.get("port", (str(DEFAULT_SSH_PORT),))[0], name)
        route = Route(name, host, port, user or options.get("user", (default_user,))[0])
        tokens = _tokens(route)
        kind, *proxy = options.get("proxy", ("",))
        value = _unless_none("".join(proxy))
        agent = options.get("identityagent", (None,))[0]
        return replace(
            route,
            jumps=tuple(expand(jump, tokens) for jump in value.split(",")) if value and kind == "proxyjump" else (),
            command=expand(value, tokens) if kind == "proxycommand" else "",
            identities=_identities(options.get("identityfile"), tokens),
            agent=None if agent in {None, "SSH_AUTH_SOCK"} else _path(_unless_none(agent), tokens),
            only_these=options.get("identitiesonly", ("no",))[0].lower() in {"yes", "true"},
        )

    def _host_name(self, name: str) -> str:
        return expand(self._config.lookup(name).get("hostname", (name,))[0], {"%": "%", "h": name})

    def _options(self, name: str, host: str, user: str | None) -> Options:
        """The options for the node's name, or else for its address."""
        everybody, by_name, by_host = (self._config.lookup(each, user) for each in ("", name, host))
        return {
            key: value
            for key in (*by_name, *by_host)
            if (value := (by_name if by_name.get(key) != everybody.get(key) else by_host).get(key)) is not None
        }


def _tokens(route: Route) -> Mapping[str, str]:
    place = {"h": route.host, "n": route.name, "p": str(route.port), "r": route.user}
    return {"%": "%", **place, "u": getpass.getuser(), "d": str(Path.home())}


def _port(word: str, name: str) -> int:
    if word.isascii() and word.isdecimal() and 0 < int(word) < 1 << 16:
        return int(word)
    raise AccessError(f"~/.ssh/config: invalid port for {name}: {word}")


def _unless_none(value: str | None) -> str:
    return value if value and value.lower() != NOBODY else ""


def _identities(files: Sequence[str] | None, tokens: Mapping[str, str]) -> tuple[str, ...] | None:
    return None if files is None else tuple(_path(file, tokens) for file in files if file.lower() != NOBODY)


def _path(text: str, tokens: Mapping[str, str]) -> str:
    return str(Path(os.path.expandvars(expand(text, tokens))).expanduser()) if text else ""
