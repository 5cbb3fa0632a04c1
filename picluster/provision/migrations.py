"""Recognises the nodes that are too old to share a cluster with this release, and lists what their releases have left."""

from __future__ import annotations

import shlex
from collections.abc import Iterator
from typing import TYPE_CHECKING

from picluster.errors import OlderClusterError
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell
from picluster.provision.software.wheels import is_older
from picluster.provision.steps import Step

if TYPE_CHECKING:
    from picluster.provision.plan import Change

NEIGHBOUR = "0.10.0"
"""The oldest release whose nodes share a cluster with this one."""
UNITS = "/etc/systemd/system"
RETIRED_UNITS = (
    "picluster-layers.timer",
    "picluster-layers.service",
    "picluster-old-addresses.path",
    "picluster-old-addresses.service",
)
"""The scan of layers and the packet rules of old addresses, as 0.7.0 had them."""
OLD_ADDRESS_SCRIPT = "/usr/local/libexec/picluster-old-addresses"
CARD_DROP_IN = f"{UNITS}/container-.service.d/picluster.card.conf"
"""Until 0.8.0, this made room after the stop of any container."""
RETIRED_FILES = (OLD_ADDRESS_SCRIPT, "/var/lib/picluster/old-addresses", CARD_DROP_IN)
LEFTOVERS = FactsQuery(secrets=(*(f"{UNITS}/{name}" for name in RETIRED_UNITS), *RETIRED_FILES))


class FindOlderRelease(CommandRequest[str]):
    """Ask for a node's release from before `NEIGHBOUR`, as words for a message. The answer is empty for any other."""

    root: str = ""

    def command(self) -> str:
        script = (
            f"for path in {self.root}/opt/picluster/lib/python3*/site-packages/picluster*-*.dist-info; do "
            '[ -d "$path" ] || continue; path=${path%.dist-info}; echo "version ${path##*-}"; done'
        )
        return f"sh -c {shlex.quote(script)}"

    def read(self, reply: Reply) -> str:
        versions = (line.removeprefix("version ") for line in reply.lines if line.startswith("version "))
        release = next(versions, "").partition("+")[0]
        return f"picluster {release}" if is_older(release, NEIGHBOUR) else ""


def refuse_older_release(node: str, shell: Shell) -> None:
    """Raise OlderClusterError if only `picluster upgrade` may work on the node."""
    if older := send(shell, FindOlderRelease()):
        raise OlderClusterError(f"{node} has {older}, which this version cannot manage. First run: picluster upgrade")


def plan_removal_of_leftovers(facts: Facts) -> Iterator[Change]:
    """`facts` answer `LEFTOVERS`. The node's services have to be stopped."""
    from picluster.provision.plan import Change  # noqa: PLC0415  every login loads this module, and needs no steps
    from picluster.provision.remote.steps.files import Remove  # noqa: PLC0415  as above
    from picluster.provision.remote.steps.system import Run  # noqa: PLC0415  as above
    from picluster.provision.remote.steps.units import ChangeUnit  # noqa: PLC0415  as above

    for path in (path for path in LEFTOVERS.secrets if path in facts.files):
        steps: list[Step] = []
        if path not in RETIRED_FILES:
            steps.append(ChangeUnit(path.removeprefix(f"{UNITS}/"), enabled=False, state="stopped"))
        if path == OLD_ADDRESS_SCRIPT:
            steps.append(Run("sh", "-c", "nft delete table ip picluster_old || true"))
        yield Change("agent", path, "is no longer needed", (*steps, Remove(path)))
