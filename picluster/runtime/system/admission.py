"""The conditions of a service's start. Each returns an exit code: 0 lets the start go on (man 5 systemd.service)."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.core.unit_steps import RESTORE_UNFINISHED, describe_interrupted_restore
from picluster.runtime.places import FAILED, PERMITS, PYTHON, SKIPPED, UPDATER, UPDATES
from picluster.runtime.rules.admission import is_permit_valid, is_stopped_by_owner
from picluster.runtime.system.notes import complain, forget_refusal, note_refusal, read_boot_clock_ns, read_text
from picluster.runtime.system.volumes import open_volume


def admit(service: str, *settings: str) -> int:
    """Check all conditions of a service that runs once. Each setting is one of these, and may be repeated:

    volume=NAME       a volume that the replicator has to open
    restoring=PATH    a file that exists while a restore is unfinished
    checks=more       the unit has further checks, of which the last removes the note of an earlier refusal
    update=UNIT       the unit may have an open update
    """
    values: dict[str, list[str]] = {"volume": [], "restoring": [], "checks": [], "update": []}
    for key, _, value in (setting.partition("=") for setting in settings):
        if key not in values:
            complain(f"this runtime does not know the condition '{key}'. Run picluster up with the newest release")
            return FAILED
        values[key].append(value)
    if check_permit(service) or any(open_volume(volume, service) for volume in values["volume"]):
        return SKIPPED
    if markers := values["restoring"]:
        position = "more" if values["checks"] else "last"
        if check_markers(service, RESTORE_UNFINISHED, describe_interrupted_restore(service), position, *markers):
            return SKIPPED
    return prepare_update(*values["update"]) if values["update"] else 0


def check_permit(service: str) -> int:
    """The executor permits a start while this node has the lease of the service's address."""
    return 0 if is_permit_valid(read_text(f"{PERMITS}/{service}"), read_boot_clock_ns()) else SKIPPED


def check_orders(service: str) -> int:
    texts = []
    for path in ("/var/lib/picluster-orders/service-orders", "/run/picluster/service-orders", "/run/picluster/maintenance"):
        texts.append("")
        with suppress(OSError):  # the executor stops the service later if there was an order
            texts[-1] = read_text(path)
    return SKIPPED if is_stopped_by_owner(service, *texts) else 0


def check_markers(service: str, code: str, message: str, position: str, *markers: str) -> int:
    """Refuse while one of the files exists. The check whose `position` is "last" removes the note of an earlier refusal."""
    if any(map(os.path.exists, markers)):
        complain(message)
        note_refusal(service, code)
        return SKIPPED
    if position == "last":
        forget_refusal(service)
    return 0


def prepare_update(unit: str) -> int:
    """While an update of the unit is open, become the program that puts the version in place which belongs to the data."""
    marker = f"{UPDATES}/{unit}.open"
    if not os.path.exists(marker):
        return 0
    with suppress(OSError):
        group, end, _ = read_text(marker).partition("\n")
        if end:
            os.execv(PYTHON, [*UPDATER, "prepare", group.strip(), unit])  # noqa: S606  it needs no shell
        if not os.path.exists(marker):  # the update has ended just now
            return 0
    complain(f"the open update of {unit} cannot be prepared, since {marker} or {PYTHON} cannot be read. Run picluster up")
    return FAILED
