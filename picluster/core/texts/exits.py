"""How a container has ended, and how often it was restarted, as text."""

from __future__ import annotations

from picluster.core.model.services import Exit
from picluster.core.texts.amounts import format_duration

SIGNALS = {
    1: "SIGHUP",
    2: "SIGINT",
    3: "SIGQUIT",
    4: "SIGILL",
    5: "SIGTRAP",
    6: "SIGABRT",
    7: "SIGBUS",
    8: "SIGFPE",
    9: "SIGKILL",
    11: "SIGSEGV",
    13: "SIGPIPE",
    15: "SIGTERM",
    31: "SIGSYS",
}
"""Linux's numbers (man 7 signal). The module `signal` has those of the controller's system."""


def describe_exit(ending: Exit) -> str:
    """Return a phrase that follows a service's name: `exited with code 3`, `was killed by SIGSEGV (code 139)`."""
    if ending.is_out_of_memory:
        return "ran out of memory"
    if ending.signal:
        return f"was killed by {_name_signal(ending.signal)} (code {ending.code})"
    return "exited" if ending.code is None else f"exited with code {ending.code}"


def describe_exit_briefly(ending: Exit) -> str:
    """Return the cause for a column: `code 3`, `SIGSEGV`, `out of memory`."""
    if ending.is_out_of_memory:
        return "out of memory"
    if ending.signal:
        return _name_signal(ending.signal)
    return "exited" if ending.code is None else f"code {ending.code}"


def describe_restarts(count: int) -> str:
    return f"{count} {'restart' if count == 1 else 'restarts'}"


def describe_last_exit(ending: Exit, restarts: int) -> str:
    """Return a phrase such as `exited with code 3 on pi1, 12 s ago (2 restarts)`."""
    count = f" ({describe_restarts(restarts)})" if restarts else ""
    return f"{describe_exit(ending)} on {ending.node}, {format_duration(ending.ago_s)} ago{count}"


def _name_signal(number: int) -> str:
    return SIGNALS.get(number, f"signal {number}")
