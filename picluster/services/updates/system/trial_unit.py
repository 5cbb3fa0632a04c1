"""Runs a trial in a unit of its own, so that it goes on if the controller is gone, and passes on what it reports."""

import itertools
import json
import time
from pathlib import Path

from picluster.core.portable.processes import capture
from picluster.errors import ProvisionError
from picluster.services.updates.places import FAILED, PROGRAM, RUN, run_path

SYSTEMD_S = 120.0
LOOK_S = 0.025
LOOKS_PER_UNIT_CHECK = 40


def run_trial(name: str, arguments: tuple[str, ...]) -> int:
    """Start the trial, print its lines until it has ended, and return the exit code."""
    progress = Path(run_path(name, "progress"))
    recover = f"--property=ExecStopPost={' '.join(PROGRAM)} recover {name}"
    start = ("systemd-run", "--quiet", "--collect", f"--unit={_unit_name(name)}", recover)
    try:
        refuse_second_trial(name)
        Path(RUN).mkdir(mode=0o700, exist_ok=True)
        progress.write_bytes(b"")
        _run(*start, *PROGRAM, "attempt", name, *arguments)
        _relay_progress(name, progress)
    except (ProvisionError, OSError) as error:
        print(json.dumps({"error": str(error)}), flush=True)
        return FAILED
    return 0


def refuse_second_trial(name: str) -> None:
    """Raise ProvisionError if a trial of these services is running."""
    if _is_running(name):
        raise ProvisionError(f"an earlier update of {name} is still being tried. Run this again when it has ended")


def _relay_progress(name: str, progress: Path) -> None:
    shown = 0
    for turn in itertools.count(1):
        has_ended = turn % LOOKS_PER_UNIT_CHECK == 0 and not _is_running(name)
        lines = progress.read_text(encoding="utf-8").split("\n")[:-1]
        for line in lines[shown:]:
            print(line, flush=True)
        shown = len(lines)
        last = json.loads(lines[-1]) if lines else {}
        if has_ended and last.keys().isdisjoint(("result", "error")):
            problem = "the trial has ended without a result, so it is undone"
            raise ProvisionError(f"{problem}. See journalctl --unit={_unit_name(name)}")
        if has_ended or last.get("result", {}).get("verdict") == "proven":
            return
        time.sleep(LOOK_S)


def _is_running(name: str) -> bool:
    state = _run("systemctl", "show", "--property=ActiveState", "--value", "--", _unit_name(name))
    return state.strip() not in ("inactive", "failed")


def _run(*command: str) -> str:
    """Return the command's output. `picluster.core.system.programs` would delay the restart by its imports."""
    result = capture(command, SYSTEMD_S)
    if result.code != 0:
        raise ProvisionError(f"{command[0]} failed: {result.reason}")
    return result.output


def _unit_name(name: str) -> str:
    return f"picluster-update-{name}.service"
