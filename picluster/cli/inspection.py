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
from picluster.provision.nodes.privileges import EXIT_NO_PERMISSION, INSPECT_EXIT_OFFSET

NAME = r"[a-z0-9][a-z0-9/-]*"
ALLOWED = re.compile(
    rf"backup(?: {NAME})* --list(?: --also)? --here --json"
    r"|notifier --status"
    r"|volumes(?: --json)?"
    r"|updates"
    r"|layers"
    r"|previous(?: [a-z0-9][a-z0-9-]*)+"
    r"|examine \S+"
)
MOST_ADDRESSES = 256


def is_allowed(arguments: Sequence[str]) -> bool:
    """Return whether the arguments are one of the read-only queries that may run as root without a password."""
    return not any(" " in argument for argument in arguments) and ALLOWED.fullmatch(" ".join(arguments)) is not None


def main(arguments: Sequence[str]) -> int:
    """Run an allowed query, and return `INSPECT_EXIT_OFFSET` plus its exit code, or `EXIT_NO_PERMISSION` if it is refused or
    not answered.

    The queries are `examine`, `updates`, `layers`, `previous`, and the ordinary verbs that `is_allowed` accepts. Each prints
    its own answer.
    """
    if not is_allowed(arguments):
        return EXIT_NO_PERMISSION
    if arguments[0] == "examine":
        return _examine(arguments[1])
    if arguments[0] == "updates":
        return _list_updates()
    if arguments[0] == "layers":
        return _measure_layers()
    if arguments[0] == "previous":
        from picluster.services.updates.system import program  # noqa: PLC0415  each question loads only its own code

        return INSPECT_EXIT_OFFSET + bool(program.main(*arguments))
    from picluster.cli.main import main as run_verb  # noqa: PLC0415  as above

    return INSPECT_EXIT_OFFSET + min(run_verb(arguments), 2)


def _list_updates() -> int:
    """Print the node's pending package updates as JSON, and return `INSPECT_EXIT_OFFSET`, or `EXIT_NO_PERMISSION` after any
    problem.

    In that case the controller asks again as root, and learns the reason.
    """
    from picluster.core.model.serialization import to_plain  # noqa: PLC0415  as above
    from picluster.power.remote.updates import list_updates  # noqa: PLC0415  as above
    from picluster.provision.remote import failure, node  # noqa: PLC0415  as above

    try:
        print(json.dumps(to_plain(list_updates(node.Node(), "system-update"))))
    except (failure.Failure, failure.Busy, OSError):
        return EXIT_NO_PERMISSION
    return INSPECT_EXIT_OFFSET


def _measure_layers() -> int:
    """Print the sizes of the directories in the layers of the running containers as JSON."""
    from picluster.core.model.serialization import to_plain  # noqa: PLC0415  as above
    from picluster.inventory.files import read_inventory  # noqa: PLC0415  as above
    from picluster.monitoring.doctor.evidence import COPY  # noqa: PLC0415  as above
    from picluster.provision.remote import failure, node  # noqa: PLC0415  as above
    from picluster.services.layers.remote.layer_usage import measure_layers  # noqa: PLC0415  as above
    from picluster.services.layers.usage import locate_layers  # noqa: PLC0415  as above

    try:
        usage = measure_layers(node.Node(), locate_layers(read_inventory(Path(COPY)).services))
        print(json.dumps({"usage": to_plain(usage)}))
    except (failure.Failure, OSError, PiclusterError, ValueError):
        return EXIT_NO_PERMISSION
    return INSPECT_EXIT_OFFSET


def _examine(request: str) -> int:
    """Print this node's facts and diagnostics for `doctor` as JSON. Return `INSPECT_EXIT_OFFSET`, or `EXIT_NO_PERMISSION`
    for a bad request.

    The request names only addresses: this program chooses the files to look at, and the inventory the folders.
    """
    from picluster.core.model.serialization import to_plain  # noqa: PLC0415  as above
    from picluster.inventory.files import read_inventory  # noqa: PLC0415  as above
    from picluster.monitoring.doctor import evidence, signs  # noqa: PLC0415  as above
    from picluster.monitoring.remote.diagnostics import examine  # noqa: PLC0415  as above
    from picluster.provision.remote import failure, node  # noqa: PLC0415  as above

    try:
        fields = json.loads(request)
        addresses, floating, ranged = (
            tuple(str(IPv4Address(address)) for address in fields[kind][:MOST_ADDRESSES])
            for kind in ("addresses", "floating", "ranged")
        )
        if fields["question"] != evidence.hash_question():
            return EXIT_NO_PERMISSION
        shared = evidence.list_shared_folders(read_inventory(Path(evidence.COPY)))
        examination = examine(node.Node(), evidence.QUESTION, signs.ProbeTargets(addresses, floating, ranged, shared))
    except (failure.Failure, OSError, PiclusterError, ValueError, TypeError, LookupError):
        return EXIT_NO_PERMISSION
    print(json.dumps(to_plain(examination), indent=0))
    return INSPECT_EXIT_OFFSET


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
