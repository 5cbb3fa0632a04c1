"""Finds out whether the owner is working on a node."""

from __future__ import annotations

import re

from picluster.provision.remote.node import Node

SESSION = re.compile(r"sshd(?:-session)?: (\S+)@notty\b")
"""The title of the process that serves a login without a terminal (session_proctitle in OpenSSH's session.c)."""


def list_command_users(node: Node) -> list[str]:
    """Return the users who are logged in over SSH without a terminal, as picluster's commands are."""
    titles = (node.read_if_possible(f"/proc/{folder.name}/cmdline") for folder in node.locate("/proc").glob("[0-9]*"))
    return sorted({match[1] for title in titles if (match := SESSION.match(title))})
