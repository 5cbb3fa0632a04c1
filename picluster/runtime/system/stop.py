"""Stops a container, and cleans up after it. This has to work on a full card, so a part that fails does not end the rest.

It also tells a start that has failed from the end of a container that has run well.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import capture, run
from picluster.runtime.places import ANSWER_MARK, CONTAINER_MARK, FAILED_STARTS, HEALTH, LINKS_STATE, RUN_BEGAN, SILENCE_MARK
from picluster.runtime.rules.leftovers import is_failed_start
from picluster.runtime.system.card import make_room
from picluster.runtime.system.layers.selection import locate_layers
from picluster.runtime.system.migrations import has_podman_layer, take_podman_layer
from picluster.runtime.system.notes import note_path, read_boot_clock_ns, read_text, remove_file, write_text
from picluster.runtime.system.private_values import list_event_options
from picluster.runtime.system.programs import report_failure
from picluster.runtime.unit_settings import DatabaseLog, UnitSettings


def forget_run(name: str) -> None:
    for mark in (RUN_BEGAN, ANSWER_MARK, SILENCE_MARK):
        remove_file(mark.format(name))


def note_run(name: str) -> None:
    with report_failure("the time of its start cannot be noted"):
        write_text(RUN_BEGAN.format(name), str(read_boot_clock_ns()))


def note_ready(name: str) -> None:
    """No link is followed, since the agent's user owns the directory."""
    with suppress(OSError):
        os.close(os.open(ANSWER_MARK.format(name), os.O_CREAT | os.O_EXCL, 0o644))


def _end_run(name: str) -> float | None:
    """Return how many seconds ago Podman has started the container, or None if it has not, or that is unknown."""
    began_ns = read_text(RUN_BEGAN.format(name))
    remove_file(RUN_BEGAN.format(name))
    return (read_boot_clock_ns() - int(began_ns)) / 1e9 if began_ns.isdecimal() else None


def _has_failed_to_start(name: str, settings: UnitSettings, code: int | None, run_s: float | None) -> bool:
    """Tell whether the container has run, and exited too early. `code` is None unless it has ended by itself."""
    if code is None or run_s is None:
        return False
    has_port = any(ports.protocol == "tcp" for ports in settings.ports)
    should_answer = bool(has_port or settings.ready or settings.health) or os.path.lexists(SILENCE_MARK.format(name))
    has_answered = os.path.lexists(ANSWER_MARK.format(name))
    return not has_answered and is_failed_start(code, run_s, settings.start_s if should_answer else None)


EXIT_CODE = '{{if eq .State.Status "exited" "stopped"}}{{.State.ExitCode}}{{end}}'
KILLED = 137


def remove_container(name: str, stop_s: int) -> None:
    run("podman", "rm", *list_event_options(), "--force", "--ignore", f"--time={stop_s}", name)
    remove_file(CONTAINER_MARK.format(name))


def find_exit_code(name: str) -> int | None:
    """Return None unless Podman has the container, and it has ended."""
    code = capture(["podman", "container", "inspect", f"--format={EXIT_CODE}", name], None).output.strip()
    return int(code) if code.removeprefix("-").isdecimal() else None


def _read_monitor_code() -> int | None:
    """Return the exit code of a container that Podman has removed already. conmon exits with it (man 5 systemd.exec)."""
    status = os.environ.get("EXIT_STATUS", "")
    return int(status) if status.isdecimal() else KILLED if status == "KILL" else None


def _lift_cpu_limit() -> None:
    """The unit has this limit only while its container runs, since it would slow Podman down too."""
    unit = os.environ.get("PODMAN_SYSTEMD_UNIT", "")
    with report_failure("the limit on processor time cannot be lifted"):
        lines = read_text(f"/run/systemd/system.control/{unit}.d/50-CPUQuota.conf").splitlines()
        if any(line.startswith("CPUQuota=") and line != "CPUQuota=" for line in lines):
            run("systemctl", "set-property", "--runtime", unit, "CPUQuota=")


def stop_container(name: str, settings: UnitSettings) -> int:
    """One call of Podman stops and removes a container that runs. That fails on a full card, and while another container
    uses its network. One that has ended by itself stays for `clean_up`, which needs its exit code; and so does one whose
    layer has to be taken first."""
    _lift_cpu_limit()
    if os.environ.get("MAINPID"):
        with report_failure("the stop cannot be noted"):
            Path(CONTAINER_MARK.format(name)).write_bytes(b"stopped\n")
        with suppress(OSError):
            if not has_podman_layer(name):
                remove_container(name, settings.stop_s)
                return 0
    run("podman", "stop", *list_event_options(), "--ignore", f"--time={settings.stop_s}", name)
    return 0


def clean_up(name: str, settings: UnitSettings) -> int:
    """This runs after every stop, failed start and skipped start."""
    run_s = _end_run(name)
    _lift_cpu_limit()
    for file in (HEALTH.format(name), f"{HEALTH.format(name)}.pause"):
        remove_file(file)
    with report_failure("its links cannot be removed"):
        if os.path.exists(f"{LINKS_STATE}/{name}.applied"):
            from picluster.runtime.system.network.links import disconnect  # noqa: PLC0415  most containers have none

            disconnect(name)
    with report_failure("its packet rules cannot be removed"):
        from picluster.runtime.system.network.packet_rules import release_rules  # noqa: PLC0415  a stop does not need it

        release_rules(name)
    has_leftovers = False
    if os.path.exists(mark := CONTAINER_MARK.format(name)):
        exit_code = None
        is_ordered = os.path.getsize(mark) > 0
        with report_failure("its exit code cannot be noted"):
            # systemd misses the code of a container that ends at once, and forgets units that have ended well.
            if not is_ordered:
                exit_code = find_exit_code(name) if settings.notes_end else _read_monitor_code()
                if exit_code is not None:
                    write_text(note_path(f"{name}.end"), f"{os.environ.get('INVOCATION_ID', '')} {exit_code}\n")
        take_podman_layer(name)
        with report_failure("the container cannot be removed"):
            remove_container(name, 0)
        has_exited_early = _has_failed_to_start(name, settings, exit_code, run_s)
        has_not_started = not is_ordered and (run_s is None or os.environ.get("SERVICE_RESULT") == "timeout")
        may_be_layer = _note_outcome(name, settings, has_failed=has_exited_early or has_not_started)
        has_leftovers = may_be_layer and has_exited_early and exit_code != KILLED
    code = _apply_database_logs(settings.database_logs)
    code = make_room(f"container-{name}.service") or code
    # This is last, since a large layer may take longer than the unit allows. Whoever has killed a container may have
    # ended its right to write to the volume.
    if settings.layer and has_leftovers:
        from picluster.runtime.system.layers.leftovers import remove_leftovers  # noqa: PLC0415  few containers end so

        remove_leftovers(name, locate_layers(name, settings.layer))
    return code


def _note_outcome(name: str, settings: UnitSettings, *, has_failed: bool) -> bool:
    """Note whether the start has failed, and whether a taken port is why. Return whether its layer may be."""
    may_be_layer = has_failed
    with report_failure("the outcome of its start cannot be noted"):
        remove_file(note_path(f"{name}.port"))
        if has_failed:
            from picluster.runtime.system.network.taken_ports import note_taken_port  # noqa: PLC0415  few containers end so

            may_be_layer = not note_taken_port(name, settings)
        if not may_be_layer:
            remove_file(FAILED_STARTS.format(name))
    return may_be_layer


def _apply_database_logs(databases: Sequence[DatabaseLog]) -> int:
    """Make databases that are mounted alone whole."""
    code = 0
    for database, log in databases:
        if os.path.isfile(database) and any(map(_has_content, (f"{log}-wal", f"{log}-journal"))):
            from picluster.runtime.system.mounts import database_logs  # noqa: PLC0415  it is slow to import

            code |= database_logs.main(database, log)
    return code


def _has_content(path: str) -> bool:
    return os.path.exists(path) and os.path.getsize(path) > 0
