"""Carries out the single steps that units call as `picluster-step STEP ARGUMENT...`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from picluster.core.portable.processes import run
from picluster.core.unit_steps import UnitStep
from picluster.runtime.system import admission, card, logs, released_steps, reverse_proxy, shares, volumes
from picluster.runtime.system.hook import run_hook
from picluster.runtime.system.network import inside, node, packet_rules
from picluster.runtime.system.preparations import plant_seed


def _make_folders(owner: str, *paths: str) -> int:
    """Create the runtime folders of a rehearsal's copy."""
    run("mkdir", "-p", *paths)
    run("chown", owner, *paths)
    return 0


STEPS: dict[UnitStep, Callable[..., int]] = {
    UnitStep.CHECK_PERMIT: admission.check_permit,
    UnitStep.CHECK_ORDERS: admission.check_orders,
    UnitStep.CHECK_MARKERS: admission.check_markers,
    UnitStep.CHECK_FOLDERS: volumes.check_folders,
    UnitStep.CHECK_SHARES: shares.check_shares,
    UnitStep.PREPARE_UPDATE: admission.prepare_update,
    UnitStep.OPEN: volumes.open_volume,
    UnitStep.CLOSE: volumes.close_volume,
    UnitStep.PLANT_SEED: plant_seed,
    UnitStep.MAKE_FOLDERS: _make_folders,
    UnitStep.PREPARE_FIREWALL: packet_rules.prepare_firewall,
    UnitStep.PREPARE_DECOY: packet_rules.restore_firewall,
    UnitStep.ALLOW_VPN_NETWORKS: lambda _template: packet_rules.restore_firewall(),  # the VPN of 0.6.0 and 0.7.0
    UnitStep.RESERVE_PORTS: packet_rules.reserve_ports,
    UnitStep.AWAIT_PORT: node.await_port,
    UnitStep.NETWORK_HOOK: partial(run_hook, "network"),
    UnitStep.LAYER_HOOK: partial(run_hook, "layer"),
    UnitStep.RELOAD_NETWORK: inside.reload_network,
    UnitStep.START: released_steps.start_container,
    UnitStep.RUN_ONCE: released_steps.run_once,
    UnitStep.STOP: released_steps.stop_container,
    UnitStep.CLEAN_UP: released_steps.clean_up,
    UnitStep.APPLY_LOG: released_steps.apply_logs,
    UnitStep.AWAIT_READY: released_steps.await_ready,
    UnitStep.WATCH_HEALTH: released_steps.watch_health,
    UnitStep.MAKE_ROOM: card.make_room,
    UnitStep.REQUIRE_VERIFICATION: card.require_verification,
    UnitStep.WATCH_LAYERS: lambda: 0,  # the timer of 0.7.0 calls it, until `up` removes that
    UnitStep.TRIM_LOGS: logs.trim_logs,
    UnitStep.DRAIN: reverse_proxy.drain,
    UnitStep.AWAIT_ACCESS_RULES: reverse_proxy.await_access_rules,
    UnitStep.AWAIT_HANDOVER: reverse_proxy.await_handover,
}


def run_step(step: UnitStep, arguments: Sequence[str]) -> int:
    return STEPS[step](*arguments)
