"""What the controller's login may do by sudo without its password (man 5 sudoers).

Always: the questions of `picluster.cli.inspection`, which only read. Everything, if the inventory says so.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.provision.node_context import NodeContext
from picluster.provision.nodes.privileges import INSPECT
from picluster.provision.resources import HEADING, AbsentFile, Resource, TextFile

RULES = "/etc/sudoers.d/020_picluster"
SCRIPT = '#!/bin/sh\n{heading}cd / && exec {home}/bin/python3 -I -m picluster.cli.inspection "$@"\n'
"""A rule for Python itself would also match a link to it, beside which anybody can put an environment of their own."""


def resources(context: NodeContext, part: str, home: str) -> Iterator[Resource]:
    """Yield the inspection script and the sudoers file for the controller's login; for root or on a guest, their removal.

    The login may run that script as root without a password, or every command if `sudo_password` is false. `home` is the
    folder of the installed software. `part` names the part of the installation to which both files belong.
    """
    access = context.node.access
    if access.user == "root" or context.is_guest:
        yield from (AbsentFile(part, RULES), AbsentFile(part, INSPECT))
        return
    user = access.user if access.user.islower() else f'"{access.user}"'  # a word in capitals would be an alias
    rule = f"{user} ALL=(root) NOPASSWD: {INSPECT}\n"
    meaning = ""
    if access.sudo_password is False:
        rule = f"{user} ALL=(ALL) NOPASSWD: ALL\n"
        meaning = f"sudo no longer asks {access.user} for a password"
    elif "NOPASSWD: ALL" in context.file_text(RULES):
        meaning = f"sudo asks {access.user} for a password again, unless another rule exempts it"
    yield TextFile(part, INSPECT, SCRIPT.format(heading=HEADING, home=home).encode(), 0o755)
    yield TextFile(part, RULES, f"{HEADING}{rule}".encode(), 0o440, meaning=meaning)
