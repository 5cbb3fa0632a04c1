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
from dataclasses import replace
from pathlib import Path
from typing import Self

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import DEFAULT_SSH_PORT, DEFAULT_USER
from picluster.core.portable.openssh import SYSTEM_FILE
from picluster.errors import AccessError
from picluster.provision.ssh.ssh_config import Options, SshConfig, expand_tokens

USER_FILE = Path("~/.ssh/config")
KNOWN_HOSTS = ("known_hosts", "ssh_known_hosts")
NONE_KEYWORD = "none"


@frozen_dataclass
class SshTarget:
    """A node to log in on. Missing values come from ~/.ssh/config, or are user pi, port 22 and NAME.local."""

    node: str
    hosts: tuple[str, ...] = ()
    """Addresses or names, tried in this order."""
    port: int | None = None
    user: str | None = None


@frozen_dataclass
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
    """Whether only those keys of the agent are used that are also in `identities`."""
    known_as: str = ""
    """The name of a jump host's key in known_hosts, if it differs from its address."""
    known_hosts: tuple[Path, ...] | None = None
    """The known_hosts files of a jump host, or None for the default ones."""


class UserSshConfig:
    """The user's and the system's SSH configuration, read once. `known_hosts` are the default files for jump hosts."""

    def __init__(self, text: str, known_hosts: Sequence[Path] = ()) -> None:
        self.known_hosts = tuple(known_hosts)
        self._config = SshConfig.parse(text)

    @classmethod
    def load(cls, user_file: Path = USER_FILE, system_file: Path = SYSTEM_FILE) -> Self:
        """Read the user's and the system's SSH configuration. Missing files and invalid content are ignored.

        The default files of known hosts are those in the folders of `user_file` and `system_file`.
        """
        files = user_file.expanduser(), system_file
        configuration = cls("", [file.with_name(name) for file, name in zip(files, KNOWN_HOSTS, strict=True)])
        configuration._config = SshConfig.load(files)
        return configuration

    def find_routes(self, target: SshTarget) -> tuple[Route, ...]:
        """Return a route with all SSH settings for each address of a node, in the order in which they are tried."""
        configured_host = self._look_up_host_name(target.node)
        hosts = target.hosts or (configured_host if configured_host != target.node else f"{target.node}.local",)
        return tuple(self._build_route(target.node, host, target.port, target.user or None, DEFAULT_USER) for host in hosts)

    def find_jump_route(self, jump: str) -> Route:
        """Return the route to a jump host, given as `[USER@]HOST[:PORT]` or `ssh://[USER@]HOST[:PORT]`. Its default user is
        the local one."""
        user, _, endpoint = jump.removeprefix("ssh://").rstrip("/").rpartition("@")
        host, colon, port = endpoint.rpartition(":") if re.search(r"(\]|^[^:]+):\d+$", endpoint) else (endpoint, "", "")
        name = host.strip("[]")
        route = self._build_route(
            name, self._look_up_host_name(name), int(port) if colon else None, user or None, getpass.getuser()
        )
        options = self._config.lookup(name)
        user_files = options.get("userknownhostsfile")
        global_files = options.get("globalknownhostsfile")
        files = (
            None
            if user_files is None and global_files is None
            else self._list_known_hosts_files(user_files, global_files, route)
        )
        alias = options.get("hostkeyalias", ("",))[0]
        jumps = tuple(other for other in route.jumps if other != jump)  # `Host *` applies to the jump host as well
        return replace(route, jumps=jumps, known_as=expand_tokens(alias, _build_tokens(route)), known_hosts=files)

    def _list_known_hosts_files(
        self, user_files: Sequence[str] | None, global_files: Sequence[str] | None, route: Route
    ) -> tuple[Path, ...]:
        """Return the files in which ssh would look for the host's key. None selects the default user or global file.

        `user_files` and `global_files` are the values of `UserKnownHostsFile` and `GlobalKnownHostsFile`. Their tokens are
        expanded for `route`, and `none` is left out.
        """
        default = self.known_hosts
        files_and_defaults = ((user_files, default[:1]), (global_files, default[1:]))
        return tuple(
            file
            for files, default_files in files_and_defaults
            for file in (
                default_files
                if files is None
                else [Path(_expand_path(file, _build_tokens(route))) for file in files if _drop_none_keyword(file)]
            )
        )

    def _build_route(self, name: str, host: str, port: int | None, user: str | None, default_user: str) -> Route:
        """Return the route to one address, with the proxy, keys and agent of the SSH configuration. A given port or user
        overrides the configured one.

        `default_user` applies only if neither `user` nor the configuration names one.
        """
        options = self._look_up_options(name, host, user)
        port = port or _parse_port(options.get("port", (str(DEFAULT_SSH_PORT),))[0], name)
        route = Route(name, host, port, user or options.get("user", (default_user,))[0])
        tokens = _build_tokens(route)
        kind, *proxy = options.get("proxy", ("",))
        proxy_setting = _drop_none_keyword("".join(proxy))
        agent = options.get("identityagent", (None,))[0]
        return replace(
            route,
            jumps=tuple(expand_tokens(jump, tokens) for jump in proxy_setting.split(","))
            if proxy_setting and kind == "proxyjump"
            else (),
            command=expand_tokens(proxy_setting, tokens) if kind == "proxycommand" else "",
            identities=_expand_identity_files(options.get("identityfile"), tokens),
            agent=None if agent in {None, "SSH_AUTH_SOCK"} else _expand_path(_drop_none_keyword(agent), tokens),
            only_these=options.get("identitiesonly", ("no",))[0].lower() in {"yes", "true"},
        )

    def _look_up_host_name(self, name: str) -> str:
        """Return the `HostName` that is configured for this name, or else the name itself."""
        return expand_tokens(self._config.lookup(name).get("hostname", (name,))[0], {"%": "%", "h": name})

    def _look_up_options(self, name: str, host: str, user: str | None) -> Options:
        """Return the SSH options for a node. Those that are specific to its name have priority over those for its
        address."""
        for_all_hosts = self._config.lookup("", user)
        by_name = self._config.lookup(name, user)
        by_host = self._config.lookup(host, user)
        return {
            key: value
            for key in (*by_name, *by_host)
            if (value := (by_name if by_name.get(key) != for_all_hosts.get(key) else by_host).get(key)) is not None
        }


def _build_tokens(route: Route) -> Mapping[str, str]:
    """Return the values of ssh_config's tokens, such as `%h` and `%p`, for this route, by their letter."""
    route_tokens = {"h": route.host, "n": route.name, "p": str(route.port), "r": route.user}
    return {"%": "%", **route_tokens, "u": getpass.getuser(), "d": str(Path.home())}


def _parse_port(text: str, name: str) -> int:
    """Parse the configured port of the host `name`. Raises AccessError if it is not valid."""
    if text.isascii() and text.isdecimal() and 0 < int(text) < 1 << 16:
        return int(text)
    raise AccessError(f"~/.ssh/config: invalid port for {name}: {text}")


def _drop_none_keyword(value: str | None) -> str:
    return value if value and value.lower() != NONE_KEYWORD else ""


def _expand_identity_files(files: Sequence[str] | None, tokens: Mapping[str, str]) -> tuple[str, ...] | None:
    """Return the expanded paths of the `IdentityFile` options, without `none`. Returns None if there is no such option."""
    return None if files is None else tuple(_expand_path(file, tokens) for file in files if file.lower() != NONE_KEYWORD)


def _expand_path(text: str, tokens: Mapping[str, str]) -> str:
    """Expand tokens such as `%h`, environment variables and `~` in a path. An empty text stays empty."""
    return str(Path(os.path.expandvars(expand_tokens(text, tokens))).expanduser()) if text else ""
