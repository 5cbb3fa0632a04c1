"""The section `[access]`: the SSH login of the controller. A node may have its own `user` and `ssh_port`.

Agents do not use it: nodes authenticate each other by the cluster's key.
"""

from __future__ import annotations

import re

from picluster.core.model.inventory import Access
from picluster.inventory.value_reader import Table, quote_value

USER = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]{0,31}")
"""Names that useradd(8) accepts on Debian and its relatives, without those that need quotes in a shell."""


def read_access(section: Table) -> Access:
    """Read the SSH login in `[access]`, which is the default for each node."""
    sudo_password = section.read_flag("sudo_password", default=True) if "sudo_password" in section else None
    return _read_login(section, "port", Access(sudo_password=sudo_password))


def read_node_access(section: Table, common: Access) -> Access:
    """Read the SSH login of one node, with `common` as the default. Its port is `ssh_port`, since `port` is the agent's."""
    return _read_login(section, "ssh_port", common)


def _read_login(section: Table, port_key: str, default: Access) -> Access:
    return Access(
        _read_user(section, default.user), section.read_integer(port_key, 1, 65_535, default.port), default.sudo_password
    )


def _read_user(section: Table, default: str) -> str:
    """Return the key `user`, or the default if it is missing or invalid. An invalid name is recorded as a mistake."""
    user = section.read_string("user", quote_value(default))
    if user is None:
        return default
    if not USER.fullmatch(user):
        rule = "up to 32 letters, digits, dots, hyphens and underscores, starting with a letter or underscore"
        section.add("user", f"{quote_value(user)} is not a valid user name", f"Use the user name set on the card: {rule}")
        return default
    return user
