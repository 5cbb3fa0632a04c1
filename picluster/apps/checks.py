"""Checks of apps that have moved in from Docker, for `picluster doctor`."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from picluster.apps.evidence import OldSide
from picluster.apps.moves.projects import MOVED_NETWORK
from picluster.core.texts.amounts import join_with_and
from picluster.monitoring.doctor.checks import Check, Checks
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, bad, for_each_node, good, unknown, warning


def check_old_side(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    for side in (one for one in examined.gathered if isinstance(one, OldSide)):
        if side.failure:
            yield unknown(f"Docker could not be asked {side.failure}")
        if side.running:
            names = shlex.join(side.running)
            yield bad(
                f"{join_with_and(side.running)} runs under Docker too, on its old data",
                "Stop it there. What it has written since the move is not on the Pis",
                evidence.build_root_command(shlex.quote(f"docker update --restart=no {names} && docker stop {names}")),
            )
        if side.startable:
            line = " && ".join(f"docker network connect {MOVED_NETWORK} {shlex.quote(name)}" for name in side.startable)
            yield warning(
                f"Docker can still start {join_with_and(side.startable)}",
                "Connect it to a network that does not exist, so that a start fails",
                evidence.build_root_command(shlex.quote(line)),
            )
        for sentence, advice in side.lines:
            yield warning(sentence, advice)
        if side == OldSide():
            yield good("Docker starts no app that has moved in")


WHY = "an app that also runs under Docker does its work twice, and clients may write to its old data"
PART = Checks((Check("old Docker", "services", WHY, for_each_node(check_old_side)),))
