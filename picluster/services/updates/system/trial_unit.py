"""Runs a trial in a unit of its own, so that it goes on if the controller is gone, and passes on what it reports."""

import itertools
import json
import time
from pathlib import Path

from picluster.core.portable.processes import run
from picluster.errors import ProvisionError
from picluster.services.updates.node_paths import FAILED, PROGRAM, RUN, TRIAL_UNIT, run_path

SYSTEMD_S = 120.0
POLL_S = 0.025
POLLS_PER_UNIT_CHECK = 40


def run_trial(name: str, arguments: tuple[str, ...]) -> int:
    """Start the trial of the group `name` in a transient systemd unit, and print its progress until it has ended.

    Returns the exit code 0 whatever the verdict is. If the trial cannot start or ends without a result, the error is printed
    as JSON and the code is `FAILED`.
    """
    progress = Path(run_path(name, "progress"))
    recover_option = f"--property=ExecStopPost={' '.join(PROGRAM)} recover {name}"
    start_command = ("systemd-run", "--quiet", "--collect", f"--unit={TRIAL_UNIT.format(name)}", recover_option)
    try:
        refuse_second_trial(name)
        Path(RUN).mkdir(mode=0o700, exist_ok=True)
        progress.write_bytes(b"")
        _run_command(*start_command, *PROGRAM, "attempt", name, *arguments)
        _relay_progress(name, progress)
    except (ProvisionError, OSError) as error:
        print(json.dumps({"error": str(error)}), flush=True)
        return FAILED
    return 0


def start_follower(name: str, update_id: str) -> None:
    """Start the action `follow` in a transient unit."""
    _run_command(
        "systemd-run", "--quiet", "--collect", "--no-block", "--nice=10", *PROGRAM, "follow", name, f"id={update_id}"
    )


def refuse_second_trial(name: str) -> None:
    if _is_trial_running(name):
        raise ProvisionError(f"an earlier update of {name} is still in its trial. Run this again afterwards")


def _relay_progress(name: str, progress: Path) -> None:
    """Print the new lines of the progress file until the trial has succeeded or its unit has ended.

    Raises ProvisionError if the unit ends without a result.
    """
    printed_count = 0
    for turn in itertools.count(1):
        has_ended = turn % POLLS_PER_UNIT_CHECK == 0 and not _is_trial_running(name)
        lines = progress.read_text(encoding="utf-8").split("\n")[:-1]
        for line in lines[printed_count:]:
            print(line, flush=True)
        printed_count = len(lines)
        last_message = json.loads(lines[-1]) if lines else {}
        if has_ended and last_message.keys().isdisjoint(("result", "error")):
            problem = "the trial ended without a result, so the update is rolled back"
            raise ProvisionError(f"{problem}. See journalctl --unit={TRIAL_UNIT.format(name)}")
        if has_ended or last_message.get("result", {}).get("verdict") == "proven":
            return
        time.sleep(POLL_S)


def _is_trial_running(name: str) -> bool:
    state = _run_command("systemctl", "show", "--property=ActiveState", "--value", "--", TRIAL_UNIT.format(name))
    return state.strip() not in ("inactive", "failed")


def _run_command(*command: str) -> str:
    return run(*command, most_s=SYSTEMD_S, kind=ProvisionError)
