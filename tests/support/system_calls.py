"""Which files the main thread of a daemon touches, as strace sees it. That includes imports and the C library."""

import re
import subprocess
from contextlib import contextmanager
from pathlib import Path

from tests.patience import PATIENCE_S, until

IN_MEMORY = ("/run", "/proc", "/sys", "/dev")
CALLS = "%file,read,pread64,write,writev,pwrite64,fsync,fdatasync,getdents64,flock"


@contextmanager
def sparing_the_card(pid, trace, *in_memory):
    """Fails if that thread touches a file on a disk meanwhile, or writes to its log itself."""
    with subprocess.Popen(["strace", "-qq", "-y", "-s0", "-e", f"trace={CALLS}", "-o", trace, "-p", str(pid)]) as tracer:
        try:
            until(lambda: f"TracerPid:\t{tracer.pid}\n" in Path(f"/proc/{pid}/status").read_text(), "strace")
            yield
        finally:
            tracer.terminate()
            tracer.wait(PATIENCE_S)
    calls = re.sub(r"AT_FDCWD<[^>]*>", "", trace.read_text()).splitlines()
    assert calls

    def may_wait(call):
        paths = map(Path, re.findall(r'["<](/[^">]*)', call))
        is_on_disk = any(not any(map(path.is_relative_to, (*IN_MEMORY, *in_memory))) for path in paths)
        return is_on_disk or re.match(r"writev?\([12]<", call)

    waiting = dict.fromkeys(filter(may_wait, calls))
    assert not waiting, "\n".join(waiting)
