"""What a failed test shows of the journals of its Pis."""

import re

from picluster.lab.demo.report import read_log_tails

LINES = 40
EVENT = re.compile(r"picluster\[\d+\]: (warning|bad) |systemd\[1\]: picluster\S*: Watchdog timeout")


def excerpts(logs):
    """Their last lines, and before them warnings and kills by a watchdog: the cause of a failure is often minutes older."""
    warnings = [
        f"{log.stem}: {line}"
        for log in logs
        if log.exists()
        for line in [*filter(EVENT.match, log.read_text(encoding="utf-8", errors="replace").splitlines())][-LINES:]
    ]
    return "\n".join(["── warnings", *warnings, read_log_tails(logs, LINES)])
