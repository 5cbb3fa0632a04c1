"""Runs a one-off container (`picluster.runtime.rules.one_off`). This needs the full installation.

    ORDER             checks the order, starts the transient unit, and stops that if the caller goes away
    run FOLDER        the unit's main process
    clean-up FOLDER   its last one, which also runs after a kill

The folder has the plan, and gets the exit code, since systemd would report an end by SIGTERM as a success.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory, TemporaryFile
from threading import Thread

from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.service_notes import restore_marker_path
from picluster.core.portable.processes import capture, run, run_interactively
from picluster.core.unit_steps import UnitStep, describe_interrupted_restore
from picluster.provision.remote.failure import Failure
from picluster.runtime.places import CONTAINER_MARK, PINS, RUN_BEGAN, UPDATES
from picluster.runtime.rules.one_off import LABEL, PROGRAM, InstalledUnit, OneOff, OneOffPlan
from picluster.runtime.rules.podman_arguments import build_arguments, insert_secrets
from picluster.runtime.system.hook import serve_hook
from picluster.runtime.system.mounts.first_files import NewContainer
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.network.links import connect_or_log
from picluster.runtime.system.notes import complain, read_boot_clock_ns, read_text
from picluster.runtime.system.preparations import prepare_files
from picluster.runtime.system.private_values import pass_privately, reveal_settings
from picluster.runtime.system.programs import succeeds
from picluster.runtime.system.running_containers import NOT_STARTED, find_running_container, refuse_paused_service
from picluster.runtime.system.service_leases import lease_end_ns
from picluster.runtime.system.start import (
    TERMINATED,
    clean_pins_around,
    prepare_node,
    remove_earlier_run,
)
from picluster.runtime.system.stop import clean_up, remove_container
from picluster.runtime.system.volumes import open_volume, release_volumes
from picluster.runtime.unit_settings import UnitSettings

KILLED = 128 + signal.SIGKILL
STOP_S = 10
SETTLING_S = 30.0
PLAIN_TERMINAL = ("SYSTEMD_ADJUST_TERMINAL_TITLE=0", "SYSTEMD_TINT_BACKGROUND=0")
DATA_CHECKS = (UnitStep.CHECK_FOLDERS, UnitStep.CHECK_MARKERS)


def main(arguments: Sequence[str]) -> int:
    os.umask(0o022)
    try:
        if len(arguments) == 1:
            return _supervise(_plan(from_plain(OneOff, json.loads(arguments[0]))))
        action, folder = arguments
        plan = from_plain(OneOffPlan, json.loads(Path(folder, "plan").read_bytes()))
        return _run_in_unit(plan, Path(folder)) if action == "run" else _clean_up(plan, Path(folder))
    except (Failure, OSError) as error:
        return _refuse(error)


def _refuse(error: Exception) -> int:
    complain(f"the command was not started: {error}")
    return NOT_STARTED


def _read_state(unit: str) -> str:
    return capture(["systemctl", "is-active", unit], None).output.strip()


def _plan(order: OneOff) -> OneOffPlan:
    name = order.service
    unit = InstalledUnit(capture(["systemctl", "cat", service_unit := container_unit_name(name)], None).output)
    if unit.settings is None:
        raise Failure(f"this node has no current unit for {name}. Run picluster up")
    deadline_s = time.monotonic() + SETTLING_S
    while "deactivating" in map(_read_state, (order.unit, service_unit)) and time.monotonic() < deadline_s:
        time.sleep(0.25)
    if _read_state(order.unit) not in ("inactive", "failed"):
        raise Failure(f"another command is running for {name}. Try again when that has ended")
    refuse_paused_service(name)
    if (state := _read_state(service_unit)) not in ("active", "inactive", "failed"):
        raise Failure(f"{name} is starting or stopping. Try again, or first run: picluster stop {name}")
    is_running = state == "active" and find_running_container(name) is not None
    if is_running and order.is_for_files:
        raise Failure(f"{name} has just started. Try again")
    return OneOffPlan(order, unit, state == "active", is_running)


def _supervise(plan: OneOffPlan) -> int:
    unit = plan.order.unit
    with TemporaryDirectory(prefix="picluster-run.", dir="/run") as folder:
        Path(folder, "plan").write_text(json.dumps(to_plain(plan)), encoding="ascii")
        properties = (*plan.list_unit_properties(), f"TimeoutStopSec={STOP_S}")
        properties += (f"ExecStopPost={' '.join(PROGRAM)} clean-up {folder}",)
        stop_unit = partial(succeeds, "systemctl", "stop", "--no-block", unit)
        for number in (signal.SIGHUP, signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda _number, _frame: stop_unit())
        Thread(target=lambda: _await_hangup() and stop_unit(), daemon=True).start()
        options = ["--quiet", "--wait", "--collect", "--pty" if plan.order.has_terminal else "--pipe", f"--unit={unit}"]
        # systemd-run would end at a hangup, and leave its unit.
        launcher = ["env", "--ignore-signal=HUP,INT,TERM", *PLAIN_TERMINAL, "systemd-run", *options]
        run_interactively([*launcher, *(f"--property={line}" for line in properties), *PROGRAM, "run", folder])
        if Path(folder, "began").exists() and not Path(folder, "clean").exists():
            _clean_up_after_kill(plan)
        if (code := read_text(f"{folder}/code")).isdecimal() and int(code) != TERMINATED:
            return int(code)
    complain(f"the command was ended, as when {plan.order.service} starts, stops, moves or loses its lease")
    return TERMINATED if code else KILLED


def _await_hangup() -> bool:
    """Without a terminal, sshd sends no signal when its client goes away. It closes the command's output."""
    poll = select.poll()
    poll.register(sys.stdout, select.POLLERR | select.POLLHUP)
    return bool(poll.poll())


def _run_in_unit(plan: OneOffPlan, folder: Path) -> int:
    (folder / "began").touch()
    try:
        with _hide_output_unless_failing():
            _admit(plan)
        code = _run_container(plan)
    except (Failure, OSError) as error:
        code = _refuse(error)
    (folder / "code").write_text(str(code), encoding="ascii")
    return 0


def _admit(plan: OneOffPlan) -> None:
    """Check what a start of the service would, except for the order to stop. This process is in the service's slice
    already, so a lease that ends after the check ends the process."""
    name = plan.order.service
    if plan.unit.is_leased and lease_end_ns(name) <= read_boot_clock_ns():
        raise Failure(f"this node does not hold the address of {name}. See picluster ps")
    is_updating = os.path.exists(f"{UPDATES}/{container_unit_name(name)}.open")
    if plan.is_unit_active:
        if is_updating and not has_started_with_present_unit(name):  # its image would get the data of another version
            raise Failure(f"{name} is being updated. Try again when that has ended")
        return
    if is_updating:
        raise Failure(f"an update of {name} is not finished. Start the app, and run picluster up")
    if os.path.exists(restore_marker_path(name)):
        raise Failure(f"{name} waits for its earlier data. Run picluster recover")
    if any(open_volume(volume, name) for volume in plan.volumes_to_open):
        raise Failure(f"this node cannot use the data of {name}. See picluster ps")
    if any(map(os.path.exists, plan.unit.list_admission_values("restoring"))):
        raise Failure(describe_interrupted_restore(name))
    for command in plan.unit.conditions:
        if any(word in DATA_CHECKS for word in command[:2]):
            run(*command)


def has_started_with_present_unit(name: str, root: Path = Path("/")) -> bool:
    with suppress(FileNotFoundError):
        written_ns = (root / "etc/systemd/system" / container_unit_name(name)).stat().st_mtime_ns
        return written_ns < (root / RUN_BEGAN.format(name).lstrip("/")).stat().st_mtime_ns
    return False


@contextmanager
def _hide_output_unless_failing() -> Iterator[None]:
    """The runtime writes for the journal, and the owner expects only the command's output."""
    errors = os.dup(sys.stderr.fileno())
    with TemporaryFile(dir="/run") as notes:
        os.dup2(notes.fileno(), sys.stderr.fileno())
        try:
            yield
        except (Failure, OSError):
            notes.seek(0)
            os.write(errors, notes.read())
            raise
        finally:
            os.dup2(errors, sys.stderr.fileno())
            os.close(errors)


def _run_container(plan: OneOffPlan) -> int:
    name = plan.container
    settings = plan.build_settings(lambda installed: insert_secrets(reveal_settings(installed), os.environ))
    if prepare_node(name, settings):
        return NOT_STARTED
    remove_earlier_run(name)
    Path(CONTAINER_MARK.format(name)).write_bytes(b"")
    container = NewContainer(name, settings.image, settings.user, Pins(name))
    code = TERMINATED
    with clean_pins_around(container.pins) as signals:
        has_layer = prepare_files(container, settings)
        if settings.uses_host_network and not plan.is_container_running:
            connect_or_log(name, os.getpid())
        with pass_privately(settings) as public, serve_hook(name, public, has_layer=has_layer) as hooked:
            if not signals and plan.order.is_for_files:
                code = _run_with_files(plan, hooked)
            elif not signals:
                code = run_interactively([hooked.podman, "run", *build_arguments(hooked)])
    return TERMINATED if signals else code if code >= 0 else 128 - code


def _run_with_files(plan: OneOffPlan, settings: UnitSettings) -> int:
    """`podman init` sets all mounts up, and leaves a process that waits for a start."""
    try:
        run(settings.podman, "create", *build_arguments(settings))
        run(settings.podman, *(f"--hooks-dir={folder}" for folder in settings.hook_folders), "init", plan.container)
        return run_interactively(plan.order.command)
    finally:
        remove_container(plan.container, 0)


def _clean_up(plan: OneOffPlan, folder: Path) -> int:
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    _remove_killed_container(plan)
    clean_up(plan.container, plan.build_settings())
    _remove_pins(plan)
    code = release_volumes(plan.order.service, *plan.volumes_to_open)
    (folder / "clean").touch()
    return code


def _remove_killed_container(plan: OneOffPlan) -> None:
    """Podman takes it for running, and its first attempt to remove it may only correct that."""
    if os.path.exists(CONTAINER_MARK.format(plan.container)):
        removal = ("podman", "rm", "--force", "--time=0", f"--filter=label={LABEL}={plan.order.service}")
        if not succeeds(*removal):
            succeeds(*removal)


def _remove_pins(plan: OneOffPlan) -> None:
    Pins(plan.container).remove_all()
    with suppress(FileNotFoundError):
        os.rmdir(f"{PINS}/{plan.container}")


def _clean_up_after_kill(plan: OneOffPlan) -> None:
    """The end of a lease kills the unit's last process too. The replicator closes the volumes then."""
    _remove_killed_container(plan)
    if plan.is_container_running or not ServiceProcesses().pids(plan.order.service):
        _remove_pins(plan)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
