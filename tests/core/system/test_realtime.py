"""What is refused is named, and is no reason not to run. That it works where it is granted is seen on booted Pis
(tests/machines), which have it from their unit."""

from __future__ import annotations

import os
import re
import resource
import subprocess
import sys

import pytest

from picluster.core.system.realtime import enable_realtime
from tests.support.isolation import isolated


@pytest.mark.needs("root")
def test_no_code_is_left_on_the_card() -> None:
    program = "from picluster.core.system.realtime import *; print(*enable_realtime(), open('/proc/self/smaps').read())"
    said = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    if "memory locking was denied (Operation not permitted)" in said:
        pytest.skip("this machine locks no memory")
    code = re.findall(r" r-xp [^/\n]*(/[^\n]*)\nSize: +(\d+).*?Rss: +(\d+).*?VmFlags:([^\n]*)", said, re.DOTALL)
    assert code
    assert [file for file, size, loaded, flags in code if size != loaded or "lo" not in flags.split()] == []


@isolated
def test_what_the_limits_do_not_grant_is_refused_and_named() -> None:
    resource.setrlimit(resource.RLIMIT_RTPRIO, (0, 0))
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (65_536, 65_536))
    priority, memory = enable_realtime()
    assert "real-time priority was denied (Operation not permitted)" in priority
    assert "memory locking was denied" in memory
    assert os.sched_getscheduler(0) == os.SCHED_OTHER
