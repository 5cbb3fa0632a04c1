"""Runs on a node as root, for the controller's login and without its password: the questions that only read.

sudo lets that login start this program with any words (`picluster.agent.install.sudo_rules`). So the words are untrusted.
Only those listed here are accepted; none of them names a file, prints a secret, or changes anything but apt's lists.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Sequence
from ipaddress import IPv4Address
from pathlib import Path

from picluster.errors import PiclusterError
from picluster.provision.nodes.privileges import INSPECTED, NOT_ENOUGH

NAME = r"[a-z0-9][a-z0-9/-]*"
ALLOWED = re.compile(
    rf"backup(?: {NAME})* --list(?: --also)? --here --json"
    r"|notifier --status"
    r"|volumes(?: --json)?"
    r"|updates"
    r"|previous(?: [a-z0-9][a-z0-9-]*)+"
    r"|examine \S+"
)
MOST_ADDRESSES = 256


def is_allowed(words: Sequence[str]) -> bool:
    return not any(" " in word for word in words) and ALLOWED.fullmatch(" ".join(words)) is not None


def main(words: Sequence[str]) -> int:
    """Returns `INSPECTED` plus the question's own exit code, or `NOT_ENOUGH` if it is not answered."""
    if not is_allowed(words):
        return NOT_ENOUGH
    if words[0] == "examine":
        return _examine(words[1])
    if words[0] == "updates":
        return _list_updates()
    if words[0] == "previous":
        from picluster.services.updates.system import program  # noqa: PLC0415  each question loads only its own code

        return INSPECTED + bool(program.main(*words))
    from picluster.cli.main import main as run_verb  # noqa: PLC0415  as above

    return INSPECTED + min(run_verb(words), 2)


def _list_updates() -> int:
    """After any problem the controller asks as root, and hears the reason."""
    from picluster.provision.remote import failure, lock, node, step_context, updates  # noqa: PLC0415  as above

    work = step_context.Work(node.Node(), lambda _line: None, lambda _line: None, lambda: False)
    try:
        with lock.alone(work.node, {"who": "system-update"}):
            print(json.dumps(updates.list_updates(work)))
    except (failure.Failure, failure.Busy, OSError):
        return NOT_ENOUGH
    return INSPECTED


def _examine(request: str) -> int:
    """The evidence for `doctor`. The files to look at are this program's choice, and the folders the inventory's."""
    from picluster.inventory.files import read_inventory  # noqa: PLC0415  as above
    from picluster.monitoring.commands.doctor_on_node import look_around  # noqa: PLC0415  as above
    from picluster.monitoring.doctor.evidence import COPY, QUESTION, shared_folders  # noqa: PLC0415  as above
    from picluster.provision.nodes.node_client import digest_of  # noqa: PLC0415  as above

    try:
        asked = json.loads(request)
        about = {
            kind: tuple(str(IPv4Address(address)) for address in asked[kind][:MOST_ADDRESSES])
            for kind in ("addresses", "floating", "ranged")
        }
        if asked["question"] != digest_of(QUESTION):
            return NOT_ENOUGH
        facts, signs = look_around({**about, "shared": shared_folders(read_inventory(Path(COPY)))})
    except (PiclusterError, ValueError, TypeError, LookupError):
        return NOT_ENOUGH
    print(json.dumps({"facts": facts, "signs": signs}, indent=0))
    return INSPECTED


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
