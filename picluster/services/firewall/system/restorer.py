"""Loads picluster's rules in any case, and also those of Podman and of services if these are gone."""

from __future__ import annotations

import sys
import threading
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.processes import run, try_program
from picluster.runtime.rules.rule_file import RULES
from picluster.runtime.rules.rule_selection import list_settings
from picluster.runtime.system.firewall.control_groups import list_missing_slices
from picluster.runtime.system.firewall.files import read_note, write_text
from picluster.runtime.system.firewall.loader import MARKS, STATE, hold_lock, load_rules, make_state_folder, update_rules
from picluster.services.firewall.lost_rules import confine_flush, lacks_table
from picluster.services.firewall.system.decoy import make_decoy, remove_decoy
from picluster.services.firewall.system.podman_rules import restore_podman_rules

REQUEST = "/run/picluster/mend-firewall"
RESTORED = f"{STATE}/restored"
POLL_S = 0.2
SLICES_TIMEOUT_S = 10


class _ContainerPart(threading.Thread):
    """The part that waits for Podman and Docker."""

    error: Exception | None = None

    def run(self) -> None:
        try:
            with hold_lock("restore.lock"):
                restore_podman_rules()
                if any(line.startswith("connected ") for line in read_note(RULES).split("\n")):
                    make_decoy()
                else:
                    remove_decoy()
        except Exception as error:
            self.error = error


def restore_rules() -> None:
    """Raises OSError."""
    make_state_folder()
    _start_slices()
    _restore_own_rules()
    part = _ContainerPart(daemon=True)
    part.start()
    # systemd starts no other run until this one has ended.
    while part.is_alive():
        part.join(POLL_S)
        if part.is_alive() and any(map(_has_changed, (REQUEST, MARKS))):
            _restore_own_rules()
    load_rules()
    if part.error:
        raise part.error


def _start_slices() -> None:
    """Otherwise the first start of each service, which may be a takeover, would have to load the rules again."""
    if missing := list_missing_slices(read_note(RULES).split("\n")):
        try_program("timeout", str(SLICES_TIMEOUT_S), "systemctl", "start", "--job-mode=fail", "--", *missing)


def _has_changed(path: str) -> bool:
    with suppress(OSError):
        return Path(path).lstat().st_mtime_ns > Path(RESTORED).stat().st_mtime_ns
    return False


def _restore_own_rules() -> None:
    write_text(RESTORED, "")
    for setting in list_settings(update_rules(is_forced=True), "file"):
        unit, _, path = setting.partition(" ")
        _restore_service_file(unit, path)


def _restore_service_file(unit: str, path: str) -> None:
    """Load a file that a running service has loaded at its start, if one of its tables is gone."""
    text = read_note(path)
    if not lacks_table(text, run("nft", "list", "tables")):
        return
    if try_program("systemctl", "is-active", "--quiet", "--", unit).code:
        return
    print(f"loading {path} again")
    confined = confine_flush(f"{text}\n")
    sys.stderr.write(try_program("nft", "-f", path if confined is None else "/dev/stdin", text=confined).errors)
    update_rules(is_forced=True)  # the file may have removed picluster's tables in another way
