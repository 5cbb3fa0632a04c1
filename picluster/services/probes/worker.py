"""The part of the companion that tries the ways to the other nodes, and has this node's rules repaired."""

from __future__ import annotations

import math
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.configuration import NodeSettings
from picluster.core.conditions.reasons import Code
from picluster.core.unit_steps import FIREWALL_REQUEST
from picluster.errors import ControlError
from picluster.services.firewall.containers import DECOY_PORT
from picluster.services.probes.system.knocks import knock, silence_port
from picluster.services.probes.ways import Prober, list_ways

DECOY_INTERFACE = "/sys/class/net/podman-decoy"
STEADY_S = 15.0
TROUBLE_S = 2.0
REPAIR_PAUSE_S = 60.0


def watch_ways(place: NodeSettings, agent: AgentClient) -> None:
    """Try the ways at intervals, soon after each event, and often while something starts or is blocked."""
    prober = Prober(knock)
    repaired_s = -math.inf
    with ExitStack() as listeners:
        is_silenced = False
        while not agent.ended:
            # Without its rule, a knock at the decoy ends at the node, whose refusal counts as an answer. That is right only
            # until the decoy has been made, which waits for Docker at a boot.
            if not is_silenced and Path(DECOY_INTERFACE).exists():
                listeners.enter_context(silence_port(DECOY_PORT))
                is_silenced = True
            is_steady = False
            with suppress(ControlError):
                snapshot = agent.get_snapshot()
                report = prober.try_ways(list(list_ways(place.inventory, snapshot, place.node.name)))
                agent.ask(report)
                own_reports = filter(None, (view.report_of(place.node.name) for view in snapshot.services))
                is_blocked = any(own.find_reason(Code.UNREACHABLE) for own in own_reports)
                if is_blocked and time.monotonic() >= repaired_s + REPAIR_PAUSE_S:
                    repaired_s = time.monotonic()
                    (place.run_dir / FIREWALL_REQUEST).touch()
                is_starting = any(view.active_on != view.runs_on for view in snapshot.services)
                is_steady = not (prober.is_in_doubt or report.unreached or is_starting)
            agent.rest(0 if prober.is_in_doubt else TROUBLE_S)
            if is_steady:
                agent.wait(STEADY_S - TROUBLE_S)
            if not prober.is_in_doubt:
                agent.await_start_queue(STEADY_S - TROUBLE_S)
