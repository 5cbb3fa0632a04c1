"""Checks of apps that have moved in from Docker, for `picluster doctor`."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from picluster.apps.evidence import OldSide, OwnFiles, find_unlisted_address
from picluster.apps.links.tasks import describe_tasks_after_move, list_dns_files
from picluster.apps.moves.projects import MOVED_NETWORK
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_first_few, join_with_and
from picluster.inventory.toml.editor import format_toml_key
from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, bad, for_each_node, good, unknown, warning
from picluster.services.old_addresses.ports import list_passed_ports
from picluster.services.old_addresses.section import KEY


def check_old_side(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    for side in (one for one in examined.gathered if isinstance(one, OldSide)):
        if side.failure:
            yield unknown(f"Docker could not be queried {side.failure}")
        if side.running:
            names = shlex.join(side.running)
            yield bad(
                f"{join_with_and(side.running)} is also running under Docker, on its old data",
                "Stop it in Docker. Anything it has written since the migration is not on the Pis",
                evidence.build_root_command(shlex.quote(f"docker update --restart=no {names} && docker stop {names}")),
            )
        if side.startable:
            line = " && ".join(f"docker network connect {MOVED_NETWORK} {shlex.quote(name)}" for name in side.startable)
            yield warning(
                f"Docker can still start {join_with_and(side.startable)}",
                "Connect it to a network that does not exist, so that it cannot start",
                evidence.build_root_command(shlex.quote(line)),
            )
        for sentence, advice in side.lines:
            yield warning(sentence, advice)
        if side.bypassed and evidence.inventory:
            yield _warn_of_bypass(evidence.inventory, find_unlisted_address(evidence.inventory, examined), side.bypassed)
        if side == OldSide():
            yield good("Docker cannot start any migrated app")


def _warn_of_bypass(inventory: Inventory, address: str, bypassed: Sequence[str]) -> Finding:
    keys = dict.fromkeys(ports.format_key() for ports in list_passed_ports(inventory) if ports.old_address == address)
    return warning(
        f"its firewall restricts access to {join_with_and(bypassed)}, but {address} forwards traffic from any source",
        f"List {join_with_and(keys)} with their allowed sources in [{format_toml_key((KEY, address, 'ports'))}]",
        "picluster docs old-address",
    )


def check_old_addresses(evidence: Evidence) -> Iterator[Finding]:
    """Warn while the house relies on an old address that does not float: by its devices, or by the answers of its DNS."""
    inventory = evidence.inventory
    own = evidence.find_gathered(OwnFiles)
    if inventory is None or own is None:
        return
    tasks = describe_tasks_after_move(inventory, own.files)
    for old, lines in tasks.items():
        sides = [
            side
            for node in evidence.patients
            if old in node.addresses
            for side in node.gathered
            if isinstance(side, OldSide)
        ]
        clients = [client for side in sides for client in side.clients]
        uses = [f"{file.path} contains it" for file in list_dns_files(inventory, old, own.files)]
        uses += [f"{join_first_few(clients)} used it in the last 24 hours"] if clients else []
        if uses:
            changes = "; ".join(line.strip() for line in lines[2:])
            command = f"picluster float {old}{f' -i {evidence.place}' if evidence.place else ''}"
            yield warning(
                f"{old} does not fail over, and {' and '.join(uses)}", f"Replace it {changes}. Or let it float", command
            )
        elif sides:
            yield good(f"no device has used a migrated app at {old} in the last 24 hours")
    if not tasks and not any(node.new_address for node in inventory.nodes):
        yield good("no app depends on the address of its old machine")


WHY = "an app that also runs under Docker does its work twice, and clients may write to its old data"
PART = Checks(
    (
        Check("old Docker", "services", WHY, for_each_node(check_old_side)),
        Check(
            "old address",
            "services",
            "devices that use it cannot reach their apps when that machine is off",
            check_old_addresses,
        ),
    )
)
