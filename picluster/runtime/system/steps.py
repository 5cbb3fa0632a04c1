"""Carries out the single steps that units call as `picluster-step STEP ARGUMENT...`."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from picluster.core.portable.processes import run
from picluster.core.unit_steps import UnitStep
from picluster.runtime.system import admission, card, logs, reverse_proxy, shares, volumes
from picluster.runtime.system.network import inside, packet_rules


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
    UnitStep.MAKE_FOLDERS: _make_folders,
    UnitStep.PREPARE_FIREWALL: packet_rules.prepare_firewall,
    UnitStep.RELOAD_NETWORK: inside.reload_network,
    UnitStep.REQUIRE_VERIFICATION: card.require_verification,
    UnitStep.TRIM_LOGS: logs.trim_logs,
    UnitStep.DRAIN: reverse_proxy.drain,
    UnitStep.AWAIT_ACCESS_RULES: reverse_proxy.await_access_rules,
    UnitStep.AWAIT_HANDOVER: reverse_proxy.await_handover,
}


def run_step(step: UnitStep, arguments: Sequence[str]) -> int:
    return STEPS[step](*arguments)
