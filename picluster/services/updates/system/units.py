"""Looks at the units of a trial, and follows them until all have passed or one has failed."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from contextlib import suppress

from picluster.core.model.services import Check, Service
from picluster.core.system.programs import run
from picluster.errors import ProvisionError
from picluster.services.answering import program_lines
from picluster.services.system.health_checks import problem_of
from picluster.services.updates.trial import Trial, UnitState

__all__ = ["check_of", "follow", "journal_since", "state_of", "systemctl"]

PROPERTIES = ("ActiveState", "SubState", "InvocationID", "Result", "ExecMainStatus", "CanReload")
LOOK_S = 0.5
SYSTEMD_S = 120.0
MARGIN_S = 60.0


def systemctl(*words: str) -> str:
    """Raises ProvisionError."""
    return run("systemctl", *words, most_s=SYSTEMD_S, kind=ProvisionError)


def state_of(unit: str) -> UnitState:
    lines = systemctl("show", f"--property={','.join(PROPERTIES)}", "--", unit).splitlines()
    found = dict(line.split("=", 1) for line in lines if "=" in line)
    active, sub, invocation, result, status, reloads = (found.get(name, "") for name in PROPERTIES)
    return UnitState(active, sub, invocation, result, status, reloads == "yes")


def check_of(service: Service) -> Check | None:
    """Its own; otherwise its port, if the version that runs now answers there."""
    if service.check is not None or (check := service.port_check) is None:
        return service.check
    return None if problem_of(check) else check


def follow(trials: Mapping[str, Trial], interruption: Callable[[], str] = str) -> tuple[str, str]:
    """`trials` by unit. Returns the unit that has failed and why, or two empty texts. `interruption` is called at each look,
    and may give a reason to end."""
    left_s = MARGIN_S + sum(one.service.stop_s + 4 * one.service.patience_s + one.watch_s for one in trials.values())
    while True:
        began_s, states = time.monotonic(), {unit: state_of(unit) for unit in trials}
        if reason := interruption():
            return next(iter(trials)), reason
        for unit, trial in trials.items():
            if reason := trial.look(time.monotonic(), states[unit]):
                return unit, f"{trial.service.name} {reason}"
        waiting = [unit for unit, trial in trials.items() if not trial.has_passed]
        if not waiting:
            return "", ""
        if left_s < 0:
            return waiting[0], f"{trials[waiting[0]].service.name} was not started"
        time.sleep(LOOK_S)
        if not any(state.sub == "condition" for state in states.values()):  # then its data is being saved
            left_s -= time.monotonic() - began_s


def journal_since(unit: str, since_s: float) -> tuple[str, ...]:
    """The last lines of its program."""
    options = (f"--since=@{since_s:.6f}", "--lines=300", "--output=short-unix", "--no-hostname", "--no-pager", "--quiet")
    with suppress(ProvisionError):
        run("journalctl", "--sync", kind=ProvisionError)
    try:
        return tuple(program_lines(run("journalctl", f"--unit={unit}", *options, kind=ProvisionError).splitlines()))
    except ProvisionError as error:
        return (str(error),)
