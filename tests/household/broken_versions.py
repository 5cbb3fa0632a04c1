"""Versions of a program that an update has to undo, as entry points for `images.Registry.publish`."""

from __future__ import annotations

from tests.household.images import Program

ERROR = "this version is broken"
CAUGHT = "failed in its rehearsal"
"""Only the message of `up` tells this from a rollback. A fast test in `test_judge.py` checks that it still does."""
DATA = {"home-assistant": "/config", "postgres": "/var/lib/postgresql/data"}
HAS_NETWORK = "busybox ip route | busybox grep -qE '^(default|10.77.0.0/24) '"
"""False in a rehearsal. A container in the network of its Pi has no default route, since the lab gives Pis none."""


def crashing(_program: Program) -> str:
    return f"busybox sleep 2; echo {ERROR}; exit 1"


def hanging(_program: Program) -> str:
    return f"echo {ERROR}; trap exit TERM INT; busybox sleep 9999 & wait"


def rewriting(program: Program) -> str:
    """It passes a rehearsal, which has no network. On the real data it overwrites every file, and then fails."""
    rewrite = f"""busybox find {DATA[program.name]} -type f -exec sh -c 'echo rewritten >"$0"' {{}} ';'; busybox sync"""
    return f"if {HAS_NETWORK}; then {rewrite}; echo {ERROR}; exit 1; fi\n{program.start}"


BY_KIND = {"broken-image": crashing, "hanging-image": hanging, "rewriting-image": rewriting}
