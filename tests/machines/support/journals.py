"""What fails a test in the journals of its Pis, and what a failed test shows of them."""

import re
from pathlib import Path

from picluster.lab.demo.report import read_log_tails

LINES = 40
EVENT = re.compile(r"picluster\[\d+\]: (warning|bad) |systemd\[1\]: picluster\S*: Watchdog timeout")
TRACEBACK = re.compile(r"^(\S+\[\d+\]: )Traceback .*\n(?:\1 .*\n|(?!\1).*\n)*\1(\S.*)", re.MULTILINE)
MISTAKES = ("NameError", "UnboundLocalError", "AttributeError", "TypeError", "KeyError", "IndexError", "AssertionError")
"""No fault that a test causes excuses these."""


def find_mistakes(logs):
    """Tracebacks of picluster's programs. systemd restarts those or ignores their result, so a test may miss them."""
    found = []
    for log in filter(Path.exists, logs):
        for match in TRACEBACK.finditer(log.read_text(encoding="utf-8", errors="replace")):
            text = "\n".join(line for line in match[0].splitlines() if line.startswith(match[1]))
            print(f"a traceback on {log.stem}:\n{text}")
            if "picluster" in text and match[2].startswith(MISTAKES):
                found.append(f"{log.stem}: {text}")
    return found


def excerpts(logs):
    """Their last lines, and before them warnings and kills by a watchdog: the cause of a failure is often minutes older."""
    warnings = [
        f"{log.stem}: {line}"
        for log in logs
        if log.exists()
        for line in [*filter(EVENT.match, log.read_text(encoding="utf-8", errors="replace").splitlines())][-LINES:]
    ]
    return "\n".join(["── warnings", *warnings, read_log_tails(logs, LINES)])
