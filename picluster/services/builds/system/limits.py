"""Runs Podman so that the node's apps and its agent do not notice.

The kernel limits its memory and gives it the lowest priorities. Since a Pi may lack the memory controller, and an app may
arrive meanwhile, the free memory is watched too, and so is the card. Podman is the first process of a PID namespace, so one
signal ends all that it has started (man 7 pid_namespaces), and its mounts go with it.
"""

from __future__ import annotations

import os
import resource
import shlex
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path

from picluster.core.portable.processes import kill_tree, start
from picluster.services.builds.protocol import MEMORY_RESERVE_BYTES, BuildError, Trouble

POLL_S = 0.1
LONGEST_LINE_BYTES = 4_000
CONFINEMENT = (
    *("nice", "--adjustment=19"),
    *("ionice", "--class=idle"),  # the scheduler of a Pi's card ignores weights
    *("choom", "--adjust=1000", "--"),
    *("setpriv", "--pdeathsig=KILL"),
    *("unshare", "--pid", "--kill-child", "--mount-proc", "--propagation=slave"),
)
SCOPE_NUMBERS = count()


def read_free_memory(root: Path) -> int:
    """Return the bytes of memory that programs can still get (man 5 proc, MemAvailable)."""
    lines = (root / "proc/meminfo").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) * 1_024 for line in lines if line.startswith("MemAvailable:"))


def read_free_room(folder: Path) -> int:
    space = os.statvfs(folder)
    return space.f_bavail * space.f_frsize


def list_inherited_limits() -> list[str]:
    """Return options that give RUN the limits of this process. Podman 5 fails where it may not raise them."""
    kinds = {"nofile": resource.RLIMIT_NOFILE, "nproc": resource.RLIMIT_NPROC}
    limits = {name: resource.getrlimit(kind)[1] for name, kind in kinds.items()}
    return [f"--ulimit={name}={most}:{most}" for name, most in limits.items() if most != resource.RLIM_INFINITY]


def run_within_limits(
    command: Sequence[str],
    environment: Mapping[str, str],
    root: Path,
    check: Callable[[], None],
    emit: Callable[[bytes], None],
) -> int:
    """Run the command, give its lines to `emit`, and return its exit code.

    It is killed when memory runs low, or when `check` raises BuildError. That error is then raised here.
    """
    scope = f"picluster-build-{os.getpid()}-{next(SCOPE_NUMBERS)}.scope"
    most_bytes = max(read_free_memory(root) - 3 * MEMORY_RESERVE_BYTES // 2, MEMORY_RESERVE_BYTES // 2)
    settings = (f"MemoryMax={most_bytes}", "MemorySwapMax=0", "CPUWeight=20", "IOWeight=20", "TasksMax=4096")
    systemd_run = ("systemd-run", "--scope", "--quiet", "--collect", "--slice=-.slice", f"--unit={scope}")
    shell = (*systemd_run, *(f"--property={setting}" for setting in settings), "--", *CONFINEMENT, "sh")
    errors: list[BuildError] = []
    has_ended = threading.Event()

    def watch() -> None:
        """A thread of its own, since `emit` blocks while the controller does not read."""
        try:
            while not has_ended.wait(POLL_S):
                check()
                if read_free_memory(root) < MEMORY_RESERVE_BYTES or _has_hit_limit(root / "sys/fs/cgroup" / scope):
                    raise BuildError(Trouble.MEMORY, str(most_bytes))  # noqa: TRY301  as `check` does
        except BuildError as error:
            errors.append(error)
            kill_tree(process)

    with start(("sh", "-c", f"exec {shlex.join(shell)} 2>&1"), fed=True, environment=environment, apart=True) as process:
        assert process.stdin is not None
        assert process.stdout is not None
        with suppress(BrokenPipeError), process.stdin:  # systemd-run would replace variables in the owner's arguments
            process.stdin.write(os.fsencode(f"exec {shlex.join(command)} </dev/null\n"))
        watcher = threading.Thread(target=watch, daemon=True)
        watcher.start()
        for line in iter(partial(process.stdout.readline, LONGEST_LINE_BYTES), b""):
            emit(line)
    has_ended.set()
    watcher.join()
    if errors:
        raise errors[0]
    return process.returncode


def _has_hit_limit(group: Path) -> bool:
    with suppress(OSError):
        return "\noom_kill 0\n" not in (group / "memory.events").read_text(encoding="ascii")
    return False
