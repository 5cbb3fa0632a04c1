"""The program for updates on a node. It writes lines of JSON: `{"say": …}` for progress, at last `{"result": …}` or
`{"error": …}`.

    stage NAME [follow]          take the update that the controller has handed over, and start `follow` in a unit
    follow NAME                  conclude it when the holder has kept it, in case the controller is gone by then
    try NAME [OPTION…]           try it in a unit of its own, which goes on if the controller is gone
    finish NAME new|old|follow   conclude it as the trial on another node has decided; follow: when the data has arrived
    prepare NAME UNIT            for systemd, before each start
    sections NAME APP TEXT       give the app these sections, on a node without a part in its rollback
    at-work UNIT SECONDS PATH…   whether a start makes progress
    previous NAME SERVICE…       what a rollback would do here
    stage-rollback NAME ID [data] NUMBER

`try`, `follow` and `finish` may end with `id=ID`, and then refuse any other update.

A restart waits for this program, so it loads the rest of picluster only where that has work to do.
"""

import fcntl
import os
import sys
import time

from picluster.services.updates.node_paths import OPEN, PREPARED, PREPARER, RECORDS, run_path

FOLLOW_AFTER_S = 3.0
"""Few trials end sooner, and those of `--no-undo` have a controller."""


def main(action: str, name: str, *arguments: str) -> int:
    """Run one action of the node's program for updates on the group `name`, and return the exit code."""
    if action == "prepare" and _is_prepared(name):
        return 0
    if action == "prepare" and os.access(path := run_path(name, PREPARER), os.F_OK):
        from picluster.services.updates.system.preparer import ask_preparer  # noqa: PLC0415  see above

        if (code := ask_preparer(path, "".join(arguments))) is not None:
            return code
    if action == "follow":
        time.sleep(FOLLOW_AFTER_S)
    if action in ("recover", "follow") and not os.access(f"{RECORDS}/{name}/{OPEN}", os.F_OK):
        return 0
    if action == "try":
        from picluster.services.updates.system.trial_unit import run_trial  # noqa: PLC0415  see above

        return run_trial(name, arguments)
    from picluster.services.updates.system.actions import run_action  # noqa: PLC0415  see above

    return run_action(action, name, arguments)


def _is_prepared(name: str) -> bool:
    """Return whether a running trial holds the lock which says that the group's starts need no preparation."""
    try:
        with open(run_path(name, PREPARED), "rb") as file:  # noqa: PTH123  pathlib is slow to import
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False


def run_process(action: str, name: str, *arguments: str) -> int:
    """Run `main` in a process of its own, which may fork."""
    if action != "attempt":
        return main(action, name, *arguments)
    from picluster.services.updates.system.actions import run_action  # noqa: PLC0415  see above
    from picluster.services.updates.system.preparer import serve_preparations  # noqa: PLC0415  see above

    with serve_preparations(run_path(name, PREPARER), lambda unit: run_action("prepare", name, (unit,))):
        return main(action, name, *arguments)


if __name__ == "__main__":
    sys.exit(run_process(*sys.argv[1:]))
