"""Reads and changes systemd units (man 1 systemctl).

`enabled` is about the next boot, `state` about now. systemd reports that a unit's files have changed (`NeedDaemonReload`),
but not for units that it has not loaded; so it reloads once after unit files were written. Each reload runs all
generators of the board and takes seconds there. So what was enabled is read with the last one, `reload_systemd_if_needed`;
and a new unit of picluster needs none, since systemd loads it when it is first named.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.commands import CommandFailed
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.replicator import REPLICATOR, reload_replicator
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Step

PROPERTIES = "--property=LoadState,UnitFileState,ActiveState,NeedDaemonReload"
ENABLED = {"enabled", "static", "indirect", "generated", "alias"}
"""Units that start at boot or by other units, and need no enabling."""
RUNNING = {"active", "reloading"}
STOPPED = {"inactive", "failed"}
START_TIMEOUT_S = 180.0
UNKNOWN = {"LoadState": "not-found", "UnitFileState": "", "ActiveState": "inactive", "NeedDaemonReload": "no"}


def query_units(node: Node, names: Iterable[str]) -> dict[str, dict[str, str]]:
    """Return systemd's properties of each unit by name, with one command. The result is empty without systemd."""
    units = list(names)
    output = node.commands.ask("systemctl", "show", PROPERTIES, "--", *units, most_s=60.0) if units else None
    if output is None:
        return {}
    blocks = [dict(line.split("=", 1) for line in block.splitlines() if "=" in line) for block in output.split("\n\n")]
    return {name: {**UNKNOWN, **block} for name, block in zip(units, blocks, strict=False)}


@frozen_dataclass
class ChangeUnit(Step):
    """Enable, disable, start, restart, reload or stop a systemd unit. Its original state is recorded first."""

    name: str
    enabled: bool | None = None
    """Whether the unit starts at boot. None leaves that as it is."""
    state: str = ""
    """The wanted state: `started`, `restarted`, `reloaded` or `stopped`. An empty string leaves the unit as it is."""

    @property
    def may_touch_folders(self) -> bool:
        return self.state != "reloaded"

    def apply(self, context: StepContext) -> bool:
        properties, was_reloaded = _query_fresh_unit(context, self.name)
        verbs = [*_choose_enable_verbs(properties, self.enabled), *_choose_state_verbs(properties, self.state)]
        if verbs:
            context.manifest.remember_unit(self.name, properties)
        for verb in verbs:
            if self.name == REPLICATOR and verb == "reload-or-restart":
                reload_replicator(context.node)
            else:
                _run_systemctl(context, verb, self.name)
        return was_reloaded or bool(verbs)


@frozen_dataclass
class RefreshUnit(Step):
    """Have systemd read the files of a unit that the executor starts and stops. If the unit runs, it is `restarted`,
    `reloaded` or `stopped`. It is never started here, and `reset` leaves it stopped. Fails if systemd cannot load it."""

    name: str
    state: str = ""

    @property
    def may_touch_folders(self) -> bool:
        return self.state != "reloaded"

    def apply(self, context: StepContext) -> bool:
        properties, was_reloaded = _query_fresh_unit(context, self.name)
        if properties["LoadState"] != "loaded":
            fix = f"Run: systemctl status {self.name}. Check the unit and its packages in the inventory"
            raise Failure(f"systemd cannot load the unit {self.name} ({properties['LoadState']}). {fix}")
        context.manifest.remember_unit(self.name, {**properties, "ActiveState": "inactive"})
        verbs = _choose_state_verbs(properties, self.state) if properties["ActiveState"] not in STOPPED else []
        for verb in verbs:
            _run_systemctl(context, verb, self.name)
        return was_reloaded or bool(verbs)


def restore_unit(context: StepContext, entry: dict[str, Any]) -> bool:
    """Enable or disable, and start or stop, a unit as it was before picluster changed it. Returns whether anything was done.

    `entry` is the manifest's record of the unit. Nothing is done if systemd does not find the unit. A unit that did not
    exist before also has its failed state cleared.
    """
    name = entry["name"]
    properties = _query_unit(context.node, entry["name"])
    if properties["LoadState"] == "not-found":
        return False
    state = "started" if entry["active"] in RUNNING else "stopped"
    enabled = None if entry["enabled"] in ENABLED - {"enabled"} else entry["enabled"] == "enabled"
    verbs = [*_choose_enable_verbs(properties, enabled), *_choose_state_verbs(properties, state)]
    for verb in verbs:
        _run_systemctl(context, verb, name)
    if not entry["there"] and _query_unit(context.node, name)["ActiveState"] == "failed":
        # systemd keeps this state even for units that are gone.
        _run_systemctl(context, "reset-failed", name)
    return bool(verbs)


def reload_units(context: StepContext, names: Iterable[str]) -> bool:
    """Reload or restart those of the units that run, so that they read their restored files, and return whether any runs. A
    failure is only reported, since the files are the original ones."""
    reload_systemd_if_needed(context)
    running = [name for name in names if _query_unit(context.node, name)["ActiveState"] in RUNNING]
    for name in running:
        try:
            _run_systemctl(context, "reload-or-restart", name)
        except Failure as failure:
            context.emit(str(failure))
    return bool(running)


def reload_systemd_if_needed(context: StepContext) -> None:
    """Reload systemd if units were written, enabled or disabled since it last read its files. This follows the last
    step."""
    if context.units_written or context.units_enabled or context.new_units:
        _reload_systemd(context)


def _reload_systemd(context: StepContext) -> None:
    """Run `systemctl daemon-reload`, and note that no change of a unit is pending any more.

    This clears the context's `units_written`, `units_enabled` and `new_units`, and sets `units_read`.
    """
    _run_systemctl(context, "daemon-reload")
    context.units_written = False
    context.units_enabled = False
    context.units_read = True
    context.new_units.clear()


def _query_fresh_unit(context: StepContext, name: str) -> tuple[dict[str, str], bool]:
    """Return a unit's properties, after reloading systemd if unit files have changed, and whether that reload was
    necessary."""
    properties = _query_unit(context.node, name)
    # From version 254 on, systemd calls every unit stale once one was enabled.
    is_stale = properties["NeedDaemonReload"] == "yes" and not (context.units_enabled and context.units_read)
    if (
        not context.units_written
        and not is_stale
        and not (name in context.new_units and properties["LoadState"] != "loaded")
    ):
        return properties, False
    _reload_systemd(context)
    return _query_unit(context.node, name), True


def _query_unit(node: Node, name: str) -> dict[str, str]:
    """Return systemd's properties of one unit. Raises CommandFailed if systemd does not answer: the unit may be running."""
    lines = node.commands.run("systemctl", "show", PROPERTIES, "--", name, most_s=60.0)
    return {**UNKNOWN, **dict(line.split("=", 1) for line in lines if "=" in line)}


def _choose_enable_verbs(properties: dict[str, str], enabled: bool | None) -> list[str]:
    """Return the systemctl verb, `enable` or `disable`, that the unit needs. The list is empty if the unit is as wanted, or
    `enabled` is None.

    `properties` is what systemd reports about the unit now.
    """
    if enabled and properties["UnitFileState"] not in ENABLED:
        return ["enable"]
    return ["disable"] if enabled is False and properties["UnitFileState"].startswith("enabled") else []


def _choose_state_verbs(properties: dict[str, str], state: str) -> list[str]:
    """Return the systemctl verb, such as `start`, that puts the unit into this state. The list is empty if none is needed.

    `properties` is what systemd reports about the unit now. The `state` `restarted` always gives a verb, and `reloaded` only
    for a running unit. For `started`, a unit that is neither running nor stopped gets `restart`.
    """
    is_running = properties["ActiveState"] in RUNNING
    if state == "restarted":
        return ["restart"]
    if state == "started" and not is_running:
        # systemd may be retrying with the old files: `start` would join that attempt, and fail with it.
        # The attempt also lasts while the unit is `deactivating`, until its ExecStopPost has ended.
        return ["start" if properties["ActiveState"] in STOPPED else "restart"]
    if state == "reloaded" and is_running:
        return ["reload-or-restart"]
    return ["stop"] if state == "stopped" and properties["ActiveState"] not in STOPPED else []


def _run_systemctl(context: StepContext, *arguments: str) -> None:
    """Run systemctl, and defer the reload after `enable` and `disable`. Raises Failure with the last lines of the unit's
    journal."""
    if arguments[0] in {"enable", "disable"}:
        arguments = (arguments[0], "--no-reload", *arguments[1:])
        context.units_enabled = True
    try:
        context.node.commands.run(
            "systemctl", "--no-ask-password", "--quiet", *arguments, emit=context.emit, most_s=START_TIMEOUT_S
        )
    except CommandFailed as failure:
        journal = context.node.commands.ask(
            "journalctl", f"--unit={arguments[-1]}", "--lines=5", "--output=cat", "--no-pager", "--quiet"
        )
        lines = "; ".join((journal or "").splitlines())
        if arguments[-1].startswith("container-"):
            lines += f" See its log: picluster logs {arguments[-1].removeprefix('container-').removesuffix('.service')}"
        raise Failure(f"{failure}{f' Last journal lines: {lines}' if lines else ''}") from failure
